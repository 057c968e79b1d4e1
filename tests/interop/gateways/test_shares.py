"""Splits and weights hold where a gateway's own defaults would distort them."""

import http.client
import json
from collections import Counter
from contextlib import closing

import pytest

from tests.interop.gateways import envoy, haproxy
from tests.interop.gateways.gateway import listens, snippet, with_places
from tests.interop.gateways.scenario_services import TIMEOUT_S, HttpService
from tests.interop.gateways.test_documented_setups import envoy_config, start_envoy
from tests.interop.gateways.variants import VARIANTS
from tests.support.harness import until

pytestmark = [pytest.mark.ci, pytest.mark.release]


def versions_of(module):
    cases = [
        pytest.param(v, marks=[] if v.from_debian else [pytest.mark.extra], id=str(v))
        for v in VARIANTS
        if v.driver is module.Driver
    ]
    return pytest.mark.parametrize("variant", cases)


@pytest.fixture
def service(request):
    def create(name, **options):
        created = HttpService(name, **options)
        request.addfinalizer(created.stop)
        return created

    return create


def register(node, tag, port, weight=1, address="127.0.0.1"):
    body = {"Name": "web", "ID": tag, "Address": address, "Port": port, "Tags": [tag]}
    body |= {"Weights": {"Passing": weight, "Warning": 1}, "Meta": {"route-all": "/*"}}
    node.put("/v1/agent/service/register", body)


def resolver_config(node):
    """Return the setting with which Envoy resolves host names at this server."""
    resolver = {
        "@type": "type.googleapis.com/"
        "envoy.extensions.network.dns_resolver.cares.v3.CaresDnsResolverConfig",
        "resolvers": [{"socket_address": {"address": "127.0.0.1", "port_value": node.dns_port}}],
    }
    config = {"name": "envoy.network.dns_resolver.cares", "typed_config": resolver}
    return f"typed_dns_resolver_config: {json.dumps(config)}"


def receivers(gateway, count):
    """Send requests in sequence, and return the names of the instances that received them."""
    names = []
    with closing(http.client.HTTPConnection("127.0.0.1", gateway.port, TIMEOUT_S)) as connection:
        for _ in range(count):
            connection.request("GET", "/x")
            response = connection.getresponse()
            body = response.read()
            names.append(json.loads(body)["instance"] if response.status == 200 else None)
    return names


@versions_of(haproxy)
@pytest.mark.parametrize(
    ("shares", "balance", "keeps_balance", "is_round_robin"),
    [
        ("split", "", False, True),
        ("split", "balance source", True, True),
        ("weights", "", False, True),
        ("weights", "balance source", True, False),
        ("equal", "balance source", False, False),
    ],
)
def test_haproxy_algorithm(
    gateway, server, service, tmp_path, shares, balance, keeps_balance, is_round_robin
):
    node = server()
    register(node, "old", service("old").port, weight=3 if shares == "weights" else 1)
    register(node, "new", service("new").port)
    if shares == "split":
        node.output("routes", "split", "web", "old=75", "new=25")
    gateway.prepare(node, tmp_path / "gateway")
    setting = "    setenv ROLLCALL_KEEP_BALANCE 1\n" if keeps_balance else ""
    places = {"balance roundrobin": balance, "global\n": f"global\n{setting}"}
    own = gateway.write("haproxy.cfg", with_places(snippet("haproxy", "# /etc/haproxy"), places))
    text = node.request("GET", f"/v1/routes/render/haproxy?listen=127.0.0.1:{gateway.port}").text
    gateway.spawn([gateway.program, "-f", own, "-f", gateway.write("routes.cfg", text)], "out.log")
    until("HAProxy listens", lambda: listens(gateway.port))
    names = receivers(gateway, 200)
    if is_round_robin:
        cycles = [Counter(names[start : start + 20]) for start in range(0, len(names), 20)]
        assert cycles == [{"old": 15, "new": 5}] * 10
    else:
        assert set(names) in ({"old"}, {"new"})


