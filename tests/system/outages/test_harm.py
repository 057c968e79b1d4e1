"""Cases in which the last resort could send requests to the wrong program."""

import time

import pytest

from tests.support.availability import repeating
from tests.support.harness import until
from tests.system.outages.callers import calling, undisturbed

pytestmark = [pytest.mark.release, pytest.mark.long]

DEMOTION_S = 150  # two minutes beside a passing instance, and time for the leader to notice


def responders(site, service):
    """Return the programs or the failures that the requests of a service reach."""
    with calling(site, [service]) as callers:
        pass
    return {result for _, result in callers.requests}


def wait_responders(site, service, programs):
    """Wait until nginx has loaded a file with these programs. Further requests reach no other."""
    names = {program.name for program in programs}
    site.wait_gateway(service, programs)
    site.wait_reloaded(service, programs)
    assert responders(site, service) == names


def test_a_reused_address_gets_no_request_after_a_refused_probe(site):
    replaced, *others = programs = site.add_service("web", 3)
    with undisturbed(site, ["web"]) as callers:
        for program in programs:
            program.set_healthy(False)
        site.wait_critical(programs)
        replaced.kill()
        wait_responders(site, "web", others)
        # The new program needs the same database, so the old check gets 503 again.
        (site.directory / f"billing-{replaced.port}.fail").touch()
        site.start_program("billing", at=replaced)

        def output():  # the catalog gets a new output only after a delay
            return site.node.get("/v1/agent/checks")[f"service:{replaced.id}"]["Output"]

        until("a probe of the new program", lambda: "billing" in output())
        callers.wait_rounds()


def test_a_reused_address_of_a_silent_instance_gets_requests_until_it_is_registered(site):
    replaced, *others = programs = [site.add_instance("web", check={"TTL": "5s"}) for _ in range(3)]

    def send_heartbeats():
        for program in programs:
            site.node.put(f"/v1/agent/check/pass/service:{program.id}")

    with repeating(send_heartbeats, 0.5):
        site.wait_served(programs)
    site.wait_critical(programs)
    replaced.kill()
    billing = site.start_program("billing", at=replaced)
    until("a request at the wrong program", lambda: site.gateway.responder("web") == billing.name)
    site.register(billing)
    wait_responders(site, "web", others)


def test_a_program_that_fails_its_check_in_order_to_stop_is_drained(site):
    stopping, last = site.add_service("web")
    with undisturbed(site, ["web"], ["web"]):
        stopping.set_healthy(False)
        wait_responders(site, "web", [last])
        stopping.kill()

    # The last instance has no replacement, so it gets requests until it exits.
    last.set_healthy(False)
    site.wait_critical([last])
    wait_responders(site, "web", [last])
    last.kill()
    site.wait_gateway("web", [])


def fail_over(site, meta=None):
    """Return the former and the new primary of a service whose check selects the primary."""
    former, primary = site.start_program("db"), site.start_program("db")
    primary.set_healthy(False)
    for program in (former, primary):
        site.register(program, meta=meta)
    site.wait_served([former])
    former.set_healthy(False)
    primary.set_healthy(True)
    site.wait_critical([former])
    site.wait_served([primary])
    wait_responders(site, "db", [primary])
    return former, primary


def test_a_former_primary_gets_no_request_after_two_minutes(site):
    _, primary = fail_over(site)
    time.sleep(DEMOTION_S)  # the expiry has no visible effect while the primary passes
    primary.set_healthy(False)
    site.wait_critical([primary])
    assert responders(site, "db") == {primary.name}


def test_a_former_primary_gets_requests_if_its_successor_fails_at_once(site):
    former, primary = fail_over(site)
    primary.set_healthy(False)
    wait_responders(site, "db", [former, primary])


def test_a_former_primary_with_fail_open_false_gets_no_request(site):
    _, primary = fail_over(site, {"fail-open": "false"})
    with calling(site, ["db"]) as callers:
        primary.set_healthy(False)
        site.wait_gateway("db", [])
        until("requests to fail", lambda: site.gateway.responder("db") == "status 502")
    assert {result for _, result in callers.requests} == {primary.name, "status 502"}
