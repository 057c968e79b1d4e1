"""The service instances and the gateway of the soak test."""

import contextlib
import itertools
import json
import random
import subprocess
import threading
import time
import uuid
from dataclasses import dataclass

from tests.support.network import CLIENT
from tests.system.chaos.deployment import CONNECTION_ERRORS, HTTP_PORT, request
from tests.system.chaos.invariants import PASSING, REMOVED, Catalog
from tests.system.chaos.partial_workload import wait_for
from tests.system.chaos.soak.topology import attempt, succeed

STEADY_PER_NODE, CLUSTER_OWNED = 20, 2
CRASH_SHARE = 0.1  # of the instances that a rollout replaces
REMOVAL_LIMIT_S = 1200  # twice the C library's DeregisterCriticalServiceAfter
HAPROXY_DEFAULTS = """\
global
    nbthread 1
    maxconn 1000
defaults
    mode http
    option redispatch 1
    retries 10
    retry-on conn-failure empty-response  # a killed instance can have accepted a request
    timeout connect 2s
    timeout client 60s
    timeout server 60s
"""

_ports = itertools.cycle(range(10_000, 30_000))


def spawn(site, log_name, command, env=None):
    """Start a program that appends to a log. It is killed if its parent thread exits."""
    with (site.directory / f"{log_name}.log").open("ab") as log:
        command = ["setpriv", "--pdeathsig=KILL", *command]
        return subprocess.Popen(
            command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=env, cwd=site.directory
        )


def start_probe_target(site):
    config = site.directory / "probe-target.cfg"
    frontend = f"frontend probes\n bind {CLIENT}:{HTTP_PORT}\n http-request return status 200\n"
    config.write_text(HAPROXY_DEFAULTS + frontend)
    process = spawn(site, "probe-target", ["haproxy", "-f", config], site.environment([], ""))
    wait_for("the target of the probes", lambda: request(CLIENT, "GET", "/")[0] == 200)
    return process


@dataclass
class Instance:
    id: str
    agent: object  # None: the instance is registered with the servers
    address: str
    process: subprocess.Popen


class Services:
    """The instances of one datacenter, and a feed subscriber that reports their failures.

    The instances of "hello" are processes of the example program, which each rollout replaces. The
    other instances are registered once, and have an HTTP check that always passes, or are jobs.
    """

    def __init__(self, site, dc, program):
        self.site, self.dc, self.program = site, dc, program
        self.catalog, self.mutex = Catalog(), threading.Lock()
        self.healthy = {}  # instance ID -> its agent or None
        self.stopped = {}  # instance ID -> its agent and the time, until it leaves the catalog
        self.running, self.token = [], None

    def start(self):
        self.site.repeat(0.1, self._follow_feed)
        address = self.site.network.add_host()
        for node in self.dc.nodes:
            self._register_steady(node, address)
        self.token = self._create_token()
        places = [(agent, agent.host) for agent in self.dc.agents]
        places += [(None, self.site.network.add_host()) for _ in range(CLUSTER_OWNED)]
        self.running = [self._launch(agent, address) for agent, address in places]
        self.site.repeat(0.3, self._run_job)

    def _run_job(self):
        """Register a short-lived instance, whose definition the agent then keeps for an undo."""
        agent, name = self.dc.agents[0], f"job-{uuid.uuid4()}"
        check = {"TTL": "10s", "DeregisterCriticalServiceAfter": "1m"}
        meta = dict.fromkeys(("arguments", "environment"), "x" * 500)
        body = {"Name": "job", "ID": name, "Meta": meta, "Check": check}
        attempt(agent, "PUT", "/v1/agent/service/register", body)
        attempt(agent, "PUT", f"/v1/agent/service/deregister/{name}")
        self.site.count("jobs")

    def _register_steady(self, node, address):
        agent = node if node in self.dc.agents else None
        check = {"HTTP": f"http://{CLIENT}:{HTTP_PORT}/", "Interval": "5s", "Status": PASSING}
        check["DeregisterCriticalServiceAfter"] = "1m"
        for number in range(STEADY_PER_NODE):
            port = next(_ports)
            body = {"Name": f"steady-{number}", "ID": f"steady-{port}", "Port": port}
            body |= {"Address": agent.host if agent else address, "Check": check}
            succeed([node], "PUT", "/v1/agent/service/register", body)
            self._expect_healthy(body["ID"], agent)

    def _expect_healthy(self, instance_id, agent):
        def is_passing():
            with self.mutex:
                if self.catalog.state(instance_id) == PASSING:
                    self.healthy[instance_id] = agent
                return instance_id in self.healthy

        wait_for(f"{instance_id} to pass", is_passing, interval_s=0.02)

    def _create_token(self):
        return self.dc.create_token(ServiceIdentities=[{"ServiceName": "hello"}])

    def _launch(self, agent, address):
        port = next(_ports)
        prefix = self.site.network.inside(agent) if agent else []
        command = [*prefix, self.program, f"--port={port}", f"--address={address}"]
        env = self.site.environment([agent] if agent else self.dc.servers, self.token["SecretID"])
        instance = Instance(
            f"hello-{port}", agent, address, spawn(self.site, "hello", command, env)
        )
        self._expect_healthy(instance.id, agent)
        return instance

    def roll_out(self, replace_token):
        """Replace one instance after another. The calling thread must outlive the instances."""
        old_token, exiting = self.token, []
        if replace_token:
            self.token = self._create_token()
        for position, old in enumerate(self.running):
            self.running[position] = self._launch(old.agent, old.address)
            with self.mutex:
                del self.healthy[old.id]
                self.stopped[old.id] = (old.agent, time.monotonic())
            crashes = random.random() < CRASH_SHARE
            (old.process.kill if crashes else old.process.terminate)()
            self.site.count("instances crashed" if crashes else "instances replaced")
            exiting.append(old.process)
        for process in exiting:
            process.wait(60)
        if replace_token:
            self.dc.delete_token(old_token)
        self.site.count("rollouts")

    def verify(self):
        """Wait until the feed and every node show exactly the running instances as passing."""
        expected = sorted(instance.id for instance in self.running)

        def passing(node):
            entries = succeed([node], "GET", "/v1/health/service/hello?passing").json()
            return sorted(entry["Service"]["ID"] for entry in entries)

        for node in self.dc.nodes:
            wait_for(f"{expected} at {node.name}", lambda node=node: passing(node) == expected)

        def has_recovered():
            response = succeed(self.dc.servers, "GET", "/v1/health/state/any?consistent")
            index = int(response.headers["X-Consul-Index"])
            wait_for(f"index {index} in the feed", lambda: self.catalog.index >= index)
            with self.mutex:
                return all(self.catalog.state(each) == PASSING for each in self.healthy)

        wait_for(f"the instances of {self.dc.name} to pass", has_recovered)
        self._verify_removals()

    def _verify_removals(self):
        for instance_id, (agent, since) in list(self.stopped.items()):
            if instance_id not in self.catalog.instances:
                del self.stopped[instance_id]
            elif agent in self.site.impaired:  # a restart of the agent restarts its timers
                self.stopped[instance_id] = (agent, time.monotonic())
            elif time.monotonic() - since > REMOVAL_LIMIT_S:
                del self.stopped[instance_id]
                self.site.report(f"{instance_id} is registered {REMOVAL_LIMIT_S} s after its exit")

    def _follow_feed(self):
        server = random.choice(self.dc.servers)
        query = f"?from={self.catalog.index}" if self.catalog.index else ""
        connection = server.connect(timeout_s=3.0)
        with contextlib.closing(connection), contextlib.suppress(*CONNECTION_ERRORS):
            headers = {"X-Consul-Token": self.site.secrets["reader"]}
            connection.request("GET", f"/v1/x/feed{query}", headers=headers)
            response = connection.getresponse()
            while response.status == 200 and (text := response.readline()).endswith(b"\n"):
                self._read_line(json.loads(text))
                if self.site.stopping.is_set():
                    break
        self.catalog.disconnect()

    def _read_line(self, line):
        with self.mutex:
            _, transitions = self.catalog.read(line, time.monotonic())
            for instance_id, state in transitions:
                self.site.count(f"transitions to {state}")
                if state == PASSING or instance_id not in self.healthy:
                    continue
                # The failure of an agent makes its instances critical, but does not remove them.
                if state == REMOVED or self.healthy[instance_id] not in self.site.impaired:
                    rows = self.catalog.instances.get(instance_id, {})
                    reasons = {node: row.get("Why") for node, row in rows.items()}
                    self.site.report(f"{instance_id} in {self.dc.name} is {state}: {reasons}")


