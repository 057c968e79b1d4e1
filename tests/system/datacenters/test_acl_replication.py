"""Policies, roles and global tokens of the primary datacenter work in the others."""

import uuid
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

import pytest

from tests.support.harness import MANAGEMENT_TOKEN, client_options, until
from tests.system.datacenters.federation import (
    KEY,
    UNREACHABLE,
    gauge,
    is_known,
    lookup,
    objects,
    register,
    replication,
    secondary,
    settings,
    start_unready,
    wait_error,
    wait_federated,
    wait_known,
    wait_unreachable,
)

pytestmark = pytest.mark.ci

READ_KEYS = 'key_prefix "" { policy = "read" }'
READ_CATALOG = 'service_prefix "" { policy = "read" } node_prefix "" { policy = "read" }'
RECOVERY_TOKEN = "22222222-3333-4444-5555-666666666666"


@pytest.fixture(scope="module")
def world(module_server):
    primary = module_server(acl=True, config=settings("dc1", encrypt=KEY))
    replica = module_server(**secondary("dc2", primary, encrypt=KEY))
    options = client_options(replica, acl=True, config={"datacenter": "dc2", "encrypt": KEY})
    options["config"]["acl"] = {"tokens": {"agent": MANAGEMENT_TOKEN}}
    agent = module_server(**options)
    wait_federated(primary, replica)
    return SimpleNamespace(primary=primary, replica=replica, agent=agent)


def test_changes_of_policies_roles_and_tokens_are_replicated(world):
    primary, agent = world.primary, world.agent
    policy = primary.put("/v1/acl/policy", {"Name": "keys", "Rules": READ_KEYS})
    role = primary.put("/v1/acl/role", {"Name": "readers", "Policies": [{"Name": "keys"}]})
    token = primary.put("/v1/acl/token", {"Roles": [{"ID": role["ID"]}]})
    secret = token["SecretID"]

    def status():
        return agent.request("GET", "/v1/kv/missing", token=secret).status

    until("the permission", lambda: status() == 404)
    primary.put(f"/v1/acl/policy/{policy['ID']}", {**policy, "Datacenters": ["dc1"]})
    until("the restriction to dc1", lambda: status() == 403)
    assert agent.request("GET", "/v1/kv/missing?dc=dc1", token=secret).status == 404
    assert objects(world.replica) == objects(primary)
    assert agent.get(f"/v1/acl/token/{token['AccessorID']}")["SecretID"] == secret
    primary.delete(f"/v1/acl/token/{token['AccessorID']}")
    wait_known(agent, secret, False)

    state = replication(agent)
    assert (state["Enabled"], state["Running"], state["SourceDatacenter"]) == (True, True, "dc1")
    assert state["ReplicatedTokenIndex"] >= token["ModifyIndex"]
    assert "upgraded" not in state["LastErrorMessage"]
    assert replication(primary)["Enabled"] is False


def test_global_writes_go_to_the_primary_and_are_usable_at_once(world):
    primary, agent = world.primary, world.agent
    policy = agent.put("/v1/acl/policy", {"Name": "forwarded", "Rules": READ_KEYS})
    assert primary.get(f"/v1/acl/policy/{policy['ID']}")["Name"] == "forwarded"
    local = agent.put("/v1/acl/token", {"Local": True, "Policies": [{"Name": "forwarded"}]})
    token = agent.put("/v1/acl/token", {"Policies": [{"Name": "forwarded"}]})
    assert is_known(agent, token["SecretID"]) and is_known(primary, token["SecretID"])
    assert is_known(agent, local["SecretID"]) and not is_known(primary, local["SecretID"])

    path = f"/v1/acl/token/{token['AccessorID']}"
    agent.put(path, {"Description": "changed"})
    assert agent.get(path)["Description"] == "changed"
    assert is_known(primary, agent.put(f"{path}/clone", {})["SecretID"])
    assert agent.put(f"/v1/acl/token/{local['AccessorID']}/clone", {})["Local"] is True
    agent.delete(path)
    assert not is_known(agent, token["SecretID"]) and not is_known(primary, token["SecretID"])

    # It travels to dc2, and from there to the primary.
    role = primary.put("/v1/acl/role?dc=dc2", {"Name": "round-trip"})
    assert agent.get(f"/v1/acl/role/{role['ID']}")["Name"] == "round-trip"
    assert "no longer allowed" in agent.request("PUT", "/v1/acl/bootstrap", token=None).text


