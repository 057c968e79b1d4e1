"""The data behind the console's screens: overview, lists, search and timeline."""

import json
import random
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime

from tests.support.gauges import blocked_queries
from tests.support.harness import TIMEOUT_S, until
from tests.system.console.helpers import (
    LARGE_HISTORY,
    NO_HISTORY,
    at,
    create_policy,
    create_token,
    index_of,
    set_node_check,
    status_of,
    timestamp,
    without_keys,
)

SORTABLE_COLUMNS = {
    "services": "Service State Healthy Total Since Why Owner Readers LastRead Routes",
    "instances": "ID Service Node Address Zone State Since Why Weight",
    "nodes": "Node Address Zone State Instances Failing Why Kind Version Since Agent",
    "hosts": "Address Zone State Instances Failing Why Since",
    "routes": "Order Path Service Auth Changed Conflict Methods Healthy",
    "sessions": "Key Name Node ID TTL",
}
# These fields are known only for the present, or change as time passes.
VOLATILE_FIELDS = [
    "Figures",
    "Last",
    "LastRead",
    "Lookups",
    "ReaderNames",
    "Readers",
    "Reads",
    "Tidy",
    "Time",
]


def register(server, service, number, status="passing", output="", node=None, **fields):
    service_id = f"{service}-{number}"
    body = {
        "Node": node or f"node-{number}",
        "Address": f"10.0.0.{number}",
        "Service": {"Service": service, "ID": service_id, "Port": 8000 + number, **fields},
        "Check": {
            "CheckID": f"{service_id}:ready",
            "Name": "ready",
            "ServiceID": service_id,
            "Status": status,
            "Output": output,
        },
    }
    server.put("/v1/catalog/register", body)


def with_services(server):
    """Register a healthy service "web", a critical "ledger", and "mail" with a warning."""
    for number in (1, 2, 3):
        register(server, "web", number, Tags=["v2"], Meta={"owner": "storefront"})
    output = "HTTP GET http://10.0.0.1/: 503 Unavailable Output: no disk\nmore"
    meta = {"owner": "money", "notes": "notes/ledger"}
    register(server, "ledger", 1, "critical", output, Meta=meta)
    register(server, "ledger", 2, "critical", "timeout")
    register(server, "mail", 3, "warning", "the queue is long")
    return server


def column(rows, field="Service"):
    return [row[field] for row in rows]


def rows_of(server, query, **options):
    return server.get(f"/v1/x/list/{query}", **options)["Rows"]


def error_text(server, path, status):
    response = server.request("GET", path)
    assert response.status == status, (path, response.text)
    return response.text


def test_overview_lists_unhealthy_services_first(server):
    node = with_services(server(config=LARGE_HISTORY))
    overview = node.get("/v1/x/overview")
    assert column(overview["Needs"]) == ["ledger", "mail"] and overview["NeedsTotal"] == 2
    ledger = overview["Needs"][0]
    assert (ledger["State"], ledger["Healthy"], ledger["Total"]) == ("critical", 0, 2)
    assert ledger["Marks"] == "22"
    assert ledger["Why"] == "503 Unavailable Output: no disk" and ledger["Owner"] == "money"
    assert ledger["Notes"] == "notes/ledger" and ledger["Since"].endswith("Z")
    assert (overview["Services"], overview["Instances"]) == (4, 7)  # including "consul"
    assert overview["Roll"] == [
        ["ledger", 2, 0, 2],
        ["mail", 1, 1, 1],
        ["consul", 0, 1, 1],
        ["web", 0, 3, 3],
    ]

    register(node, "ledger", 1)
    register(node, "ledger", 2)
    register(node, "mail", 3)
    overview = node.get("/v1/x/overview")
    assert overview["Needs"] == [] and overview["NeedsTotal"] == 0
    assert overview["Last"]["Service"] == "mail" and overview["Last"]["Ended"]

    for number in range(5):
        register(node, "web", 2, "passing" if number % 2 else "critical", "reset")
    register(node, "web", 2)
    web = node.get("/v1/x/overview")["Needs"][0]
    assert (web["Service"], web["Flaps"], web["State"], web["Healthy"]) == ("web", 6, "warning", 3)
    assert "flapping: 6 status changes in 10 minutes" in web["Why"]


