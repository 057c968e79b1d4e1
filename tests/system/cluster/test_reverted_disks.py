"""Servers that return from old or empty disks never overrule a server with newer data."""

import pytest

from tests.support.harness import until
from tests.system.cluster.histories import (
    CONFIG,
    back_up,
    kill,
    node_id,
    recover,
    restore,
    start,
    wait_members,
    wait_same_state,
    write,
)
from tests.system.status.problems import wait_problem

pytestmark = [pytest.mark.elections, pytest.mark.ci]
LONG = pytest.mark.long
COPIED = "files were copied"
WAITS = "Not becoming leader, because another server has newer committed data"


def owner(node):
    def read():
        response = node.request("GET", "/v1/kv/owner?raw&consistent")
        return response.status == 200 and response.text

    return until("a consistent read", read)


def restart_without_quorum(node):
    kill(node)
    start(node)
    until("its start", lambda: node.request("GET", "/v1/status/leader").status == 200)


def age_backups(servers, reverted):
    """Back up the reverted servers, write newer data, and stop them."""
    write(servers[0], "yesterday")
    wait_same_state(servers)
    kill(*reverted)
    for node in reverted:
        back_up(node)
    start(*reverted)
    write(servers[0], "today", 20)
    wait_same_state(servers)
    kill(*reverted)


@pytest.mark.parametrize("size", [3, pytest.param(5, marks=LONG)])
def test_majority_from_backups_elects_the_server_with_newer_data(cluster, size):
    servers = cluster(size, config=CONFIG)
    current, reverted = servers[: size // 2], servers[size // 2 :]
    for node in current:  # The others then always campaign first.
        node.config["performance"] = {"raft_multiplier": 10}
        node.restart()
    age_backups(servers, reverted)
    for node in current:  # A leader would send its entries before any election.
        restart_without_quorum(node)
    for node in reverted:
        restore(node)
    start(*reverted)
    assert [owner(node) for node in servers] == ["today"] * size
    wait_members(servers)


def wait_for_copies(copies, missing):
    """Wait until the copies have reported, after 10 s without a leader, whom they wait for."""
    for node in copies:
        node.wait_logged("No cluster leader", missing.server_address, COPIED, "operator recover")
    assert [node.get("/v1/status/leader") for node in copies] == [""] * len(copies)


@pytest.mark.parametrize("ending", ["voter_returns", "recovery"])
def test_copies_wait_for_a_stopped_voter(cluster, ending):
    servers = current, *copies = cluster(config=CONFIG)
    age_backups(servers, copies)
    kill(current)
    for node in copies:
        restore(node)
        start(node)
        until("its start", lambda n=node: n.request("GET", "/v1/status/leader").status == 200)
        kill(node)  # A restart must not end the wait.
    start(*copies)
    wait_for_copies(copies, current)
    problem = wait_problem(copies[0], "no_leader")
    assert COPIED in problem["Cause"] and "operator recover" in problem["NextStep"]
    reason = copies[0].output("ready", status=1)
    assert COPIED in reason and "operator recover" in reason
    if ending == "voter_returns":
        start(current)
        assert [owner(node) for node in servers] == ["today"] * 3
    else:
        kill(*copies)
        recover(copies, members=servers)
        start(*copies)
        assert owner(copies[0]) == "yesterday"


@pytest.mark.parametrize("size", [1, 3])
def test_moved_directories_need_no_extra_step(cluster, size):
    servers = cluster(size, config=CONFIG)
    write(servers[0], "today")
    for node in servers:
        node.stop()
        back_up(node)
        restore(node)
    start(*servers)
    assert [owner(node) for node in servers] == ["today"] * size
    for node in servers:
        node.wait_logged("copied files are up to date")
    kill(*servers)
    majority = list(servers)[: size // 2 + 1]
    start(*majority)
    assert owner(majority[0]) == "today"


@pytest.mark.parametrize("is_idle", [False, True], ids=["busy", "idle"])
def test_a_follower_from_a_backup_catches_up_under_the_same_leader(cluster, is_idle):
    servers = cluster(config=CONFIG)
    leader, (follower, _) = servers.leader(), servers.followers()
    kill(follower)
    back_up(follower)
    start(follower)
    write(leader, "today", 20)
    wait_same_state(servers)
    kill(follower)
    restore(follower)
    start(follower)
    if not is_idle:
        write(leader, "today", 20)
    wait_same_state(servers)


def test_servers_wait_for_newer_data_on_a_server_that_cannot_lead(cluster, server):
    voters = cluster(config=CONFIG)
    join = {"bootstrap_expect": None, "retry_join": [node.server_address for node in voters]}
    replica = server(config={**CONFIG, **join, "read_replica": True})
    age_backups([*voters, replica], voters)
    for node in voters:
        restore(node)
    start(*voters)
    until("the reason", lambda: any(node.logged(WAITS, replica.name) for node in voters))
    newer = f"{replica.name} has newer committed data"
    until("the cause", lambda: newer in wait_problem(voters[0], "no_leader")["Cause"])
    assert "stop that server" in wait_problem(voters[0], "no_leader")["NextStep"]
    voters[0].wait_logged("No cluster leader", newer)
    assert [node.get("/v1/status/leader") for node in voters] == [""] * 3
    assert replica.request("GET", "/v1/kv/owner?raw&stale").text == "today"

    kill(replica, *voters)  # The operator chooses the older data.
    start(*voters)
    assert owner(voters[0]) == "yesterday"


@LONG
@pytest.mark.parametrize("n_empty", [1, 2])
def test_empty_disks_never_replace_the_data(cluster, n_empty):
    servers = current, *reverted = cluster(config=CONFIG)
    age_backups(servers, reverted)
    restart_without_quorum(current)
    for i, node in enumerate(reverted):
        node.config["node_id"] = node_id(node)
        if i < n_empty:
            node.wipe()
        else:
            restore(node)
    start(*reverted)
    assert [owner(node) for node in servers] == ["today"] * 3
