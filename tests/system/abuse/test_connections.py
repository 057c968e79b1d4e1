"""Clients that hold many connections, or open and reset connections as fast as they can."""

import contextlib
import os
import resource
import select
import socket
import time

import pytest

from tests.support.harness import until
from tests.system.abuse.helpers import (
    BYSTANDER_ADDRESS,
    FORK,
    bystander,
    connect,
    reset_on_close,
    start,
)

pytestmark = [pytest.mark.release, pytest.mark.long]

CONNECTIONS = int(os.environ.get("CONNECTIONS", "20000"))
CONNECTIONS_PER_ADDRESS = 5000  # of the server; other tests need local ports too
SPARE_FILES = 500
MAX_RETAINED_MB = 40  # the response cache, and memory that the writes used
FLOOD_PROCESSES, FLOOD_S = 6, 5


@pytest.fixture
def connection_count():
    """Raise the open file limit if possible. The number of connections that the test can open."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    limit = max(hard, CONNECTIONS + SPARE_FILES)
    try:
        resource.setrlimit(resource.RLIMIT_NOFILE, (limit, limit))
    except (ValueError, OSError):
        limit = hard
        resource.setrlimit(resource.RLIMIT_NOFILE, (limit, limit))
    yield min(CONNECTIONS, limit - SPARE_FILES)
    resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))


def count_refused(clients):
    """Return the number of clients that the server has answered or closed, once it is stable."""
    poll, refused = select.poll(), 0
    for client in clients:
        poll.register(client, select.POLLIN)
    while (ready := len(poll.poll(500))) > refused:
        refused = ready
        time.sleep(0.2)  # lets further refusals arrive
    return refused


def test_more_connections_than_file_descriptors(server, connection_count):
    node = start(
        server,
        config={"addresses": {"http": "0.0.0.0"}, "max_query_time": "3h"},
        prefix=["sh", "-c", f'ulimit -n {connection_count * 9 // 10} && exec "$@"', "sh"],
    )
    node.put("/v1/kv/quiet", b"x")
    index = node.request("GET", "/v1/kv/quiet").headers["X-Consul-Index"]
    # The server closes idle connections after two minutes, but keeps blocking queries.
    query = f"GET /v1/kv/quiet?index={index}&wait=3h HTTP/1.1\r\nHost: a\r\n\r\n".encode()
    with bystander(node):  # the baseline
        time.sleep(1)  # the duration of the measurement

    with contextlib.ExitStack() as stack, bystander(node) as growth_mb:
        clients, began = [], time.monotonic()
        for i in range(connection_count):
            host = f"127.0.0.{1 + i // CONNECTIONS_PER_ADDRESS}"
            clients.append(stack.enter_context(connect(node, host=host)))
            with contextlib.suppress(OSError):  # count_refused() counts it
                clients[-1].send(query)
        seconds = time.monotonic() - began
        refused = count_refused(clients)
        kept, growth = connection_count - refused, growth_mb()
        for i in range(140):  # 70 MB, so the Raft log must open a new file
            node.put(f"/v1/kv/big/{i % 4}", b"x" * 500_000, source=BYSTANDER_ADDRESS)
        each_kib = growth * 1024 / max(kept, 1)
        print(f"{kept} kept, {refused} refused in {seconds:.1f} s, {each_kib:.2f} KiB each")
        assert kept > connection_count // 4
        assert growth < kept * 0.002 + 20

    until("the memory to be released", lambda: growth_mb() <= MAX_RETAINED_MB, 15)
    print(f"retained: {growth_mb():.0f} MB")
    node.stop()


def open_and_reset(address):
    deadline = time.monotonic() + FLOOD_S
    while time.monotonic() < deadline:
        with socket.socket() as client:
            client.setblocking(False)
            reset_on_close(client)
            client.connect_ex(address)


@pytest.fixture(scope="module")
def node(module_server):
    node = start(module_server)
    yield node
    node.stop()


@pytest.mark.parametrize("listener", ["http", "dns", "server"])
def test_connection_flood(node, listener):
    """A server that accepts until the queue is empty would never do anything else."""
    address = (node.host, node.config["ports"][listener])
    with bystander(node) as growth_mb:
        processes = [
            FORK.Process(target=open_and_reset, args=(address,), daemon=True)
            for _ in range(FLOOD_PROCESSES)
        ]
        for process in processes:
            process.start()
        for process in processes:
            process.join()
        growth = growth_mb()
    print(f"growth: {growth:.0f} MB")
    assert growth < 50
