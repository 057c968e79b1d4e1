"""HAProxy and nginx, as in docs/guides/load-balancers.md, in front of a degraded cluster."""

import contextlib
import http.client

import pytest

from tests.support.balancer import balancer
from tests.support.harness import TIMEOUT_S, until
from tests.support.network import CLIENT
from tests.system.cluster.test_stalls import stopped
from tests.system.health.heartbeats import PASS, check_of, readiness, register, repeat, wait_settled

pytestmark = pytest.mark.long

PORTS = {"haproxy": 8500, "nginx": 8501}


def send(name, method, path):
    """Send a request through a balancer, and return the status and the body."""
    connection = http.client.HTTPConnection(CLIENT, PORTS[name], timeout=TIMEOUT_S)
    with contextlib.closing(connection):
        connection.request(method, path)
        response = connection.getresponse()
        return response.status, response.read()


def all_succeed(method, path):
    """Return whether both balancers succeed often enough to have used each server twice."""
    return all(send(name, method, path)[0] == 200 for name in PORTS for _ in range(6))


@pytest.fixture
def servers(network, tmp_path):
    created = network.cluster()
    wait_settled(created)
    with contextlib.ExitStack() as stack:
        for name, port in PORTS.items():
            stack.enter_context(balancer(name, created, CLIENT, port, tmp_path))
            until(name, lambda name=name: send(name, "GET", "/v1/status/leader")[0] == 200)
        yield created


@pytest.mark.parametrize("fault", ["partitioned", "frozen"])
def test_no_heartbeat_fails_when_the_leader_fails(network, servers, fault):
    leader, (follower, _) = servers.leader(), servers.followers()
    register(leader, "web", 30)
    session = leader.put("/v1/session/create", {"TTL": "30s", "NodeChecks": []})["ID"]

    def heartbeats():
        for name in PORTS:
            for path in (PASS + "web", f"/v1/session/renew/{session}"):
                status, body = send(name, "PUT", path)
                assert status == 200, f"{name}: {path}: {status} {body!r}"

    heartbeats()
    with stopped(leader) if fault == "frozen" else contextlib.nullcontext():
        if fault == "partitioned":
            network.isolate(leader)
        repeat(6, heartbeats)
        check = check_of(follower, "web")
        assert check["Status"] == "passing" and check["Node"] != leader.name


def test_servers_without_a_leader_are_used_only_as_a_fallback(network, servers):
    lone, other = servers.followers()
    network.isolate(lone)
    until("the partition to be noticed", lambda: readiness(lone)[2] == 503)
    until("the balancers to avoid the server", lambda: all_succeed("PUT", "/v1/kv/a"))
    assert all_succeed("GET", "/v1/kv/a?stale")  # the partitioned server lacks this key

    network.isolate(other)
    until("no leader", lambda: all(readiness(node)[1:] == [503, 503] for node in servers))
    until("stale reads", lambda: all_succeed("GET", "/v1/catalog/nodes?stale"))
    for name in PORTS:
        until(
            "a refused heartbeat",
            lambda name=name: send(name, "PUT", PASS + "web") == (500, b"No cluster leader"),
        )
