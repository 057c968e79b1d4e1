"""Programs that use librollcall keep working while the servers of a cluster fail.

The programs are the examples and worker.c, which uses the whole library. Every second program uses
HTTPS. Each request through the example gateway must succeed, and the worker must see no error.
"""

import contextlib
import itertools
import json
import signal
import socket
import subprocess
import time

import pytest

from tests.support.availability import always_listed, repeating, wait_healthy
from tests.support.harness import TIMEOUT_S, until
from tests.support.pki import Pki
from tests.support.ports import free_ports, free_subnet
from tests.system.client.helpers import GREETING, WAIT_S, greet, passing, wait_passing

pytestmark = [pytest.mark.release, pytest.mark.long]

WORKER = "worker-1"


def start_cluster(cluster, pki):
    """Return the servers, and the environments of an HTTP client and of an HTTPS client."""
    tls = {"https": pki.stanza(pki.server, verify_incoming=True)}
    servers = cluster(start=False, own_addresses=True, config={"tls": tls})
    for node in servers:
        node.config["ports"]["https"] = free_ports(1)[0]
    servers.start()
    wait_healthy(servers)
    urls = [f"https://{node.host}:{node.config['ports']['https']}" for node in servers]
    https = {
        "CONSUL_HTTP_ADDR": ",".join(urls),
        "CONSUL_CACERT": pki.ca,
        "CONSUL_CLIENT_CERT": pki.client[0],
        "CONSUL_CLIENT_KEY": pki.client[1],
        "CONSUL_TLS_SERVER_NAME": "server.dc1.consul",
    }
    return servers, [{"CONSUL_HTTP_ADDR": ",".join(node.http_address for node in servers)}, https]


@contextlib.contextmanager
def traffic(gateway_port):
    """Send requests through the gateway during the block. All must succeed. Yield their bodies."""
    bodies = []

    def request():
        status, body = greet(gateway_port)
        assert status == 200 and body.startswith(GREETING), (status, body)
        bodies.append(body)

    with repeating(request, 0.005, threads=4):
        yield bodies
    print(f"{len(bodies)} requests through the gateway")


def check_gateway_listens_only_on_localhost(gateway_port, other_address):
    socket.create_connection(("127.0.0.1", gateway_port), 5).close()
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection((other_address, gateway_port), 5).close()


def check_routes(node):
    for service, key, route in [
        ("hello", "route-hello", "GET /hello/{name} auth=none"),
        ("worker", "route-work", "POST /work prio=5"),
    ]:
        for entry in node.get(f"/v1/catalog/service/{service}"):
            assert entry["ServiceMeta"].get(key) == route
    routes = {(r["Service"], r["Path"], r["Instances"]) for r in node.get("/v1/routes")}
    assert routes == {("hello", "/hello/{name}", 2), ("worker", "/work", 1)}
    assert node.get("/v1/routes/errors") == []


def check_crash(servers, failing, ids, gateway_port):
    others = [node for node in servers if node is not failing]
    print(f"killing {failing.name}; the leader is {servers.leader().name}")

    def instances_have_moved():
        entries = [entry for node in others for entry in node.get("/v1/health/service/hello")]
        return all(entry["Node"]["Node"] != failing.name for entry in entries)

    with always_listed(others, "hello", ids, modes=["default"]), traffic(gateway_port) as bodies:
        failing.kill()
        until("the instances to move to other servers", instances_have_moved, WAIT_S)
        time.sleep(2)  # traffic continues while the server is down
        failing.start(wait=False)
        wait_healthy(servers)
    assert len(set(bodies)) == len(ids), "each instance must receive requests"


def check_hang(servers, hanging, ids, gateway_port):
    """A stopped server still accepts connections, so clients can only detect it by a timeout."""
    with traffic(gateway_port):
        hanging.signal(signal.SIGSTOP)
        time.sleep(5)  # longer than a client waits for one server
        hanging.signal(signal.SIGCONT)
        wait_healthy(servers)
    assert passing(hanging, "worker") == {WORKER}
    assert passing(hanging, "hello") == ids


def check_worker_report(worker):
    worker.terminate()
    report = json.loads(worker.communicate(timeout=120)[0])
    print(report)
    assert worker.returncode == 0 and report["error"] == "" and report["rounds"] > 0
    assert report["lock_lost"] == 0 and report["lock_held"]
    assert report["unpicked"] == 0 and report["watched"] == report["rounds"]


def check_registrations_are_restored(servers, ids):
    for instance in (*ids, WORKER):
        servers[1].put(f"/v1/agent/service/deregister/{instance}")
    began = time.monotonic()
    expected = {"hello": ids, "worker": {WORKER}}
    until(
        "the services to register again",
        lambda: {name: passing(servers[0], name) for name in expected} == expected,
        WAIT_S,
    )
    print(f"registered again after {time.monotonic() - began:.1f} s")


def check_total_outage(servers, ids, gateway_port):
    """The gateway keeps using the last known instances."""
    for node in servers:
        node.kill()
    with traffic(gateway_port):
        time.sleep(3)  # the duration of the outage
        for node in servers:
            node.start(wait=False)
        wait_healthy(servers)
        wait_passing(servers[0], "hello", ids)


def check_graceful_exit(servers, service, ids, gateway_port):
    """A service deregisters before it exits, so no request is lost."""
    with traffic(gateway_port):
        service.terminate()
        assert service.wait(TIMEOUT_S) == 0
        assert len(passing(servers[2], "hello")) == len(ids) - 1


def test_programs_keep_working_while_servers_fail(cluster, program, binary, tmp_path):
    servers, environments = start_cluster(cluster, Pki(binary, tmp_path / "pki"))
    first, alternating = servers[0], itertools.cycle(environments)
    address = free_subnet() + "100"
    *hello_ports, grpc_port, gateway_port = free_ports(4)
    ids = {f"hello-{port}" for port in hello_ports}

    def start(*command, **options):
        return program(*command, env=next(alternating), **options)

    def start_worker():
        worker = start("client-worker", WORKER, address, "hello", stdout=subprocess.PIPE)
        wait_passing(first, "worker", {WORKER})
        return worker

    hellos = [start("examples/hello", "--port", port, "--address", address) for port in hello_ports]
    start("examples/grpc", "--port", grpc_port, "--address", address)
    start("examples/gateway", "--port", gateway_port, "hello")
    wait_passing(first, "hello", ids)
    until("the gRPC service", lambda: len(passing(first, "hello-grpc")) == 1, WAIT_S)
    worker = start_worker()
    until("the lock", lambda: first.request("GET", "/v1/kv/worker/lock?raw").text == WORKER, WAIT_S)

    check_gateway_listens_only_on_localhost(gateway_port, address)
    for node in servers:
        check_routes(node)
    for node in servers:
        check_crash(servers, node, ids, gateway_port)
    for node in servers:
        check_hang(servers, node, ids, gateway_port)
    check_worker_report(worker)

    wait_passing(first, "worker", set())
    start_worker()
    check_registrations_are_restored(servers, ids)
    check_total_outage(servers, ids, gateway_port)
    check_graceful_exit(servers, hellos[-1], ids, gateway_port)
