"""With random overlapping routes, every gateway selects the same route as /v1/routes/match."""

import random
import urllib.parse

import pytest

from tests.interop.gateways.table import Request
from tests.interop.gateways.variants import REAL_VARIANTS, expect

pytestmark = [pytest.mark.extra, pytest.mark.release, pytest.mark.parallel(4)]

ROUTES = 250
REQUESTS = 1000
SEGMENTS = ("a", "b", "c", "aa", "a.b", "x:y")  # few, so that many routes overlap
HOSTS = ("h.test", "x.h.test", "other.example")
VARIANTS = [variant for variant in REAL_VARIANTS if variant.driver.name != "kong-fields"]


def random_route(rng):
    parts = [rng.choice(SEGMENTS) for _ in range(rng.choice((1, 1, 2, 2, 3, 4)))]
    path = "/" + "/".join(parts)
    methods = rng.choice(("", "", "GET ", "GET,POST ", "POST "))
    template = "/" + "/".join(rng.choice((part, "{id}")) for part in parts)
    suffix = rng.choice(("/[a-z]+", "/.*", "/(a|b)/c", "(/a)", "/b?"))
    expression = "~" + path.replace(".", "\\.") + suffix
    line = methods + rng.choice((path, path, path + "/*", path + "/*", template, expression))
    if rng.random() < 0.3:
        line += f" prio={rng.randint(-1, 2)}"
    if rng.random() < 0.2:
        line += " host=" + rng.choice(("h.test", "*.test", "x.h.test"))
    return line


def random_request(rng):
    path = "/" + "/".join(rng.choice(SEGMENTS) for _ in range(rng.randint(1, 5)))
    path += rng.choice(("", "", "/"))
    return Request("", rng.choice(("GET", "POST", "PUT")), rng.choice(HOSTS), path, ())


def expected_result(node, request):
    query = {"method": request.method, "host": request.host, "path": request.path}
    route = node.get(f"/v1/routes/match?{urllib.parse.urlencode(query)}")["Route"]
    return 404 if route is None else f"{route['Service']} {request.path}"


@pytest.fixture(scope="module")
def routes(module_server, module_backend, seed):
    """A server with the random routes, and a list of requests with their expected results."""
    node, rng = module_server(), random.Random(seed)
    for name in (f"s{number}" for number in range(ROUTES)):
        address = {"Address": "127.0.0.1", "Port": module_backend(name).port}
        node.put("/v1/agent/service/register", {"Name": name, **address})
        node.put(f"/v1/routes/service/{name}/x", random_route(rng))  # no pinned route waits
    requests = [random_request(rng) for _ in range(REQUESTS)]
    return node, [(request, expected_result(node, request)) for request in requests]


@pytest.mark.parametrize("variant", VARIANTS, ids=str)
def test_gateway_selects_the_same_route(routes, gateway, tmp_path):
    node, cases = routes
    lossy = {part.partition("=")[0] for part in gateway.lossy(node).split(", ")}
    if lost := lossy & {"priority", "order"}:
        pytest.skip(f"X-Route-Lossy says {', '.join(sorted(lost))}")
    gateway.ca_file = "/etc/ssl/certs/ca-certificates.crt"
    gateway.start(node, tmp_path / "gateway")
    for number, (request, expected) in enumerate(cases):
        # The first requests also wait for the gateway to load its configuration.
        expect(gateway, request, expected, timeout_s=30 if number < 20 else 2)
