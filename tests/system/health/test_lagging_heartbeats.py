"""An acknowledged heartbeat takes effect even if a server still has an older copy of its check."""

import http.client

import pytest

from tests.support.harness import TIMEOUT_S, until
from tests.system.cluster.test_stalls import preload, shim, stalled_disk, status_of
from tests.system.health.heartbeats import PASS, check_of, wait_settled

pytestmark = pytest.mark.ci

__all__ = ["shim"]  # a fixture
CHECK = {"CheckID": "web", "TTL": "1h"}
CLIENT, NEIGHBOR = "127.0.0.2", "127.0.0.3"
# Lengthens the time for which a server with a stalled disk accepts heartbeats.
CONFIG = {"performance": {"raft_multiplier": 3}}


def start_cluster(cluster, request):
    servers = cluster(start=False, config=CONFIG)
    for node in servers:
        preload(node, request.getfixturevalue("shim"))
    servers.start()
    wait_settled(servers)
    return servers


def register(node, address=CLIENT, **options):
    body = {"Name": "web", "Address": address, "Check": CHECK}
    node.put("/v1/agent/service/register", body, **options)


def send_heartbeat(node, path=PASS + "web?note=latest"):
    """Send a heartbeat as the instance's host, and return the connection without waiting."""
    connection = http.client.HTTPConnection(node.host, node.http_port, timeout=TIMEOUT_S)
    connection.request("PUT", path, headers={"X-Forwarded-For": CLIENT})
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
    servers = start_cluster(cluster, request)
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


@pytest.mark.parametrize("first_holder", [NEIGHBOR, CLIENT])
def test_heartbeat_does_not_change_the_check_of_another_host(cluster, request, first_holder):
    """The receiver's store lacks the client's instance, or has one whose ID was reused since."""
    servers = start_cluster(cluster, request)
    leader, receiver = servers.leader(), servers.followers()[0]

    def statuses():
        entries = leader.get("/v1/health/service/web")
        return {e["Service"]["Address"]: e["Checks"][-1]["Status"] for e in entries}

    register(leader, first_holder, source=first_holder)
    assert check_of(receiver, "web")["Status"] == "critical"
    with stalled_disk(receiver):
        if first_holder == CLIENT:
            leader.put("/v1/agent/service/deregister/web", source=CLIENT)
        for address in (NEIGHBOR, CLIENT):
            register(leader, address, source=address)
            leader.put(PASS + "web", source=address)
        assert statuses() == {NEIGHBOR: "passing", CLIENT: "passing"}
        heartbeat = send_heartbeat(receiver, "/v1/agent/check/fail/web")
        # This gives the receiver time to forward the heartbeat. The result must not depend on it.
        for _ in range(20):
            receiver.get("/v1/agent/checks")

    assert status_of(heartbeat) == 200
    assert statuses() == {NEIGHBOR: "passing", CLIENT: "critical"}
