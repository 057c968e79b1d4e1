"""Requests that never end, responses that are never read, HTTP/2 floods and large snapshots."""

import contextlib
import itertools
import json
import os
import selectors
import socket
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from hyperframe.frame import ContinuationFrame, DataFrame, PingFrame, RstStreamFrame

from tests.support import http2
from tests.support.pki import Pki
from tests.system.abuse.helpers import bystander, connect, start
from tests.system.tls.helpers import https_config, https_port

pytestmark = [pytest.mark.release, pytest.mark.long]

HELD_MB = 16  # limits.http_max_held_size, for each of two threads
# The rest is for one iteration of the event loop, free memory in the allocator, and rendering.
MAX_GROWTH_MB = 2 * HELD_MB + 90
CLIENTS = 300
DURATION_S = 2.5
UNFINISHED = {
    "headers": (b"GET /v1/kv/a HTTP/1.1\r\nHost: a\r\nX-Bomb: ", 1_000_000),
    "body": (b"PUT /v1/kv/a HTTP/1.1\r\nHost: a\r\nContent-Length: 524000\r\n\r\n", 523_000),
}


def test_small_snapshot_archive_does_not_fill_the_disk(server, tmp_path):
    """The disk has space for only one copy of the uncompressed state."""
    disk = tmp_path / "disk"
    disk.mkdir()
    script = 'mount -t tmpfs -o size=180m none "$0" && exec "$@"'
    on_small_disk = ["unshare", "--mount", "sh", "-c", script, disk]
    if subprocess.run([*on_small_disk, "true"], capture_output=True, check=False).returncode != 0:
        pytest.skip("cannot mount a file system")

    source = start(server)
    for i in range(150):
        source.put(f"/v1/kv/{i}", b"a" * 512_000)
    archive = source.request("GET", "/v1/snapshot").body
    source.stop()
    print(f"archive: {len(archive) >> 10} KiB")

    config = {"data_dir": str(disk / "data")}
    node = start(server, config=config, prefix=on_small_disk)
    statuses = [node.request("PUT", "/v1/snapshot", archive).status for _ in range(3)]
    assert 507 in statuses[1:]
    node.stop()


@pytest.fixture(scope="module")
def node(module_server):
    config = {"limits": {"http_max_held_size": HELD_MB << 20}, "serving_threads": 2}
    node = start(module_server, config=config)
    node.put("/v1/kv/long", json.dumps(list(range(90_000)))[:500_000])
    yield node
    node.stop()


def send_padding(clients, size):
    """Send up to size bytes on each connection at the same time. Return the total in MB."""
    padding, sent = b"x" * 65536, dict.fromkeys(clients, 0)
    deadline = time.monotonic() + DURATION_S
    with selectors.DefaultSelector() as selector:
        for client in clients:
            client.setblocking(False)
            selector.register(client, selectors.EVENT_WRITE)
        while selector.get_map() and time.monotonic() < deadline:
            for key, _ in selector.select(0.2):
                client = key.fileobj
                try:
                    sent[client] += client.send(padding[: size - sent[client]])
                    finished = sent[client] == size
                except OSError as error:
                    finished = not isinstance(error, BlockingIOError)
                if finished:
                    selector.unregister(client)
    return sum(sent.values()) / 1e6


@pytest.mark.parametrize(("beginning", "size"), UNFINISHED.values(), ids=UNFINISHED)
def test_unfinished_requests(node, beginning, size):
    with contextlib.ExitStack() as stack, bystander(node) as growth_mb:
        clients = []
        for _ in range(CLIENTS):
            clients.append(stack.enter_context(connect(node)))
            clients[-1].sendall(beginning)
        sent_mb = send_padding(clients, size)
        growth = growth_mb()
    print(f"sent: {sent_mb:.0f} MB, growth: {growth:.0f} MB")
    assert growth < MAX_GROWTH_MB < sent_mb


def test_unread_responses(node):
    """Each client uses its own URL, so that the responses cannot be shared."""
    with contextlib.ExitStack() as stack, bystander(node) as growth_mb:
        count, deadline = 0, time.monotonic() + DURATION_S
        while time.monotonic() < deadline and count < 1000:
            client = stack.enter_context(socket.socket())
            client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
            client.connect((node.host, node.http_port))
            gzip = "Accept-Encoding: gzip\r\n" if count % 2 else ""
            request = f"GET /v1/kv/long?raw&n={count} HTTP/1.1\r\nHost: a\r\n{gzip}\r\n"
            client.sendall(request.encode() * 8)
            count += 1
            time.sleep(0.002)  # limits the connection rate
        growth = growth_mb()
    print(f"clients: {count}, growth: {growth:.0f} MB")
    assert growth < MAX_GROWTH_MB


STREAMS = range(1, 2000, 2)
HTTP2_FLOOD_S = 1
CANCEL = 8


def reset_flood():
    for first in itertools.count(1, 1000):
        yield b"".join(
            http2.request_frames(stream, "GET", "/v1/health/service/steady")
            + RstStreamFrame(stream, CANCEL).serialize()
            for stream in range(first, first + 1000, 2)
        )


def ping_flood():
    yield from itertools.repeat(PingFrame(0, b"12345678").serialize() * 1000)


def settings_flood():
    """Open and close the windows of responses that are never read."""
    yield b"".join(
        http2.request_frames(stream, "GET", f"/v1/kv/long/{i % 8}?raw")
        for i, stream in enumerate(STREAMS)
    )
    yield from itertools.repeat((http2.window_setting(1) + http2.window_setting(0)) * 100)


def continuation_flood():
    yield http2.headers_frame(1, "GET", "/", []).serialize()
    block = http2.header_block(("a", "b" * 100)) * 100
    yield from itertools.repeat(ContinuationFrame(1, block).serialize())


def upload_flood():
    """Send as many concurrent uploads as the server allows, and finish none."""
    yield b"".join(
        http2.headers_frame(stream, "PUT", "/v1/kv/never", ["END_HEADERS"]).serialize()
        for stream in STREAMS
    )
    yield from itertools.cycle(DataFrame(stream, b"x" * 100).serialize() for stream in STREAMS)


def is_cut_off(port, context, flood):
    """Send the flood without reading. Return whether the server closed or stopped reading."""
    with contextlib.closing(http2.FrameClient(port, context, window=1)) as client:
        client.sock.settimeout(HTTP2_FLOOD_S)
        deadline = time.monotonic() + HTTP2_FLOOD_S
        try:
            for data in itertools.takewhile(lambda _: time.monotonic() <= deadline, flood()):
                client.send(data)
        except OSError:
            return True
    return False


def test_http2_floods(server, binary, tmp_path):
    pki = Pki(binary, tmp_path / "pki")
    node, context = start(server, config=https_config(pki.stanza(pki.server))), pki.context()
    for i in range(8):
        node.put(f"/v1/kv/long/{i}", os.urandom(400 * 1024))
    floods = [reset_flood, ping_flood, settings_flood, continuation_flood, upload_flood] * 2
    with bystander(node) as growth_mb, ThreadPoolExecutor(len(floods)) as pool:
        results = pool.map(lambda flood: is_cut_off(https_port(node), context, flood), floods)
        cut_off = set(itertools.compress(floods, results))
        growth = growth_mb()
    print(f"growth: {growth:.0f} MB")
    assert cut_off >= {ping_flood, settings_flood, continuation_flood}
    assert growth < 60
    node.stop()
