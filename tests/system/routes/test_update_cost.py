"""The caches and limits that keep updates cheap never give a gateway an outdated configuration."""

import random

import pytest

from tests.bench.cases_routes import fill_routed, routed_instance
from tests.support.harness import until
from tests.support.releases import finalize, switch
from tests.system.routes.envoy_model import Envoy
from tests.system.routes.sample_services import register
from tests.system.routes.watcher import wait_state, watcher_factory

ROUTES = ("/{0}/*", "/{0}/*; /{0}/admin/* auth=required", "/{0}/*; /{0}/new/* subset=v2")
# The server does not use its cache for a token that may not see all nodes.
UNCACHED = """service_prefix "" { policy = "read" }
node_prefix "" { policy = "read" }
node "absent" { policy = "deny" }"""


def start(node, service, port, routes=ROUTES[0], **fields):
    check = {"CheckID": str(port), "TTL": "1h", "Status": "passing"}
    meta = {"route-x": routes.format(service)}
    register(node, service, port, meta, ID=str(port), Check=check, **fields)


def update_check(node, port, status, output=""):
    node.put(f"/v1/agent/check/update/{port}", {"Status": status, "Output": output})


def change_something(node, rng):
    port = rng.randrange(9000, 9006)
    service, event = "ab"[port % 2], rng.randrange(6)
    if event == 0:
        weights = {"Passing": rng.randint(1, 2), "Warning": 1}
        tags = [rng.choice(["v1", "v2"])]
        start(node, service, port, rng.choice(ROUTES), Tags=tags, Weights=weights)
    elif event == 1:
        share = rng.choice([0, 30, 100])
        splits = [{"Tag": "v1", "Weight": share}, {"Tag": "v2", "Weight": 100 - share}]
        node.request("PUT", f"/v1/routes/split/{service}", {"Splits": splits})  # it can be refused
    elif event == 2:
        node.put(f"/v1/agent/maintenance?enable={rng.random() < 0.2}")
    else:
        status = rng.choice(["passing", "passing", "warning", "critical", "critical"])
        update_check(node, port, status, rng.choice(["TTL expired", str(rng.random())]))


def test_cached_configuration_equals_the_uncached_one(server):
    node, rng = server(acl=True), random.Random(1)
    token = node.create_token(UNCACHED)
    for port in range(9000, 9006):
        start(node, "ab"[port % 2], port, Tags=["v1"])
    known, text, n_omitted = "none", None, 0
    for _ in range(200):
        change_something(node, rng)
        response = node.request("GET", f"/v1/routes/render/nginx?known_hash={known}")
        is_omitted = response.headers["X-Consul-ContentHash"] == known
        assert is_omitted == (response.text == "")
        known, text = response.headers["X-Consul-ContentHash"], response.text or text
        n_omitted += is_omitted
        uncached = node.request("GET", "/v1/routes/render/nginx?known_hash=none", token=token)
        assert "X-Consul-ContentHash" not in uncached.headers
        assert text == uncached.text
        assert response.headers["X-Consul-Index"] == uncached.headers["X-Consul-Index"]
    assert 20 < n_omitted < 180


@pytest.fixture
def node(server):
    return server()


@pytest.fixture
def watch(node, tmp_path):
    yield from watcher_factory(node, tmp_path)


def render_unless_known(node, query, known="none"):
    response = node.request("GET", f"/v1/routes/render/{query}&known_hash={known}")
    return response.headers["X-Consul-ContentHash"], response.text


def test_omitted_configuration_is_empty_with_pretty(node):
    start(node, "a", 9000)
    known, _ = render_unless_known(node, "caddy?pretty")
    assert render_unless_known(node, "caddy?pretty", known) == (known, "")


def test_hash_follows_the_dns_settings(node):
    start(node, "a", 9000)
    known, _ = render_unless_known(node, "nginx?")
    node.config["dns_config"] = {"udp_answer_limit": 1}
    node.reload()
    assert render_unless_known(node, "nginx?", known)[0] != known


def test_hash_covers_the_lists_that_exceed_the_limit_of_the_cache(node):
    meta = {"route-a": "/a subset=a", "route-z": "/z subset=z", "warmup": "2s"}
    padding = [f"{n}{'x' * 200}" for n in range(50)]
    register(node, "web", 9000, meta, ID="9000", Tags=["a", "z", *padding])
    register(node, "web", 9001, meta, ID="9001", Tags=["z"], Check={"CheckID": "9001", "TTL": "1h"})
    known, text = render_unless_known(node, "nginx?")
    assert ":9001" not in text
    update_check(node, 9001, "passing")

    def has_equal_weights():
        nonlocal known, text
        known, changed = render_unless_known(node, "nginx?", known)
        text = changed or text
        return ":9001 weight=1 " in text and text.count(":9000 weight=1 ") == 2

    until("the end of the warm-up", has_equal_weights)


