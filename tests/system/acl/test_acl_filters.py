"""ACL filters that a search for markers cannot check: counts, states, refusals and writes."""

import pytest

from tests.system.acl.acl_feed import Feed

pytestmark = pytest.mark.ci

WEB_ON_OPEN = 'service "web" { policy = "write" } node "open" { policy = "read" }'
LIST_POLICY = {"acl": {"enable_key_list_policy": True}}


@pytest.fixture
def node(server):
    return server(acl=True)


def register(node, host, service, instance_id, status="passing", output="", **fields):
    body = {"Node": host, "Address": "10.0.0.1"}
    body["Service"] = {"Service": service, "ID": instance_id, "Port": 80, **fields}
    if status:
        check = {"CheckID": instance_id, "ServiceID": instance_id}
        body["Check"] = {**check, "Status": status, "Output": output}
    node.put("/v1/catalog/register", body)


def current_index(node):
    return int(node.request("GET", "/v1/x/change?dir=-1").headers["X-Consul-Index"])


def critical_on_tape(node, token):
    return node.get("/v1/x/tape?n=1", token=token)["Critical"]


def test_feed_starts_with_the_instances_of_health_service(node):
    register(node, "open", "web", "web-1")
    register(node, "closed", "web", "web-2")
    token = node.create_token(WEB_ON_OPEN)
    health = node.get("/v1/health/service/web", token=token)
    assert [row["Service"]["ID"] for row in health] == ["web-1"]
    for target in ("/v1/x/feed", "/v1/x/feed?service=web"):
        objects = Feed(node, target, token).objects_to()
        assert [o["ID"] for o in objects if o.get("Kind") == "instance"] == ["web-1"]


@pytest.mark.parametrize(("method", "body"), [("GET", None), ("POST", [])])
def test_rendered_routes_contain_only_visible_instances(node, method, body):
    for host, address in (("open", "10.1.1.1"), ("closed", "10.2.2.2")):
        register(node, host, "web", host, Address=address, Meta={"route-a": "/web"})
    register(node, "open", "db", "db", Address="10.3.3.3", Meta={"route-a": "/db"})
    token = node.create_token(WEB_ON_OPEN)
    for output in ("nginx", "prometheus-sd"):
        path = f"/v1/routes/render/{output}?endpoints=inline"
        text = node.request(method, path, body, token=token).text
        assert [a for a in ("10.1.1.1", "10.2.2.2", "10.3.3.3") if a in text] == ["10.1.1.1"]


def test_route_errors_do_not_name_a_hidden_instance_after_it_is_deregistered(node):
    register(node, "closed", "web", "a-hidden", Meta={"route-a": "invalid"})
    register(node, "open", "web", "visible", Meta={"route-a": "invalid"})
    token = node.create_token(WEB_ON_OPEN)
    assert "a-hidden" in node.request("GET", "/v1/routes/errors").text
    assert "a-hidden" not in node.request("GET", "/v1/routes/errors", token=token).text
    node.put("/v1/catalog/deregister", {"Node": "closed", "ServiceID": "a-hidden"})
    errors = node.get("/v1/routes/errors", token=token)
    assert [error["Where"] for error in errors] == ["instance visible, Meta route-a"]


def test_tape_counts_only_visible_instances(node):
    register(node, "open", "web", "web-1")
    register(node, "open", "db", "db-1", "critical")
    register(node, "closed", "web", "web-2", "critical")
    token = node.create_token(WEB_ON_OPEN)
    assert critical_on_tape(node, node.token) == [2]
    assert critical_on_tape(node, token) == [0]
    register(node, "open", "web", "web-3", "critical")
    assert critical_on_tape(node, token) == [1]


def test_reused_id_does_not_inherit_the_history_of_a_hidden_service(node):
    for status in ("critical", "passing", "critical", "passing", "critical"):
        register(node, "open", "db", "shared", status, Tags=["hidden-tag"])
    register(node, "open", "web", "shared", Tags=["web-tag"])
    token = node.create_token(WEB_ON_OPEN)
    assert "hidden-tag" in node.request("GET", "/v1/x/events?service=web").text
    events = node.get("/v1/x/events", token=token)
    assert [(event["Service"], event["Why"]) for event in events] == [("web", "registered")]
    assert critical_on_tape(node, token) == [0]
    assert node.get("/v1/x/service/web", token=token)["Flaps"] == 0
    (row,) = node.get("/v1/x/list/instances?service=web&from=-1h", token=token)["Rows"]
    assert [state for _, state, *_ in row["History"]] == [0]


