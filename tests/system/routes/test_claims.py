"""A route belongs to the service that has claimed it first."""

import base64

from tests.support.releases import finalize
from tests.system.cluster.test_upgrade import start_unfinalized
from tests.system.routes.envoy_model import evaluate
from tests.system.routes.test_held_restrictions import route_table
from tests.system.status.problems import wait_problem


def publish(node, service, *routes, token=...):
    body = {"Name": service, "Address": "127.0.0.1", "Port": 9000, "Routes": list(routes)}
    response = node.request("PUT", "/v1/agent/service/register", body, token=token)
    assert response.status == 200, response.text
    return response


def stop(node, service):
    node.put(f"/v1/agent/service/deregister/{service}")


def owner(node, path, host="a.test"):
    return (node.get(f"/v1/routes/match?path={path}&host={host}")["Route"] or {}).get("Service")


# The older route, the newer route, a request, and the service that receives it.
CASES = [
    ("/a/*", "/a/*", "/a/x", "old"),
    ("/a/*", "/a/* prio=9 auth=required", "/a/x", "old"),
    ("GET /a/{id}", "/a/{name}", "/a/x", "old"),
    ("/a/* host=a.test,b.test", "/a/* host=a.test", "/a/x", "old"),
    ("/a/b/*", "/a/* prio=9", "/a/b/x", "old"),
    ("/a/b/*", "/a/* prio=9", "/a/x", "new"),
    ("/a/b/*", "~/.*/x prio=9", "/a/b/x", "old"),
    ("/a/* auth=required", "/a/b/*", "/a/b/x", "old"),
    ("/a/* auth=required", "/a/* host=a.test", "/a/x", "old"),
    ("GET /a/* auth=required host=*.test", "/a/x", "/a/x", "old"),
    ("/a/b/* auth=required", "/a/{id}/x", "/a/b/x", "old"),
    ("/a/*", "/a/b/*", "/a/b/x", "new"),
    ("/a/* host=*.test", "/a/* host=a.test", "/a/x", "new"),
    ("/* auth=required", "/a/*", "/a/x", "new"),
    ("/*", "~/a/.* prio=9", "/a/x", "new"),
    ("/* host=a.test", "/* prio=9", "/a/x", "old"),
    ("/a/* enabled=false", "/a/*", "/a/x", "new"),
]


def test_the_older_claim_decides(server):
    node = server()
    for older, newer, path, expected in CASES:
        publish(node, "old", older)
        publish(node, "new", newer)
        assert owner(node, path) == expected, (older, newer)
        for service in ("old", "new"):
            stop(node, service)
            node.delete(f"/v1/routes/claims/{service}")
    publish(node, "old", "/a/* label.gateway=inner")
    publish(node, "new", "/a/* label.gateway=outer")
    assert [route["Enabled"] for route in node.get("/v1/routes")] == [True, True]


FILES = ("/admin/* auth=required", "/files/* strip=/files")
# The older route, the routes of the newer service, and a request that it protects.
DISPLACED = [
    ("/files/orders/*", (*FILES, "/files* prio=10"), "/files/admin/x"),
    ("GET /files/admin/*", (*FILES, "/files/admin/*"), "/files/admin/x&method=POST"),
    ("/users/me", ("/* scopes=read", "~/users/[0-9a-z]+ scopes=admin prio=10"), "/users/7"),
    ("/a/x", ("/a/* host=*.test scopes=admin prio=10", "/a/* host=a.test"), "/a/y"),
]


def test_a_displaced_route_exposes_nothing(server):
    node = server()
    for older, newer, request in DISPLACED:
        publish(node, "old", older)
        publish(node, "new", *newer)
        route = node.get(f"/v1/routes/match?host=a.test&path={request}")["Route"]
        assert route["Auth"] == "required" and route["Scopes"] != ["read"], (newer, route)
        for service in ("old", "new"):
            stop(node, service)
            node.delete(f"/v1/routes/claims/{service}")


def test_held_routes_take_no_request_of_another_service(server):
    node = server()
    publish(node, "owner", "/admin/* auth=required")
    publish(node, "shop", "/*")
    held = [{"Service": "shop", "Routes": node.get("/v1/routes?service=shop")}]
    publish(node, "shop", "/*", "/admin/users/* auth=required")
    table = route_table(node, held)
    assert evaluate(table, "/admin/users/7").cluster.startswith("owner")


