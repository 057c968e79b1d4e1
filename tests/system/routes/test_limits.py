"""`routes render` prints the gateway's limits, and the features that a configuration lacks."""

import re

import pytest

from tests.interop.gateways.gateway import page
from tests.system.routes.watcher import publish, watcher_factory

FORMATS = {
    "APISIX": ["apisix-json", "apisix-yaml"],
    "Caddy": ["caddy"],
    "Envoy": ["envoy"],
    "HAProxy": ["haproxy"],
    "Kong": ["kong", "kong-expressions"],
    "nginx": ["nginx"],
    "Traefik": ["traefik"],
    "": ["openapi", "prometheus-sd"],
}


@pytest.fixture(scope="module")
def node(module_server):
    return module_server()


@pytest.fixture
def watch(node, tmp_path):
    yield from watcher_factory(node, tmp_path)


def printed_limits(text):
    return re.findall(r"^Gateway limit (\w+): (.*)$", text, re.MULTILINE)


@pytest.mark.parametrize("gateway", FORMATS)
def test_printed_limits_are_those_of_the_manual(node, gateway):
    section = page("README").partition("## Gateway limits")[2].partition("\n## ")[0]
    rows = re.findall(r"^\| `(\w+)` \| ([^|]+) \| (.*) \|$", section, re.MULTILINE)
    assert rows
    documented = [(n, text.replace("`", "")) for n, to, text in rows if gateway in to.split(", ")]
    for name in FORMATS[gateway]:
        result = node.cli("routes", "render", "-endpoints=discovery", name)
        assert printed_limits(result.stderr.decode()) == documented
        assert "Gateway limit" not in result.stdout.decode()


def test_limit_of_discovery_is_not_printed_for_inline_endpoints(node):
    names = dict(printed_limits(node.cli("routes", "render", "caddy").stderr.decode()))
    assert "websocket_reload" in names and "dns_outage" not in names


def test_watch_prints_limits_once_and_lost_features_when_they_change(node, watch):
    publish(node, "/a timeout=5s")
    watcher = watch("edge", target="nginx")
    watcher.wait_logged("route features: timeout.")
    publish(node, "/second timeout=5s")
    watcher.wait_text("/second")
    publish(node, "/a auth=required scopes=read")
    watcher.wait_logged("route features: auth, scopes.")
    publish(node, "/a")
    watcher.wait_logged("now preserves all route features")
    assert watcher.log().count("route features") == 3
    assert [name for name, _ in printed_limits(watcher.log())] == ["old_workers"]


@pytest.mark.parametrize(("status", "is_set"), [(0, True), (1, False)])
def test_stream_close_delay_auto_asks_the_installed_caddy(node, watch, tmp_path, status, is_set):
    caddy = tmp_path / "caddy"
    caddy.write_text(f"#!/bin/sh\ngrep -q stream_close_delay && exit {status}\n")
    caddy.chmod(0o755)
    publish(node, "/a")
    path = {"PATH": f"{tmp_path}:/usr/bin:/bin"}
    result = node.cli("routes", "render", "-stream-close-delay=auto", "caddy", env=path)
    assert ('"stream_close_delay":3600000000000' in result.stdout.decode()) == is_set
    assert ("found no Caddy 2.7" in result.stderr.decode()) != is_set
    assert node.cli("routes", "render", "caddy", env=path).stdout == result.stdout
