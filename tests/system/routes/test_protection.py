"""A restriction that cannot be applied closes its path, and other spellings stay protected."""

import random
import urllib.parse

import pytest

from tests.system.routes.import_cases import router, service
from tests.system.routes.protected_cases import random_cases, register_case
from tests.system.routes.sample_services import register
from tests.system.routes.watcher import deregister_all


@pytest.fixture(scope="module")
def importing(module_server):
    return module_server(config={"route_imports": True})


@pytest.fixture
def node(importing):
    yield importing
    deregister_all(importing)
    importing.call("DELETE", "/v1/kv/routes/?recurse")


def match(node, path, method="GET", host="a.test"):
    query = urllib.parse.urlencode({"path": path, "method": method, "host": host})
    return node.get(f"/v1/routes/match?{query}")


def access(node, path, **request):
    """Return "closed", or the service and what a client needs for it."""
    route = match(node, path, **request)["Route"]
    if route is None or "Closed" in route:
        return route and "closed"
    needs = ["login"] * (route["Auth"] == "required") + route["Scopes"]
    return " ".join([route["Service"], *needs])


def publish(node, name, *lines, **fields):
    meta = {f"route-r{letter}": line for letter, line in zip("abcdef", lines, strict=False)}
    return register(node, name, 9, meta, **fields)


def test_no_anonymous_request_reaches_a_protected_path(node, seed):
    rng = random.Random(seed)
    for _ in range(6):
        cases = random_cases(rng, 50)
        for case in cases:
            register_case(node, case, 9)
        publish(node, "neighbour", "/* host=neighbour.test")
        for case in cases:
            for method, path in case.requests():
                assert access(node, path, method=method, host=case.host) != case.name, (case, path)
            assert access(node, case.path, host="neighbour.test") == "neighbour", case
        deregister_all(node)


# The rejected route, and the paths that it closes. The others stay with "shop" or "site".
PATHS = ("/shop/admin/x", "/shop/admin/login", "/shop/cart", "/shop/pay/x", "/about")
CLOSURES = [
    ("/shop/admin/* auth=required timout=3s", {"/shop/admin/x"}),
    ("/shop/admin/* auht=required", {"/shop/admin/x"}),
    ("/shop/admin/* allow=10.0.0.0/8", {"/shop/admin/x"}),
    ("/about auth=required timout=3s", {"/about"}),
    ("/shop/admin/** auth=required", {"/shop/admin/x"}),
    ("shop/admin/* auth=required", {"/shop/admin/x"}),
    ("/shop/admin/* auth=required prio=high", {"/shop/admin/x", "/shop/admin/login"}),
    ("~/(shop|about)+ auth=required prio=9", {"/shop/admin/x", "/shop/admin/login", "/shop/cart"}),
    ('{"auth": true', {"/shop/admin/x", "/shop/cart"}),
    ("/shop/admin/* timout=3s", set()),
    ("auth-team", set()),
    ("owned by auth", set()),
    ("/shop/admin/authors/**; /shop/** auth=none", set()),
    ('{"path": "/shop/admin/*", "auth": "none"', set()),
    ("/shop/admin/* auth=none colour=blue", set()),
    ("/shop/admin/* auth=required timout=3s enabled=false", set()),
    ("/shop/admin/* auth=required timout=3s host=b.test", set()),
    ("POST /shop/admin/* auth=required timout=3s", set()),
]


@pytest.mark.parametrize(("line", "closed"), CLOSURES, ids=[line for line, _ in CLOSURES])
def test_rejected_route_closes_as_little_as_is_safe(node, line, closed):
    publish(node, "site", "/*", "/shop/pay/*")
    assert publish(node, "shop", "/shop/*", "/shop/admin/login", line) != ""
    assert {path for path in PATHS if access(node, path) == "closed"} == closed