class Gateway:
    """HAProxy for the routes of one datacenter, `rollcall routes render`, and a client."""

    def __init__(self, site, services, program):
        self.site, self.services, self.program = site, services, program
        self.address = site.network.add_host()
        token = site.primary.create_token(ServiceIdentities=[{"ServiceName": "edge"}])
        self.env = site.environment(services.dc.servers, token["SecretID"])
        self.base, self.routes = site.directory / "haproxy.cfg", site.directory / "routes.cfg"
        self.haproxy = self.updater = None

    def _render(self, *arguments):
        options = [f"-listen={self.address}:{HTTP_PORT}", f"-out={self.routes}"]
        return [self.program, "routes", "render", *options, *arguments]

    def start(self):
        self.base.write_text(HAPROXY_DEFAULTS)
        subprocess.run(self._render("haproxy"), env=self.env, check=True, capture_output=True)
        command = ["haproxy", "-W", "-S", "unix@master.sock", "-f", self.base, "-f", self.routes]
        self.haproxy = spawn(self.site, "haproxy", command, self.env)
        self.verify()
        self.start_updater()
        self.site.repeat(0.05, self._send_request)

    def start_updater(self):
        options = ["-watch", "-gateway=edge", f"-check=haproxy -c -f {self.base} -f {{}}"]
        reload = "until echo reload | socat -t60 - unix:master.sock; do sleep 0.1; done"
        command = self._render(*options, "haproxy", "sh", "-c", reload)
        self.updater = spawn(self.site, "updater", command, self.env)

    def stop_updater(self):
        assert self.updater.poll() is None, "the gateway's updater has exited"
        self.updater.kill()
        self.updater.wait()

    def _greeting(self):
        status, body, _ = request(self.address, "GET", "/hello/you", timeout_s=20)
        return body.decode() if status == 200 else f"status {status}"

    def _send_request(self):
        try:
            greeting = self._greeting()
        except CONNECTION_ERRORS as error:
            greeting = repr(error)
        self.site.count("gateway requests")
        if not greeting.startswith("Hello, you!"):
            self.site.report(f"a request through the gateway failed: {greeting}")

    def verify(self):
        expected = {f"Hello, you! I am {each.id}.\n" for each in self.services.running}

        def reaches_all():
            return {self._greeting() for _ in range(4 * len(expected))} == expected

        wait_for("the gateway to use exactly the running instances", reaches_all, interval_s=0.5)
