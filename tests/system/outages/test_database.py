"""A database outage fails every health check for longer than the deregistration timer."""

import os
import time

import pytest

from tests.support.harness import until
from tests.system.outages.callers import undisturbed
from tests.system.outages.deployment import FAIL_OPEN

pytestmark = [pytest.mark.release, pytest.mark.long]

OUTAGE_S = int(os.environ.get("OUTAGE_SECONDS", "90"))
TIMER_S = int(os.environ.get("OUTAGE_TIMER_SECONDS", "60"))


def registrations(site, services):
    """Return each instance's CreateIndex, which changes if `rollcall run` registers it again."""
    rows = [row for name in services for row in site.node.get(f"/v1/catalog/service/{name}")]
    return {row["ServiceID"]: row["CreateIndex"] for row in rows}


def test_a_long_database_outage_fails_no_request(site):
    agent = site.network.client_agent(site.servers)
    check = {"Interval": "5s", "DeregisterCriticalServiceAfter": f"{TIMER_S}s"}
    timer_flag = f"-deregister-after={TIMER_S}s"
    services = {
        "orders": [site.add_instance("orders", check=check) for _ in range(2)],
        "search": [site.add_instance("search", check=check, meta=FAIL_OPEN) for _ in range(2)],
        "billing": [site.run_instance("billing", timer_flag) for _ in range(2)],
        "stock": [site.add_instance("stock", agent, check=check) for _ in range(2)],
        "mail": [site.add_instance("mail", check=check)],
    }
    programs = [program for instances in services.values() for program in instances]
    # This service needs no database. It would receive the requests of a lost route.
    frontend = site.add_instance("frontend", meta={"route-all": "/*"})
    # These programs crash during the outage. Their removal proves that the timers have expired.
    crashing = [site.add_instance("crashing", owner, check=check) for owner in (None, agent)]
    site.wait_served([*programs, frontend, *crashing])
    before = registrations(site, services)

    with undisturbed(site, services, ["search"], pause_s=0.25):
        for program in programs:
            program.set_healthy(False)
        site.wait_critical(programs)
        for program in crashing:
            program.kill()
        time.sleep(OUTAGE_S)  # the length of the outage
        until("the crashed instances to leave", lambda: not site.statuses("crashing"), TIMER_S + 60)
        during = registrations(site, services)
        passing = list(filter(site.passes, programs))
        for program in programs:
            program.set_healthy(True)
        assert during == before
        assert not passing
        site.wait_served(programs)
    assert registrations(site, services) == before