def test_dependency_that_failed_earlier_is_the_cause(server):
    node = with_services(server())
    register(node, "cart", 1, Address="127.0.0.1")  # the test's requests come from this address
    node.get("/v1/health/service/ledger")
    register(node, "cart", 1, "critical", "no ledger", Address="127.0.0.1")
    unhealthy = node.get("/v1/x/overview")["Needs"]
    assert [(row["Service"], row["Cause"]) for row in unhealthy] == [
        ("ledger", None),
        ("cart", {"Service": "ledger"}),
        ("mail", None),
    ]
    ledger = unhealthy[0]
    assert (ledger["Readers"], ledger["ReaderNames"]) == (1, ["cart"]) and ledger["LastRead"]
    dependencies = node.get("/v1/x/service/cart")["Reads"]
    assert [(row["Service"], row["State"], row["Why"]) for row in dependencies] == [
        ("ledger", "critical", "503 Unavailable Output: no disk")
    ]


def test_blocking_overview_query_works_without_history(server):
    node = with_services(server(config=NO_HISTORY))
    index = index_of(node, "/v1/x/overview")
    node.put("/v1/kv/a", "b")
    assert index_of(node, "/v1/x/overview") == index
    register(node, "web", 1, "critical", "gone")
    response = node.request("GET", f"/v1/x/overview?index={index}&wait=30s")
    assert int(response.headers["X-Consul-Index"]) > index
    assert ["web", 2, 2, 3] in response.json()["Roll"]


def test_lists_are_filtered_sorted_and_paginated(server):
    node = with_services(server())
    for number in range(4, 14):
        register(node, "web", number, node="big")
    page = node.get("/v1/x/list/services?sort=-Total")
    assert page["Total"] == 4 and column(page["Rows"])[0] == "web"
    assert column(rows_of(node, "services?state=bad")) == ["ledger", "mail"]
    assert column(rows_of(node, "services?q=MONEY")) == ["ledger"]
    assert column(rows_of(node, "services?q=-l%20-consul")) == ["web"]

    page = node.get("/v1/x/list/instances?service=web&sort=ID&offset=8&limit=3")
    assert page["Total"] == 13 and column(page["Rows"], "ID") == ["web-9", "web-10", "web-11"]
    assert page["Rows"][0]["Address"] == "10.0.0.13:8009"  # the latest address of its node
    assert column(rows_of(node, "instances?q=v2&sort=-ID"), "ID") == ["web-3", "web-2", "web-1"]
    worst_first = ["ledger-1", "web-1"]
    assert column(rows_of(node, "instances?node=node-1"), "ID") == worst_first

    nodes = rows_of(node, "nodes")
    assert (nodes[0]["Failing"], nodes[0]["Instances"], nodes[0]["Marks"]) == (1, 2, "20")
    assert {row["Node"]: row["Instances"] for row in nodes}["big"] == 10

    for kind, fields in SORTABLE_COLUMNS.items():
        for field in fields.split():
            assert "Rows" in node.get(f"/v1/x/list/{kind}?sort=-{field}"), (kind, field)
    for query, message in (
        ("services?sort=Colour", "Service, State"),
        ("nodes?limit=many", "limit"),
        ("nodes?limit=1001", "1000"),
        ("nodes?offset=-1", "offset"),
    ):
        assert message in error_text(node, f"/v1/x/list/{query}", 400), query
    assert "instances" in error_text(node, "/v1/x/list/wishes", 404)
    assert error_text(node, "/v1/x/list/tokens", 401) == "ACL support disabled"


