"""In each order of Envoy's polls, an instance gets requests only with its own restrictions."""

import contextlib
import itertools
import random
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.harness import until
from tests.system.routes.envoy_model import AUTHENTICATED, Envoy
from tests.system.routes.sample_services import register

BLUE, GREEN, OTHER = 9001, 9002, 9003
OPEN, AUTH = frozenset(), frozenset([AUTHENTICATED])
PATHS = ("/", "/admin/x", "/billing/x", "/public/x")
# The routes of each version, and what it needs on each path.
VERSIONS = {
    "open": ("/*", {}),
    "admin": ("/*; /admin/* auth=required", {"/admin/x": AUTH}),
    "billing": ("/*; /billing/* auth=required", {"/billing/x": AUTH}),
    "scopes": ("/*; /admin/* scopes=a", {"/admin/x": AUTH | {"a"}}),
    "all": ("/* auth=required", dict.fromkeys(PATHS, AUTH)),
    "public": ("/* auth=required; /public/*", dict.fromkeys(PATHS[:3], AUTH)),
}
MODES = ("inline", "discovery")


def start(node, version, port, status="passing"):
    check = {"CheckID": str(port), "TTL": "1h", "Status": status}
    meta = {"routes": VERSIONS[version][0].replace("/*", "/* timeout=9s")}
    assert register(node, "web", port, meta, ID=str(port), Tags=[version], Check=check) == ""


def stop(node, port):
    node.put(f"/v1/agent/service/deregister/{port}")


def give_all_to(node, version, versions):
    splits = [{"Tag": each, "Weight": 100 if each == version else 0} for each in versions]
    node.put("/v1/routes/split/web", {"Splits": splits})


def assert_nothing_exposed(envoy, versions):
    """`versions` has the version of each port."""
    for path in PATHS:
        ports, needs = envoy.send(path)
        for port in ports:
            assert needs >= VERSIONS[versions[port]][1].get(path, OPEN), (path, versions[port])


def assert_served_safely(envoy, versions):
    assert_nothing_exposed(envoy, versions)
    assert all(envoy.send(path)[0] for path in PATHS)


@pytest.mark.parametrize("mode", MODES)
def test_new_instance_waits_for_its_protected_route(server, mode):
    node = server()
    start(node, "open", BLUE)
    envoy = Envoy(node, endpoints=mode)
    start(node, "admin", GREEN)
    for kind in ("endpoints", "clusters", "endpoints"):
        envoy.poll(kind)
        assert envoy.send("/admin/x") == ([BLUE], OPEN)
    envoy.poll("routes")
    assert envoy.send("/admin/x") == ([BLUE, GREEN], AUTH)
    stop(node, GREEN)
    envoy.poll("routes")
    assert_served_safely(envoy, {BLUE: "open", GREEN: "admin"})
    envoy.settle()
    assert envoy.send("/admin/x") == ([BLUE], OPEN)


@contextlib.contextmanager
def concurrent_writes(node, count):
    done = threading.Event()

    def write():
        while not done.is_set():
            node.put("/v1/kv/other", "x")

    with ThreadPoolExecutor(count) as pool:
        writers = [pool.submit(write) for _ in range(count)]
        try:
            yield
        finally:
            done.set()
    for writer in writers:
        writer.result()


@pytest.mark.ci
def test_instance_that_shares_a_log_entry_waits_for_its_protected_route(server):
    """The route gets the index of the entry's last command, which follows the registration."""
    node = server()
    start(node, "open", BLUE)
    envoy = Envoy(node)

    def has_shared_an_entry():
        start(node, "admin", GREEN)
        registered = max(each["ModifyIndex"] for each in node.get("/v1/catalog/service/web"))
        published = max(each["ModifyIndex"] for each in node.get("/v1/routes"))
        envoy.poll("clusters")
        assert envoy.send("/admin/x") == ([BLUE], OPEN)
        stop(node, GREEN)
        envoy.settle()
        return published > registered

    with concurrent_writes(node, 8):
        until("a registration with a later write in its entry", has_shared_an_entry)


@pytest.mark.ci
@pytest.mark.parametrize("mode", MODES)
def test_split_changes_restrictions_and_instances_in_any_order_of_polls(cluster, seed, mode):
    rng, nodes = random.Random(seed), cluster()
    versions = dict(enumerate(VERSIONS, BLUE))
    for port, version in versions.items():
        start(nodes[0], version, port)
    give_all_to(nodes[0], "open", VERSIONS)
    envoy = Envoy(nodes[0], endpoints=mode)
    for _ in range(40):
        port, version = rng.choice(list(versions.items()))
        give_all_to(nodes[0], version, VERSIONS)
        for _ in range(rng.randrange(5)):
            envoy.node = rng.choice(nodes)
            envoy.poll(rng.choice(Envoy.KINDS))
            assert_served_safely(envoy, versions)
    envoy.settle()
    assert envoy.send("/")[0] == [port]


