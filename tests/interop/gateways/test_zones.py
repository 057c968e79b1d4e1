"""Real gateways keep requests in their zone, and use the other zones when it fails.

With -s, the tests of three zones print the share of requests that cross zones and the requests
that fail while one zone is killed.
"""

import contextlib
import http.client
import random
import threading
import time
from collections import Counter

import pytest

from tests.interop.gateways.apisix_etcd import ApisixEtcd
from tests.interop.gateways.variants import REAL_VARIANTS
from tests.interop.gateways.zone_backends import Zone
from tests.support.harness import until
from tests.support.pki import Pki

pytestmark = [pytest.mark.release, pytest.mark.long]

ZONES = "abc"
SAMPLE = 300  # requests from each zone
PAUSE_S = 0.01  # between the requests of one client under load
LOAD_AFTER_KILL_S = 8  # longer than a check interval plus the slowest gateway's update
WITH_BACKUPS = {"apisix", "caddy", "envoy", "haproxy", "nginx"}


def variants(chosen):
    marked = [pytest.param(v, marks=[] if v.from_debian else [pytest.mark.extra]) for v in chosen]
    return pytest.mark.parametrize("variant", marked, ids=str)


@pytest.fixture
def zones():
    started = [Zone(name) for name in ZONES]
    yield started
    for zone in started:
        zone.kill()


@pytest.fixture
def servers(cluster):
    """A cluster with one server in each zone."""
    started = cluster(start=False)
    for node, zone in zip(started, ZONES, strict=True):
        node.config["locality"] = {"region": "test", "zone": zone}
    started.start()
    return started


@contextlib.contextmanager
def running(variant, node, folder):
    gateway = variant.driver(variant.program)
    gateway.ca_file = Pki(node.binary, folder / "pki").ca
    try:
        gateway.start(node, folder / "gateway")
        until("the gateway's first response", lambda: send(gateway.port))
        yield gateway
    except BaseException:
        print(gateway.log())
        raise
    finally:
        gateway.stop()


def send(port, method="GET", path="/web/x", body=None):
    """Return the response's text, which starts with the zone, or None if the request failed."""
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=10)
    try:
        connection.request(method, path, body)
        response = connection.getresponse()
        return response.read().decode() if response.status == 200 else None
    except (OSError, http.client.HTTPException):
        return None
    finally:
        connection.close()


@variants(v for v in REAL_VARIANTS if v.driver.name in WITH_BACKUPS)
def test_gateway_uses_its_backups_before_the_registry_notices(variant, server, zones, tmp_path):
    variant.require()
    node = server(config={"locality": {"zone": "a"}})
    for zone in zones:
        zone.register(node, zone_aware=True, checked=False)
    with running(variant, node, tmp_path / "a") as gateway:
        assert {send(gateway.port) for _ in range(40)} == {"a"}
        assert send(gateway.port, "POST", "/web/drop") is None, "a received POST was repeated"
        zones[0].kill()
        until("a response from a backup", lambda: send(gateway.port))
        assert {send(gateway.port) for _ in range(60)} == {"b", "c"}
        body = "" if gateway.name == "caddy" else "-body"  # Caddy 2.6 cannot send a body again
        posted = {send(gateway.port, "POST", body=body) for _ in range(60)}
        assert posted == {"b" + body, "c" + body}


@variants(v for v in REAL_VARIANTS if v.driver.name == "envoy")
@pytest.mark.parametrize("zone_aware", [False, True])
def test_envoy_retries_at_another_zone(variant, zone_aware, server, zones, tmp_path):
    variant.require()
    node = server(config={"locality": {"zone": "a"}})
    for zone in zones:
        zone.register(node, zone_aware, checked=False)
    with running(variant, node, tmp_path / "a") as gateway:
        zones[0].kill()
        assert {send(gateway.port) for _ in range(100)} == {"b", "c"}


@pytest.mark.extra
@pytest.mark.parametrize("source", [pytest.param(s, id=name) for name, s in ApisixEtcd.versions()])
def test_routes_sync_writes_the_priorities_of_its_zone(source, server, zones, tmp_path):
    if source is None:
        pytest.skip("not installed")
    node = server()
    for zone in zones:
        zone.register(node, zone_aware=True, checked=False)
    with ApisixEtcd(source, tmp_path / "apisix") as apisix:
        key = tmp_path / "key"
        key.write_text(apisix.admin_key)
        flags = ["-once", f"-admin-url={apisix.admin_url}", f"-admin-key-file={key}"]

        def sync(zone, expected):
            node.output("routes", "sync", "apisix", *flags, f"-zone={zone}")
            until(f"{expected}", lambda: {send(apisix.port) for _ in range(30)} == expected)

        sync("b", {"b"})
        revision = apisix.revision()
        sync("b", {"b"})
        assert apisix.revision() == revision
        sync("", set(ZONES))
        sync("a", {"a"})
        zones[0].kill()
        assert {send(apisix.port) for _ in range(30)} == {"b", "c"}


