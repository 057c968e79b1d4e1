"""The gateway policy in the configurations for APISIX and Kong."""

import concurrent.futures
import json

import pytest
import yaml

from tests.system.routes.sample_services import register
from tests.system.routes.watcher import deregister_all

POLICY = "/v1/routes/policy"
RENDER = "/v1/routes/render/"


@pytest.fixture(scope="module")
def shared(module_server):
    return module_server(acl=True, config={"route_imports": True})


@pytest.fixture
def node(shared):
    yield shared
    shared.delete("/v1/kv/routes/?recurse")
    deregister_all(shared)


def write(node, *rules):
    assert node.put(POLICY, {"Rules": list(rules)}) is True


def plugins(**by_name):
    return {"APISIX": {"Plugins": {name.replace("_", "-"): v for name, v in by_name.items()}}}


def apisix(node, query="", **options):
    routes = node.get(f"{RENDER}apisix-json?{query}", **options)["routes"]
    return {route["id"]: route for route in routes if "plugins" in route}


@pytest.mark.parametrize(
    ("condition", "matching"),
    [
        ({}, ["a.admin", "a.open", "b.files"]),
        ({"Service": "A"}, ["a.admin", "a.open"]),
        ({"Path": "/admin/"}, ["a.admin"]),
        ({"Auth": "required"}, ["a.admin"]),
        ({"Label": "class"}, ["a.open", "b.files"]),
        ({"Label": "class:bulk"}, ["b.files"]),
        ({"Meta": "tier:gold"}, ["b.files"]),
        ({"Gateway": "edge"}, ["a.admin", "a.open", "b.files"]),
        ({"Gateway": "inner"}, []),
        ({"Service": "a", "Label": "class:bulk"}, []),
    ],
    ids=repr,
)
def test_conditions_select_routes(node, condition, matching):
    routes = {"route-admin": "/admin/* auth=required", "route-open": "/a label.class=api"}
    register(node, "a", 9, routes)
    register(node, "b", 9, {"route-files": "/files/* label.class=bulk", "tier": "gold"})
    write(node, {**condition, **plugins(cors={})})
    rendered = apisix(node, "gateway=edge&auth_by=key-auth")
    assert sorted(name for name, r in rendered.items() if "cors" in r["plugins"]) == matching


def test_later_rules_merge_into_earlier_ones_and_the_imported_limit(node):
    register(node, "a", 9, {"base_path": "/a", "rate_limit": "7"})
    write(
        node,
        plugins(limit_count={"policy": "redis"}, cors={"max_age": 1, "allow_origins": "*"}),
        {"Service": "a", **plugins(cors={"max_age": 2.5, "allow_origins": None})},
        {"Label": "class:health", **plugins(limit_count=None)},
    )
    routes = apisix(node)
    assert routes["a.base_path"]["plugins"] == {
        "cors": {"max_age": 2.5},
        "limit-count": {"count": 7, "policy": "redis", "rejected_code": 429, "time_window": 60},
    }
    assert routes["a.base_path-health"]["plugins"].keys() == {"cors", "proxy-rewrite"}


def test_policy_keeps_authentication_rewrites_and_pinned_plugins(node):
    register(node, "a", 9, {"route-x": "/x/* auth=required strip=/x timeout=30s"})
    node.put("/v1/routes/service/a/y", {"Path": "/y", "Plugins": {"apisix": {"cors": {"a": 1}}}})
    headers = {"set": {"X-Edge": "1"}}
    timeout = {"connect": 1, "send": 2, "read": 3}
    write(
        node,
        plugins(key_auth=None, proxy_rewrite={"headers": headers}, cors={"b": 2}),
        {"APISIX": {"Upstream": {"timeout": timeout, "type": "least_conn"}}},
    )
    x, y = (apisix(node, "auth_by=key-auth")[name] for name in ("a.x", "a.y"))
    assert x["plugins"]["key-auth"] == {}
    assert x["plugins"]["proxy-rewrite"].keys() == {"headers", "regex_uri"}
    assert x["upstream"]["timeout"] == {"connect": 1, "send": 30, "read": 30}
    assert y["plugins"] == {"cors": {"a": 1}, "proxy-rewrite": {"headers": headers}}
    assert (y["upstream"]["timeout"], y["upstream"]["type"]) == (timeout, "least_conn")


def unique_members(pairs):
    assert len(dict(pairs)) == len(pairs), pairs
    return dict(pairs)