def test_closed_route_is_reported_and_opens_when_it_is_corrected(node):
    publish(node, "shop", "/shop/*", "/shop/admin/* auth=required timout=3s")
    errors = {error["Where"]: error["Error"] for error in node.get("/v1/routes/errors")}
    assert "deny requests for /shop/admin/*" in errors["route rb.closed"]
    assert match(node, "/shop/admin/x")["Instances"] == []
    assert "closed" in node.output("routes", "list")
    assert "route is closed" in node.output("routes", "match", "/shop/admin/x")
    for parameter in ("auth_by=members", "unprotected=serve"):
        response = node.request("GET", f"/v1/routes/render/haproxy?{parameter}")
        assert "closed=shop/rb" in response.headers["X-Route-Lossy"]
        assert "use_backend rollcall-denied" in response.text
    assert "/shop/admin" not in node.request("GET", "/v1/routes/render/openapi").text
    publish(node, "shop", "/shop/*", "/shop/admin/* auth=required timeout=3s")
    assert access(node, "/shop/admin/x") == "shop login"
    assert node.get("/v1/routes/errors") == []


def test_misspelled_version_leaves_a_valid_protected_route_working(node):
    publish(node, "shop", "/shop/*", "/shop/admin/* auth=required", ID="old")
    publish(node, "shop", "/shop/*", "/shop/admin/* auth=required timout=3s", ID="new")
    assert access(node, "/shop/admin/x") == "shop login"
    node.put("/v1/agent/service/deregister/old")
    assert access(node, "/shop/admin/x") == "closed"


def test_misspelled_restriction_closes_the_open_route_of_an_older_instance(node):
    publish(node, "shop", "/admin/*", ID="old")
    publish(node, "shop", "/admin/* auth=requierd", ID="new")
    assert access(node, "/admin/x") == "closed"


def test_protection_lasts_while_an_instance_publishes_it(node):
    publish(node, "shop", "/*", "/keys auth=required", "/admin/* auth=required", ID="a")
    publish(node, "shop", "/*", "/keys", "/manage/* auth=required", ID="b")
    assert {access(node, path) for path in ("/keys", "/admin/x", "/manage/x")} == {"shop login"}
    assert node.get("/v1/routes/errors") == []
    node.put("/v1/agent/service/deregister/a")
    assert {access(node, path) for path in ("/keys", "/admin/x")} == {"shop"}


# A weaker route, a stricter one, and what GET and POST for /admin/x need beside both.
TIES = [
    ("GET /admin/*", "/admin/* auth=required", "shop login", "shop login"),
    ("/admin/*", "GET /admin/* auth=required", "shop login", "shop"),
    ("/admin/{id}", "GET /admin/{name} auth=required", "shop login", "shop"),
    ("/admin/x auth=required", "GET /admin/x scopes=root", "shop login root", "shop login"),
    ("/admin/* host=a.test,b.test", "GET /admin/* host=a.test auth=required", "shop login", "shop"),
    ("/admin/* host=a.test", "GET /admin/* host=a.test,*.org auth=required", "shop login", "shop"),
    # These are no ties.
    ("GET /admin/* prio=1", "/admin/* auth=required", "shop", "shop login"),
    ("GET /admin/* host=a.test", "/admin/* host=*.test auth=required", "shop", "shop login"),
]


@pytest.mark.parametrize("ids", ["ab", "ba"])
@pytest.mark.parametrize(("weaker", "stricter", "get", "post"), TIES)
def test_stricter_route_wins_a_tie(node, ids, weaker, stricter, get, post):
    register(node, "shop", 9, {f"route-{ids[0]}": weaker, f"route-{ids[1]}": stricter})
    results = [access(node, "/admin/x", method=method) for method in ("GET", "HEAD", "POST")]
    assert (results[0], results[2]) == (get, post)
    assert results[1] == get or get == "shop"


