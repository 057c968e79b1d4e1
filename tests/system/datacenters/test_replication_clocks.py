"""The reported state of ACL replication does not depend on the servers' clocks."""

import signal
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta

import pytest

from tests.support.clock_shim import Clocks
from tests.support.harness import until
from tests.system.datacenters.federation import (
    break_replication,
    gauge,
    replication,
    secondary,
    settings,
)

pytestmark = pytest.mark.ci

SHIFT_S = 7200


def start_with_clocks(servers):
    """Start the servers. Return a follower, and the clocks of each server."""
    clocks = {node: Clocks(node.directory) for node in servers}
    for node in servers:
        node.env = clocks[node].env
    servers.start()
    follower = servers.followers()[0]
    until("the leader's report", lambda: replication(follower)["ReplicatedIndex"])
    return follower, clocks


def test_follower_with_a_fast_clock_reports_no_lag(server, cluster):
    servers = cluster(start=False, **secondary("dc2", server(acl=True, config=settings("dc1"))))
    follower, clocks = start_with_clocks(servers)
    clocks[follower].shift(wall_s=SHIFT_S)
    assert gauge(follower, "acl_replication.lag_seconds") < SHIFT_S / 2


def test_follower_with_a_slow_clock_does_not_confirm_an_unreplicated_update(server, cluster):
    primary = server(acl=True, config=settings("dc1"))
    policy = primary.put("/v1/acl/policy", {"Name": "reader", "Rules": 'operator = "read"'})
    servers = cluster(start=False, **secondary("dc2", primary))
    follower, clocks = start_with_clocks(servers)
    clocks[follower].shift(wall_s=-SHIFT_S)
    break_replication(primary, servers)
    response = follower.request("PUT", f"/v1/acl/policy/{policy['ID']}", policy | {"Rules": ""})
    assert response.status == 500 and "dc2 has not confirmed its replication" in response.text


@pytest.mark.parametrize("has_copy", [True, False])
def test_replaced_updates_are_confirmed_although_the_leaders_clock_goes_back(
    server, cluster, has_copy
):
    """Only a later success can confirm an update that another one has replaced. Without has_copy,
    the follower's first copy can arrive during the updates."""
    primary = server(acl=True, config=settings("dc1"))
    policy = primary.put("/v1/acl/policy", {"Name": "reader", "Rules": 'operator = "read"'})
    servers = cluster(start=False, **secondary("dc2", primary))
    follower, clocks = start_with_clocks(servers)
    leader, path = servers.leader(), f"/v1/acl/policy/{policy['ID']}"
    if has_copy:
        until("the copy", lambda: follower.request("GET", f"{path}?stale").status == 200)

    def update(number):
        return follower.request("PUT", path, policy | {"Description": str(number)}).status

    with ThreadPoolExecutor(16) as pool:
        statuses = pool.map(update, range(32))
        until("an update", lambda: primary.get(path)["Description"])
        clocks[leader].shift(wall_s=-SHIFT_S)
        assert set(statuses) == {200}


def test_restarted_follower_reports_the_whole_outage(server, cluster):
    primary = server(acl=True, config=settings("dc1"))
    servers = cluster(start=False, **secondary("dc2", primary))
    follower, clocks = start_with_clocks(servers)
    break_replication(primary, servers)
    leader = servers.leader()
    clocks[leader].shift(wall_s=SHIFT_S)  # the next errors are that much later
    before = replication(leader)["LastError"]
    until("the next error", lambda: replication(leader)["LastError"] > before)
    follower.restart()
    until("the lag", lambda: gauge(follower, "acl_replication.lag_seconds") > SHIFT_S / 2)

    follower.signal(signal.SIGSTOP)  # it misses the successes between two outages
    break_replication(primary, [node for node in servers if node is not follower])
    follower.signal(signal.SIGCONT)
    until("the new lag", lambda: gauge(follower, "acl_replication.lag_seconds") < SHIFT_S / 2)


def test_missed_success_does_not_add_a_clock_difference_to_the_lag(server, cluster):
    """The leader's last success and its last error are from different clocks."""
    primary = server(acl=True, config=settings("dc1"))
    servers = cluster(start=False, **secondary("dc2", primary))
    follower, clocks = start_with_clocks(servers)
    leader = servers.leader()
    follower.signal(signal.SIGSTOP)
    known = replication(leader)["LastSuccess"]
    until("the next success", lambda: replication(leader)["LastSuccess"] > known)
    break_replication(primary, [node for node in servers if node is not follower])
    clocks[leader].shift(wall_s=SHIFT_S)
    shifted = datetime.now(UTC) + timedelta(seconds=SHIFT_S / 2)

    def knows_shifted_error(node):
        return datetime.fromisoformat(replication(node)["LastError"]) > shifted

    until("the next error", lambda: knows_shifted_error(leader))
    follower.signal(signal.SIGCONT)
    until("the leader's report", lambda: knows_shifted_error(follower))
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
