"""While Rollcall follows Consul, only Consul writes keys, sessions, ACLs and external nodes."""

import pytest

from tests.support.pki import Pki
from tests.system.migration.consul_snapshots import CONSUL_TOKEN, secrets_by_description
from tests.system.migration.following import (
    ALL_CONSULS,
    RECENT,
    agent_acls,
    blocking_query,
    follow,
    nodes_with,
    register,
    take_over,
    value_of,
    wait_status,
)

pytestmark = [pytest.mark.ci, pytest.mark.consuls(*ALL_CONSULS)]

APP_TOKEN = secrets_by_description()["app"]


@pytest.fixture
def node(server, consul):
    started = server(acl=bool(consul.token))
    follow([started], consul)
    return started


def test_keys_are_in_consul(node, consul):
    assert node.put("/v1/kv/orders/a%20b", b"\0\xff", token=APP_TOKEN) is True
    assert value_of(consul, "orders/a%20b") == b"\0\xff"
    for value in [b"old", b"new"]:  # the response cache must not hide a change in Consul
        consul.put("/v1/kv/orders/limit", value)
        assert node.get("/v1/kv/orders/limit") == consul.get("/v1/kv/orders/limit")


@pytest.mark.consuls(*RECENT)
def test_requests_use_the_token_of_the_caller(node, consul):
    consul.put("/v1/agent/token/default", {"Token": CONSUL_TOKEN})
    consul.put("/v1/kv/a", "1", token=None)
    for token in [APP_TOKEN, None, "unknown"]:  # the default token of Consul must not apply
        assert node.request("PUT", "/v1/kv/a", "1", token=token).status == 403


def test_a_blocking_query_waits_in_consul(node, consul):
    consul.put("/v1/kv/late", "1")
    index = consul.get("/v1/kv/late")[0]["ModifyIndex"]
    with blocking_query(node, f"/v1/kv/late?index={index}") as result:
        consul.put("/v1/kv/late", "2")
        assert result()[0]["Value"] == "Mg=="


def test_sessions_keep_the_names_that_clients_know(node, consul, client_agent):
    agent = client_agent(node, **agent_acls(consul))
    for creator, body, stored_node in [
        (node, {}, f"{node.name}-rollcall"),
        (node, {"TTL": "60s"}, "all-servers-rollcall"),
        (agent, {"TTL": "60s"}, f"{agent.name}-rollcall"),
    ]:
        session = creator.put("/v1/session/create", body, token=CONSUL_TOKEN)["ID"]
        [stored] = consul.get(f"/v1/session/info/{session}")
        assert (stored["Node"], stored["NodeChecks"]) == (stored_node, ["rollcallHealth"])
        [shown] = creator.put(f"/v1/session/renew/{session}", token=CONSUL_TOKEN)
        assert (shown["Node"], shown["NodeChecks"]) == (creator.name, ["serfHealth"])


@pytest.mark.consuls(*RECENT)
def test_a_new_token_works_as_soon_as_it_is_returned(node):
    token = node.put("/v1/acl/token", {"ServiceIdentities": [{"ServiceName": "web"}]})["SecretID"]
    assert node.get("/v1/health/service/orders", token=token)


def test_a_catalog_write_goes_to_the_owner_of_its_node(node, consul):
    service = {"ID": "db", "Service": "db"}
    node.put("/v1/catalog/register", {"Node": "ext", "Address": "192.0.2.9", "Service": service})
    assert nodes_with(consul, "db") == ["ext"]
    node.put(
        "/v1/catalog/register", {"Node": node.name, "SkipNodeUpdate": True, "Service": service}
    )
    assert nodes_with(node, "db") == sorted(["ext", node.name])


def test_a_forwarded_write_is_visible_as_soon_as_it_is_confirmed(node):
    register(node, "ext", "db")
    assert nodes_with(node, "db") == ["ext"]
    service = {"Verb": "set", "Node": "ext", "Service": {"ID": "cache", "Service": "cache"}}
    node.put("/v1/txn", [{"Service": service}])
    assert nodes_with(node, "cache", "?consistent") == ["ext"]
    node.put("/v1/catalog/deregister", {"Node": "ext"})
    assert nodes_with(node, "db") == []


def test_requests_that_need_both_clusters_are_refused(node):
    mixed = [
        {"KV": {"Verb": "set", "Key": "a"}},
        {"Service": {"Verb": "set", "Node": node.name, "Service": {"Service": "a"}}},
    ]
    for method, path in [
        ("GET", "/v1/kv/a?at=5m"),
        ("GET", "/v1/x/list/sessions"),
        ("PUT", "/v1/snapshot"),
        ("PUT", "/v1/txn"),
    ]:
        response = node.request(method, path, mixed if method == "PUT" else None)
        assert response.status == 409 and "follows Consul" in response.text, path


@pytest.mark.consuls(*RECENT)
def test_consul_with_mutual_tls(start_consul, server, tmp_path):
    node = server(acl=True)
    pki, other = Pki(node.binary, tmp_path / "pki"), Pki(node.binary, tmp_path / "other")
    consul = start_consul(host=False, pki=pki)
    identity = f"-consul-client-cert={pki.client[0]}", f"-consul-client-key={pki.client[1]}"
    trusted = f"-consul-ca-file={pki.ca}"
    for tls_flags in [
        (f"-consul-ca-file={other.ca}", *identity),
        (trusted, "-consul-tls-server-name=other.example", *identity),
        (trusted,),
    ]:
        flags = f"-consul-token={CONSUL_TOKEN}", *tls_flags
        assert "cannot reach Consul" in node.output("follow", *flags, consul.url, status=1)
    output = node.output("follow", "-consul-ca-file=/missing.pem", consul.url, status=1)
    assert "/missing.pem" in output and node.name in output

    follow([node], consul, trusted, "-consul-tls-server-name=server.dc1.consul", *identity)
    for value in [b"x", b"x" * 300_000]:
        node.put("/v1/kv/a", value)
        assert value_of(node, "a") == value_of(consul, "a") == value
    take_over(node, consul)
    assert wait_status(node, Phase="taken-over") and node.get("/v1/kv/a")
