"""Three servers keep their data and stay available when the leader crashes."""

import pytest

from tests.support.availability import wait_healthy
from tests.support.harness import until

WEB = {"Name": "web", "Address": "192.0.2.1", "Check": {"TTL": "10m", "Status": "passing"}}


def addresses(node):
    return [record.address for rrset in node.query("web.service.consul").answer for record in rrset]


def test_followers_take_over_from_a_crashed_leader(cluster):
    servers = cluster()
    wait_healthy(servers)
    crashed = servers.leader()
    crashed.put("/v1/agent/service/register", WEB)
    assert crashed.put("/v1/kv/before", "1")

    crashed.kill()
    leader = servers.leader()
    [follower] = servers.followers()
    assert follower.put("/v1/kv/after", "2")
    until(
        "another server to own the instance",
        lambda: leader.get("/v1/catalog/service/web")[0]["Node"] != crashed.name,
    )
    follower.put("/v1/agent/check/warn/service:web")

    crashed.start()
    wait_healthy(servers)
    for node in servers:
        assert node.get("/v1/kv/?keys&consistent") == ["after", "before"]
        assert [check["Status"] for check in node.get("/v1/health/checks/web")] == ["warning"]
        assert addresses(node) == [WEB["Address"]]


@pytest.mark.ci
def test_non_voter_does_not_report_a_dead_leader(server):
    leader = server()
    config = {"bootstrap_expect": None, "retry_join": [leader.server_address], "read_replica": True}
    replica = server(config=config)
    assert replica.get("/v1/status/leader") == leader.server_address
    leader.kill()
    until("no leader", lambda: replica.get("/v1/status/leader") == "", 20)
    assert "consul" in replica.output("explain", "consul")
    leader.start()
    until("the leader", lambda: replica.get("/v1/status/leader") == leader.server_address)