def exhaust_renamed_checks(node, host):
    """Give the instance "shared" as many checks as one registration renames. They sort first."""
    for first in (0, 512):
        names = (f"c{number}" for number in range(first, first + 512))
        checks = [{"CheckID": name, "ServiceID": "shared", "Status": "passing"} for name in names]
        node.put("/v1/catalog/register", {"Node": host, "SkipNodeUpdate": True, "Checks": checks})


def test_check_left_behind_by_a_hidden_service_shows_only_its_status(node):
    register(node, "open", "db", "shared", "critical", output="hidden-output")
    exhaust_renamed_checks(node, "open")
    token = node.create_token(WEB_ON_OPEN)
    feed = Feed(node, "/v1/x/feed?service=web", token)
    register(node, "open", "web", "shared", status=None)
    (line,) = (o for o in feed.objects_to(current_index(node)) if "Kind" in o)
    assert (line["ID"], line["State"], line.get("Why")) == ("shared", "critical", "shared")
    for path in ("health/service/web", "x/overview", "x/service/web", "x/list/nodes"):
        response = node.request("GET", f"/v1/{path}", token=token)
        assert response.status == 200
        assert "hidden-output" not in response.text


@pytest.mark.parametrize("path", ["id/shared", "name/web"])
def test_agent_health_redacts_a_check_left_behind_by_a_hidden_service(node, path):
    check = {"CheckID": "old", "TTL": "1h"}
    node.put("/v1/agent/service/register", {"Name": "db", "ID": "shared", "Check": check})
    node.put("/v1/agent/check/update/old", {"Status": "critical", "Output": "hidden-output"})
    exhaust_renamed_checks(node, node.name)
    node.put("/v1/agent/service/register", {"Name": "web", "ID": "shared"})
    path = f"/v1/agent/health/service/{path}"
    assert "hidden-output" in node.request("GET", path).text
    response = node.request("GET", path, token=node.create_token(WEB_ON_OPEN))
    assert (response.status, "hidden-output" in response.text) == (503, False)
    assert '"CheckID":"old"' in response.text


def test_usage_and_name_suggestions_need_no_node_permission(node):
    register(node, "closed", "webshop", "web-1")
    token = node.create_token('service_prefix "" { policy = "read" } operator = "read"')
    assert node.get("/v1/operator/usage", token=token)["Usage"]["dc1"]["BillableServiceInstances"]
    response = node.request("GET", "/v1/x/explain?service=webshap", token=token)
    assert (response.status, "webshop" in response.text) == (404, True)


def test_endpoints_that_need_no_node_permission_in_consul(node):
    check = {"CheckID": "ttl", "TTL": "1h", "Status": "passing"}
    node.put("/v1/agent/service/register", {"Name": "web", "Tags": ["v1"], "Check": check})
    node.put("/v1/agent/check/register", {"Name": "disk", "TTL": "1h"})
    token = node.create_token('service "web" { policy = "read" }')
    assert node.get("/v1/health/service/web", token=token) == []
    assert node.get("/v1/catalog/services", token=token) == {"web": ["v1"]}
    assert list(node.get("/v1/agent/services", token=token)) == ["web"]
    assert list(node.get("/v1/agent/checks", token=token)) == ["ttl"]
    assert node.get("/v1/agent/service/web", token=token)["ID"] == "web"
    for by in ("id", "name"):  # the node's critical check applies
        assert node.request("GET", f"/v1/agent/health/service/{by}/web", token=token).status == 503
    get = {"Service": {"Verb": "get", "Node": node.name, "Service": {"ID": "web"}}}
    assert len(node.put("/v1/txn", [get], token=token)["Results"]) == 1


