"""Discovery by blocking queries in nginx (probe.lua), and the exact bytes that clients need."""

import json
import os
import re
import socket
import time
from pathlib import Path

import pytest

from tests.interop.clients.process import FAST_RAFT, get_json
from tests.support.harness import until
from tests.support.ports import free_ports

pytestmark = [pytest.mark.long, pytest.mark.release]

NGINX = "/usr/sbin/nginx"
MODULES = [
    f"/usr/lib/nginx/modules/{name}.so" for name in ("ndk_http_module", "ngx_http_lua_module")
]
TEMP_PATHS = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
IDLE_S = 2
OK = "HTTP/1.1 200 OK"


def register(node, service_id, name, port, **fields):
    body = {"ID": service_id, "Name": name, "Address": "10.0.0.1", "Port": port, **fields}
    node.put("/v1/agent/service/register", {**body, "Check": {"TTL": "10m", "Status": "passing"}})


def register_large_service(node):
    """Register a service whose response needs several buffers. Return its ports."""
    ports = range(1000, 1200)
    for port in ports:
        register(node, f"big-{port - 1000}", "big", port, Meta={"padding": "x" * 400})
    return ports


def nginx_config(directory, port):
    modules = "".join(f"load_module {module};\n" for module in MODULES)
    temp_paths = "".join(f"{name}_temp_path {directory}/{name};\n" for name in TEMP_PATHS)
    return f"""{modules}
        daemon off; master_process off; pid {directory}/nginx.pid;
        error_log {directory}/error.log warn; env REGISTRY_PORT;
        events {{ worker_connections 512; }}
        http {{
            access_log off; {temp_paths}
            lua_package_path "{Path(__file__).parent}/?.lua;;"; lua_socket_log_errors off;
            init_worker_by_lua_block {{ ngx.timer.at(0, require("probe").run) }}
            server {{
                listen 127.0.0.1:{port};
                location / {{ content_by_lua_block {{ require("probe").answer() }} }}
            }}
        }}"""


def test_nginx_follows_the_catalog(node, process, tmp_path):
    if not all(map(os.path.exists, [NGINX, *MODULES])):
        pytest.skip("the package libnginx-mod-http-lua is not installed")
    if not any(Path("/usr/lib").glob("*/lua/5.1/cjson.so")):
        pytest.skip("the package lua-cjson is not installed")
    [port] = free_ports(1)
    config, errors = tmp_path / "nginx.conf", tmp_path / "error.log"
    config.write_text(nginx_config(tmp_path, port))

    def state():
        return get_json(port, "/")

    def expect(service, *ports):
        # Lua encodes an empty list as an object.
        addresses = sorted(f"10.0.0.1:{each}" for each in ports) or {}
        until(f"{service} at {ports}", lambda: state()["nodes"].get(service) == addresses, 30)

    register(node, "a1", "a", 1)
    register(node, "b1", "b", 0)
    env = {**os.environ, "REGISTRY_PORT": str(node.http_port)}
    process("nginx", [NGINX, "-e", errors, "-c", config], env=env)
    expect("a", 1)
    expect("b", 80)

    register(node, "a2", "a", 2)
    expect("a", 1, 2)
    for change, ports in (
        ("check/fail/service:a1", [2]),
        ("check/warn/service:a2", []),
        ("check/pass/service:a1", [1]),
        ("service/maintenance/a1?enable=true", []),
        ("service/maintenance/a1?enable=false", [1]),
    ):
        node.put(f"/v1/agent/{change}")
        expect("a", *ports)
    node.put("/v1/agent/service/deregister/b1")
    until("the removal of b", lambda: "b" not in state()["nodes"], 30)
    expect("big", *register_large_service(node))

    before = state()["waits"]
    node.put("/v1/kv/other", "x")
    time.sleep(IDLE_S)  # no query may wake during this time
    assert state()["waits"] - before <= 1, "an unrelated write woke the blocking queries"

    assert state()["complaints"] == {}
    assert state().get("away") is None
    assert errors.read_text() == ""

    node.kill()
    node.start()
    register(node, "a9", "a", 9)
    expect("a", 1, 9)
    assert state()["complaints"] == {}