def test_service_lookup_ignores_case(server):
    node = with_services(server())
    assert node.get("/v1/x/service/WEB")["Healthy"] == 3
    assert "nobody" in error_text(node, "/v1/x/service/nobody", 404)


def test_route_list_shows_health_and_conflicts(server):
    node = with_services(server())
    for service in ("web", "ledger"):
        node.put(f"/v1/kv/routes/{service}/files", "GET /files/*")
    node.put("/v1/kv/routes/web/home", "GET /")
    rows = rows_of(node, "routes")
    assert column(rows, "Order") == [1, 2, 3]
    routes = {(row["Service"], row["ID"]): row for row in rows}
    files, home = routes["ledger", "files"], routes["web", "home"]
    assert files["Conflict"] and not home["Conflict"]
    assert files["State"] == "critical" and home["Healthy"] == 3
    assert set(column(rows, "By")) == {"127.0.0.1"}
    assert node.get("/v1/x/list/routes?q=conflict&service=web")["Total"] == 1


def test_route_list_counts_instances_that_do_not_publish_the_route(server):
    node = server()
    for name, meta in (("old", {}), ("new", {"route-a": "/shop/*"})):
        instance = {"Name": "shop", "ID": name, "Meta": meta, "Port": 1}
        node.put("/v1/agent/service/register", instance)
    node.put("/v1/kv/routes/shop/home", "GET /")
    counts = [(2, 2)] * 2
    until("both", lambda: [(r["Healthy"], r["Total"]) for r in rows_of(node, "routes")] == counts)


def test_session_list_shows_locks(server):
    node = server()
    session = node.put("/v1/session/create", {"Name": "leader-of-web"})["ID"]
    node.put("/v1/session/create", {"Name": "idle"})
    node.put(f"/v1/kv/locks/web?acquire={session}", "me")
    assert [(row["Key"], row["Name"], row["ID"]) for row in rows_of(node, "sessions")] == [
        ("locks/web", "leader-of-web", session)
    ]
    assert column(rows_of(node, "sessions?all"), "Name") == ["idle", "leader-of-web"]


def test_overview_reports_gateway_propagation_time(server):
    node = server()
    render = "/v1/routes/render/nginx"
    register(node, "web", 1, Meta={"route-home": "/"})
    assert node.get("/v1/x/overview")["Figures"]["ChangeToGatewayP99Ms"] is None
    index = index_of(node, render)
    with ThreadPoolExecutor() as pool:
        next_index = pool.submit(index_of, node, f"{render}?index={index}&wait=30s")
        until("the query to block", lambda: blocked_queries(node) > 0)
        register(node, "web", 2, Meta={"route-home": "/"})
        assert next_index.result() > index
    # The query did not time out, so a larger value would be a wrong measurement.
    assert 0 < node.get("/v1/x/overview")["Figures"]["ChangeToGatewayP99Ms"] < TIMEOUT_S * 1000


def test_search_returns_the_best_match_first(server):
    node = with_services(server())
    node.put("/v1/kv/app/web/colour", "green")
    node.put("/v1/kv/routes/web/home", "GET /web/home")
    results = node.get("/v1/x/search?q=web")
    assert results[0] == {
        "Kind": "service",
        "Name": "web",
        "Detail": "3 of 3 instances healthy",
        "State": "passing",
        "Go": ["service", "web"],
    }
    assert set(column(results, "Kind")) == {"service", "instance", "key", "route"}
    assert node.get("/v1/x/search?q=10.0.0.2")[0]["Go"] == ["node", "node-2"]
    assert node.get("/v1/x/search?q=") == [] and node.get("/v1/x/search?q=zebra") == []


