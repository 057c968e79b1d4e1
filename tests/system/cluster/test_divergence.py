"""A server with another history or state neither votes nor serves, and never stops the others."""

import pytest

from tests.support.harness import until
from tests.system.cluster.histories import (
    CONFIG,
    DIVERGED,
    back_up,
    expect_refusal,
    kill,
    node_id,
    recover,
    restore,
    restore_volume,
    start,
    wait_members,
    wait_same_state,
    write,
)

pytestmark = [pytest.mark.elections, pytest.mark.ci]
LONG = pytest.mark.long
HASH_INTERVAL = 1024  # log entries between two comparisons of the state hash


def form(cluster, **options):
    """Return three servers with the same state, the leader first."""
    servers = cluster(config=CONFIG, **options)
    write(servers[0], "before")
    wait_same_state(servers)
    return servers.leader(), *servers.followers()


def trim_log(node):
    """Write until the log no longer has the start of any term."""
    for _ in range(50):
        node.put("/v1/kv/large", bytes(500_000))
    node.wait_logged("Stored a snapshot")


def lose_writes(first, second, third):
    """Stop all servers. The first lacks the latest writes."""
    kill(first)
    write(second, "lost", 20)
    wait_same_state([second, third])
    kill(second, third)


def owner(node):
    return node.request("GET", "/v1/kv/owner?raw&consistent").text


@pytest.mark.parametrize(
    ("method", "writes"), [("command", 60), pytest.param("peers.json", 1, marks=LONG)]
)
def test_lost_servers_return_after_a_recovery(cluster, method, writes):
    first, second, third = form(cluster)
    lose_writes(first, second, third)
    recover([first], method)
    start(first)
    write(first, "recovered", writes)
    start(second, third)  # together, they would have a quorum
    expect_refusal(second)
    expect_refusal(third)
    assert first.logged("different history and is not admitted", second.name)
    assert not first.logged("Adding a server")
    metrics = first.request("GET", "/v1/agent/metrics?format=prometheus").text
    assert "\nrollcall_raft_divergences_total 2\n" in metrics

    third.wipe()
    start(third)
    wait_members([first, third])
    assert owner(third) == "recovered"

    kill(first, third)
    start(second)  # it stays stopped without the cluster too
    assert second.wait_exit() == 1 and second.logged(DIVERGED, "raft/diverged")
    recover([second])
    second.start()
    assert owner(second) == "lost"


@LONG
def test_lost_servers_without_further_writes_catch_up(cluster):
    first, second, third = form(cluster)
    kill(second, third, first)
    recover([first])
    start(first)
    write(first, "recovered")
    start(second, third)
    wait_members([first, second, third])
    assert owner(second) == "recovered"


@pytest.mark.parametrize("trims", [False, pytest.param(True, marks=LONG)])
def test_disks_return_from_backups_of_different_times(cluster, trims):
    """The two older disks elect a leader in a term that the newer disk has seen already."""
    servers = first, second, third = form(cluster)
    kill(*servers)
    back_up(first)
    back_up(second)
    start(*servers)
    write(third, "lost", 20)
    if trims:
        trim_log(third)
    kill(*servers)
    restore_volume(first)
    restore_volume(second)
    start(first, second)
    write(first, "restored", 60)
    if trims:
        trim_log(first)
        trim_log(first)
        kill(first, second)
        start(first, second)
        write(first, "restored")
    start(third)
    expect_refusal(third)
    assert owner(first) == owner(second) == "restored"


@LONG
@pytest.mark.parametrize("trims", [False, True])
def test_one_older_disk_catches_up_under_the_same_leader(cluster, trims):
    servers = leader, follower, _ = form(cluster)
    kill(follower)
    back_up(follower)
    start(follower)
    write(follower, "later", 20)
    if trims:
        trim_log(leader)
    wait_same_state(servers)
    kill(follower)
    restore(follower)
    start(follower)
    wait_members(servers)


@LONG
def test_state_transfer_passes_on_the_earlier_terms(cluster):
    first, second, third = form(cluster)
    lose_writes(first, second, third)
    recover([first])
    first.start()
    trim_log(first)
    third.wipe()
    start(third)
    wait_members([first, third])
    assert third.logged("State transfer complete")
    kill(first, third)
    recover([third])
    third.start()
    start(second)
    expect_refusal(second)


@LONG
@pytest.mark.parametrize("lists_leader", [False, True])
def test_mistaken_recovery_of_one_server_does_not_stop_the_others(cluster, lists_leader):
    leader, follower, mistaken = form(cluster)
    kill(mistaken)
    leader.wait_logged("Server state changed", mistaken.name, "state=failed")
    write(leader, "majority")
    recover([mistaken], "peers.json", [mistaken, leader] if lists_leader else None)
    start(mistaken)
    assert mistaken.wait_exit() == 1 and mistaken.logged(DIVERGED)
    assert owner(leader) == owner(follower) == "majority"
    assert not leader.logged("Leadership lost")
    kill(leader, follower)
    recover([mistaken], "peers.json")  # the operator chooses its data after all
    mistaken.start()
    assert owner(mistaken) == "before"


