"""A route moves between healthy instances, and no request fails."""

import functools
import os

import pytest

from tests.interop.gateways.play import plain
from tests.interop.gateways.test_zones import running, variants
from tests.interop.gateways.variants import REAL_VARIANTS, expect, get
from tests.support.harness import until
from tests.system.routes.test_envoy_discovery import RESTORES, register_services, save_snapshot
from tests.system.routes.watcher import wait_state

pytestmark = [pytest.mark.release, pytest.mark.extra]

REGISTER = "/v1/agent/service/register"
COLORS = ("blue", "green")
ROUTE = "/v1/routes/service/web/web"


def register_colors(node, backend):
    for color in ("blue", "green"):
        body = {"Name": "web", "ID": color, "Tags": [color], "Address": "127.0.0.1"}
        node.put(REGISTER, {**body, "Port": backend(color).port})
    node.put(ROUTE, {"Path": "/web/*", "Subset": "blue"})


def switch(node, gateway, color, snapshot=None):
    """Send the route to another subset. Return the number of failed requests until it applies."""
    responses = []

    def applies():
        responses.append(plain(gateway.port, get("/web/x"), {}))
        return responses[-1] == f"{color} /web/x"

    if snapshot:
        node.put("/v1/snapshot", snapshot)
    else:
        node.put(ROUTE, {"Path": "/web/*", "Subset": color})
    until(color, applies)
    return sum(not str(response).endswith("/web/x") for response in responses)


@variants(v for v in REAL_VARIANTS if not v.from_debian and v.driver.name != "caddy")
def test_subset_changes_without_a_failed_request(variant, server, backend, tmp_path):
    variant.require()
    node = server()
    register_colors(node, backend)
    with running(variant, node, tmp_path) as gateway:
        assert [switch(node, gateway, color) for color in ("green", "blue") * 3] == [0] * 6


@pytest.mark.parametrize("others", [0, 100])  # a long list of routes is split
@variants(v for v in REAL_VARIANTS if v.driver.name == "envoy")
def test_envoy_with_a_rejected_cluster_is_outdated_but_updated(
    variant, others, server, backend, tmp_path
):
    variant.require()
    node = server()
    register_services(node, others)
    register_colors(node, backend)
    with running(variant, node, tmp_path) as gateway:
        wait_state(node, "edge-1", "current")
        os.unlink(gateway.ca_file)
        node.put(REGISTER, {"Name": "tls", "Port": 1, "Meta": {"route-a": "/tls scheme=https"}})
        assert switch(node, gateway, "green") == 0
        wait_state(node, "edge-1", "outdated")
        node.put("/v1/agent/service/deregister/tls")
        node.delete("/v1/routes/claims/tls")
        wait_state(node, "edge-1", "current")


@variants(v for v in REAL_VARIANTS if v.driver.name in ("envoy", "traefik"))
def test_split_exchanges_protected_paths_with_the_instances(variant, server, backend, tmp_path):
    def give_all_to(color):
        splits = [{"Tag": each, "Weight": 100 if each == color else 0} for each in COLORS]
        node.put("/v1/routes/split/web", {"Splits": splits})

    def is_served_by(color):
        results = {each: plain(gateway.port, get(f"/{each}/x"), {}) for each in COLORS}
        for owner, result in results.items():
            assert result == 401 or str(result).split()[0] in set(COLORS) - {owner}, results
        return all(results[each] == f"{color} /{each}/x" for each in COLORS if each != color)

    variant.require()
    node = server()
    for color in COLORS:
        meta = {"route-all": "/*", "route-own": f"/{color}/* auth=required"}
        body = {"Name": "web", "ID": color, "Tags": [color], "Address": "127.0.0.1", "Meta": meta}
        node.put(REGISTER, {**body, "Port": backend(color).port})
    give_all_to("green")
    with running(variant, node, tmp_path) as gateway:
        expect(gateway, get("/x"), "green /x")
        for color in COLORS * 5:
            give_all_to(color)
            until(color, functools.partial(is_served_by, color))


@pytest.mark.parametrize("protects", [False, True])
@variants(v for v in REAL_VARIANTS if v.driver.name == "envoy")
def test_split_waits_until_envoy_has_applied_it(variant, protects, server, backend, tmp_path):
    variant.require()
    node = server()
    for color in COLORS:
        meta = {"route-all": "/*"} | ({"route-own": f"/{color} auth=required"} if protects else {})
        body = {"Name": "web", "ID": color, "Tags": [color], "Address": "127.0.0.1", "Meta": meta}
        node.put(REGISTER, {**body, "Port": backend(color).port})
    with running(variant, node, tmp_path) as gateway:
        wait_state(node, "edge-1", "current")
        for color in COLORS * 4:
            shares = [f"{each}={100 if each == color else 0}" for each in COLORS]
            node.output("routes", "split", "-wait=30s", "web", *shares)
            assert {plain(gateway.port, get("/x"), {}) for _ in range(5)} == {f"{color} /x"}


@pytest.mark.parametrize("kind", RESTORES)
@variants(v for v in REAL_VARIANTS if v.driver.name == "envoy")
def test_envoy_follows_a_restore_without_a_failed_request(variant, kind, server, backend, tmp_path):
    variant.require()
    node = server()
    register_colors(node, backend)
    with running(variant, node, tmp_path) as gateway:
        for _ in range(3):
            snapshot = save_snapshot(node, kind)
            assert switch(node, gateway, "green") == 0
            assert switch(node, gateway, "blue", snapshot) == 0
