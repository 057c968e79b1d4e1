"""Checks accept the responses that Go's clients accept, and their output is readable."""

import gzip

import pytest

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

OK, LENGTH, GZIP = b"HTTP/1.1 200 OK\r\n", b"Content-Length: 2\r\n", b"Content-Encoding: gzip\r\n"
ZIPPED = gzip.compress(b"hi")
PASSING, MALFORMED = ("passing", "Output: hi"), ("critical", "malformed HTTP response")

# name: (response, (status, end of the output))
HTTP1 = {
    "equal-lengths": (OK + LENGTH + LENGTH + b"\r\nhi!", PASSING),
    "length-list": (OK + b"Content-Length: 2, 2\r\n\r\nhi!", PASSING),
    "folded-length": (OK + b"Content-Length:\r\n\t2 \t\r\n\r\nhi!", PASSING),
    "empty-length": (OK + b"Content-Length:\r\n\r\nhi", PASSING),
    "folded-header": (OK + b"X: a\r\n b\r\n" + LENGTH + b"\r\nhi", PASSING),
    "space-in-name": (OK + b"X Y : a\r\n" + LENGTH + b"\r\nhi", PASSING),
    "bare-line-feeds": (b"HTTP/1.1 200 OK\nContent-Length: 2\n\nhi!", PASSING),
    "no-reason": (b"\r\nHTTP/1.1  200\r\n\r\nhi", PASSING),
    "hints-with-length": (b"HTTP/1.1 103 Hints\r\n" + LENGTH + b"\r\n" + OK + b"\r\nhi", PASSING),
    "upgrade-offer": (OK + b"Upgrade: h2\r\nConnection: Upgrade\r\n\r\nhi", PASSING),
    "different-lengths": (OK + LENGTH + b"Content-Length: 3\r\n\r\nhi!", MALFORMED),
    "negative-length": (OK + b"Content-Length: -2\r\n\r\nhi", MALFORMED),
    "huge-length": (OK + b"Content-Length: 18446744073709551618\r\n\r\nhi", MALFORMED),
    "no-colon": (OK + b"X\r\n\r\nhi", MALFORMED),
    "control-character": (OK + b"X: \1\r\n\r\nhi", PASSING),
    "long-status": (b"HTTP/1.1 2000 OK\r\n\r\nhi", MALFORMED),
    "switching": (b"HTTP/1.1 101 Switching\r\n\r\nhi", ("critical", "101 Switching Output: ")),
    "gzip": (OK + GZIP + b"\r\n" + ZIPPED, PASSING),
    "gzip-members": (OK + GZIP + b"\r\n" + gzip.compress(b"h") + gzip.compress(b"i"), PASSING),
    "gzip-chunks": (
        OK + GZIP + b"Transfer-Encoding: chunked\r\n\r\n"
        b"%s0\r\n\r\n" % b"".join(b"1\r\n%c\r\n" % byte for byte in ZIPPED),
        PASSING,
    ),
    "gzip-corrupt": (OK + GZIP + b"\r\n" + ZIPPED[:-8] + b"12345678", PASSING),
    "gzip-mislabelled": (OK + GZIP + b"\r\nhi", PASSING),
    "gzip-limit": (
        OK + GZIP + b"\r\n" + gzip.compress(b"x" * (2**20 - 3) + b"endunread"),
        ("passing", "xend"),
    ),
    "gzip-redirect": (b"HTTP/1.1 302 Found\r\nLocation: /gzip\r\n" + GZIP + b"\r\n", PASSING),
}

STATUS = (":status", "200")
NO_STATUS = ("critical", "no valid status")
# name: (headers, body, (status, end of the output))
HTTP2 = {
    "h2-equal-lengths": ([STATUS, *[("content-length", "2")] * 2], b"hi", PASSING),
    "h2-connection": ([STATUS, ("connection", "keep-alive"), ("upgrade", "h2")], b"hi", PASSING),
    "h2-padded-value": ([STATUS, ("server", "web ")], b"hi", PASSING),
    "h2-gzip": ([STATUS, ("content-encoding", "gzip")], ZIPPED, PASSING),
    "h2-no-status": ([("server", "web")], b"hi", NO_STATUS),
    "h2-long-status": ([(":status", "2000")], b"hi", NO_STATUS),
    "h2-invalid-status": ([(":status", "1:0")], b"hi", NO_STATUS),
}

GRPC = {
    "grpc-connection": ([STATUS, ("connection", "keep-alive")], ("passing", "success")),
    "grpc-no-status": ([], ("critical", "missing HTTP status")),
}


@pytest.fixture(scope="module")
def node(module_server, tmp_path_factory):
    """A server that runs the checks of all cases at once."""
    node = module_server()
    certificate = create_certificate(tmp_path_factory.mktemp("certificate"))
    with targets() as start:
        plain = start(http1({f"/{name}": case[0] for name, case in HTTP1.items()}))
        for name in HTTP1:
            register(node, name, {"HTTP": f"http://{plain.address}/{name}"})
        for name, (headers, body, _) in HTTP2.items():
            address = start(http2(headers, body), certificate).address
            register(node, name, {"HTTP": f"https://{address}/", "TLSSkipVerify": True})
        for name, (headers, _) in GRPC.items():
            register(node, name, {"GRPC": start(grpc(SERVING, headers)).address})
        yield node


CASES = HTTP1 | HTTP2 | GRPC


@pytest.mark.parametrize("name", CASES)
def test_response(node, name):
    expected_status, ending = CASES[name][-1]
    status, output = result(node, name)
    assert status == expected_status, output
    assert output.endswith(ending)
