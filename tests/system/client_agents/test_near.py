"""Network coordinates follow the delays between hosts, and ?near= sorts by them.

Threads of the test produce the delays. A busy machine lengthens them by more than their
differences, so this suite runs alone.
"""

import queue
import select
import socket
import threading
import time

import pytest

from tests.support.harness import until
from tests.support.network import SUBNET, ip
from tests.system.client_agents.coordinates import (
    CONFIRMATION_S,
    ENABLED,
    estimate_ms,
    wait_measured,
)

pytestmark = [pytest.mark.long, pytest.mark.exclusive]

ETH_P_ALL, SOL_PACKET, PACKET_VNET_HDR = 3, 263, 15


class DelayedLink:
    """Relays the frames between a host of a Network and its bridge, each after delay_s.

    It replaces tc netem, which not every kernel has. A TCP proxy would not delay the handshake.
    """

    def __init__(self, host, delay_s):
        number = host.host.removeprefix(SUBNET)
        ip(
            [
                f"link set veth{number} nomaster",
                f"link add relay{number} type veth peer name port{number}",
                f"link set port{number} master br0 up",
                f"link set relay{number} up",
            ]
        )
        self.delay_s = delay_s
        self.ends = [self.attach(f"veth{number}"), self.attach(f"relay{number}")]
        self.frames = queue.SimpleQueue()
        self.stopping = threading.Event()
        self.threads = [threading.Thread(target=job) for job in (self.receive, self.deliver)]
        for thread in self.threads:
            thread.start()

    @staticmethod
    def attach(interface):
        end = socket.socket(socket.AF_PACKET, socket.SOCK_RAW)
        end.setsockopt(SOL_PACKET, PACKET_VNET_HDR, 1)  # preserves offloaded checksums
        end.bind((interface, ETH_P_ALL))
        return end

    def receive(self):
        while not self.stopping.is_set():
            for end in select.select(self.ends, [], [], 0.2)[0]:
                frame, (_, _, kind, *_) = end.recvfrom(1 << 17)
                if kind != socket.PACKET_OUTGOING:
                    other = self.ends[1 - self.ends.index(end)]
                    self.frames.put((time.monotonic() + self.delay_s, other, frame))
        self.frames.put(None)

    def deliver(self):
        for due, end, frame in iter(self.frames.get, None):
            time.sleep(max(0, due - time.monotonic()))  # simulates network latency
            end.send(frame)

    def close(self):
        self.stopping.set()
        for thread in self.threads:
            thread.join()
        for end in self.ends:
            end.close()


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
