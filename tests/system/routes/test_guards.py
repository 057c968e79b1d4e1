"""Versions with different routes: guards, and instances without a share."""

import urllib.parse

import pytest

from tests.support.harness import until
from tests.system.routes.sample_services import register
from tests.system.status.problems import wait_problem


def start(node, tag, *lines, revision=0, **fields):
    """Register one instance of shop. Its tag is also its ID."""
    meta = {f"routes-r{chr(97 + i)}": line for i, line in enumerate(lines)}
    tags = [tag, *fields.pop("Tags", [])]
    register(node, "shop", 9, {**meta, "routes-rev": str(revision)}, ID=tag, Tags=tags, **fields)


def split(node, **shares):
    body = {"Splits": [{"Tag": tag, "Weight": share} for tag, share in shares.items()]}
    node.put("/v1/routes/split/shop?force", body)


def served(node, request, host="shop.test"):
    """Return what a client needs for "[METHOD] PATH [HOST]", and the instances that receive it."""
    method, path, host, *_ = [*["GET"] * request.startswith("/"), *request.split(), host]
    query = urllib.parse.urlencode({"method": method, "path": path, "host": host})
    result = node.get(f"/v1/routes/match?{query}")
    route = result["Route"]
    if route is None or "Closed" in route:
        return route and "closed"
    needs = ["login"] * (route["Auth"] == "required") + sorted(route["Scopes"])
    return " ".join([*needs, *sorted(instance["ID"] for instance in result["Instances"])])


def errors(node):
    return " ".join(error["Error"] for error in node.get("/v1/routes/errors"))


PROTECTED = "/* auth=required"
# The routes of the old and the new version, and the results of requests while both receive them.
GUARDS = {
    "a higher revision": ([PROTECTED], ["/* auth=none"], {"/x": "login v1 v2"}),
    "a new public path": (
        [PROTECTED],
        [PROTECTED, "/public/* auth=none"],
        {"/public/x": "login v1 v2"},
    ),
    "a higher priority": (
        ["/* auth=none", "/admin/* auth=required"],
        ["/* prio=9"],
        {"/x": "v1 v2", "/admin/x": "login v1 v2", "/ADMIN": "login v1 v2"},
    ),
    "another scope": (["/* scopes=a"], ["/* scopes=b"], {"/x": "login a b v1 v2"}),
    "a more specific host": (
        [PROTECTED],
        ["/* host=shop.test"],
        {"/x": "login v1 v2"},
    ),
    "further methods": (
        [PROTECTED, "GET /public/*"],
        [PROTECTED, "/public/* auth=none"],
        {"/public/x": "v1 v2", "POST /public/x": "login v1 v2"},
    ),
    "a further host": (
        [PROTECTED, "/public/* host=shop.test"],
        [PROTECTED, "/public/* host=shop.test,new.test"],
        {"/public/x": "v1 v2", "GET /public/x new.test": "login v1 v2"},
    ),
    "a parameter": (
        ["/* auth=none", "/admin/* auth=required"],
        ["/* auth=none", "GET /{lang}/about", "GET /{page}"],
        {"/en/about": "v1 v2", "/en": "v1 v2"}
        | dict.fromkeys(["/admin/about", "/admin"], "login v1 v2"),
    ),
    "alternatives": (
        ["/* auth=none", "~/(admin|ops)/.* auth=required"],
        ["/* auth=none", "/static/* timeout=5s", "/ops/a/* timeout=5s"],
        {"/static/x": "v1 v2", "/ops/a/x": "login v1 v2"},
    ),
    "an expression behind a prefix with another scope": (
        ["~/api/.* scopes=b"],
        ["/api/* scopes=a"],
        {"/api/x": "login a b v1 v2"},
    ),
    "a regular expression": (
        ["/* auth=none", "~/a/[0-9]+ auth=required"],
        ["/a/* strip=/a prio=1"],
        {"/a/1": "login v1 v2"},
    ),
}


def test_the_status_counts_a_guard_beside_a_rejected_route(server):
    node, (old, new, _) = server(), GUARDS["a regular expression"]
    start(node, "v1", *old)
    start(node, "v2", *new, revision=1)

    def cause():
        return wait_problem(node, "route_rejected")["Cause"]

    assert "another version" in cause()
    start(node, "v2", *new, "FETCH /nowhere", revision=2)
    until("the rejected route", lambda: "was rejected" in cause())
    assert "1 of 2 errors" in cause()


