"""An interruption below agent_failure_timeout has no effect on a node and its sessions."""

import signal
import time

import pytest

from tests.support.harness import until
from tests.system.client_agents.members import connected_server, health, measured, wait_health

pytestmark = pytest.mark.ci

LONG = pytest.mark.long
PATIENT = {"agent_failure_timeout": "5m"}


def create_session(node, **fields):
    return "/v1/session/info/" + node.put("/v1/session/create", fields)["ID"]


def wait_connected(agent):
    until("the connection", lambda: connected_server(agent))


def test_relaxed_gossip_tolerates_an_outage_until_a_reload(network):
    leader = network.server(config={"gossip_lan": {"probe_interval": "10s", "suspicion_mult": 8}})
    agents = silent, deaf = [network.client_agent(leader) for _ in range(2)]
    sessions = [create_session(agent) for agent in agents]
    network.cut(silent, leader)
    network.drop(leader, deaf)  # this agent resets its connection
    time.sleep(8)  # longer than the default times
    network.heal()
    for agent in agents:
        wait_connected(agent)
    assert all(leader.get(session) for session in sessions)

    leader.config["agent_failure_timeout"] = "0s"
    leader.reload()
    silent.kill()
    wait_health(leader, silent.name, "critical")
    assert not leader.logged("require a restart")


@LONG
def test_only_a_ttl_ends_a_session_within_the_timeout(server, client_agent):
    leader = server(config={**PATIENT, "session_ttl_min": "1s"})
    agent = client_agent(leader)
    plain, with_ttl = create_session(agent), create_session(agent, TTL="2s")
    agent.kill()
    until("the end of the TTL", lambda: not leader.get(with_ttl))
    agent.start()
    wait_connected(agent)
    assert leader.get(plain)


@LONG
def test_agent_fails_after_the_timeout(network):
    leader = network.server(config={"agent_failure_timeout": "10s"})
    agent = network.client_agent(leader)
    session = create_session(agent)
    with measured("silent host with agent_failure_timeout = 10s"):
        network.cut(agent, leader)
        wait_health(leader, agent.name, "critical")
    assert not leader.get(session)


@LONG
def test_outage_with_a_leader_change_keeps_sessions(network):
    servers = network.cluster(config=PATIENT)
    agent = network.client_agent(servers)
    leader, followers = servers.leader(), servers.followers()
    sessions = [create_session(agent), create_session(leader, NodeChecks=["serfHealth"])]
    network.isolate(agent)
    network.isolate(leader)
    successor = servers.leader(among=followers)
    time.sleep(20)  # longer than the default time after an election
    assert health(successor, leader.name)["Status"] == "passing"
    network.heal()
    wait_connected(agent)
    assert all(successor.get(session) for session in sessions)


@LONG
def test_pause_does_not_reset_checks(server, client_agent):
    leader = server(config=PATIENT)
    agent = client_agent(leader)
    check = {"Name": "port", "TCP": leader.http_address, "Interval": "1s", "Status": "passing"}
    agent.put("/v1/agent/check/register", check)
    session = create_session(agent, NodeChecks=["serfHealth", "port"])
    agent.signal(signal.SIGSTOP)
    leader.wait_logged("stopped sending heartbeats")
    agent.signal(signal.SIGCONT)
    agent.wait_logged("Lost the connection")
    wait_connected(agent)
    assert not agent.logged("The agent was paused")
    assert leader.get(session)
