"""Every format turns a traffic split into weights that hold its shares."""

import random

import pytest

from tests.system.routes.sample_services import register as register_other
from tests.system.routes.split_weights import (
    PARSERS,
    SERVICE,
    SPLIT,
    assert_weights,
    from_envoy,
    register,
    render,
    set_split,
    shares,
    weights,
)
from tests.system.routes.watcher import deregister_all

ZONE_AWARE = {"zone-aware": "true"}


@pytest.fixture(scope="module")
def shared(module_server):
    return module_server(config={"route_imports": True})


@pytest.fixture
def node(shared):
    yield shared
    shared.delete("/v1/kv/routes/?recurse")
    deregister_all(shared)


def fail(node, *ports):
    for port in ports:
        node.put(f"/v1/agent/service/maintenance/{port}?enable=true")


def start_canary(node):
    for port in (1, 2, 3):
        register(node, 8000 + port, "stable")
    register(node, 9000, "canary")
    set_split(node, stable=95, canary=5)


def test_share_holds_when_stable_instances_leave(node):
    start_canary(node)
    assert_weights(node, {8001: 19, 8002: 19, 8003: 19, 9000: 3})
    fail(node, 8002, 8003)
    assert_weights(node, {8001: 19, 9000: 1})


def test_empty_groups(node):
    for port, tag in enumerate(("a", "b", "c", "off", "other"), 8001):
        register(node, port, tag)
    set_split(node, a=50, b=30, c=20, off=0)
    fail(node, 8001)
    assert weights(node) == {8002: 3, 8003: 2}
    fail(node, 8002, 8003)
    assert weights(node) == {8005: 1}
    assert [i["Port"] for i in node.get("/v1/routes/match?path=/orders/")["Instances"]] == [8005]
    assert len(node.get("/v1/routes?passing")) == 1
    fail(node, 8005)
    assert all(weights(node, name) == {} for name in PARSERS)
    assert node.get("/v1/routes?passing") == []


def test_subset_routes_and_lookups_ignore_a_split_for_gateways(node):
    start_canary(node)
    set_split(node, stable=100, canary=0)
    node.put(SPLIT, {"Lookups": False})
    node.put(f"/v1/routes/service/{SERVICE}/preview", "/preview/* subset=canary")
    assert [i["Port"] for i in node.get("/v1/routes/match?path=/preview/")["Instances"]] == [9000]
    assert render(node).text.count(":9000 ") == 1
    assert len(node.get(f"/v1/health/service/{SERVICE}?passing")) == 4
    assert len(node.query(f"{SERVICE}.service.consul", "SRV", tcp=True).answer[0]) == 4
    assert ":9000" in render(node, "prometheus-sd").text


def test_discovery_lists_only_the_instances_of_a_split_service(node):
    start_canary(node)
    register_other(node, "plain", 7777, {"route-a": "/a/*"})
    query = "endpoints=discovery"
    for name in PARSERS.keys() - {"envoy"}:
        assert "7777" not in render(node, name, query).text, name
        assert_weights(node, {8001: 19, 8002: 19, 8003: 19, 9000: 3}, query, [name])
    before = int(render(node, query=query).headers["X-Consul-Index"])
    fail(node, 8003)
    assert int(render(node, query=query).headers["X-Consul-Index"]) > before
    assert weights(node, query=query) == {8001: 19, 8002: 19, 9000: 2}
    node.delete(SPLIT)
    assert "9000" not in render(node, query=query).text


def test_envoy_gets_each_change_of_a_split(node):
    start_canary(node)
    body = {"resource_names": [f"{SERVICE}@rollcall"]}

    def poll():
        response = node.request("POST", "/v3/discovery:endpoints", body)
        assert response.status == 200
        body["version_info"] = response.json()["version_info"]
        return from_envoy(response.text)

    assert poll()[9000] == 3
    set_split(node, stable=0, canary=100)
    assert poll() == {9000: 1}
    node.delete(SPLIT)
    assert len(poll()) == 4


def test_zone_rule_applies_within_each_group(node):
    for port, tag, zone in ((8001, "stable", "a"), (8002, "stable", "b"), (9000, "canary", "b")):
        register(node, port, tag, meta=ZONE_AWARE, Locality={"Zone": zone})
    set_split(node, stable=90, canary=10)
    assert_weights(node, {8001: 9, 9000: 1}, "zone=a")
    assert_weights(node, {8002: 9, 9000: 1}, "zone=b")
    assert ":8002 weight=1 max_fails=0 backup" in render(node, query="zone=a").text
    explained = node.get(f"/v1/x/explain?service={SERVICE}&as=gateway&zone=a")["Instances"]
    assert {i["ID"] for i in explained if i["In"]} == {"8001", "9000"}


def test_warm_up_applies_within_each_group(node):
    register(node, 8001, "stable")
    for port, tag in ((8002, "stable"), (9000, "canary")):
        register(node, port, tag, meta={"warmup": "1h"}, Check={"TTL": "1h"})
        node.put(f"/v1/agent/check/pass/service:{port}")
    set_split(node, stable=60, canary=40)
    assert weights(node) == {8001: 5, 8002: 1, 9000: 4}


def test_each_service_of_a_shared_import_keeps_its_weight(node):
    for port, tag in ((8001, "stable"), (9000, "canary"), (9001, "off")):
        register_other(node, SERVICE, port, {}, ID=str(port), Tags=["urlprefix-/x", tag])
    register_other(node, "peer", 7000, {}, Tags=["urlprefix-/x"])
    set_split(node, stable=75, canary=25, off=0)
    assert weights(node) == {8001: 3, 9000: 1, 7000: 2}


