"""Random releases keep each instance's restrictions, and leave a running service usable.

The test evaluates the generated configuration of Envoy, which prints the plan of all gateways.
tests/interop/gateways/test_random_releases.py sends the same events to real gateways.
"""

import random
from dataclasses import dataclass
from functools import partial

import pytest

from tests.system.routes.envoy_model import AUTH_BY, AUTHENTICATED, Envoy, evaluate
from tests.system.routes.release_fleet import SPLIT, Fleet
from tests.system.routes.release_model import (
    HOST,
    OWN_HOST,
    PREVIEW_HOST,
    REQUESTS,
    SERVICE,
    STRIPPED,
    TAGS,
    random_imported_versions,
    random_versions,
    random_versions_with_own_host,
)
from tests.system.routes.release_teams import SERVICES, Teams
from tests.system.routes.split_weights import find_all

RENDER = f"/v1/routes/render/envoy?auth_by={AUTH_BY}&allow_empty"
PORTS = {tag: range(8010 + 10 * i, 8012 + 10 * i) for i, tag in enumerate(TAGS)}
INSTANCE_EVENTS = ("start", "stop", "maintenance", "check")
STEPS = 30
# The versions of each kind of release, and the number of releases in the quick level.
KINDS = {
    "splits": (random_versions, 10),
    "subsets": (partial(random_versions, subsets=True), 6),
    "own-host": (random_versions_with_own_host, 5),
    "imports": (random_imported_versions, 3),
}


@dataclass(frozen=True)
class Result:
    needs: frozenset
    weights: dict  # by port
    uses_subset: bool
    is_derived: bool


def results_of(config):
    table = next(find_all(config, "route_config"))
    weights = {
        cluster["name"]: {
            next(find_all(endpoint, "port_value")): endpoint["load_balancing_weight"]
            for endpoints in find_all(cluster, "lb_endpoints")
            for endpoint in endpoints
        }
        for cluster in config["static_resources"]["clusters"]
    }
    return evaluate_all(table, weights)


def evaluate_all(table, weights):
    """Return the result of each request, by host. weights has the instances of each cluster."""

    def result(host, method, path):
        outcome = evaluate(table, path, method, host)
        needs = frozenset("login" if each == AUTHENTICATED else each for each in outcome.needs)
        cluster = outcome.cluster or ""
        return Result(needs, weights.get(cluster, {}), ".." in cluster, outcome.is_derived)

    return {
        host: {request: result(host, *request) for request in REQUESTS}
        for host in (HOST, PREVIEW_HOST, OWN_HOST)
    }


def check_restrictions(fleet, results):
    for host in (HOST, PREVIEW_HOST):
        for request, result in results[host].items():
            for port in result.weights:
                tag = next(tag for tag, ports in PORTS.items() if port in ports)
                published = fleet.versions[tag].needs(*request)
                assert published <= result.needs, f"{port} is exposed to {request} at {host}"


def check_polling_gateway(fleet, envoy):
    """Envoy polls routes and instances separately, in any order."""
    for _ in range(fleet.rng.randrange(3)):
        kind = fleet.rng.choice(Envoy.KINDS)
        fleet.log.append(("Envoy polls", kind))
        envoy.poll(kind)
        check_restrictions(fleet, evaluate_all(envoy.table, envoy.clusters))


def check_own_host(fleet, results):
    """A host that leads to one tag of a split has the protection of production, or is reported."""
    if not any(v.own_route and v.tag in fleet.state.split for v in fleet.versions.values()):
        return
    for request, result in results[OWN_HOST].items():
        production = results[HOST][request]
        if result.weights and not production.is_derived and not production.needs <= result.needs:
            errors = str(fleet.node.get("/v1/routes/errors"))
            assert "routes preview" in errors, f"{request} has less protection at {OWN_HOST}"


