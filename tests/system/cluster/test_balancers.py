"""HAProxy and nginx, as in docs/guides/load-balancers.md, in front of a degraded cluster."""

import contextlib
import http.client
import json
import signal
import socket
import uuid
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.support.balancer import balancer
from tests.support.harness import TIMEOUT_S, until
from tests.support.network import CLIENT
from tests.support.pki import Pki
from tests.system.cli.background import background_command
from tests.system.cli.test_failover import register as register_route
from tests.system.cli.test_failover import wait_for_text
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
def servers(network, tmp_path, request):
    created = network.cluster(config=getattr(request, "param", None))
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


@pytest.mark.parametrize("name", PORTS)
@pytest.mark.parametrize("fault", ["partitioned", "frozen"])
def test_commands_leave_a_failed_server(network, servers, tmp_path, fault, name):
    """Three copies of each command run, so that each server has some."""
    leader, (failing, _) = servers.leader(), servers.followers()
    register_route(leader, 19101)
    env = {"CONSUL_HTTP_ADDR": f"{CLIENT}:{PORTS[name]}"}
    results = []
    with contextlib.ExitStack() as stack:
        for command in ("watch", "stale", "feed", "render") * 3:
            path = tmp_path / f"{command}{len(results)}"
            args = {
                "watch": ["watch", "-type=service", "-service=web", "cat"],
                "stale": ["watch", "-stale", "-type=service", "-service=web", "cat"],
                "feed": ["feed", "web"],
                "render": ["routes", "render", "-watch", f"-out={path}", "traefik"],
            }[command]
            log = stack.enter_context(path.open("wb")) if command != "render" else None
            stack.enter_context(background_command(leader, *args, env=env, stdout=log))
            wait_for_text(path, "19101")
            results.append(path)
        if fault == "frozen":
            stack.enter_context(stopped(failing))
        else:
            network.isolate(failing)
        # The second change follows the time for which servers distrust a balancer's health checks.
        for port, delay_s in ((19102, 0), (19103, 12)):
            repeat(delay_s, lambda: None)
            register_route(leader, port)
            for path in results:
                wait_for_text(path, str(port))


def test_servers_without_a_leader_are_used_only_as_a_fallback(network, servers):
    lone, other = servers.followers()
    body = {"Name": "down", "Address": CLIENT, "Check": {"TTL": "1h"}}
    lone.put("/v1/agent/service/register", body)
    lone.put("/v1/agent/service/register", {"Name": "up", "Address": CLIENT})
    health = "/v1/agent/health/service/id/"
    network.isolate(lone)
    until("the partition to be noticed", lambda: readiness(lone)[2] == 503)
    until("the balancers to avoid the server", lambda: all_succeed("PUT", "/v1/kv/a"))
    assert all_succeed("GET", "/v1/kv/a?stale")  # the partitioned server lacks this key

    # The 503 for a critical instance must not count as a failure of the servers.
    for name in PORTS:
        assert send(name, "GET", health + "down")[0] == 503
    assert all_succeed("GET", "/v1/kv/a?stale")

    # The partitioned server lacks this instance. nginx tries that server again after 5 s.
    def instance_is_critical():
        for name in PORTS:
            status, text = send(name, "GET", health + "late")
            assert status == 503 and b'"critical"' in text, f"{name}: {status} {text!r}"

    other.put("/v1/agent/service/register", body | {"Name": "late"})
    repeat(7, instance_is_critical)

    network.isolate(other)
    until("no leader", lambda: all(readiness(node)[1:] == [503, 503] for node in servers))
    until("stale reads", lambda: all_succeed("GET", "/v1/catalog/nodes?stale"))
    assert all_succeed("GET", "/v1/catalog/nodes?stale&index=1")
    assert all_succeed("GET", health + "up")
    for name in PORTS:
        until(
            "a refused heartbeat",
            lambda name=name: send(name, "PUT", PASS + "web") == (500, b"No cluster leader"),
        )
    with stopped(lone):
        assert [send("nginx", "GET", health + "up")[0] for _ in range(6)] == [200] * 6


@pytest.mark.parametrize("isolated", ["follower", "leader", "all"])
def test_agent_reads_are_current_while_a_partition_begins(network, servers, isolated):
    leader, followers = servers.leader(), servers.followers()
    body = {"Name": "web", "ID": "a?b", "Address": CLIENT}
    if isolated == "follower":
        network.isolate(followers[0])
    leader.put("/v1/agent/service/register", body)
    if isolated != "follower":
        assert all(node.get("/v1/catalog/service/web") for node in followers)
        for node in [leader] if isolated == "leader" else followers:
            network.isolate(node)
    health = "/v1/agent/health/service/id/a%3Fb?format=text"
    paths = [health, "/v1/agent/service/a%3Fb"]
    requests, pending = [(name, "GET", path) for name in PORTS for path in paths] * 3, []
    with ThreadPoolExecutor(200) as pool:
        repeat(3, lambda: pending.extend((r, pool.submit(send, *r)) for r in requests))
    for (name, _, path), future in pending:
        status, text = future.result()
        assert status == 200, f"{name}: {path}: {status} {text!r}"
        if path == health:
            assert text == b"passing", name
        else:
            assert json.loads(text)["ID"] == "a?b", name


