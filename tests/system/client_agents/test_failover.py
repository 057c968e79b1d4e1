"""A client agent finds another server when its own fails. `pytest -s` prints the times."""

import contextlib
import signal
import time

import pytest

from tests.support.harness import until

pytestmark = [pytest.mark.long, pytest.mark.parallel(3)]


def stats(agent):
    return agent.get("/v1/agent/self")["Stats"]["rollcall"]


def node_id(node):
    return node.get("/v1/agent/self")["Config"]["NodeID"]


def server_of(agent, servers):
    until("a connection", lambda: stats(agent)["connected"] == "true")
    return next(node for node in servers if node.name == stats(agent)["connected_server"])


def await_move(agent, unwanted, event):
    """Wait until the agent is connected to a server that is not in `unwanted`."""
    names = {node.name for node in unwanted}

    def moved():
        now = stats(agent)
        return now["connected"] == "true" and now["connected_server"] not in names

    start = time.monotonic()
    until(f"a connection after {event}", moved, interval_s=0.01)
    print(f"connected {time.monotonic() - start:.2f} s after {event}")


def follower_of(agent, servers):
    """Return the agent's server, after it has given up leadership."""
    own = server_of(agent, servers)
    if servers.leader() is own:
        own.call("POST", "/v1/operator/raft/transfer-leader")
        until("another leader", lambda: servers.leader() is not own)
    return server_of(agent, servers)


def test_agent_uses_learned_servers_after_a_crash(cluster, client_agent):
    servers = cluster()
    agent = client_agent(servers[0])
    own = follower_of(agent, servers)
    own.kill()
    await_move(agent, [own], "a crash")
    agent.restart()
    assert server_of(agent, servers) is not own


@pytest.mark.parametrize("reads", [False, True])
def test_agent_leaves_a_frozen_server(cluster, client_agent, reads):
    servers = cluster()
    agent = client_agent(servers)
    assert agent.get("/v1/health/service/web") == []
    own = follower_of(agent, servers)
    own.signal(signal.SIGSTOP)
    if reads:
        start = time.monotonic()
        assert agent.get("/v1/health/service/web") == []
        print(f"a read waited {time.monotonic() - start:.2f} s")
    await_move(agent, [own], "a freeze")


def test_agent_skips_a_second_silent_server(network):
    servers = network.cluster()
    agent = network.client_agent(servers)
    for _ in range(2):
        own = server_of(agent, servers)
        silent = [own, next(node for node in servers if node is not own)]
        for node in silent:
            network.cut(agent, node)
        await_move(agent, silent, "a cut from two servers")
        network.heal()


def test_agent_leaves_a_server_without_a_leader(network):
    servers = network.cluster()
    agent = network.client_agent(servers)
    own = follower_of(agent, servers)
    for node in servers:
        if node is not own:
            network.cut(own, node)
    await_move(agent, [own], "its server's isolation")


def test_former_server_does_not_commit_an_outdated_registration(network):
    servers = network.cluster(config={"performance": {"rpc_hold_timeout": "60s"}})
    agent = network.client_agent(servers)
    own = server_of(agent, servers)
    while (leader := servers.leader()) is not own:
        leader.call("POST", f"/v1/operator/raft/transfer-leader?id={node_id(own)}")
        until("another leader", lambda old=leader: servers.leader() is not old)
    own.put("/v1/kv/ready", "1")
    other, third = servers.followers()

    # While the leader's lease lasts, the registration queues behind a write that cannot commit.
    with contextlib.closing(own.connect()) as writer:
        network.drop(own, other)
        network.drop(own, third)
        writer.request("PUT", "/v1/kv/uncommitted", b"1")
        agent.put("/v1/agent/service/register", {"Name": "web"})
        network.cut(own, other)
        network.cut(own, third)
        await_move(agent, [own], "a partition")
    path = "/v1/catalog/service/web?consistent"
    until("the registration", lambda: other.get(path))
    agent.put("/v1/agent/service/deregister/web")
    until("the deregistration", lambda: not other.get(path))
    index = other.request("GET", path).headers["X-Consul-Index"]

    network.heal()
    until("a write behind the queue", lambda: own.request("PUT", "/v1/kv/last", "1").status == 200)
    assert other.request("GET", path).headers["X-Consul-Index"] == index


def test_agent_returns_with_its_link_and_logs_little(network):
    leader = network.server()
    agent = network.client_agent(leader)
    network.cut(agent, leader)
    agent.wait_logged("Failed to connect to the server")
    until("the gauge", lambda: int(stats(agent)["disconnected_seconds"]) >= 8)
    network.heal()
    await_move(agent, [], "the link's return")
    assert len(agent.logged("Failed to connect to the server")) <= 2


def test_agent_advertises_its_new_address(network):
    leader = network.server()
    template = '{{ GetInterfaceIP "eth0" }}'
    agent = network.client_agent(leader, config={"bind_addr": template})
    network.readdress(agent, "10.77.0.50")
    path = f"/v1/catalog/node/{agent.name}"
    until("the new address", lambda: leader.get(path)["Node"]["Address"] == "10.77.0.50")
