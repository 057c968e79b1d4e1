"""Consumers, history and the audit log name a caller by token and address, or as unknown."""

import json

import pytest

from tests.support.harness import until
from tests.system.datacenters.federation import settings, wait_federated

PROXY, CART, SHARED = "127.0.0.10", "127.0.0.5", "127.0.0.6"
UNKNOWN = f"unknown via {PROXY}"
TRUSTED = {"http_config": {"trusted_proxies": [f"{PROXY}/32"]}}
FROM_CART = {"source": PROXY, "headers": {"X-Forwarded-For": CART}}
READ_ALL = 'service_prefix "" { policy = "read" } node_prefix "" { policy = "read" }'


def register(node, **addresses):
    for name, address in addresses.items():
        node.put("/v1/agent/service/register", {"Name": name, "Address": address})


def register_hosts(node, *targets):
    register(node, haproxy=PROXY, cart=CART, basket=SHARED, exporter=SHARED)
    register(node, **dict.fromkeys(targets, "10.0.0.9"))


def create_token(node, *identities, **fields):
    services = [{"ServiceName": name} for name in identities]
    return node.put("/v1/acl/token", {"ServiceIdentities": services, **fields})["SecretID"]


def consumers(node, service, **options):
    rows = node.get(f"/v1/x/list/readers?service={service}", **options)["Rows"]
    return {row["Reader"] for row in rows}


def wait_consumers(node, service, *names):
    until(f"the consumers {names} of {service}", lambda: consumers(node, service) == set(names))


def unidentified(node, service, **options):
    scope = node.get(f"/v1/x/list/reads?service={service}", **options)["Lookups"]
    assert not (scope["Complete"] and scope["Unidentified"])
    return [(row["Reason"], row["Address"]) for row in scope["Unidentified"]]


def test_service_identity_names_the_consumer(server):
    node = server(acl=True)
    node.put("/v1/acl/role", {"Name": "r", "ServiceIdentities": [{"ServiceName": "basket"}]})
    template = {"TemplateName": "builtin/service", "TemplateVariables": {"Name": "basket"}}
    cases = {
        "own": (create_token(node, "basket"), SHARED, "basket"),
        "role": (create_token(node, Roles=[{"Name": "r"}]), SHARED, "basket"),
        "template": (create_token(node, TemplatedPolicies=[template]), SHARED, "basket"),
        "elsewhere": (create_token(node, "basket"), CART, "basket"),
        "one-here": (create_token(node, "cart", "basket"), SHARED, "basket"),
        "two-here": (create_token(node, "exporter", "basket", Description="two"), SHARED, "two"),
        "none-here": (create_token(node, "a", "b", Description="none"), CART, "none"),
    }
    register_hosts(node, *cases)
    for target, (token, source, _) in cases.items():
        node.get(f"/v1/health/service/{target}", token=token, source=source)
    for target, (_, _, name) in cases.items():
        wait_consumers(node, target, name)
    reader = node.create_token(READ_ALL)
    assert consumers(node, "own", token=reader) == {"basket"}
    assert consumers(node, "two-here", token=reader) == {SHARED}
    assert unidentified(node, "exporter") == [("shared-host", SHARED)]
    assert unidentified(node, "haproxy") == []


def test_denied_lookup_is_no_consumer(server):
    node = server(acl=True)
    register_hosts(node, "db")
    for _ in range(3):
        assert node.get("/v1/health/service/db", token=None, **FROM_CART) == []
    node.get("/v1/health/service/db", source=CART)
    wait_consumers(node, "db", "cart")
    assert unidentified(node, "cart") == []


@pytest.mark.ci
def test_cached_response_in_a_tunnel_keeps_its_caller(server, client_agent):
    node = server(acl=True)
    register_hosts(node, "db")
    tokens = {"agent": node.token, "default": create_token(node, "billing")}
    agent = client_agent(node, acl=True, config={"acl": {"tokens": tokens}})
    for _ in range(20):
        agent.get(f"/v1/catalog/service/db?stale&near={node.name}", token=None)
    assert "billing" not in until("a consumer", lambda: consumers(node, "db"))


def test_default_token_identifies_no_caller(server):
    node = server(acl=True)
    register_hosts(node, "db")
    node.put("/v1/agent/token/default", {"Token": create_token(node, "basket")})
    for _ in range(2):  # the second response is cached
        node.get("/v1/health/service/db", token=None, source=CART)
    wait_consumers(node, "db", "cart")


