"""No server applies an entry below the version floor.

The previous release upgrades and finalizes archived data. Its log then has older entries.
"""

import re

import pytest

from tests.support import releases
from tests.support.harness import until
from tests.system.storage.archived_servers import (
    assert_whole,
    create_servers,
    move_data_away,
    start_all,
)

pytestmark = [pytest.mark.ci, pytest.mark.usefixtures("network")]

OLD_RELEASE = "8d10c126"


def start_previous(server, scenario, path, previous_binary):
    servers, _, responses = create_servers(server, OLD_RELEASE, scenario, path)
    for node in servers:
        node.binary = str(previous_binary)
    start_all(servers)
    return servers, responses


def finalize(servers):
    releases.finalize(servers[0])
    for node in servers:
        until("the finalization", lambda node=node: node.get(releases.STATUS)["Finalized"])
    servers[0].put("/v1/kv/after", "finalization")


def assert_current(servers, responses):
    for node in servers:
        assert node.request("GET", "/v1/kv/after?raw").text == "finalization"
    servers[0].delete("/v1/kv/after")
    assert_whole(servers, responses)


def start_with(node, program):
    node.binary = str(program)
    node.start(wait=False)


def test_killed_member_with_an_old_checkpoint_exits(disk_path, server, binary, previous_binary):
    servers, responses = start_previous(server, "cluster-stopped", disk_path / "a", previous_binary)
    finalize(servers)
    node = servers.followers()[0]
    node.kill()
    start_with(node, binary)
    assert node.wait_exit() == 1
    assert node.logged("stop each server cleanly")

    start_with(node, previous_binary)
    node.wait_ready()
    releases.switch(node, binary)
    assert not (node.data_dir / "before-conversion").exists()
    assert_current(servers, responses)


def test_killed_single_server_converts_and_rolls_back(disk_path, server, binary, previous_binary):
    servers, responses = start_previous(server, "single-stopped", disk_path / "b", previous_binary)
    finalize(servers)
    releases.switch(servers[0], binary, kill=True)
    assert servers[0].logged("Converted the data", "rejected_commands=0")
    releases.switch(servers[0], previous_binary, kill=True)
    assert_current(servers, responses)


def test_empty_server_waits_for_an_upgraded_leader(disk_path, server, binary, previous_binary):
    servers, responses = start_previous(server, "cluster-stopped", disk_path / "c", previous_binary)
    finalize(servers)
    leader, (follower, empty) = servers.leader(), servers.followers()
    empty.stop()
    move_data_away(empty)
    start_with(empty, binary)
    empty.wait_logged("Rejected", "transfer the leadership")
    until("the condition", lambda: b"transfer the leadership" in leader.cli("status").stdout)
    empty.wait_listening()
    assert empty.request("GET", "/v1/kv/app/public/color?stale").status != 200

    releases.switch(follower, binary)
    follower.wait_logged("Stored a snapshot")
    follower_id = follower.get("/v1/agent/self")["Config"]["NodeID"]
    leader.output("operator", "raft", "transfer-leader", f"-id={follower_id}")
    empty.wait_logged("State transfer complete")
    empty.wait_ready()
    assert_current(servers, responses)


def test_unfinalized_cluster_is_refused(disk_path, server, binary, previous_binary):
    servers, _ = start_previous(server, "cluster-stopped", disk_path / "d", previous_binary)
    agent = server(
        name="new-agent",
        host="127.0.0.5",
        start=False,
        config={
            "server": None,
            "bootstrap_expect": None,
            "encrypt": servers[0].config["encrypt"],
            "retry_join": [node.server_address for node in servers],
        },
    )
    agent.start(wait=False)
    agent.wait_logged("older than Rollcall", "finalize the upgrade")
    node = servers.followers()[0]
    node.stop()
    start_with(node, binary)
    assert node.wait_exit() == 1


def test_finalization_makes_a_checkpoint_and_trims_the_log(disk_path, server):
    previous = releases.previous_commit()
    servers, _, responses = create_servers(server, previous, "cluster-stopped", disk_path / "e")
    start_all(servers)
    assert not any(node.logged("Stored a snapshot") for node in servers)
    last_old = int(servers.leader().get("/v1/agent/self")["Stats"]["raft"]["last_log_index"])
    finalize(servers)
    for node in servers:
        line = node.wait_logged("Stored a snapshot")[0]
        assert int(re.search(r"log_first=(\d+)", line)[1]) > last_old
    assert not any(node.logged("Starting a state transfer") for node in servers)
    for node in servers:
        node.kill()
    start_all(servers)
    assert_current(servers, responses)