@pytest.mark.parametrize("case", GUARDS)
def test_protection_lasts_while_its_instance_has_a_share(server, case):
    node, (old, new, expected) = server(), GUARDS[case]
    start(node, "v1", *old)
    start(node, "v2", *new, revision=1)
    assert {path: served(node, path) for path in expected} == expected
    assert "another version of the service protects" in errors(node)
    for shares, has_guard in ({"v1": 0, "v2": 100}, False), ({"v1": 1, "v2": 99}, True):
        split(node, **shares)
        assert (".guard-" in node.output("routes", "list")) == has_guard
    node.put("/v1/agent/service/deregister/v1")
    assert ".guard-" not in node.output("routes", "list") and errors(node) == ""


def test_no_guard_is_added_without_need(server):
    node = server()
    start(node, "v1", PROTECTED, "/public/* auth=none")
    added = ["/public/img/* timeout=5s", "/n/* subset=v2"]
    start(node, "v2", PROTECTED, "/public/* auth=none", *added)
    start(node, "crashed", PROTECTED, Check={"TTL": "1h"})
    node.put("/v1/routes/service/shop/status", "/status")
    results = [served(node, path) for path in ("/public/img/x", "/n/x", "/status")]
    assert results == ["v1 v2", "v2", "v1 v2"] and errors(node) == ""

    node.put("/v1/agent/check/pass/service:crashed")
    assert served(node, "/public/img/x") == "login crashed v1 v2"


def named(path, **fields):
    return {"ID": "x", "Path": path, **fields}


@pytest.mark.parametrize(
    ("routes", "needs"),
    [
        (["/admin/* scopes=a", "/admin/* scopes=b"], "login a b"),
        ([named("/*", Scopes=["a"]), named("/admin/*", Scopes=["b"])], "login a b"),
        ([named("/*", Auth="required"), named("/admin/x", Auth="required"), "/admin/*"], "login"),
    ],
)
def test_routes_of_one_instance_with_one_id_keep_their_protection(server, routes, needs):
    node = server()
    start(node, "v1", Routes=routes)
    assert served(node, "/admin/x") == f"{needs} v1"
    assert "give each its own ID" in errors(node)
    start(node, "v1", Routes=[routes[0], routes[0]])
    assert errors(node) == ""


def test_guard_for_a_base_path_and_for_an_instance_with_a_warning(server):
    node = server(config={"route_imports": True})
    start(node, "v2", "/api/* auth=none")
    meta = {"base_path": "/api", "auth_required": "true"}
    register(node, "shop", 9, meta, ID="v1", Check={"TTL": "1h"})
    assert served(node, "/api/x") == "v2"
    node.put("/v1/agent/check/warn/service:v1")
    assert served(node, "/api/x") == "login v2", "DNS lists v1 for gateways with discovery"


def test_guard_takes_no_request_of_another_service(server):
    node = server()
    register(node, "blog", 9, {"route-a": "/blog/* prio=5"})
    start(node, "v1", "/{tenant}/admin auth=required")
    start(node, "v2", "/shop/* prio=10")
    assert (served(node, "/blog/admin"), served(node, "/shop/admin")) == ("blog", "login v1 v2")


def test_limits_of_guards_close_routes(server):
    node = server()
    for tag in ("v1", "v2"):
        start(node, tag, f"/* scopes={','.join(f'{tag}-{i}' for i in range(20))}")
    assert served(node, "/x") == "closed"
    held = [{"Service": "shop", "Routes": node.get("/v1/routes")}]
    assert node.request("POST", "/v1/routes/render/nginx", held).status == 200

    start(node, "v1", Routes=[f"/{{a}}/p{i} auth=required" for i in range(40)])
    start(node, "v2", Routes=[f"/o{i}/{{b}} prio=9" for i in range(40)])
    assert served(node, "/o39/x") == "closed" and "too many different routes" in errors(node)
    split(node, v1=0, v2=100)
    assert served(node, "/o39/p39") == "v2"


