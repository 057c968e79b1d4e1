"""Real gateways follow random releases without exposing a protected path.

The events are those of the two teams in tests/system/routes/test_release_properties.py. Anonymous
requests run throughout, so they also meet each gateway in the middle of an update. Between the
events, an operator reloads or restarts the gateway, or its updater. SEED=N selects the events.
"""

import itertools
import random
import time

import pytest

from tests.interop.gateways.operator_actions import actions_for
from tests.interop.gateways.release_load import JudgedLoad, Probe, send
from tests.interop.gateways.test_releases import case
from tests.interop.gateways.variants import REAL_VARIANTS
from tests.support.harness import until
from tests.support.pki import Pki
from tests.system.routes.release_fleet import Fleet
from tests.system.routes.release_model import HOST, PREVIEW_HOST, REQUESTS, TAGS, random_versions
from tests.system.routes.release_teams import SERVICES, Teams
from tests.system.status.problems import wait_problem

pytestmark = [pytest.mark.release, pytest.mark.long]

RELEASES, ROUNDS = 3, 8
PROBES = [Probe(*request, host, True) for request in REQUESTS for host in (HOST, PREVIEW_HOST)]


def is_consistent(gateway, node, names, probe):
    """Return True if the gateway treats the request as /v1/routes/match says."""
    match = node.get(f"/v1/routes/match?method={probe.method}&path={probe.path}&host={probe.host}")
    status, served = send(gateway, probe)
    receivers = {names[instance["Port"]] for instance in match["Instances"]}
    if match["Route"] is None or match["Route"]["Auth"] == "required" or not receivers:
        return isinstance(status, int) and status != 200
    return status == 200 and served in receivers


@pytest.mark.parametrize("variant", [case(v) for v in REAL_VARIANTS], ids=str)
@pytest.mark.usefixtures("connection_migration")
def test_random_releases_expose_no_path(gateway, variant, server, backend, seed, tmp_path):
    node = server()
    pki = Pki(node.binary, tmp_path / "pki")
    gateway.ca_file, gateway.default_certificate = pki.ca, pki.server
    rng = random.Random(seed)
    names, versions = {}, {}  # by port, and by name

    def judge(probe, status, served):
        is_exposed = status == 200 and versions[served].needs(probe.method, probe.path)
        return "exposed" if is_exposed else None

    def new_fleet(service):
        chosen = random_versions(rng)
        ports = {tag: [] for tag in TAGS}
        for tag in TAGS * 2:
            name = f"{tag}-{len(names)}"
            ports[tag].append(backend(name).port)
            names[ports[tag][-1]], versions[name] = name, chosen[tag]
        fleet = Fleet(node, rng, chosen, ports, service)
        fleet.start(TAGS[0], "passing")
        return fleet

    def new_teams():
        return Teams(node, rng, [new_fleet(service) for service in SERVICES])

    def await_gateway(teams):
        for probe in PROBES:
            what = f"{probe} after {teams.log[-1]}"
            until(what, lambda p=probe: is_consistent(gateway, node, names, p))
        assert not load.faults

    def follow(teams):
        action_round = rng.randrange(ROUNDS)
        for number in range(ROUNDS):
            for _ in range(rng.randint(1, 4)):
                teams.step()
                time.sleep(rng.choice((0, 0.3, 1)))  # the next event meets an unfinished update
            await_gateway(teams)
            if any(each.state.passing and not each.state.usable() for each in teams.fleets):
                wait_problem(node, "split_outage", Severity="critical")
            if number == action_round and (action := next(actions, None)):
                teams.log.append(action.__name__)
                action(gateway)
                await_gateway(teams)

    actions = actions_for(gateway)
    actions = itertools.cycle(rng.sample(actions, len(actions)))
    teams = new_teams()
    gateway.start(node, tmp_path / "gateway")
    with JudgedLoad(gateway, PROBES, judge) as load:
        for _ in range(RELEASES):
            try:
                follow(teams)
            except AssertionError as error:
                error.add_note(teams.describe())
                raise
            teams.clear()
            teams = new_teams()
    print(f"\nCOUNTS {variant.label}: {load.counts['requests']} requests")
    assert not load.faults and any(load.counts[name] for name in versions)
