"""Thresholds that need three servers. See thresholds.md."""

import re
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.harness import until
from tests.system.thresholds.threshold_workload import (
    BACKGROUND,
    Model,
    check_old_config,
    concurrent_readers,
    read_all,
)

pytestmark = pytest.mark.long

REG_REHOME_MAX = 512
INSTANCES = 2 * REG_REHOME_MAX + 50
BLOBS = 60  # more than SNAPSHOT_BYTES and TRAILING_BYTES together


def owners(server):
    """Return the node of each instance of "owned". Each must appear once, with its check."""
    rows = server.get("/v1/health/service/owned?stale")
    for row in rows:
        assert f"service:{row['Service']['ID']}" in [check["CheckID"] for check in row["Checks"]]
    assert sorted(row["Service"]["Port"] for row in rows) == list(range(1, INSTANCES + 1))
    return {row["Service"]["ID"]: row["Node"]["Node"] for row in rows}


def register(server, port):
    check = {"TTL": "1h", "Status": "passing"}
    instance = {"ID": f"owned-{port}", "Address": "192.0.2.1", "Port": port, "Check": check}
    server.put("/v1/agent/service/register", {"Name": "owned", **instance})


def test_instances_move_and_a_follower_catches_up_by_state_transfer(cluster, server, seed):
    servers = cluster(config={"dead_server_timeout": "1h"})
    leader, (failing, _) = servers.leader(), servers.followers()
    model = Model(leader, seed)
    model.populate(BACKGROUND)
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda port: register(failing, port), range(1, INSTANCES + 1)))
    assert set(owners(failing).values()) == {failing.name}

    def log_first():
        return max(map(int, re.findall(r"log_first=(\d+)", leader.log())), default=0)

    with concurrent_readers(model, server(), seed, pause_s=0.5):
        failing.kill()
        model.fill_and_delete(BACKGROUND)
        until("the instances to move", lambda: failing.name not in owners(leader).values())
        moved = owners(leader)
        assert len(set(moved.values())) == 2

        missed = leader.get("/v1/agent/self")["Stats"]["raft"]["last_log_index"]
        for _ in range(BLOBS):
            leader.put("/v1/kv/filler", model.random.randbytes(450_000))
        until("the leader to remove old log entries", lambda: log_first() > int(missed))

        failing.start(wait=False)
        model.fill_and_delete(BACKGROUND)
        until("the state transfer", lambda: "Installed the state received" in failing.log())
        failing.wait_ready()
        model.save_and_restore(history=True)

    index = leader.get("/v1/kv/finished")[0]["ModifyIndex"]
    path = f"/v1/kv/finished?stale&at={index}"
    for each in servers:
        until(f"{each.name} to catch up", lambda s=each: s.request("GET", path).status == 200)
        assert read_all(each) == model.versions[-1], each.name
        check_old_config(each, *model.config_versions[0])
        assert owners(each).keys() == moved.keys()
