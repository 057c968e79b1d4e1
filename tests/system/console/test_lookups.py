"""The console's lookups: permission tests, completion, key search, route matches and consumers."""

from urllib.parse import quote

from tests.support.harness import until
from tests.system.console.helpers import (
    REGISTER,
    add_instance,
    create_policy,
    create_token,
    status_of,
)


def test_key_names_need_the_list_permission(server):
    node = server(acl=True, config={"acl": {"enable_key_list_policy": True}})
    node.put("/v1/kv/app/x", "secret place")
    paths = ("complete?resource=key", "kv-search?q=place", "search?q=app", "events?key=app/")
    for level, visible in (("read", False), ("list", True)):
        token = node.create_token(f'key_prefix "app/" {{ policy = "{level}" }}')
        for path in paths:
            response = node.request("GET", f"/v1/x/{path}", token=token)
            assert (response.status, "app/" in response.text) == (200, visible), (level, path)


def test_permission_test_names_the_deciding_and_the_missing_rule(server):
    node = server(acl=True)
    create_policy(node, "wide", 'key_prefix "app/" { policy = "write" }')
    create_policy(node, "narrow", 'key_prefix "app/db/" { policy = "read" }\noperator = "read"')
    token = create_token(node, "wide", "narrow")

    def decision(query, *fields):
        result = node.get(f"/v1/x/access?accessor={token['AccessorID']}&resource={query}")
        return [result[field] for field in fields] if fields else result

    assert decision("key&name=app/db/x&access=write") == {
        "Allowed": False,
        "Policy": "narrow",
        "Rule": 'key_prefix "app/db/" { policy = "read" }',
        "Needs": 'key "app/db/x" { policy = "write" }',
        "Default": "deny",
    }
    allowed = decision("key&name=app/x&access=write", "Allowed", "Policy", "Needs")
    assert allowed == [True, "wide", ""]
    denied = decision("operator&access=write", "Allowed", "Rule", "Needs")
    assert denied == [False, 'operator = "read"', 'operator = "write"']
    unmatched = decision("service&name=web&access=read", "Rule", "Policy", "Needs")
    assert unmatched == ["", "", 'service "web" { policy = "read" }']

    secret = token["SecretID"]
    assert node.get("/v1/x/access?resource=key&name=app/x&access=write", token=secret)["Allowed"]
    other = node.get("/v1/acl/token/self")["AccessorID"]
    assert (
        status_of(node, "GET", f"/v1/x/access?resource=key&accessor={other}", token=secret) == 403
    )


def test_name_completion_and_key_search(server):
    node = server()
    add_instance(node, "web-1")
    keys = {"app/web/limit": "a\n  Rate = 5 \nb", "app/db/x": "y", "app/db/z": "y", "apple": ""}
    for key, value in keys.items():
        node.put(f"/v1/kv/{key}", value)
    for query, expected in (
        ("key&q=app", ["app/", "apple"]),
        ("key&q=app/", ["app/db/", "app/web/"]),
        ("key&q=app/db/", ["app/db/x", "app/db/z"]),
        ("key&q=x", []),
        ("service&q=WE", ["web"]),
        ("node&q=N", ["n1", "node1"]),
    ):
        assert node.get(f"/v1/x/complete?resource={query}") == expected, query
    by_value = node.get("/v1/x/kv-search?q=" + quote("rate ="))
    assert by_value == [{"Key": "app/web/limit", "Line": "Rate = 5"}]
    assert [match["Key"] for match in node.get("/v1/x/kv-search?q=DB")] == ["app/db/x", "app/db/z"]


def test_route_match_lists_alternatives_and_near_misses(server):
    node = server()
    routes = {
        "route-a": "GET /web/*",
        "route-b": "GET /web/x prio=-5",
        "route-c": "GET /only host=a.example",
        "route-d": "/off enabled=false",
    }
    add_instance(node, "web-1", Meta=routes)
    match = node.get("/v1/routes/match?path=/web/x")
    assert match["Route"]["ID"] == "a"
    assert [route["ID"] for route in match["Next"]] == ["b"] and match["Nearly"] == []
    for query, reason in (
        ("path=/web/y&method=POST", "the route matches only the methods GET"),
        ("path=/off", "the route is disabled"),
        ("path=/only&host=b.example", "the route matches only the hosts a.example"),
    ):
        match = node.get(f"/v1/routes/match?{query}")
        assert match["Route"] is None and match["Nearly"][0]["Because"] == reason, query


def test_route_list_finds_a_path_as_it_is_displayed(server):
    node = server()
    add_instance(node, "web-1", Meta={"route-a": "GET /web/*", "route-b": "GET /web/x"})
    rows = node.get("/v1/x/list/routes?q=" + quote("/web/*"))["Rows"]
    assert [(row["Path"], row["Match"]) for row in rows] == [("/web/", "prefix")]


def test_consumers_are_counted_for_http_dns_gateways_and_keys(server):
    node = server()

    def rows(query):
        return node.get(f"/v1/x/list/{query}")["Rows"]

    def affected_consumers():
        return node.put("/v1/x/maintenance?dry-run", {"Service": "web", "Enable": True})["Readers"]

    add_instance(node, "web-1", Meta={"route-a": "GET /web/*"})
    node.put(REGISTER, {"Name": "cart", "ID": "cart-1", "Port": 80, "Address": "127.0.0.1"})
    node.get("/v1/health/service/web")
    node.query("web.service.consul", "SRV", tcp=True)
    node.request("GET", "/v1/routes/render/nginx?endpoints=inline&service=web")
    until("three consumers", lambda: affected_consumers() == ["cart"] * 3, 30)
    consumers = rows("readers?service=web&sort=How")
    assert [(row["Reader"], row["How"], row["State"]) for row in consumers] == [
        ("cart", "dns", "passing"),
        ("cart", "gateway", "passing"),
        ("cart", "http", "passing"),
    ]
    assert all(row["PerMinute"] > 0 and row["Last"] for row in consumers)
    dependencies = rows("reads?service=cart")
    assert {(r["Service"], r["Healthy"], r["Total"]) for r in dependencies} == {("web", 1, 1)}

    node.request("GET", "/v1/kv/app/web/limit")
    until(
        "a consumer of the key",
        lambda: [row["Reader"] for row in rows("readers?key=app/web/")] == ["cart"],
        30,
    )
    assert rows("readers?key=app/") == []
