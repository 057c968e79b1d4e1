"""Every long-lived connection of the product, for test_dropped_connections.py.

A scenario starts the processes of one kind of connection. It returns the connections to drop, and
a function that sends new requests and returns True once they succeed.
"""

import contextlib
import functools
import http.client
import itertools
import os
import random
import subprocess
import time

import dns.exception

from tests.support import harness
from tests.support.firewall import busiest, connections
from tests.support.gauges import blocked_queries
from tests.support.harness import ROOT, client_options
from tests.support.ports import free_ports
from tests.support.slow_link import SlowLink
from tests.system.cli.background import background_command
from tests.system.client_agents.watches import Requests, assert_woken, watch_paths
from tests.system.datacenters.federation import KEY, secondary, settings, wait_federated
from tests.system.kubernetes import sync
from tests.system.kubernetes.recorded_api import RecordedApi
from tests.system.migration import following
from tests.system.migration.consul_stand_in import ConsulStandIn

COMMON = {"encrypt": KEY, "serving_threads": 1}
PATIENCE_S = 1  # of a caller, before it sends its request again
SCENARIOS = {}
until = functools.partial(harness.until, timeout_s=30)


def scenario(function):
    SCENARIOS[function.__name__] = function
    return function


def succeeds(node, method, path, body=None):
    try:
        return node.request(method, path, body, timeout_s=PATIENCE_S).status == 200
    except (OSError, http.client.HTTPException):
        return False


def resolves(node, name):
    try:
        return bool(node.query(name, timeout_s=PATIENCE_S).answer)
    except dns.exception.Timeout:
        return False


def register(node, port, address="127.0.9.1", **meta):
    service = {"Service": "web", "Port": port, "Meta": {"route-web": "GET /web", **meta}}
    node.put("/v1/catalog/register", {"Node": "rack", "Address": address, "Service": service})


def lasting(process, port):
    """Return the connections that outlive a probe."""
    first = until("a connection", lambda: connections(process, port))
    time.sleep(0.5)  # longer than a probe
    return first.keys() & connections(process, port).keys() or lasting(process, port)


class Site:
    """The fixtures of a test, and the deployments that several scenarios share."""

    def __init__(self, server, cluster, stack, tmp_path):
        self.server, self.cluster, self.stack, self.tmp_path = server, cluster, stack, tmp_path

    def agent(self):
        node = self.server(config=COMMON)
        return node, self.server(**client_options(node, COMMON))

    def datacenters(self):
        remote = self.server(config=settings("dc1", **COMMON))
        local = self.server(config=settings("dc2", remote, **COMMON))
        wait_federated(remote, local)
        return remote, local


# ---- tunnels ----


def requests(node, sender, method, path, body=None):
    def send():
        for _ in range(30):
            assert sender.request(method, path, body).status == 200

    dropped = busiest(sender.process, node.server_port, send)
    return [dropped], lambda: succeeds(sender, method, path, body)


def blocking_query(site, node, sender, query=""):
    """The caller sends its query before the fault, and sends nothing more."""
    dropped, _ = requests(node, sender, "GET", f"/v1/catalog/nodes?{query}")
    watches = site.stack.enter_context(Requests(sender, watch_paths(node, 20, query)))
    until("the blocking queries", lambda: blocked_queries(node) == len(watches))
    time.sleep(2.2)  # the PING after new requests has had its response

    def is_woken():
        for _ in range(2):  # the server may still deliver the first result
            assert_woken(node, watches)
            watches.__exit__()
            watches[:] = Requests(sender, watch_paths(node, len(watches), query))
        return True

    return dropped, is_woken


def dns_queries(node, sender, name):
    def send():
        for _ in range(30):
            assert sender.query(name).answer

    return [busiest(sender.process, node.server_port, send)], lambda: resolves(sender, name)


