"""Checks send the host names that Consul sends, hide credentials and reload the system's CAs."""

import socket
from types import SimpleNamespace

import pytest

from tests.support.harness import until
from tests.system.health.probe_helpers import (
    SERVING,
    create_certificate,
    grpc,
    http1,
    http2,
    register,
    result,
    targets,
)

OK = b"HTTP/1.1 200 OK\r\n\r\n"


@pytest.fixture(scope="module")
def certificate(tmp_path_factory):
    return create_certificate(tmp_path_factory.mktemp("certificate"))


@pytest.fixture(scope="module")
def node(module_server, certificate):
    return module_server(config={"log_level": "debug"}, env={"SSL_CERT_FILE": str(certificate)})


@pytest.fixture
def start():
    with targets() as function:
        yield function


def redirect(location):
    return f"HTTP/1.1 302 Found\r\nLocation: {location}\r\n\r\n".encode()


def assert_host_names(node, start, certificate, host, cases):
    """Each case has a definition, the Host or :authority, and the SNI. {} is the target's port."""
    started = []
    for i, (definition, _, _) in enumerate(cases):
        kind, address = next(iter(definition.items()))
        handler = grpc(SERVING) if kind == "GRPC" else http2([(":status", "200")], b"")
        if address.startswith("http:"):
            target = start(http1({"/": OK}), host=host)
        else:
            plain = kind == "GRPC" and "GRPCUseTLS" not in definition
            target = start(handler, None if plain else certificate, host=host)
        register(node, f"{host}-{i}", {**definition, kind: address.format(target.port)})
        started.append(target)
    for i, (target, (definition, authority, sni)) in enumerate(zip(started, cases, strict=True)):
        status, output = result(node, f"{host}-{i}")
        assert status == "passing", (definition, output)
        sent = {request.get("Host") or request[":authority"] for request in target.requests}
        assert sent == ({authority.format(target.port)} if authority else set()), definition
        assert set(target.server_names) - {None} == ({sni} if sni else set()), definition


def test_host_names(node, start, certificate):
    named, shop = {"TLSServerName": "orders.test"}, {"Header": {"Host": ["shop.test"]}}
    tls = {"GRPCUseTLS": True}
    cases = [
        ({"GRPC": "127.0.0.1:{}/orders", **tls, **named}, "orders.test", "orders.test"),
        ({"GRPC": "127.0.0.1:{}", **tls, "TLSSkipVerify": True}, "127.0.0.1:{}", None),
        ({"GRPC": "127.0.0.1:{}", **named}, "127.0.0.1:{}", None),
        ({"GRPC": ":{}", **tls}, "localhost:{}", "localhost"),
        (
            {"GRPC": "127.0.0.1:{}", **tls, "TLSServerName": "orders.test."},
            "orders.test.",
            "orders.test",
        ),
        ({"HTTP": "https://127.0.0.1:{}/", **named}, "127.0.0.1:{}", "orders.test"),
        ({"HTTP": "https://localhost:{}/", **shop}, "shop.test", "localhost"),
        ({"H2PING": "127.0.0.1:{}", **named}, None, "orders.test"),
        ({"H2PING": ":{}"}, None, "localhost"),
        ({"TCP": "127.0.0.1:{}", "TCPUseTLS": True, **named}, None, "orders.test"),
        ({"TCP": ":{}", "TCPUseTLS": True}, None, "localhost"),
    ]
    assert_host_names(node, start, certificate, "127.0.0.1", cases)


def test_ipv6_addresses_and_zones(node, start, certificate):
    try:
        socket.create_server(("::1", 0), family=socket.AF_INET6).close()
    except OSError:
        pytest.skip("no IPv6")
    cases = [
        ({"HTTP": "http://[::1]:{}/"}, "[::1]:{}", None),
        ({"HTTP": "http://[::1%25lo]:{}/"}, "[::1]:{}", None),
        ({"HTTP": "https://[::1%25lo]:{}/"}, "[::1]:{}", None),
        ({"GRPC": "[::1]:{}", "GRPCUseTLS": True}, "[::1]:{}", None),
        ({"GRPC": "[::1%lo]:{}"}, "[::1%25lo]:{}", None),
        ({"H2PING": "[::1%lo]:{}"}, None, None),
        ({"TCP": "[::1%1]:{}", "TCPUseTLS": True}, None, None),
    ]
    assert_host_names(node, start, certificate, "::1", cases)


def test_host_header_after_redirect(node, start):
    cases = {"/end": "shop.test", "//{}/end": "shop.test", "http://{}/end": "{}"}
    started = {}
    for location in cases:
        responses = {"/end": OK}
        target = started[location] = start(http1(responses))
        responses["/"] = redirect(location.format(target.address))
        definition = {"HTTP": f"http://{target.address}/", "Header": {"Host": ["shop.test"]}}
        register(node, f"redirect-{target.port}", definition)
    for location, target in started.items():
        assert result(node, f"redirect-{target.port}")[0] == "passing"
        assert target.requests[1]["Host"] == cases[location].format(target.address)


def test_credentials_follow_redirects_within_first_domain(server, start):
    hosts = ["shop.test", "login.shop.test", "www.shop.test", "other.test", "end.shop.test"]
    urls = [f"http://{host}/" for host in hosts]
    proxy = start(http1(dict(zip(urls, [*map(redirect, urls[1:]), OK], strict=True))))
    node = server(env={"HTTP_PROXY": proxy.address, "NO_PROXY": "", "no_proxy": ""})
    register(node, "web", {"HTTP": urls[0], "Header": {"Authorization": ["Bearer x"]}})
    assert result(node, "web")[0] == "passing"
    assert ["Authorization" in request for request in proxy.requests[:5]] == [1, 1, 1, 0, 0]