@contextlib.contextmanager
def requests_in_progress(target, headers=""):
    """Start a request on each server through HAProxy, and yield the connections."""
    with contextlib.ExitStack() as stack:
        address = (CLIENT, PORTS["haproxy"])
        sockets = [stack.enter_context(socket.create_connection(address, 30)) for _ in range(3)]
        for connection in sockets:
            connection.sendall(f"{target} HTTP/1.1\r\nHost: {CLIENT}\r\n{headers}\r\n".encode())
        assert all_succeed("GET", "/v1/status/leader")  # HAProxy has forwarded the requests
        yield sockets


def blocking_queries(node):
    node.put("/v1/kv/watched")
    index = node.get("/v1/kv/watched")[0]["ModifyIndex"]
    return requests_in_progress(f"GET /v1/kv/watched?stale&index={index}&wait=5m")


def count_successes(sockets):
    return sum(connection.recv(4096).startswith(b"HTTP/1.1 200") for connection in sockets)


@pytest.mark.parametrize("role", ["leader", "follower"])
def test_watches_of_other_clients_leave_a_partitioned_server(network, servers, role):
    leader, (follower, other) = servers.leader(), servers.followers()
    leader.put("/v1/kv/watched")
    path = f"/v1/kv/watched?raw&wait=10m&index={leader.get('/v1/kv/watched')[0]['ModifyIndex']}"

    def watch(name, mode):
        return any(send(name, "GET", path + mode) == (200, b"changed") for _ in range(2))

    with ThreadPoolExecutor(24) as pool:
        watches = [pool.submit(watch, name, mode) for name in PORTS for mode in ["", "&stale"] * 6]
        repeat(1, lambda: None)  # the queries reach the servers
        network.isolate(leader if role == "leader" else follower)
        until("a write", lambda: other.request("PUT", "/v1/kv/watched", "changed").status == 200)
        assert all(future.result() for future in watches)


def test_haproxy_does_not_interrupt_a_blocking_agent_read(servers):
    servers.leader().put("/v1/agent/service/register", {"Name": "web", "Address": CLIENT})
    path = "/v1/agent/service/web"
    content_hash = servers.leader().get(path)["ContentHash"]
    assert send("haproxy", "GET", f"{path}?hash={content_hash}&wait=2s")[0] == 200


def test_haproxy_moves_the_blocking_queries_of_a_frozen_server(servers):
    leader, (follower, _) = servers.leader(), servers.followers()
    with blocking_queries(leader) as queries, stopped(follower):
        leader.put("/v1/kv/watched", "changed")
        assert count_successes(queries) == 3


@pytest.mark.parametrize(
    ("event", "servers"),
    [("restart", {"performance": {"leave_drain_time": "5s"}}), ("election", None)],
    indirect=["servers"],
)
def test_haproxy_keeps_requests_in_progress(network, servers, event):
    leader, followers = servers.leader(), servers.followers()
    with (
        blocking_queries(leader) as queries,
        requests_in_progress("PUT /v1/kv/slow", "Content-Length: 1\r\n") as writes,
    ):
        if event == "restart":
            leader.signal(signal.SIGTERM)
        else:
            for node in followers:
                network.isolate(node)
            until("no leader", lambda: all(readiness(node)[2] == 503 for node in servers))
        repeat(2, lambda: None)  # two health checks fail
        if event == "election":
            network.heal()
            wait_settled(servers)
        for connection in writes:
            connection.sendall(b"x")
        followers[0].put("/v1/kv/watched", "changed")
        assert (count_successes(queries), count_successes(writes)) == (3, 3)
    if event == "restart":
        assert leader.wait_exit() == 0


@pytest.mark.parametrize("name", PORTS)
def test_servers_with_mtls(network, release_binary, tmp_path, name):
    pki = Pki(release_binary, tmp_path)
    certificate, key = (Path(path).read_text() for path in pki.client)
    files = {"": certificate, "-key": key, "-and-key": certificate + key}
    for suffix, text in files.items():
        (tmp_path / f"balancer{suffix}.pem").write_text(text)
    tls = {"https": pki.stanza(pki.server, verify_incoming=True)}
    servers = network.cluster(config={"ports": {"https": 8501}, "tls": tls})
    wait_settled(servers)
    with balancer(name, servers, CLIENT, PORTS[name], tmp_path):
        servers.leader().kill()
        until("a write", lambda: send(name, "PUT", "/v1/kv/key") == (200, b"true"))
        assert send(name, "PUT", f"/v1/session/renew/{uuid.uuid4()}")[0] == 404
        assert send(name, "GET", "/v1/kv/key?index=1")[0] == 200
