"""Three datacenters in network namespaces, through a partition and a rolling restart."""

import json
import signal
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

from tests.support.harness import until
from tests.system.datacenters.federation import (
    KEY,
    UNREACHABLE,
    lookup,
    register,
    secondary,
    settings,
    wait_federated,
    wait_unreachable,
)

pytestmark = [pytest.mark.release, pytest.mark.long, pytest.mark.parallel(2)]

LONGER_THAN_EVERY_TIMEOUT_S = 50  # the longest is that of an ACL request: 45 s
LONGER_THAN_THE_DNS_IDLE_TIMEOUT_S = 13


def local_ends(network, node, peer):
    """Return the local addresses of the connections that node has dialed to the server peer."""
    command = [*network.inside(node), "ss", "-Htn", "dst", peer.server_address]
    return {line.split()[3] for line in subprocess.check_output(command, text=True).splitlines()}


def wait_forwarding(network, node, peer):
    """Wait until node has two HTTP tunnels to the server peer, besides its control connection."""

    def has_tunnels():
        assert node.get(f"/v1/catalog/nodes?dc={peer.config['datacenter']}")
        return len(local_ends(network, node, peer)) >= 3

    until(f"tunnels to {peer.name}", has_tunnels)


def test_a_partition_fails_only_the_requests_for_the_other_side(network):
    first = network.server(acl=True, config=settings("dc1", encrypt=KEY))
    second = network.cluster(**secondary("dc2", first, encrypt=KEY))
    third = network.server(**secondary("dc3", first, encrypt=KEY))
    wait_federated(first, *second, third)
    node = second[0]
    register(first, "db", "10.1.0.1")
    register(third, "db", "10.3.0.1")
    token = node.create_token('key_prefix "" { policy = "write" }')
    revoked = node.put("/v1/acl/token", {})
    service = {"Service": "db", "Failover": {"Datacenters": ["dc1", "dc3"]}}
    node.call("POST", "/v1/query", {"Name": "db", "Service": service, "Token": node.token})
    index = node.request("GET", "/v1/kv/a?dc=dc1").headers["X-Consul-Index"]

    with ThreadPoolExecutor(1) as pool:
        blocked = pool.submit(node.request, "GET", f"/v1/kv/a?dc=dc1&index={index}&wait=10m")
        assert node.get("/v1/query/db/execute")["Datacenter"] == "dc1"
        network.isolate(first)
        ends = time.monotonic() + LONGER_THAN_EVERY_TIMEOUT_S
        # The failure has not been detected yet, so these two wait for their timeout.
        assert lookup(second[1], "db.query.consul") == ("NOERROR", ["10.3.0.1"])
        assert node.get("/v1/query/db/execute")["Datacenter"] == "dc3"
        assert blocked.result().text.startswith(UNREACHABLE)
    first.delete(f"/v1/acl/token/{revoked['AccessorID']}")
    created = first.create_token('key_prefix "" { policy = "read" }')

    while time.monotonic() < ends:
        for each in [*second, third]:
            assert each.put("/v1/kv/local", b"1", token=token) is True
        assert node.put("/v1/kv/a?dc=dc3", b"1", token=token) is True
        assert node.request("PUT", "/v1/kv/a?dc=dc1", b"1").text.startswith(UNREACHABLE)
        assert lookup(node, "db.service.dc1.consul") == ("SERVFAIL", [])
        assert node.get("/v1/query/db/execute")["Failovers"] == 2
        time.sleep(0.2)  # paces the requests during the outage
    assert first.server_address in wait_unreachable(node, "dc1")

    network.heal()
    wait_federated(first, *second, third)
    for each in (node, third):
        until(
            "the new token",
            lambda e=each: e.request("GET", "/v1/kv/local", token=created).status == 200,
        )
        assert each.request("GET", "/v1/acl/token/self", token=revoked["SecretID"]).status == 403
    assert node.get("/v1/query/db/execute")["Datacenter"] == "dc1"


