"""Tokens of HTTP requests on a client agent."""

import contextlib
import json

import dns.rcode
import pytest

from tests.support.harness import MANAGEMENT_TOKEN, client_options, until

READ_ALL = 'service_prefix "" { policy = "read" }\nnode_prefix "" { policy = "read" }\n'
AGENT_RULES = 'service_prefix "" { policy = "read" }\nnode_prefix "" { policy = "write" }\n'
SERVER_RECOVERY = "11111111-2222-4333-8444-00000000000a"
AGENT_RECOVERY = "11111111-2222-4333-8444-00000000000b"
UNKNOWN = "11111111-2222-4333-8444-00000000000c"
WEB = "/v1/health/service/web"


def start_server(create):
    node = create(start=False, acl=True)
    node.config["acl"]["tokens"].update(default=MANAGEMENT_TOKEN, agent_recovery=SERVER_RECOVERY)
    node.start()
    node.put("/v1/agent/service/register", {"Name": "web"})
    node.put("/v1/kv/a", "x")
    return node


def start_agent(create, leader, rules=AGENT_RULES, **settings):
    tokens = {"agent": leader.create_token(rules), "agent_recovery": AGENT_RECOVERY}
    return create(**client_options(leader, {"acl": {"tokens": tokens, **settings}}, acl=True))


@pytest.fixture(scope="module")
def leader(module_server):
    return start_server(module_server)


@pytest.fixture(scope="module")
def agent(module_server, leader):
    return start_agent(module_server, leader)


def test_tokens_of_the_server_do_not_apply(leader, agent):
    assert leader.request("GET", "/v1/kv/a", token=None).status == 200
    assert agent.request("GET", "/v1/kv/a", token=None).status == 403
    assert leader.request("GET", "/v1/catalog/nodes", token=SERVER_RECOVERY).status == 200
    assert agent.request("GET", "/v1/catalog/nodes", token=SERVER_RECOVERY).status == 403


def test_cached_records_are_filtered_for_each_token(agent):
    assert len(agent.get(WEB)) == 1
    assert agent.get(WEB, token=None) == []
    assert agent.request("GET", WEB, token=UNKNOWN).status == 403


def test_new_token_works_at_once_and_deleted_token_stops_at_once(leader, agent):
    leader.put("/v1/acl/policy", {"Name": "read", "Rules": READ_ALL})
    assert agent.request("GET", WEB, token=UNKNOWN).status == 403
    for fields in ({}, {}, {"SecretID": UNKNOWN}):
        token = leader.put("/v1/acl/token", {"Policies": [{"Name": "read"}], **fields})
        assert len(agent.get(WEB, token=token["SecretID"])) == 1
        leader.delete(f"/v1/acl/token/{token['AccessorID']}")
        assert agent.request("GET", WEB, token=token["SecretID"]).status == 403


def test_default_token_is_used_and_stays_secret(leader, agent):
    secret = leader.create_token(READ_ALL + 'key "a" { policy = "read" }')
    agent.put("/v1/agent/token/default", {"Token": secret})
    try:
        assert agent.request("GET", "/v1/kv/a?raw", token=None).text == "x"
        assert len(agent.get(WEB, token=None)) == 1
        assert agent.get("/v1/acl/token/self", token=None)["SecretID"] != secret
        assert agent.request("POST", "/v1/acl/logout", token=None).status == 401
    finally:
        agent.put("/v1/agent/token/default", {"Token": ""})


def test_writes_reach_the_servers_with_the_token_of_the_caller(leader, agent):
    token = leader.create_token('service "db" { policy = "write" }')
    denied = agent.request("PUT", "/v1/agent/service/register", {"Name": "other"}, token=token)
    assert denied.status == 403
    agent.put("/v1/agent/service/register", {"Name": "db"}, token=token)
    agent.put("/v1/agent/service/maintenance/db?enable=true", token=token)
    until("the maintenance check", lambda: leader.get("/v1/health/checks/db"))
    agent.put("/v1/agent/service/deregister/db", token=token)
    until("the deregistration", lambda: not leader.get("/v1/catalog/service/db"))


def test_lookups_are_forwarded_if_the_agent_may_not_cache_them(module_server, leader):
    agent = start_agent(module_server, leader, rules='node_prefix "" { policy = "write" }')
    assert len(agent.get(WEB)) == 1
    assert agent.get(WEB, token=None) == []