def test_a_claim_survives_a_typing_error_and_covers_a_preview(server):
    node = server()
    publish(node, "old", "/a/b/* auth=required")
    publish(node, "new", "/a/b/*", "/a/* auth=required")
    publish(node, "old", "/a/b/* auth=required host=a_b!")
    publish(node, "old", "/a/b/* auth=required")
    assert owner(node, "/a/b/x") == "old"
    node.put("/v1/routes/preview/old/p.test?force", {"Tag": "v2"})
    assert node.get("/v1/routes/match?path=/a/b/x&host=p.test")["Route"]["Subset"] == "v2"


def test_a_restore_does_not_return_dropped_claims(server):
    node = server()
    instance = {"Service": "old", "Port": 1, "Meta": {"route-a": "/a/* auth=required"}}
    node.put("/v1/catalog/register", {"Node": "n", "Address": "10.0.0.1", "Service": instance})
    snapshot = node.request("GET", "/v1/snapshot").body
    node.put("/v1/catalog/deregister", {"Node": "n"})
    node.delete("/v1/routes/claims/old")
    publish(node, "renamed", "/a/* auth=required")
    node.put("/v1/snapshot", snapshot)
    assert "old" in node.get("/v1/catalog/services") and owner(node, "/a/x") == "renamed"


def test_a_later_change_of_an_older_route_takes_nothing(server):
    node = server()
    publish(node, "old", "/a/*")
    publish(node, "new", "/a/b/* auth=required")
    for changed in ("/a/* prio=9", "/a/* auth=required"):
        publish(node, "old", changed)
        assert owner(node, "/a/b/x") == "new", changed


def test_a_waiting_route_is_reported_and_exposes_nothing(server):
    node = server()
    publish(node, "orders", "/orders/* prio=-1")
    warning = publish(node, "billing", "/*", "/orders/* auth=required").headers["X-Route-Errors"]
    assert "`rollcall routes unclaim orders`" in warning
    assert node.get("/v1/routes/match?path=/orders/7")["Route"]["Closed"]
    (conflict,) = node.get("/v1/routes/conflicts")
    assert (conflict["Serves"]["Service"], conflict["Hidden"][0]["Enabled"]) == ("orders", False)
    assert (
        "orders has an older claim"
        in wait_problem(node, "route_waiting", Subject="billing")["Cause"]
    )

    index = node.get("/v1/routes?since=0")["Index"]
    node.output("routes", "unclaim", "orders")
    assert node.get("/v1/routes/match?path=/orders/7")["Instances"][0]["ID"] == "billing"
    changed = node.get(f"/v1/routes?since={index}")["Upserted"]
    assert [r["Enabled"] for r in changed if r["Service"] == "billing"] == [True, True]


def test_a_waiting_route_leaves_the_exemptions_of_its_service_open(server):
    node = server()
    publish(node, "shop", "/*")
    publish(node, "billing", "/* auth=required", "/public/*")
    assert node.get("/v1/routes/match?path=/public/x")["Instances"][0]["ID"] == "billing"


def test_routes_outlive_their_last_instance(server):
    node = server()
    publish(node, "shop", "/*")
    publish(node, "orders", "/orders/* auth=required", "/docs/*", "/old/*")
    publish(node, "orders", "/orders/* auth=required", "/docs/*")
    assert owner(node, "/old/x") == "shop"
    stop(node, "orders")
    match = node.get("/v1/routes/match?path=/orders/7")
    assert (match["Route"]["Auth"], match["Instances"]) == ("required", [])
    assert owner(node, "/docs/x") == "orders"

    publish(node, "billing", "/orders/*", "/docs/*")
    assert (owner(node, "/orders/7"), owner(node, "/docs/x")) == ("orders", "billing")
    node.output("routes", "unclaim", "Orders")
    assert owner(node, "/orders/7") == "billing"
    assert node.get("/v1/routes/service/orders") == []
    stop(node, "billing")
    publish(node, "billing")  # its new version has no routes
    assert owner(node, "/orders/7") == "shop"


def test_a_pinned_route_overrides_claims(server):
    node = server()
    publish(node, "old", "/a/* auth=required", "/b/* prio=9")
    node.put("/v1/routes/service/pinned/a", b"/a/*")
    node.put("/v1/routes/service/pinned/b", b"/b/c/*")
    assert [owner(node, path) for path in ("/a/x", "/b/c/x", "/b/x")] == ["pinned", "pinned", "old"]


