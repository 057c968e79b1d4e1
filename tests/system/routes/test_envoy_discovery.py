"""Envoy discovery requests: their limits, the order of updates, and a start without quorum."""

import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.harness import until
from tests.system.console.helpers import NO_HISTORY
from tests.system.routes.sample_services import retire

CLUSTERS = 300
ENDPOINTS = "/v3/discovery:endpoints"


def register_services(node, count):
    services = [
        {"Service": f"s{i}", "Port": 80, "Meta": {"route-a": f"/{i}"}} for i in range(count)
    ]
    node.put("/v1/catalog/register", {"Node": "host", "Address": "10.0.0.1"})
    operations = [{"Service": {"Verb": "set", "Node": "host", "Service": s}} for s in services]
    for start in range(0, count, 50):
        node.put("/v1/txn", operations[start : start + 50])


def test_endpoints_of_every_requested_cluster_are_returned(server):
    node = server()
    register_services(node, CLUSTERS)
    # Every third cluster is not requested, and the others use both forms of the name.
    names = [f"s{i}@rollcall" if i % 3 == 1 else f"s{i}" for i in range(CLUSTERS) if i % 3]
    unknown = [f"s{i}x@rollcall" for i in range(5000)] + ["", "@"]
    body = {"resource_names": unknown + names[::-1]}
    resources = node.call("POST", ENDPOINTS, body)["resources"]
    assert sorted(resource["cluster_name"] for resource in resources) == sorted(names)
    assert all(resource["endpoints"][0]["lb_endpoints"] for resource in resources)


def test_metadata_applies_after_many_resource_names(server):
    node = server()
    body = {"resource_names": [f"s{i}" for i in range(CLUSTERS)]}
    body["node"] = {"id": "edge", "metadata": {"rollcall": {"listen": ":12345"}}}
    (listener,) = node.call("POST", "/v3/discovery:listeners", body)["resources"]
    assert listener["address"]["socket_address"]["port_value"] == 12345


def test_too_many_metadata_entries_are_refused(server):
    node = server()

    def discover(entries):
        metadata = {"rollcall": {f"key{i}": "x" for i in range(entries)}}
        body = {"resource_names": ["web"], "node": {"id": "edge", "metadata": metadata}}
        return node.request("POST", ENDPOINTS, body)

    assert discover(59).status == 200
    response = discover(60)
    assert (response.status, "too many entries" in response.text) == (400, True)


def poll(node, kind, previous=None):
    body = {"version_info": previous["version_info"] if previous else "", "node": {"id": "edge"}}
    return node.call("POST", f"/v3/discovery:{kind}", body)


def route_to(node, subset, port=80):
    body = {"Name": "web", "Address": "10.0.0.1", "Port": port, "Tags": ["blue", "green"]}
    node.put("/v1/agent/service/register", {**body, "Meta": {"route-a": f"/a subset={subset}"}})


def cluster_ports(response):
    return sorted(
        (cluster["alt_stat_name"], each["endpoint"]["address"]["socket_address"]["port_value"])
        for cluster in response["resources"]
        for each in cluster["load_assignment"]["endpoints"][0]["lb_endpoints"]
    )


def test_cluster_of_the_running_routes_stays_with_current_instances(server):
    node = server()
    route_to(node, "blue")
    running = poll(node, "clusters")
    route_to(node, "green", 81)
    assert cluster_ports(poll(node, "clusters", running)) == [("web..blue", 81), ("web..green", 81)]
    assert cluster_ports(poll(node, "clusters")) == [("web..green", 81)]
    route_to(node, "blue")  # Envoy can have any version of the route since its last poll
    assert cluster_ports(poll(node, "clusters", running)) == [("web..blue", 80), ("web..green", 80)]
    node.put("/v1/agent/service/deregister/web")
    node.put("/v1/agent/service/register", {"Name": "web", "Port": 82, "Tags": ["blue"]})
    assert cluster_ports(poll(node, "clusters", running)) == [("web..blue", 82)]
    retire(node, "web")
    assert poll(node, "clusters", running)["resources"] == []


def test_cluster_without_a_route_does_not_stay_empty_with_discovery(server):
    node = server()
    route_to(node, "blue")
    running = poll(node, "clusters")
    route_to(node, "green")
    clusters = poll(node, "clusters?endpoints=discovery", running)["resources"]
    assert [cluster["type"] for cluster in clusters] == ["EDS", "STATIC"]
    body = {"resource_names": ["web..blue@rollcall"]}
    body["version_info"] = node.call("POST", ENDPOINTS, body)["version_info"]
    node.put("/v1/routes/service/web/b", {"Path": "/b", "Subset": "blue"})
    assert node.call("POST", ENDPOINTS, body)["resources"]