def test_password_is_masked(node, start):
    target = start(http1({"/": OK, "/moved": redirect("/"), "/broken": b"nonsense"}))
    address = target.address
    definitions = [
        {"HTTP": f"http://me:hunter2@{address}/"},
        {"HTTP": f"http://me:hunter2@{address}/moved"},
        {"HTTP": f"http://me:hunter2@{address}/broken"},
        {"HTTP": f"http://me:hunter2/hunter2@{address}/"},
        {"HTTP": f"http://me:hunter2@{address}x/"},
        {"HTTP": f"htp://me:hunter2@{address}/"},
        {"HTTP": f"me:hunter2@{address}/"},
        *({kind: f"me:hunter2@{address}"} for kind in ("TCP", "UDP", "GRPC", "H2PING")),
        *({kind: f"http://me:hunter2@{address}"} for kind in ("TCP", "UDP", "GRPC", "H2PING")),
    ]
    for i, definition in enumerate(definitions):
        register(node, f"password-{i}", definition)
    results = [result(node, f"password-{i}") for i in range(len(definitions))]
    assert results[0] == ("passing", f"HTTP GET http://***@{address}/: 200 OK Output: ")
    assert target.requests[0]["Authorization"] == "Basic bWU6aHVudGVyMg=="
    assert [output for _, output in results if "hunter2" in output] == []
    assert "hunter2" not in node.request("GET", "/v1/health/state/any").text
    assert "hunter2" not in node.log()


def test_reload_reads_system_cas(server, start, certificate, tmp_path):
    bundle = create_certificate(tmp_path, "other.test")
    node = server(env={"SSL_CERT_FILE": str(bundle)})
    target = start(http2([(":status", "200")], b""), certificate)
    register(node, "web", {"HTTP": f"https://localhost:{target.port}/"})
    assert "unknown authority" in result(node, "web")[1]
    replacement = tmp_path / "replacement.pem"
    replacement.write_text(certificate.read_text())
    replacement.replace(bundle)
    node.reload()
    until("the check passes", lambda: result(node, "web")[0] == "passing")


def keep_alive(connection, target):
    while request := connection.recv(65536):
        target.requests.append(request)
        connection.sendall(b"HTTP/1.1 204 No Content\r\n\r\n")


def test_each_probe_closes_its_connection(node, start, certificate):
    h2 = http2([(":status", "200")], b"")
    cases = [
        ("HTTP", "http://localhost:{}/", keep_alive, []),
        ("HTTP", "https://localhost:{}/", keep_alive, [certificate, ["http/1.1"]]),
        ("HTTP", "https://localhost:{}/", h2, [certificate]),
        ("TCP", "localhost:{}", keep_alive, []),
        ("GRPC", "localhost:{}", grpc(SERVING), []),
        ("H2PING", "localhost:{}", h2, [certificate]),
    ]
    request_counts = {}  # of each target's first connection, once the probe has closed it
    for i, (kind, address, handler, tls) in enumerate(cases):

        def serve(connection, _, i=i, handler=handler):
            seen = SimpleNamespace(requests=[])
            try:
                handler(connection, seen)
            finally:
                request_counts.setdefault(i, len(seen.requests))

        register(node, f"closes-{i}", {kind: address.format(start(serve, *tls).port)})
    until("the connections are closed", lambda: len(request_counts) == len(cases))
    for i, case in enumerate(cases):
        assert result(node, f"closes-{i}")[0] == "passing", case
        assert request_counts[i] <= 1, case


def test_user_and_query_are_masked(node, start):
    query = "?code=hunter2"
    target = start(
        http1(
            {
                "/": OK,
                f"/{query}": OK,
                "/?hunter2": OK,
                f"/broken{query}": b"nonsense",
                "/moved": redirect(f"/broken{query}#hunter2"),
                "/invalid": redirect(f"ftp://hunter2@files/{query}"),
            }
        )
    )
    address, grpc_address = target.address, start(grpc(SERVING)).address
    urls = [f"http://{address}/{path}" for path in (query, "?hunter2", "moved", "invalid")]
    urls += [f"http://hunter2@{address}/", f"hunter2:pw@{address}/", f"{address}/{query}"]
    urls += [f"http://{address}x/?mail=a@b&code=hunter2", f"http://127.0.0.1:1/{query}"]
    definitions = [{"HTTP": url} for url in urls] + [{"GRPC": f"{grpc_address}/web{query}"}]
    for kind in ("TCP", "UDP", "GRPC", "H2PING"):
        definitions += [{kind: f"{address}{query}"}, {kind: f"http://{address}/{query}"}]
    for i, definition in enumerate(definitions):
        service = {"Name": "masked", "ID": f"m{i}", "Port": 1}
        check = {"CheckID": f"query-{i}", "Interval": "1s", **definition}
        node.put("/v1/agent/service/register", {**service, "Check": check})
    results = [result(node, f"query-{i}") for i in range(len(definitions))]
    assert results[0] == ("passing", f"HTTP GET http://{address}/?***: 200 OK Output: ")
    for path in ("agent/checks", "health/service/masked", "x/service/masked", "x/events"):
        assert "hunter2" not in str(node.get(f"/v1/{path}")), path
    assert b"hunter2" not in node.cli("explain", "masked").stdout
    assert "hunter2" not in node.log()
