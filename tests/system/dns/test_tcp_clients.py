"""TCP clients that are slow, idle or numerous get their responses and do not affect others."""

import contextlib
import re
import resource
import socket
import struct
from pathlib import Path

import pytest

from tests.system.dns.helpers import read_tcp_message, register, tcp_query

pytestmark = [pytest.mark.ci, pytest.mark.release]

NAME = "big.service.consul"
INSTANCES = 700
UNREAD_QUERIES = 600  # about 20 MB of responses
IDLE_CONNECTIONS = 1500  # more than two serving threads keep open
MAX_GROWTH_MB = 12
TCP_ESTABLISHED, KEEPALIVE_TIMER = "01", "02"  # in /proc/net/tcp


@pytest.fixture(scope="module")
def node(module_server):
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    node = module_server()
    for i in range(INSTANCES):
        service = {"Service": "big", "Port": 1000 + i}
        register(node, f"big-{i:03}", f"10.1.{i // 250}.{i % 250}", service)
    yield node
    resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))
    node.stop()


def connect(node):
    client = socket.create_connection((node.host, node.dns_port), 30)
    client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return client


def read_id_and_count(stream):
    """Return the next response's ID and number of answers. Parsing all records is too slow."""
    return struct.unpack_from(">H4xH", read_tcp_message(stream))


def assert_served(node):
    with connect(node) as client:
        client.sendall(tcp_query(NAME, "A", 7))
        assert read_id_and_count(client.makefile("rb")) == (7, INSTANCES)


def resident_mb(node):
    status = Path(f"/proc/{node.process.pid}/status").read_text()
    return int(re.search(r"VmRSS:\s+(\d+)", status)[1]) / 1024


def assert_small_growth(node, before_mb):
    growth = resident_mb(node) - before_mb
    print(f"growth: {growth:.1f} MB")
    assert growth < MAX_GROWTH_MB


def keepalive_timer_s(client):
    """Return the time until the server's end of the connection sends a probe, or None."""
    ports = [client.getpeername()[1], client.getsockname()[1]]
    for line in Path("/proc/net/tcp").read_text().splitlines()[1:]:
        _, local, remote, state, _, timer, *_ = line.split()
        if state == TCP_ESTABLISHED and [int(end[-4:], 16) for end in (local, remote)] == ports:
            kind, remaining = timer.split(":")
            return int(remaining, 16) / 100 if kind == KEEPALIVE_TIMER else None
    return None


@pytest.mark.parametrize("protocol", ["http", "dns"])
def test_idle_connection_has_tcp_keepalive(node, protocol):
    requests = {
        "http": b"GET /v1/status/leader HTTP/1.1\r\nHost: a\r\n\r\n",
        "dns": tcp_query(NAME, "A", 7),
    }
    with socket.create_connection((node.host, node.config["ports"][protocol]), 30) as client:
        client.sendall(requests[protocol])
        client.recv(1)
        remaining = keepalive_timer_s(client)
    assert remaining is not None and remaining <= 15


def test_queries_may_arrive_byte_by_byte(node):
    with connect(node) as client:
        for byte in tcp_query(NAME, "A", 9) + tcp_query(NAME, "A", 10):
            client.sendall(bytes([byte]))
        stream = client.makefile("rb")
        assert [read_id_and_count(stream)[0] for _ in range(2)] == [9, 10]


def test_unread_responses_use_little_memory_and_arrive_in_order(node):
    before = resident_mb(node)
    unsent = b"".join(tcp_query(NAME, "SRV", i) for i in range(UNREAD_QUERIES))
    with connect(node) as client:
        client.settimeout(1)
        with contextlib.suppress(TimeoutError):  # the server may stop reading
            while unsent:
                unsent = unsent[client.send(unsent[:4096]) :]
        assert_small_growth(node, before)
        assert_served(node)

        client.settimeout(30)
        stream = client.makefile("rb")
        for query_id in range(UNREAD_QUERIES):
            assert read_id_and_count(stream)[0] == query_id
            if unsent:
                unsent = unsent[client.send(unsent[:4096]) :]


def test_idle_connections_use_little_memory_and_block_no_client(node):
    before = resident_mb(node)
    with contextlib.ExitStack() as connections:
        for _ in range(IDLE_CONNECTIONS):
            connections.enter_context(connect(node))
        assert_served(node)
        assert_small_growth(node, before)