@pytest.mark.parametrize("target", ["kong", "kong-expressions"])
def test_kong_gets_a_service_and_an_upstream_for_each_class_of_routes(node, target):
    routes = "/slow/* label.class=slow; /own/* strip=/own timeout=9s auth=required; /any/*"
    register(node, "a", 9, {"route-x": routes})
    settings = {
        "Plugins": {"request-transformer": {"add": {"headers": ["a:b"]}}, "jwt": {"x": 1}},
        "Service": {"retries": 1, "read_timeout": 5},
        "Upstream": {"algorithm": "least-connections"},
    }
    write(node, {"Kong": settings}, {"Label": "class:slow", "Kong": {"Service": {"retries": 0}}})
    text = node.request("GET", f"{RENDER}{target}?endpoints=inline&auth_by=jwt").text
    config = json.loads(text, object_pairs_hook=unique_members)
    services = {service["routes"][0]["name"]: service for service in config["services"]}
    assert {name: (s["retries"], s["read_timeout"]) for name, s in services.items()} == {
        "a.x": (0, 5),
        "a.x.2e2": (1, 9000),
        "a.x.2e3": (1, 5),
    }
    assert len({service["name"] for service in services.values()}) == 3
    assert services["a.x.2e3"]["host"] == "a"
    assert {u["name"] for u in config["upstreams"]} == {s["host"] for s in services.values()}
    assert all(u["algorithm"] == "least-connections" and u["targets"] for u in config["upstreams"])
    transformer, jwt = services["a.x.2e2"]["routes"][0]["plugins"]
    assert transformer["config"].keys() == {"add", "replace"}
    assert jwt == {"name": "jwt", "config": {"x": 1}}


@pytest.mark.parametrize(
    ("reference", "value", "expected", "usable"),
    [
        ({"Default": 100}, None, 100, True),
        ({"Default": 100}, "20", 20, True),
        ({"Default": 100}, "0", 1, True),
        ({"Default": 100, "Max": 500}, "9999", 500, True),
        ({"Default": 100}, "-1", 100, False),
        ({"Default": 100}, "9" * 30, 100, False),
        ({"Default": False}, "True", True, True),
        ({"Default": False}, "1", False, False),
        ({"Default": "x"}, "https://a.test", "https://a.test", True),
        ({"Default": "x"}, "$ENV://SECRET", "x", False),
        ({"Default": "x"}, "{vault://env/secret}", "x", False),
    ],
    ids=repr,
)
def test_metadata_supplies_a_value(node, reference, value, expected, usable):
    register(node, "a", 9, {"route-x": "/x", "key": "1"}, ID="older")
    register(node, "a", 9, {"route-x": "/x", **({"key": value} if value else {})}, ID="newer")
    write(node, plugins(p={"list": [{"FromMeta": "key", **reference}]}))
    response = node.request("GET", f"{RENDER}apisix-json")
    [result] = response.json()["routes"][0]["plugins"]["p"]["list"]
    assert (type(result), result) == (type(expected), expected)
    assert response.headers.get("X-Route-Lossy") == (None if usable else "meta=a/key")


@pytest.mark.parametrize(
    "change",
    [
        lambda node: write(node, plugins(p={"n": 2})),
        lambda node: node.delete(POLICY),
        lambda node: register(node, "a", 9, {"route-x": "/x", "n": "3"}),
    ],
    ids=["written", "deleted", "metadata"],
)
def test_change_wakes_a_blocking_query(node, change):
    register(node, "a", 9, {"route-x": "/x"})
    write(node, plugins(p={"n": {"FromMeta": "n", "Default": 1}}))
    before = node.request("GET", f"{RENDER}apisix-json")
    path = f"{RENDER}apisix-json?wait=10m&index={before.headers['X-Consul-Index']}"
    with concurrent.futures.ThreadPoolExecutor() as pool:
        waiting = pool.submit(node.request, "GET", path)
        change(node)
        assert waiting.result().text != before.text