def crossing_share(clients):
    results = [client() != zone for zone, client in clients.items() for _ in range(SAMPLE)]
    return sum(results) / len(results)


def kill_under_load(clients, victim):
    """Send requests from every zone while the victim is killed. Count (caller, result) pairs."""
    stop = threading.Event()
    counts = {zone: Counter() for zone in clients}

    def load(zone):
        while not stop.wait(PAUSE_S):
            counts[zone][zone, clients[zone]()] += 1

    threads = [threading.Thread(target=load, args=[zone]) for zone in clients]
    for thread in threads:
        thread.start()
    time.sleep(1)  # the duration of the load before the kill
    victim.kill()
    time.sleep(LOAD_AFTER_KILL_S)  # the duration of the load after the kill
    stop.set()
    for thread in threads:
        thread.join()
    return sum(counts.values(), Counter())


def measure(label, clients, servers, zones):
    """clients has a function for each zone, which sends one request as send() does."""

    def all_reach(expected):
        return all({client() for _ in range(40)} == expected(z) for z, client in clients.items())

    until("requests to all zones", lambda: all_reach(lambda _: set(ZONES)))
    share_off = crossing_share(clients)
    for node, zone in zip(servers, zones, strict=True):
        zone.register(node, zone_aware=True, checked=True)
    until("local requests", lambda: all_reach(lambda zone: {zone}))
    share_on = crossing_share(clients)
    counts = kill_under_load(clients, zones[0])
    print(
        f"\n{label}: {share_off:.1%} of {SAMPLE * len(ZONES)} requests cross zones with the "
        f"setting off, {share_on:.1%} with it on. While zone a is killed, {counts['a', None]} of "
        f"{counts.total()} requests fail."
    )
    assert share_off > 0.5
    assert share_on == 0
    assert {pair for pair in counts if pair[0] != "a"} == {("b", "b"), ("c", "c")}
    until("zone a uses the others", lambda: {clients["a"]() for _ in range(40)} == {"b", "c"})


def measure_gateways(variant, request, zones, tmp_path):
    variant.require()
    servers = request.getfixturevalue("servers")
    for node, zone in zip(servers, zones, strict=True):
        zone.register(node, zone_aware=False, checked=True)
    with contextlib.ExitStack() as stack:
        clients = {}
        for node, zone in zip(servers, ZONES, strict=True):
            gateway = stack.enter_context(running(variant, node, tmp_path / zone))
            clients[zone] = lambda port=gateway.port: send(port)
        measure(variant.label, clients, servers, zones)


@variants(v for v in REAL_VARIANTS if v.driver.name != "caddy")
def test_three_zones_with_a_gateway_each(variant, request, zones, tmp_path):
    measure_gateways(variant, request, zones, tmp_path)


@variants(v for v in REAL_VARIANTS if v.driver.name == "caddy")
@pytest.mark.usefixtures("connection_migration")
def test_three_zones_with_caddy(variant, request, zones, tmp_path):
    measure_gateways(variant, request, zones, tmp_path)


def ports_by_dns(node):
    response = node.query("web.service.consul", "SRV", use_edns=0, payload=4096)
    return [record.port for rrset in response.answer for record in rrset]


def ports_by_health_query(node):
    return [row["Service"]["Port"] for row in node.get("/v1/health/service/web?passing")]


@pytest.mark.parametrize("look_up", [ports_by_dns, ports_by_health_query])
def test_three_zones_with_a_client_each(look_up, servers, zones, seed):
    """The client looks up the service for each request, and does not retry."""
    choose = random.Random(seed).choice
    clients = {}
    for node, zone in zip(servers, zones, strict=True):
        zone.register(node, zone_aware=False, checked=True)
        clients[zone.name] = lambda node=node: send(choose(look_up(node)))
    until("all instances", lambda: all(len(look_up(node)) == 6 for node in servers))
    measure(look_up.__name__, clients, servers, zones)
