"""`rollcall routes sync kong` with the real Kong and PostgreSQL, in both router flavors.

With -s, the tests print the time from a registration until the proxy serves it.
"""

import collections
import contextlib
import json
import random
import statistics
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

import pytest

from tests.interop.gateways import kong as standalone
from tests.interop.gateways import kong_sync, table, test_route_order, test_routing
from tests.interop.gateways.gateway import snippet
from tests.interop.gateways.kong_postgres import is_installed
from tests.interop.gateways.kong_sync import CREDENTIALS
from tests.interop.gateways.release_programs import Load, Program, send
from tests.interop.gateways.variants import VARIANTS, expect, get
from tests.support.harness import until
from tests.support.pki import Pki
from tests.system.routes.kong_syncer import KongSyncer
from tests.system.routes.sample_services import register
from tests.system.routes.test_sync_kong import UNCHANGED, WEB, Scenarios, documented_own_file

pytestmark = [pytest.mark.extra, pytest.mark.release]

LATENCY_SAMPLES = 15
LARGE_TIMEOUT_S = 300


@pytest.fixture(scope="module", params=kong_sync.FLAVORS)
def running_kong(request, tmp_path_factory):
    if not is_installed():
        pytest.skip("not installed")
    with kong_sync.documented_kong(tmp_path_factory.mktemp("kong"), request.param) as node:
        kong_sync.create_consumer(node)
        yield node


@pytest.fixture
def kong(running_kong):
    """The running Kong, without the entities of earlier tests."""
    for kind in ("routes", "services", "upstreams"):
        for entity in running_kong.entities(f"/{kind}?size=1000"):
            assert running_kong.admin("DELETE", f"/{kind}/{entity['id']}").status == 204
    return running_kong


@pytest.fixture
def sync(server, kong, tmp_path):
    with KongSyncer(server(), kong, tmp_path) as created:
        yield created


def wait_converged(sync):
    nothing = "Dry run: 0 to create, 0 to update, 0 to delete.\n"
    until("no differences", lambda: sync.once("-dry-run") == nothing)


class TestKong(Scenarios):
    pass


@pytest.fixture
def programs(sync):
    """Three stable instances of the service web, and a canary. It returns whether all pass."""
    site = SimpleNamespace(node=sync.node, servers=[sync.node], address="127.0.0.9", log=None)
    started = [Program(site, "python", tag, ["-drain=0s"]) for tag in ["stable"] * 3 + ["canary"]]
    yield lambda: len(sync.node.get("/v1/health/service/web?passing")) == len(started)
    for program in started:
        program.stop()


def test_split_holds_its_shares_and_a_rollback_fails_no_request(sync, kong, programs):
    node = sync.node
    until("the instances", programs)
    node.output("routes", "split", "web", "stable=100", "canary=0")
    sync.start()
    until("the first response", lambda: send(kong.port) == "stable")
    with Load(kong.port) as load:
        for percent in (5, 0, 50, 100, 0):
            node.output("routes", "split", "web", f"stable={100 - percent}", f"canary={percent}")
            wait_converged(sync)
            time.sleep(2)  # Kong's workers rebuild their balancers in the background
            first = len(load.results)
            until("the sample", lambda first=first: len(load.results) >= first + 1000)
            canary = load.results[first : first + 1000].count("canary")
            print(f"{percent}%: {canary} of 1000 requests")
            assert abs(canary - 10 * percent) <= 4.5 * (percent * (100 - percent) / 10) ** 0.5
    assert not load.failures()


def test_foreign_plugins_apply_to_all_requests_of_their_route(sync, kong, backend):
    client = kong_sync.Client(kong, sync.node)
    for name, route in (("pay", "/shop/pay/*"), ("shop", "GET /shop/*")):
        sync.publish(name, {"r": route}, port=backend(name).port)
    sync.start("-scan-interval=1s")
    expect(client, get("/shop/pay/x"), "pay /shop/pay/x")
    sync.call("POST", "/routes/pay.r/plugins", {"name": "key-auth", "instance_name": "own"})
    expect(client, get("/shop/pay/x"), 401)
    expect(client, get("/shop/pay/x"), "pay /shop/pay/x", CREDENTIALS)
    ban = {"name": "request-termination", "config": {"status_code": 402}}
    consumer = {"id": kong.entities("/consumers")[0]["id"]}
    sync.call("POST", "/routes/pay.r/plugins", {**ban, "consumer": consumer})
    expect(client, get("/shop/pay/x"), 402, CREDENTIALS)
    expect(client, get("/shop/x"), "shop /shop/x")
    wait_converged(sync)