def test_blocking_query_never_sees_an_empty_list_when_its_service_leaves_the_cache(
    module_server, leader
):
    agent = start_agent(module_server, leader)
    index = agent.request("GET", WEB).headers["X-Consul-Index"]
    with contextlib.closing(agent.connect()) as query:
        query.request(
            "GET", f"{WEB}?index={index}&wait=2s", headers={"X-Consul-Token": agent.token}
        )
        weak = leader.create_token('node_prefix "" { policy = "write" }')
        agent.put("/v1/agent/token/agent", {"Token": weak})
        response = query.getresponse()
        assert response.status == 500 or len(json.load(response)) == 1
    assert len(agent.get(WEB)) == 1


def test_server_limits_forwarded_requests_by_token(server):
    limits = {"mode": "enforcing", "address_write_rate": 0.1, "token_write_rate": 0.5}
    leader = server(acl=True, config={"limits": {"request_limits": limits}})
    agent = server(**client_options(leader, acl=True))
    statuses = [agent.request("PUT", "/v1/kv/a", "x").status for _ in range(30)]
    assert statuses[:3] == [200] * 3 and 429 in statuses
    assert agent.request("PUT", "/v1/kv/a", "x", token=UNKNOWN).status == 403


def test_permissive_agent_does_not_reveal_its_cache(module_server, leader):
    agent = start_agent(module_server, leader, default_policy="allow")
    assert len(agent.get(WEB)) == 1
    assert agent.get(WEB, token=None) == []


def test_dns_follows_the_down_policy(server):
    leader = start_server(server)
    extending = start_agent(server, leader)
    denying = start_agent(server, leader, down_policy="deny")
    for agent in (extending, denying):
        agent.put("/v1/agent/token/dns", {"Token": MANAGEMENT_TOKEN})
        assert agent.query("web.service.consul").answer
    leader.kill()
    for agent in (extending, denying):
        until("the loss", lambda a=agent: a.request("GET", "/v1/status/ready?leader").status == 503)
    assert extending.query("web.service.consul").answer
    for tcp in (False, True):
        assert denying.query("web.service.consul", tcp=tcp).rcode() == dns.rcode.SERVFAIL
    leader.start()
    until("the records", lambda: denying.query("web.service.consul").answer)


def test_down_policies(server):
    leader = start_server(server)
    extending = start_agent(server, leader)
    denying = start_agent(server, leader, down_policy="deny")
    for agent in (extending, denying):
        assert len(agent.get(WEB)) == 1
    leader.kill()
    for agent in (extending, denying):
        until("the loss", lambda a=agent: a.request("GET", "/v1/status/ready?leader").status == 503)
        assert agent.request("GET", "/v1/agent/self", token=AGENT_RECOVERY).status == 200
        agent.put("/v1/agent/token/dns", {"Token": UNKNOWN}, token=AGENT_RECOVERY)

    assert len(extending.get(WEB)) == 1
    extending.put("/v1/agent/service/register", {"Name": "db"})
    assert extending.request("GET", "/v1/agent/services", token=UNKNOWN).status == 500
    for path in (WEB, "/v1/agent/services"):
        response = denying.request("GET", path)
        assert response.status == 403 and "down_policy" in response.text


@pytest.mark.ci
def test_own_tokens_work_without_servers_at_their_first_use(server, client_agent):
    node = start_server(server)
    tokens = {kind: node.create_token(READ_ALL) for kind in ("default", "dns", "agent")}
    agent = client_agent(node, acl=True, config={"acl": {"tokens": tokens}})
    agent.wait_logged("Synced node info")
    assert agent.get(WEB)
    node.kill()
    agent.wait_logged("Lost the connection")
    assert agent.query("web.service.consul").answer
    assert agent.get(WEB, token=None) and agent.get(WEB, token=tokens["agent"])
    members = {line.split()[0]: line.split()[2] for line in agent.output("members").splitlines()}
    assert members == {"Node": "Status", node.name: "failed", agent.name: "alive"}
    assert agent.get("/v1/agent/members", token="anonymous") == []


@pytest.mark.ci
def test_agent_token_applies_as_soon_as_it_exists(server, client_agent):
    node = start_server(server)
    config = {"acl": {"tokens": {"agent": UNKNOWN}}, "node_meta": {"rack": "7"}}
    agent = client_agent(node, acl=True, config=config)
    agent.wait_logged("Synced node info")
    assert agent.get(WEB)
    node.put("/v1/acl/policy", {"Name": "agent", "Rules": AGENT_RULES})
    node.put("/v1/acl/token", {"SecretID": UNKNOWN, "Policies": [{"Name": "agent"}]})
    until("the metadata", lambda: node.get("/v1/catalog/nodes?node-meta=rack:7"))
    assert agent.get(WEB)
    node.kill()
    agent.wait_logged("Lost the connection")
    assert agent.get(WEB)
