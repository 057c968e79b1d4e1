"""Envoy, Traefik, APISIX and Kong pass a route's scopes to their authentication, or deny it."""

import pytest

from tests.system.routes.sample_services import register

HEADER = "X-Rollcall-Scopes"
SCOPES = "orders.read orders:write"
ROUTES = {
    "route-open": "/open",
    "route-private": "/private auth=required",
    "route-scoped": "/scoped auth=required scopes=orders.read,orders:write",
}


@pytest.fixture
def node(server):
    started = server()
    register(started, "shop", 9001, ROUTES)
    return started


def render(node, target):
    """Return a configuration, and the values of X-Route-Lossy."""
    response = node.request("GET", f"/v1/routes/render/{target}")
    assert response.status == 200, response.text
    return response.json(), response.headers.get("X-Route-Lossy", "").split(", ")


def apisix_routes(node, query):
    config, lossy = render(node, f"apisix-json?{query}")
    return {route["id"]: route for route in config["routes"]}, lossy


def set_apisix_plugin(node, name, config):
    rule = {"Auth": "required", "APISIX": {"Plugins": {name: config}}}
    node.put("/v1/routes/policy", {"Rules": [rule]})


def envoy_route_table(node, name, **parameters):
    """Return a route table, and its named routes."""
    metadata = {"rollcall": {"auth_by": "authentication", **parameters}}
    body = {"resource_names": [name], "node": {"metadata": metadata}}
    [table] = node.call("POST", "/v3/discovery:routes", body)["resources"]
    return table, {route.get("name"): route for route in table["virtual_hosts"][0]["routes"]}


def test_apisix_forward_auth_sends_the_scopes_in_place_of_a_configured_value(node):
    config = {"uri": "http://auth.test", "extra_headers": {HEADER.lower(): "x", "X-Other": "y"}}
    set_apisix_plugin(node, "forward-auth", config)
    routes, lossy = apisix_routes(node, "auth_by=forward-auth")
    expected = {**config, "extra_headers": {HEADER: SCOPES, "X-Other": "y"}}
    assert routes["shop.scoped"]["plugins"] == {"forward-auth": expected}
    assert "extra_headers" in routes["shop.scoped"]["filter_func"]
    assert routes["shop.private"]["plugins"] == {"forward-auth": config}
    assert "scopes" not in lossy


@pytest.mark.parametrize("setting", [{}, {"bearer_only": True}, {"bearer_only": False}], ids=str)
def test_apisix_openid_connect_requires_the_scopes(node, setting):
    config = {"client_id": "edge", "required_scopes": ["api"], **setting}
    set_apisix_plugin(node, "openid-connect", config)
    routes, _ = apisix_routes(node, "auth_by=openid-connect")
    expected = {"bearer_only": True, **config, "required_scopes": ["api", *SCOPES.split()]}
    assert routes["shop.scoped"]["plugins"] == {"openid-connect": expected}
    # Earlier versions do not check the scopes of a session.
    assert ("< 3018" in routes["shop.scoped"]["filter_func"]) != expected["bearer_only"]


@pytest.mark.parametrize("config", [{}, {"extra_headers": 1}, [1], None], ids=str)
def test_pinned_apisix_plugin_cannot_remove_the_scopes(node, config):
    route = {"Path": "/pinned", "Auth": "required", "Scopes": ["a"]}
    plugins = {"apisix": {"forward-auth": config}}
    node.put("/v1/routes/service/shop/pinned", {**route, "Plugins": plugins})
    routes, _ = apisix_routes(node, "auth_by=forward-auth")
    assert routes["shop.pinned"]["plugins"] == {"forward-auth": {"extra_headers": {HEADER: "a"}}}


@pytest.mark.parametrize(("mode", "plugin"), [("deny", "fault-injection"), ("serve", "key-auth")])
def test_apisix_reports_scopes_that_its_plugin_cannot_check(node, mode, plugin):
    routes, lossy = apisix_routes(node, f"auth_by=key-auth&unprotected={mode}")
    assert list(routes["shop.scoped"]["plugins"]) == [plugin]
    assert list(routes["shop.private"]["plugins"]) == ["key-auth"]
    assert "scopes" in lossy


@pytest.mark.parametrize("name", ["kong", "kong-expressions"])
def test_kong_denies_a_route_with_scopes(node, name):
    config, lossy = render(node, f"{name}?auth_by=key-auth")
    routes = config["services"][0]["routes"]
    plugins = {route["name"]: [p["name"] for p in route["plugins"]] for route in routes}
    assert plugins["shop.scoped"] == ["request-termination"]
    assert plugins["shop.private"] == ["key-auth"]
    assert "scopes" in lossy


def test_traefik_replaces_the_reserved_headers_before_it_authenticates(node):
    http = render(node, "traefik?auth_by=staff@file")[0]["http"]
    router = http["routers"]["shop.scoped"]
    *before, auth, _ = router["middlewares"]
    removed, added = (http["middlewares"][m]["headers"]["customRequestHeaders"] for m in before)
    assert auth == "staff@file"
    assert removed[HEADER] == removed["Remote-User"] == removed["Remote_User"] == ""
    assert added == {HEADER: SCOPES}
    assert http["routers"]["shop.open"]["middlewares"][0] == before[0]
    assert "!HeaderRegexp(`Authorization`" in router["rule"]
    assert "Authorization" not in http["routers"]["shop.scoped+closed"]["rule"]


def test_envoy_serves_scopes_only_to_the_listener_that_sends_them(node):
    _, routes = envoy_route_table(node, "rollcall")
    mutations = routes["shop.scoped"]["typed_per_filter_config"]["rollcall.scopes"]["mutations"]
    assert mutations["request_mutations"][0]["append"]["header"] == {"key": HEADER, "value": SCOPES}
    table, routes = envoy_route_table(node, "public")
    assert routes["shop.scoped"]["direct_response"] == {"status": 403}
    assert "route" in routes["shop.private"]
    assert {HEADER, "Remote-User", "X-Real-Ip", "Forwarded"} <= set(table["internal_only_headers"])


def test_proxy_in_front_can_set_the_user_but_not_the_scopes(node):
    http = render(node, "traefik?unprotected=serve")[0]["http"]
    table, _ = envoy_route_table(node, "rollcall", unprotected="serve")
    in_traefik = http["middlewares"]["rollcall-headers"]["headers"]["customRequestHeaders"]
    for removed in (in_traefik, table["internal_only_headers"]):
        assert HEADER in removed
        assert "Remote-User" not in removed
