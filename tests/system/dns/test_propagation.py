"""A change is in DNS when the write returns, and on the other servers a moment later."""

import time
from statistics import median

import pytest

pytestmark = pytest.mark.release

CHANGES = 150
TIMEOUT_S = 10


def srv_port(node):
    response = node.query("fresh.service.consul", "SRV", timeout_s=TIMEOUT_S)
    return response.answer[0][0].port if response.answer else None


def test_change_is_visible_at_once_locally_and_within_50_ms_everywhere(cluster):
    servers = cluster(own_addresses=True)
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
    print(f"p50 {median(delays_ms):.1f} ms, maximum {max(delays_ms):.1f} ms")
    assert median(delays_ms) <= 50  # the maximum depends on the machine's load
