"""Exact control over HTTP/1 requests and header names, which http.client would normalize."""

import http.client
import socket

from tests.support.harness import Response

JSON = "application/json"
TEXT = "text/plain; charset=utf-8"
UNKNOWN_ID = "0a1b2c3d-0000-4000-8000-00000000dead"
CHUNKED = {"Transfer-Encoding": "chunked"}
INDEXED_READS = [
    "/v1/catalog/nodes",
    "/v1/catalog/services",
    "/v1/catalog/service/consul",
    "/v1/catalog/node/node1",
    "/v1/health/service/consul",
    "/v1/health/node/node1",
    "/v1/health/checks/consul",
    "/v1/health/state/any",
    "/v1/session/list",
    "/v1/session/node/node1",
    f"/v1/session/info/{UNKNOWN_ID}",
    "/v1/coordinate/nodes",
    "/v1/kv/?keys",
    "/v1/kv/absent",
    "/v1/kv/absent?recurse",
    "/v1/query",
]


def header(response, name):
    """Return the value of the header with exactly this spelling, or None. It must be unique."""
    values = [value for key, value in response.headers.items() if key == name]
    assert len(values) < 2, f"{name} occurs {len(values)} times"
    return values[0] if values else None


def index_of(response):
    return int(header(response, "X-Consul-Index"))


def expect(server, status, method, path, body=None, **options):
    """Send a request that must return this status, and return the Response."""
    response = server.request(method, path, body, timeout_s=30, **options)
    assert response.status == status, f"{method} {path}: {response.status} {response.text[:500]}"
    return response


def expect_error(server, status, prefix, method, path, body=None):
    """Like expect(), for a plain text error that starts with prefix."""
    response = expect(server, status, method, path, body)
    assert header(response, "Content-Type") == TEXT, f"{path}: {response.headers}"
    assert response.text.startswith(prefix), f"{path}: {response.text}"
    return response


def chunks(*parts):
    return b"".join(b"%x\r\n%s\r\n" % (len(part), part) for part in (*parts, b""))


def connect(server):
    return socket.create_connection((server.host, server.http_port), 30)


def send(connection, method, target, body=None, headers=None, version="1.1"):
    """Send a request with only Host, the given headers, and Content-Length if it has a body."""
    headers = {"Host": "registry", **(headers or {})}
    if body is not None:
        headers["Content-Length"] = len(body)
    lines = [f"{method} {target} HTTP/{version}", *(f"{k}: {v}" for k, v in headers.items())]
    connection.sendall("\r\n".join(lines).encode() + b"\r\n\r\n" + (body or b""))


def receive(connection, method="GET"):
    with http.client.HTTPResponse(connection, method=method) as response:
        response.begin()
        return Response(response.status, response.read(), response.headers)


def exchange(server, method, target):
    """Send a request without optional headers on a new connection, and return the Response."""
    with connect(server) as connection:
        send(connection, method, target)
        return receive(connection, method)
