"""Kong and APISIX verify the certificates of services against a name that no client chooses."""

import pytest

from tests.system.routes.fake_apisix import FakeApisix
from tests.system.routes.fake_kong import FakeKong
from tests.system.routes.kong_syncer import KongSyncer
from tests.system.routes.sample_services import register
from tests.system.routes.syncer import Syncer

ROUTES = {  # the options, and the name that is verified
    "default": ("scheme=https", "pay.service.consul"),
    "named": ("scheme=https tls_name=pay.example.org", "pay.example.org"),
    "any": ("scheme=https verify=none", None),
    "plain": ("", None),
}


@pytest.fixture(scope="module")
def node(module_server):
    created = module_server()
    meta = {f"route-{name}": f"/{name} {options}" for name, (options, _) in ROUTES.items()}
    assert register(created, "pay", 9001, meta) == ""
    return created


@pytest.mark.parametrize("endpoints", ["inline", "discovery"])
def test_kong_verifies(node, endpoints):
    config = node.get(f"/v1/routes/render/kong-expressions?endpoints={endpoints}")
    hosts = {upstream["name"]: upstream.get("host_header") for upstream in config["upstreams"]}
    assert len(config["services"]) == len(ROUTES)
    for service in config["services"]:
        [route] = service["routes"]
        options, name = ROUTES[route["name"].rpartition(".")[2]]
        assert service.get("tls_verify") == (bool(name) if options else None)
        assert (hosts.get(service["host"]), route["preserve_host"]) == (name, not name)


def test_apisix_verifies_or_returns_503(node):
    routes = {each["id"]: each for each in node.get("/v1/routes/render/apisix-json")["routes"]}
    for path, (_, name) in ROUTES.items():
        [route] = [each for each in routes.values() if each["id"].endswith(f".{path}")]
        settings = [route["upstream"].get(key) for key in ("tls", "pass_host", "upstream_host")]
        assert settings == ([{"verify": True}, "rewrite", name] if name else [None] * 3)
        assert ("< 3019" in route.get("filter_func", "")) == bool(name)
        assert (route["id"] + ".." in routes) == bool(name)


def test_sync_verifies_with_the_policy_and_with_rejected_settings(server, tmp_path):
    with FakeApisix() as apisix, FakeKong() as kong:
        to_apisix = Syncer(server(), apisix, tmp_path)
        to_kong = KongSyncer(to_apisix.node, kong, tmp_path)
        to_apisix.publish("pay", {"a": "/* scheme=https"})
        for retries, status, extra in ((-1, 1, {}), (1, 0, {"ca_certs": ["PEM"]})):
            to_apisix.policy(
                {"APISIX": {"Upstream": {"retries": retries, "tls": {"ca_certs": ["PEM"]}}}}
            )
            to_apisix.once(status=status)
            [upstream] = apisix.objects("upstreams").values()
            assert upstream["tls"] == {"verify": True, **extra}
            assert upstream["upstream_host"] == "pay.service.consul"
        to_kong.once()
        assert [service["tls_verify"] for service in kong.entities("/services")] == [True]
        assert to_kong.once() == to_apisix.once() == "0 created, 0 updated, 0 deleted.\n"
