"""Random releases keep each instance's restrictions, and leave a running service usable.

The test evaluates the generated configuration of Envoy, which prints the plan of all gateways.
tests/interop/gateways/test_random_releases.py sends the same events to real gateways.
"""

import random
from dataclasses import dataclass

import pytest

from tests.system.routes.envoy_model import AUTH_BY, AUTHENTICATED, evaluate
from tests.system.routes.release_fleet import SPLIT, Fleet
from tests.system.routes.release_model import (
    HOST,
    PREVIEW_HOST,
    REQUESTS,
    SERVICE,
    TAGS,
    random_versions,
)
from tests.system.routes.split_weights import find_all

RENDER = f"/v1/routes/render/envoy?auth_by={AUTH_BY}&endpoints=inline"
PORTS = {tag: range(8010 + 10 * i, 8012 + 10 * i) for i, tag in enumerate(TAGS)}
INSTANCE_EVENTS = ("start", "stop", "maintenance", "check")
STEPS = 30


@dataclass(frozen=True)
class Result:
    needs: frozenset
    weights: dict  # by port
    uses_subset: bool
    is_derived: bool


def results_of(config):
    """Return the result of each request, by host."""
    table = next(find_all(config, "route_config"))
    weights = {
        cluster["name"]: {
            next(find_all(endpoint, "port_value")): endpoint["load_balancing_weight"]
            for endpoints in find_all(cluster, "lb_endpoints")
            for endpoint in endpoints
        }
        for cluster in config["static_resources"]["clusters"]
    }

    def result(host, method, path):
        outcome = evaluate(table, path, method, host)
        needs = frozenset("login" if each == AUTHENTICATED else each for each in outcome.needs)
        cluster = outcome.cluster or ""
        return Result(needs, weights.get(cluster, {}), ".." in cluster, outcome.is_derived)

    return {
        host: {request: result(host, *request) for request in REQUESTS}
        for host in (HOST, PREVIEW_HOST)
    }


def check_restrictions(fleet, results):
    for host, by_request in results.items():
        for request, result in by_request.items():
            for port in result.weights:
                published = fleet.versions[fleet.state.tags[port]].needs(*request)
                assert published <= result.needs, f"{port} is exposed to {request} at {host}"


def check_receivers(fleet, results):
    state = fleet.state
    for request, result in results[HOST].items():
        if not result.uses_subset:
            assert set(result.weights) == state.usable(), request
    for request, result in results[PREVIEW_HOST].items():
        if state.preview is not None:
            assert set(result.weights) == state.with_tag(state.preview), f"preview: {request}"


def check_outage_is_reported(fleet):
    if fleet.state.passing and not fleet.state.usable():
        warnings = fleet.node.get(SPLIT)["Warnings"]
        assert any(f"`rollcall routes split {SERVICE} " in each for each in warnings), warnings


def check_nothing_is_left(fleet, results):
    """The only version with a share gets no further restrictions."""
    tags = {tag for tag in fleet.state.tags.values() if not fleet.state.is_idle(tag)}
    for request, result in results[HOST].items():
        if len(tags) == 1 and result.weights and not result.is_derived:
            assert result.needs == fleet.versions[min(tags)].needs(*request), request


def check_event(event, before, after, results_before, results):
    name, subject = event[:2]
    if name == "split" and subject and event[2] == 200:
        assert after.usable(), "an unforced split has stopped the service"
    if name == "restore" and before.usable() and after.passing:
        assert after.usable(), "a restore has stopped the service"
    has_others = any(not after.is_idle(tag) for tag in after.tags.values())
    if name == "preview" or (name in INSTANCE_EVENTS and after.is_idle(subject) and has_others):
        assert results[HOST] == results_before[HOST], "it has no share, but changed production"


def run_release(node, rng, subsets):
    fleet = Fleet(node, rng, random_versions(rng, subsets), PORTS)
    results = results_of(node.get(RENDER))
    held = None  # the routes that a gateway keeps
    try:
        for _ in range(STEPS):
            before, results_before = fleet.state, results
            event = fleet.step()
            results = results_of(node.get(RENDER))
            check_restrictions(fleet, results)
            check_receivers(fleet, results)
            check_outage_is_reported(fleet)
            if not subsets:  # a route with a subset ignores the split
                check_nothing_is_left(fleet, results)
                check_event(event, before, fleet.state, results_before, results)
            if held is not None:
                mode = rng.choice(("apply", "deny", "close"))
                fleet.log.append(("render with held routes", mode))
                config = node.call("POST", f"{RENDER}&restrictions={mode}", held)
                check_restrictions(fleet, results_of(config))
            if rng.random() < 0.25:
                fleet.log.append(("hold", None))
                held = [{"Service": SERVICE, "Routes": node.get(f"/v1/routes?service={SERVICE}")}]
    except AssertionError as error:
        error.add_note(f"{fleet.describe()}\n{node.output('routes', 'list')}")
        raise
    fleet.clear()


@pytest.mark.parametrize("releases", [15, pytest.param(400, marks=pytest.mark.long)])
@pytest.mark.parametrize("subsets", [False, True], ids=["splits", "subsets"])
def test_random_releases_follow_the_rules(server, seed, subsets, releases):
    node = server()
    for number in range(releases):
        run_release(node, random.Random(f"{seed} {number}"), subsets)
