"""Each caller of the lifecycle test follows a cluster with ACLs and TLS."""

import contextlib
import os
import signal
import socket
import time
from pathlib import Path

import pytest

from tests.support.harness import MANAGEMENT_TOKEN, freeze, until
from tests.system.chaos.soak.lifecycle.applications import BACKEND
from tests.system.chaos.soak.lifecycle.callers.c_program import CProgram
from tests.system.chaos.soak.lifecycle.callers.grpc_client import XDS_PORT, GrpcClient
from tests.system.chaos.soak.lifecycle.callers.resolver import Resolver
from tests.system.chaos.soak.lifecycle.credentials import Authority, replace_file
from tests.system.chaos.soak.services import spawn
from tests.system.chaos.soak.topology import PORTS, READ_CATALOG, Site, succeed

pytestmark = [pytest.mark.long, pytest.mark.release]

SERVICES = ("web", "absent")
STEADY_LOOKUPS = 100


class SmallSite(Site):
    """Three servers and a client agent, with the members of the lifecycle site that callers use."""

    def __init__(self, network, directory, program):
        self.authority = Authority(program, directory / "credentials")
        super().__init__(network, directory, program, self.authority.pki)
        self.programs = {"current": program}

    def start(self):
        self.datacenters.append(self._start_servers("dc1", initial_management=MANAGEMENT_TOKEN))
        self.grant("reader", READ_CATALOG, SecretID=self.secrets["reader"])
        secret = self.grant("agent", f'{READ_CATALOG} node "agent" {{ policy = "write" }}')
        config = self._config("dc1", agent=secret)
        config["ports"] |= {"https": -1}
        config["tls"] = {"internal_rpc": self.pki.stanza(self.pki.client, verify_outgoing=True)}
        options = {"name": "agent", "config": config, **self.options}
        self.primary.agents.append(self.network.client_agent(self.primary.servers, **options))
        self.primary.agents[0].start()
        self.wait_settled()

    def _config(self, name, **tokens):
        return super()._config(name, **tokens) | {"ports": PORTS | {"xds": XDS_PORT}}

    def add_client(self, name):
        identity = self.authority.add(name, name)
        replace_file(identity.token, self.primary.create_token()["SecretID"])
        return identity


class Scene:
    """The instances of web, and each kind of caller at the servers and at the client agent."""

    def __init__(self, site, cleanup):
        self.site, self.cleanup, self.callers, self.processes = site, cleanup, {}, {}
        self.agent, self.host = site.primary.agents[0], site.network.add_host()
        secret = site.secrets["reader"]
        for place, nodes in (("servers", site.primary.servers), ("agent", [self.agent])):
            for kind, arguments in ((Resolver, ()), (CProgram, (secret,)), (GrpcClient, (secret,))):
                caller = self.callers[kind.__name__, place] = kind(
                    site, nodes, SERVICES, *arguments
                )
                cleanup.callback(caller.close)

    def add(self, port, tag, weight=1, on_node=False):
        """Start and register an instance, and return its address."""
        host = self.agent.host if on_node else self.host
        prefix = self.site.network.inside(self.agent) if on_node else []
        address = f"{host}:{port}"
        process = spawn(self.site, "web", [*prefix, *BACKEND, "web", host, str(port)])
        self.processes[address] = process
        self.cleanup.callback(process.wait)
        self.cleanup.callback(process.kill)
        until(f"{address} to listen", lambda: listens(host, port))
        body = {"Name": "web", "ID": address, "Port": port, "Tags": [tag]}
        body |= {"Address": "" if on_node else host, "Weights": {"Passing": weight, "Warning": 1}}
        succeed([self.agent], "PUT", "/v1/agent/service/register", body)
        return address

    def maintenance(self, address, enable):
        path = f"/v1/agent/service/maintenance/{address}?enable={str(enable).lower()}"
        succeed([self.agent], "PUT", path)

    def split(self, *shares):
        self.agent.output("routes", "split", "-lookups", "web", *shares)

    def expect(self, addresses, service="web", kinds=("Resolver", "CProgram", "GrpcClient")):
        for name, caller in self.callers.items():
            if name[0] not in kinds:
                continue
            results = []

            def agrees(caller=caller, results=results):
                results[:] = [caller.look_up(service)]
                return results == [addresses]

            try:
                until(f"{name} to use {addresses}", agrees)
            except AssertionError as error:
                error.add_note(f"its last result: {results}")
                raise

    def expect_steady(self, addresses):
        """Verify that no lookup misses an instance, and print the CPU time of a lookup."""
        self.expect(addresses)
        for name, caller in self.callers.items():
            before = cpu_s([caller.process]), time.process_time(), cpu_s(self.processes.values())
            for _ in range(STEADY_LOOKUPS):
                assert caller.look_up("web") == addresses, name
            after = cpu_s([caller.process]), time.process_time(), cpu_s(self.processes.values())
            ms = [
                f"{(b - a) * 1000 / STEADY_LOOKUPS:.2f}" for a, b in zip(before, after, strict=True)
            ]
            print(f"{name}, {len(addresses)} instances: ms in the caller, test and backends: {ms}")


