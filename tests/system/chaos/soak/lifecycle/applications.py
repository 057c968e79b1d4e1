"""The real services of the lifecycle test. README.md lists how each one is registered."""

import contextlib
import itertools
import os
import signal
import socket
import sys
import threading
from dataclasses import dataclass, field, replace
from pathlib import Path

from tests.support.balancer import balancer
from tests.support.harness import until
from tests.system.chaos.soak.lifecycle.truth import Endpoint
from tests.system.chaos.soak.lifecycle.versions import FIRST, Version
from tests.system.chaos.soak.services import spawn
from tests.system.chaos.soak.topology import attempt, succeed

BACKEND = [sys.executable, "-I", "-S", Path(__file__).with_name("backend.py")]
API_PORT = 8080  # of the service in own-ca.md
INTERVAL_S, TIMEOUT_S, REMOVAL_S, DRAIN_S = 2, 1, 60, 3
AS_PID_1 = ["unshare", "--pid", "--fork", "--kill-child", "--mount-proc"]
ports = itertools.cycle(range(10_000, 30_000))


@dataclass(eq=False)
class PlainHost:
    """A host without an agent. Its processes run in the test's network namespace."""

    address: str
    dc: object
    prefix: tuple = ()


@dataclass(eq=False)
class Instance:
    """A process. Unless a subclass says otherwise, it does not register itself."""

    site: object
    service: str
    host: object  # a Machine or a PlainHost
    port: int = field(default_factory=lambda: next(ports))
    process: object = None
    version: Version = FIRST
    tag: str = "blue"  # a successor keeps it
    deregistrations: int = 0  # before the finalization, each one ends a maintenance

    @property
    def id(self):
        return f"{self.service}-{self.port}"

    @property
    def endpoint(self):
        return Endpoint(self.host.dc.name, self.service, f"{self.host.address}:{self.port}")

    @property
    def protected_paths(self):
        return self.version.protected_paths(self.service, self.port)

    def backend(self):
        """The response to a request names the paths that the gateway must protect."""
        address = "0.0.0.0" if self.host.prefix else self.host.address
        body = " ".join([self.service, self.tag, *self.protected_paths])
        return [*BACKEND, body, address, str(self.port)]

    def spawn(self):
        return spawn(self.site, self.service, [*self.host.prefix, *self.backend()])

    def marker(self, mode):
        """Return the file that changes the response to health checks. backend.py has the modes."""
        return self.site.directory / f"{self.service}-{self.port}.{mode}"

    def successor(self, version):
        return replace(self, port=next(ports), process=None, version=version)

    def serves(self):
        with socket.create_connection((self.host.address, self.port), 1):
            return True

    def launch(self):
        self.process = self.spawn()
        until(f"{self.id} to listen", self.serves, interval_s=0.02)

    def start(self):
        self.launch()

    def kill(self):
        if self.process:
            self.process.kill()
            self.process.wait()


@dataclass(eq=False)
class ApiInstance(Instance):
    """It registers through the HTTP API at start-up, as a Consul client library does."""

    registry: object = None  # an agent or the load balancer
    secret: str = ""
    adjustments: list = field(default_factory=list)  # features change the whole service with them
    registered: dict | None = field(default=None, init=False)
    mutex: object = field(default_factory=threading.RLock, init=False)

    def definition(self, protection=None):
        is_local = self.registry is getattr(self.host, "node", None)
        target = "127.0.0.1" if is_local else self.host.address
        options = {
            "Interval": f"{INTERVAL_S}s",
            "Timeout": f"{TIMEOUT_S}s",
            "DeregisterCriticalServiceAfter": f"{REMOVAL_S}s",
        }
        checks = [{"HTTP": f"http://{target}:{self.port}{self.version.health_path}"} | options]
        checks += [{"TCP": f"{target}:{self.port}"} | options] * self.version.has_tcp_check
        routes = self.version.routes(self.service, self.port, protection)
        meta = {f"route-{name}": route for name, route in routes.items()} | self.version.meta
        body = {"Name": self.service, "ID": self.id, "Port": self.port, "Tags": [self.tag]}
        body |= {"Meta": meta, "Checks": checks} | ({} if is_local else {"Address": target})
        for adjust in self.adjustments:
            adjust(self, body)
        return body

    def call(self, path, body=None, statuses=(200,)):
        succeed([self.registry], "PUT", f"/v1/agent/service/{path}", body, self.secret, statuses)

    def register(self, **changes):
        with self.mutex:
            self.registered = self.definition() | changes
            self.call("register", self.registered)

    def repeat_registration(self):
        with self.mutex:
            if self.registered:
                path = "/v1/agent/service/register"
                attempt(self.registry, "PUT", path, self.registered, self.secret)

    def deregister(self):
        with self.mutex:
            self.registered, self.deregistrations = None, self.deregistrations + 1
            self.call(f"deregister/{self.id}", statuses=(200, 404))  # an attempt may have succeeded

    def start(self):
        self.launch()
        self.register()