def test_routing_table(sync, kong, backend, tmp_path):
    def has_all_routes():
        """Some steps write thousands of routes, at a rate that depends on the machine."""
        services = sync.node.get(f"/v1/routes/render/{run.gateway.rendering}")["services"]
        stored = {route["name"] for route in kong.entities("/routes?size=1000")}
        return stored == {route["name"] for service in services for route in service["routes"]}

    run = test_routing.Run(kong_sync.Client(kong, sync.node), "kong")
    certificate = Pki(sync.node.binary, str(tmp_path / "pki")).server
    with contextlib.ExitStack() as cleanup:
        ports = test_routing.start_backends(backend, certificate, cleanup)
        copy = sync.start()
        for instance in table.SERVICES:
            test_routing.register(sync.node, instance, ports)
        wait_converged(sync)
        test_routing.check_requests(run)
        for step in table.STEPS:
            test_routing.apply_step(sync.node, step, ports)
            until("the routes of the step", has_all_routes, LARGE_TIMEOUT_S, interval_s=1)
            test_routing.check_change(run, step)
    assert run.request_errors + run.change_errors == []
    assert "Error" not in copy.log() and "Warning" not in copy.log()


def test_overlapping_routes_keep_their_order(sync, kong, backend, seed):
    rng = random.Random(seed)
    for name in (f"s{number}" for number in range(60)):
        line = test_route_order.random_route(rng)
        line = line.replace("prio=2", "prio=1000000").replace("prio=-1", "prio=-1000000")
        sync.publish(name, {"x": line}, backend(name).port)
    sync.once()
    for _ in range(400):
        request = test_route_order.random_request(rng)
        expect(kong, request, test_route_order.expected_result(sync.node, request))


def test_documented_policy_takes_effect(sync, kong, backend):
    sync.policy(*json.loads(snippet("policy", '{"Rules"'))["Rules"])
    port = backend("web").port
    register(sync.node, "limited", port, {"route-a": "/limited/*", "rate_limit": "3"})
    sync.publish("web", WEB, port)
    sync.publish("reports", {"all": "/reports/*"}, port)
    sync.once()
    assert sync.once() == UNCHANGED
    expect(kong, get("/web/admin/x"), "web /web/admin/x", {"X-Key": "KEY"})
    expect(kong, get("/web/admin/x"), 401, CREDENTIALS)
    expect(kong, get("/reports/silent"), "web /reports/silent")
    expect(kong, get("/web/silent"), 504)
    expect(kong, get("/limited/x"), 429)
    assert kong.proxy("GET", "/limited/x").headers["RateLimit-Limit"] == "3"
    headers = kong.proxy("GET", "/web/x", {"Origin": "https://app.example.org"}).headers
    assert headers["RateLimit-Limit"] == "100"
    assert headers["Access-Control-Allow-Origin"] == "https://app.example.org"
    assert sync.call("GET", "/services/web")["retries"] == 2
    assert sync.call("GET", "/upstreams/web")["algorithm"] == "least-connections"


def test_imported_rate_limit_takes_effect(server, kong, backend, tmp_path):
    node = server(config={"route_imports": True})
    register(node, "web", backend("web").port, {"base_path": "/api/web", "rate_limit": "2"})
    KongSyncer(node, kong, tmp_path).once()
    expect(kong, get("/api/web/health"), "web /health")
    expect(kong, get("/api/web/x"), 429)
    assert kong.proxy("GET", "/api/web/x").headers["RateLimit-Limit"] == "2"
    assert {kong.proxy("GET", "/api/web/health").status for _ in range(10)} == {200}