@versions_of(envoy)
@pytest.mark.parametrize(
    ("is_split", "endpoints"), [(True, "inline"), (True, "discovery"), (False, "inline")]
)
def test_envoy_divides_the_share_of_a_host_name(
    gateway, server, service, tmp_path, is_split, endpoints
):
    node, port = server(), 0
    for address in ("127.0.1.1", "127.0.1.2", "127.0.1.3"):
        port = service("new", address=(address, port)).port
        node.put("/v1/agent/service/register", {"Name": "pool", "ID": address, "Address": address})
    register(node, "old", service("old").port, weight=1 if is_split else 9)
    register(node, "new", port, address="pool.service.consul")
    if is_split:
        node.output("routes", "split", "web", "old=90", "new=10")
    gateway.prepare(node, tmp_path / "gateway")
    config = with_places(envoy_config(gateway), {"{listen:": f"{{endpoints: {endpoints}, listen:"})
    start_envoy(gateway, config + resolver_config(node))
    until("Envoy listens", lambda: listens(gateway.port))
    until("both instances", lambda: set(receivers(gateway, 20)) == {"old", "new"})
    counts = Counter(receivers(gateway, 1000))
    assert counts.keys() == {"old", "new"} and abs(counts["new"] - 100) <= 10, counts


@versions_of(haproxy)
def test_haproxy_gives_each_route_of_a_shared_backend_its_scopes(gateway, server, tmp_path):
    node = server()
    routes = "/a/* scopes=a; /a/b/* scopes=a,b; POST /a/b/c scopes=a,b,c; /d/* scopes=a; /e/*"
    body = {"Name": "web", "Port": 1, "Meta": {"routes": f"{routes} auth=required"}}
    node.put("/v1/agent/service/register", body)
    gateway.prepare(node, tmp_path / "gateway")
    own = snippet("haproxy", "# /etc/haproxy") + (
        "defaults echo\n    mode http\n    timeout connect 1s\n    timeout server 1s\n"
        "    http-request return content-type text/plain lf-string =%[var(txn.rollcall_scopes)]\n"
        "defaults\n    timeout client 9s\n    timeout connect 1s\n    timeout server 1s\n"
    )
    query = f"listen=127.0.0.1:{gateway.port}&auth_by=echo"
    text = node.request("GET", f"/v1/routes/render/haproxy?{query}").text
    assert text.count(" from echo\n") == 2
    gateway.spawn([gateway.program, "-f", gateway.write("haproxy.cfg", own + text)], "out.log")
    until("HAProxy listens", lambda: listens(gateway.port))
    expected = {"GET /a/x": "a", "GET /a/b/c": "a b", "POST /a/b/c": "a b c", "GET /d/x": "a"}
    for line, scopes in (expected | {"GET /e/x": "", "GET //a/%62/x": "a b"}).items():
        with closing(http.client.HTTPConnection("127.0.0.1", gateway.port, TIMEOUT_S)) as client:
            client.request(*line.split())
            assert client.getresponse().read().decode() == f"={scopes}", line


@versions_of(envoy)
def test_envoy_keeps_its_instances_while_their_names_do_not_resolve(
    gateway, server, service, tmp_path
):
    node, resolver = server(), server()
    resolver.put("/v1/agent/service/register", {"Name": "host", "Address": "127.0.0.1"})
    for tag in "abc":
        register(node, tag, service(tag).port, address="host.service.consul")
    gateway.prepare(node, tmp_path / "gateway")
    start_envoy(gateway, envoy_config(gateway) + resolver_config(resolver))
    until("Envoy listens", lambda: listens(gateway.port))
    until("all instances", lambda: set(receivers(gateway, 30)) == set("abc"))
    resolver.stop()
    node.put("/v1/agent/service/deregister/c")
    seen = []
    until("the removal", lambda: seen.extend(receivers(gateway, 60)) or "c" not in seen[-60:], 60)
    assert None not in seen and set(seen[-60:]) == set("ab")
