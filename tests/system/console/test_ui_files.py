"""The console's files: serving, redirects, cross-site protection, view.js and static checks."""

import gzip
import http.server
import json
import subprocess
import threading
from pathlib import Path

import pytest

from tests.support.harness import ROOT
from tests.system.console.ui import npm_tool

pytestmark = [pytest.mark.release, pytest.mark.long]

HERE = Path(__file__).parent
CONSOLE = ROOT / "console"
COMPRESSED_BYTES_MAX = 200_000
CONSUL_UI_PATHS = {
    "dc1/services": "services",
    "dc1/services/web/instances": "service/web",
    "dc1/nodes/host-1/health-checks": "node/host-1",
    "dc1/kv/app/web.json/edit": "keys/app/web.json",
    "dc1/acls/tokens": "access",
    "dc1/intentions": "",
}


def file_names():
    paths = (path for path in CONSOLE.rglob("*") if path.is_file())
    return sorted(str(p.relative_to(CONSOLE)) for p in paths if p.name not in ("pack", "README.md"))


def test_files_are_small_compressible_and_revalidated(sample_server):
    size = 0
    for name in file_names():
        path = f"/ui/{name}"
        plain = sample_server.request("GET", path)
        assert (plain.status, plain.headers["Cache-Control"]) == (200, "no-cache"), name
        body = sample_server.request("GET", path, headers={"Accept-Encoding": "gzip"}).body
        assert (gzip.decompress(body) if body[:2] == b"\x1f\x8b" else body) == plain.body, name
        cached = sample_server.request(
            "GET", path, headers={"If-None-Match": plain.headers["ETag"]}
        )
        assert (cached.status, cached.body) == (304, b""), name
        size += len(gzip.compress(plain.body, 9))
    print(f"{len(file_names())} files, {size} bytes compressed")
    assert size <= COMPRESSED_BYTES_MAX


def test_page_preloads_every_module(sample_server):
    page = sample_server.request("GET", "/ui/").text
    assert [name for name in file_names() if name.endswith(".js") and f'"{name}"' not in page] == []


def test_root_redirects_to_the_console(sample_server):
    assert sample_server.request("GET", "/").headers["Location"] == "/ui/"


@pytest.mark.parametrize("path", CONSUL_UI_PATHS)
def test_consul_ui_link_opens_the_matching_screen(shared_ui, browser, path):
    response = shared_ui.server.request("GET", f"/ui/{path}")
    assert (response.status, response.headers["Location"]) == (307, f"/ui/#/{path}")
    shared_ui.load(path)
    screen = "import('/ui/place.js').then((m) => [m.place.screen, ...m.place.args].join('/'))"
    assert browser.run(screen) == CONSUL_UI_PATHS[path]


class OtherSite(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.send_header("Content-Type", "text/html")
        self.end_headers()
        self.wfile.write(b"<title>other site</title>")

    def log_message(self, *_):
        pass


@pytest.fixture
def other_site():
    """The URL of a page with another origin."""
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), OtherSite) as site:
        threading.Thread(target=site.serve_forever, args=(0.05,), daemon=True).start()
        yield f"http://127.0.0.1:{site.server_port}/"
        site.shutdown()


def test_other_site_can_neither_write_nor_frame_the_console(shared_ui, browser, other_site):
    ui = shared_ui
    browser.open(other_site)
    browser.wait('document.title === "other site"')
    browser.run(f"""(async () => {{
        const body = JSON.stringify({{ Name: 'planted', Service: {{ Service: 'web' }} }});
        const writes = [['POST', 'query', body], ['PUT', 'kv/planted', 'x'],
                        ['DELETE', 'kv/app/web.json'], ['POST', 'kv/planted', 'x']];
        for (const [method, path, body] of writes)
            for (const mode of ['cors', 'no-cors'])
                await fetch('http://{ui.server.http_address}/v1/' + path, {{ method, mode, body }})
                    .catch(() => 0);
        const frame = document.createElement('iframe');
        frame.src = {json.dumps(ui.url)};
        document.body.append(frame);
        await new Promise((done) => {{ frame.onload = done; }});
    }})()""")
    assert ui.server.get("/v1/query") == []
    assert ui.server.get("/v1/kv/?keys") == ["app/binary", "app/web.json"]
    assert any("frame" in error for error in browser.errors()), "the console was shown in a frame"


def test_view_library(shared_ui, browser):
    source = (HERE / "view_test.js").read_text()
    tests = source[source.index("async (") :].rstrip().rstrip(";")
    browser.open(f"http://{shared_ui.server.http_address}/v1/status/leader")
    browser.wait('location.pathname === "/v1/status/leader" && document.body')
    assert browser.run(f"import('/ui/view.js').then({tests})") == []


def assert_succeeds(*command):
    result = subprocess.run(command, cwd=ROOT, text=True, capture_output=True, check=False)
    assert result.returncode == 0, result.stdout[-3000:] + result.stderr[-1000:]


def test_eslint_passes():
    assert_succeeds(npm_tool("ESLINT"), "-c", HERE / "eslint.config.mjs", "console")


def test_type_annotations_are_correct():
    assert_succeeds(npm_tool("TSC"), "-p", HERE / "tsconfig.json")
