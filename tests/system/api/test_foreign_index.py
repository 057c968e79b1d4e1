"""Clients that send an index from another cluster, or from before a restore."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.harness import until

pytestmark = pytest.mark.ci

FOREIGN = 10**9
# The wait exceeds the timeout of the harness, so a query that is not woken fails the test.
BLOCK = f"index={FOREIGN}&wait=10m"
PATHS = [
    "/v1/kv/key?",
    "/v1/kv/missing?",
    "/v1/kv/?recurse&",
    "/v1/catalog/services?",
    "/v1/catalog/nodes?stale&",
    "/v1/health/service/web?",
    "/v1/health/service/web?cached&",
    "/v1/health/state/any?stale&",
    "/v1/session/list?",
    "/v1/routes?",
]


def register_route(server, name):
    service = {"Name": name, "Address": "127.0.0.51", "Port": 80, "Tags": [f"route:GET /{name}"]}
    server.put("/v1/agent/service/register", service)


def index_of(response):
    return int(response.headers["X-Consul-Index"])


def check_queries_return(server):
    with ThreadPoolExecutor(len(PATHS)) as pool:
        for response in pool.map(lambda path: server.request("GET", path + BLOCK), PATHS):
            assert response.status in (200, 404) and index_of(response) < FOREIGN


def test_blocking_queries_return_the_current_index(server):
    s = server()
    s.put("/v1/kv/key", b"value")
    check_queries_return(s)


def test_the_route_delta_starts_again(server):
    s = server()
    s.put("/v1/kv/key", b"value")
    register_route(s, "web")

    delta = s.get(f"/v1/routes?since={FOREIGN}")
    assert delta["Full"] and [route["Service"] for route in delta["Upserted"]] == ["web"]
    assert not s.get(f"/v1/routes?since={delta['Index']}")["Full"]


def test_the_route_delta_reports_a_restore(server):
    s = server()

    def register(name):
        service = {"Service": name, "Port": 80, "Tags": [f"route:GET /{name}"]}
        s.put("/v1/catalog/register", {"Node": "ext", "Address": "127.0.0.9", "Service": service})

    register("saved")
    snapshot = s.request("GET", "/v1/snapshot").body
    s.put("/v1/catalog/deregister", {"Node": "ext"})
    index = s.get("/v1/routes?since=0")["Index"]
    s.put("/v1/snapshot", snapshot)
    register("later")
    delta = s.get(f"/v1/routes?since={index}")
    assert {route["Service"] for route in delta["Upserted"]} == {"saved", "later"}


@pytest.mark.long
def test_a_follower_waits_until_it_can_judge_the_index(cluster):
    servers = cluster()
    lone = servers.followers()[0]
    others = [each for each in servers if each is not lone]
    lone.put("/v1/kv/key", b"value")
    check_queries_return(lone)

    for other in others:
        other.kill()
    until("the loss of the leader", lambda: lone.get("/v1/status/leader") == "")
    with ThreadPoolExecutor(1) as pool:
        query = pool.submit(lone.request, "GET", f"/v1/kv/key?stale&{BLOCK}")
        # Without a leader the index may be valid, so the query must outlast a shorter one.
        lone.get(f"/v1/kv/key?stale&index={FOREIGN}&wait=6s")
        assert not query.done()
        others[0].start()
        assert index_of(query.result()) < FOREIGN
