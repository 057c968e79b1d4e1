"""`rollcall routes sync apisix` with the real APISIX and etcd.

With -s, the latency test prints the time from a registration until the proxy serves it.
"""

import itertools
import json
import socket
import statistics
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.interop.gateways import apisix as standalone
from tests.interop.gateways.apisix_etcd import ApisixEtcd, send
from tests.interop.gateways.apisix_sync import CREDENTIALS, create_consumer, documented_apisix
from tests.interop.gateways.gateway import snippet
from tests.interop.gateways.variants import VARIANTS, expect, get
from tests.support.harness import until
from tests.support.pki import Pki
from tests.support.ports import free_ports
from tests.system.routes.syncer import Syncer
from tests.system.routes.test_lost_permission import check_sync_keeps_lost_objects, populate
from tests.system.routes.test_sync import UNCHANGED, UNKNOWN_PLUGIN, WEB, Scenarios
from tests.system.routes.watcher import wait_state

pytestmark = [pytest.mark.extra, pytest.mark.release]

LATENCY_SAMPLES = 60


@pytest.fixture(params=ApisixEtcd.versions(), ids=lambda version: version[0])
def apisix(request, tmp_path_factory):
    if request.param[1] is None:
        pytest.skip("not installed")
    with documented_apisix(request.param[1], tmp_path_factory.mktemp("apisix")) as started:
        yield started
        print(started.log())


@pytest.fixture
def sync(server, apisix, tmp_path):
    with Syncer(server(), apisix, tmp_path) as created:
        yield created


def wait_served(apisix, path, expected, headers=None):
    expect(apisix, get(path), expected, headers)


class TestApisix(Scenarios):
    pass


@pytest.mark.parametrize("kind", ["service", "node"])
def test_lost_permission_removes_nothing(server, apisix, tmp_path, kind):
    with Syncer(populate(server(acl=True)), apisix, tmp_path) as sync:
        check_sync_keeps_lost_objects(sync, kind)


def test_documented_policy_takes_effect(sync, apisix, backend):
    sync.policy(*json.loads(snippet("policy", '{"Rules"'))["Rules"])
    port = backend("web").port
    meta = {"route-a": "/web/*", "route-b": "/health label.class=health", "rate_limit": "3"}
    body = {"Name": "web", "Address": "127.0.0.1", "Port": port, "Meta": meta}
    sync.node.put("/v1/agent/service/register", body)
    sync.publish("reports", {"all": "/reports/*"}, port)
    sync.once()
    assert sync.once() == UNCHANGED
    wait_served(apisix, "/web/x", "web /web/x")
    wait_served(apisix, "/health", "web /health")
    assert [apisix.request("GET", "/web/x").status for _ in range(3)] == [200, 200, 429]
    assert {apisix.request("GET", "/health").status for _ in range(10)} == {200}
    for origin, allowed in (("https://app.example.org", True), ("https://other.test", False)):
        headers = apisix.request("GET", "/health", headers={"Origin": origin}).headers
        assert (headers["Access-Control-Allow-Origin"] == origin) == allowed
    upstreams = apisix.objects("upstreams")
    assert [upstreams[name]["timeout"]["read"] for name in ("web", "reports")] == [10, 120]


def test_policy_sets_retries_and_timeouts(sync, apisix, backend):
    def statuses():
        return {apisix.request("GET", "/web/x").status for _ in range(10)}

    sync.publish("web", WEB, backend("web").port)
    sync.publish("web", WEB, free_ports(1)[0], ID="dead")
    sync.policy({"APISIX": {"Upstream": {"retries": 0}}})
    sync.start()
    until("failures without retries", lambda: statuses() == {200, 502})
    sync.policy({"APISIX": {"Upstream": {"retries": 2}}})
    until("no failures with retries", lambda: statuses() == {200})
    sync.node.put("/v1/agent/service/deregister/dead")
    wait_served(apisix, "/web/silent", "web /web/silent")
    sync.policy({"APISIX": {"Upstream": {"timeout": {"connect": 1, "send": 1, "read": 0.5}}}})
    wait_served(apisix, "/web/silent", 504)


