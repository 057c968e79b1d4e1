"""Many instances start, crash and return together. Extra probes stay within their limit, and no
other instance fails. The times are printed but not asserted."""

import contextlib
import os
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.gauges import metric
from tests.support.harness import until
from tests.support.ports import free_ports
from tests.system.health.watched_servers import WebServer

pytestmark = [pytest.mark.long, pytest.mark.release]

INSTANCES, BYSTANDERS = int(os.environ.get("MASS_INSTANCES", "10000")), 100
# Early probes, watch probes and their repetitions each have this rate, after a burst of a second.
PROBES_PER_S = 3 * 2000


def register(node, name, count, web):
    def register_one(number):
        definition = {"Name": name, "ID": f"{name}-{number}", "Address": "192.0.2.1"}
        node.put("/v1/agent/service/register", definition | {"Check": web.check(10)})

    with ThreadPoolExecutor(16) as pool:
        list(pool.map(register_one, range(count)))


def count_passing(node, name):
    return node.request("GET", f"/v1/health/checks/{name}").body.count(b'"Status":"passing"')


@pytest.mark.parametrize("has_extra_probes", [True, False])
def test_instances_start_and_crash_together(cluster, tmp_path, has_extra_probes):
    settings = dict.fromkeys(("check_connection_watch", "check_early_probes"), has_extra_probes)
    servers = cluster(config=settings)
    node = servers.leader()
    web, other = (WebServer("node", port, tmp_path) for port in free_ports(2))

    def measure(event, action, n_passing):
        started = time.monotonic()
        n_before = metric(node, "rollcall_check_extra_probes_total")
        action()
        until(event, lambda: count_passing(node, "web") == n_passing, 120, 0.2)
        n_probes = metric(node, "rollcall_check_extra_probes_total") - n_before
        elapsed_s = time.monotonic() - started
        print(f"\n{INSTANCES} {event}: {elapsed_s:.1f} s, {n_probes:.0f} extra probes", end="")
        assert n_probes <= PROBES_PER_S * (elapsed_s + 1)

    with contextlib.closing(web), contextlib.closing(other):
        other.start()
        register(node, "other", BYSTANDERS, other)
        until("the other instances", lambda: count_passing(node, "other") == BYSTANDERS)
        register(node, "web", INSTANCES, web)
        measure("instances start", web.start, INSTANCES)
        time.sleep(20)  # the instances run for two intervals
        measure("instances crash", web.close, 0)
        measure("instances return", web.start, INSTANCES)
        n_changes = sum(metric(each, "rollcall_check_status_changes") for each in servers)
        assert n_changes <= BYSTANDERS + 3 * INSTANCES
        assert not any(each.logged("service=other", "to=critical") for each in servers)