@scenario
def agent_control(site):
    node, agent = site.agent()
    register(node, 1)
    assert resolves(agent, "web.service.consul")
    padding = {f"key{number}": "x" * 500 for number in range(20)}

    def update():
        register(node, 2, **padding)
        agent.get("/v1/health/service/web")

    addresses = (f"127.0.9.{number}" for number in itertools.count(2))

    def follows():
        register(node, 2, address := next(addresses))
        time.sleep(0.2)  # a DNS query does not wait for the update
        return address in str(agent.query("web.service.consul").answer[0])

    return [busiest(agent.process, node.server_port, update)], lambda: follows() and follows()


@scenario
def agent_reads(site):
    return requests(*site.agent(), "GET", "/v1/catalog/nodes")


@scenario
def agent_blocking_queries(site):
    return blocking_query(site, *site.agent())


@scenario
def agent_writes(site):
    return requests(*site.agent(), "PUT", "/v1/kv/small", bytes(1000))


@scenario
def agent_large_writes(site):
    return requests(*site.agent(), "PUT", "/v1/kv/large", bytes(100_000))


@scenario
def agent_dns(site):
    node, agent = site.agent()
    register(node, 1)
    return dns_queries(node, agent, "rack.node.consul")


@scenario
def agent_snapshot(site):
    """The caller waits, and the agent repeats the request."""
    node, agent = site.agent()
    dropped = busiest(agent.process, node.server_port, lambda: agent.request("GET", "/v1/snapshot"))
    return [dropped], lambda: agent.request("GET", "/v1/snapshot").status == 200


@scenario
def wan_reads(site):
    return requests(*site.datacenters(), "GET", "/v1/catalog/nodes?dc=dc1")


@scenario
def wan_blocking_queries(site):
    return blocking_query(site, *site.datacenters(), "&dc=dc1")


@scenario
def wan_writes(site):
    return requests(*site.datacenters(), "PUT", "/v1/kv/small?dc=dc1", bytes(1000))


@scenario
def wan_dns(site):
    remote, local = site.datacenters()
    return dns_queries(remote, local, f"{remote.name}.node.dc1.consul")


# ---- between servers ----


def replicates(primary, replica):
    for _ in range(2):  # the first one may answer a call from before the fault
        name = f"policy-{random.getrandbits(64)}"
        primary.put("/v1/acl/policy", {"Name": name, "Rules": "#" * 10_000})
        until(
            "the policy", lambda name=name: succeeds(replica, "GET", f"/v1/acl/policy/name/{name}")
        )
    return True


@scenario
def wan_control(site):
    primary = site.server(acl=True, config=settings("dc1", primary_datacenter="dc1", **COMMON))
    replica = site.server(**secondary("dc2", primary, **COMMON))
    dropped = busiest(replica.process, primary.server_port, lambda: replicates(primary, replica))
    return [dropped], lambda: replicates(primary, replica)


def raft(site, select):
    servers = site.cluster()
    leader, follower = servers.leader(), servers.followers()[0]
    sender, receiver = select(leader, follower)
    dropped = lasting(sender.process, receiver.server_port)

    def works():
        key = f"/v1/kv/{random.getrandbits(64)}"
        return succeeds(follower, "PUT", key, "value") and succeeds(follower, "GET", key)

    return dropped, works


@scenario
def raft_from_leader(site):
    return raft(site, lambda leader, follower: (leader, follower))


@scenario
def raft_to_leader(site):
    return raft(site, lambda leader, follower: (follower, leader))


@scenario
def state_transfer(site):
    node = site.server(config={"advertise_addr": "127.0.0.2", "raft_trailing_logs": 1})
    link = site.stack.enter_context(SlowLink(node))
    for number in range(40):
        node.put(f"/v1/kv/large/{number}", random.randbytes(400_000))
    assert (
        node.request("PUT", "/v1/snapshot", node.request("GET", "/v1/snapshot").body).status == 200
    )
    link.bytes_per_s["download"] = 1_000_000
    config = {"bootstrap_expect": None, "retry_join": [link.address]}
    joining = site.server(config=config, start=False)
    joining.start(wait=False)

    def transfers():
        found = connections(joining.process, node.server_port)
        return {connection for connection, size in found.items() if size > 300_000}

    dropped = until("the transfer", transfers)
    link.bytes_per_s["download"] = 4_000_000
    return dropped, lambda: transfers() - dropped