def test_rejected_routes_keep_only_the_previous_instances_that_pass(server):
    node = server()
    for port in (BLUE, OTHER):
        start(node, "open", port)
    envoy = Envoy(node)
    envoy.rejects.add("routes")
    start(node, "admin", GREEN)
    node.put(f"/v1/agent/check/fail/{OTHER}")
    envoy.settle()
    assert envoy.send("/admin/x") == ([BLUE], OPEN)
    node.put(f"/v1/agent/service/maintenance/{BLUE}?enable=true")
    stop(node, OTHER)
    envoy.settle()
    assert envoy.send("/admin/x") == ([BLUE], OPEN)  # it may be draining, and no other remains
    stop(node, BLUE)
    start(node, "admin", BLUE)
    envoy.settle()
    assert envoy.send("/admin/x")[0] == []


@pytest.mark.parametrize("restarts", [False, True])
def test_instance_that_registers_again_stays_only_if_it_keeps_passing(server, restarts):
    node = server()
    start(node, "open", BLUE)
    envoy = Envoy(node)
    start(node, "admin", BLUE)
    if restarts:
        node.put(f"/v1/agent/check/fail/{BLUE}")
        node.put(f"/v1/agent/check/pass/{BLUE}")
    envoy.poll("clusters")
    assert envoy.send("/")[0] == ([] if restarts else [BLUE])


def test_open_route_keeps_the_name_of_the_cluster(server):
    node = server()
    start(node, "admin", BLUE)
    envoy = Envoy(node)
    before = set(envoy.clusters)
    node.put("/v1/routes/service/web/other", {"Path": "/other"})
    envoy.settle()
    assert set(envoy.clusters) == before


def test_warming_clusters_expose_nothing(server, seed):
    rng, node = random.Random(seed), server()
    versions = dict(enumerate(reversed(VERSIONS), BLUE))  # the service begins with restrictions
    for port, version in versions.items():
        start(node, version, port)
    envoy = Envoy(node)
    envoy.warms = True
    for version in ["admin", "open", *rng.choices(list(VERSIONS), k=10)]:
        give_all_to(node, version, VERSIONS)
        for kind in (*Envoy.KINDS * 2, *rng.choices([*Envoy.KINDS, "warming"], k=3)):
            envoy.poll(kind)
            assert_nothing_exposed(envoy, versions)
    envoy.settle()
    assert_served_safely(envoy, versions)


def test_cluster_of_the_bootstrap_file_gets_the_instances_of_a_protected_service(server):
    node = server()
    start(node, "admin", BLUE)
    envoy = Envoy(node)
    envoy.poll_endpoints(["web"])
    assert envoy.clusters["web"] == [BLUE] and "web@rollcall" not in envoy.clusters


@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize("name", ["edge", ""], ids=["report", "no-report"])
def test_open_routes_wait_for_a_cluster_without_the_protected_instances(server, mode, name):
    node = server()
    start(node, "all", GREEN)
    envoy = Envoy(node, name, endpoints=mode)
    stop(node, GREEN)
    start(node, "open", BLUE)
    envoy.poll("routes")
    assert envoy.send("/") == ([GREEN], AUTH)
    envoy.poll("clusters")
    envoy.poll("endpoints")
    envoy.poll("routes")
    assert envoy.send("/") == ([BLUE], OPEN)


def test_open_routes_avoid_a_cluster_whose_routes_envoy_never_had(server):
    node = server()
    envoy = Envoy(node)
    start(node, "all", GREEN)
    envoy.poll("clusters")
    stop(node, GREEN)
    start(node, "open", BLUE)
    envoy.poll("routes")
    assert envoy.send("/")[0] == []
    envoy.settle()
    assert envoy.send("/") == ([BLUE], OPEN)


def test_no_request_fails_while_the_last_protected_instance_stops(server):
    node, versions = server(), {BLUE: "open", GREEN: "admin"}
    for port, version in versions.items():
        start(node, version, port)
    envoy = Envoy(node)
    stop(node, GREEN)
    for kind in ("routes", "clusters", "routes"):
        envoy.poll(kind)
        assert_served_safely(envoy, versions)
    assert envoy.send("/admin/x") == ([BLUE], OPEN)


def test_envoy_without_a_report_gets_no_new_instance_for_its_open_routes(server):
    node = server()
    start(node, "open", BLUE)
    envoy = Envoy(node, name="")
    envoy.rejects.add("routes")
    for port in (GREEN, OTHER):
        start(node, "admin", port)
        envoy.settle()
        assert envoy.send("/admin/x") == ([BLUE], OPEN)