def test_protected_route_with_a_rejected_plugin_is_closed(sync, apisix, backend):
    port = backend("web").port
    create_consumer(apisix)
    sync.publish("web", {**WEB, "admin": "/web/admin/*"}, port)
    sync.start()
    wait_served(apisix, "/web/admin/x", "web /web/admin/x")
    sync.policy({"Auth": "required", "APISIX": UNKNOWN_PLUGIN})
    sync.publish("web", WEB, port)
    wait_served(apisix, "/web/admin/x", 503)
    wait_served(apisix, "/web/x", "web /web/x")
    sync.policy()
    wait_served(apisix, "/web/admin/x", 401)
    wait_served(apisix, "/web/admin/x", "web /web/admin/x", CREDENTIALS)


def test_own_routes_have_the_documented_precedence(sync, apisix, backend):
    def own(name, uri, priority):
        plugins = {"fault-injection": {"abort": {"http_status": 418}}}
        return {"id": name, "uri": uri, "priority": priority, "plugins": plugins}

    routes = {"a": "/a/*", "b": "/b/*", "c": "GET /c/*", "exact": "/exact"}
    sync.publish("web", routes, backend("web").port)
    first = [own("a", "/a/*", 100000000), own("exact", "/exact", 100000000)]
    sync.once(sync.own_file({"routes": [*first, own("b", "/b/x/*", 0), own("c", "/c/*", -1)]}))
    for path in ("/c/x", "/b/y"):
        wait_served(apisix, path, f"web {path}")
    for path in ("/a/x", "/b/x/y", "/exact"):
        wait_served(apisix, path, 418)
    assert apisix.request("POST", "/c/x").status == 418
    assert all(0 <= sync.routes()[f"web.{name}"]["priority"] < 2**26 for name in routes)


def test_ipv6_instance_is_reached(sync, apisix, backend):
    service = backend("web")
    service.listen_on_ipv6()
    if not any(each.address_family == socket.AF_INET6 for each in service.listeners):
        pytest.skip("no IPv6")
    sync.publish("web", WEB, service.port, Address="::1")
    sync.once()
    wait_served(apisix, "/web/x", "web /web/x")


def test_admin_api_v2(sync, apisix, backend):
    apisix.stop_apisix()
    apisix.config["deployment"] = {"admin": {"admin_api_version": "v2"}}
    apisix.start_apisix()
    assert "node" in apisix.admin("GET", "/routes").json()
    sync.publish("web", WEB, backend("web").port)
    assert "6 created" in sync.once()
    assert sync.once() == UNCHANGED
    wait_served(apisix, "/web/x", "web /web/x")
    sync.node.put("/v1/agent/service/deregister/web")
    sync.node.delete("/v1/routes/claims/web")
    assert "6 deleted" in sync.once()


@pytest.mark.parametrize("part", ["apisix", "etcd"])
def test_changes_during_an_outage_are_applied(sync, apisix, backend, part):
    port = backend("web").port
    sync.publish("old", {"x": "/old"}, port)
    running = sync.start()
    wait_served(apisix, "/old", "web /old")
    getattr(apisix, f"stop_{part}")()
    sync.publish("web", WEB, port)
    sync.node.put("/v1/agent/service/deregister/old")
    sync.node.delete("/v1/routes/claims/old")
    wait_state(sync.node, "apisix", "refused")
    getattr(apisix, f"start_{part}")()
    wait_state(sync.node, "apisix", "current")
    running.wait_logged("Resumed updating the gateway")
    wait_served(apisix, "/web/x", "web /web/x")
    wait_served(apisix, "/old", 404)


def test_sync_survives_the_leader(cluster, apisix, backend, tmp_path):
    servers, port = cluster(), backend("web").port
    leader, followers = servers.leader(), servers.followers()
    addresses = ",".join(node.http_address for node in [leader, *followers])
    with Syncer(followers[0], apisix, tmp_path) as sync:
        sync.publish("web", WEB, port)
        running = sync.start(f"-http-addr={addresses}")
        wait_served(apisix, "/web/x", "web /web/x")
        leader.kill()
        servers.leader()
        sync.publish("new", {"x": "/new"}, port)
        wait_served(apisix, "/new", "web /new")
        assert "Deleted" not in running.log() and "Updated" not in running.log()


