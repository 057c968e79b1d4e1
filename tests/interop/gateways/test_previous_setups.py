"""Today's output works with the setups of earlier guides, which are in previous/."""

from pathlib import Path

import pytest

from tests.interop.gateways import gateway as guides
from tests.interop.gateways.scenario_services import LOGIN
from tests.interop.gateways.scenario_site import BALANCER, Site
from tests.interop.gateways.scenarios import FORWARDED, assert_host_is_not_forged
from tests.interop.gateways.variants import VARIANTS

pytestmark = [pytest.mark.long, pytest.mark.release]

PREVIOUS = Path(__file__).parent / "previous"
WITH_PREVIOUS = [v for v in VARIANTS if (PREVIOUS / f"{v.driver.name}.md").exists()]
CASES = [
    pytest.param(v, setup, marks=[] if v.from_debian else [pytest.mark.extra], id=f"{v}-{setup}")
    for v in WITH_PREVIOUS
    for setup in (["default", "auth_service"] if v.driver.name == "nginx" else ["default"])
]


@pytest.fixture(autouse=True)
def connection_migration(network):
    Path("/proc/sys/net/ipv4/tcp_migrate_req").write_text("1")  # as Caddy's guide requires


@pytest.mark.parametrize(("variant", "setup"), CASES)
def test_previous_setup_keeps_working(variant, setup, server, tmp_path, monkeypatch):
    variant.require()
    monkeypatch.setattr(guides, "GUIDES", str(PREVIOUS))
    gateway = variant.driver(variant.program)
    with Site(server(), gateway) as site:
        site.start(setup, tmp_path)
        assert site.send("/private/x").status == 401
        site.received("/private/x", gateway.credentials if setup == "default" else LOGIN)
        if gateway.name != "caddy":  # Caddy has always replaced these headers
            headers = site.received("/echo/x", FORWARDED, source=BALANCER)
            assert {name: headers[name.lower()] for name in FORWARDED} == FORWARDED
        if gateway.name != "nginx":  # its server block needs a new line
            assert_host_is_not_forged(site)


@pytest.mark.parametrize("variant", [v for v in WITH_PREVIOUS if v.from_debian], ids=str)
def test_proxy_in_front_can_still_set_the_user(variant, server, tmp_path, monkeypatch):
    variant.require()
    gateway = variant.driver(variant.program)
    monkeypatch.setattr(gateway, "setup_flags", lambda: " -unprotected=serve")
    with Site(server(), gateway) as site:
        site.start("default", tmp_path)
        headers = site.received("/echo/x", {"Remote-User": "bob", "X-Rollcall-Scopes": "forged"})
        assert (headers.get("remote-user"), headers.get("x-rollcall-scopes")) == ("bob", None)
