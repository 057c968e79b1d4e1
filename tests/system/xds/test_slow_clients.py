"""Clients that do not read or acknowledge need constant memory while their service changes."""

import pytest

from tests.support.gauges import metric
from tests.support.harness import until
from tests.support.xds_client import ASSIGNMENT, with_xds
from tests.system.abuse.helpers import memory_mb
from tests.system.xds.streams import register, register_many

pytestmark = [pytest.mark.ci, pytest.mark.release]

INSTANCES = 4200  # an assignment has 100 kB


def change(node, witness, number):
    """Register a further instance, and wait for its assignment without decoding it."""
    port = INSTANCES + number
    register(node, port)
    address = b"10.0.0.1\x18" + bytes([port & 0x7F | 0x80, port >> 7])  # field 3 is a varint
    while address not in witness.receive().encoded:
        pass


def test_memory_does_not_grow_with_the_changes(server, connect):
    node = server(config=with_xds({"http_config": {"write_timeout": "10m"}}))
    register_many(node, INSTANCES)
    witness, unread, unacknowledged = connect(node).stream(), connect(node), connect(node)
    witness.wait("orders")
    for _ in range(50):
        unacknowledged.stream().request(ASSIGNMENT, ["orders"])
        unread.stream().request(ASSIGNMENT, ["orders"])
    for stream in unacknowledged.streams.values():
        stream.receive(acknowledge=False)
    for number in range(1, 11):
        change(node, witness, number)
    before_mb, responses = memory_mb(node), metric(node, "rollcall_xds_responses_total")
    for number in range(11, 61):
        change(node, witness, number)
        for stream in unread.streams.values():  # it acknowledges responses that it has not read
            stream.nonces[ASSIGNMENT] = str(number - 10)
            stream.request(ASSIGNMENT)
    assert memory_mb(node) - before_mb < 4  # the 50 assignments have 5 MB, and 500 MB for all
    assert metric(node, "rollcall_xds_responses_total") - responses == 50
    assert metric(node, "rollcall_xds_streams") == 101


def test_unread_versions_count_as_memory_held_for_clients(server, connect):
    limits = {"serving_threads": 1, "limits": {"http_max_held_size": 8 * 2**20}}
    node = server(config=with_xds(limits | {"http_config": {"write_timeout": "10m"}}))
    register_many(node, INSTANCES)
    witness, unread = connect(node).stream(), connect(node)
    witness.wait("orders")
    unread.set_window(0)
    for number in range(1, 121):
        change(node, witness, number)
        unread.stream().request(ASSIGNMENT, ["orders"])
    assert unread.streams[1].wait_end().status is None
    until("the oldest streams to end", lambda: metric(node, "rollcall_xds_streams") < 100)