@dataclass(eq=False)
class SelfRegistering(Instance):
    """`rollcall run` as PID 1, or the C library's example. Each deregisters after SIGTERM."""

    env: dict = field(default_factory=dict)

    def spawn(self):
        programs, flags = self.site.programs, [f"--port={self.port}"]
        if not self.host.prefix:  # otherwise the local agent has the address
            flags.append(f"--address={self.host.address}")
        if self.service == "hello":
            return spawn(self.site, "hello", [programs["hello"], *flags], self.env)
        flags += [f"-name={self.service}", f"-id={self.id}", f"-tag={self.tag}"]
        flags += [f"-check-http={self.version.health_path}", f"-check-interval={INTERVAL_S}s"]
        flags += [f"-check-timeout={TIMEOUT_S}s", f"-drain={DRAIN_S}s"]
        flags += [
            f"-route={each}" for each in self.version.routes(self.service, self.port).values()
        ]
        flags += [f"-meta={key}={value}" for key, value in self.version.meta.items()]
        command = [*AS_PID_1, programs["current"], "run", *flags, "--", *self.backend()]
        return spawn(self.site, self.service, [*self.host.prefix, *command], self.env)

    def deregister(self):
        pid = self.process.pid
        children = Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
        os.kill(int(children[0]) if children else pid, signal.SIGTERM)


class LoadBalancer:
    """HAProxy in front of the primary datacenter, as in docs/guides/load-balancers.md."""

    def __init__(self, site):
        self.site, self.address = site, site.network.add_host()
        self.identity = site.authority.add("balancer", "balancer")
        self.running = contextlib.ExitStack()
        self.restart()

    def restart(self):
        self.running.close()
        identity, servers = self.identity, self.site.primary.servers
        text = identity.certificate.read_text() + identity.key.read_text()
        (identity.folder / "balancer-and-key.pem").write_text(text)
        started = balancer("haproxy", servers, self.address, 8500, identity.folder, ["-q"])
        self.client = self.running.enter_context(started)


class Applications:
    """The instances, by service. Those on hosts with an agent are in Machine.instances."""

    def __init__(self, site):
        self.site, self.balancer = site, LoadBalancer(site)
        self.hosts = [site.machines[agent] for dc in site.datacenters for agent in dc.agents]
        self.versions = [FIRST]  # those that a deployment can choose
        web = {"secret": self.create_secret("web"), "adjustments": []}
        cart = {"PATH": os.defpath, "CONSUL_HTTP_TOKEN": self.create_secret("cart")}
        for host in self.hosts:
            succeed([host.node], "GET", "/v1/acl/token/self", token=web["secret"])
            host.instances += [
                Instance(site, "api", host, API_PORT),
                ApiInstance(site, "web", host, registry=host.node, **web),
            ]
            if host.dc is site.primary:
                host.instances.append(SelfRegistering(site, "cart", host, env=cart))
        self.shop_identity = site.add_client("shop", ServiceIdentities=[{"ServiceName": "shop"}])
        pay = {"registry": self.balancer.client, "secret": self.create_secret("pay")}
        pay["adjustments"] = []
        shop = self.shop_identity.environment(site.primary.servers)
        hello = {"CONSUL_HTTP_ADDR": f"{self.balancer.address}:8500"}
        hello["CONSUL_HTTP_TOKEN"] = self.create_secret("hello")
        plain = [PlainHost(site.network.add_host(), site.primary) for _ in range(2)]
        self.pay = [ApiInstance(site, "pay", host, **pay) for host in plain]
        self.shop = [SelfRegistering(site, "shop", host, env=shop) for host in plain]
        self.hello = [SelfRegistering(site, "hello", host, env=hello) for host in plain]

    def create_secret(self, service):
        identities = [{"ServiceName": service}]
        return self.site.primary.create_token(ServiceIdentities=identities)["SecretID"]

    @property
    def instances(self):
        on_hosts = (instance for host in self.hosts for instance in host.instances)
        return [*on_hosts, *self.pay, *self.shop, *self.hello]

    def list_of(self, instance):
        """Return the list in which events find an instance."""
        is_on_agent = instance.service in ("web", "cart")
        return instance.host.instances if is_on_agent else getattr(self, instance.service)

    def close(self):
        self.balancer.running.close()
        for instance in self.instances:
            instance.kill()
