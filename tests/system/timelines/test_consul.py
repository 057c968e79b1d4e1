"""Rollcall and a real Consul have the same instances and locks at the same times."""

import random

import pytest

from tests.system.timelines.agent_lives import RELOADS, RESTARTS, reload_lives, restart_lives
from tests.system.timelines.comparison import compare
from tests.system.timelines.deployments import TOPOLOGIES, deployed
from tests.system.timelines.differences import CONSUL
from tests.system.timelines.life import CATALOG, HEALTH
from tests.system.timelines.player import Player
from tests.system.timelines.service_lives import DURATION_S, service_lives

pytestmark = [pytest.mark.long, pytest.mark.exclusive, pytest.mark.parallel(3)]

SCENARIOS = {
    "services": (service_lives, []),
    "reload": (reload_lives, RELOADS),
    "restart": (restart_lives, RESTARTS),
}


@pytest.mark.usefixtures("consul_program", "memory_disk")
@pytest.mark.parametrize("scenario", SCENARIOS)
@pytest.mark.parametrize("topology", TOPOLOGIES)
def test_timelines_agree(real_consul, network, tmp_path, seed, topology, scenario):
    create_lives, agent_events = SCENARIOS[scenario]
    lives = dict(enumerate(create_lives(random.Random(f"{seed} {topology}"), topology), 1))
    with deployed(topology, network, real_consul(), tmp_path) as deployments:
        samples = Player(lives, *deployments).play(agent_events, DURATION_S)

    unintended, intended = compare(lives, agent_events, samples)
    events = sum(len(life.events) for life in lives.values())
    print(
        f"{len(lives)} lives, {events} events, {len(samples)} samples; intended: {dict(intended)}"
    )
    if unintended:
        raise AssertionError("\n".join([f"{len(unintended)} lives differ", *unintended]))

    # Two products that reject every request would agree too.
    seen = {(fact.number, fact.view) for sample in samples for fact in sample.facts[CONSUL]}
    for number, life in lives.items():
        for view in CATALOG + HEALTH + life.check_locks + life.ttl_locks:
            assert (number, view) in seen, f"Consul never had {view} for {life}"