@pytest.mark.long
def test_updater_reports_too_many_host_names(node, watch):
    def operations(numbers):
        for n in numbers:
            # The C library rejects a name with a leading hyphen without a DNS query.
            service = {"Service": f"s{n % 50}", "ID": str(n), "Address": f"-{n}.invalid"}
            service |= {"Port": 1, "Meta": {"route-x": f"/s{n % 50}"}}
            yield {"Service": {"Verb": "set", "Node": "host", "Service": service}}

    node.put("/v1/catalog/register", {"Node": "host", "Address": "10.0.0.1"})
    for first in range(0, 4097, 64):
        node.put("/v1/txn", list(operations(range(first, min(first + 64, 4097)))))
    assert b"more than 4096 host names" in node.cli("routes", "render", "nginx").stderr
    watch("edge", "-check=true", target="nginx", service=None)
    assert "more than 4096 host names" in str(wait_state(node, "edge", "refused"))
    node.put("/v1/catalog/deregister", {"Node": "host", "ServiceID": "0"})
    wait_state(node, "edge", "current")


@pytest.mark.ci
def test_envoy_gets_aggregates_only_after_the_finalization(server, binary, previous_binary):
    node = server(binary=previous_binary)
    start(node, "a", 9000, Address="a.example")
    switch(node, binary)
    before = node.call("POST", "/v3/discovery:clusters", {})
    assert [each["type"] for each in before["resources"]] == ["STRICT_DNS"]
    finalize(node)
    after = node.call("POST", "/v3/discovery:clusters", {"version_info": before["version_info"]})
    assert "envoy.clusters.aggregate" in str(after)


def test_updater_keeps_its_file_and_reports_the_index_of_a_change_without_effect(node, watch):
    start(node, "a", 9000)
    watcher = watch("edge", "-check=true", target="nginx", service=None)
    watcher.wait_text(":9000")
    wait_state(node, "edge", "current")
    before = watcher.text()
    update_check(node, 9000, "passing", "other")
    index = int(node.request("GET", "/v1/routes/render/nginx").headers["X-Consul-Index"])
    until("the report", lambda: node.get("/v1/routes/gateways")[0]["Index"] == index)
    assert watcher.text() == before
    start(node, "a", 9001)
    watcher.wait_text(":9001")


def test_envoy_gets_no_clusters_for_a_change_without_effect(server):
    node = server({"history": {"max_size": 0}})  # no route change is recent
    start(node, "a", 9000)
    envoy = Envoy(node)
    assert envoy.send("/a/x")[0] == [9000]
    version = envoy.versions["clusters"]
    update_check(node, 9000, "passing", "other")
    index = int(node.request("GET", "/v1/routes/render/envoy").headers["X-Consul-Index"])

    def has_reported():
        envoy.settle()
        return node.get("/v1/routes/gateways")[0]["Index"] == index

    until("the report", has_reported)
    assert envoy.versions["clusters"] == version
    update_check(node, 9000, "critical")
    envoy.settle()
    assert envoy.send("/a/x")[0] == []


def test_envoy_keeps_the_clusters_of_its_routes_after_many_changes(server):
    node = server()
    start(node, "a", 9000)
    envoy = Envoy(node)
    for n in range(80):  # together, these versions have over 3,000 routes
        node.put(f"/v1/routes/service/a/r{n}", f"/a/r{n} scopes=r{n}")
    envoy.poll("clusters")
    assert envoy.send("/a/x")[0] == [9000]
    assert len(envoy.clusters) < 40


@pytest.mark.long
def test_gateways_of_a_large_site_share_only_equal_configurations(server):
    node = server({"history": {"max_size": 0}}, acl=True)
    token = node.create_token(UNCACHED)
    fill_routed(node, 4200)
    start(node, "a", 9000, "/a/* label.gateway=one timeout=1s")
    queries = ["nginx?gateway=one", "nginx?gateway=two", "nginx?gateway=three", "haproxy?"]
    queries += ["haproxy?listen=:1", "caddy?", "prometheus-sd?"]
    envoys = [Envoy(node, name, gateway=name) for name in ("one", "two", "three")]
    for status in ("critical", "passing"):
        node.put("/v1/catalog/register", routed_instance(0, status))
        for query in queries:
            path = f"/v1/routes/render/{query}"
            shared, own = node.request("GET", path), node.request("GET", path, token=token)
            assert (shared.status, shared.body) == (200, own.body), query
            assert shared.headers["X-Route-Lossy"] == own.headers["X-Route-Lossy"]
        for envoy in envoys:
            envoy.poll("clusters")
            assert len(envoy.clusters["service-00000000@rollcall"]) == 9 + (status == "passing")
        assert ["a@rollcall" in each.clusters for each in envoys] == [True, False, False]


@pytest.mark.long
def test_gateways_of_a_large_site_get_their_own_plugins(server):
    node = server({"history": {"max_size": 0}})
    fill_routed(node, 4200)
    rule = {"Gateway": "one", "APISIX": {"Plugins": {"cors": {}}}}
    rule["Kong"] = {"Plugins": {"cors": {}}}
    node.put("/v1/routes/policy", {"Rules": [rule]})
    for name in ("apisix-json", "kong"):
        for gateway in ("one", "two", "one"):
            response = node.request("GET", f"/v1/routes/render/{name}?gateway={gateway}")
            assert (response.status, '"cors"' in response.text) == (200, gateway == "one")
