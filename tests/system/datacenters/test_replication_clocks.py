"""The reported state of ACL replication does not depend on the servers' clocks."""

import signal

import pytest

from tests.support.clock_shim import Clocks
from tests.support.harness import until
from tests.system.datacenters.federation import gauge, replication, secondary, settings

pytestmark = pytest.mark.ci

SHIFT_S = 7200


def test_follower_with_a_fast_clock_reports_no_lag(server, cluster):
    servers = cluster(start=False, **secondary("dc2", server(acl=True, config=settings("dc1"))))
    clocks = {node: Clocks(node.directory) for node in servers}
    for node in servers:
        node.env = clocks[node].env
    servers.start()
    follower = servers.followers()[0]
    until("the leader's report", lambda: replication(follower)["ReplicatedIndex"])
    clocks[follower].shift(wall_s=SHIFT_S)
    assert gauge(follower, "acl_replication.lag_seconds") < SHIFT_S / 2


def test_failure_is_reported_after_the_clock_is_set_back(server, tmp_path):
    primary, clocks = server(acl=True, config=settings("dc1")), Clocks(tmp_path)
    clocks.shift(wall_s=SHIFT_S)
    node = server(env=clocks.env, **secondary("dc2", primary))
    until("the replication", lambda: replication(node)["ReplicatedIndex"])
    node.signal(signal.SIGSTOP)  # no success may follow the shift
    primary.kill()
    clocks.shift(wall_s=0)
    node.signal(signal.SIGCONT)
    until("the failure", lambda: gauge(node, "acl_replication.failing") == 1)
