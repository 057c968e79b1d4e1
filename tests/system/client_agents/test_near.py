"""Network coordinates follow the delays between hosts, and ?near= sorts by them.

Threads of the test produce the delays. A busy machine lengthens them by more than their
differences, so this suite runs alone.
"""

import time

import pytest

from tests.support.delayed_link import DelayedLink
from tests.support.harness import until
from tests.system.client_agents.coordinates import (
    CONFIRMATION_S,
    ENABLED,
    estimate_ms,
    wait_measured,
)

pytestmark = [pytest.mark.long, pytest.mark.exclusive]


@pytest.fixture
def delay(network):
    """A function that adds a round-trip time, in milliseconds, to the link of a host."""
    links = []
    yield lambda host, rtt_ms: links.append(DelayedLink(host, rtt_ms / 2000))
    for link in links:
        link.close()


def test_near_sorts_nodes_by_their_delay(network, delay):
    servers = network.cluster(start=False)
    agents = [network.client_agent(servers, config=ENABLED, start=False) for _ in range(3)]
    far, middle, own = agents
    delays_ms = {servers[0]: 90, servers[1]: 30, far: 200, middle: 140}
    for host, rtt_ms in delays_ms.items():
        delay(host, rtt_ms)
    servers.start()
    began = time.monotonic()
    for agent in agents:
        agent.start()
        agent.put("/v1/agent/service/register", {"Name": "web"})
    wait_measured(own, servers + agents)
    print(f"all coordinates exist after {time.monotonic() - began:.1f} s")

    def is_sorted():
        nodes = [node["Node"] for node in own.get("/v1/catalog/nodes?near=_agent")]
        hosts = [row["Node"]["Node"] for row in own.get("/v1/health/service/web?near=_agent")]
        expected = [each.name for each in (own, *reversed(servers), middle, far)]
        return nodes == expected and hosts == [own.name, middle.name, far.name]

    deadline = time.monotonic() + CONFIRMATION_S
    until("the early rounds", lambda: is_sorted() or time.monotonic() > deadline)
    estimates = {rtt_ms: estimate_ms(own, host) for host, rtt_ms in delays_ms.items()}
    print(f"estimates by delay, in ms: {estimates}")
    assert is_sorted(), f"wrong order; estimates by delay, in ms: {estimates}"
    assert all(estimate > rtt_ms / 2 for rtt_ms, estimate in estimates.items())
