"""HTTP/2 on the HTTPS port: negotiation, multiplexing and graceful shutdown."""

import contextlib
import os
import signal

import hpack
import pytest
from h2.events import DataReceived
from hyperframe.frame import GoAwayFrame, HeadersFrame, PingFrame

from tests.support import http2
from tests.support.harness import until
from tests.system.tls.helpers import WAIT_S, curl, https_config, https_port

BLOCKING_QUERIES = 1000
WRITES = 300
MAX_STREAM_ID = 2**31 - 1


@pytest.fixture
def node(server, pki):
    return server(config=https_config(pki.stanza(pki.server)))


def http_version(node, pki, flag):
    return curl(node, pki.ca, "-w", "%{http_version}", "-o", os.devnull, flag).stdout


def test_http2_is_used_only_if_the_client_offers_it(node, pki):
    assert http_version(node, pki, "--http2") == "2"
    assert http_version(node, pki, "--http1.1") == "1.1"
    assert http_version(node, pki, "--no-alpn") == "1.1"


def test_cookies_do_not_count_toward_the_limit_on_header_fields(node, pki):
    def status(name):
        fields = [f"-H{name}: c{n}=1" for n in range(150)]
        return curl(node, pki.ca, "--http2", "-w", "%{http_code}", "-o", os.devnull, *fields).stdout

    assert status("Cookie") == "200"
    assert status("X-Other") == "431"


def test_reload_disables_and_enables_http2(node, pki):
    node.config["http_config"] = {"http2": False}
    node.reload()
    until("HTTP/1.1", lambda: http_version(node, pki, "--http2") == "1.1", WAIT_S)
    node.config["http_config"] = {}
    node.reload()
    until("HTTP/2", lambda: http_version(node, pki, "--http2") == "2", WAIT_S)


def test_one_write_wakes_all_blocking_queries_of_its_connection(node, pki):
    node.put("/v1/kv/wait", b"old")
    index = node.request("GET", "/v1/kv/wait").headers["X-Consul-Index"]
    path = f"/v1/kv/wait?raw&wait=30s&index={index}"
    with contextlib.closing(http2.Client(https_port(node), pki.context())) as client:
        expected = {client.request("GET", path): b"new" for _ in range(BLOCKING_QUERIES)}
        client.flush()
        expected[client.request("PUT", "/v1/kv/wait", b"new")] = b"true"
        client.flush()
        bodies = {}
        for event in client.events():
            if isinstance(event, DataReceived) and event.data:
                bodies[event.stream_id] = event.data
            if len(bodies) == len(expected):
                break
    assert bodies == expected


def test_shutdown_completes_all_accepted_requests(node, pki):
    def write(stream):
        return http2.request_frames(stream, "PUT", f"/v1/kv/stop/{stream}", b"x")

    streams = range(1, 2 * WRITES + 2, 2)  # the last one is sent after the first GOAWAY
    decoder, statuses, last_accepted = hpack.Decoder(), {}, None
    with contextlib.closing(http2.FrameClient(https_port(node), pki.context())) as client:
        client.send(b"".join(map(write, streams[:-1])))
        node.signal(signal.SIGTERM)
        for frame in client.frames():
            if isinstance(frame, HeadersFrame):
                statuses[frame.stream_id] = decoder.decode(frame.data)[0]
            elif isinstance(frame, PingFrame) and "ACK" not in frame.flags:
                client.send(PingFrame(0, frame.opaque_data, flags=["ACK"]).serialize())
            elif isinstance(frame, GoAwayFrame):
                last_accepted = frame.last_stream_id
                if last_accepted == MAX_STREAM_ID:  # an advance notice; requests are still accepted
                    with contextlib.suppress(OSError):
                        client.send(write(streams[-1]))
    assert last_accepted == streams[-1]
    assert statuses == dict.fromkeys(streams, (":status", "200"))
    node.process.wait(30)
    assert node.wait_exit() == 0
