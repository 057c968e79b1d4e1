"""An instance has the address that its host has now, and yields to no process on another host."""

import signal
import subprocess
import sys

import pytest

from tests.support.harness import until
from tests.system.cli.running import STAMP, instances, listed, maintenance_reasons
from tests.system.client.overlap import LONG_TTL_MS, Service

pytestmark = pytest.mark.ci

LISTEN = "import socket, signal; s = socket.create_server(('', 80)); signal.pause()"


@pytest.fixture(params=["library", "run"])
def start_on(request, network, program, binary):
    """A function that starts the instance web-1 on a host, with the host's detected address."""

    def start(node, host):
        env = {"CONSUL_HTTP_ADDR": node.http_address, "FIND_ADDRESS": "1"}
        options = {"env": env, "stdin": subprocess.PIPE, "prefix": network.inside(host)}
        if request.param == "library":
            return program("client-lifecycle", "serve", 3000, **options)
        flags = ["-name=web", "-id=web-1", "-port=80", "-check-interval=1s"]
        return program(binary, "run", *flags, "--", sys.executable, "-c", LISTEN, **options)

    return start


def addresses(node):
    return sorted(service["Address"] for service in listed(node))


@pytest.mark.parametrize("case", ["plain", "maintenance", "nonlocal bind", "shared ID"])
def test_instance_moves_to_the_new_address_of_its_host(network, start_on, case):
    in_maintenance = case == "maintenance"
    node = network.server()
    host = network.client_agent(node)  # only its namespace is used
    host.stop()
    if case == "nonlocal bind":
        command = "echo 1 >/proc/sys/net/ipv4/ip_nonlocal_bind"
        subprocess.run([*network.inside(host), "sh", "-c", command], check=True)
    others = ["192.0.2.1"] if case == "shared ID" else []
    for address in others:
        node.put("/v1/agent/service/register", {"ID": "web-1", "Name": "web", "Address": address})
    process = start_on(node, host)
    (old,) = until("the instance", lambda: set(addresses(node)) - set(others))
    new = old.rsplit(".", 1)[0] + ".200"
    if in_maintenance:
        node.put("/v1/agent/service/maintenance/web-1?enable=true&reason=move")
    network.readdress(host, new)
    if in_maintenance:
        critical = "/v1/health/state/critical?filter=ServiceName==web"
        until("a failed check", lambda: len(node.get(critical)) == 2)
        Service.wait_logged(process, "which moves when its maintenance ends")
        assert maintenance_reasons(node) == ["move"]
        assert not listed(node)
        node.put("/v1/agent/service/maintenance/web-1?enable=false")
    until("the new address", lambda: new in addresses(node))
    assert sorted(entry["Service"]["Address"] for entry in instances(node)) == [new, *others]


def test_lost_instance_returns_beside_a_newer_one_of_another_host(network, start_on):
    node = network.server()
    hosts = [network.add_namespace() for _ in range(2)]
    processes = []
    for count, host in enumerate(hosts, 1):
        processes.append(start_on(node, host))
        until("the instance", lambda count=count: len(listed(node)) == count)
    # A rebuilt cluster has no record of a deregistration, so reads find the other host's instance.
    processes[0].send_signal(signal.SIGSTOP)
    node.kill()
    node.wipe()
    node.start()
    until("the second host", lambda: addresses(node) == [hosts[1]])
    processes[0].send_signal(signal.SIGCONT)
    Service.wait_logged(processes[0], "web-1 is registered only for another host")
    until("both instances", lambda: addresses(node) == sorted(hosts))


def test_drain_of_a_shared_id_is_confirmed(network, program):
    node = network.server()
    env = {"CONSUL_HTTP_ADDR": node.http_address, "FIND_ADDRESS": "1"}
    hosts = [network.add_namespace() for _ in range(2)]
    for host in hosts:
        options = {"env": env, "stdin": subprocess.PIPE, "prefix": network.inside(host)}
        process = program("client-lifecycle", "serve", LONG_TTL_MS, **options)
        until("the instance", lambda host=host: host in addresses(node))
    Service.report(process, "drain 0")
    Service.wait_logged(process, "drained: 0")
    assert addresses(node) == hosts[:1]


def test_library_probes_the_address_of_its_node(network, program):
    node = network.server()
    agent = network.client_agent(node)
    env = {"CONSUL_HTTP_ADDR": f"127.0.0.1:{agent.http_port}", "FIND_ADDRESS": "1"}
    options = {"stdin": subprocess.PIPE, "prefix": network.inside(agent)}
    program("client-lifecycle", "serve", 0, env={**env, "CHECK_URL": "/"}, **options)
    until("a probe", lambda: f"http://{agent.host}:" in str(instances(node)))
    assert instances(node)[0]["Service"]["Address"] == ""


def test_library_keeps_the_advertised_address_of_a_server_behind_nat(network, program):
    public, host = network.add_host(), network.add_namespace()
    node = network.server(config={"advertise_addr": public}, host=host)
    env = {"CONSUL_HTTP_ADDR": f"127.0.0.1:{node.http_port}", "FIND_ADDRESS": "1"}
    options = {"stdin": subprocess.PIPE, "prefix": network.inside(host)}
    program("client-lifecycle", "serve", 0, env={**env, "CHECK_URL": "/"}, **options)
    (entry,) = until("the instance", lambda: instances(node))
    assert (entry["Node"]["Address"], entry["Service"]["Address"]) == (public, "")


def test_successor_wins_although_the_predecessors_clock_was_ahead(server, program):
    service = Service(program, server())
    future = "4000000000000000000-00000000"
    definition = {"ID": "web-1", "Name": "web", "Address": "127.0.0.71", "Meta": {STAMP: future}}
    service.node.put("/v1/agent/service/register", definition)
    service.start(LONG_TTL_MS)
    assert service.owner() > future
