"""Generated configurations match the gateways' schemas and the snippets in the guides."""

import json
import re

import pytest

from tests.interop.gateways.gateway import snippet
from tests.interop.gateways.table import SERVICES
from tests.support.ports import free_ports
from tests.system.routes import schemas
from tests.system.routes.sample_services import curl_body, register, register_samples

RENDER = "/v1/routes/render"
FORMATS = [
    "apisix-json",
    "apisix-yaml",
    "caddy",
    "envoy",
    "haproxy",
    "kong",
    "kong-expressions",
    "nginx",
    "openapi",
    "prometheus-sd",
    "traefik",
]


@pytest.fixture(scope="module")
def node(module_server):
    server = module_server()
    register_samples(server, lambda _: free_ports(1)[0])
    return server


def render(server, target):
    """Return a configuration, which must be deterministic, and the header X-Route-Lossy."""
    first, second = (server.request("GET", f"{RENDER}/{target}") for _ in range(2))
    assert first.status == 200, first.text
    assert (first.body, first.headers["ETag"]) == (second.body, second.headers["ETag"])
    assert first.headers["ETag"]
    return first.text, first.headers.get("X-Route-Lossy", "")


def render_json(server, target):
    return json.loads(render(server, target)[0])


def parse_yaml(text):
    return pytest.importorskip("yaml").safe_load(text)


def assert_valid(document, schema):
    jsonschema = pytest.importorskip("jsonschema")
    errors = jsonschema.Draft7Validator(schema).iter_errors(document)
    error = jsonschema.exceptions.best_match(errors)
    assert error is None, f"{list(error.absolute_path)}: {error.message}"


# The schema of each target, and the features that X-Route-Lossy reports for it.
TARGETS = {
    "apisix-json?endpoints=discovery": (schemas.APISIX, {"auth", "address"}),
    "apisix-json?endpoints=inline": (schemas.APISIX, {"auth", "address"}),
    "apisix-yaml?endpoints=discovery": (schemas.APISIX, {"auth", "address"}),
    "apisix-yaml?endpoints=inline": (schemas.APISIX, {"auth", "address"}),
    "kong?endpoints=discovery": (schemas.KONG, {"auth", "address"}),
    "kong?endpoints=inline": (schemas.KONG, {"auth", "address"}),
    "traefik?endpoints=discovery": (schemas.TRAEFIK, {"auth", "name", "timeout", "weight"}),
    "traefik?endpoints=inline": (schemas.TRAEFIK, {"auth", "address"}),
    "openapi": (schemas.OPENAPI, {"regex", "hosts"}),
}


@pytest.mark.parametrize("target", TARGETS)
def test_configuration_matches_its_schema(node, target):
    schema, lossy = TARGETS[target]
    text, reported = render(node, target)
    assert_valid(parse_yaml(text) if "yaml" in target else json.loads(text), schema)
    assert set(reported.split(", ")) == lossy


def test_apisix_yaml_equals_apisix_json(node):
    text, _ = render(node, "apisix-yaml")
    assert text.endswith("\n#END\n")
    assert parse_yaml(text) == render_json(node, "apisix-json")


@pytest.mark.parametrize(
    ("target", "plugin"),
    [
        ("apisix-json", '"key-auth":{}'),
        ("kong", '"name":"key-auth"'),
        ("traefik", '"middlewares":["rollcall-headers","key-auth"'),
    ],
    ids=["apisix", "kong", "traefik"],
)
def test_auth_by_adds_a_plugin_to_protected_routes(node, target, plugin):
    text, lossy = render(node, f"{target}?auth_by=key-auth")
    assert plugin in re.sub(r"\s", "", text)
    assert "auth" not in lossy


def test_protected_routes_are_denied_without_auth_by(node):
    routes = render_json(node, "apisix-json")["routes"]
    protected = [r["id"] for r in routes if r.get("labels", {}).get("rollcall_auth") == "required"]
    assert protected
    assert protected == [r["id"] for r in routes if "fault-injection" in r.get("plugins", {})]
    # Each protected route is followed by a fallback route without backends.
    fallbacks = [route for route in routes if route["id"].endswith("..")]
    assert [route["id"] for route in fallbacks] == [f"{name}.." for name in protected]
    assert all(route["upstream"]["nodes"] == [] for route in fallbacks)
    for target in ("kong", "kong-expressions"):
        terminated = {
            route["name"]
            for service in render_json(node, target)["services"]
            for route in service["routes"]
            if [plugin["name"] for plugin in route["plugins"]] == ["request-termination"]
        }
        # APISIX decodes a slash, so a parameter has one more derived rule there than in Kong.
        assert len(set(protected) - terminated) <= 1, target
        assert {name for name in protected if ".-" not in name} <= terminated, target


def test_each_traefik_router_of_a_catalog_service_has_a_guard(node):
    """Traefik drops such a router while the service has no healthy instance."""
    http = render_json(node, "traefik?endpoints=discovery&auth_by=staff@file")["http"]
    routers = {router["priority"]: router for router in http["routers"].values()}
    discovered = [r for r in routers.values() if r["service"].endswith("@consulcatalog")]
    assert discovered
    for router in discovered:
        guard = routers[router["priority"] - 1]
        assert guard["rule"] == router["rule"].partition(" && !HeaderRegexp(`Authorization`")[0]
        assert http["services"][guard["service"]] == {"loadBalancer": {"servers": []}}
        assert set(guard["middlewares"]) <= set(http["middlewares"])