@LONG
def test_lost_servers_that_have_elected_a_leader_stop_when_they_meet_the_cluster(network):
    first, second, third = form(network.cluster)
    lose_writes(first, second, third)
    recover([first])
    start(first)
    write(first, "recovered")
    network.isolate(first)
    start(second)
    second.wait_logged("No cluster leader")
    start(third)
    write(second, "split")
    network.heal()
    assert second.wait_exit() == third.wait_exit() == 1
    assert owner(first) == "recovered"


@LONG
def test_rolling_restart_does_not_let_a_mistaken_recovery_win(network):
    first, second, mistaken = form(network.cluster)
    network.isolate(mistaken)
    fourth = network.server(config={"bootstrap_expect": None, "retry_join": [first.server_address]})
    network.isolate(mistaken)
    first.wait_logged("Server state changed", mistaken.name, "state=failed")
    first.output("force-leave", mistaken.name)
    kill(mistaken)
    recover([mistaken])
    mistaken.start()
    write(mistaken, "minority", 2000)
    for node in (first, second, fourth):
        wait_members([first, second, fourth])
        node.restart()
    write(first, "majority")
    network.heal()
    assert mistaken.wait_exit() == 1
    assert owner(first) == owner(second) == owner(fourth) == "majority"


@LONG
def test_restarted_recovered_server_is_not_stopped_by_the_lost_ones(cluster):
    first, second, third = form(cluster)
    lose_writes(first, second, third)
    recover([first])
    start(first)
    write(first, "recovered")
    until("one passing server", lambda: len(first.get("/v1/health/service/consul?passing")) == 1)
    assert len(first.get("/v1/catalog/nodes")) == 3
    kill(first)
    start(second, third)
    write(second, "split", 2000)
    start(first)
    for node in (first, second):
        node.wait_logged("different history. Choose")
    write(first, "recovered", 3000)
    assert "different data" in first.request("GET", "/v1/status/settled").text
    kill(third)  # a later outage does not let the single server stop the others either
    second.wait_logged("No cluster leader, writes are unavailable")
    third.start()
    assert owner(second) == "split"


@LONG
def test_recovery_can_be_repeated_on_one_survivor(cluster):
    first, second, third = form(cluster)
    lose_writes(first, second, third)
    recover([first])  # with the wrong members
    recover([first, second])
    start(first, second)
    wait_members([first, second])
    assert owner(first) == "lost"


def damage_state(node):
    """Change one value in the state file, as a faulty disk would."""
    node.stop()
    files = [path for path in (node.data_dir / "state").rglob("*") if path.is_file()]
    (path,) = [path for path in files if b"intact-value" in path.read_bytes()]
    path.write_bytes(path.read_bytes().replace(b"intact-value", b"broken-value"))
    node.start()


def reveal_damage(node, is_found):
    """Only the damaged server changes the value. Its state hash then differs."""
    write(node, "intact-value")
    for _ in range(HASH_INTERVAL):  # The time limit below does not include these writes.
        if is_found():
            return
        node.request("PUT", "/v1/kv/other", "x")
    until(
        "the comparison of the hashes",
        lambda: node.request("PUT", "/v1/kv/other", "x") and is_found(),
        interval_s=0,
    )


@LONG
@pytest.mark.parametrize("role", ["leader", "follower"])
def test_server_with_a_different_state_exits_alone(cluster, role):
    first, second, damaged = form(cluster)
    write(damaged, "intact-value")
    damage_state(damaged)
    if role == "leader":
        until("a settled cluster", lambda: first.request("GET", "/v1/status/settled").status == 200)
        first.output("operator", "raft", "transfer-leader", f"-id={node_id(damaged)}")
    reveal_damage(first, lambda: not damaged.running)
    assert damaged.wait_exit() == 1 and damaged.logged(DIVERGED, "state hash")
    kill(first, second)
    start(first, second)
    write(first, "afterwards")
    wait_same_state([first, second])


@LONG
def test_two_servers_with_different_states_wait_for_a_third(cluster):
    first, second, damaged = form(cluster)
    write(damaged, "intact-value")
    damage_state(damaged)
    kill(second)
    reveal_damage(first, lambda: first.logged("different state hash"))
    until("the status", lambda: "different data" in first.request("GET", "/v1/status/settled").text)
    write(damaged, "still running")
    start(second)
    assert damaged.wait_exit() == 1
    wait_same_state([first, second])


@LONG
def test_disputed_state_is_not_transferred_to_a_third_server(cluster):
    first, second, damaged = form(cluster)
    write(damaged, "intact-value")
    damage_state(damaged)
    until("a settled cluster", lambda: first.request("GET", "/v1/status/settled").status == 200)
    first.output("operator", "raft", "transfer-leader", f"-id={node_id(damaged)}")
    kill(second)
    reveal_damage(first, lambda: damaged.logged("different state hash"))
    trim_log(damaged)
    start(second)
    assert until("a response", lambda: second.request("GET", "/v1/kv/owner")).status == 500
    assert first.running and not second.logged("state transfer")
    kill(damaged)
    write(first, "decided")
    wait_same_state([first, second])
