"""The examples drain and report failed calls, and the libuv example never waits for a server."""

import contextlib
import http.client
import select
import signal
import socket

import pytest

from tests.support.harness import TIMEOUT_S, freeze, until
from tests.support.ports import free_ports
from tests.system.client.helpers import GREETING, greet, passing, wait_passing

pytestmark = pytest.mark.ci


def start(program, node, example):
    """Start an example on a free port. Return its process and the port."""
    (port,) = free_ports(1)
    env = {"CONSUL_HTTP_ADDR": node.http_address}
    return program(f"examples/{example}", "--port", port, env=env), port


def start_caller(program, node, example):
    """Start `hello`, and an example that calls it. Return that example's process and port."""
    start(program, node, "hello")
    process, port = start(program, node, example)
    until("a greeting", lambda: greet(port)[1].startswith(GREETING))
    return process, port


def send_motd_request(port):
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=TIMEOUT_S)
    connection.request("GET", "/motd")
    return contextlib.closing(connection)


def motd(port):
    with send_motd_request(port) as connection:
        response = connection.getresponse()
        return response.status, response.read()


def is_listening(port):
    with socket.socket() as connection:
        return connection.connect_ex(("127.0.0.1", port)) == 0


@pytest.mark.parametrize(
    ("example", "service", "number"),
    [
        ("hello", "hello", signal.SIGTERM),
        ("grpc", "hello-grpc", signal.SIGTERM),
        ("uv", "front", signal.SIGTERM),
        ("uv", "front", signal.SIGINT),
    ],
)
def test_signal_drains_and_deregisters(server, program, example, service, number):
    node = server()
    process, port = start(program, node, example)
    until("the instance in lookups", lambda: passing(node, service))
    process.send_signal(number)
    until("the drain", lambda: not passing(node, service))
    assert node.get(f"/v1/health/service/{service}")
    assert is_listening(port)
    process.send_signal(number)  # A second signal does not kill the program.
    assert process.wait(TIMEOUT_S) == 0
    assert node.get(f"/v1/health/service/{service}") == []


@pytest.mark.parametrize("example", ["gateway", "uv"])
def test_caller_avoids_an_instance_that_does_not_respond(server, program, example):
    node = server()
    _, port = start_caller(program, node, example)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        # Without a failure report, this weight would attract nearly every request.
        service = {"Name": "hello", "ID": "silent", "Weights": {"Passing": 100, "Warning": 1}}
        address, silent_port = silent.getsockname()
        node.put("/v1/agent/service/register", {**service, "Address": address, "Port": silent_port})
        until("a timeout", lambda: greet(port)[0] == 502)
        until("a request to the other instance", lambda: greet(port)[0] == 200, 30)


def test_uv_reads_a_key(server, program):
    node = server()
    _, port = start(program, node, "uv")
    until("the instance in lookups", lambda: passing(node, "front"))
    assert greet(port)[0] == 503
    assert motd(port)[0] == 404
    node.put("/v1/kv/front/motd", "Welcome")
    with send_motd_request(port):
        pass  # This client disconnects before the response.
    assert motd(port) == (200, b"Welcome\n")


def test_uv_responds_while_the_registry_is_frozen(server, program):
    node = server()
    node.put("/v1/kv/front/motd", "Welcome")
    process, port = start_caller(program, node, "uv")
    until("the instance in lookups", lambda: passing(node, "front"))
    freeze(node.process)

    # A loop that waited for the key would respond to this request before the later ones.
    with send_motd_request(port) as pending:
        for _ in range(10):
            assert greet(port)[0] == 200
        assert select.select([pending.sock], [], [], 0)[0] == []
        assert pending.getresponse().status == 503

    # This request arrives during the drain, and continues while the deregistration is pending.
    process.terminate()
    with socket.create_connection(("127.0.0.1", port), TIMEOUT_S) as late:
        assert greet(port)[0] == 200
        late.sendall(b"GET /motd HTTP/1.1\r\n\r\n")
        until("the port to close", lambda: not is_listening(port))
        assert "did not confirm the removal" in process.log_path.read_text()
        node.signal(signal.SIGCONT)
        with late.makefile("rb") as response:
            assert response.read().endswith(b"\r\n\r\nWelcome\n")
    assert process.wait(TIMEOUT_S) == 0
    wait_passing(node, "front", set())
    assert node.get("/v1/health/service/front") == []