def check_receivers(fleet, results):
    state = fleet.state
    for request, result in results[HOST].items():
        if fleet.versions[TAGS[0]].is_imported:
            assert all(not state.is_idle(state.tags[port]) for port in result.weights), request
        elif not result.uses_subset:
            assert set(result.weights) == state.usable(), request
    for request, result in results[PREVIEW_HOST].items():
        if state.preview is not None:
            assert set(result.weights) == state.with_tag(state.preview), f"preview: {request}"


def check_requests_succeed(fleet, results):
    """Each version has a route for every request, so none fails while those with a share pass."""
    state = fleet.state
    failing = [tag for port, tag in state.tags.items() if port not in state.passing]
    if state.usable() and all(map(state.is_idle, failing)):
        for request, result in results[HOST].items():
            assert result.weights, f"{request} reaches no instance"


def check_outage_is_reported(fleet):
    if fleet.state.passing and not fleet.state.usable():
        warnings = fleet.node.get(SPLIT)["Warnings"]
        assert any(f"`rollcall routes split {SERVICE} " in each for each in warnings), warnings


def check_operator_is_warned(fleet, event, before):
    """The commands of a release warn before a split stops the service, and when it does."""
    after = fleet.state
    if fleet.output is not None and before.usable() and after.passing and not after.usable():
        assert "split" in fleet.output, "the command has stopped the service without a warning"
    if event[0] == "start" and event[2] in after.passing - after.usable():
        output = fleet.node.output("catalog", "wait", f"-port={event[2]}", SERVICE)
        assert "split" in output, "the new instance gets no requests, and there is no warning"


def check_nothing_is_left(fleet, results):
    """The only version with a share gets no further restrictions, except through strip."""
    tags = {tag for tag in fleet.state.tags.values() if not fleet.state.is_idle(tag)}
    for request, result in results[HOST].items():
        is_plain = not result.is_derived and not request[1].startswith(STRIPPED)
        if len(tags) == 1 and result.weights and is_plain:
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


def run_release(node, rng, kind):
    fleet = Fleet(node, rng, KINDS[kind][0](rng), PORTS)
    envoy = Envoy(node, endpoints=rng.choice(("inline", "discovery")))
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
            check_operator_is_warned(fleet, event, before)
            check_own_host(fleet, results)
            check_polling_gateway(fleet, envoy)
            if kind != "subsets":  # a route with a subset ignores the split
                check_requests_succeed(fleet, results)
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


@pytest.mark.parametrize("factor", [1, pytest.param(25, marks=pytest.mark.long)], ids="x{}".format)
@pytest.mark.parametrize("kind", KINDS)
def test_random_releases_follow_the_rules(server, seed, kind, factor):
    node = server(config={"route_imports": kind == "imports"})
    for number in range(KINDS[kind][1] * factor):
        run_release(node, random.Random(f"{seed} {kind} {number}"), kind)


def check_plan_of_teams(teams):
    """The plan sends each request to the service that owns it, with that service's restrictions."""
    for request, result in results_of(teams.node.get(RENDER))[HOST].items():
        for port in result.weights:
            fleet = next(fleet for fleet in teams.fleets if port in fleet.state.tags)
            assert fleet.service == teams.routes[request]["Service"], request
            published = fleet.versions[fleet.state.tags[port]].needs(*request)
            assert published <= result.needs, f"{port} is exposed to {request}"


@pytest.mark.parametrize("count", [4, pytest.param(150, marks=pytest.mark.long)], ids="x{}".format)
def test_two_teams_keep_their_protected_requests(server, seed, count):
    node = server()
    other_ports = {tag: [port + 100 for port in ports] for tag, ports in PORTS.items()}
    for number in range(count):
        rng = random.Random(f"{seed} teams {number}")
        pairs = zip((PORTS, other_ports), SERVICES, strict=True)
        teams = Teams(node, rng, [Fleet(node, rng, random_versions(rng), *pair) for pair in pairs])
        try:
            for _ in range(STEPS):
                teams.step()
                check_plan_of_teams(teams)
        except AssertionError as error:
            error.add_note(teams.describe())
            raise
        teams.clear()