@pytest.mark.parametrize(
    ("lines", "scopes"),
    [
        (["POST /o/* scopes=admin", "/o/* scopes=read,write"], "admin"),
        (["/o/* scopes=read,write", "POST /o/* scopes=admin"], "read write"),
        (["/o/*", "POST /o/* scopes=admin", "/o/* scopes=read,write"], "admin"),
        (["POST /o/* scopes=read", "/p/* scopes=admin", "/o/* scopes=read,write"], "read write"),
        (["POST /o/* scopes=read", "PUT /o/* scopes=admin", "/o/* scopes=read,write"], "read"),
    ],
)
def test_tie_removes_no_scope(node, lines, scopes):
    publish(node, "shop", *lines)
    assert access(node, "/o/x", method="POST") == f"shop login {scopes}"


def test_tie_removes_no_restricting_plugin(node):
    publish(node, "shop", "/other", "/admin/* auth=required")
    plugins = {"apisix": {"ip-restriction": {"whitelist": ["10.0.0.0/8"]}}}
    route = {"Path": "/admin/*", "Methods": ["POST"], "Plugins": plugins}
    node.put("/v1/routes/service/shop/a", route)
    assert match(node, "/admin/x", method="POST")["Route"]["ID"] == "a"
    assert node.get("/v1/routes/conflicts")[0]["Serves"]["ID"] == "a"


@pytest.mark.parametrize(
    ("published", "pinned", "winner"),
    [
        ("none", "none", "pinned"),
        ("required", "required", "pinned"),
        ("required", "none", "published"),
    ],
)
@pytest.mark.parametrize("pinned_id", ["a", "z"])
def test_tie_removes_no_custom_plugin(node, published, pinned, winner, pinned_id):
    register(node, "shop", 9, {"route-m": f"/admin/* auth={published}"})
    route = {"Path": "/admin/*", "Auth": pinned, "Plugins": {"apisix": {"staff-only": {}}}}
    node.put(f"/v1/routes/service/shop/{pinned_id}", route)
    assert match(node, "/admin/x")["Route"]["ID"] == {"pinned": pinned_id, "published": "m"}[winner]


def test_tie_between_services_stays_a_conflict(node):
    publish(node, "shop", "GET /admin/*", "/admin/* auth=required")
    assert node.get("/v1/routes/conflicts") == []
    publish(node, "blog", "GET /admin/*")
    assert access(node, "/admin/x") == "shop login"
    assert node.get("/v1/routes/conflicts")[0]["Hidden"][0]["Service"] == "blog"


def test_previous_version_of_a_route_neither_weakens_nor_disturbs_the_current_one(node):
    publish(node, "shop", "/*", "/a/users auth=required", "/b/users auth=required", ID="a")
    publish(node, "shop", "/*", "/a/* scopes=admin", "/b/* prio=1", ID="b")
    publish(node, "shop", "/*", "/c auth=required", ID="never-passed", Check={"TTL": "1h"})
    results = [access(node, path) for path in ("/a/users", "/b/users", "/c")]
    assert results == ["shop login admin", "shop login", "shop"]


def test_closed_route_does_not_wait_if_no_valid_version_remains(node):
    publish(node, "shop", "/shop/*", ID="a")
    publish(node, "shop", "/shop/*", "/shop/admin/* auth=required", ID="b")
    publish(node, "shop", "/shop/*", "/shop/admin/* auht=required", ID="b", Check={"TTL": "1h"})
    assert access(node, "/shop/admin/x") == "closed"


def test_encoded_slash_in_a_parameter_passes_no_other_route(node):
    publish(node, "api", "/*", "/{a}/{b} auth=required", "/admin/v1/x/* scopes=admin")
    publish(node, "files", "/files/v1/*")
    results = [access(node, path) for path in ("/a/b%2Fc", "/admin/v1/x/y%2Fz", "/files/v1/a%2Fb")]
    assert results == ["api login", "api login admin", "files"]