def test_own_route_is_served_beside_generated_ones(sync, kong, backend):
    sync.publish("web", WEB, backend("web").port)
    sync.once(sync.own_file(documented_own_file(backend("billing").port)))
    expect(kong, get("/invoices/1"), "billing /invoices/1", CREDENTIALS)
    expect(kong, get("/invoices/1"), 401)
    expect(kong, get("/web/x"), "web /web/x")


@pytest.mark.parametrize("variant", [v for v in VARIANTS if "kong" in v.driver.name], ids=str)
def test_own_service_is_served_without_a_database(server, gateway, backend, tmp_path):
    assert isinstance(gateway, standalone.Driver)
    node = server()
    register(node, "web", backend("web").port, {"route-a": "/web/*"})
    gateway.ca_file = "/etc/ssl/certs/ca-certificates.crt"
    gateway.own_services = documented_own_file(backend("billing").port)["services"]
    gateway.start(node, tmp_path / "gateway")
    register(node, "late", backend("late").port, {"route-a": "/late/*"})
    expect(gateway, get("/late/x"), "late /late/x")
    expect(gateway, get("/web/x"), "web /web/x")
    expect(gateway, get("/invoices/1"), "billing /invoices/1", CREDENTIALS)
    arguments = kong_sync.documented_arguments(gateway.node.admin_url)
    assert "DB-less mode" in node.output(*arguments, "-once", status=1)


def test_more_than_one_page(sync, kong):
    sync.policy({"Kong": {"Plugins": {"cors": {}}}})
    for number in range(21):
        sync.publish(f"s{number}", {f"r{n}": f"/s{number}/{n}" for n in range(50)})
    targets = [{"target": f"127.0.0.1:{10000 + n}", "weight": 0} for n in range(1010)]
    flag = sync.own_file({"upstreams": [{"name": "pool", "targets": targets}]})
    copy = sync.start("-once", flag)
    assert copy.process.wait(LARGE_TIMEOUT_S) == 0
    assert copy.log().endswith("1093 created, 0 updated, 0 deleted.\n")
    assert sync.once(flag) == UNCHANGED
    last = max(kong.entities("/plugins?size=1000"), key=lambda plugin: plugin["id"])
    sync.call("PATCH", f"/plugins/{last['id']}", {"enabled": False})
    assert sync.once(flag).endswith("0 created, 1 updated, 0 deleted.\n")


@pytest.mark.parametrize("part", ["kong", "postgres"])
def test_outage(sync, kong, backend, part):
    port, process = backend("web").port, kong if part == "kong" else kong.postgres
    sync.publish("old", {"x": "/old"}, port)
    copy = sync.start()
    expect(kong, get("/old"), "web /old")
    process.stop()
    try:
        sync.remove("old")
        sync.publish("web", WEB, port)
        copy.wait_logged("Error updating the gateway, will retry")
    finally:
        process.start()
    copy.wait_logged("Resumed updating the gateway")
    expect(kong, get("/web/admin/x"), "web /web/admin/x", CREDENTIALS)
    expect(kong, get("/old"), 404)


def test_two_copies_converge_under_churn(sync, seed):
    rng, instances = random.Random(seed), set()
    sync.policy({"Kong": {"Plugins": {"cors": {}}}})
    copies = [sync.start(), sync.start()]
    for _ in range(150):
        service, number = f"s{rng.randrange(6)}", rng.randrange(2)
        instance = f"{service}-{number}"
        if instance in instances and rng.random() < 0.6:
            instances.remove(instance)
            sync.remove(instance)
        else:
            instances.add(instance)
            options = ["", " auth=required", f" strip=/{service}"]
            routes = {n: f"/{service}/{n}/*{rng.choice(options)}" for n in rng.sample("abc", 2)}
            sync.publish(service, routes, rng.randrange(10, 20), ID=instance)
        time.sleep(rng.uniform(0, 0.2))  # spreads the changes over the synchronization rounds
    wait_converged(sync)
    for copy in copies:
        assert copy.process.poll() is None
        assert [line for line in copy.log().splitlines() if "Error" in line] == []


