"""Client agents in a cluster that also runs the previous release."""

import pytest

from tests.support.harness import until
from tests.support.releases import finalize
from tests.system.client_agents.watches import Requests, assert_woken, watch_paths

pytestmark = pytest.mark.ci


def test_consumers_are_incomplete_with_an_old_agent(cluster, client_agent, binary, older_binary):
    servers = cluster()
    agent = client_agent(servers, binary=older_binary)

    def completeness():
        return {each.get("/v1/x/list/readers")["Lookups"]["Complete"] for each in servers}

    for program, complete in ((older_binary, False), (binary, True)):
        agent.binary = str(program)
        agent.restart()
        until("the scope", lambda expected=complete: completeness() == {expected})
    assert not agent.logged("Ignoring the saved servers")


def test_agent_refuses_an_old_server_of_another_cluster(server, client_agent, older_binary):
    node = server(start=False)
    node.binary = str(older_binary)
    node.start()
    agent = client_agent([], start=False)
    agent.start(wait=False)
    agent.wait_listening()
    agent.output("join", node.server_address)
    agent.wait_logged("Synced node info")
    assert agent.get("/v1/health/service/consul")
    agent.stop()
    assert not node.logged("Rejected a client agent")
    node.kill()
    node.wipe()
    node.start()
    agent.start(wait=False)
    agent.wait_logged("belongs to another cluster")
    agent.wait_listening()
    assert agent.request("GET", "/v1/status/ready").status == 503


def test_connected_agent_gets_the_new_features_after_the_upgrade(
    cluster, client_agent, binary, older_binary
):
    servers = cluster(start=False)
    old, new = servers[0], servers[1]
    old.binary = str(older_binary)
    servers.start()
    agent = client_agent(new)
    agent.put("/v1/agent/service/register", {"Name": "web"})
    until("the instance", lambda: new.get("/v1/catalog/service/web"))
    session = agent.put("/v1/session/create", {})["ID"]
    assert not new.get("/v1/x/list/readers")["Lookups"]["Complete"]

    old.binary = str(binary)
    old.restart()
    finalize(new)
    until("the new version", lambda: new.get("/v1/x/list/readers")["Lookups"]["Complete"])
    until("the new connection", lambda: len(agent.logged("Connected to a server")) > 1)
    with Requests(agent, watch_paths(agent, 300)) as watches:
        assert_woken(agent, watches)
    new.put("/v1/x/deregister", {"Service": "web"})
    until("the removal", lambda: not agent.get("/v1/agent/services"))
    new.put("/v1/x/deregister", {"Service": "web", "IDs": ["web"], "Undo": True})
    until("the undo", lambda: agent.get("/v1/agent/services"))
    assert agent.get(f"/v1/session/info/{session}")
