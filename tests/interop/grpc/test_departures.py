"""A client releases the address of a departed instance, and calls it again when it returns."""

import signal
import subprocess
from pathlib import Path

import pytest

from tests.interop.grpc.caller import failures
from tests.interop.grpc.clients import DEBIAN, for_clients
from tests.interop.grpc.services import backend_command, register, register_all, set_maintenance
from tests.support.harness import until
from tests.support.ports import free_ports
from tests.support.xds_client import with_xds
from tests.support.zones import ZONE_AWARE

pytestmark = pytest.mark.ci
each_client = for_clients(newest=pytest.mark.long)

ESTABLISHED = "01"


def is_connected(port):
    """Return whether a socket has a connection to this port of 127.0.0.1."""
    tables = [Path("/proc/net", name) for name in ("tcp", "tcp6")]
    rows = [line.split() for path in tables if path.exists() for line in path.open()]
    return any(row[2].endswith(f"0100007F:{port:04X}") and row[3] == ESTABLISHED for row in rows)


def wait_released(port):
    until(f"the client to disconnect from the port {port}", lambda: not is_connected(port))


@each_client
def test_client_disconnects_from_instances_that_have_left(server, backends, caller):
    node, ports = server(config=with_xds()), backends("a", "b")
    register_all(node, ports)
    calls = caller([node])
    calls.wait_reaches({"a", "b"})
    assert all(map(is_connected, ports.values()))
    node.put("/v1/agent/service/deregister/a")
    calls.wait_reaches({"b"})
    wait_released(ports["a"])
    set_maintenance(node, "b")
    calls.wait_reaches({None})
    wait_released(ports["b"])
    register(node, "a", ports["a"])
    calls.wait_reaches({"a"})


@pytest.mark.parametrize("client", [DEBIAN, pytest.param("python", marks=pytest.mark.long)])
def test_returning_instance_does_not_inherit_the_backoff(server, backends, caller):
    node, ports, (port,) = server(config=with_xds()), backends("b", "c"), free_ports(1)
    with subprocess.Popen(backend_command(f"a=127.0.0.1:{port}"), stdout=subprocess.PIPE) as first:
        try:
            assert first.stdout.readline() == b"ready\n"
            register_all(node, {"a": port, "b": ports["b"]})
            calls = caller([node], env={"RECONNECT_BACKOFF_MS": "3600000"})
            calls.wait_reaches({"a", "b"})
        finally:
            first.kill()
    calls.wait_reaches({"b"})
    node.put("/v1/agent/service/deregister/a")
    register(node, "c", ports["c"])
    calls.wait_reaches({"b", "c"})  # the client has seen the removal
    backends("a", port=port)
    register(node, "a", port)
    calls.wait_reaches({"a", "b", "c"})


@each_client
def test_instance_is_released_if_it_failed_while_the_client_had_no_stream(
    server, client_agent, backends, caller
):
    node, ports = server(), backends("a", "b")
    agent = client_agent([node], config=with_xds())
    register_all(node, ports)
    calls = caller([agent])
    calls.wait_reaches({"a", "b"})
    agent.kill()
    set_maintenance(node, "a")
    agent.start()
    calls.wait_reaches({"b"})
    wait_released(ports["a"])


@each_client
def test_instance_is_released_if_it_left_while_the_client_had_no_stream(server, backends, caller):
    node, ports = server(config=with_xds()), backends("a", "b")
    register_all(node, ports)
    calls = caller([node])
    calls.wait_reaches({"a", "b"})
    calls.process.send_signal(signal.SIGSTOP)
    try:
        node.restart()
        node.put("/v1/agent/service/deregister/a")
    finally:
        calls.process.send_signal(signal.SIGCONT)
    calls.wait_reaches({"b"})
    wait_released(ports["a"])


@each_client
def test_no_call_fails_when_all_calls_move_to_a_released_address(server, backends, caller):
    node, ports = server(config=with_xds()), backends("a", "b")
    register(node, "only", ports["a"])
    calls = caller([node])
    calls.wait_reaches({"a"})
    with calls.load() as results:
        for previous, name in ("ab", "ba", "ab", "ba"):
            register(node, "only", ports[name])
            calls.wait_reaches({name})
            wait_released(ports[previous])
    assert failures(results) == []


@each_client
def test_last_instance_of_the_zone_is_released(server, backends, caller):
    node, ports = server(config=with_xds()), backends("north", "south")
    register(node, "south", ports["south"], Meta={"zone": "south", **ZONE_AWARE})
    calls = caller([node], "-zone=north")
    calls.wait_reaches({"south"})
    with calls.load() as results:
        for _ in range(2):
            register(node, "north", ports["north"], Meta={"zone": "north", **ZONE_AWARE})
            calls.wait_reaches({"north"})
            node.put("/v1/agent/service/deregister/north")
            calls.wait_reaches({"south"})
            wait_released(ports["north"])
    assert failures(results) == []


@each_client
def test_canary_and_lighter_instance_are_released(client, server, backends, caller):
    node, ports = server(config=with_xds()), backends("a", "light", "canary")
    register(node, "a", ports["a"], Tags=["v1"], Weights={"Passing": 2, "Warning": 1})
    register(node, "light", ports["light"], Tags=["v1"])
    register(node, "canary", ports["canary"], Tags=["v2"])
    node.output("routes", "split", "-lookups", "orders", "v1=70", "v2=30")
    calls = caller([node])
    calls.wait_reaches(ports)
    node.output("routes", "split", "-lookups", "orders", "v1=100", "v2=0")
    calls.wait_reaches({"a", "light"})
    if client != "java":  # it keeps a removed cluster; see api/xds/README.md
        wait_released(ports["canary"])
    node.put("/v1/agent/service/deregister/light")
    calls.wait_reaches({"a"})
    wait_released(ports["light"])