@pytest.mark.parametrize(
    ("rule", "error"),
    [
        ({"Servce": "a", "Kong": {}}, 'unknown field "Servce"; did you mean "Service"?'),
        ({"apisix": {}}, 'write "apisix" as "APISIX"'),
        ({"Service": "a"}, "has no settings"),
        ({"Service": "", "Kong": {}}, "Rules[0].Service must be a non-empty string"),
        ({"Service": "*", "Kong": {}}, "omit Service"),
        ({"Path": "/a/*", "Kong": {}}, "Rules[0].Path must be a path prefix"),
        ({"Auth": "yes", "Kong": {}}, "none, optional or required"),
        ({"APISIX": {"Service": {}}}, "Rules[0].APISIX: unknown field"),
        ({"APISIX": {"Upstream": {"nodes": []}}}, 'remove "nodes"'),
        ({"Kong": {"Plugins": [{"name": "cors"}]}}, "Rules[0].Kong.Plugins must be an object"),
        (plugins(cors=True), "Plugins.cors must be an object"),
        (plugins(p={"n": {"FromMeta": "n"}}), "needs a Default"),
        (plugins(p={"n": {"FromMeta": "n", "Default": 5, "Max": 4}}), "ascending order"),
        (plugins(p={"n": "x" * 70000}), "exceed 65536 bytes"),
        (plugins(p=json.loads('{"a":' * 20 + "1" + "}" * 20)), "nested more than 16 levels"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_invalid_policy_is_rejected_with_its_position(node, rule, error):
    response = node.request("PUT", POLICY, {"Rules": [rule]})
    assert response.status == 400
    assert error in response.text
    assert node.request("GET", POLICY).status == 404


def test_invalid_key_stops_only_the_formats_that_use_the_policy(node):
    register(node, "a", 9, {"route-x": "/x"})
    write(node)
    assert node.get("/v1/routes/errors") == []
    node.put("/v1/kv/routes/_policy", "{")
    response = node.request("GET", f"{RENDER}kong")
    assert (response.status, "invalid JSON in line 1" in response.text) == (500, True)
    assert node.request("GET", f"{RENDER}nginx").status == 200
    assert [error["Where"] for error in node.get("/v1/routes/errors")] == ["routes/_policy"]


def test_gateway_token_gets_the_settings_but_cannot_change_them(node):
    register(node, "a", 9, {"route-x": "/x"})
    write(node, plugins(cors={}))
    token = node.put("/v1/acl/token", {"ServiceIdentities": [{"ServiceName": "edge"}]})["SecretID"]
    assert apisix(node, token=token)["a.x"]["plugins"] == {"cors": {}}
    for method in ("GET", "PUT", "DELETE"):
        assert node.request(method, POLICY, token=token).status == 403


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_commands_write_read_and_delete_a_file(node, tmp_path, encoding):
    policy = {"Rules": [{"Description": "é", **plugins(cors={})}]}
    text = json.dumps(policy, indent=2, ensure_ascii=False).replace("\n", "\r\n")
    (tmp_path / "policy.json").write_bytes(text.encode(encoding))
    node.output("routes", "policy", "write", str(tmp_path / "policy.json"))
    assert json.loads(node.output("routes", "policy", "read")) == policy
    assert node.output("routes", "policy", "delete") == "Deleted the gateway policy.\n"
    again = node.cli("routes", "policy", "delete")
    assert (again.returncode, again.stdout) == (0, b"") and b"no gateway policy" in again.stderr
    assert "No gateway policy is set" in node.output("routes", "policy", "read", status=1)


def test_emoji_are_valid_yaml(node):
    """JSON escapes them as two surrogates, which makes libyaml reject the whole file."""
    text = "\U0001f600\U0010ffff \\ud83d \\\U0001f600 \u00e9"
    pinned = {"apisix": {"pinned": {"body": f"{text}\ud800 \udc00"}}}
    node.put("/v1/routes/service/a/x", {"Path": "/x", "Plugins": pinned})
    write(node, plugins(policy={"body": text}))
    document = node.request("GET", f"{RENDER}apisix-yaml").text
    [route, guard] = yaml.load(document, yaml.CSafeLoader)["routes"]
    assert (guard["id"], guard["upstream"]["nodes"]) == ("a.x..", [])
    assert route["plugins"]["policy"] == {"body": text}
    assert route["plugins"]["pinned"] == {"body": f"{text}\ufffd \ufffd"}


def test_unusable_metadata_is_reported_once(node):
    register(node, "a", 9, {"route-x": "/x label.k=v", "route-y": "/y", "key": "text"})
    first_rule = plugins(p={"n": {"FromMeta": "key", "Default": 1}})
    write(node, first_rule, {"Label": "k:v", **plugins(q={})})
    assert node.request("GET", f"{RENDER}apisix-json").headers["X-Route-Lossy"] == "meta=a/key"
