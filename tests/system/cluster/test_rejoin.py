"""Requests that wait for a leader or a server do no harm when the cluster returns."""

import contextlib
import json
import socket
import time

import pytest

from tests.support.harness import until
from tests.system.datacenters import federation

pytestmark = [pytest.mark.ci, pytest.mark.elections]

WEB = {"Name": "web", "Address": "10.1.0.7", "Port": 80}
REGISTER = "/v1/agent/service/register"


def send(node, path, body, method="PUT"):
    connection = node.connect()
    connection.request(method, path, json.dumps(body), {"X-Consul-Token": node.token or ""})
    return contextlib.closing(connection)


def isolate_follower(network, hold_timeout):
    """Return the leader, and a follower that it has marked as failed."""
    servers = network.cluster(config={"performance": {"rpc_hold_timeout": hold_timeout}})
    leader, follower = servers.leader(), servers.followers()[0]
    network.isolate(follower)
    until("the follower's failure", lambda: leader.get("/v1/health/state/critical"))
    return leader, follower


def test_waiting_writes_apply_only_if_their_clients_wait(network):
    leader, follower = isolate_follower(network, "60s")
    with (
        send(follower, REGISTER, {**WEB, "Name": "abandoned"}),
        send(follower, "/v1/kv/abandoned", 1),
    ):
        time.sleep(2.5)  # the timeout of these clients
    leader.put(REGISTER, WEB)
    with send(follower, REGISTER, {**WEB, "Tags": ["new"]}) as patient:
        patient.sock.shutdown(socket.SHUT_WR)  # a client such as netcat still reads the response
        network.heal()
        assert patient.getresponse().status == 200
    follower.put("/v1/kv/later", "1")

    assert leader.get("/v1/kv/?keys") == ["later"]
    assert leader.get("/v1/catalog/services") == {"consul": [], "web": ["new"]}
    # The instance must not have moved to the follower while that was still listed as failed.
    index = leader.get("/v1/catalog/service/web")[0]["ModifyIndex"]
    assert leader.get(f"/v1/health/service/web?passing&at={index}")


@pytest.mark.parametrize("waits_in", ["agent", "server"])
def test_forwarded_writes_apply_only_if_their_clients_wait(network, waits_in):
    config = {"performance": {"rpc_hold_timeout": "60s"}}
    servers = network.cluster(config=config)
    agent, leader = network.client_agent(servers, config=config), servers.leader()
    agent.put("/v1/kv/earlier", "1")
    if waits_in == "agent":
        network.isolate(agent)
    else:
        for server in servers.followers():
            network.cut(server, leader)
        network.cut(*servers.followers())
    until("the outage", lambda: "Failed to connect" in agent.log() or "no leader" in agent.log())
    with send(agent, "/v1/kv/abandoned", 1):
        time.sleep(2.5)  # the timeout of this client
    with send(agent, "/v1/kv/patient", 1) as patient:
        patient.sock.shutdown(socket.SHUT_WR)
        network.heal()
        assert patient.getresponse().status == 200
    assert agent.get("/v1/kv/?keys&consistent") == ["earlier", "patient"]


def test_request_that_shares_a_read_barrier_is_not_held_twice(network):
    """The second request must not begin its own hold timeout when that of the first has expired."""
    leader, follower = isolate_follower(network, "4s")
    with contextlib.ExitStack() as stack:
        # Some requests share a serving thread, and thus a read barrier.
        first, *others = (stack.enter_context(send(follower, REGISTER, WEB)) for _ in range(8))
        assert first.getresponse().status == 500
        time.sleep(2)  # each other request has now waited for its timeout and a tick of the loop
        network.heal()
        assert {connection.getresponse().status for connection in others} == {500}
    assert leader.get("/v1/catalog/service/web") == []


def test_lagging_server_does_not_send_the_deletion_of_a_local_token_to_the_primary(network):
    """The primary would respond that the token does not exist, and it would stay valid."""
    primary = network.server(acl=True, config=federation.settings("dc1"))
    servers = network.cluster(**federation.secondary("dc2", primary))
    federation.wait_federated(primary, *servers)
    lagging = servers.followers()[0]
    others = [server for server in servers if server is not lagging]
    for other in others:
        network.cut(lagging, other)
    token = servers.leader(among=others).put("/v1/acl/token", {"Local": True})
    with send(lagging, f"/v1/acl/token/{token['AccessorID']}", None, "DELETE") as connection:
        network.heal()
        assert connection.getresponse().status == 200
    assert not federation.is_known(servers.leader(), token["SecretID"])
