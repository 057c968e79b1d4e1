"""Network coordinates: servers and client agents measure them, and write them only on a change."""

import queue
import re
import select
import socket
import threading
import time

import pytest

from tests.support.harness import until
from tests.support.network import SUBNET, ip

ENABLED = {"disable_coordinates": False}
ETH_P_ALL, SOL_PACKET, PACKET_VNET_HDR = 3, 263, 15
CONFIRMATION_S = 35  # all early rounds end within this time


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
            time.sleep(max(0, due - time.monotonic()))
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


def measured(server):
    return {entry["Node"] for entry in server.get("/v1/coordinate/nodes")}


def wait_measured(server, nodes):
    until("the coordinates", lambda: measured(server) == {node.name for node in nodes})


def coordinates_index(server):
    return server.request("GET", "/v1/coordinate/nodes").headers["X-Consul-Index"]


def estimate_ms(agent, *nodes):
    output = agent.output("rtt", *(node.name for node in nodes))
    return float(re.search(r"rtt: ([\d.]+) ms", output)[1])


def test_the_first_agent_starts_the_measurements(cluster, client_agent):
    servers = cluster()
    client_agent(servers, config={"disable_coordinates": True})
    time.sleep(1)
    assert measured(servers[0]) == set()

    agent = client_agent(servers, config=ENABLED)
    wait_measured(agent, [*servers, agent])
    assert estimate_ms(agent, servers[0]) > 0


def test_a_node_that_is_created_again_gets_its_coordinate_again(server, client_agent):
    leader = server()
    agent = client_agent(leader, config=ENABLED)
    wait_measured(leader, [leader, agent])
    before = coordinates_index(leader)
    leader.put("/v1/catalog/deregister", {"Node": agent.name})
    assert coordinates_index(leader) != before
    wait_measured(leader, [leader, agent])


def test_an_agent_needs_write_permission_on_its_node(server, client_agent):
    leader = server(acl=True)
    agent = client_agent(leader, acl=True, config=ENABLED)
    agent.wait_logged("Coordinate update blocked by ACLs", agent.name)
    assert measured(leader) == {leader.name}

    token = leader.create_token(f'node "{agent.name}" {{ policy = "write" }}')
    agent.put("/v1/agent/token/agent", {"Token": token})
    wait_measured(leader, [leader, agent])


@pytest.mark.long
def test_servers_that_disable_coordinates_store_none(server, client_agent):
    leader = server(config={"disable_coordinates": True})
    client_agent(leader, config=ENABLED)
    time.sleep(4)
    assert measured(leader) == set()


@pytest.mark.long
def test_servers_without_agents_keep_a_coordinate_that_a_user_has_set(cluster):
    servers = cluster()
    coordinate = {"Vec": [0.5, *[0] * 7], "Error": 1, "Adjustment": 0, "Height": 0.25}
    servers[0].put("/v1/coordinate/update", {"Node": servers[0].name, "Coord": coordinate})
    servers[0].restart()
    time.sleep(4)
    assert [entry["Coord"] for entry in servers[0].get("/v1/coordinate/nodes")] == [coordinate]


@pytest.mark.long
def test_an_idle_cluster_with_a_failed_server_writes_each_coordinate_once(cluster, client_agent):
    servers = cluster()
    failed = servers.followers()[0]
    failed.kill()
    alive = [each for each in servers if each is not failed]
    agents = [client_agent(alive, config=ENABLED) for _ in range(3)]
    wait_measured(agents[0], alive + agents)
    before = coordinates_index(agents[0])
    agents[1].restart()
    time.sleep(CONFIRMATION_S)
    assert coordinates_index(agents[0]) == before

    failed.start()
    wait_measured(agents[0], servers + agents)


@pytest.mark.long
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

    until("the order of the delays", is_sorted, CONFIRMATION_S)
    for host, rtt_ms in delays_ms.items():
        print(f"{host.name}: delay {rtt_ms} ms, estimate {estimate_ms(own, host)} ms")
        assert estimate_ms(own, host) > rtt_ms / 2
