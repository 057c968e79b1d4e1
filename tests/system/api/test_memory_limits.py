"""The memory limits of docs/reference/limits.md apply to the total over all clients.

Most servers here have no sanitizers, one serving thread, and a client memory limit of HELD_MIB.
"""

import base64
import random
import re
import select
import socket
import ssl
import struct
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest
from h2.events import ResponseReceived, StreamReset

from tests.support import http2
from tests.support.feed_client import Subscriber, checksum
from tests.support.harness import TIMEOUT_S, until
from tests.support.ports import free_ports

pytestmark = pytest.mark.ci

HELD_MIB, CACHE_MIB, FEED_MIB = 8, 16, 32
SLACK_MIB = 32  # the Raft log, one turn of the event loop, and free memory in the allocator
VALUE = random.Random(0).randbytes(500_000)


@pytest.fixture
def limited(server, release_binary):
    def create(**config):
        limits = {"http_max_held_size": HELD_MIB << 20}
        config = {"serving_threads": 1, "limits": limits, **config}
        return server(binary=release_binary, config=config)

    return create


@pytest.fixture
def connect():
    """A function that sends data on a new connection with a small receive buffer."""
    with ExitStack() as sockets:

        def create(port, data, context=None):
            client = sockets.enter_context(socket.socket())
            client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
            client.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 1000)  # small kernel buffers
            client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            client.settimeout(TIMEOUT_S)
            client.connect(("127.0.0.1", port))
            if context:
                client = sockets.enter_context(context.wrap_socket(client))
            client.sendall(data)
            return client

        yield create


@contextmanager
def growth_below(node, limit_mib):
    """Sample the server's anonymous memory during the block, and check its growth."""

    def anonymous_mib():
        status = Path(f"/proc/{node.process.pid}/status").read_text()
        return int(re.search(r"RssAnon:\s+(\d+)", status)[1]) >> 10

    def sample():
        while not done.wait(0.005):
            samples.append(anonymous_mib())

    samples, done = [anonymous_mib()], threading.Event()
    sampler = threading.Thread(target=sample)
    sampler.start()
    try:
        yield
    finally:
        done.set()
        sampler.join()
    growth = max(*samples, anonymous_mib()) - samples[0]
    print(f"growth: {growth} MiB")
    assert growth <= limit_mib + SLACK_MIB


def count_readable(clients):
    poll = select.poll()
    for client in clients:
        poll.register(client, select.POLLIN)
    return len(poll.poll(0))


def get(path):
    return f"GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n".encode()


def subscribe(node, count, **options):
    """Create subscribers that follow one prefix with different queries."""
    subscribers = [Subscriber(node, f"key=config/&service=s{i}", **options) for i in range(count)]
    for subscriber in subscribers:
        subscriber.read_change()
    return subscribers


def write_keys(node, transactions, keys, size):
    """Write keys below config/. Return their checksums and the index of the last write."""
    rng, expected = random.Random(size), {}
    for number in range(transactions):
        values = {f"config/{number}/{i}": rng.randbytes(size) for i in range(keys)}
        expected |= {key: checksum(key, value) for key, value in values.items()}
        operations = [
            {"KV": {"Verb": "set", "Key": key, "Value": base64.b64encode(value).decode()}}
            for key, value in values.items()
        ]
        index = node.put("/v1/txn", operations)["Results"][0]["KV"]["ModifyIndex"]
    return expected, index


def read_until(subscriber, index):
    while subscriber.read_change() < index:
        pass
    return subscriber.items


def test_feed_stores_large_values_once_for_all_subscribers(limited):
    node = limited()
    subscribers = subscribe(node, 400, receive_buffer=65536)
    with growth_below(node, FEED_MIB + HELD_MIB):
        expected, index = write_keys(node, transactions=15, keys=1, size=300_000)
        for subscriber in subscribers[::100]:
            assert read_until(subscriber, index) == expected
            assert subscriber.resets == 1


def test_feed_resets_subscribers_whose_changes_do_not_fit(limited):
    node = limited(limits={})
    subscribers = subscribe(node, 400)
    with growth_below(node, FEED_MIB + 128):
        expected, index = write_keys(node, transactions=1, keys=128, size=1400)
        for subscriber in subscribers[::40]:
            assert read_until(subscriber, index) == expected
    assert any(subscriber.resets > 1 for subscriber in subscribers)


@pytest.mark.parametrize("size", [10, 1400, 5000])
def test_feed_delivers_mixed_sizes_under_the_sanitizers(server, size):
    node = server(config={"serving_threads": 1})
    subscribers = subscribe(node, 20, receive_buffer=65536)
    expected, index = write_keys(node, transactions=20, keys=30, size=size)
    subscribers.pop().close()
    for subscriber in subscribers[::6]:
        assert read_until(subscriber, index) == expected
    node.stop()  # LeakSanitizer checks the texts that the other subscribers still hold


