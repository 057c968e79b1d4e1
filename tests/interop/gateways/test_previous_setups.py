"""Today's output works with the setups of earlier guides, which are in previous/."""

from pathlib import Path

import pytest

from tests.interop.gateways import gateway as guides
from tests.interop.gateways.nginx import PastedBlockDriver
from tests.interop.gateways.scenario_services import LOGIN
from tests.interop.gateways.scenario_site import Site
from tests.interop.gateways.scenarios import assert_client, assert_host_is_not_forged
from tests.interop.gateways.variants import VARIANTS

pytestmark = [pytest.mark.long, pytest.mark.release]

PREVIOUS = Path(__file__).parent / "previous"
WITH_PREVIOUS = [v for v in VARIANTS if (PREVIOUS / f"{v.driver.name}.md").exists()]
NGINX_PAGES = ["nginx", "nginx-0.4.0"]
CASES = [
    pytest.param(
        v, page, setup, marks=[] if v.from_debian else [pytest.mark.extra], id=f"{v}-{page}-{setup}"
    )
    for v in WITH_PREVIOUS
    for page in (NGINX_PAGES if v.driver.name == "nginx" else [v.driver.name])
    for setup in (["default", "auth_service"] if v.driver.name == "nginx" else ["default"])
]


@pytest.fixture(autouse=True)
def connection_migration(network):
    Path("/proc/sys/net/ipv4/tcp_migrate_req").write_text("1")  # as Caddy's guide requires


@pytest.mark.parametrize(("variant", "page", "setup"), CASES)
def test_previous_setup_keeps_working(variant, page, setup, server, tmp_path, monkeypatch):
    variant.require()
    monkeypatch.setattr(guides, "GUIDES", str(PREVIOUS))
    gateway = (PastedBlockDriver if page in NGINX_PAGES else variant.driver)(variant.program)
    gateway.page = page
    with Site(server(), gateway) as site:
        site.start(setup, tmp_path)
        assert site.send("/private/x").status == 401
        site.received("/private/x", gateway.credentials if setup == "default" else LOGIN)
        if page != "nginx":  # its server block sets none of these headers
            assert_client(site, "http")
            assert_host_is_not_forged(site)
        if page == "nginx-0.4.0" and setup == "default":
            assert site.send("/scoped/x", gateway.credentials).status == 403


@pytest.mark.parametrize("variant", [v for v in WITH_PREVIOUS if v.from_debian], ids=str)
def test_proxy_in_front_can_still_set_the_user(variant, server, tmp_path, monkeypatch):
    variant.require()
    gateway = variant.driver(variant.program)
    monkeypatch.setattr(gateway, "setup_flags", lambda: " -unprotected=serve")
    with Site(server(), gateway) as site:
        site.start("default", tmp_path)
        headers = site.received("/echo/x", {"Remote-User": "bob", "X-Rollcall-Scopes": "forged"})
        assert (headers.get("remote-user"), headers.get("x-rollcall-scopes")) == ("bob", None)
