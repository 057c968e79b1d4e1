"""A migration does not compare the wall clocks of two servers."""

import time

import pytest

from tests.support.clock_shim import Clocks
from tests.support.harness import until
from tests.system.migration.following import (
    STAND_IN,
    STATUS,
    follow,
    nodes_with,
    register,
    wait_status,
)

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


@pytest.mark.long
def test_move_through_a_restarted_server_survives_a_long_failure(cluster, start_consul):
    def fail(_method, _path):
        raise ConnectionResetError

    timeout_s = 12
    consul, servers = start_consul(acl=False), cluster()
    follow(list(servers), consul)
    leader = servers.leader()
    follower = next(node for node in servers if node is not leader)
    until("the mirror", lambda: leader.get(STATUS)["Mirror"])
    serve, consul.before_request = consul.before_request, fail
    until("the failure", lambda: leader.get(STATUS)["Error"])
    time.sleep(timeout_s)  # the failure must outlast the timeout on the monotonic clock
    follower.restart()
    follower.put(f"{STATUS}/move-host", {"Node": "host-a", "Timeout": f"{timeout_s}s"})

    consul.before_request = serve
    wait_status(leader, Error="")
    register(consul, "ext", "first")
    until("a later comparison", lambda: nodes_with(leader, "first") == ["ext"])
    assert leader.get(f"{STATUS}?consistent")["Hosts"]["Moving"] == ["host-a"]
    until("the end of the move", lambda: not leader.get(STATUS)["Hosts"]["Moving"])