def test_pinned_route_replaces_a_closed_route_and_can_be_closed(node):
    publish(node, "shop", "/shop/*", "/shop/admin/* roles=admin")
    node.put("/v1/routes/service/shop/fix", "/shop/admin/* scopes=admin")
    assert access(node, "/shop/admin/x") == "shop login admin"
    node.put("/v1/kv/routes/shop/other", "/shop/keys auth=required timout=3s")
    assert access(node, "/shop/keys") == "closed"


def test_held_configuration_keeps_closed_and_imported_routes(node):
    publish(node, "shop", "/*", "/a/* auht=required", "/b/** auth=required")
    publish(node, "shop", ID="canary", Tags=["urlprefix-canary.test/", "urlprefix-/c/d"])
    held = [{"Service": "shop", "Routes": node.get("/v1/routes/service/shop")}]
    path = "/v1/routes/render/caddy"
    assert node.call("POST", path, held) == node.get(path)


def test_closed_import_needs_the_setting(server):
    plain = server()
    publish(plain, "shop", "/*", Tags=["urlprefix-/admin allow=ip:10.0.0.0/8"])
    assert access(plain, "/admin") == "shop"


def test_misspelled_restriction_in_the_key_routes_closes_its_path(server):
    plain = server()
    register(plain, "shop", 9, {"route-all": "/*", "routes": "/admin/* auth=requierd"})
    assert access(plain, "/admin/x") == "closed"


def test_routes_beyond_the_limit_close_the_open_routes(node):
    lines = [f"/shop/{number} id=z{number} auth=required" for number in range(1001)]
    publish(node, "shop", "/shop/*", Routes=lines)
    assert {access(node, f"/shop/{number}") for number in (0, 999, 1000)} == {
        "shop login",
        "closed",
    }


SPELLINGS = [
    ("GET", "/api/Admin/users", "api login"),
    ("GET", "/api/admin", "api login"),
    ("GET", "/api/administrators", "api"),
    ("GET", "/api/admin/login", "api"),
    ("GET", "/api/admin;a=b/users", "api login"),
    ("GET", "/api/docs/a%2Fb/share", "api login"),
    ("GET", "/api/docs/a/b/share", "api"),
    ("GET", "/api/keys/", "api login keys.read"),
    ("HEAD", "/api/KEYS", "api login keys.read"),
    ("POST", "/api/keys", "api"),
    ("HEAD", "/api/files", "api"),
    ("GET", "/api/Admin/ROOT/x", "api login root"),
    ("GET", "/API/admin/users", "site"),
    ("GET", "/orders", "site"),
]


@pytest.mark.parametrize(("method", "path", "expected"), SPELLINGS)
def test_protection_covers_other_spellings_of_the_same_service(node, method, path, expected):
    publish(node, "site", "/*")
    publish(node, "orders", "/orders/* auth=required")
    publish(
        node,
        "api",
        "/api/*; /api/admin/login",
        "/api/admin/* auth=required; /api/admin/root/* scopes=root",
        "GET /api/keys scopes=keys.read auth=none",
        "GET /api/files auth=required; HEAD /api/files",
        "/api/docs/{id}/share auth=required",
    )
    assert access(node, path, method=method) == expected


def test_other_spelling_does_not_weaken_a_later_route(node):
    publish(node, "api", "/*", "/admin auth=required", "/admin/* scopes=root")
    assert access(node, "/admin") == "api login"
    assert access(node, "/admin/") == "api login root"
    publish(node, "api", "/*", "/files/readme auth=required", "/files/* scopes=root")
    assert access(node, "/files/README") == "api login root"
    assert (
        "api/rb/"
        not in node.request("GET", "/v1/routes/render/nginx").text.partition("scopes {")[2]
    )


def test_route_of_another_service_does_not_expose_its_peer(node):
    publish(node, "a", Tags=["urlprefix-/"])
    publish(node, "b", "/admin/* auth=required prio=x", "/keys auth=required", Tags=["urlprefix-/"])
    assert len(match(node, "/x")["Instances"]) == 2
    assert access(node, "/admin/x") == "closed"
    assert access(node, "/Keys") == "b login"


