"""A server that lacks disk space discards only its own history, and only as much as helps."""

import contextlib
import os
import shutil

import pytest

from tests.support.harness import until
from tests.support.mounts import enter_mount_namespace, tmpfs

pytestmark = pytest.mark.ci

MIB = 1024 * 1024
WANTED_FREE = 256 * MIB
DISCARDED = "Discarded the oldest history"


@pytest.fixture
def nodes(network, cluster):
    """A cluster whose leader, the first server, has a small disk."""
    if not enter_mount_namespace():
        pytest.skip("cannot create a mount namespace")
    nodes = cluster(start=False)
    with tmpfs(nodes[0].data_dir, 640):
        nodes.start()
        if nodes.leader() is not nodes[0]:
            node_id = nodes[0].get("/v1/agent/self")["Config"]["NodeID"]
            nodes[0].output("operator", "raft", "transfer-leader", f"-id={node_id}")
        until("the new leader", lambda: nodes.leader() is nodes[0])
        yield nodes


@contextlib.contextmanager
def free_space(node, size):
    """Fill the server's disk until it has this many free bytes."""
    ballast = node.data_dir / "ballast"
    with ballast.open("wb") as file:
        os.posix_fallocate(file.fileno(), 0, shutil.disk_usage(node.data_dir).free - size)
    yield
    ballast.unlink()


def write_versions(node, count, size):
    """Overwrite one key, and return the index of each version."""
    indexes = []
    for number in range(count):
        node.put("/v1/kv/config", bytes([number]) * size)
        indexes.append(node.get("/v1/kv/config")[0]["ModifyIndex"])
    return indexes


def has_version(node, index):
    return node.request("GET", f"/v1/kv/config?stale&at={index}").status == 200


def test_history_that_cannot_cover_the_shortage_stays(nodes):
    leader = nodes[0]
    first = write_versions(leader, 3, 10)[0]
    with free_space(leader, WANTED_FREE - 100 * MIB):

        def is_reported():
            leader.put("/v1/kv/other", "x")
            return b"free space" in leader.cli("status").stdout

        until("the report of the low disk", is_reported)
        leader.restart()  # the first entry after a start checks the disk
        until("a write", lambda: leader.request("PUT", "/v1/kv/other", "y").status == 200)
        until("the old version", lambda: all(has_version(node, first) for node in nodes))
    assert not leader.logged(DISCARDED)


def test_large_history_shrinks_in_part_and_on_one_server(nodes):
    leader = nodes[0]
    indexes = write_versions(leader, 160, MIB // 2 - 1)
    with free_space(leader, WANTED_FREE - 24 * MIB):

        def has_shrunk():
            leader.put("/v1/kv/other", "x")
            return leader.logged(DISCARDED)

        until("the history to shrink", has_shrunk)
        until("the report", lambda: b"discarded its history" in leader.cli("status").stdout)
        assert not has_version(leader, indexes[0]) and has_version(leader, indexes[-40])
        assert all(has_version(node, indexes[0]) for node in nodes[1:])


def test_follower_keeps_its_limit_if_the_leader_discards_nothing(cluster):
    nodes = cluster()
    follower = nodes.followers()[0]
    follower.config["history"] = {"max_size": 2 * MIB}
    follower.restart()
    leader = nodes.leader()
    assert leader is not follower
    first = write_versions(leader, 20, MIB // 4)[0]

    def has_expired():
        leader.request("PUT", "/v1/kv/other", "x")
        return follower.request("GET", f"/v1/kv/config?stale&at={first}").status == 410

    until("the follower to discard its history", has_expired)
    assert has_version(leader, first)