def test_new_routes_wait_for_their_clusters(server):
    node = server()
    route_to(node, "blue")
    running = poll(node, "routes")
    assert "validate_clusters" not in running["resources"][0]
    route_to(node, "green")
    assert poll(node, "routes", running)["resources"][0]["validate_clusters"]


def test_split_routes_name_their_clusters_in_a_plain_route(server):
    node = server()
    running = poll(node, "routes")
    register_services(node, 100)
    split, plain = poll(node, "routes", running)["resources"][0]["virtual_hosts"]
    assert "matcher" in split
    named = plain["routes"][0]["route"]["weighted_clusters"]["clusters"]
    clusters = poll(node, "clusters")["resources"]
    assert len(named) == 100
    assert {each["name"] for each in named} == {each["name"] for each in clusters}


RESTORES = {"small": (0, ""), "with history": (0, "?history"), "large": (500, "")}


def save_snapshot(node, kind):
    """Return a snapshot. A large restore discards history, and merges the routes afterwards."""
    services, query = RESTORES[kind]
    register_services(node, services)
    archive = node.request("GET", f"/v1/snapshot{query}").body
    for i in range(20 if services else 0):
        node.put(f"/v1/kv/large/{i}", b"x" * 500_000)
    return archive


@pytest.mark.ci
@pytest.mark.parametrize("kind", RESTORES)
def test_restore_keeps_the_order_of_updates(server, kind):
    node = server()
    node.put("/v1/agent/service/register", {"Name": "web", "Port": 80, "Tags": ["a", "b", "c"]})
    node.put("/v1/routes/service/web/changed", {"Path": "/changed", "Subset": "a"})
    archive = save_snapshot(node, kind)
    node.put("/v1/routes/service/web/changed", {"Path": "/changed", "Subset": "b"})
    node.put("/v1/routes/service/web/added", {"Path": "/added", "Subset": "c"})
    clusters, routes = poll(node, "clusters"), poll(node, "routes")
    node.put("/v1/snapshot", archive)
    names = {name for name, _ in cluster_ports(poll(node, "clusters", clusters))}
    assert names >= {"web..a", "web..b", "web..c"}
    assert poll(node, "routes", routes)["resources"][0]["validate_clusters"]


@pytest.mark.ci
def test_large_restore_never_serves_incomplete_routes(server):
    def read(method, path, body=None):
        results = set()
        while not done.is_set():
            response = node.request(method, path, body)
            results.add(response.status == 503 or "/renamed" in response.text)
        return results

    node, done, archives = server(), threading.Event(), []
    register_services(node, 500)
    for name in ("a", "b"):
        node.delete("/v1/kv/routes/?recurse")
        node.put(f"/v1/routes/service/web/{name}", {"Path": "/renamed"})
        archives.append(node.request("GET", "/v1/snapshot").body)
    with ThreadPoolExecutor(3) as pool:
        readers = [
            pool.submit(read, "GET", "/v1/routes?service=web"),
            pool.submit(read, "GET", "/v1/routes/render/nginx?service=web"),
            pool.submit(read, "POST", "/v3/discovery:routes?service=web", {}),
        ]
        try:
            for archive in archives * 3:
                node.put("/v1/snapshot", archive)
                assert len(node.get("/v1/routes")) == 501
        finally:
            done.set()
        assert [reader.result() for reader in readers] == [{True}] * 3


def test_late_routes_wait_for_a_limited_time_and_are_not_reported(server):
    node = server(config=NO_HISTORY)  # every change is then late
    route_to(node, "blue")
    running = poll(node, "routes")
    route_to(node, "green")
    waiting = poll(node, "routes", running)
    assert waiting["resources"] == []
    assert poll(node, "routes", waiting)["resources"][0]["validate_clusters"]
    prefix, start_s = waiting["version_info"].rsplit("-", 1)
    overdue = poll(node, "routes", {"version_info": f"{prefix}-{int(start_s) - 15}"})
    assert "validate_clusters" not in overdue["resources"][0]
    assert poll(node, "routes", overdue)["resources"][0]["validate_clusters"]
    assert node.get("/v1/routes/gateways") == []


@pytest.mark.ci
def test_only_a_starting_envoy_gets_a_stale_response(cluster, client_agent):
    node, *others = cluster(acl=True, config={"performance": {"rpc_hold_timeout": "1s"}})
    agent = client_agent(node, acl=True)
    route_to(node, "blue")
    until("the agent's connection", lambda: poll(agent, "clusters")["resources"])
    for other in others:
        other.kill()
    until("the loss of quorum", lambda: node.request("POST", ENDPOINTS, {}).status == 500)
    body = {"node": {"metadata": {"rollcall": {"stale": "true"}}}}
    for target in (node, agent):
        for kind in ("clusters", "endpoints", "listeners", "routes"):
            assert target.call("POST", f"/v3/discovery:{kind}", body)["resources"]
    assert node.request("POST", ENDPOINTS, {**body, "version_info": "999-x"}).status == 500
