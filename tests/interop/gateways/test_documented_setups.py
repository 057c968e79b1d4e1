"""The additional setups on the pages of APISIX, Envoy, Kong and Traefik."""

import json
import re
import socket
import textwrap
import time

import pytest

from tests.interop.gateways import apisix, envoy, kong, traefik
from tests.interop.gateways.gateway import page, snippet, with_places
from tests.interop.gateways.variants import VARIANTS, expect, get
from tests.support.ports import free_ports
from tests.system.routes.test_lost_permission import SHOP, shop_grant
from tests.system.routes.watcher import wait_state

pytestmark = [pytest.mark.extra, pytest.mark.release]

CREDENTIALS = {"Authorization": traefik.HEADER}
ROUTES = {
    "route-open": "/open/*",
    "route-closed": "/closed/* auth=required",
    "route-scoped": "/scoped/* auth=required scopes=admin",
}


def versions_of(module):
    variants = [variant for variant in VARIANTS if variant.driver is module.Driver]
    return pytest.mark.parametrize("variant", variants, ids=str)


@pytest.fixture
def registry(gateway, server, backend, tmp_path):
    """A function that starts a server with two services, and prepares the gateway for it."""

    def create(acl=False):
        node = server(acl=acl)
        for name, meta in (("web", ROUTES), ("quiet", {})):
            body = {"Name": name, "Address": "127.0.0.1", "Port": backend(name).port, "Meta": meta}
            node.put("/v1/agent/service/register", body)
        gateway.prepare(node, tmp_path / "gateway")
        return node

    return create


def envoy_config(gateway):
    places = {
        "127.0.0.1:8000": f"127.0.0.1:{gateway.port}",
        "port_value: 8500": f"port_value: {gateway.registry.http_port}",
    }
    return with_places(snippet("envoy", "# envoy.yaml"), places)


def start_envoy(gateway, config):
    options = ["--concurrency", "1", "--use-dynamic-base-id", "-l", "warning"]
    path = gateway.write("envoy.yaml", config)
    gateway.spawn([gateway.program, "-c", path, *options], "envoy.log")


def traefik_config():
    return snippet("traefik", "# traefik.yml\nentryPoints")


def start_traefik(gateway, config):
    places = {
        "127.0.0.1:8000": f"127.0.0.1:{gateway.port}",
        "127.0.0.1:8500": gateway.registry.http_address,
    }
    path = gateway.write("traefik.yml", with_places(config, places))
    gateway.spawn([gateway.program, f"--configFile={path}"], "traefik.log")


@versions_of(envoy)
@pytest.mark.parametrize("kind", SHOP)
def test_envoy_sends_its_token_and_survives_a_lost_permission(
    kind, gateway, server, backend, tmp_path
):
    def move(name, version):
        port = backend(f"{name}{version}").port
        service = {"Service": name, "Port": port, "Meta": {"route-x": f"/{name}"}}
        node.put("/v1/catalog/register", {"Node": name, "Address": "127.0.0.1", "Service": service})

    node = server(acl=True)
    gateway.prepare(node, tmp_path / "gateway")
    grant = shop_grant(node, kind)
    move("web", 1)
    move("shop", 1)
    addition = snippet("envoy", "# in envoy.yaml: the cluster rollcall")
    addition = with_places(addition, {"TOKEN": grant.secret})
    start_envoy(gateway, envoy_config(gateway) + textwrap.indent(addition, " " * 6))
    expect(gateway, get("/shop"), "shop1 /shop")
    grant.update("policy", Rules="")
    for version in (2, 3):
        move("shop", version)
        move("web", version)
        expect(gateway, get("/web"), f"web{version} /web")
        expect(gateway, get("/shop"), "shop1 /shop")
    grant.update("policy")
    expect(gateway, get("/shop"), "shop3 /shop")


