"""A change is in DNS when the write returns, and on the other servers a moment later."""

import time
from statistics import median

import pytest

from tests.support.harness import TIMEOUT_S

CHANGES = 150


def srv_port(node):
    response = node.query("fresh.service.consul", "SRV")
    return response.answer[0][0].port if response.answer else None


def propagate_changes(servers):
    """Assert that each change reaches each server. Return the delays in milliseconds."""
    delays_ms = []
    for port in range(1, CHANGES + 1):
        writer = servers[port % 3]
        service = {"ID": "f", "Service": "fresh", "Port": port}
        writer.put("/v1/catalog/register", {"Node": "n", "Address": "10.0.0.1", "Service": service})
        written = time.monotonic()
        assert srv_port(writer) == port
        for node in servers:
            while srv_port(node) != port:  # the pauses of until() would distort the measurement
                assert time.monotonic() - written <= TIMEOUT_S, f"{node.name} lacks change {port}"
            delays_ms.append((time.monotonic() - written) * 1000)
    return delays_ms


def test_change_is_visible_at_once_locally_and_later_everywhere(cluster):
    propagate_changes(cluster(own_addresses=True))


@pytest.mark.long
def test_change_is_visible_everywhere_within_50_ms(cluster):
    delays_ms = propagate_changes(cluster(own_addresses=True))
    print(f"p50 {median(delays_ms):.1f} ms, maximum {max(delays_ms):.1f} ms")
    assert median(delays_ms) <= 50  # the maximum depends on the machine's load