def test_shared_route_waits_for_the_restrictions_of_each_service(server):
    node = server(config={"route_imports": True})
    register(node, "a", BLUE, {}, Tags=["urlprefix-/"])
    envoy = Envoy(node)
    register(node, "b", GREEN, {}, Tags=["urlprefix-/", "urlprefix-/admin/ auth=staff"])
    envoy.poll("clusters")
    assert envoy.send("/admin/x") == ([BLUE], OPEN)
    envoy.poll("routes")
    assert (envoy.send("/"), envoy.send("/admin/x")) == (([BLUE, GREEN], OPEN), ([GREEN], AUTH))


@pytest.mark.ci
@pytest.mark.parametrize("query", ["", "?history"])
def test_restore_keeps_the_instances_of_the_running_routes(server, query):
    node, versions = server(), {BLUE: "billing", GREEN: "admin"}
    for port, version in versions.items():
        start(node, version, port)
    give_all_to(node, "billing", versions.values())
    archive = node.request("GET", f"/v1/snapshot{query}").body
    node.delete("/v1/routes/split/web")  # a current split would stay
    envoy = Envoy(node)
    node.put("/v1/snapshot", archive)
    until("the routes", lambda: node.request("GET", "/v1/routes").status == 200)
    for kind in itertools.chain(Envoy.KINDS, Envoy.KINDS):
        envoy.poll(kind)
        assert_served_safely(envoy, versions)
    assert envoy.send("/billing/x") == ([BLUE], AUTH)


@pytest.mark.parametrize("mode", MODES)
def test_restore_adds_no_instance_to_routes_that_were_outdated_already(server, mode):
    node = server()
    start(node, "billing", BLUE)
    envoy = Envoy(node, endpoints=mode)
    start(node, "open", BLUE)
    for kind in ("clusters", "routes"):  # Envoy has not confirmed these routes
        envoy.poll(kind)
    start(node, "admin", GREEN)
    start(node, "billing", GREEN)
    node.put("/v1/snapshot", node.request("GET", "/v1/snapshot").body)
    envoy.poll("clusters")
    envoy.poll("endpoints")
    assert envoy.send("/billing/x") == ([BLUE], OPEN)
    envoy.settle()
    assert envoy.send("/billing/x") == ([BLUE, GREEN], AUTH)


@pytest.mark.parametrize("mode", MODES)
def test_restore_adds_no_instance_to_a_route_that_was_removed_and_has_returned(server, mode):
    node = server()
    start(node, "open", BLUE)
    envoy = Envoy(node, endpoints=mode)
    stop(node, BLUE)
    start(node, "all", GREEN)
    node.put("/v1/snapshot", node.request("GET", "/v1/snapshot").body)
    envoy.poll("clusters")
    envoy.poll("endpoints")
    assert envoy.send("/") == ([], OPEN)
    envoy.settle()
    assert envoy.send("/") == ([GREEN], AUTH)


@pytest.mark.parametrize("mode", MODES)
def test_restore_adds_no_instance_to_removed_routes_that_were_never_confirmed(server, mode):
    node = server()
    envoy = Envoy(node, endpoints=mode)
    start(node, "open", BLUE)
    for kind in ("clusters", "routes"):
        envoy.poll(kind)
    stop(node, BLUE)
    node.delete("/v1/routes/claims/web")
    start(node, "all", GREEN)
    node.put("/v1/snapshot", node.request("GET", "/v1/snapshot").body)
    envoy.poll("clusters")
    envoy.poll("endpoints")
    assert GREEN not in envoy.send("/")[0]
    envoy.settle()
    assert envoy.send("/") == ([GREEN], AUTH)


def test_envoy_without_reports_accepts_clusters_after_a_restore(server):
    node = server()
    start(node, "admin", BLUE)
    shop = {"Service": "shop", "Port": 80, "Meta": {"routes": "/shop/* timeout=9s"}}
    node.put("/v1/catalog/register", {"Node": "other", "Address": "10.0.0.1", "Service": shop})
    archive = node.request("GET", "/v1/snapshot").body
    node.put("/v1/catalog/deregister", {"Node": "other"})
    envoy = Envoy(node, name="")
    node.put("/v1/snapshot", archive)
    until("the routes", lambda: "/shop/" in node.request("GET", "/v1/routes").text)
    start(node, "admin", GREEN)
    stop(node, BLUE)
    envoy.settle()
    assert envoy.fetch("clusters", "clusters") is None
    assert BLUE not in envoy.clusters.get("web@rollcall", [])
    assert envoy.send("/admin/x") == ([GREEN], AUTH)
