"""Instances are removed on request. The last resort does not keep them."""

import pytest

from tests.support.harness import until
from tests.system.outages.callers import calling, undisturbed

pytestmark = [pytest.mark.release, pytest.mark.long]

INSTANCES = 6


def wait_unserved(site, service):
    site.wait_gateway(service, [])
    until("requests to fail", lambda: site.gateway.responder(service).startswith("status "))
    until("lookups to be empty", lambda: site.resolver.look_up(service) == set())


def start_hosts(site, config=None):
    """Return three client agents, and the instance of the service cache that each of them has."""
    agents = [site.network.client_agent(site.servers, config=config) for _ in range(3)]
    programs = [site.add_instance("cache", agent) for agent in agents]
    site.wait_served(programs)
    return agents, programs


def test_a_mass_deregistration_fails_requests_until_it_is_undone(deploy):
    site = deploy(gateway_flags="-share=30%")
    programs = site.add_service("web", INSTANCES)
    site.add_service("search")
    with calling(site, ["web", "search"], ["web", "search"]) as callers:
        for program in programs:
            site.node.put(f"/v1/agent/service/deregister/{program.id}")
        wait_unserved(site, "web")
        callers.wait_rounds(5)
        site.node.output("services", "undo", "web", *(program.id for program in programs))
        site.wait_served(programs)
    assert {service for service, _ in callers.failed_requests()} == {"web"}
    assert {service for service, _ in callers.failed_lookups()} == {"web"}


def test_a_slow_rolling_restart_of_agents_removes_one_instance_at_a_time(site):
    agents, programs = start_hosts(site)
    with undisturbed(site, ["cache"]):
        for agent, program in zip(agents, programs, strict=True):
            agent.stop()
            site.wait_gateway("cache", [other for other in programs if other is not program])
            assert program.endpoint not in site.statuses("cache")
            agent.start()
            site.wait_served(programs)


def test_stopping_all_agents_fails_requests_until_they_return(site):
    agents, programs = start_hosts(site)
    with calling(site, ["cache"]) as callers:
        for agent in agents:
            agent.stop()
        wait_unserved(site, "cache")
        callers.wait_rounds(5)
        for agent in agents:
            agent.start()
        site.wait_served(programs)
    assert callers.failed_requests()


def test_stopping_all_agents_without_a_leave_fails_no_request(site):
    agents, programs = start_hosts(site, {"leave_on_terminate": False})
    with undisturbed(site, ["cache"]) as callers:
        for agent in agents:
            agent.stop()
        site.wait_critical(programs)
        callers.wait_rounds(150)  # outlasts the downtime after which checks keep their status
        for agent in agents:
            agent.start()
        site.wait_served(programs)