def test_a_snapshot_carries_the_claims_to_another_cluster(server):
    node = server()
    publish(node, "orders", "/orders/*")
    publish(node, "billing", "/orders/*")
    stop(node, "orders")
    publish(node, "orders", "/orders/*")  # its instance is now the newer one
    other = server()
    other.put("/v1/snapshot", node.request("GET", "/v1/snapshot").body)
    assert owner(other, "/orders/7") == "orders"


def test_the_upgrade_keeps_the_winners(server):
    node = start_unfinalized(server)
    publish(node, "orders", "/claims/a/*", "/claims/b/c/* auth=required")
    publish(node, "billing", "/claims/a/*", "/claims/b/* prio=9")
    publish(node, "gone", "/claims/gone")
    stop(node, "gone")
    assert node.get("/v1/routes/service/gone") == []
    assert node.request("DELETE", "/v1/routes/claims/billing").status == 409
    finalize(node)
    stop(node, "billing")
    publish(node, "billing", "/claims/a/*", "/claims/b/* prio=9", "/claims/more")
    publish(node, "accounts", "/claims/a/*")
    assert {owner(node, path) for path in ("/claims/a/x", "/claims/b/c/x")} == {"billing"}


def write_key(node, way, key, value, token):
    """Return True if the token may store the value, which is None for a deletion, in this way."""
    method, path, body = "DELETE" if value is None else "PUT", f"/v1/kv/{key}", value
    if way == "txn":
        operation = {"Verb": "delete" if value is None else "set", "Key": key}
        operation["Value"] = base64.b64encode(value or b"").decode()
        method, path, body = "PUT", "/v1/txn", [{"KV": operation}]
    elif way == "undo":
        node.call(method, path, body)
        node.call("PUT" if value is None else "DELETE", path, b"/undone")
        method, path, body = "PUT", f"/v1/x/kv-undo/{key}?force", None
    response = node.request(method, path, body, token=token)
    assert response.status == 200 or "'service:write'" in response.text, response.text
    assert "orders" not in response.text or "orders" in key, "it names an unreadable service"
    return response.status == 200


def test_every_write_of_a_route_key_needs_the_services(server):
    node = server(acl=True)
    keys = 'key_prefix "" { policy = "write" } service "ml" { policy = "write" } '
    team = node.create_token(keys)
    both = node.create_token(keys + 'service "orders" { policy = "write" }')
    publish(node, "orders", "/orders/* auth=required", "/docs/*", "/*")
    warning = publish(node, "ml", "/docs/*", token=team).headers["X-Route-Errors"]
    assert "routes unclaim SERVICE" in warning and "orders" not in warning
    assert node.request("DELETE", "/v1/routes/claims/orders", token=team).status == 403
    assert node.request("PUT", "/v1/routes/service/ml/x", b"/docs/*", token=team).status == 403

    needs_both = [
        ("routes/orders/x", b"/x"),
        ("routes/orders/x", None),
        ("routes/orders/_split", b'{"Splits":[{"Tag":"a","Weight":100}],"Lookups":false}'),
        ("routes/orders/_preview/p.test", b'{"PreviewTag":"a"}'),
        ("routes/ml/x", b"/docs/*"),
        ("routes/ml/x", b"/orders/x"),
        ("routes/ml/x", b"/orders/x auth=required timout=1s"),
        ("routes/ml/x", b"/* host=a.test prio=9"),
    ]
    for way in ("kv", "txn", "undo"):
        for key, value in needs_both:
            if value is None:
                node.put(f"/v1/kv/{key}", b"/earlier")
            assert not write_key(node, way, key, value, team), (way, key, value)
            assert write_key(node, way, key, value, both), (way, key, value)
            node.delete(f"/v1/kv/{key}")
        assert write_key(node, way, "routes/ml/x", b"/ml/*", team), way

    node.put("/v1/kv/routes/orders/x", b"/x")
    for prefix in ("", "rou", "routes/", "routes/orders/"):
        assert node.request("DELETE", f"/v1/kv/{prefix}?recurse", token=team).status == 403
    tree = [{"KV": {"Verb": "delete-tree", "Key": "routes/"}}]
    assert node.request("PUT", "/v1/txn", tree, token=team).status == 409
    node.delete("/v1/kv/routes/ml/?recurse", token=team)
