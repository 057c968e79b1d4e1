"""The CLI as a client of the API: addresses, proxies, unusual keys and error hints."""

import contextlib
import json
import os
import socket
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.ports import free_ports

DELETE = ("kv", "delete", "k")


@pytest.fixture(scope="module")
def node(module_server):
    return module_server()


@pytest.fixture(autouse=True)
def clean_environment(monkeypatch):
    for name in list(os.environ):
        if name.startswith(("CONSUL_", "ROLLCALL_")) or name.lower().endswith("_proxy"):
            monkeypatch.delenv(name)


@pytest.fixture
def proxy():
    """A mock that responds with `true` once. Yields its address, and a future of the request."""

    def serve():
        connection, _ = listener.accept()
        with connection, connection.makefile("rb") as stream:
            head = b""
            while (line := stream.readline()).strip():
                head += line
            connection.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\ntrue")
        return head.decode()

    with socket.create_server(("127.0.0.1", 0)) as listener, ThreadPoolExecutor(1) as pool:
        yield f"127.0.0.1:{listener.getsockname()[1]}", pool.submit(serve)
        with contextlib.suppress(OSError):
            listener.shutdown(socket.SHUT_RDWR)  # interrupts accept()


def unused_address():
    return f"127.0.0.1:{free_ports(1)[0]}"


@pytest.mark.parametrize(
    ("command", "hint"),
    [
        ("services register -port=80", "-name=NAME"),
        ("acl bootstrap", "acl { enabled = true }"),
        ("kv get a -recurse", "options must come before arguments"),
        ("kv put", "usage: rollcall kv put [options] KEY [DATA]"),
        ("catalog nodes -datacenter=x", "rollcall catalog datacenters"),
    ],
)
def test_error_is_one_line_with_a_hint(node, command, hint):
    output = node.output(*command.split(), status=1)
    assert hint in output
    assert output.count("\n") == 1


def test_commands_print_definition_warnings(node, tmp_path):
    path = tmp_path / "service.json"
    config = {
        "server": True,
        "bootstrap_expect": 1,
        "data_dir": str(tmp_path),
        "bind_addr": "127.0.0.1",
        "services": [{"name": "24.Api"}],
    }
    path.write_text(json.dumps(config))
    warning = 'Name "24.Api" is not a valid DNS label'
    assert warning in node.output("services", "register", "-name=24.Api")
    assert warning in node.output("services", "register", path)
    assert warning in node.output("validate", path)


@pytest.mark.parametrize("form", ["{down},{up}", "http://{down}, http://{up}/", "{up},{down}"])
def test_unreachable_addresses_are_skipped(node, form):
    down = unused_address()
    addresses = form.format(up=node.http_address, down=down)
    node.output("kv", "put", "failover", form, env={"CONSUL_HTTP_ADDR": addresses})
    flag = f"-http-addr={addresses}"
    assert node.output("kv", "get", flag, "failover", env={"CONSUL_HTTP_ADDR": down}) == f"{form}\n"


def test_error_counts_the_unreachable_addresses(node):
    down = unused_address()
    output = node.output("kv", "get", "a", env={"CONSUL_HTTP_ADDR": f"{down},{down}"}, status=1)
    assert "tried 2 addresses" in output and "CONSUL_HTTP_ADDR" in output


def test_kv_commands_reach_unusual_keys(node):
    keys = ["odd//b", "odd/./c/../d", "odd/e/", "odd/?f#%2F+"]
    node.put("/v1/txn", [{"KV": {"Verb": "set", "Key": key, "Value": "eA=="}} for key in keys])
    for key in keys:
        assert node.output("kv", "get", key) == "x\n", key
        node.output("kv", "delete", key)
    assert node.request("GET", "/v1/kv/odd?keys").status == 404


def test_deregistering_a_catalog_entry_shows_the_request_to_use(node):
    service = {"ID": "db-a", "Service": "db"}
    node.put("/v1/catalog/register", {"Node": "far", "Address": "10.0.0.30", "Service": service})
    output = node.output("services", "deregister", "-id=db-a", status=1)
    assert '{"Node":"far","ServiceID":"db-a"}' in output


def test_path_prefix_and_basic_auth_from_the_environment(node, proxy):
    address, request = proxy
    env = {"CONSUL_HTTP_ADDR": f"http://{address}/team-b/consul/", "CONSUL_HTTP_AUTH": "a:b"}
    node.output(*DELETE, env=env)
    assert request.result(30).startswith("DELETE /team-b/consul/v1/kv/k")
    assert "Authorization: Basic YTpi\r\n" in request.result()


def test_path_prefix_and_basic_auth_from_the_url(node, proxy):
    address, request = proxy
    node.output("kv", "delete", f"-http-addr=http://a%3Ab:c@{address}/x", "k")
    assert "DELETE /x/v1/kv/k" in request.result(30)
    assert "Basic YTpiOmM=" in request.result()


def test_http_proxy_receives_the_absolute_url(node, proxy):
    address, request = proxy
    env = {"CONSUL_HTTP_ADDR": "http://gate.invalid/x", "HTTP_PROXY": f"http://u:p@{address}"}
    node.output(*DELETE, env=env)
    assert request.result(30).startswith("DELETE http://gate.invalid/x/v1/kv/k")
    assert "Proxy-Authorization: Basic dTpw" in request.result()


def test_https_proxy_receives_connect(node, proxy):
    address, request = proxy
    env = {"CONSUL_HTTP_ADDR": "https://gate.invalid", "HTTPS_PROXY": address}
    node.output(*DELETE, env=env, status=1)  # The mock does not speak TLS.
    assert request.result(30).startswith("CONNECT gate.invalid:8501 HTTP/1.1")


def test_loopback_addresses_bypass_the_proxy(node):
    node.output(*DELETE, env={"HTTP_PROXY": f"http://{unused_address()}"})