@versions_of(envoy)
def test_envoy_custom_listener_authenticates_only_protected_routes(registry, gateway):
    registry()
    auth_by = {'"}': '", auth_by: envoy.filters.http.basic_auth}'}
    config = with_places(envoy_config(gateway), auth_by)
    generated_port = gateway.port
    [gateway.port] = free_ports(1)
    places = {"port_value: 8001": f"port_value: {gateway.port}", "alice:{SHA}...": traefik.USER}
    listener = with_places(snippet("envoy", "# in envoy.yaml: static_resources"), places)
    start_envoy(gateway, config + textwrap.indent(listener, "  "))
    expect(gateway, get("/open/x"), "web /open/x")
    expect(gateway, get("/closed/x"), 401)
    expect(gateway, get("/closed/x"), "web /closed/x", CREDENTIALS)
    expect(gateway, get("/scoped/x"), 403, CREDENTIALS)
    expect(gateway, get("/nothing"), 404)

    # No cluster has the filter's name, so the generated listener denies protected routes.
    gateway.port = generated_port
    expect(gateway, get("/open/x"), "web /open/x")
    expect(gateway, get("/closed/x"), 403, CREDENTIALS)


@versions_of(envoy)
def test_envoy_serves_http_1_0_and_an_offer_of_tls(registry, gateway):
    registry()
    start_envoy(gateway, envoy_config(gateway))
    offer = {"Connection": "Upgrade", "Upgrade": "TLS/1.2"}
    expect(gateway, get("/open/x"), "web /open/x", offer)
    with socket.create_connection(("127.0.0.1", gateway.port), 30) as connection:
        connection.sendall(b"GET /open/x HTTP/1.0\r\nHost: a.test\r\n\r\n")
        assert connection.makefile().readline().split()[1] == "200"


@versions_of(envoy)
@pytest.mark.parametrize("proxies", ["none", "10.0.0.7,10.1.0.0/16,::1,fd00::/8"])
def test_envoy_accepts_a_file_with_trusted_proxies(proxies, registry, gateway):
    flags = [f"-trusted-proxies={proxies}", "-listen=127.0.0.1:8000"]
    config = registry().cli("routes", "render", *flags, "envoy").stdout.decode()
    assert gateway.check(gateway.write("envoy.json", config)) == ""


@versions_of(traefik)
def test_traefik_sends_its_token(registry, gateway):
    node = registry(acl=True)
    addition = snippet("traefik", "# traefik.yml: providers.http")
    addition = with_places(addition, {"TOKEN": node.token})
    start_traefik(gateway, traefik_config() + textwrap.indent(addition, " " * 4))
    expect(gateway, get("/open/x"), "web /open/x")


@versions_of(traefik)
def test_traefik_catalog_provider_exposes_only_routes(registry, gateway):
    registry()
    config = with_places(traefik_config(), {"render/traefik": "render/traefik?endpoints=discovery"})
    provider = snippet("traefik", "# traefik.yml: providers\n")
    start_traefik(gateway, config + textwrap.indent(provider, "  "))
    expect(gateway, get("/open/x"), "web /open/x")
    for path in ("/", "/unused-consul", "/v1/status/leader", "/unused-quiet"):
        expect(gateway, get(path), 404)


@versions_of(traefik)
def test_traefik_catalog_provider_does_not_fall_back_to_a_broader_route(registry, gateway, backend):
    node = registry()
    front = {"Name": "front", "Address": "127.0.0.1", "Port": backend("front").port}
    node.put("/v1/agent/service/register", {**front, "Meta": {"route-all": "/*"}})
    node.put("/v1/agent/service/maintenance/web?enable=true")
    config = with_places(traefik_config(), {"render/traefik": "render/traefik?endpoints=discovery"})
    provider = snippet("traefik", "# traefik.yml: providers\n")
    start_traefik(gateway, config + textwrap.indent(provider, "  "))
    expect(gateway, get("/x"), "front /x")
    expect(gateway, get("/open/x"), 503)
    expect(gateway, get("/closed/x"), 403)


