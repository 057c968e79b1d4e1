"""The checks of an instance keep deciding its health after it gets another name or other tags."""

import pytest

from tests.support.harness import until

HOST = {"Node": "host", "Address": "127.0.9.1"}
CHECK = {"Node": "host", "CheckID": "up", "Name": "up", "ServiceID": "i1", "Status": "critical"}
READ_SHOP = 'node_prefix "" { policy = "read" } service "shop" { policy = "read" }'
PASSING = "/v1/health/service/shop?passing"


def register(node, name, tags=(), **fields):
    service = {"ID": "i1", "Service": name, "Tags": tags}
    node.put("/v1/catalog/register", {**HOST, "Service": service, **fields})


def test_checks_get_the_new_name_and_tags_and_history_keeps_the_old_ones(server):
    node = server()
    register(node, "canary", Check=CHECK)
    (old,) = node.get("/v1/health/checks/canary")
    register(node, "shop", ["a"])
    (new,) = node.get("/v1/health/checks/shop")
    changes = {"ServiceName": "shop", "ServiceTags": ["a"], "ModifyIndex": new["ModifyIndex"]}
    assert new == old | changes
    assert node.get("/v1/health/checks/canary") == []
    assert node.get(f"/v1/health/checks/canary?at={old['ModifyIndex']}") == [old]


def test_a_transaction_can_change_an_instance_and_then_compare_the_index_of_its_check(server):
    node = server()
    register(node, "canary", Checks=[CHECK, CHECK | {"CheckID": "other"}])
    index = node.get("/v1/health/checks/canary")[0]["ModifyIndex"]
    service = {"Verb": "set", "Node": "host", "Service": {"ID": "i1", "Service": "shop"}}
    check = {"Verb": "cas", "Check": CHECK | {"ModifyIndex": index}}
    node.put("/v1/txn", [{"Service": service}, {"Check": check}])
    assert len(node.get("/v1/health/checks/shop")) == 2


def test_checks_follow_at_a_disconnected_client_agent(server, client_agent):
    leader = server()
    agent = client_agent(leader)
    agent.put("/v1/agent/service/register", {"ID": "i1", "Name": "canary", "Check": {"TTL": "1h"}})
    leader.kill()
    agent.put("/v1/agent/service/register", {"ID": "i1", "Name": "shop"})
    assert agent.get("/v1/agent/checks")["service:i1"]["ServiceName"] == "shop"


def assert_outdated_check_decides(node):
    token = node.create_token(READ_SHOP)
    node.put("/v1/agent/token/default", {"Token": token})
    assert [check["CheckID"] for check in node.get("/v1/health/checks/canary")] == ["up"]
    before = node.request("GET", PASSING, token=token)
    assert before.json() == [] and not node.query("shop.service.consul").answer
    node.put("/v1/catalog/deregister", {"Node": "host", "CheckID": "up"})
    after = node.request("GET", PASSING, token=token)
    assert len(after.json()) == 1
    assert after.headers["X-Consul-Index"] != before.headers["X-Consul-Index"]
    until("the instance in DNS", lambda: node.query("shop.service.consul").answer)


@pytest.mark.ci
def test_a_check_beyond_the_limit_of_one_registration(server):
    node = server(acl=True)
    checks = [CHECK | {"CheckID": f"c{n}", "Status": "passing"} for n in range(1024)]
    for part in (checks[:512], checks[512:], [CHECK]):
        register(node, "canary", Checks=part)
    register(node, "shop")
    assert_outdated_check_decides(node)


def test_a_node_check_that_names_a_hidden_service_applies_to_every_token(server):
    node = server(acl=True)
    register(node, "shop", Check=CHECK | {"ServiceID": "", "ServiceName": "db", "Output": "secret"})
    token = node.create_token(READ_SHOP)
    assert node.get(PASSING, token=token) == []
    (check,) = node.get("/v1/health/service/shop", token=token)[0]["Checks"]
    assert (check["Status"], check["ServiceName"], check["Output"]) == ("critical", "", "")