def test_reads_survive_a_rolling_restart_of_the_other_datacenter(network):
    first = network.server(config=settings("dc1"))
    second = network.cluster(config=settings("dc2", first))
    wait_federated(first, *second)
    register(second[0], "db", "10.2.0.1")
    done = threading.Event()

    def read():
        count = 0
        while not done.is_set():
            assert first.get("/v1/health/service/db?dc=dc2")
            assert lookup(first, "db.service.dc2.consul") == ("NOERROR", ["10.2.0.1"])
            count += 1
        return count

    with ThreadPoolExecutor(1) as pool:
        reads = pool.submit(read)
        try:
            for each in second:
                each.restart()
                wait_federated(first, *second)
        finally:
            done.set()
        assert reads.result() > 0


def test_requests_are_forwarded_to_the_current_leader(network):
    first = network.server(config=settings("dc1", serving_threads=1))
    second = network.cluster(config=settings("dc2", first))
    wait_federated(first, *second)
    former = second.leader()
    wait_forwarding(network, first, former)
    former.put("/v1/kv/key", "1")
    index = former.get("/v1/kv/key")[0]["ModifyIndex"]

    with ThreadPoolExecutor(1) as pool:
        blocking_query = pool.submit(first.get, f"/v1/kv/key?dc=dc2&raw&index={index}")
        former.call("POST", "/v1/operator/raft/transfer-leader")
        until("another leader", lambda: second.leader() is not former)
        wait_forwarding(network, first, second.leader())
        until("the old tunnels to close", lambda: len(local_ends(network, first, former)) == 1)
        first.put("/v1/kv/key?dc=dc2", "2")
        assert blocking_query.result() == 2


def test_a_lookup_moves_to_another_server_if_its_handshake_fails(network):
    first = network.server(config=settings("dc1", serving_threads=1))
    second = network.cluster(config=settings("dc2", first))
    wait_federated(first, *second)
    register(second[0], "db", "10.2.0.1")
    for each in second:
        until("the instance", lambda each=each: lookup(each, "db.service.consul")[1])

    target = second.leader()
    wait_forwarding(network, first, target)
    before = local_ends(network, first, target)
    target.signal(signal.SIGSTOP)
    with ThreadPoolExecutor(1) as pool:
        result = pool.submit(lookup, first, "db.service.dc2.consul")
        until("the DNS tunnel's connection", lambda: local_ends(network, first, target) - before)
        target.kill()
        assert result.result() == ("NOERROR", ["10.2.0.1"])


def test_idle_tunnels_stay_open(network):
    first = network.server(config=settings("dc1", serving_threads=1))
    second = network.server(config=settings("dc2", first))
    wait_federated(first, second)
    register(second, "db", "10.2.0.1")

    def connections():
        return local_ends(network, first, second)

    def send_requests():
        assert first.get("/v1/health/service/db?dc=dc2")
        assert lookup(first, "db.service.dc2.consul") == ("NOERROR", ["10.2.0.1"])

    send_requests()
    until(
        "the control connection, two HTTP tunnels and one for DNS", lambda: len(connections()) >= 4
    )
    opened = connections()
    time.sleep(LONGER_THAN_THE_DNS_IDLE_TIMEOUT_S)  # no connection may close during this time
    assert connections() == opened
    send_requests()
    assert connections() == opened


def test_a_server_that_stops_completes_its_forwarded_requests(server):
    first = server(config=settings("dc1", serving_threads=1))
    second = server(config=settings("dc2", first))
    wait_federated(first, second)
    register(second, "db", "10.2.0.1")
    service = {"Service": "db", "Failover": {"NearestN": 1}}
    first.call("POST", "/v1/query", {"Name": "db", "Service": service})
    assert first.get("/v1/query/db/execute")["Nodes"]

    second.signal(signal.SIGSTOP)
    with closing(first.connect()) as connection:
        connection.request("GET", "/v1/query/db/execute")
        first.get("/v1/status/leader")  # the only serving thread has now read the query
        first.signal(signal.SIGTERM)
        time.sleep(0.3)  # long enough for a shutdown that does not wait
        second.signal(signal.SIGCONT)
        assert json.load(connection.getresponse())["Nodes"]
    assert first.wait_exit() == 0
