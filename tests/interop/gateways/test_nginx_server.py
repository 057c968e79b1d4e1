"""The generated server block of nginx, in the cases that its guide's command does not cover."""

import pytest

from tests.interop.gateways import nginx
from tests.interop.gateways.scenario_site import Site
from tests.interop.gateways.variants import VARIANTS

pytestmark = [pytest.mark.ci, pytest.mark.release]


class CarelessOperator(nginx.Driver):
    def http_settings(self):
        return "satisfy any; allow all; underscores_in_headers on;\n" + super().http_settings()


@pytest.fixture
def gateway():
    variant = next(each for each in VARIANTS if each.label == "nginx")
    variant.require()
    return CarelessOperator(variant.program)


def test_authentication_service_is_never_cached(server):
    node = server()
    path = "/v1/routes/render/nginx?allow_empty&listen=:80&auth_by="
    location = node.request("GET", path + "127.0.0.1:9/auth").text.partition("location = ")[2]
    assert "proxy_cache off;" in location.partition("\n    }")[0]
    assert node.request("GET", path + "http://127.0.0.1:9/auth").status == 400


@pytest.mark.parametrize(("flags", "status"), [("", 401), (" -auth-by=", 403)])
def test_protected_routes_stay_closed(gateway, flags, status, server, tmp_path, monkeypatch):
    monkeypatch.setattr(gateway, "setup_flags", lambda: flags)
    with Site(server(), gateway) as site:
        site.start("default", tmp_path)
        assert site.send("/private/x").status == status
        with_login = site.send("/private/x", gateway.credentials).status
        assert with_login == (200 if status == 401 else 403)
        assert site.send("/scoped/x", gateway.credentials).status == 403
        assert "mallory" not in str(site.received("/echo/x", {"Remote_User": "mallory"}))
        log = (tmp_path / "gateway/watch.log").read_text()
        assert ("route features: auth" in log or ", auth" in log) == (status == 403)