@contextlib.contextmanager
def anonymous_requests(nodes, paths):
    """Request the paths that are in the list at the time. Yield a Counter of the statuses."""
    statuses, done = collections.Counter(), threading.Event()

    def send(node):
        counts = collections.Counter()
        while not done.wait(0.001):
            counts.update(node.proxy("GET", path).status for path in list(paths))
        return counts

    with ThreadPoolExecutor() as pool:
        clients = [pool.submit(send, node) for node in nodes * 2]
        try:
            yield statuses
        finally:
            done.set()
        for client in clients:
            statuses.update(client.result())


def test_protected_routes_never_leak(sync, kong, backend):
    """Each round creates, changes and deletes a protected route below a wider open route."""
    port, paths = backend("web").port, []
    for _ in range(300):  # with these plugins, Kong loads a new plugin later than a new route
        service = sync.call("POST", "/services", {"host": "unused.test"})
        for name in ("cors", "key-auth", "request-transformer"):
            sync.call("POST", f"/services/{service['id']}/plugins", {"name": name})
    nodes = [kong, kong.add_node({"nginx_main_worker_processes": 2})]
    sync.start()
    sync.start()

    def wait_all(path, expected, headers=None):
        for node in nodes:
            expect(node, get(path), expected, headers)

    try:
        with anonymous_requests(nodes, paths) as statuses:
            for name in (f"s{number}" for number in range(8)):
                path = f"/{name}/admin/x"
                paths[:] = [*paths[-1:], path]
                routes = {"open": f"/{name}/*", "admin": f"/{name}/admin/* auth=required"}
                sync.publish(name, routes, port)
                wait_all(path, f"web {path}", CREDENTIALS)
                wait_all(f"/{name}/x", f"web /{name}/x")
                keys = {"key-auth": {"key_names": ["X-Key"]}}
                sync.policy({"Service": name, "Auth": "required", "Kong": {"Plugins": keys}})
                wait_all(path, f"web {path}", {"X-Key": "KEY"})
                sync.remove(name)
                wait_all(path, 404)
            wait_converged(sync)
    finally:
        nodes[1].stop()
    print(f"statuses of requests without a key: {dict(statuses)}")
    assert {401, 404} <= statuses.keys() <= {401, 404, 503}


def test_route_that_becomes_protected_stays_closed(sync, kong, backend):
    port = backend("web").port
    sync.start()
    for name in (f"s{number}" for number in range(5)):
        path = f"/{name}/admin/x"
        sync.publish(name, {"open": f"/{name}/*", "admin": f"/{name}/admin/*"}, port)
        wait_converged(sync)
        expect(kong, get(path), f"web {path}")
        sync.publish(name, {"open": f"/{name}/*", "admin": f"/{name}/admin/* auth=required"}, port)
        until("the first refusal", lambda p=path: kong.proxy("GET", p).status != 200, 30, 0.001)
        with anonymous_requests([kong], [path]) as statuses:
            expect(kong, get(path), f"web {path}", CREDENTIALS)
        assert statuses.keys() <= {401, 503}


def test_time_until_the_proxy_serves_a_change(sync, kong, backend):
    port, other_port = backend("web").port, backend("other").port
    samples = collections.defaultdict(list)
    sync.start("-scan-interval=10s")

    def measure(change, name, routes, path, instance="web"):
        def served():
            return kong.proxy("GET", path, CREDENTIALS).headers["Served"] == f"{instance} {path}"

        start = time.monotonic()
        sync.publish(name, routes, port if instance == "web" else other_port)
        until(change, served, interval_s=0.01)
        samples[change].append(1000 * (time.monotonic() - start))

    for name in (f"t{number}" for number in range(LATENCY_SAMPLES)):
        routes = {"a": f"/{name}/a"}
        measure("new service with an open route", name, routes, f"/{name}/a")
        routes["b"] = f"/{name}/b auth=required"
        measure("first protected route of a service", name, routes, f"/{name}/b")
        routes["c"] = f"/{name}/c auth=required"
        measure("further protected route", name, routes, f"/{name}/c")
        measure("replaced instance", name, routes, f"/{name}/a", "other")
    for change, values in samples.items():
        print(f"{change}: median {statistics.median(values):.0f} ms, maximum {max(values):.0f} ms")