@pytest.mark.parametrize("name", ["all", "write"])  # sorts before and after "post"
def test_a_newer_service_gets_no_share_of_protected_requests(node, name):
    open_tags = router(name, "PathPrefix(`/api`)") + service("shared")
    post = router("post", "PathPrefix(`/api`) && Method(`POST`)", "middlewares=staff@file")
    publish(node, "a", Tags=open_tags + post[1:])
    publish(node, "b", Tags=open_tags + post[1:])
    assert access(node, "/api", method="POST") == "a login"
    assert [len(match(node, "/api", method)["Instances"]) for method in ("GET", "POST")] == [1, 1]

    publish(node, "a", Tags=open_tags)  # its open route must not reach b's protected requests
    assert access(node, "/api", method="POST") == "closed"


def test_broader_protected_route_does_not_replace_an_estimated_closure(node):
    publish(node, "a", "/api/* auth=required", "/api/v1/*", "/api/{v/admin auth=required")
    assert access(node, "/api/v1/admin") == "closed"
    node.put("/v1/routes/service/a/rc", "/api/{v}/admin auth=required")
    assert access(node, "/api/v1/other") == "a"


def test_rejected_version_of_a_working_route_waits_for_its_instance(node):
    publish(node, "a", "/api/*", ID="old")
    publish(node, "a", "/api/* cache=1", ID="new", Check={"TTL": "1h"})
    assert access(node, "/api/x") == "a"
    node.put("/v1/agent/check/pass/service:new")
    assert access(node, "/api/x") == "closed"


def test_service_with_too_many_overlaps_stays_protected(node):
    def hosts(number):
        return ",".join(f"{letter}{number}.test" for letter in "abcdefghijklmnop")

    lines = [f"/admin/* auth=required host={hosts(number)}" for number in range(150)]
    publish(node, "a", Routes=[*lines, *(f"/* host={hosts(number)}" for number in range(150))])
    results = {access(node, "/Admin/x", host=f"a{number}.test") for number in range(150)}
    assert results == {"a login", "closed"}
    assert "too many" in node.get("/v1/routes/errors")[0]["Error"]


def test_open_prefix_does_not_hide_a_protected_expression_entirely(node):
    publish(
        node, "api", "/a/*", "~/a/v[0-9]+/keys auth=required", "GET /b/*", "~/b/.* auth=required"
    )
    assert access(node, "/a/v1/keys") == access(node, "/b/x", method="POST") == "api login"
    assert access(node, "/a/v1/x") == access(node, "/b/x") == "api"


def test_other_spelling_keeps_strip(node):
    publish(node, "api", "/api/* strip=/api", "/api/admin/* strip=/api auth=required")
    found = match(node, "/api/ADMIN/x")
    assert (found["Route"]["Auth"], found["Path"]) == ("required", "/ADMIN/x")
    publish(node, "api", "/*", "GET /api/keys auth=required strip=/api rewrite=/v2")
    assert match(node, "/api/keys/", method="HEAD")["Path"] == "/v2/keys/"


def test_plugin_that_restricts_access_closes_the_route_in_other_gateways(node):
    plugins = {"apisix": {"ip-restriction": {"whitelist": ["10.0.0.0/8"]}}}
    node.put("/v1/routes/service/shop/a", {"Path": "/a", "Plugins": plugins})
    node.put("/v1/routes/service/shop/b", {"Path": "/b", "Plugins": {"apisix": {"cors": {}}}})
    response = node.request("GET", "/v1/routes/render/haproxy")
    assert response.text.count("use_backend rollcall-denied") == 1
    assert "plugins" in response.headers["X-Route-Lossy"]
    publish(node, "shop", "/*")
    assert match(node, "/A/")["Route"]["ID"] == "a"
    assert "fault-injection" not in node.request("GET", "/v1/routes/render/apisix-json").text
