"""A migration does not compare the wall clocks of two servers."""

import pytest

from tests.support.clock_shim import Clocks
from tests.support.harness import until
from tests.system.migration.following import STAND_IN, STATUS, follow, nodes_with, register

pytestmark = [pytest.mark.ci, pytest.mark.consuls(STAND_IN)]

DAY_S = 86400


def test_lag_and_deadlines_ignore_the_clocks(cluster, start_consul, tmp_path):
    consul, servers, clocks = start_consul(acl=False), cluster(start=False), {}
    for node in servers:
        (tmp_path / f"clock-{node.name}").mkdir()
        clocks[node.name] = Clocks(tmp_path / f"clock-{node.name}")
        node.env = clocks[node.name].env
    servers.start()
    leader = servers.leader()
    ahead, behind = (node for node in servers if node is not leader)
    clocks[ahead.name].shift(wall_s=DAY_S)
    clocks[behind.name].shift(wall_s=-DAY_S)
    follow(list(servers), consul)

    def moving_after_a_comparison(service):
        register(ahead, "ext", service)
        assert nodes_with(ahead, service) == ["ext"]
        return ahead.get(f"{STATUS}?consistent")["Hosts"]["Moving"]

    until("the mirror", lambda: all(node.get(STATUS)["Mirror"] for node in servers))
    assert ahead.get(STATUS)["Mirror"]["LagMs"] < DAY_S * 1000 / 2
    behind.output("follow", "move-host", "host-a")
    assert moving_after_a_comparison("first") == ["host-a"]
    clocks[leader.name].shift(wall_s=DAY_S)
    assert moving_after_a_comparison("second") == ["host-a"]
    assert moving_after_a_comparison("third") == ["host-a"]

    clocks[leader.name].shift(wall_s=-DAY_S)
    ahead.output("follow", "move-host", "-timeout=3s", "host-a")
    until("the end of the move", lambda: not ahead.get(STATUS)["Hosts"]["Moving"])