def test_a_local_token_is_anonymous_in_another_datacenter(world):
    management = [{"Name": "global-management"}]
    local = world.primary.put("/v1/acl/token", {"Local": True, "Policies": management})
    world.primary.put("/v1/kv/secret?dc=dc2", b"1")
    for options in [
        {"token": local["SecretID"]},
        {"token": None, "headers": {"Authorization": f"Bearer {local['SecretID']}"}},
        {"token": None},
    ]:
        response = world.primary.request("GET", "/v1/kv/secret?dc=dc2", **options)
        assert response.status == 403 and "anonymous token" in response.text
    path = f"/v1/kv/secret?token={local['SecretID']}&dc=dc2"
    assert "anonymous token" in world.primary.request("GET", path, token=None).text


def test_dns_and_failover_use_the_token_of_the_caller_or_of_the_query(world):
    primary, replica, agent = world.primary, world.replica, world.agent
    register(primary, "db", "10.1.0.1")
    reader = replica.create_token(READ_CATALOG)
    service = {"Service": "db", "Failover": {"NearestN": 1}}
    replica.call("POST", "/v1/query", {"Name": "open", "Service": service, "Token": reader})
    replica.call("POST", "/v1/query", {"Name": "plain", "Service": service})

    def found(name, token):
        return len(agent.get(f"/v1/query/{name}/execute", token=token)["Nodes"])

    assert (found("open", None), found("plain", None), found("plain", reader)) == (1, 0, 1)
    assert lookup(agent, "open.query.consul") == ("NOERROR", ["10.1.0.1"])
    assert lookup(agent, "db.service.dc1.consul")[1] == []
    agent.put("/v1/agent/token/dns", {"Token": reader})
    assert lookup(agent, "db.service.dc1.consul") == ("NOERROR", ["10.1.0.1"])
    assert lookup(agent, "plain.query.consul") == ("NOERROR", ["10.1.0.1"])
    assert lookup(replica, "db.service.dc1.consul")[1] == []


def test_tokens_work_without_the_primary_and_catch_up_afterwards(server, cluster):
    primary = server(acl=True, config=settings("dc1"))
    replicas = cluster(**secondary("dc2", primary))
    kept, deleted = (primary.put("/v1/acl/token", {}) for _ in range(2))
    names = [primary.put("/v1/acl/policy", {"Name": name}) for name in ("a", "b")]
    until("the replication", lambda: objects(replicas[0]) == objects(primary))

    primary.stop()
    replicas.leader().kill()
    node = replicas.followers()[0]
    wait_unreachable(node, "dc1")
    assert is_known(node, kept["SecretID"])
    assert node.put("/v1/kv/local", b"1") is True
    local = node.put("/v1/acl/token", {"Local": True})
    assert node.request("PUT", "/v1/acl/token", {}).text.startswith(UNREACHABLE)
    wait_error(node, "the primary datacenter dc1 is unreachable")
    assert gauge(node, "acl_replication.failing") == 1

    # The changes are made while the secondary cannot connect. Two policies swap their names.
    primary.config["ports"]["serf_wan"] = -1
    primary.start()
    primary.delete(f"/v1/acl/token/{deleted['AccessorID']}")
    for policy, name in [(names[0], "c"), (names[1], "a"), (names[0], "b")]:
        primary.put(f"/v1/acl/policy/{policy['ID']}", {"Name": name})
    del primary.config["ports"]["serf_wan"]
    primary.restart()
    until("the replication", lambda: objects(node) == objects(primary))
    assert not is_known(node, deleted["SecretID"]) and is_known(node, local["SecretID"])
    until("the end of the error", lambda: gauge(node, "acl_replication.failing") == 0)


def test_a_large_set_arrives_in_several_rounds(server):
    primary = server(acl=True, config=settings("dc1"))
    rules = "".join(f'key "{n}/{"k" * 200}" {{ policy = "read" }}\n' for n in range(500))
    for n in range(6):
        primary.put("/v1/acl/policy", {"Name": f"large-{n}", "Rules": rules})
    with ThreadPoolExecutor(8) as pool:
        body = {"Description": "d" * 200}
        list(pool.map(lambda _: primary.put("/v1/acl/token", body), range(1500)))
    replica = server(**secondary("dc2", primary))
    assert objects(replica) == objects(primary)


