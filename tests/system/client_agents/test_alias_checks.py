"""Alias checks on a client agent, which must fetch the aliased node from the servers."""

import time

import pytest

from tests.support.harness import until


def register_database(server, status):
    server.put(
        "/v1/catalog/register",
        {
            "Node": "db-1",
            "Address": "192.0.2.7",
            "Service": {"ID": "db", "Service": "db"},
            "Check": {"CheckID": "db", "Name": "ping", "ServiceID": "db", "Status": status},
        },
    )


def register_alias(agent, **fields):
    agent.put("/v1/agent/check/register", {"Name": "alias", "AliasService": "db", **fields})


def alias_of(agent):
    return agent.get("/v1/agent/checks")["alias"]


def wait_alias(agent, status, text):
    def matches():
        check = alias_of(agent)
        return check["Status"] == status and text in check["Output"]

    until(f"the alias to be {status} with {text!r}", matches)


def test_an_alias_follows_a_service_on_another_node(server, client_agent):
    leader = server()
    register_database(leader, "passing")
    agent = client_agent(leader)
    register_alias(agent, AliasNode="db-1")
    wait_alias(agent, "passing", "All checks passing.")

    register_database(leader, "warning")
    wait_alias(agent, "warning", 'Aliased check "ping" failing')
    until("the status in the catalog", lambda: len(leader.get("/v1/health/state/warning")) == 2)
    leader.put("/v1/catalog/deregister", {"Node": "db-1"})
    wait_alias(agent, "critical", "Service db could not be found on node db-1")
    register_database(leader, "passing")
    wait_alias(agent, "passing", "All checks passing.")

    register_alias(agent)
    wait_alias(agent, "critical", "Service db could not be found on node ")
    agent.put("/v1/agent/service/register", {"Name": "db"})
    wait_alias(agent, "passing", "")


@pytest.mark.long
def test_an_alias_keeps_its_status_until_its_node_can_be_fetched(server, client_agent):
    leader = server()
    register_database(leader, "warning")
    agent = client_agent(leader)
    leader.stop()
    register_alias(agent, AliasNode="db-1", Status="passing")
    time.sleep(2.5)  # the status must not change during this time
    assert alias_of(agent)["Status"] == "passing"

    leader.start()
    wait_alias(agent, "warning", 'Aliased check "ping" failing')


@pytest.mark.long
def test_a_denied_alias_names_the_rule_and_recovers(server, client_agent):
    leader = server(acl=True)
    register_database(leader, "passing")
    reader = leader.create_token('node "db-1" { policy = "read" } service "db" { policy = "read" }')
    blind = leader.create_token('service "db" { policy = "read" }')
    agent = client_agent(leader, acl=True)
    register_alias(agent, AliasNode="db-1", Status="passing")
    wait_alias(agent, "critical", 'node "db-1" { policy = "read" }')

    # The second round evicts the cached node, and then fetches it again.
    for _ in range(2):
        agent.put("/v1/agent/token/agent", {"Token": reader})
        wait_alias(agent, "passing", "All checks passing.")
        agent.put("/v1/agent/token/agent", {"Token": blind})
        wait_alias(agent, "critical", 'node "db-1" { policy = "read" }')
