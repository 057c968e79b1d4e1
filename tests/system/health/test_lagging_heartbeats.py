"""An acknowledged heartbeat takes effect even if a server still has an older copy of its check."""

import http.client

import pytest

from tests.support.harness import TIMEOUT_S, until
from tests.system.cluster.test_stalls import preload, shim, stalled_disk, status_of
from tests.system.health.heartbeats import PASS, check_of, wait_settled

pytestmark = pytest.mark.ci

__all__ = ["shim"]  # a fixture
CHECK = {"CheckID": "web", "TTL": "1h"}
CLIENT = "127.0.0.2"
# Lengthens the time for which a server with a stalled disk accepts heartbeats.
CONFIG = {"performance": {"raft_multiplier": 3}}


def register(node):
    node.put("/v1/agent/service/register", {"Name": "web", "Address": CLIENT, "Check": CHECK})


def send_heartbeat(node):
    """Send a heartbeat as the instance's host, and return the connection without waiting."""
    connection = http.client.HTTPConnection(node.host, node.http_port, timeout=TIMEOUT_S)
    connection.request("PUT", PASS + "web?note=latest", headers={"X-Forwarded-For": CLIENT})
    return connection


def replace_instance(node):
    node.put("/v1/agent/service/deregister/web")
    register(node)


def replace_check(node):
    node.put("/v1/agent/check/deregister/web")
    node.put("/v1/agent/check/register", {"Name": "web", "ServiceID": "web", "TTL": "1h"})


def move_and_fail(node):
    register(node)
    node.put("/v1/agent/check/fail/web")


@pytest.mark.parametrize(
    ("make_critical", "receiver"),
    [
        (replace_instance, "owner"),
        (move_and_fail, "owner"),
        (replace_check, "owner"),
        (replace_check, "leader"),
        (replace_check, "follower"),
    ],
)
def test_heartbeat_is_not_lost_at_a_lagging_owner(cluster, request, make_critical, receiver):
    servers = cluster(start=False, config=CONFIG)
    for node in servers:
        preload(node, request.getfixturevalue("shim"))
    servers.start()
    wait_settled(servers)
    leader, (owner, follower) = servers.leader(), servers.followers()
    roles = {"owner": owner, "leader": leader, "follower": follower}
    register(owner)
    owner.put(PASS + "web")

    def delivered():
        return owner.get("/v1/agent/checks")["web"]["Output"] == "latest"

    with stalled_disk(owner):
        make_critical(leader)
        assert check_of(follower, "web")["Status"] == "critical"
        heartbeat = send_heartbeat(roles[receiver])
        until("the heartbeat to reach the outdated check", delivered)

    assert status_of(heartbeat) == 200
    assert check_of(leader, "web")["Status"] == "passing"
