"""Early probes and the connection watch, in running agents.

The interval is so long that no regular probe starts. Every result therefore needs an extra probe.
"""

import contextlib
import http.client
import http.server
import os
import socket
import subprocess
import sys
import threading
import time

import pytest

from tests.support.gauges import metric
from tests.support.harness import until
from tests.support.ports import free_ports
from tests.system.health.probe_helpers import SERVING, grpc, http1, targets

NEVER = "100000h"
WATCH = {"check_connection_watch": True}
EXTRA_PROBES, WATCHED = "rollcall_check_extra_probes_total", "rollcall_check_watched"
WEB_SERVER = """
import http.server, sys
class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    def do_GET(self):
        self.send_response_only(200)
        self.send_header("Content-Length", "0")
        self.end_headers()
        print("served\\n", end="", flush=True)
http.server.ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Handler).serve_forever()
"""


class KeepAlive(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self):
        self.server.connections.append(self.connection)
        self.send_response_only(200)
        self.send_header("Content-Length", "0")
        self.end_headers()


class Slow(KeepAlive):
    def do_GET(self):
        time.sleep(1.1)  # over a third of the check's timeout
        super().do_GET()


class WithoutLength(KeepAlive):
    def do_GET(self):
        self.send_response_only(200)
        self.end_headers()
        self.wfile.write(b"healthy")


@contextlib.contextmanager
def web_thread(server_type=http.server.ThreadingHTTPServer, handler=KeepAlive):
    with server_type(("127.0.0.1", 0), handler) as web:
        web.connections = []
        threading.Thread(target=web.serve_forever, args=[0.01], daemon=True).start()
        yield web
        web.shutdown()


@contextlib.contextmanager
def web_process(port):
    """Yield the output of the process, which has one line for each response."""
    command = [sys.executable, "-c", WEB_SERVER, str(port)]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as process:
        try:
            os.set_blocking(process.stdout.fileno(), False)
            yield process.stdout
        finally:
            process.kill()


def http_check(port, **fields):
    return {"HTTP": f"http://127.0.0.1:{port}/", **fields}


def register(node, name, check, meta=None):
    definition = {"Name": name, "Address": "192.0.2.1", "Meta": meta}  # the cluster owns it
    definition["Check"] = {"Interval": NEVER, **check}
    response = node.request("PUT", "/v1/agent/service/register", definition)
    assert response.status == 200, response.text
    return response


def stored(node, name):
    return next(iter(node.get(f"/v1/health/checks/{name}")), {})


def wait_status(node, name, status):
    until(f"{name} to be {status}", lambda: stored(node, name).get("Status") == status)


def wait_watched(node, count, n_probes):
    until(f"{n_probes} extra probes", lambda: metric(node, EXTRA_PROBES) >= n_probes)
    until("the probes to end", lambda: metric(node, "rollcall_check_running") == 0)
    assert metric(node, WATCHED) == count


def test_each_network_check_is_probed_at_once_and_no_script(server, tmp_path):
    node = server(config={"enable_script_checks": True})
    register(node, "script", {"Args": ["touch", str(tmp_path / "ran")]})
    with web_thread() as web, targets() as target:
        h2 = target(grpc(SERVING)).address
        checks = {
            "http": http_check(web.server_port),
            "tcp": {"TCP": h2},
            "grpc": {"GRPC": h2},
            "h2ping": {"H2PING": h2, "H2PingUseTLS": False},
            "warning": http_check(web.server_port, Status="warning"),
        }
        for name, check in checks.items():
            register(node, name, check)
            wait_status(node, name, "passing")
    assert not (tmp_path / "ran").exists()
    assert metric(node, WATCHED) == 0


def test_a_close_before_the_request_is_repeated_and_an_error_is_not(server):
    node = server()
    with targets() as target:
        failing = target(http1({"/": b"HTTP/1.0 503 Busy\r\n\r\nThe close ends this body."}))
        closing = target(lambda _, each: each.requests.append(None))  # like docker-proxy
        register(node, "failing", http_check(failing.port))
        register(node, "closing", http_check(closing.port))
        until("repeated probes", lambda: len(closing.requests) >= 4 and failing.requests)
    assert len(failing.requests) <= 2  # the registration and its new row can each cause a probe


