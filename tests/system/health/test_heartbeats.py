"""A server acknowledges only heartbeats that take effect, and refused heartbeats do no harm."""

import base64
import random
import time

import pytest

from tests.support.harness import until
from tests.system.cluster.test_stalls import preload, shim, stalled_disk, stopped
from tests.system.health.heartbeats import (
    PASS,
    check_of,
    readiness,
    register,
    repeat,
    wait_refusal,
    wait_settled,
)

pytestmark = pytest.mark.ci

__all__ = ["shim"]  # a fixture
LONG_TTL_S = 600
FAILURE_S = 3  # a server that is silent for 2 s has failed


def create_session(node):
    session = node.put("/v1/session/create", {"TTL": f"{LONG_TTL_S}s", "NodeChecks": []})
    return f"/v1/session/renew/{session['ID']}"


def test_lost_quorum_refuses_heartbeats_and_expires_no_check(cluster):
    servers = cluster(acl=True)
    wait_settled(servers)
    leader, (survivor, other) = servers.leader(), servers.followers()
    renewal = create_session(survivor)
    register(survivor, "web", 6)
    registered = check_of(survivor, "web")
    leader.kill()
    other.kill()

    for path in (PASS + "web", "/v1/agent/check/warn/web", "/v1/agent/check/fail/web", renewal):
        response = wait_refusal(survivor, path)
        assert (response.status, response.text) == (500, "No cluster leader")
    assert readiness(survivor) == [200, 200, 503]
    assert survivor.cli("ready", "-prefer-leader").returncode == 0
    assert b"No cluster leader" in survivor.cli("ready", "-leader").stderr
    required = {"X-Require-Leader": "true"}
    assert survivor.request("GET", "/v1/catalog/nodes?stale", headers=required).status == 503
    time.sleep(4)  # the TTL has now passed

    other.start(wait=False)
    until("an acknowledged heartbeat", lambda: survivor.request("PUT", PASS + "web").status == 200)
    assert check_of(survivor, "web")["ModifyIndex"] == registered["ModifyIndex"]
    assert "to=critical" not in survivor.log()


@pytest.mark.long
@pytest.mark.parametrize("role", ["follower", "leader"])
def test_partitioned_server_refuses_heartbeats(network, role):
    servers = network.cluster()
    wait_settled(servers)
    lone = servers.leader() if role == "leader" else servers.followers()[0]
    other = next(node for node in servers if node is not lone)
    renewal = create_session(lone)
    register(lone, "web", 8)
    until("replication", lambda: check_of(other, "web"))
    if role == "leader":
        network.isolate(lone)
    else:  # it can still send
        for node in servers:
            if node is not lone:
                network.drop(node, lone)

    def heartbeat_elsewhere():
        other.put(PASS + "web")
        assert check_of(other, "web")["Status"] == "passing"

    repeat(9, heartbeat_elsewhere)  # the TTL passes on the partitioned server
    assert check_of(other, "web")["Node"] != lone.name
    for path in (PASS + "web", renewal):
        assert lone.request("PUT", path).text == "No cluster leader"
    assert readiness(lone) == [200, 503, 503]

    network.heal()
    until("contact", lambda: heartbeat_elsewhere() or readiness(lone) == [200, 200, 200])
    lone.put(PASS + "web")
    lone.put(renewal)
    assert not any("to=critical" in node.log() for node in servers)


@pytest.mark.long
def test_followers_reach_each_other_through_the_leader(network):
    servers = network.cluster(config={"encrypt": base64.b64encode(random.randbytes(32)).decode()})
    wait_settled(servers)
    leader, (owner, other) = servers.leader(), servers.followers()
    register(owner, "web", LONG_TTL_S)
    other.put(PASS + "web")
    network.cut(owner, other)

    def heartbeat():
        other.put(PASS + "web")
        assert {member["Status"] for member in other.get("/v1/agent/members")} == {1}

    repeat(FAILURE_S, heartbeat)
    other.put("/v1/agent/check/warn/web")
    check = check_of(leader, "web")
    assert (check["Node"], check["Status"]) == (owner.name, "warning")
    assert all(set(ring["Keys"].values()) == {3} for ring in other.get("/v1/operator/keyring"))
    assert readiness(other) == [200, 200, 200]
    assert "only through the leader" in other.request("GET", "/v1/status/settled").text

    other.restart()  # it has now never met the owner
    other.put(PASS + "web")
    assert check_of(leader, "web")["Status"] == "passing"


@pytest.mark.long
def test_server_with_a_stalled_disk_refuses_heartbeats(cluster, request):
    servers = cluster(start=False)
    for node in servers:
        preload(node, request.getfixturevalue("shim"))
    servers.start()
    wait_settled(servers)
    leader, (stalled, _) = servers.leader(), servers.followers()
    register(stalled, "web", LONG_TTL_S)

    with stalled_disk(stalled):
        response = wait_refusal(stalled, PASS + "web")
        assert response.status == 503 and "disk" in response.text
        assert readiness(stalled) == [503, 503, 503]
        until("the instance to move", lambda: check_of(leader, "web")["Node"] != stalled.name)
        leader.put(PASS + "web")
    until("readiness", lambda: readiness(stalled) == [200, 200, 200])
    stalled.put(PASS + "web")


@pytest.mark.long
def test_election_fails_no_heartbeat(cluster):
    servers = cluster(config={"performance": {"raft_multiplier": 3}})
    wait_settled(servers)
    leader, (follower, _) = servers.leader(), servers.followers()
    register(follower, "web", LONG_TTL_S)
    with stopped(leader):

        def elected():
            follower.put(PASS + "web")
            return follower.get("/v1/status/leader") not in ("", leader.server_address)

        until("a new leader", elected)