@versions_of(kong)
def test_kong_keeps_the_port_of_a_service_that_recovers_in_dns(registry, gateway, tmp_path):
    node = registry()
    rendered = node.cli("routes", "render", "-endpoints=discovery", "kong").stdout.decode()
    config = gateway.write("kong.json", rendered)
    settings = {"database": "off", "declarative_config": config, "dns_not_found_ttl": 1}
    settings["dns_resolver"] = f"127.0.0.1:{node.dns_port}"
    gateway.node = kong.KongNode(gateway.program, tmp_path / "kong", settings)
    gateway.node.start()
    gateway.port = gateway.node.port
    expect(gateway, get("/open/x"), "web /open/x")
    for enable in ("true", "false"):
        node.put(f"/v1/agent/service/maintenance/web?enable={enable}")
        time.sleep(3)  # Kong's cached records expire without a request
        assert gateway.node.proxy("GET", "/open/x").status in (200, 503)
    expect(gateway, get("/open/x"), "web /open/x")


@versions_of(kong)
def test_kong_gets_instances_and_restarts_after_a_rejection(server, backend, gateway, tmp_path):
    node = server()
    body = {"Name": "web", "Address": "127.0.0.1", "Meta": ROUTES}
    node.put("/v1/agent/service/register", {**body, "Port": backend("old").port})
    gateway.start(node, tmp_path / "gateway")
    wait_state(node, "edge-1", "current")
    node.put("/v1/routes/service/web/bad", {"Path": "/bad", "Plugins": {"kong": [{"name": "no"}]}})
    assert "'no' not enabled" in wait_state(node, "edge-1", "refused")["Refused"]["Error"]
    node.put("/v1/agent/service/register", {**body, "Port": backend("new").port})
    expect(gateway, get("/open/x"), "new /open/x")
    gateway.node.restart()
    expect(gateway, get("/open/x"), "new /open/x")
    assert "KEY" not in (tmp_path / "gateway/watch.log").read_text()


@versions_of(kong)
def test_kong_with_least_connections_avoids_a_crashed_instance(server, backend, gateway, tmp_path):
    node = server()
    for port, weight in ((free_ports(1)[0], 95), (backend("web").port, 5)):
        body = {"Name": "web", "ID": str(port), "Address": "127.0.0.1", "Port": port}
        weights = {"Passing": weight, "Warning": 1}
        node.put("/v1/agent/service/register", {**body, "Meta": ROUTES, "Weights": weights})
    settings = json.loads("{" + re.search('`("Upstream": .*?)`', page("kong"))[1] + "}")
    node.put("/v1/routes/policy", {"Rules": [{"Kong": settings}]})
    gateway.start(node, tmp_path / "gateway")
    expect(gateway, get("/open/x"), "web /open/x")
    assert {gateway.node.proxy("GET", "/open/x").status for _ in range(40)} == {200}


@versions_of(apisix)
def test_apisix_closes_routes_that_it_cannot_apply(server, backend, gateway, tmp_path):
    gateway.plugins = ("proxy-rewrite", "fault-injection")
    node = server()
    for name, meta in (("web", ROUTES), ("front", {"route-all": "/*"})):
        body = {"Name": name, "Address": "127.0.0.1", "Port": backend(name).port, "Meta": meta}
        node.put("/v1/agent/service/register", body)
    gateway.tolerates_rejections = True
    gateway.start(node, tmp_path / "gateway")
    expect(gateway, get("/open/x"), "web /open/x")
    expect(gateway, get("/closed/x"), 503)
    rule = {"Service": "web", "APISIX": {"Upstream": {"retries": "two"}}}
    node.put("/v1/routes/policy", {"Rules": [rule]})
    expect(gateway, get("/open/x"), 503)
    expect(gateway, get("/x"), "front /x")