def test_a_setting_turns_early_probes_off(server):
    node = server(config={"check_early_probes": False})
    with web_thread() as web:
        register(node, "web", http_check(web.server_port))
        register(node, "later", http_check(web.server_port, Interval="1s"))
        wait_status(node, "later", "passing")
    assert stored(node, "web")["Status"] == "critical"
    assert metric(node, EXTRA_PROBES) == 0


@pytest.mark.parametrize("path", ["cluster", "client agent"])
def test_a_start_a_crash_and_a_return(path, server, cluster, client_agent):
    if path == "cluster":
        node = reader = cluster(config=WATCH).leader()
        until("three live servers", lambda: len(node.get("/v1/health/service/consul?passing")) == 3)
    else:
        reader = server()
        node = client_agent([reader], config=WATCH)
    (port,) = free_ports(1)
    register(node, "web", http_check(port))
    until("repeated probes", lambda: metric(node, EXTRA_PROBES) >= 3)
    for _ in range(2):
        with web_process(port) as output:
            wait_status(reader, "web", "passing")
            # A failure of the second probe, which verifies the watch, would pause the watch.
            until("the first probe", output.readline)
            until("the second probe", output.readline)
            wait_watched(node, 1, 0)
        wait_status(reader, "web", "critical")
        assert "connection refused" in stored(reader, "web")["Output"]
    if path == "cluster":
        assert metric(node, 'rollcall_check_confirmations{result="failed"}') >= 1


def test_a_closed_connection_changes_no_status(server):
    node = server(config=WATCH)
    with web_thread() as web:
        register(node, "web", http_check(web.server_port))
        wait_status(node, "web", "passing")
        before = stored(node, "web")
        for n_probes in (2, 3):
            wait_watched(node, 1, n_probes)
            web.connections[-1].shutdown(socket.SHUT_RDWR)
        wait_watched(node, 0, 4)
        assert len(web.connections) == 3  # after the second close, the probe sends no request
        assert stored(node, "web") == before


def test_a_deregistration_closes_the_connection(server):
    node = server(config=WATCH)
    with web_thread() as web:
        register(node, "web", http_check(web.server_port))
        wait_watched(node, 1, 2)
        node.put("/v1/agent/service/deregister/web")
        until("the connection to close", lambda: web.connections[-1].fileno() == -1)


def test_a_single_threaded_target_keeps_serving(server):
    node = server(config=WATCH)
    with web_thread(http.server.HTTPServer) as web:
        register(node, "web", http_check(web.server_port))
        wait_status(node, "web", "passing")
        wait_watched(node, 0, 2)
        with contextlib.closing(http.client.HTTPConnection(*web.server_address, 10)) as client:
            client.request("GET", "/")
            assert client.getresponse().status == 200
    assert stored(node, "web")["Status"] == "passing"


def test_a_target_that_is_close_to_its_timeout_is_not_watched(server):
    """A second probe would wait for the watched connection, and could time out."""
    node = server(config=WATCH)
    with web_thread(http.server.HTTPServer, Slow) as web:
        register(node, "web", http_check(web.server_port, Timeout="3s"))
        wait_status(node, "web", "passing")
        wait_watched(node, 0, 1)
    assert metric(node, EXTRA_PROBES) == 1


def test_a_response_without_a_length_does_not_wait_for_the_timeout(server):
    """The target waits for another request, while the probe waits for the end of the body."""
    node = server(config=WATCH)
    with web_thread(handler=WithoutLength) as web:
        register(node, "web", http_check(web.server_port, Timeout="1h"))
        wait_status(node, "web", "passing")
    assert stored(node, "web")["Output"].endswith("Output: healthy")
    assert metric(node, WATCHED) == 0


@pytest.mark.parametrize("setting", [False, True])
def test_metadata_overrides_the_setting(server, setting):
    node = server(config={"check_connection_watch": setting})
    with web_thread() as web:
        opposite = {"connection-watch": str(not setting).lower()}
        register(node, "web", http_check(web.server_port), opposite)
        wait_status(node, "web", "passing")
        wait_watched(node, int(not setting), 1 if setting else 2)

        response = register(node, "typo", http_check(web.server_port), {"connection-watch": "on"})
        assert 'connection-watch "on" has no effect' in response.headers["X-Definition-Warnings"]
        wait_status(node, "typo", "passing")
        wait_watched(node, 1, 3)
