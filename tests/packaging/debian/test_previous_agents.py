"""Cluster identity and consumers, with agents and servers of the previous release."""

import pytest

from tests.support.harness import until

pytestmark = pytest.mark.ci


def test_consumers_are_incomplete_with_an_old_agent(cluster, client_agent, binary, previous_binary):
    servers = cluster()
    agent = client_agent(servers)

    def completeness():
        return {each.get("/v1/x/list/readers")["Lookups"]["Complete"] for each in servers}

    for program, complete in ((previous_binary, False), (binary, True)):
        agent.binary = str(program)
        agent.restart()
        until("the scope", lambda expected=complete: completeness() == {expected})
    assert not agent.logged("Ignoring the saved servers")


def test_agent_refuses_an_old_server_of_another_cluster(server, client_agent, previous_binary):
    node = server(start=False)
    node.binary = str(previous_binary)
    node.start()
    agent = client_agent([], start=False)
    agent.start(wait=False)
    agent.wait_listening()
    agent.output("join", node.server_address)
    agent.wait_logged("Synced node info")
    assert agent.get("/v1/health/service/consul")
    agent.stop()  # sends a report of lookups
    assert not node.logged("Rejected a client agent")
    node.kill()
    node.wipe()
    node.start()
    agent.start(wait=False)
    agent.wait_logged("belongs to another cluster")
    assert agent.request("GET", "/v1/status/ready").status == 503
