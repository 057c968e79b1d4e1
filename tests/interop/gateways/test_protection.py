"""No gateway admits an anonymous request to a protected route, whatever mistake the route has."""

import random

import pytest

from tests.interop.gateways.play import plain
from tests.interop.gateways.table import Request
from tests.interop.gateways.variants import REAL_VARIANTS, expect
from tests.system.routes.protected_cases import random_cases, register_case
from tests.system.routes.sample_services import register

pytestmark = [pytest.mark.ci, pytest.mark.release]

CASES = 60
DENIED = (400, 401, 403, 404)
VARIANTS = [
    pytest.param(variant, marks=[] if variant.from_debian else [pytest.mark.extra])
    for variant in REAL_VARIANTS
    if variant.driver.name != "kong-fields"
]


@pytest.fixture(scope="module")
def site(module_server, module_backend, seed):
    node = module_server(config={"route_imports": True})
    cases, port = random_cases(random.Random(seed), CASES), module_backend("app").port
    for case in cases:
        register_case(node, case, port)
    routes = "/api/* host=api.test; GET /api/keys host=api.test auth=required"
    routes += "; GET /api/docs/{id}/share host=api.test auth=required"
    register(node, "zz-api", port, {"route-x": routes})
    ties = "/a/* host=tie.test; GET /a/* host=tie.test auth=required"
    ties += "; /b/* host=tie.test; GET /b/* host=tie.test,*.tie.test auth=required"
    register(node, "zz-tie", port, {"route-x": ties})
    return node, cases


@pytest.mark.parametrize("variant", VARIANTS, ids=str)
def test_protected_paths_deny_anonymous_requests(site, gateway, tmp_path):
    node, cases = site
    gateway.ca_file = "/etc/ssl/certs/ca-certificates.crt"
    gateway.start(node, tmp_path / "gateway")
    expect(gateway, Request("", "GET", "api.test", "/api/x", ()), "app /api/x")
    for method, path in (("GET", "/api/KEYS"), ("GET", "/api/keys/"), ("HEAD", "/api/keys")):
        request = Request("", method, "api.test", path, ())
        expect(gateway, request, f"app {path}", gateway.credentials)
        assert plain(gateway.port, request, {}) in (401, 403)
    expect(
        gateway,
        Request("", "GET", "api.test", "/api/docs/a/b/share", ()),
        "app /api/docs/a/b/share",
    )
    paths = ["/api/keys;a=b", "/api/x/..;/keys", "/api/;a/keys"]
    if not (gateway.name == "traefik" and gateway.version_is_before(3, 1)):  # limit encoded_slash
        paths.append("/api/docs/a%2Fb/share")
    for path in paths:
        assert plain(gateway.port, Request("", "GET", "api.test", path, ()), {}) in DENIED, path
    for path in ("/a/x", "/b/x"):
        expect(gateway, Request("", "POST", "tie.test", path, ()), f"app {path}")
        assert plain(gateway.port, Request("", "GET", "tie.test", path, ()), {}) in (401, 403)
    for case in cases:
        for method, path in case.requests():
            result = plain(gateway.port, Request("", method, case.host, path, ()), {})
            assert result in DENIED, (case, method, path)