# ---- commands and the library ----


def command(site, *args, output=None):
    """The command must report two changes. The server may still deliver the first one."""
    node = site.server()
    log = site.tmp_path / "log"
    ports = itertools.count(19101)

    def reports():
        register(node, port := next(ports))
        path = output or log
        return until(f"the port {port}", lambda: path.exists() and str(port) in path.read_text())

    file = site.stack.enter_context(log.open("wb"))
    process = site.stack.enter_context(background_command(node, *args, stdout=file, stderr=file))
    until("the command", lambda: connections(process, node.http_port))
    reports()
    return lasting(process, node.http_port), lambda: reports() and reports()


@scenario
def watch_command(site):
    return command(site, "watch", "-type=service", "-service=web", "cat")


@scenario
def feed_command(site):
    return command(site, "feed", "web")


@scenario
def render_command(site):
    path = site.tmp_path / "routes"
    return command(site, "routes", "render", "-watch", f"-out={path}", "traefik", output=path)


@scenario
def lock_command(site):
    """A command that waits for a lock gets it after its release."""
    node = site.server()
    marker = site.tmp_path / "acquired"
    session = node.put("/v1/session/create", {"LockDelay": "1ms"})["ID"]
    key = "/v1/kv/job/.lock?flags=3304740253564472344"
    assert node.put(f"{key}&acquire={session}")
    process = site.stack.enter_context(background_command(node, "lock", "job", f"touch {marker}"))
    until("the blocking query", lambda: blocked_queries(node))

    def acquires():
        node.put(f"{key}&release={session}")
        return until("the lock", marker.exists)

    return lasting(process, node.http_port), acquires


@scenario
def library(site):
    """The example gateway follows a service. It responds with 503 while there is no instance."""
    node, (port,) = site.server(), free_ports(1)
    arguments = [ROOT / "build/examples/gateway", "--port", str(port), "web"]
    process = site.stack.enter_context(subprocess.Popen(arguments, env=node.cli_env()))
    site.stack.callback(process.kill)
    until("the blocking query", lambda: blocked_queries(node))

    def status():
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port)) as connection:
            connection.request("GET", "/web/")
            return connection.getresponse().status

    def follows():
        empty = status()
        register(node, node.http_port, "127.0.0.1")
        until("the instance", lambda: status() != empty)
        node.put("/v1/catalog/deregister", {"Node": "rack"})
        return until("its removal", lambda: status() == empty)

    return lasting(process, node.http_port), follows


@scenario
def kubernetes_watches(site):
    node, api = site.server(), site.stack.enter_context(contextlib.closing(RecordedApi()))
    running = site.stack.enter_context(sync.Sync(node, [*api.flags, sync.RARELY]))
    sync.wait_for_instances(node, sync.EXPECTED)
    time.sleep(1.5)  # the first watches last one second

    def follows():
        for pod in ("first", "second"):
            api.set_pods("web", {pod: "10.1.1.1"})
            until(f"the {pod} pod", lambda pod=pod: sync.states(node) == {pod: "passing"})
        return True

    return lasting(running.process, api.server_port), follows


# ---- to a followed Consul ----


@scenario
def consul_requests(site):
    consul = site.stack.enter_context(ConsulStandIn(site.tmp_path / "fence"))
    node = site.server(acl=True, config={"serving_threads": 1})
    following.follow([node], consul)
    consul.put("/v1/kv/large", os.urandom(50_000))
    dropped = busiest(node.process, consul.server_port, lambda: node.get("/v1/kv/large"))
    return [dropped], lambda: node.request("GET", "/v1/kv/large").status == 200
