"""All checks of a service fail, although its programs still serve."""

import contextlib

import pytest

from tests.support.availability import repeating
from tests.support.harness import until
from tests.system.outages.callers import undisturbed
from tests.system.outages.deployment import FAIL_OPEN

pytestmark = [pytest.mark.release, pytest.mark.long]

INSTANCES = 6
ROUTED, RESOLVED = ["web", "search"], ["search"]  # only search has fail-open=true


def observe_outage(site, callers, programs):
    site.wait_critical(programs)
    callers.wait_rounds(100)
    until("web to leave DNS", lambda: site.resolver.look_up("web") == set())


def test_broken_health_responses_fail_no_request(site):
    programs = site.add_service("web", INSTANCES) + site.add_service("search", meta=FAIL_OPEN)
    with undisturbed(site, ROUTED, RESOLVED) as callers:
        for program in programs:
            program.set_healthy(False)
        observe_outage(site, callers, programs)
        for program in programs:
            program.set_healthy(True)
        site.wait_served(programs)


def test_lost_heartbeats_fail_no_request(site):
    check = {"TTL": "5s"}
    programs = [site.add_instance("web", check=check) for _ in range(INSTANCES)]
    programs += [site.add_instance("search", check=check, meta=FAIL_OPEN) for _ in range(2)]

    def send_heartbeats():
        for program in programs:
            site.node.put(f"/v1/agent/check/pass/service:{program.id}")

    with contextlib.ExitStack() as heartbeats:
        heartbeats.enter_context(repeating(send_heartbeats, 0.5))
        site.wait_served(programs)
        with undisturbed(site, ROUTED, RESOLVED) as callers:
            heartbeats.close()
            observe_outage(site, callers, programs)
            heartbeats.enter_context(repeating(send_heartbeats, 0.5))
            site.wait_served(programs)


def test_agents_that_cannot_reach_the_servers_fail_no_request(site):
    agents = [site.network.client_agent(site.servers) for _ in range(INSTANCES)]
    programs = [site.add_instance("web", agent) for agent in agents]
    programs += [site.add_instance("search", agent, meta=FAIL_OPEN) for agent in agents[:2]]
    site.wait_served(programs)
    with undisturbed(site, ROUTED, RESOLVED) as callers:
        for agent in agents:
            site.network.isolate(agent)
        observe_outage(site, callers, programs)
        site.network.heal()
        site.wait_served(programs)