def listens(host, port):
    with socket.create_connection((host, port), 1):
        return True


def cpu_s(processes):
    fields = (
        Path(f"/proc/{each.pid}/stat").read_text().rsplit(")")[-1].split() for each in processes
    )
    return sum(int(each[11]) + int(each[12]) for each in fields) / os.sysconf("SC_CLK_TCK")


@pytest.fixture
def scene(run_directory, server, network, binary):
    site = SmallSite(network, run_directory, binary)
    site.start()
    with contextlib.ExitStack() as cleanup:
        yield Scene(site, cleanup)


def test_callers_follow_registrations_maintenance_and_splits(scene):
    scene.expect(set(), "absent")
    old = {scene.add(9000, "v1", on_node=True), scene.add(9001, "v1")}
    new = scene.add(9002, "v2")
    scene.expect_steady(old | {new})

    scene.maintenance(new, enable=True)
    scene.expect(old)
    scene.maintenance(new, enable=False)
    scene.expect(old | {new})

    scene.split("v1=100", "v2=0")
    scene.expect(old)
    scene.split("v1=0", "v2=100")
    scene.expect({new})
    scene.maintenance(new, enable=True)
    scene.expect(set())
    scene.maintenance(new, enable=False)

    scene.split("v1=50", "v2=50")
    old |= {scene.add(port, "v1", weight=3) for port in range(9003, 9008)}
    scene.expect_steady(old | {new})  # two instances have 3% each


def test_callers_follow_changes_after_the_restart_of_each_server(scene):
    addresses = {scene.add(9000, "v1")}
    scene.expect(addresses)
    for number, node in enumerate(scene.site.primary.servers):
        node.stop()
        addresses.add(scene.add(9001 + number, "v1"))
        scene.expect(addresses)
        node.start()
        scene.site.wait_settled()
    scene.expect(addresses | {scene.add(9010, "v1")})


def test_grpc_calls_reach_a_frozen_instance_but_not_one_that_has_exited(scene):
    first, second = scene.add(9000, "v1"), scene.add(9001, "v1")
    scene.expect({first, second})
    freeze(scene.processes[second])
    scene.expect({first, second})
    assert scene.site.counts["gRPC lookups with calls that timed out"]
    scene.processes[second].kill()
    scene.expect({first}, kinds=["GrpcClient"])
    scene.expect({first, second}, kinds=["Resolver", "CProgram"])


def test_lookup_describes_a_caller_that_hangs_or_has_exited(scene):
    addresses = {scene.add(9000, "v1")}
    scene.expect(addresses)
    callers = [caller for (_, place), caller in scene.callers.items() if place == "agent"]
    for caller in callers:
        freeze(caller.process)
        assert isinstance(caller.look_up("absent"), str)
        caller.process.send_signal(signal.SIGCONT)
        assert caller.look_up("web") == addresses
        caller.process.kill()
        caller.process.wait()
        assert isinstance(caller.look_up("web"), str)