def test_small_share_holds_with_more_instances_than_weights(node):
    register(node, 8001, "stable")
    for port in range(9000, 9012):
        register(node, port, "canary")
    set_split(node, stable=99, canary=1)
    for name in PARSERS:
        assert shares(node, name)[8001] == pytest.approx(0.99, abs=0.003), name
        assert len(weights(node, name)) == 13 or name in ("caddy", "haproxy")


def test_a_policy_that_replaces_the_round_robin_is_reported(node):
    start_canary(node)
    for apisix, kong, lossy in (("roundrobin", "round-robin", None), ("ewma", "latency", "split")):
        rule = {"APISIX": {"Upstream": {"type": apisix}}, "Kong": {"Upstream": {"algorithm": kong}}}
        node.put("/v1/routes/policy", {"Rules": [rule]})
        for name in ("apisix-json", "kong"):
            assert render(node, name).headers.get("X-Route-Lossy") == lossy


def expected_shares(instances, percentages):
    """instances has (port, tags, weight) triples."""
    groups = {tag: {} for tag in [*percentages, None]}
    for port, tags, weight in instances:
        groups[next((tag for tag in percentages if tag in tags), None)][port] = weight
    serving = {t: p for t, p in percentages.items() if p and groups[t]} or {None: 1}
    return [
        {
            port: percent / sum(serving.values()) * weight / sum(groups[tag].values())
            for port, weight in groups[tag].items()
        }
        for tag, percent in serving.items()
    ]


@pytest.mark.parametrize(
    ("rounds", "most"), [(6, 8), pytest.param(150, 120, marks=pytest.mark.long)]
)
def test_random_splits_match_the_model(node, seed, rounds, most):
    rng = random.Random(seed)
    for _ in range(rounds):
        tags = list("abcdefgh")[: rng.randint(1, 8)]
        cuts = [0, *sorted(rng.choice([0, rng.randint(0, 100)]) for _ in tags[1:]), 100]
        percentages = {tag: cuts[i + 1] - cuts[i] for i, tag in enumerate(tags)}
        choices = rng.choice([[1], [1, 2, 3], [1, 10, 100]])
        instances = [
            (port, rng.sample([*tags, "x", "y"], 2), rng.choice(choices))
            for port in range(8000, 8000 + rng.randint(1, most))
        ]
        for port, its_tags, weight in instances:
            register(node, port, *its_tags, Weights={"Passing": weight, "Warning": 1})
        set_split(node, **percentages)
        groups = expected_shares(instances, percentages)
        for name in PARSERS:
            found = shares(node, name)
            ports = {port for group in groups for port in group}
            is_limited = name in ("caddy", "haproxy")
            assert found.keys() <= ports if is_limited else found.keys() == ports, name
            error = max(abs(sum(found.get(p, 0) - group[p] for p in group)) for group in groups)
            assert error <= (0.01 if is_limited else 0.005) + 1e-9, name
            assert "split" not in render(node, name).headers.get("X-Route-Lossy", "")
        explained = node.get(f"/v1/x/explain?service={SERVICE}&as=gateway")["Instances"]
        assert {int(i["ID"]) for i in explained if i["In"]} == found.keys()
        deregister_all(node)


def formats_that_report(node, feature, query="endpoints=inline"):
    lossy = {name: render(node, name, query).headers.get("X-Route-Lossy", "") for name in PARSERS}
    return {name for name, value in lossy.items() if feature in value.split(", ")}


def test_host_names_that_can_distort_shares_are_reported(node):
    register(node, 8001, "stable")
    register(node, 9000, "canary", Address="canary.test")
    assert formats_that_report(node, "weight") == set()
    register(node, 8001, "stable", Weights={"Passing": 9, "Warning": 1})
    assert formats_that_report(node, "weight") == {"kong", "nginx"}
    set_split(node, stable=50, canary=50)
    assert formats_that_report(node, "split") == {"kong", "nginx"}
    set_split(node, stable=0, canary=100)
    assert formats_that_report(node, "split") == set()


def test_the_command_does_not_warn_of_host_names_that_it_resolves(node):
    register(node, 8001, "stable")
    register(node, 9000, "canary", Address="localhost")
    set_split(node, stable=50, canary=50)
    assert "route features: split" not in node.output("routes", "render", "nginx")
    assert formats_that_report(node, "split") == {"kong", "nginx"}
    assert formats_that_report(node, "split", "endpoints=inline&resolves_names") == {"kong"}


def test_discovery_that_ignores_weights_is_reported(node):
    register(node, 8001, Weights={"Passing": 9, "Warning": 1})
    register(node, 8002)
    expected = PARSERS.keys() - {"envoy", "nginx"}
    assert formats_that_report(node, "weight", "endpoints=discovery") == expected


@pytest.mark.parametrize("truncates", [False, True])
def test_resolvers_that_miss_instances_are_reported(server, truncates):
    node = server(config={"dns_config": {"enable_truncate": True}} if truncates else {})
    for port, expected in enumerate([{"nginx"}] * 3 + [{"nginx", "kong"}], 8001):
        register(node, port)
        found = formats_that_report(node, "dns_limit", "endpoints=discovery")
        assert found == (set() if truncates else expected)
    assert formats_that_report(node, "dns_limit") == set()
