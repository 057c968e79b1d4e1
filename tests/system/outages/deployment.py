"""Three servers, nginx, Unbound and the programs of services, on a private network."""

import contextlib
import http.client
import os
import re
import signal
import sys
from dataclasses import dataclass
from pathlib import Path

from tests.interop.gateways import nginx
from tests.interop.gateways.gateway import descendants
from tests.support.availability import CONNECTION_ERRORS, request_once
from tests.support.harness import TIMEOUT_S, until
from tests.support.ports import free_ports
from tests.support.programs import require
from tests.system.chaos.soak.lifecycle import backend
from tests.system.chaos.soak.lifecycle.callers.resolver import DNS_PORT, Resolver
from tests.system.chaos.soak.services import spawn

FAIL_OPEN = {"fail-open": "true"}


class Nginx(nginx.Driver):
    """The setup of the guide. Its updater knows all servers, and can have further flags."""

    def __init__(self, servers, flags):
        super().__init__(require("nginx"))
        self.addresses, self.flags = ",".join(node.http_address for node in servers), flags

    def environment(self):
        return super().environment() | {"CONSUL_HTTP_ADDR": self.addresses}

    def setup_flags(self):
        return f" {self.flags}"

    def connect(self, _source, timeout_s):
        return http.client.HTTPConnection("127.0.0.1", self.port, timeout=timeout_s)

    def endpoints(self, service):
        """Return the instances of a service in the generated file."""
        text = Path(self.path("rollcall.conf")).read_text()
        upstream = re.search(rf"upstream rollcall\.\.{service} {{(.*?)}}", text, re.DOTALL)
        return set(re.findall(r"server (\S+) weight=", upstream[1] if upstream else ""))

    def responder(self, service):
        """Request the route of a service. Return the program's name, or describe the failure."""
        try:
            response = request_once(self, "GET", f"/{service}/x", timeout_s=30)
        except CONNECTION_ERRORS as error:
            return repr(error)
        return response.text if response.status == 200 else f"status {response.status}"


@dataclass
class Program:
    """One instance. It responds to every request with its name."""

    service: str
    address: str
    port: int
    directory: Path
    process: object = None

    @property
    def endpoint(self):
        return f"{self.address}:{self.port}"

    @property
    def name(self):
        return f"{self.service} {self.endpoint}"

    @property
    def id(self):
        return f"{self.service}-{self.address}-{self.port}"

    def set_healthy(self, is_healthy):
        """Select 200 or 503 for /health. All other requests still succeed."""
        marker = self.directory / f"{self.service}-{self.port}.fail"
        if is_healthy:
            marker.unlink(missing_ok=True)
        else:
            marker.touch()

    def kill(self):
        if self.process.poll() is None:
            for pid in descendants(self.process.pid):
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
        self.process.wait(TIMEOUT_S)


def endpoints_of(programs):
    return {program.endpoint for program in programs}


class Deployment:
    """The stack stops all programs. config has further settings of the servers."""

    def __init__(self, network, directory, stack, gateway_flags="", config=None):
        self.network, self.directory, self.stack = network, directory, stack
        config = config or {}
        ports = {"dns": DNS_PORT, **config.get("ports", {})}
        self.servers = network.cluster(config=config | {"ports": ports})
        self.node = self.servers[0]
        self.gateway = Nginx(self.servers, gateway_flags)
        stack.callback(lambda: print(self.gateway.log()))
        stack.callback(self.gateway.stop)
        self.gateway.start(self.node, directory / "nginx")
        self.resolver = Resolver(self, self.servers, None)
        stack.callback(self.resolver.close)

    def start_program(self, service, agent=None, at=None, wrapper=lambda _: []):
        """Start a program on a new host, on the host of an agent, or at another's endpoint."""
        address = at.address if at else agent.host if agent else self.network.add_host()
        program = Program(service, address, at.port if at else free_ports(1)[0], self.directory)
        command = [sys.executable, backend.__file__, program.name, address, str(program.port)]
        prefix = self.network.inside(agent) if agent else []
        command = [*prefix, *wrapper(program), *command]
        program.process = spawn(self, program.id, command, self.gateway.environment())
        self.stack.callback(program.kill)
        return program

    def register(self, program, node=None, check=None, meta=None):
        """Register through the API. The default is an HTTP check and the route /SERVICE/*."""
        check = check or {}
        probe = {"HTTP": f"http://{program.endpoint}/health", "Interval": "1s"}
        definition = {
            "Name": program.service,
            "ID": program.id,
            "Address": program.address,
            "Port": program.port,
            "Meta": {"route-all": f"/{program.service}/*", **(meta or {})},
            "Check": check if "TTL" in check else probe | check,
        }
        (node or self.node).put("/v1/agent/service/register", definition)

    def add_instance(self, service, agent=None, **options):
        """Start a program, and register it at the first server or at the agent of its host."""
        program = self.start_program(service, agent)
        self.register(program, agent, **options)
        return program

    def add_service(self, service, count=2, **options):
        """Add instances, and wait until callers reach them."""
        programs = [self.add_instance(service, **options) for _ in range(count)]
        self.wait_served(programs)
        return programs

    def run_instance(self, service, *flags):
        """Start a program under `rollcall run`."""

        def wrapper(program):
            identity = [f"-name={service}", f"-address={program.address}", f"-port={program.port}"]
            options = [f"-route=/{service}/*", "-check-http=/health", *flags]
            return [self.node.binary, "run", *identity, *options, "--"]

        return self.start_program(service, wrapper=wrapper)

    def statuses(self, service):
        """Return the statuses of the checks of each registered instance, by its endpoint."""
        return {
            "{Address}:{Port}".format(**row["Service"]): {each["Status"] for each in row["Checks"]}
            for row in self.node.get(f"/v1/health/service/{service}")
        }

    def passes(self, program):
        """Unlike ?passing, this does not depend on the last resort."""
        return self.statuses(program.service).get(program.endpoint) == {"passing"}

    def term(self):
        """Return the Raft term, which each election raises."""
        return self.servers.leader().get("/v1/agent/self")["Stats"]["raft"]["term"]

    def wait_critical(self, programs):
        until("the instances to fail", lambda: not any(map(self.passes, programs)))

    def wait_served(self, programs):
        """Wait until each program passes, is in DNS, and has responded through the gateway."""
        for program in programs:
            self.wait_reached(program)
        for service in {program.service for program in programs}:
            self.wait_routed(service)

    def wait_routed(self, service):
        """nginx's previous workers lack a new route, and accept requests for another 100 ms."""
        results = []

        def is_routed():
            results.append(self.gateway.responder(service))
            return len(results) >= 8 and "status 404" not in results[-8:]

        until("the route in all workers", is_routed, interval_s=0.05)

    def wait_reached(self, program):
        service, name = program.service, program.name
        until(f"{name} to pass", lambda: self.passes(program))
        until(f"{name} in DNS", lambda: program.endpoint in self.resolver.look_up(service))
        until(f"{name} at the gateway", lambda: self.gateway.responder(service) == name)

    def wait_gateway(self, service, programs):
        """Wait until the gateway's file has exactly these instances of the service."""
        expected = endpoints_of(programs)
        until(f"{expected} at the gateway", lambda: self.gateway.endpoints(service) == expected)

    def wait_reloaded(self, service, programs):
        """Wait until a series of requests reaches exactly these programs."""
        names = {program.name for program in programs}
        until("the reload", lambda: {self.gateway.responder(service) for _ in range(20)} == names)
