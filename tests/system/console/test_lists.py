"""Tags, sessions, unhealthy nodes, reasons and permissions in x/list and x/overview."""

import json

from tests.system.console.helpers import REGISTER, add_instance, at, index_of, set_node_check


def column(server, query, field, **options):
    return [row[field] for row in server.get(f"/v1/x/list/{query}", **options)["Rows"]]


def test_services_are_found_by_their_visible_tags(server):
    node = server(acl=True)
    add_instance(node, "web-1", Tags=["Canary", "v1"], Meta={"commit": "abc123"})
    add_instance(node, "web-2", node="n2", Tags=["Canary", "secret"])
    add_instance(node, "db-1", Service="db", Tags=[f"shard-{n}" for n in range(99)] + ["v1"])
    assert column(node, "services?q=canary", "MatchedTags") == [["Canary"]]
    assert column(node, "services?q=v1%20-canary", "Service") == ["db"]
    assert column(node, "services?q=shard%20v1", "Service") == ["db"]
    assert column(node, "services?q=web", "MatchedTags") == [[]]
    assert column(node, "instances?q=abc123", "ID") == ["web-1"]
    assert [hit["Name"] for hit in node.get("/v1/x/search?q=secret")] == ["web"]

    token = node.create_token('service_prefix "" { policy = "read" } node "n1" { policy = "read" }')
    assert column(node, "services?q=canary", "Service", token=token) == ["web"]
    assert column(node, "services?q=secret", "Service", token=token) == []
    assert node.get("/v1/x/search?q=secret", token=token) == []


def test_search_shows_the_wildcard_of_a_route(server):
    node = server()
    node.put("/v1/kv/routes/web/orders", "GET /v1/orders/*")
    (hit,) = [hit for hit in node.get("/v1/x/search?q=orders") if hit["Kind"] == "route"]
    assert (hit["Name"], hit["Go"][-1]) == ("/v1/orders/*", "/v1/orders/")


def test_all_sessions_are_listed_by_node(server):
    node = server()
    for host in ("n1", "n2"):
        add_instance(node, "web-1", node=host)
        checks = {"NodeChecks": [], "ServiceChecks": [{"ID": "c-web-1"}]}
        body = {"Name": f"on-{host}", "Node": host, "LockDelay": "5s", **checks}
        session = node.put("/v1/session/create", body)["ID"]
    node.put(f"/v1/kv/lock?acquire={session}")
    assert column(node, "sessions?all&sort=Node", "Key") == ["", "lock"]
    assert column(node, "sessions?node=n1", "Name") == []
    (row,) = node.get("/v1/x/list/sessions?all&node=N1")["Rows"]
    assert (row["Name"], row["LockDelay"], row["Checks"]) == ("on-n1", "5s", ["c-web-1"])


def test_critical_node_without_instances_is_listed(server):
    node = server(acl=True)
    add_instance(node, "web-1")
    set_node_check(node, "n3", "10.0.0.3", "_node_maintenance", "critical")
    assert node.get("/v1/x/overview")["UnhealthyNodes"] == []
    for output in ("50% packet loss", "100% packet loss"):
        set_node_check(node, "switch-7", "10.0.0.7", "ping", "critical", Output=output)
        overview = node.get("/v1/x/overview")
        (row,) = overview["UnhealthyNodes"]
        assert (row["Node"], row["State"], row["Why"]) == ("switch-7", "critical", output)
    assert row["Since"] and (overview["UnhealthyNodesTotal"], overview["NeedsTotal"]) == (1, 0)
    assert column(node, "nodes", "Node")[:2] == ["n3", "switch-7"]
    assert column(node, "nodes?state=bad", "State") == ["maintenance", "critical"]
    token = node.create_token('node "n1" { policy = "read" }')
    assert node.get("/v1/x/overview", token=token)["UnhealthyNodesTotal"] == 0

    failing = index_of(node, "/v1/x/overview")
    set_node_check(node, "switch-7", "10.0.0.7", "ping", "passing")
    assert node.get("/v1/x/overview")["UnhealthyNodes"] == []
    assert node.get(at("/v1/x/overview", failing))["UnhealthyNodes"] == [row]


def test_reason_of_a_check_that_has_not_run_and_of_json_output(server):
    node = server()
    node.put(REGISTER, {"Name": "web", "Check": {"TTL": "1h", "Notes": "Checks the database"}})
    assert node.get("/v1/x/overview")["Needs"][0]["Why"] == "no result yet"
    assert column(node, "instances?service=web", "Why") == ["no result yet"]

    output = json.dumps({"status": "DOWN", "db": {"error": "database is down"}}, indent=2)
    node.put("/v1/agent/check/update/service:web", {"Status": "critical", "Output": output})
    assert node.get("/v1/x/overview")["Needs"][0]["Why"] == "database is down"


def test_responses_name_the_missing_permissions(server):
    node = server(acl=True)
    add_instance(node, "web-1")
    nodes = 'node_prefix "" { policy = "read" } '
    web_only = node.create_token(nodes + 'service "web" { policy = "read" }')
    but_db = node.create_token(
        nodes + 'service_prefix "" { policy = "read" } service "db" { policy = "deny" }'
    )
    sessions = node.create_token('session_prefix "" { policy = "read" }')
    for token, path, access, missing in (
        (node.token, "list/services", "full", []),
        (node.token, "list/sessions", "full", []),
        (None, "list/services", "none", ["node:read", "service:read"]),
        (None, "overview", "none", ["node:read", "service:read"]),
        (web_only, "list/services", "partial", ["service:read"]),
        (but_db, "overview", "partial", ["service:read"]),
        (web_only, "list/nodes", "full", []),
        (web_only, "list/instances?service=web", "full", []),
        (web_only, "list/instances?service=db", "none", ["service:read"]),
        (web_only, "list/sessions", "none", ["key:read", "session:read"]),
        (sessions, "list/sessions", "partial", ["key:read"]),
    ):
        body = node.get(f"/v1/x/{path}", token=token)
        assert (body["Access"], body["MissingPermissions"]) == (access, missing), path

    def not_found(name, token):
        response = node.request("GET", f"/v1/x/service/{name}", token=token)
        assert response.status == 404
        return response.text.removesuffix(name)

    assert not_found("absent", but_db) == "Service not found: "
    assert "lacks permission" in not_found("web", sessions)
    assert not_found("web", sessions) == not_found("absent", sessions)
