"""Gateways serve generated sites, whose costs grow in proportion. SEED=N selects the sites."""

import os
import random
import resource
from pathlib import Path

import pytest

from tests.bench.kit import cpu_s, memory_of
from tests.interop.gateways.gateway import descendants
from tests.interop.gateways.table import Request
from tests.interop.gateways.test_unusual_registrations import validation_error
from tests.interop.gateways.variants import VARIANTS, expect
from tests.support.pki import Pki
from tests.system.routes.sample_services import register

pytestmark = [pytest.mark.ci, pytest.mark.release]

SEED = int(os.environ.get("SEED", "1"))
SCALE = 10
GROWTH_MAX = 2 * SCALE  # a cost that multiplies two dimensions grows by SCALE * SCALE
# The format kong is absent, because its router needs copies of routes with all hosts.
FORMATS = "apisix-json caddy envoy haproxy kong-expressions nginx traefik prometheus-sd"
GATEWAYS = ("caddy", "envoy", "haproxy", "nginx", "traefik")


def variants(names, level):
    cases = [
        pytest.param(v, marks=level if v.from_debian else pytest.mark.extra, id=str(v))
        for v in VARIANTS
        if v.driver.name in names
    ]
    return pytest.mark.parametrize("variant", cases)


def draw_site(node, scale, port_of):
    """Register a site. Return some (host, path, receiver, its path) that need no login.

    The numbers of services and hosts grow with the scale. So do both the routes and the instances
    of the service `large`, which has a split and a preview.
    """
    rng, samples = random.Random(SEED), []

    def add(service, receiver, routes, count=1, tag="v1"):
        meta = {f"route-r{n}": route for n, route in enumerate(routes[:1])}
        meta |= {f"route-s{n}": "; ".join(routes[n : n + 5]) for n in range(1, len(routes), 5)}
        for n in range(count):
            fields = {"ID": f"{service}-{tag}-{n}", "Tags": [tag]}
            assert register(node, service, port_of(receiver), meta, **fields) == ""

    for n in range(5 * scale):
        routes = [f"/s{n}/open/* strip=/s{n}", f"/s{n}/next/* subset=v2"]
        for k in range(6):
            option = rng.choice(["", "auth=required", f"scopes=s{n}.r{k}", "timeout=9s"])
            routes.append(f"{rng.choice(['GET', 'POST'])} /s{n}/r{k}/{{id}} {option}")
        add(f"s{n}", "old", routes, count=rng.randint(1, 3))
        add(f"s{n}", "new", routes[:2], tag="v2")
        samples.append(("a.test", f"/s{n}/next/x", "new", f"/s{n}/next/x"))
    for n in range(5 * scale):
        host = rng.choice([f"site{n}.test", f"*.site{n}.test"])
        add(f"site{n}", "site", [f"/* host={host}"])
        samples.append((host.replace("*", "www"), "/x", "site", "/x"))
    routes = ["/large/files/* strip=/large", "/large/*"]
    routes += [f"GET /large/r{k}/{{id}} scopes=large.r{k}" for k in range(10 * scale)]
    routes += [f"GET /large/open{k}/{{id}}" for k in range(5 * scale)]
    add("large", "old", routes, count=10 * scale)
    add("large", "new", routes, count=scale, tag="v2")
    node.output("routes", "split", "large", "v1=100", "v2=0")
    node.output("routes", "preview", "large", "v2", "preview.test")
    return [
        *rng.sample(samples, 6),
        ("a.test", "/large/files/x", "old", "/files/x"),
        ("a.test", "/large/open1/x", "old", "/large/open1/x"),
        ("preview.test", "/large/x", "new", "/large/x"),
    ]


def assert_in_proportion(small, large):
    print(f"seed {SEED}: {small} and {large}")
    assert [key for key in small if large[key] > GROWTH_MAX * small[key]] == []


@pytest.mark.long
def test_rendering_grows_in_proportion(server):
    def costs(scale):
        node, found = server(), {}
        draw_site(node, scale, lambda _: 9000)
        node.output("routes", "split", "large", "v1=95", "v2=5")
        for name in FORMATS.split():
            start_s = cpu_s(node.process.pid)
            for n in range(20):  # the number avoids the response cache
                response = node.request("GET", f"/v1/routes/render/{name}?auth_by=login&n={n}")
                assert response.status == 200, response.text
            found[f"{name} bytes"] = len(response.body)
            found[f"{name} CPU"] = cpu_s(node.process.pid) - start_s
        return found | {"memory": memory_of(node)[1]}

    assert_in_proportion(costs(1), costs(SCALE))


def serve_site(gateway, node, backend, folder, scale):
    """Check a site with the validator and with requests. Return the gateway's costs."""
    ports = {name: backend(name).port for name in ("old", "new", "site")}
    samples = draw_site(node, scale, ports.get)
    gateway.ca_file = Pki(node.binary, f"{folder}-pki").ca
    gateway.start(node, folder)
    for host, path, receiver, received in samples:
        expect(gateway, Request("", "GET", host, path, ()), f"{receiver} {received}")
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    assert not validation_error(gateway, node)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    pids = descendants(gateway.procs[0].pid)
    return {
        "CPU": max(0.05, sum(after[:2]) - sum(before[:2])),
        "pages": sum(int(Path(f"/proc/{pid}/statm").read_text().split()[1]) for pid in pids),
    }


@variants(GATEWAYS, pytest.mark.ci)
def test_gateway_serves_a_small_site(gateway, server, backend, tmp_path):
    serve_site(gateway, server(), backend, tmp_path / "gateway", 1)


@variants(GATEWAYS, pytest.mark.long)
def test_gateway_serves_a_large_site(gateway, server, backend, tmp_path, request):
    small = type(gateway)(gateway.program)
    request.addfinalizer(small.stop)
    assert_in_proportion(
        serve_site(small, server(), backend, tmp_path / "small", 1),
        serve_site(gateway, server(), backend, tmp_path / "large", SCALE),
    )