def test_initial_states_of_the_feed(limited, connect):
    node = limited()
    node.put("/v1/kv/config/a", VALUE)
    with growth_below(node, HELD_MIB):
        queries = [f"/v1/x/feed?key=config/&service=s{i}" for i in range(300)]
        clients = [connect(node.http_port, get(query)) for query in queries]
        until("all responses", lambda: count_readable(clients) == len(clients))
        assert subscribe(node, 1)[0].items == {"config/a": checksum("config/a", VALUE)}


def test_blocking_queries_with_different_large_results(limited, connect):
    node = limited()
    node.put("/v1/kv/a", "small")
    index = node.get("/v1/kv/a")[0]["ModifyIndex"]
    clients = [connect(node.http_port, get(f"/v1/kv/a?index={index}&n={i}")) for i in range(300)]
    node.get("/v1/kv/a")
    with growth_below(node, HELD_MIB + CACHE_MIB):
        node.put("/v1/kv/a", VALUE)
        until("all responses", lambda: count_readable(clients) == len(clients))


@pytest.mark.parametrize(
    "unfinished",
    [
        b"GET /v1/kv/a HTTP/1.1\r\nX-Padding: " + b"x" * 60_000,
        b"PUT /v1/kv/a HTTP/1.1\r\nHost: a\r\nContent-Length: 60001\r\n\r\n" + b"x" * 60_000,
        b"PUT /v1/kv/a HTTP/1.1\r\nHost: a\r\nContent-Length: 1\r\nX: %b\r\n\r\n" % (b"x" * 60_000),
    ],
    ids=["headers", "body", "headers-before-body"],
)
def test_unfinished_requests_below_64_kib(limited, connect, unfinished):
    node = limited()
    clients = [connect(node.http_port, unfinished) for _ in range(300)]
    node.put("/v1/kv/b", "small")
    node.get("/v1/kv/b")
    fitting = (HELD_MIB << 20) // 60_000
    until("the oldest to be refused", lambda: count_readable(clients) >= len(clients) - fitting)
    assert clients[0].recv(12) == b"HTTP/1.1 408"


@pytest.fixture
def https(limited, tmp_path):
    """A server with HTTPS, its port, and a client context."""
    key, certificate = tmp_path / "key.pem", tmp_path / "certificate.pem"
    command = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=a"
    subprocess.run(
        [*command.split(), "-keyout", key, "-out", certificate], check=True, capture_output=True
    )
    (port,) = free_ports(1)
    tls = {"https": {"cert_file": str(certificate), "key_file": str(key)}}
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.load_verify_locations(certificate)
    return limited(ports={"https": port}, tls=tls), port, context


def test_http2_streams_with_different_large_results(https):
    node, port, context = https
    node.put("/v1/kv/a", VALUE)
    client, count = http2.Client(port, context, window=0), 250
    with growth_below(node, 2 * HELD_MIB + CACHE_MIB):
        for i in range(count):
            client.request("GET", f"/v1/kv/a?n={i}")
        client.flush()
        answered = set()
        for event in client.events():
            if isinstance(event, ResponseReceived | StreamReset):
                answered.add(event.stream_id)
            if len(answered) == count:
                break
        assert len(answered) == count
    client.close()


def test_encrypted_copies_of_one_long_response(https, connect):
    node, port, context = https
    for i in range(3):
        node.put(f"/v1/kv/long/{i}", VALUE)
    with growth_below(node, HELD_MIB):
        for _ in range(200):
            assert connect(port, get("/v1/kv/long/?recurse"), context).recv(12) == b"HTTP/1.1 200"


def test_transactions_that_write_and_return_large_results(limited):
    node = limited(limits={"http_max_held_size": 32 << 20})
    for i in range(9):
        node.put(f"/v1/kv/long/{i}", VALUE)
    operations = [
        {"KV": {"Verb": "set", "Key": "counter"}},
        {"KV": {"Verb": "get-tree", "Key": "long/"}},
    ]
    together = threading.Barrier(40)

    def run(_):
        together.wait()
        response = node.request("PUT", "/v1/txn", operations)
        return response.status, response.body.count(b'"Key"')

    with growth_below(node, 32), ThreadPoolExecutor(together.parties) as pool:
        assert set(pool.map(run, range(together.parties))) == {(200, 10)}


def test_abandoned_transactions_release_their_reservations(server, connect):
    node = server(config={"serving_threads": 1, "limits": {"http_max_held_size": HELD_MIB << 20}})
    body = b'[{"KV":{"Verb":"set","Key":"a"}},{"KV":{"Verb":"get-tree","Key":"a"}}]'
    head = b"PUT /v1/txn HTTP/1.1\r\nHost: a\r\nContent-Length: %d\r\n\r\n" % len(body)
    clients = [connect(node.http_port, b"") for _ in range(60)]
    for client in clients:
        client.sendall(head + body)
    for client in clients[::2]:
        client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        client.close()
    for client in clients[1::2]:
        assert client.recv(12) == b"HTTP/1.1 200"
    for client in clients[1::2]:
        client.sendall(head + body)
    node.stop()