def random_change(server, rng):
    """Write to the catalog. The write may leave the health of every instance unchanged."""
    node, service, port = (
        f"n{rng.randrange(4)}",
        rng.choice(("web", "db", "mail")),
        rng.randrange(3),
    )
    kind, service_id = rng.randrange(10), f"{service}{port}"
    if kind < 6:
        meta = {"owner": rng.choice("ab")}
        body = {
            "Node": node,
            "Address": "10.0.0.1",
            "Service": {"Service": service, "ID": service_id, "Port": port, "Meta": meta},
            "Check": {
                "CheckID": f"{service_id}{rng.randrange(2)}",
                "ServiceID": service_id,
                "Output": rng.choice("xyz"),
                "Status": rng.choice(("passing", "passing", "warning", "critical")),
            },
        }
        server.put("/v1/catalog/register", body)
    elif kind < 8:
        check_id = rng.choice(("serfHealth", "disk", "_node_maintenance"))
        status = rng.choice(("passing", "passing", "critical"))
        set_node_check(server, node, "10.0.0.1", check_id, status)
    else:
        targets = (
            {"ServiceID": service_id},
            {"CheckID": f"{service_id}0"},
            {"CheckID": "disk"},
            {},
        )
        server.request("PUT", "/v1/catalog/deregister", {"Node": node, **rng.choice(targets)})


def test_historical_views_match_the_original_responses(server, seed):
    node, rng = server(config=LARGE_HISTORY), random.Random(seed)
    paths = [
        "/v1/x/overview",
        "/v1/x/list/services",
        "/v1/x/list/nodes",
        "/v1/x/list/instances?service=web",
        "/v1/x/service/web",
    ]

    def read(path):
        response = node.request("GET", path)
        if response.status != 200:
            return response.status, response.body
        return without_keys(response.json(), VOLATILE_FIELDS)

    recorded = []
    for step in range(80):
        random_change(node, rng)
        node.put("/v1/kv/step", str(step))
        recorded.append((index_of(node, "/v1/kv/step"), [(path, read(path)) for path in paths]))
        if step % 10 == 9:
            node.get("/v1/x/tape")
        for index, responses in rng.sample(recorded, min(2, len(recorded))):
            for path, original in rng.sample(responses, 2):
                assert read(at(path, index)) == original, (path, index)


def test_timeline_and_health_history_locate_failures(server):
    node = with_services(server(config=LARGE_HISTORY))
    time.sleep(0.3)  # separates the recorded time from the earlier writes
    times = [time.time()]
    time.sleep(0.05)  # separates it from the next write
    for change in (
        lambda: register(node, "web", 1, "critical", "no memory"),
        lambda: register(node, "web", 2, "warning", "slow"),
        lambda: register(node, "web", 1, "critical", "still none"),  # only the output changes
        lambda: set_node_check(node, "node-3", "10.0.0.3", "disk", "critical"),
        lambda: register(node, "web", 1, "passing", "fine again"),
        lambda: node.put("/v1/catalog/deregister", {"Node": "node-3"}),
    ):
        change()
        time.sleep(0.2)  # each state lasts for several buckets of the timeline
        times.append(time.time())
        time.sleep(0.05)  # separates the recorded time from the next write

    def timeline(start, end, query="n=1"):
        interval = f"from={timestamp(times[start])}&to={timestamp(times[end])}"
        result = node.get(f"/v1/x/tape?{interval}&{query}")
        return result["Critical"], result["Warning"]

    # Throughout, ledger has two critical instances, and mail has a warning on node-3.
    assert timeline(0, 1) == ([3], [1])
    assert timeline(1, 2) == ([3], [2])
    assert timeline(3, 4) == ([5], [1])  # web-3 and mail-3 fail with their node
    assert timeline(1, 2, "n=1&service=web") == ([1], [1])
    buckets, _ = timeline(0, 6, "n=200")
    assert len(buckets) == 200 and buckets[0] in (2, 3) and max(buckets) == 5 and buckets[-1] == 2

    rows = rows_of(node, f"instances?service=web&sort=ID&from={timestamp(times[0])}")
    histories = [[(entry[1], entry[2]) for entry in row["History"]] for row in rows]
    assert histories[0] == [(0, ""), (2, "no memory"), (0, "fine again")]
    assert histories[1] == [(0, ""), (1, "slow")]
    assert error_text(node, "/v1/x/list/instances?service=web&from=x", 400)

    def nearest_change(direction, start):
        query = f"dir={direction}&from={timestamp(start)}&service=web"
        found = node.get(f"/v1/x/change?{query}")["Time"]
        return datetime.fromisoformat(found[:19] + "Z").timestamp() if found else 0

    future = time.time() + 2
    assert int(times[4]) <= nearest_change(-1, future) <= times[5]
    assert int(times[0]) <= nearest_change(1, times[0] - 1.1) <= times[1]
    assert nearest_change(1, future) == 0
    assert status_of(node, "GET", "/v1/x/change?dir=2") == 400


