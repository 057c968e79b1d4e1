"""An agent stays in its cluster, and is not ready while the servers reject it."""

import time

import pytest

from tests.support.harness import until
from tests.support.pki import Pki
from tests.support.ports import free_ports
from tests.system.client_agents.members import connected_server, node_record

pytestmark = pytest.mark.ci

OTHER_CLUSTER = "belongs to another cluster"


def readiness(agent):
    return agent.request("GET", "/v1/status/ready").json()


def unused_address():
    return f"127.0.0.1:{free_ports(1)[0]}"


def rebuild(node):
    node.kill()
    node.wipe()
    node.start()


@pytest.mark.parametrize("end", ["stop", "kill"])
def test_learned_address_does_not_lead_to_another_cluster(server, client_agent, end):
    node = server()
    agent = client_agent([], start=False)
    agent.start(wait=False)
    agent.wait_listening()
    agent.output("join", node.server_address)
    until("the connection", lambda: connected_server(agent))
    getattr(agent, end)()
    rebuild(node)
    agent.start(wait=False)
    until("the reason", lambda: OTHER_CLUSTER in readiness(agent)["Reason"])
    assert node_record(node, agent.name) is None
    agent.output("join", node.server_address)
    until("readiness", lambda: readiness(agent)["Ready"])


def test_join_address_leads_to_another_cluster_only_without_the_own(server, client_agent):
    nodes = [server(), server()]
    agent = client_agent(nodes)
    # The agent has joined the address that it prefers. It is moved to the other one.
    first = until("the connection", lambda: connected_server(agent))
    own, other = sorted(nodes, key=lambda node: node.name == first)
    agent.output("join", own.server_address)
    agent.kill()
    agent.config["retry_join"].append(unused_address())  # discards the learned addresses
    agent.start()
    assert until("the connection", lambda: connected_server(agent)) == own.name
    own.kill()
    time.sleep(2)  # the agent must not change its cluster during this time
    own.start()
    assert until("the connection", lambda: connected_server(agent)) == own.name
    own.kill()
    agent.config["retry_join"].pop()  # a change ends the waiting period
    agent.restart()
    until("the other cluster", lambda: connected_server(agent) == other.name)


@pytest.mark.long
def test_agent_joins_a_rebuilt_cluster_although_an_address_stays_down(server, client_agent):
    node = server()
    agent = client_agent(node, config={"retry_join": [node.server_address, unused_address()]})
    rebuild(node)
    until("the node", lambda: node_record(node, agent.name), timeout_s=120)


@pytest.mark.long
def test_join_fails_if_the_server_does_not_admit_the_agent(server, client_agent):
    agent = client_agent(server())
    waiting = server(start=False, config={"bootstrap_expect": 3})
    waiting.start(wait=False)
    waiting.wait_logged("Rollcall is running")
    assert "has not joined one" in agent.output("join", waiting.server_address, status=1)


def test_rejected_agent_is_never_ready(server, client_agent, binary, tmp_path):
    node = server(acl=True)
    addresses = [node.server_address, unused_address()]
    agent = client_agent(
        node, acl=True, config={"leave_on_terminate": False, "retry_join": addresses}
    )
    until("the cache", lambda: connected_server(agent))
    valid = agent.config
    for reason, change in {
        "datacenter": {"datacenter": "dc2"},
        "TLS": {"ca_file": Pki(binary, tmp_path).ca, "verify_outgoing": True},
        "node:write": {"advertise_addr": "127.0.0.9"},
        "encrypt": {"encrypt": "YWFhYWFhYWFhYWFhYWFhYQ=="},
    }.items():
        agent.stop()
        agent.config = {**valid, **change}
        agent.start(wait=False)
        until(reason, lambda text=reason: text in readiness(agent)["Reason"])
    agent.stop()
    node.kill()
    agent.start(wait=False)
    until("readiness without servers", lambda: readiness(agent)["Ready"])
    node.start()
    until("the rejection", lambda: "encrypt" in readiness(agent).get("Reason", ""))