def test_split_of_a_large_service_uses_its_index(server):
    node = server()
    split(node, v1=100, v2=0)
    for i in range(80):
        start(node, f"i{i}", PROTECTED if i == 79 else "/* auth=none", Tags=[f"v{1 + i % 2}"])
    assert not served(node, "/x").startswith("login")
    start(node, "i79", PROTECTED, Tags=["v1"])
    assert served(node, "/x").startswith("login")


def test_instance_without_a_share_changes_nothing(server):
    node = server(config={"route_imports": True})
    start(node, "v1", PROTECTED)
    split(node, v1=100, v2=0)
    before = node.get("/v1/routes")
    start(node, "v2", "/* auth=none", "/a/* scopes=a", "/b auht=required", revision=1)
    assert node.get("/v1/routes") == before
    start(node, "v2", Tags=["urlprefix-/api"])
    assert node.get("/v1/routes") == before

    split(node, v1=90, v2=10)
    assert served(node, "/api/x") == "v2"
    split(node, v1=100, v2=0)
    assert served(node, "/api/x") == "login v1"
    node.put("/v1/agent/service/deregister/v1")
    assert served(node, "/api/x") == "", "the route stays, without instances"


def test_new_tag_of_an_instance_changes_the_routes(server):
    node = server()
    start(node, "v1", "/* auth=none")
    start(node, "new", "/admin/* auth=required", Tags=["off"])
    split(node, v1=90, on=10, off=0)
    assert served(node, "/admin/x") == "v1"
    start(node, "new", "/admin/* auth=required", Tags=["on"])
    assert served(node, "/admin/x") == "login new v1"


def test_subset_route_of_an_instance_without_a_share_has_its_protection(server):
    node = server()
    start(node, "v1", "/* auth=none", "/api/* auth=none")
    split(node, v1=100, v2=0)
    start(node, "v2", "/* auth=none", "/admin/* auth=required", "/* host=p.test subset=v2")
    assert [served(node, path, "p.test") for path in ("/x", "/admin/x")] == ["v2", "login v2"]
    assert served(node, "/admin/x") == "v1"
    assert "/api/* does not reach its subset" in errors(node)


def test_manual_preview_that_loses_protection_is_reported(server):
    node = server()
    split(node, v1=0, v2=100)
    own = ["/* host=shop.test", "/admin/* host=shop.test auth=required", "/* host=p.test subset=v2"]
    start(node, "v2", *own)
    assert "/admin/* is not protected" in errors(node)
    start(node, "v2", *own, "/admin/* host=p.test subset=v2 auth=required")
    assert errors(node) == ""


@pytest.mark.parametrize("command", [("-complete", "shop", "v2"), ("-delete", "shop")])
def test_end_of_a_split_warns_about_a_manual_preview_that_stays_open(server, command):
    node = server()
    split(node, v1=0, v2=100)
    own = ["/* host=shop.test", "/admin/* host=shop.test auth=required", "/* host=p.test subset=v2"]
    start(node, "v2", *own)
    assert "/admin/* is not protected" in node.output("routes", "split", *command)
    assert served(node, "/admin/x p.test") == "v2"
    assert errors(node) == "", "without a split, it is an ordinary route"
    split(node, v1=0, v2=100)
    start(node, "v2", *own, "/admin/* host=p.test subset=v2 auth=required")
    assert "still has" not in node.output("routes", "split", *command)


@pytest.mark.parametrize(
    "copy",
    [
        "/* scopes=b",
        "/admin/* auth=required",
        "GET /admin/* scopes=a",
        "/admin/* scopes=a enabled=false",
    ],
)
def test_manual_preview_needs_the_scopes_of_production_for_each_method(server, copy):
    node = server()
    split(node, v1=0, v2=100)
    preview = "host=p.test subset=v2"
    own = ["/admin/* host=shop.test scopes=a", f"/* {preview} auth=required"]
    start(node, "v2", *own, f"{copy} {preview}")
    assert "/admin/* lacks its scopes" in errors(node)
    start(node, "v2", *own, f"/admin/* scopes=a,b {preview}")
    assert errors(node) == ""
    start(node, "v2", "POST /admin/* host=shop.test scopes=a", f"GET /* {preview}")
    assert errors(node) == ""
