"""Lookups through a client agent count as consumers."""

import pytest

from tests.support.harness import MANAGEMENT_TOKEN, until

pytestmark = pytest.mark.ci

HOST = "127.0.0.7"
WEB = "/v1/health/service/web"
CONSUMERS = "/v1/x/list/readers?service=web"


def consumers(node):
    return {(row["Reader"], row["How"]): row["PerMinute"] for row in node.get(CONSUMERS)["Rows"]}


def test_cached_lookups_are_named_and_counted(server, client_agent):
    node = server(acl=True)
    node.put("/v1/agent/service/register", {"Name": "web"})
    cart = {"Description": "cart", "ServiceIdentities": [{"ServiceName": "cart"}]}
    token = node.put("/v1/acl/token", cart)["SecretID"]
    config = {"advertise_addr": HOST, "acl": {"tokens": {"default": MANAGEMENT_TOKEN}}}
    agent = client_agent(node, acl=True, name="host", config=config)
    agent.wait_logged("Synced node info")
    for total in (3, 6):
        for _ in range(3):
            assert agent.get(WEB + "?stale", token=token)
            assert agent.query("web.service.consul").answer
        expected = {("cart", "http"): total, ("host", "dns"): total}
        until("the report", lambda rows=expected: consumers(node) == rows)
    assert node.get(CONSUMERS)["Lookups"]["Complete"]


def test_lookups_during_an_outage_are_reported_later(server, client_agent):
    node = server()
    names = [f"service{number}" for number in range(300)]  # more than one report holds
    agent = client_agent(node, config={"advertise_addr": HOST, "service": {"name": "cart"}})
    agent.wait_logged("Synced node info")
    for name in names:
        instance = {"Node": "db", "Address": "10.0.0.9", "Service": {"Service": name}}
        node.put("/v1/catalog/register", instance)
        assert agent.get(f"/v1/catalog/service/{name}")
    node.stop()
    agent.wait_logged("Lost the connection")
    for name in names:
        assert agent.get(f"/v1/catalog/service/{name}")
    node.start()
    until("the reports", lambda: node.get("/v1/x/list/reads?service=cart")["Total"] == len(names))


def test_list_is_incomplete_while_an_agent_is_unreachable(cluster, client_agent):
    servers = cluster()
    agent = client_agent(servers)

    def all_report(complete):
        scopes = [node.get(CONSUMERS)["Lookups"] for node in servers]
        return all(each["Complete"] == complete != each["AgentsMissing"] for each in scopes)

    agent.kill()
    until("incomplete lists", lambda: all_report(False))
    agent.start()
    until("complete lists", lambda: all_report(True))


def test_forwarded_lookups_are_counted_once(server, client_agent):
    node = server()
    node.put("/v1/agent/service/register", {"Name": "web", "Address": "10.0.0.9"})
    node.call("POST", "/v1/query", {"Name": "near", "Service": {"Service": "web"}})
    agent = client_agent(node)
    assert agent.get(WEB + "?near=_agent") and agent.query("near.query.consul").answer
    agent.stop()  # sends the last report
    until("both lookups", lambda: list(consumers(node).values()) == [1, 1])
