"""DeregisterCriticalServiceAfter counts the uptime of the cluster since the last status change."""

import time

import pytest

from tests.support.clock_shim import Clocks
from tests.support.harness import until
from tests.support.ports import free_ports

pytestmark = pytest.mark.ci


def register_failing(server, after):
    """Register one instance that fails its TCP check, and one that reports a failure."""
    (port,) = free_ports(1)
    checks = {
        "tcp": {"TCP": f"127.0.0.1:{port}", "Interval": "1s"},
        "ttl": {"TTL": "1h", "Status": "passing"},
    }
    for name, check in checks.items():
        check["DeregisterCriticalServiceAfter"] = after
        server.put("/v1/agent/service/register", {"Name": "web", "ID": name, "Check": check})
    server.put("/v1/agent/check/fail/service:ttl")


def instances(server):
    return {entry["ServiceID"] for entry in server.get("/v1/catalog/service/web")}


@pytest.mark.long
def test_timer_continues_across_restarts(server):
    # The first regular round of reaping comes after 6 s, which no run of the server reaches.
    node = server(config={"check_deregister_interval_min": "6s"})
    register_failing(node, "6s")

    def gone_after_a_short_run():
        time.sleep(3.5)  # each run is shorter than the timer
        node.restart()
        return not instances(node)

    until("the deregistrations", gone_after_a_short_run)


def test_timer_ignores_the_wall_clock_and_downtime(server, tmp_path):
    clocks = Clocks(tmp_path)
    node = server(config={"check_deregister_interval_min": "1s"}, env=clocks.env)
    register_failing(node, "10m")

    def wait_for_a_round_of_reaping():
        check = {"TTL": "1h", "DeregisterCriticalServiceAfter": "2s"}
        node.put("/v1/agent/service/register", {"Name": "web", "ID": "short", "Check": check})
        node.put("/v1/agent/check/fail/service:short")
        until("a deregistration", lambda: "short" not in instances(node))

    wait_for_a_round_of_reaping()
    node.stop()
    clocks.shift(wall_s=86400)
    node.start()
    clocks.shift(wall_s=2 * 86400)
    wait_for_a_round_of_reaping()
    assert instances(node) == {"tcp", "ttl"}
