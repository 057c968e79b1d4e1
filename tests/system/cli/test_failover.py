"""Long-running commands leave a server that is frozen, unreachable or cut off, and say so."""

import contextlib
import http.server
import signal
import socket
import subprocess
import threading

import pytest

from tests.support.harness import until
from tests.support.pki import Pki
from tests.support.ports import free_ports
from tests.system.cli.background import background_command

pytestmark = pytest.mark.ci

WAIT_S = 30  # less than the wait time of the commands' blocking queries


def register(node, port):
    service = {"Service": "web", "Port": port, "Meta": {"route-web": "GET /web"}}
    node.put("/v1/catalog/register", {"Node": "rack", "Address": "127.0.9.1", "Service": service})


def wait_for_text(path, text):
    until(f"{text} in {path.name}", lambda: path.exists() and text in path.read_text(), WAIT_S)


@pytest.mark.parametrize("fault", ["frozen", "unreachable", "isolated"])
def test_commands_switch_servers(network, tmp_path, fault):
    servers = network.cluster()
    leader, (failing, other) = servers.leader(), servers.followers()
    register(leader, 19101)
    env = {"CONSUL_HTTP_ADDR": ",".join(node.http_address for node in (failing, other, leader))}
    commands = {
        "watch": ["watch", "-type=service", "-service=web", "cat"],
        "stale": ["watch", "-stale", "-type=service", "-service=web", "cat"],
        "feed": ["feed", "web"],
        "render": ["routes", "render", "-watch", f"-out={tmp_path / 'routes'}", "traefik"],
        "lock": ["lock", "job", "echo acquired; exec sleep 600"],
    }
    results = [tmp_path / name for name in ("watch", "stale", "feed", "routes")]
    with contextlib.ExitStack() as stack:
        for name, args in commands.items():
            log = stack.enter_context((tmp_path / name).open("wb"))
            stack.enter_context(background_command(leader, *args, env=env, stdout=log, stderr=log))
        wait_for_text(tmp_path / "lock", "acquired")
        for path in results:
            wait_for_text(path, "19101")

        if fault == "frozen":
            failing.signal(signal.SIGSTOP)
            stack.callback(failing.signal, signal.SIGCONT)
        elif fault == "unreachable":
            network.readdress(failing, "192.0.2.1")
            stack.callback(failing.kill)
        else:
            network.isolate(failing)
            stack.callback(network.heal)
        register(leader, 19102)
        for path in results:
            wait_for_text(path, "19102")
        for name in commands:
            wait_for_text(tmp_path / name, f"Warning: the agent at {failing.http_address} ")


def test_only_server_is_frozen(server, tmp_path):
    """A watch reconnects, and a short write keeps waiting for its result."""
    node = server()
    register(node, 19101)
    watch, put = tmp_path / "watch", tmp_path / "put"
    with contextlib.ExitStack() as stack:

        def start(path, *args):
            log = stack.enter_context(path.open("wb"))
            return stack.enter_context(background_command(node, *args, stdout=log, stderr=log))

        start(watch, "watch", "-type=service", "-service=web", "cat")
        wait_for_text(watch, "19101")
        node.signal(signal.SIGSTOP)
        try:
            write = start(put, "kv", "put", "key", "value")
            wait_for_text(watch, "Watch errored")
            wait_for_text(put, "does not respond")
        finally:
            node.signal(signal.SIGCONT)
        assert write.wait(WAIT_S) == 0
        register(node, 19102)
        wait_for_text(watch, "19102")


def test_write_leaves_a_frozen_tls_handshake(binary, server, tmp_path):
    pki = Pki(binary, tmp_path / "pki")
    tls = {"https": pki.stanza(pki.server)}
    ports = free_ports(2)
    frozen, live = (server(config={"tls": tls, "ports": {"https": port}}) for port in ports)
    addresses = f"https://{frozen.host}:{ports[0]},https://{live.host}:{ports[1]}"
    env = {"CONSUL_HTTP_ADDR": addresses, "CONSUL_HTTP_SSL_VERIFY": "false"}
    frozen.signal(signal.SIGSTOP)
    try:
        result = live.cli("kv", "put", "key", "value", env=env)
    finally:
        frozen.signal(signal.SIGCONT)
    assert result.returncode == 0 and b"switching to" in result.stderr
    assert live.get("/v1/kv/key")


def test_slow_response_is_not_silence(binary):
    probes, requests = threading.Semaphore(0), []

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            if self.path.startswith("/v1/status/ready"):
                probes.release()
            else:
                requests.append(all(probes.acquire(timeout=WAIT_S) for _ in range(3)))
            self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\n{}\n")

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as slow:
        threading.Thread(target=slow.serve_forever, daemon=True).start()
        address = f"127.0.0.1:{slow.server_port}"
        command = [binary, "watch", f"-http-addr={address},{address}", "-type=services"]
        result = subprocess.run(command, capture_output=True, check=False)
        slow.shutdown()
    assert (result.returncode, result.stderr, requests) == (0, b"", [True])


