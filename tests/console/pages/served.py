"""What a server gives to browsers: the files of the page, their paths, and nothing to other sites."""
import functools
import gzip
import http.client
import http.server
import json
import os
import subprocess
import threading
from typing import Any

from stand import Skip, Stand, Test

HERE = os.path.dirname(os.path.abspath(__file__))
ROOT = os.path.join(HERE, '..', '..', '..')
SIZE_MAX = 60_000  # bytes of all files, packed
TESTS: list[Test] = []


def test(f: Test) -> Test:
    TESTS.append(f)
    return f


def files(s: Stand) -> list[str]:
    return sorted(f for f in os.listdir(os.path.join(ROOT, 'console')) if f != 'pack')


def fetch(s: Stand, path: str, **headers: str) -> tuple[int, bytes, dict[str, str]]:
    c = http.client.HTTPConnection('127.0.0.1', s.server.http_port, timeout=15)
    c.request('GET', path, headers={k.replace('_', '-'): v for k, v in headers.items()})
    r = c.getresponse()
    out = r.status, r.read(), dict(r.getheaders())
    c.close()
    return out


@test
def all_files_are_served(s: Stand) -> None:
    """every file comes packed and plain, is small, and is asked for again only when it has changed"""
    size = 0
    for name in files(s):
        _, packed, _ = fetch(s, f'/ui/{name}', Accept_Encoding='gzip')
        status, plain, head = fetch(s, f'/ui/{name}')
        assert status == 200 and head['Cache-Control'] == 'no-cache', (name, status, head)
        assert plain in (packed, gzip.decompress(packed) if packed[:2] == b'\x1f\x8b' else b''), name
        again, nothing, _ = fetch(s, f'/ui/{name}', If_None_Match=head['ETag'])
        assert (again, nothing) == (304, b''), (name, again)
        size += len(gzip.compress(plain, 9))
    print(f'     {len(files(s))} files, {size} bytes packed')
    assert size <= SIZE_MAX, size


@test
def the_page_loads_all_at_once(s: Stand) -> None:
    """the page names every module, so that a browser need not find them one after the other"""
    page = fetch(s, '/ui/')[1].decode()
    missing = [f for f in files(s) if f.endswith('.js') and f'"{f}"' not in page]
    assert not missing, missing


@test
def paths_of_the_page(s: Stand) -> None:
    """/ leads to the page, and links to Consul's console to the same thing"""
    assert fetch(s, '/')[2]['Location'] == '/ui/'
    for old, new in (('dc1/services', 'services'), ('dc1/services/web/instances', 'service/web'),
                     ('dc1/nodes/host-1/health-checks', 'node/host-1'), ('dc1/kv/app/web.json/edit', 'keys/app/web.json'),
                     ('dc1/acls/tokens', 'access'), ('dc1/intentions', '')):
        status, _, head = fetch(s, f'/ui/{old}')
        assert (status, head['Location']) == (307, f'/ui/#/{old}'), (old, status, head)
        s.browser.open('about:blank')
        s.browser.open(s.url + old)
        s.browser.wait('document.querySelector("main h1")')
        got = s.browser.run("import('/ui/place.js').then((m) => [m.place.screen, ...m.place.args].join('/'))")
        assert got == new, (old, got, new)


@test
def other_sites(s: Stand) -> None:
    """a page of another site can neither hold this one in a frame nor change anything"""
    class Foreign(http.server.BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_response(200)
            self.send_header('Content-Type', 'text/html')
            self.end_headers()
            self.wfile.write(b'<title>foreign</title>')

        def log_message(self, *_: Any) -> None:
            pass

    with http.server.ThreadingHTTPServer(('127.0.0.1', 0), Foreign) as site:
        threading.Thread(target=site.serve_forever, daemon=True).start()
        s.browser.open(f'http://127.0.0.1:{site.server_port}/')
        s.browser.wait('document.title === "foreign"')
        api = f'http://127.0.0.1:{s.server.http_port}/v1'
        s.browser.run(f'''(async () => {{
            const body = JSON.stringify({{ Name: 'planted', Service: {{ Service: 'web' }} }});
            const tries = [['POST', 'query', body], ['PUT', 'kv/planted', 'x'], ['DELETE', 'kv/app/web.json'], ['POST', 'kv/planted', 'x']];
            for (const [method, path, body] of tries)
                for (const mode of ['cors', 'no-cors'])
                    await fetch('{api}/' + path, {{ method, mode, body }}).catch(() => 0);
            const frame = document.createElement('iframe');
            frame.src = {json.dumps(s.url)};
            document.body.append(frame);
            await new Promise((done) => {{ frame.onload = done; }});
        }})()''')
        assert s.call('GET', 'query') == [] and s.call('GET', 'kv/?keys') == ['app/binary', 'app/web.json']
        assert any('frame' in e for e in s.browser.complaints()), 'the page was shown in a frame'
        site.shutdown()


def expression(name: str) -> str:
    with open(os.path.join(HERE, name)) as f:
        text = f.read()
    return text[text.index('async ('):].rstrip().rstrip(';')


@test
def the_library(s: Stand) -> None:
    """console/view.js keeps what it promises"""
    s.browser.open(f'http://127.0.0.1:{s.server.http_port}/v1/status/leader')
    s.browser.wait('location.pathname === "/v1/status/leader" && document.body')
    faults = s.browser.run(f"import('/ui/view.js').then({expression('view_test.js')})")
    assert faults == [], faults


TOOLS = {'AXE': ('axe-core@4.14.1', 'axe-core/axe.min.js'), 'ESLINT': ('eslint@9.39.5', '.bin/eslint'), 'TSC': ('typescript@5.9.3', '.bin/tsc')}


@functools.cache
def npm_brings(folder: str) -> bool:
    """All tools at once; where there is no way to npm, that is found out once."""
    os.makedirs(folder, exist_ok=True)
    try:
        subprocess.run(['npm', 'install', '--no-audit', '--no-fund', '--no-save', '--fetch-retries=1', '--prefix', folder,
                        *(t[0] for t in TOOLS.values())], check=True, capture_output=True, timeout=120)
    except (OSError, subprocess.SubprocessError):
        return False
    return True


def tool(variable: str) -> str:
    """What Debian lacks or has too old: what the environment names, else from npm, once, into build/."""
    if os.environ.get(variable):
        return os.environ[variable]
    folder = os.path.join(ROOT, 'build', 'console')
    path = os.path.join(folder, 'node_modules', TOOLS[variable][1])
    if not os.path.exists(path) and not npm_brings(folder):
        raise Skip(f'npm does not bring it, and ${variable} names none')
    return path


@test
def eslint(s: Stand) -> None:
    """eslint finds nothing in console/"""
    run = subprocess.run([tool('ESLINT'), '-c', os.path.join(HERE, 'eslint.config.mjs'), 'console'],
                         check=False, cwd=ROOT, text=True, capture_output=True)
    assert run.returncode == 0, run.stdout[-3000:] + run.stderr[-1000:]


@test
def types(s: Stand) -> None:
    """the types that comments in console/ give are right"""
    run = subprocess.run([tool('TSC'), '-p', os.path.join(HERE, 'tsconfig.json')], check=False, text=True, capture_output=True)
    assert run.returncode == 0, run.stdout[-3000:]
