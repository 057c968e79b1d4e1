"""A revocation that a secondary datacenter acknowledges applies there, and only to its object."""

import uuid
from types import SimpleNamespace

import pytest

from tests.support.harness import MANAGEMENT_TOKEN, Cluster, client_options
from tests.system.acl.jwt_login import generate_key, public_key, sign
from tests.system.datacenters.federation import (
    break_replication,
    is_known,
    resume_replication,
    secondary,
    settings,
    wait_error,
    wait_federated,
    wait_known,
)

pytestmark = pytest.mark.ci

READ_KEYS = 'key_prefix "" { policy = "read" }'


@pytest.fixture(scope="module")
def key(tmp_path_factory):
    return generate_key(tmp_path_factory.mktemp("jwt") / "key")


@pytest.fixture(scope="module")
def world(module_server):
    primary = module_server(acl=True, config=settings("dc1"))
    replicas = Cluster(module_server(start=False, **secondary("dc2", primary)) for _ in range(2))
    replicas.start()
    options = client_options(replicas, acl=True, config={"datacenter": "dc2"})
    options["config"]["acl"] = {"tokens": {"agent": MANAGEMENT_TOKEN}}
    agent = module_server(**options)
    wait_federated(primary, *replicas)
    return SimpleNamespace(primary=primary, replicas=replicas, agent=agent)


def create_reader(node):
    """Return a policy, a role with that policy, and a token with that role."""
    name = str(uuid.uuid4())
    policy = node.put("/v1/acl/policy", {"Name": name, "Rules": READ_KEYS})
    role = node.put("/v1/acl/role", {"Name": name, "Policies": [{"ID": policy["ID"]}]})
    token = node.put("/v1/acl/token", {"Roles": [{"ID": role["ID"]}]})
    return {"policy": policy, "role": role, "token": token}


def path_of(reader, kind):
    return f"/v1/acl/{kind}/{reader[kind]['AccessorID' if kind == 'token' else 'ID']}"


def can_read(node, reader):
    return node.request("GET", "/v1/kv/none", token=reader["token"]["SecretID"]).status == 404


def create_method(node, key, name, locality):
    config = {"JWTValidationPubKeys": [public_key(key)]}
    method = {"Name": name, "Type": "jwt", "TokenLocality": locality, "Config": config}
    node.put("/v1/acl/auth-method", method)
    node.put("/v1/acl/binding-rule", {"AuthMethod": name, "BindType": "service", "BindName": "a"})


def log_in(node, key, method):
    body = {"AuthMethod": method, "BearerToken": sign(key, {"sub": "job"})}
    return node.call("POST", "/v1/acl/login", body, token=None)["SecretID"]


def test_a_deletion_applies_without_replication(world):
    primary, replicas, agent = world.primary, world.replicas, world.agent
    routes = [(replicas.leader(), ""), (replicas.followers()[0], ""), (agent, "")]
    routes += [(agent, "?dc=dc1"), (primary, "?dc=dc2")]
    kinds = ["policy", "role", "token"]
    cases = [
        (node, query, kind, create_reader(primary)) for node, query in routes for kind in kinds
    ]
    break_replication(primary, replicas)
    for node, query, kind, reader in cases:
        assert can_read(agent, reader)
        assert node.delete(path_of(reader, kind) + query) is True
        assert not any(can_read(each, reader) for each in [agent, *replicas, primary])


def test_a_repeated_deletion_removes_the_copy_only_if_it_is_authorized(world):
    primary, agent = world.primary, world.agent
    reader = create_reader(primary)
    break_replication(primary, world.replicas)
    path = path_of(reader, "token")
    primary.delete(path)
    assert agent.request("DELETE", path, token=None).status == 403
    assert agent.request("DELETE", f"{path}/clone").status == 500
    assert can_read(agent, reader)
    response = agent.request("DELETE", path)
    assert (response.status, response.text) == (404, primary.request("DELETE", path).text)
    assert not can_read(agent, reader)


def test_a_404_deletes_the_copy_only_for_a_caller_that_the_secondary_authorizes(server):
    """A primary that follows Consul also returns 404 if the caller's token is unknown."""
    primary = server(acl=True, config=settings("dc1"))
    reader = create_reader(primary)
    replica = server(**secondary("dc2", primary))
    primary.stop()
    primary.wipe()
    primary.token = primary.config["acl"]["tokens"]["initial_management"] = str(uuid.uuid4())
    primary.start()
    wait_error(replica, "is new and")
    for kind in reader:
        assert replica.request("DELETE", path_of(reader, kind), token=primary.token).status == 404
        assert can_read(replica, reader)


def test_a_logout_applies_without_replication(world, key):
    primary, agent = world.primary, world.agent
    create_method(primary, key, "logout", "global")
    first, second, third = (log_in(primary, key, "logout") for _ in range(3))
    break_replication(primary, world.replicas)
    primary.call("POST", "/v1/acl/logout", token=third)
    for secret, query, status in [(first, "", 200), (second, "?dc=dc1", 200), (third, "", 403)]:
        assert is_known(agent, secret)
        assert agent.request("POST", f"/v1/acl/logout{query}", token=secret).status == status
        assert not is_known(agent, secret) and not is_known(primary, secret)


def test_an_update_fails_unless_it_is_replicated(world):
    primary, agent = world.primary, world.agent
    reader = create_reader(primary)
    break_replication(primary, world.replicas)
    assert agent.put(path_of(reader, "role"), reader["role"])["ID"]  # it changes nothing
    path, denial = path_of(reader, "policy"), {**reader["policy"], "Rules": ""}
    response = agent.request("PUT", path, denial)
    assert response.status == 500 and "dc2 has not confirmed its replication" in response.text
    assert can_read(agent, reader) and not can_read(primary, reader)

    resume_replication(primary, world.replicas)
    for body, is_allowed in [(reader["policy"], True), (denial, False)]:
        agent.put(path, body)
        assert can_read(agent, reader) == is_allowed


def test_a_deleted_token_can_be_created_again(world):
    primary, agent = world.primary, world.agent
    resume_replication(primary, world.replicas)
    token = {"AccessorID": str(uuid.uuid4()), "SecretID": str(uuid.uuid4())}
    for _ in range(2):
        agent.put("/v1/acl/token", token)
        wait_known(agent, token["SecretID"])
        agent.delete(f"/v1/acl/token/{token['AccessorID']}")
        assert not is_known(agent, token["SecretID"])


def test_an_auth_method_deletes_only_the_tokens_of_its_datacenter(world, key):
    primary, replicas, agent = world.primary, world.replicas, world.agent
    create_method(primary, key, "shared", "global")
    create_method(agent, key, "shared", "local")
    remote, local = log_in(primary, key, "shared"), log_in(agent, key, "shared")
    break_replication(primary, replicas)
    agent.delete("/v1/acl/auth-method/shared")
    assert is_known(agent, remote) and not is_known(agent, local)
    assert agent.get("/v1/acl/binding-rules") == []

    create_method(agent, key, "shared", "local")
    local = log_in(agent, key, "shared")
    primary.delete("/v1/acl/auth-method/shared")
    resume_replication(primary, replicas)
    assert is_known(agent, local) and not is_known(agent, remote)
    assert len(agent.get("/v1/acl/binding-rules?authmethod=shared")) == 1