def test_proxy_is_followed_only_while_it_is_trusted(server, tmp_path):
    path = tmp_path / "audit.json"
    node = server(acl=True, config={"audit": {"enabled": True, "path": str(path)}})
    register_hosts(node, "before", "after")
    writer = node.create_token(READ_ALL + ' key_prefix "" { policy = "write" }')

    def visit(name):
        node.get(f"/v1/health/service/{name}", token=writer, **FROM_CART)
        node.put(f"/v1/kv/{name}", "1", token=writer, **FROM_CART)
        until("the audit record", lambda: f'"/v1/kv/{name}"' in path.read_text())
        line = next(each for each in path.read_text().splitlines() if f'"/v1/kv/{name}"' in each)
        record = json.loads(line)
        version = node.get(f"/v1/x/kv-history/{name}")[0]
        until("the lookup", lambda: consumers(node, name))
        return (
            consumers(node, name, token=writer),
            (version["By"], version["Address"], version.get("ClientUnknown")),
            (record["address"], record["proxy"], record.get("client_unknown")),
        )

    assert visit("before") == ({UNKNOWN}, (UNKNOWN, PROXY, True), (PROXY, PROXY, True))
    assert node.get("/v1/x/list/reads?service=haproxy")["Rows"] == []
    assert unidentified(node, "cart") == [("proxy", PROXY)]
    limited = node.create_token('service "cart" { policy = "read" }')
    assert unidentified(node, "cart", token=limited) == [("proxy", "")]
    assert unidentified(node, "basket", token=limited) == []
    failing = {"Name": "shop", "Address": "10.0.0.8", "Check": {"TTL": "1h"}}
    node.put("/v1/agent/service/register", failing)
    until("the warning", lambda: b"the dependencies of shop may be" in node.cli("explain").stderr)

    node.config.update(TRUSTED)
    node.reload()
    assert visit("after") == ({"cart"}, (CART, CART, None), (CART, PROXY, None))

    body = {"Name": "basket", "ID": "basket-2"}
    node.put("/v1/agent/service/register", body, token=create_token(node, "basket"), source=CART)
    assert node.get("/v1/x/events?service=basket", token=writer)[0]["By"] == "basket"
    until("the identity", lambda: '"service_identity":"basket"' in path.read_text())


def test_cached_responses_and_feeds_use_the_forwarded_address(server):
    node = server(config=TRUSTED)
    register_hosts(node, "db", "queue")
    for _ in range(3):  # fills the cache of the thread that serves this connection
        node.get("/v1/health/service/db", source=PROXY, headers={"X-Forwarded-For": SHARED})
    node.get("/v1/health/service/db", **FROM_CART)
    node.get("/v1/health/service/db", source=PROXY, headers={"X-Forwarded-For": "unknown"})
    wait_consumers(node, "db", SHARED, "cart", UNKNOWN)
    feed = node.connect(PROXY)
    feed.request("GET", "/v1/x/feed?service=queue", headers=FROM_CART["headers"])
    wait_consumers(node, "queue", "cart")
    feed.close()


def test_forwarded_address_grants_no_access(server):
    writers = {"allow_write_http_from": [f"{CART}/32", "127.0.0.1/32"]}
    node = server(config={"http_config": {**TRUSTED["http_config"], **writers}})
    assert node.request("PUT", "/v1/kv/a", "1", **FROM_CART).status == 403


@pytest.mark.ci
@pytest.mark.parametrize("trusted", [["127.0.0.1/32"], []], ids=["trusted", "untrusted"])
def test_agent_decides_for_cached_and_forwarded_requests(cluster, client_agent, trusted):
    servers = cluster()
    register(servers[0], shop="10.0.1.7", cached="10.0.0.9", forwarded="10.0.0.9")
    agent = client_agent(servers, config={"http_config": {"trusted_proxies": trusted}})
    agent.wait_logged("Synced node info")
    name = "shop" if trusted else "unknown via 127.0.0.1"
    headers = {"X-Forwarded-For": "10.0.1.7"}
    agent.get("/v1/health/service/cached?stale", headers=headers)
    agent.get("/v1/health/service/forwarded?near=_agent", headers=headers)
    agent.put("/v1/kv/a", "1", headers=headers)
    agent.put("/v1/agent/service/register", {"Name": "local"}, headers=headers)
    for node in servers:
        wait_consumers(node, "cached", name)
        wait_consumers(node, "forwarded", name)
        assert unidentified(node, "shop") == ([] if trusted else [("proxy", "127.0.0.1")])
    assert servers[0].get("/v1/x/kv-history/a")[0]["By"] == name
    events = until("the event", lambda: servers[0].get("/v1/x/events?service=local"))
    assert events[0]["By"] == name


@pytest.mark.ci
def test_caller_in_another_datacenter_is_no_local_service(server):
    first = server(config={**settings("dc1"), **TRUSTED})
    second = server(config=settings("dc2", first))
    wait_federated(first, second)
    register_hosts(second, "db")
    first.get("/v1/health/service/db?dc=dc2", **FROM_CART)
    wait_consumers(second, "db", CART)
    assert unidentified(second, "cart") == []