@pytest.fixture(scope="module")
def populated(module_server):
    node = module_server(config=FAST_RAFT)
    register(node, "a1", "a", 1)
    register_large_service(node)
    node.put("/v1/kv/other", "x")
    return node


def exchange(node, text):
    """Send a request and read until EOF. Return the status line, the header lines and the body."""
    with socket.create_connection((node.host, node.http_port), timeout=20) as sock:
        sock.sendall(text.encode())
        with sock.makefile("rb") as stream:
            head, _, body = stream.read().partition(b"\r\n\r\n")
    status, *lines = head.decode().split("\r\n")
    return status, lines, body


def get(node, path, version="1.1", headers=""):
    return exchange(
        node, f"GET {path} HTTP/{version}\r\nHost: x\r\nConnection: close\r\n{headers}\r\n"
    )


def header(lines, name):
    """Return the value of a header that must occur once, with exactly this capitalization."""
    values = [line.partition(": ")[2] for line in lines if line.startswith(f"{name}:")]
    assert len(values) == 1, f"{name} in {lines}"
    return values[0]


@pytest.mark.parametrize(
    "path",
    [
        "catalog/services",
        "health/service/a?passing",
        "kv/other",
        "catalog/service/none",
        "session/list",
    ],
)
def test_header_capitalization(populated, path):
    status, lines, body = get(populated, f"/v1/{path}")
    assert status == OK
    assert header(lines, "Content-Type") == "application/json"
    assert re.fullmatch("[1-9][0-9]*", header(lines, "X-Consul-Index"))
    assert header(lines, "X-Consul-Knownleader") == "true"
    assert header(lines, "X-Consul-Lastcontact") == "0"
    json.loads(body if "Content-Length" in str(lines) else body.split(b"\r\n")[1])


def test_missing_key_has_an_index_but_no_body(populated):
    status, lines, body = get(populated, "/v1/kv/absent")
    assert (status, body) == ("HTTP/1.1 404 Not Found", b"")
    assert not [line for line in lines if line.startswith("Content-Type")]
    assert int(header(lines, "X-Consul-Index")) >= 1


@pytest.mark.parametrize("path", ["kv/other", "kv/absent", "health/service/a", "health/state/any"])
def test_expired_wait_returns_the_same_response(populated, path):
    status, lines, body = get(populated, f"/v1/{path}")
    index = header(lines, "X-Consul-Index")
    again = get(populated, f"/v1/{path}?wait=0.10000000000000001s&index={index}")
    assert (again[0], header(again[1], "X-Consul-Index"), again[2]) == (status, index, body)


def test_http_1_0_responses_are_not_chunked(populated):
    """nginx-upsync-module uses HTTP/1.0."""
    index = header(get(populated, "/v1/health/service/big")[1], "X-Consul-Index")
    for path in (
        "/v1/health/service/big?recurse&index=1",
        "/v1/kv/?recurse&index=1",
        f"/v1/health/service/big?index={index}&wait=50ms",
    ):
        status, lines, body = get(populated, path, "1.0")
        assert status.endswith(" 200 OK"), path
        assert "Transfer-Encoding" not in str(lines), path
        assert json.loads(body), path


def test_empty_path_segment_is_redirected(populated):
    status, lines, _ = get(populated, "/v1/kv//app/x")
    assert (status.split()[1], header(lines, "Location")) == ("307", "/v1/kv/app/x")


def test_h2c_upgrade_is_ignored(populated):
    """The JDK's client offers HTTP/2 in every request, and sends chunked bodies."""
    request = (
        "PUT /v1/kv/jdk HTTP/1.1\r\nHost: x\r\n"
        "Connection: Upgrade, HTTP2-Settings, close\r\nUpgrade: h2c\r\n"
        "HTTP2-Settings: AAEAAEAAAAIAAAABAAMAAABk\r\n"
        "Transfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n0\r\n\r\n"
    )
    assert exchange(populated, request)[0] == OK
    assert populated.request("GET", "/v1/kv/jdk?raw").body == b"abc"


@pytest.mark.parametrize(
    "line",
    ["X-Consul-Token: ", "Authorization: Basic Og==", "Authorization: Bearer x"],
    ids=["empty", "basic", "bearer"],
)
def test_any_token_is_accepted_without_acls(populated, line):
    assert get(populated, "/v1/catalog/services", headers=f"{line}\r\n")[0] == OK
