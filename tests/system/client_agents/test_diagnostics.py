"""The console, history and `rollcall explain` know about client agents."""

import pytest

from tests.support.harness import until

pytestmark = pytest.mark.ci


@pytest.fixture
def hosts(server, client_agent):
    """A server, and a client agent with the passing instance web."""
    node = server()
    agent = client_agent(node)
    check = {"TTL": "1h", "Status": "passing"}
    agent.put("/v1/agent/service/register", {"Name": "web", "Port": 80, "Check": check})
    until("the instance", lambda: is_passing(node))
    return node, agent


def is_passing(node):
    return bool(node.get("/v1/health/service/web?passing"))


def test_node_list_shows_the_role_of_each_agent(hosts):
    node, agent = hosts
    node.put("/v1/catalog/register", {"Node": "external", "Address": "10.0.0.1"})
    roles = {row["Node"]: row["Agent"] for row in agent.get("/v1/x/list/nodes")["Rows"]}
    assert roles == {node.name: "server", agent.name: "client", "external": ""}


def test_explain_and_history_name_the_client_agent(hosts):
    node, agent = hosts
    agent.put("/v1/agent/check/fail/service:web")
    until("the failure", lambda: not is_passing(node))
    text = node.cli("explain", "web").stdout.decode()
    assert f"Run this command on node {agent.name}" in " ".join(text.split())
    assert "/v1/agent/check/pass/service" in text

    agent.kill()
    health = f"/v1/health/node/{agent.name}"
    until("a failed node", lambda: node.get(health)[0]["Status"] != "passing")
    text = " ".join(node.cli("explain", "web").stdout.decode().split())
    assert f"the client agent on node {agent.name} is running" in text
    assert f"rollcall force-leave '{agent.name}'" in text
    history = node.output("history").splitlines()
    assert [line for line in history if agent.name in line and "unreachable" in line]


def test_maintenance_from_the_console_outlasts_a_comparison(hosts):
    node, agent = hosts
    node.put("/v1/x/maintenance", {"Service": "web", "IDs": ["web"], "Enable": True})
    agent.restart()
    agent.put("/v1/agent/service/register", {"Name": "later"})
    until("the comparison", lambda: node.get("/v1/catalog/service/later"))
    assert not is_passing(node)
    assert not is_passing(agent)
    node.put("/v1/x/maintenance", {"Service": "web", "IDs": ["web"], "Enable": False})
    assert is_passing(agent)