def test_open_kong_route_does_not_match_encoded_forms_of_a_protected_path(node):
    """Kong leaves %2F in a path, and the service decodes it to a slash."""
    register(node, "mixed", 1, {"route-open": "/*", "route-staff": "/staff/a:b auth=required"})
    try:
        services = render_json(node, "kong-expressions?auth_by=key-auth")["services"]
    finally:
        node.put("/v1/agent/service/deregister/mixed")
    route = next(r for service in services for r in service["routes"] if r["name"] == "mixed.open")
    pattern = re.compile(re.search('r#"(.*)"#', route["expression"])[1])
    assert all(map(pattern.fullmatch, ("/x", "/a%40b", "/100%25", "/staff/x")))
    assert not any(map(pattern.fullmatch, ("/staff%2Fa:b", "/staff/a%3Ab", "/x%2F")))


def test_documented_request_adds_apisix_plugins_to_a_route(node):
    command = snippet("apisix", "curl")
    path, body = re.search(r"8500(\S+)", command)[1], curl_body(command)
    assert node.put(path, body) is True
    try:
        routes = render_json(node, "apisix-json")["routes"]
    finally:
        node.delete(path)
    plugins = [route["plugins"] for route in routes if route["id"] == "orders.orders"]
    assert plugins == [json.loads(body)["Plugins"]["apisix"]]


def test_envoy_aggregates_match_their_schema(server):
    node = server()
    addresses = ["a.example", "b1.example.", "10.0.0.1", "::1"]
    for n, address in enumerate(addresses):
        body = {"Name": f"s{n}", "Address": address, "Port": 1, "Meta": {"route-x": f"/s{n}"}}
        node.put("/v1/agent/service/register", body)
    document = node.call("POST", "/v3/discovery:clusters", {"node": {"id": "x"}})
    assert_valid(document, schemas.discovery("clusters"))
    aggregates = [each["name"] for each in document["resources"] if "cluster_type" in each]
    assert sorted(aggregates) == ["s0@rollcall", "s1@rollcall"]


@pytest.mark.parametrize("kind", schemas.ENVOY)
def test_envoy_resources_match_their_schema(node, kind):
    path = f"/v3/discovery:{kind}"
    document = node.call("POST", path, {"node": {"id": "x"}})
    assert_valid(document, schemas.discovery(kind))
    assert document["resources"]
    unchanged = node.request("POST", path, {"version_info": document["version_info"]})
    assert (unchanged.status, unchanged.body) == (304, b"")


def test_documented_envoy_and_traefik_configurations_are_valid(node):
    envoy = parse_yaml(snippet("envoy", "# envoy.yaml"))
    for key in ("lds_config", "cds_config"):
        assert_valid(envoy["dynamic_resources"][key], schemas.SOURCE)
    assert envoy["static_resources"]["clusters"][0]["name"] == "rollcall"
    traefik = parse_yaml(snippet("traefik", "# traefik.yml\nentryPoints"))
    path = traefik["providers"]["http"]["endpoint"].split("8500")[1]
    assert node.request("GET", path).status == 200


@pytest.fixture(scope="module")
def table_node(module_server):
    """A server with the services of the gateways' routing table."""
    server = module_server()
    for port, instance in enumerate(SERVICES, 1):
        meta = {f"route-{name}": line for name, line in instance.routes.items()}
        register(server, instance.service, port, meta, **{"ID": instance.id, **instance.more})
    return server


@pytest.mark.parametrize("name", FORMATS)
def test_posting_the_current_routes_renders_the_same_configuration(table_node, name):
    by_service = {}
    for route in table_node.get("/v1/routes"):
        by_service.setdefault(route["Service"], []).append(route)
    body = [{"Service": service, "Routes": routes} for service, routes in by_service.items()]
    assert len(body) > 20
    current = table_node.request("GET", f"{RENDER}/{name}")
    posted = table_node.request("POST", f"{RENDER}/{name}", body)
    assert (posted.status, posted.text) == (current.status, current.text)
    assert posted.headers["X-Route-Lossy"] == current.headers["X-Route-Lossy"]
    assert table_node.request("POST", f"{RENDER}/{name}", []).text == current.text


@pytest.mark.parametrize(
    "routes",
    [
        *(None, {}, 1, [1], ["/x"], [[]], [None], [{}]),
        [{"ID": "x"}],
        [{"ID": 7, "Path": "x"}],
        [{"ID": "a b", "Path": "/x"}],
        [{"ID": "x", "Path": "/x; deny"}],
    ],
    ids=json.dumps,
)
def test_posting_malformed_routes_is_rejected(table_node, routes):
    body = [{"Service": "orders", "Routes": routes}]
    assert table_node.request("POST", f"{RENDER}/nginx", body).status == 400