def test_unreadable_entries_are_neither_listed_nor_counted(server):
    node = server(acl=True)
    for service, number, status in (
        ("web", 1, "passing"),
        ("web", 2, "critical"),
        ("ledger", 1, "critical"),
    ):
        service_id = f"{service}{number}"
        body = {
            "Node": f"node-{number}",
            "Address": "10.0.0.1",
            "Service": {"Service": service, "ID": service_id},
            "Check": {"CheckID": service_id, "ServiceID": service_id, "Status": status},
        }
        node.put("/v1/catalog/register", body)
    rules = 'service "web" { policy = "read" } node "node-1" { policy = "read" }'
    create_policy(node, "some", rules)
    token = create_token(node, "some", description="limited")
    limited = {"token": token["SecretID"]}

    overview = node.get("/v1/x/overview", **limited)
    assert (overview["Services"], overview["Instances"]) == (1, 1)
    assert (overview["Needs"], overview["Roll"]) == ([], [["web", 0, 1, 1]])
    assert node.get("/v1/x/list/services", **limited)["Total"] == 1
    assert node.get("/v1/x/list/instances", **limited)["Total"] == 1
    assert rows_of(node, "nodes", **limited)[0]["Instances"] == 1
    assert column(node.get("/v1/x/search?q=e", **limited), "Name") == ["web", "node-1", "web1"]
    assert status_of(node, "GET", "/v1/x/service/ledger", **limited) == 404
    assert status_of(node, "GET", "/v1/x/list/tokens", **limited) == 403

    assert node.get("/v1/x/overview")["Instances"] == 4
    rows = rows_of(node, "tokens?q=limited")
    assert [(row["AccessorID"], row["May"]) for row in rows] == [(token["AccessorID"], "some")]
    assert token["SecretID"] not in json.dumps(rows) and rows[0]["LastUsed"]
    assert rows_of(node, "tokens?sort=-LastUsed")[0]["LastUsed"]
    assert {row["Name"]: row["Tokens"] for row in rows_of(node, "policies")}["some"] == 1


def test_instance_with_only_the_liveness_check_gets_a_recommendation(server, client_agent):
    node = server()
    agent = client_agent(node)

    def wait_unchecked(*names):
        def listed():
            return sorted(column(rows_of(node, "services?q=unchecked")))

        until(f"{names} to have no check", lambda: listed() == list(names))

    wait_unchecked()
    node.put("/v1/agent/service/register", {"Name": "bound"})
    node.put("/v1/agent/service/register", {"Name": "owned", "Address": "10.0.0.1"})
    agent.put("/v1/agent/service/register", {"Name": "local"})
    wait_unchecked("bound", "local", "owned")
    text = "3 services have instances without a health check"
    until("the text", lambda: column(node.get("/v1/x/overview")["Tidy"], "Text") == [text])

    check = {"Name": "ready", "TTL": "1h", "Status": "passing"}
    node.put("/v1/agent/check/register", {**check, "ServiceID": "owned"})
    agent.put("/v1/agent/check/register", check)  # a check of the node
    node.put("/v1/agent/service/maintenance/bound?enable=true")
    wait_unchecked("bound")
    node.put("/v1/agent/check/deregister/ready")
    wait_unchecked("bound", "owned")