def test_zone_flag_selects_the_preferred_instances(sync, apisix, backend):
    def served():
        return {apisix.request("GET", "/web/x").headers["Served"] for _ in range(20)}

    for zone in "ab":
        meta = {"route-x": "/web/*", "zone-aware": "true", "zone": zone}
        address = {"Address": "127.0.0.1", "Port": backend(zone).port}
        sync.node.put(
            "/v1/agent/service/register", {"Name": "web", "ID": zone, "Meta": meta, **address}
        )
    for zone in "ab":
        sync.once(f"-zone={zone}")
        until(f"requests to zone {zone}", lambda zone=zone: served() == {f"{zone} /web/x"})
    assert sync.once("-zone=b") == UNCHANGED


@pytest.mark.parametrize("count", [50, 5000])
def test_latency(sync, apisix, backend, count):
    """The samples cover several scans, so that the maximum includes the delay of a scan."""
    port = backend("web").port
    for number in range(count // 10):
        sync.publish(f"s{number}", {f"r{n}": f"/s{number}/r{n}/*" for n in range(10)}, port)
    running, start = sync.start(), time.monotonic()
    until("all routes", lambda: running.log().count("Created routes/") == count, 600, 0.5)
    print(f"\nFirst sync of {count} routes: {time.monotonic() - start:.1f} s")
    sync.node.disconnect()  # the server closes an idle connection
    delays = []
    for number in range(LATENCY_SAMPLES):
        path, start = f"/new{number}", time.monotonic()
        sync.publish(f"new{number}", {"x": path}, port)
        until(path, lambda path=path: apisix.request("GET", path).status == 200, interval_s=0.01)
        delays.append(1000 * (time.monotonic() - start))
        time.sleep(0.05)  # separates the latency samples
    assert sync.writes_in_scans() == 0
    assert len(sync.routes()) == count + LATENCY_SAMPLES
    median, longest = statistics.median(delays), max(delays)
    print(
        f"\nAPISIX {apisix.version()}, {count} routes: median {median:.0f} ms, max {longest:.0f} ms"
    )


@pytest.mark.parametrize("variant", [v for v in VARIANTS if v.driver is standalone.Driver], ids=str)
def test_standalone_mode_serves_the_merged_route(server, gateway, backend, tmp_path):
    node = server()
    gateway.ca_file = Pki(node.binary, tmp_path / "pki").ca
    gateway.start(node, tmp_path / "gateway")
    expect(gateway, get("/gateway/status"), 200)
    body = {"Name": "web", "Address": "127.0.0.1", "Port": backend("web").port}
    node.put("/v1/agent/service/register", {**body, "Meta": {"route-x": "/web/*"}})
    expect(gateway, get("/web/x"), "web /web/x")
    assert send(gateway.port, "GET", "/gateway/status", None, {}).text == "up"


def test_release_under_load_keeps_the_restrictions_of_both_versions(sync, apisix, backend):
    def load():
        while not done.is_set():
            for path, headers in itertools.product(own_paths.values(), ({}, CREDENTIALS)):
                response = apisix.request("GET", path, headers=headers)
                version = response.headers.get("Served", "").partition(" ")[0] or response.status
                seen.add((path, bool(headers), version))

    def release(version):
        routes = {"open": "/*", "own": f"{own_paths[version]}* auth=required"}
        sync.publish("web", routes, ports[version])
        wait_served(apisix, "/x", f"{version} /x")
        for other in own_paths.keys() - {version}:
            wait_served(apisix, own_paths[other], f"{version} {own_paths[other]}")

    own_paths = {"blue": "/admin/", "green": "/billing/"}
    ports = {version: backend(version).port for version in own_paths}
    seen, done = set(), threading.Event()
    create_consumer(apisix)
    sync.start()
    release("blue")
    with ThreadPoolExecutor(2) as pool:
        clients = [pool.submit(load) for _ in range(2)]
        try:
            for version in ("green", "blue") * 10:
                release(version)
        finally:
            done.set()
        assert [client.result() for client in clients] == [None, None]
    assert {(path, version) for path, has_key, version in seen if not has_key} == {
        ("/admin/", 401),
        ("/admin/", "green"),
        ("/billing/", 401),
        ("/billing/", "blue"),
    }
    assert {version for _, has_key, version in seen if has_key} == {"blue", "green"}
