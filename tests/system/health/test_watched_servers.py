"""The connection watch causes no false failure on real servers, and detects their crashes.

The times are printed but not asserted.
"""

import contextlib
import os
import time

import pytest

from tests.support.gauges import metric
from tests.support.harness import until
from tests.support.ports import free_ports
from tests.system.health.watched_servers import PROGRAMS, WebServer

pytestmark = [pytest.mark.long, pytest.mark.release]

IDLE_S = int(os.environ.get("WATCH_IDLE_S", "30"))
RELOADS, INTERVAL_S, NEVER_S = 15, 10, 360_000_000


@pytest.fixture
def node(server):
    """A single server, so that no confirmation can hide a false failure."""
    return server(config={"check_connection_watch": True})


@pytest.fixture
def web_servers(tmp_path):
    with contextlib.ExitStack() as stack:
        ports = zip(PROGRAMS, free_ports(len(PROGRAMS)), strict=True)
        yield [
            stack.enter_context(contextlib.closing(WebServer(name, port, tmp_path)))
            for name, port in ports
        ]


def register(node, web, interval_s):
    node.put("/v1/agent/service/register", {"Name": web.name, "Check": web.check(interval_s)})


def time_until(node, web, is_listed):
    def has_changed():
        return bool(node.get(f"/v1/health/service/{web.name}?passing")) == is_listed

    started = time.monotonic()
    until(f"{web.name} to be listed: {is_listed}", has_changed, interval_s=0.005)
    return time.monotonic() - started


def test_idle_servers_and_reloads_stay_passing(node, web_servers):
    for web in web_servers:
        web.start()
        register(node, web, INTERVAL_S)
        time_until(node, web, True)
    watched = []
    for _ in range(IDLE_S):
        time.sleep(1)  # the idle time
        watched.append(metric(node, "rollcall_check_watched"))
    n_probes = metric(node, "rollcall_check_extra_probes_total")
    for _ in range(RELOADS):
        for web in web_servers:
            if web.program.reload_signal:
                web.process.send_signal(web.program.reload_signal)
        time.sleep(3)  # the time between reloads
    n_reload_probes = metric(node, "rollcall_check_extra_probes_total") - n_probes
    print(
        f"\n{IDLE_S} s idle: {n_probes:.0f} extra probes, {sum(watched) / IDLE_S:.2f} of "
        f"{len(web_servers)} watched; {RELOADS} reloads: {n_reload_probes:.0f} extra probes"
    )
    assert max(watched) == sum(web.program.keeps_connections for web in web_servers)
    assert n_reload_probes >= RELOADS
    assert metric(node, "rollcall_check_status_changes") == len(web_servers)


def test_a_crash_and_a_return_need_no_regular_probe(node, web_servers):
    for web in web_servers:
        if not web.program.keeps_connections:
            continue
        register(node, web, NEVER_S)
        delays = []
        for _ in range(3):
            web.start()
            time_until(node, web, True)
            time.sleep(1)  # the process runs for a while
            web.close()
            delays.append(time_until(node, web, False))
        print(f"\n{web.name}: unlisted after", *(f"{delay:.3f}" for delay in delays), "s", end="")
        node.put(f"/v1/agent/service/deregister/{web.name}")
