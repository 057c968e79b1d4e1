"""What the clients in Python share: steps that are counted, waiting, and the servers they talk to."""
import http.client
import json
import os
import signal
import subprocess
import sys
import time
import traceback

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', 'support'))
from server import free_ports  # noqa: E402

DIR = os.environ['CLIENT_DIR']      # gone after the run
LOGS = os.environ['CLIENT_LOGS']    # stays


class Story:
    """Steps in order; each prints a line. One that failed does not keep the next from running."""

    def __init__(self, name):
        self.name, self.failed, self.broken = name, 0, None
        signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))    # through every `finally`

    def step(self, name, run, vital=False):
        begun = time.monotonic()
        try:
            if self.broken:
                raise AssertionError(f'not tried, since "{self.broken}" failed')
            run()
        except Exception as e:      # whatever it was, it is told
            self.failed += 1
            self.broken = self.broken or (name if vital else None)
            where = traceback.extract_tb(e.__traceback__)
            line = next((f.lineno for f in reversed(where) if '/clients/' in f.filename and
                         not f.filename.endswith('story.py')), '-')
            text = ' '.join(f'{type(e).__name__}: {e}'.split())[:700]
            print(f'FAIL {self.name}: {name}: {text} [line {line}]', flush=True)
        else:
            print(f'ok   {self.name}: {name} ({time.monotonic() - begun:.1f} s)', flush=True)

    def end(self):
        sys.exit(1 if self.failed else 0)


def skip(name, why):
    print(f'skip {name}: {why}', flush=True)
    sys.exit(0)


def equal(got, wanted):
    assert got == wanted, f'{got!r} instead of {wanted!r}'


def until(what, probe, seconds=15.0, every=0.05):
    """Ask until the answer is true; that answer. What it last was is in the complaint."""
    end, last = time.monotonic() + seconds, None
    while True:
        try:
            if value := probe():
                return value
            last = repr(value)
        except Exception as e:      # the thing asked may be away for a while
            last = f'{type(e).__name__}: {e}'
        if time.monotonic() > end:
            raise AssertionError(f'not within {seconds:.0f} s: {what}; {last}')
        time.sleep(every)


def get(port, path, method='GET', body=None, headers=None, timeout=10.0):
    """One request on a connection of its own; (status, body, headers)."""
    conn = http.client.HTTPConnection('127.0.0.1', port, timeout=timeout)
    try:
        data = json.dumps(body) if isinstance(body, (dict, list)) else body
        conn.request(method, path, data, headers or {})
        r = conn.getresponse()
        return r.status, r.read(), r.headers
    finally:
        conn.close()


def get_json(port, path):
    status, body, _ = get(port, path)
    equal(status, 200)
    return json.loads(body)


def put(port, path, body=None):
    status, text, _ = get(port, path, 'PUT', body)
    assert status == 200, f'PUT {path}: {status} {text!r}'
    return text


class Process:
    """A program with a log of its own that ends with this one."""

    def __init__(self, name, command, **options):
        self.name, self.command, self.options, self.proc = name, command, options, None
        self.log = os.path.join(LOGS, name + '.log')
        open(self.log, 'w').close()

    def start(self):
        with open(self.log, 'ab') as log:
            self.proc = subprocess.Popen(self.command, stdout=log, stderr=log,
                                         stdin=subprocess.DEVNULL, **self.options)

    @property
    def running(self):
        return self.proc is not None and self.proc.poll() is None

    def kill(self):
        if self.proc is not None:
            self.proc.kill()
            self.proc.wait()

    def stop(self, limit=10):
        if self.running:
            self.proc.terminate()
            try:
                self.proc.wait(limit)
            except subprocess.TimeoutExpired:
                self.kill()

    def tail(self, size=1500):
        with open(self.log, errors='replace') as f:
            return f.read()[-size:]


class Registry:
    """One server, or several as one registry; a context manager that ends them."""

    def __init__(self, binary, name, size=1, config=None):
        self.servers = []
        ports = [free_ports(3) for _ in range(size)]
        for i, (http_port, dns, rpc) in enumerate(ports):
            data = os.path.join(DIR, f'registry-{i + 1}')
            os.mkdir(data)
            file = os.path.join(DIR, f'registry-{i + 1}.json')
            with open(file, 'w') as f:
                json.dump({'ports': {'http': http_port, 'dns': dns, 'server': rpc, 'grpc': -1,
                                     'https': -1},
                           'performance': {'raft_multiplier': 1}, **(config or {})}, f)
            join = [f'-retry-join=127.0.0.1:{p[2]}' for p in ports if p[2] != rpc]
            server = Process(f'{name}-{i + 1}', [
                binary, 'agent', '-server', f'-bootstrap-expect={size}', *join,
                '-data-dir=' + data, f'-node=r{i + 1}', '-bind=127.0.0.1', '-client=127.0.0.1',
                '-config-file=' + file])
            server.http, server.dns, server.rpc = http_port, dns, f'127.0.0.1:{rpc}'
            self.servers.append(server)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for s in self.servers:
            s.kill()

    @property
    def port(self):
        return self.servers[0].http

    def start(self):
        for s in self.servers:
            s.start()
        self.wait_leader()

    def leader(self):
        """The server that all running ones say leads, or None."""
        up = [s for s in self.servers if s.running]
        said = {get_json(s.http, '/v1/status/leader') for s in up}
        return next((s for s in up if said == {s.rpc}), None)

    def id_of(self, server):
        up = next(s for s in self.servers if s.running)
        servers = get_json(up.http, '/v1/operator/raft/configuration')['Servers']
        return next(s['ID'] for s in servers if s['Address'] == server.rpc)

    def wait_leader(self, seconds=30.0):
        return until('the servers have a leader', self.leader, seconds)
