"""While Rollcall follows Consul, only Consul writes keys, sessions, ACLs and external nodes."""

import ssl
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.harness import until
from tests.support.pki import Pki
from tests.system.migration.consul_snapshots import secrets_by_description
from tests.system.migration.consul_stand_in import CONSUL_TOKEN, ConsulStandIn
from tests.system.migration.following import follow, nodes_with, take_over, wait_status

pytestmark = pytest.mark.ci

APP_TOKEN = secrets_by_description()["app"]


@pytest.fixture
def node(server, consul):
    started = server(acl=True)
    follow([started], consul)
    return started


def test_keys_are_in_consul_and_use_the_token_of_the_caller(node, consul):
    assert node.put("/v1/kv/orders/a%20b", b"\0\xff", token=APP_TOKEN) is True
    assert ("PUT", "/v1/kv/orders/a b", APP_TOKEN) in consul.requests
    node.put("/v1/kv/b", "1", token=None)  # the default token of Consul's server must not apply
    assert ("PUT", "/v1/kv/b", "anonymous") in consul.requests
    assert node.request("PUT", "/v1/kv/c", "1", token="unknown").status == 403
    for value in [b"old", b"new"]:  # the response cache must not hide a change in Consul
        with consul.change():
            consul.put_key("orders/limit", value, {})
        assert (
            node.get("/v1/kv/orders/limit")[0]["ModifyIndex"]
            == consul.keys["orders/limit"]["ModifyIndex"]
        )


def test_a_blocking_query_waits_in_consul(node, consul):
    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(node.get, f"/v1/kv/late?index={consul.index + 10**6}")
        until("the query", lambda: ("GET", "/v1/kv/late", CONSUL_TOKEN) in consul.requests)
        with consul.change():
            consul.index += 2 * 10**6
            consul.put_key("late", b"1", {})
        assert waiting.result()[0]["Value"] == "MQ=="


def test_sessions_keep_the_names_that_clients_know(node, consul, client_agent):
    agent = client_agent(node, acl=True, config={"acl": {"tokens": {"agent": CONSUL_TOKEN}}})
    for creator, body, stored_node in [
        (node, {}, f"{node.name}-rollcall"),
        (node, {"TTL": "60s"}, "all-servers-rollcall"),
        (agent, {"TTL": "60s"}, f"{agent.name}-rollcall"),
    ]:
        session = creator.put("/v1/session/create", body, token=CONSUL_TOKEN)["ID"]
        assert consul.sessions[session]["Node"] == stored_node
        assert consul.sessions[session]["NodeChecks"] == ["rollcallHealth"]
        [shown] = creator.put(f"/v1/session/renew/{session}", token=CONSUL_TOKEN)
        assert (shown["Node"], shown["NodeChecks"]) == (creator.name, ["serfHealth"])


def test_a_new_token_works_as_soon_as_it_is_returned(node):
    token = node.put("/v1/acl/token", {"ServiceIdentities": [{"ServiceName": "web"}]})["SecretID"]
    assert node.get("/v1/health/service/orders", token=token)


def test_a_catalog_write_goes_to_the_owner_of_its_node(node, consul):
    service = {"ID": "db", "Service": "db"}
    node.put("/v1/catalog/register", {"Node": "ext", "Address": "192.0.2.9", "Service": service})
    assert consul.instances("db") == ["ext"]
    node.put(
        "/v1/catalog/register", {"Node": node.name, "SkipNodeUpdate": True, "Service": service}
    )
    assert node.name in nodes_with(node, "db")
    until("both", lambda: nodes_with(node, "db") == sorted(["ext", node.name]))


@pytest.mark.parametrize(
    ("method", "path"),
    [
        ("GET", "/v1/kv/a?at=5m"),
        ("GET", "/v1/x/list/sessions"),
        ("PUT", "/v1/snapshot"),
        ("PUT", "/v1/txn"),
    ],
)
def test_requests_that_need_both_clusters_are_refused(node, method, path):
    mixed = [
        {"KV": {"Verb": "set", "Key": "a"}},
        {"Service": {"Verb": "set", "Node": node.name, "Service": {"Service": "a"}}},
    ]
    response = node.request(method, path, mixed if method == "PUT" else None)
    assert response.status == 409 and "follows Consul" in response.text


def test_consul_with_mutual_tls(server, tmp_path):
    node = server(acl=True)
    pki, other = Pki(node.binary, tmp_path / "pki"), Pki(node.binary, tmp_path / "other")
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=pki.ca)
    context.verify_mode = ssl.CERT_REQUIRED
    context.load_cert_chain(*pki.server)
    identity = f"-consul-client-cert={pki.client[0]}", f"-consul-client-key={pki.client[1]}"
    trusted = f"-consul-ca-file={pki.ca}"
    with ConsulStandIn(tmp_path / "fence", tls=context) as consul:
        for flags in [
            (f"-consul-ca-file={other.ca}", *identity),
            (trusted, "-consul-tls-server-name=other.example", *identity),
            (trusted,),
        ]:
            output = node.output(
                "follow", f"-consul-token={CONSUL_TOKEN}", *flags, consul.url, status=1
            )
            assert "cannot reach Consul" in output
        assert consul.requests == []
        output = node.output("follow", "-consul-ca-file=/missing.pem", consul.url, status=1)
        assert "/missing.pem" in output and node.name in output

        follow([node], consul, trusted, "-consul-tls-server-name=server.dc1.consul", *identity)
        for size in [1, 300_000]:
            node.put("/v1/kv/a", b"x" * size)
            assert node.get("/v1/kv/a")[0]["Value"].startswith("eH" if size > 1 else "eA")
            assert len(consul.keys["a"]["Value"]) == size
        with consul.change():
            del consul.nodes["host-a"]
        take_over(node, consul)
        assert wait_status(node, Phase="taken-over") and node.get("/v1/kv/a")
