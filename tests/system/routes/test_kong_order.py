"""Kong's traditional router gets the variants of a route that keep the order of the routes."""

from tests.system.routes.sample_services import register

ADMIN = "/admin/* host=staff.a.test auth=required"
# A protected route, a later route of its service, and whether a host's spelling leads to that one.
SPELLINGS = [
    (ADMIN, "/*", True),
    (ADMIN, "/* host=*.a.test", True),
    ("/admin/* host=*.staff.a.test auth=required", "/* host=*.a.test", True),
    ("/admin/* host=staff.a.test roles=staff", "/* auth=required", True),
    (ADMIN, "/* host=staff.a.test", False),
    (ADMIN, "/* host=*.b.test", False),
    (ADMIN, "/shop/*", False),
    (ADMIN, "/* auth=required", False),
    ("POST " + ADMIN, "GET /*", False),
    ("/admin/* host=*.a.test auth=required", "/* host=*.a.test", False),
    ("/admin/* auth=required", "/*", False),
]


def denied_routes(node, name="kong"):
    """Return the open routes that X-Route-Lossy names. Each copy of them must return 403."""
    response = node.request("GET", f"/v1/routes/render/{name}?auth_by=key-auth")
    items = response.headers.get("X-Route-Lossy", "").split(", ")
    denied = [item.removeprefix("denied=") for item in items if item.startswith("denied=")]
    routes = [route for service in response.json()["services"] for route in service["routes"]]
    for route in routes:
        if route["name"].partition("..")[0] == "web.later":
            assert ("request-termination" in str(route["plugins"])) == ("web/later" in denied)
    return denied


def test_no_spelling_of_a_host_bypasses_a_protected_route(server):
    node = server()
    register(node, "other", 9002, {"route-a": "~/.* prio=-1"})
    for protected, later, is_reached in SPELLINGS:
        register(node, "web", 9001, {"route-first": protected, "route-later": later})
        assert denied_routes(node) == ["web/later"] * is_reached, (protected, later)
        assert denied_routes(node, "kong-expressions") == []


def test_no_spelling_reaches_a_protected_instance_through_a_shared_route(server):
    node = server(config={"route_imports": True})
    register(node, "a", 9001, {}, Tags=["urlprefix-/"])
    register(node, "b", 9002, {}, Tags=["urlprefix-/", "urlprefix-b.test/admin/ auth=staff"])
    assert "a" in [route.partition("/")[0] for route in denied_routes(node)]


def test_a_route_without_valid_hosts_does_not_disable_variants(server):
    node = server()
    routes = {
        "omitted": {"Path": "/x", "Hosts": ["1.2"], "Priority": 2},  # Kong rejects this host
        "first": {"Path": "/a/*", "Priority": 1},
        "later": {"Path": "/a/b", "Hosts": ["a.example"]},
    }
    for name, route in routes.items():
        node.put(f"/v1/routes/service/web/{name}", route)
    response = node.request("GET", "/v1/routes/render/kong")
    assert response.headers["X-Route-Lossy"] == "hosts"
    written = [(r["name"], r.get("hosts")) for r in response.json()["services"][0]["routes"]]
    assert ("web.first..1", ["a.example"]) in written
