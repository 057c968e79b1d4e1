"""Slow headers, request smuggling and path traversal.

The unit tests of the HTTP parser cover each malformed request. The smuggling tests here check that
the server never executes the second request, which a proxy would not have seen.
"""

import contextlib
import itertools
import re
import select
import time

import pytest

from tests.system.abuse.helpers import bystander, connect, start

pytestmark = [pytest.mark.release, pytest.mark.long]

HEADER_TIMEOUT_S, SLACK_S = 10, 15
HOST = "Host: a\r\n"
CHUNKED = "Transfer-Encoding: chunked\r\n"
SMUGGLED = "PUT /v1/kv/smuggled HTTP/1.1\r\nHost: a\r\nContent-Length: 3\r\n\r\nyes"


def put(headers, body):
    return f"PUT /v1/kv/front HTTP/1.1\r\n{HOST}{headers}\r\n{body}{SMUGGLED}"


AMBIGUOUS = {
    "length-before-chunked": put(f"Content-Length: 5\r\n{CHUNKED}", "0\r\n\r\n"),
    "chunked-before-length": put(f"{CHUNKED}Content-Length: 5\r\n", "0\r\n\r\n"),
    "two-lengths": put("Content-Length: 3\r\nContent-Length: 0\r\n", ""),
    "two-equal-lengths": put("Content-Length: 0\r\nContent-Length: 0\r\n", ""),
    "list-of-lengths": put("Content-Length: 0, 3\r\n", ""),
    "signed-length": put("Content-Length: +0\r\n", ""),
    "hexadecimal-length": put("Content-Length: 0x0\r\n", ""),
    "length-over-64-bits": put("Content-Length: 18446744073709551616\r\n", ""),
    "chunked-twice": put(f"{CHUNKED}{CHUNKED}", "0\r\n\r\n"),
    "unknown-coding": put("Transfer-Encoding: xchunked\r\n", "0\r\n\r\n"),
    "coding-after-chunked": put("Transfer-Encoding: chunked, identity\r\n", "0\r\n\r\n"),
    "space-before-colon": put("Transfer-Encoding : chunked\r\n", "0\r\n\r\n"),
    "tab-in-name": put("Transfer-Encoding\t: chunked\r\n", "0\r\n\r\n"),
    "vertical-tab-in-value": put("Transfer-Encoding: \x0bchunked\r\n", "0\r\n\r\n"),
    "folded-header": put("X-Folded: a\r\n Content-Length: 3\r\nContent-Length: 0\r\n", ""),
    "folded-coding": put("Transfer-Encoding:\r\n chunked\r\n", "0\r\n\r\n"),
    "bare-lf-between-headers": put("X-A: b\nContent-Length: 0\r\n", ""),
    "bare-cr-in-value": put("X-A: b\rContent-Length: 3\r\nContent-Length: 0\r\n", ""),
    "nul-in-value": put("X-A: b\0\r\nContent-Length: 0\r\n", ""),
    "bare-lf-after-chunk-size": put(CHUNKED, "0\n\r\n"),
    "chunk-size-over-64-bits": put(CHUNKED, "10000000000000000\r\n"),
    "signed-chunk-size": put(CHUNKED, "-0\r\n\r\n"),
    "chunked-in-http-1.0": put(CHUNKED, "0\r\n\r\n").replace("HTTP/1.1", "HTTP/1.0", 1),
    "two-hosts": put("Host: b\r\nContent-Length: 0\r\n", ""),
    "space-before-first-header": put("Content-Length: 0\r\n", "").replace(
        HOST, f" X: y\r\n{HOST}", 1
    ),
    "space-in-target": put("", "").replace("HTTP/1.1", "HTTP/1.1 X: /a HTTP/1.1", 1),
}
PARENTS = [
    "..",
    "%2e%2e",
    ".%2e",
    "%2E.",
    "..;",
    "%252e%252e",
    "..%5c",
    "..\\",
    "..%00",
    "%c0%ae%c0%ae",
    "....",
]
PREFIXES = [
    "/",
    "/v1/kv/",
    "/v1/agent/service/",
    "/v1/snapshot/",
    "/v1/catalog/node/",
    "/v1/routes/",
    "/ui/",
    "//",
]
FILES = ["etc/passwd", "proc/self/environ", "agent.json", "data/node-id"]


@pytest.fixture(scope="module")
def node(module_server):
    node = start(module_server)
    yield node
    node.stop()


def test_headers_that_arrive_byte_by_byte_time_out(node):
    headers = b"GET /v1/kv/slow HTTP/1.1\r\nHost: a\r\nX-Slow: " + b"a" * 100
    with contextlib.ExitStack() as stack, bystander(node):
        remaining = {stack.enter_context(connect(node)) for _ in range(150)}
        uploads = [stack.enter_context(connect(node)) for _ in range(50)]
        for client in uploads:
            client.sendall(b"PUT /v1/kv/slow HTTP/1.1\r\nHost: a\r\nContent-Length: 1000\r\n\r\n")
        began = time.monotonic()
        for byte in itertools.cycle(headers):
            if not remaining or time.monotonic() - began >= HEADER_TIMEOUT_S + SLACK_S:
                break
            for client in [*remaining, *uploads]:
                try:
                    client.sendall(bytes([byte]))
                except OSError:
                    remaining.discard(client)
            remaining -= set(select.select(remaining, [], [], 0)[0])  # answered or closed
            time.sleep(0.3)  # simulates slow clients
        print(f"closed after {time.monotonic() - began:.0f} s")
        assert len(remaining) == 0


def receive_until_closed(node, request):
    """Return all that the server sends. Raise TimeoutError if it keeps the connection open."""
    received = b""
    with connect(node) as client, contextlib.suppress(ConnectionResetError):
        client.sendall(request.encode("latin-1"))
        client.settimeout(0.5)
        while piece := client.recv(65536):
            received += piece
    return received


def get_raw(client, path):
    """Send a path without any encoding. Return the response, and whether the server closed."""
    client.sendall(f"GET {path} HTTP/1.1\r\nHost: a\r\n\r\n".encode())
    received = b""
    while piece := client.recv(65536):
        received += piece
        headers, separator, body = received.partition(b"\r\n\r\n")
        length = re.search(rb"Content-Length: (\d+)", headers)
        if separator and len(body) >= (int(length[1]) if length else 0):
            break
    return received.decode("latin-1"), not piece


class TestBesideOneBystander:
    """These tests are too short for a bystander of their own."""

    @pytest.fixture(scope="class", autouse=True)
    def running_bystander(self, node):
        with bystander(node):
            time.sleep(0.1)  # it must send a request even if only one test is selected
            yield

    @pytest.mark.parametrize("name", AMBIGUOUS)
    def test_ambiguous_request_closes_the_connection(self, node, name):
        statuses = re.findall(rb"HTTP/1\.[01] (\d+) ", receive_until_closed(node, AMBIGUOUS[name]))
        assert len(statuses) == 1 and 400 <= int(statuses[0]) < 600
        assert node.request("GET", "/v1/kv/smuggled").status == 404

    def test_no_path_leads_to_a_file(self, node):
        contents = ["root:x:", "PATH=", '"ports"', (node.data_dir / "node-id").read_text().strip()]
        client = connect(node)
        try:
            for prefix, parent, file in itertools.product(PREFIXES, PARENTS, FILES):
                path = prefix + f"{parent}/" * 8 + file
                response, closed = get_raw(client, path)
                assert not any(text in response for text in contents), path
                if closed:
                    client.close()
                    client = connect(node)
        finally:
            client.close()