@pytest.mark.parametrize("query", ["", "?dry-run", "?recurse&to={index}"])
def test_kv_undo_requires_write_permission(node, query):
    node.put("/v1/kv/app/limit", "old")
    path = "/v1/x/kv-undo/app/limit" + query.format(index=current_index(node))
    node.put("/v1/kv/app/limit", "new")
    reader = node.create_token('key_prefix "app/" { policy = "read" }')
    writer = node.create_token('key_prefix "app/" { policy = "write" }')
    assert node.request("PUT", path, token=reader).status == 403
    assert node.request("GET", "/v1/kv/app/limit?raw").text == "new"
    assert node.put(path, token=writer)["Keys"] == [{"Key": "app/limit", "Act": "change"}]


def test_key_list_policy(server):
    node = server(acl=True, config=LIST_POLICY)
    reader = node.create_token(
        'key_prefix "" { policy = "read" } session_prefix "" {policy="read"}'
    )
    mixed = node.create_token('key_prefix "" { policy = "read" } key_prefix "b/" {policy="write"}')
    lister = node.create_token('key_prefix "" { policy = "list" } key_prefix "a/" {policy="read"}')
    start = current_index(node)
    session = node.put("/v1/session/create", {"NodeChecks": []})["ID"]
    node.put(f"/v1/kv/a/unlisted?acquire={session}", "1")
    node.put("/v1/kv/b/listed", "2")
    undo = f"/v1/x/kv-undo/?recurse&dry-run&to={start}"

    for method, path in (("GET", "/v1/kv/?keys"), ("PUT", undo)):
        response = node.request(method, path, token=reader)
        assert (response.status, "unlisted" in response.text) == (403, False)
    feed = Feed(node, "/v1/x/feed?key=", reader)
    assert (feed.response.status, "key:list" in feed.read_to()) == (403, True)
    assert node.get("/v1/x/list/sessions", token=reader)["Rows"] == []

    def keys_in_feed(token, query=""):
        objects = Feed(node, f"/v1/x/feed?key={query}", token).objects_to(current_index(node))
        return [o["Key"] for o in objects if "Key" in o]

    assert keys_in_feed(mixed) == keys_in_feed(mixed, f"&from={start}") == ["b/listed"]
    assert [key["Key"] for key in node.put(undo, token=mixed)["Keys"]] == ["b/listed"]
    assert keys_in_feed(lister) == node.get("/v1/kv/?keys", token=lister)

    # Consul filters get-tree by key:read only, whatever enable_key_list_policy says.
    tree = node.put("/v1/txn", [{"KV": {"Verb": "get-tree", "Key": "a/"}}], token=reader)
    assert [result["KV"]["Key"] for result in tree["Results"]] == ["a/unlisted"]


def test_feed_of_a_single_key_needs_no_list_permission(server):
    node = server(acl=True, config=LIST_POLICY)
    token = node.create_token('key_prefix "" { policy = "read" }')
    start = current_index(node)
    for key in ("app/limit", "app/limit-unlisted"):
        node.put(f"/v1/kv/{key}", "1")
    for query in ("", f"&from={start}"):
        feed = Feed(node, f"/v1/x/feed?key=app/limit{query}", token)
        assert [o["Key"] for o in feed.objects_to() if "Key" in o] == ["app/limit"]
    feed = Feed(node, "/v1/x/feed?key=app/", token)
    assert (feed.response.status, "key:list" in feed.read_to()) == (403, True)


def test_kv_search_counts_only_listable_keys(server):
    node = server(acl=True, config=LIST_POLICY)
    token = node.create_token('key_prefix "" { policy = "read" } key_prefix "b/" {policy="list"}')
    for key in ("a/1", "a/2", "a/3", "b/1", "b/2", "b/3"):
        node.put(f"/v1/kv/{key}", "needle")
    response = node.request("GET", "/v1/x/kv-search?q=needle&limit=2", token=token)
    assert [match["Key"] for match in response.json()] == ["b/1", "b/2"]
    assert response.headers["X-Rollcall-Cut"] == "The search stopped after 2 keys"


def test_reverse_dns_finds_only_visible_instances(node):
    register(node, "open", "web", "web-1", Address="10.1.1.1")
    register(node, "closed", "web", "web-2", Address="10.2.2.2")
    token = node.create_token(WEB_ON_OPEN)
    for name, found in (("1.1.1.10", True), ("2.2.2.10", False)):
        response = node.request("GET", f"/v1/x/dns?name={name}.in-addr.arpa&type=PTR", token=token)
        assert (response.status, "web.service" in response.text) == (200, found)