@pytest.mark.parametrize("line", [b"", b"a log line\n"])
@pytest.mark.parametrize("frozen", [False, True])
def test_monitor_never_switches_agents(server, line, frozen):
    other = server()
    with socket.create_server(("127.0.0.1", 0)) as agent:
        agent.settimeout(WAIT_S)
        env = {"CONSUL_HTTP_ADDR": f"127.0.0.1:{agent.getsockname()[1]},{other.http_address}"}
        with (
            background_command(other, "monitor", env=env, stderr=subprocess.PIPE) as monitor,
            agent.accept()[0] as stream,
        ):
            stream.recv(4096)
            stream.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 99\r\n\r\n" + line)
            if not frozen:
                stream.close()
            _, errors = monitor.communicate(timeout=WAIT_S)
    assert monitor.returncode == 1
    assert b"the log stream" in errors and b"switching" not in errors


@contextlib.contextmanager
def command_behind(handler, node, *args):
    """Run a command against a mock of a load balancer."""
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), handler) as proxy:
        threading.Thread(target=proxy.serve_forever, daemon=True).start()
        env = {"CONSUL_HTTP_ADDR": f"127.0.0.1:{proxy.server_port}"}
        try:
            with background_command(node, *args, env=env):
                yield
        finally:
            proxy.shutdown()


def test_quiet_feed_reconnects_although_probes_succeed(server):
    resumed = threading.Event()

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            self.wfile.write(b'HTTP/1.1 200 OK\r\n\r\n{"Index":5}\n')
            if "from=5" in self.path:
                resumed.set()
            if "/feed" in self.path:
                with contextlib.suppress(ConnectionError):
                    self.rfile.read()

    with command_behind(Handler, server(), "feed"):
        assert resumed.wait(WAIT_S)


def test_lock_repeats_its_release_at_a_single_address(server):
    """A load balancer has sent the first release to a frozen server."""
    node, releases, repeated = server(), [], threading.Event()

    class Handler(http.server.BaseHTTPRequestHandler):
        def forward(self):
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            releases.extend([self.path] if "release=" in self.path else [])
            if releases == [self.path]:
                self.rfile.read()
                return
            response = node.request(self.command, self.path, body or None)
            if len(releases) > 1:
                repeated.set()
            with contextlib.suppress(ConnectionError):
                self.wfile.write(f"HTTP/1.1 {response.status} OK\r\n\r\n{response.text}".encode())

        do_GET = do_PUT = do_DELETE = forward

    with command_behind(Handler, node, "lock", "job", "true"):
        assert repeated.wait(WAIT_S)


def test_watch_is_repeated_when_the_probe_reports_a_silent_server(server):
    queries = threading.Semaphore(0)

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            if "wait=60s" in self.path:
                queries.release()
                self.rfile.read()
            else:
                self.wfile.write(b'HTTP/1.1 200 OK\r\nX-Consul-Index: 5\r\n\r\n{"RepeatAfterMs":0}')

    with command_behind(Handler, server(), "watch", "-type=services", "true"):
        assert all(queries.acquire(timeout=WAIT_S) for _ in range(2))


def test_watch_repeats_its_short_wait_after_a_failure(server):
    """Only a response shows whether the permissions changed while the handler ran."""
    waits = []

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            waits.extend(self.path.split("&wait=")[1:])
            status = b"503 Unavailable" if len(waits) == 1 else b"200 OK"
            self.wfile.write(b"HTTP/1.1 %s\r\nX-Consul-Index: 5\r\n\r\n{}\n" % status)

    with command_behind(Handler, server(), "watch", "-type=services", "true"):
        until("the third blocking query", lambda: len(waits) >= 3, WAIT_S)
    assert waits[:3] == ["1s", "1s", "60s"]


@pytest.mark.long
def test_overdue_blocking_query_is_abandoned(server):
    """Behind a load balancer, the probes succeed although the query is at a frozen server."""
    abandoned = threading.Event()

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            if "wait=60s" in self.path:
                self.rfile.read()
                abandoned.set()
            else:
                self.wfile.write(b"HTTP/1.1 200 OK\r\nX-Consul-Index: 5\r\n\r\n{}\n")

    with command_behind(Handler, server(), "watch", "-type=services", "true"):
        assert not abandoned.wait(60)
        assert abandoned.wait(WAIT_S)


def test_acl_bootstrap_waits_until_the_leader_has_initialized_acls(server):
    requests = []

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_PUT(self):
            requests.append(self.rfile.read(int(self.headers["Content-Length"] or 0)))
            self.wfile.write(b"HTTP/1.1 500 Error\r\n\r\nThe ACL system is not ready: try again")

    with command_behind(Handler, server(start=False), "acl", "bootstrap"):
        until("the third attempt", lambda: len(requests) >= 3, WAIT_S)