def test_replication_needs_a_token_with_acl_write(server):
    primary = server(acl=True, config=settings("dc1"))
    options = secondary("dc2", primary, acl={"tokens": {"agent_recovery": RECOVERY_TOKEN}})
    replica = start_unready(server, **options)
    wait_error(replica, "no replication token is set")
    assert "has not replicated" in replica.request("GET", "/v1/kv/a").text
    path = "/v1/status/leader?dc=dc1"
    until("the link", lambda: replica.request("GET", path, token=None).status == 200)
    assert "no longer allowed" in replica.request("PUT", "/v1/acl/bootstrap", token=None).text

    for token, error in [
        (str(uuid.uuid4()), "does not know the replication token"),
        (primary.create_token('acl = "read"'), "lacks the permission"),
        (primary.create_token('acl = "write"'), None),
    ]:
        assert not is_known(replica, MANAGEMENT_TOKEN)
        replica.put("/v1/agent/token/replication", {"Token": token}, token=RECOVERY_TOKEN)
        if error:
            wait_error(replica, error)
    wait_known(replica, MANAGEMENT_TOKEN)


@pytest.mark.parametrize("method", ["DELETE", "PUT"])
def test_a_revoked_replication_token_stops_working_in_the_secondary(server, method):
    primary = server(acl=True, config=settings("dc1"))
    token = primary.create_token('acl = "write"')
    replica = server(**secondary("dc2", primary, token))
    accessor = replica.get("/v1/acl/token/self", token=token)["AccessorID"]
    primary.call(method, f"/v1/acl/token/{accessor}", {"Policies": []})
    wait_known(replica, token, False)
    wait_error(replica, "replication token")
    replica.put("/v1/agent/token/replication", {"Token": MANAGEMENT_TOKEN})
    until("the replication", lambda: objects(replica) == objects(primary))


def test_an_unsuitable_token_or_an_empty_primary_revokes_nothing(server):
    primary = server(acl=True, config=settings("dc1"))
    token = primary.create_token(READ_KEYS)
    replica = server(**secondary("dc2", primary))
    replica.put("/v1/agent/token/replication", {"Token": token})
    primary.put("/v1/acl/token", {})
    wait_error(replica, "lacks the permission")
    primary.stop()
    primary.wipe()
    primary.config["acl"]["tokens"] = {}
    primary.start(wait=False)
    wait_error(replica, "have not been bootstrapped")
    assert is_known(replica, token)


def test_existing_acls_are_replaced_only_on_request(server):
    primary = server(acl=True, config=settings("dc1"))
    shared = primary.create_token(READ_KEYS)
    node = server(acl=True, config=settings("dc2"))
    own = node.create_token(READ_KEYS)
    local = node.put("/v1/acl/token", {"Local": True})["SecretID"]
    node.config.update(settings("dc2", primary, primary_datacenter="dc1"))
    node.config["acl"]["tokens"]["replication"] = MANAGEMENT_TOKEN
    node.restart()
    wait_error(node, "acl.replace_with_primary")
    assert is_known(node, own) and not is_known(node, shared)
    assert not is_known(primary, node.create_token(READ_KEYS))

    node.config["acl"]["replace_with_primary"] = True
    node.restart()
    wait_known(node, shared)
    until("the replication", lambda: objects(node) == objects(primary))
    assert not is_known(node, own) and is_known(node, local)


def test_a_secondary_replaces_a_lost_primary_which_then_returns(server):
    first = server(acl=True, config=settings("dc1"))
    second = server(**secondary("dc2", first))
    first.stop()
    second.config["primary_datacenter"] = "dc2"
    second.restart()
    token = second.create_token(READ_KEYS)

    first.config["primary_datacenter"] = "dc2"
    first.config["acl"]["tokens"]["replication"] = MANAGEMENT_TOKEN
    first.start()
    wait_known(first, token)
    assert is_known(second, first.create_token(READ_KEYS))


def test_datacenters_that_name_each_other_as_primary_report_it(server):
    first = server(acl=True, config=settings("dc1"))
    second = server(**secondary("dc2", first))
    first.config["primary_datacenter"] = "dc2"
    first.restart()
    wait_error(second, "disagree about the primary datacenter")
