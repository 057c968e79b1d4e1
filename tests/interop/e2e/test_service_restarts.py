"""A service that registers only at start-up is reachable after every crash and restart.

The outages end before, around and after DeregisterCriticalServiceAfter. Each restart is verified
before the next crash, because a further registration would hide a lost instance.
"""

import contextlib
import http.client
import itertools
import multiprocessing
import random
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.interop.e2e import startup_service
from tests.interop.gateways.nginx import Driver
from tests.support.balancer import find_balancer
from tests.support.harness import TIMEOUT_S, until
from tests.system.health.probe_helpers import create_certificate

pytestmark = pytest.mark.long

INSTANCES, RESTARTS_EACH = 100, 5
TIMER_S, INTERVAL_S, SLOW_START_S = 24, 4, 8
OUTAGES_S = (14, 36)
PORT = 8080
# A new interpreter for each start would lengthen the outages on a busy machine. Each process
# imports the main module, which is pytest's.
PROCESSES = multiprocessing.get_context("forkserver")
PROCESSES.set_forkserver_preload(["grpc", "pytest", startup_service.__name__])
PROCESSES_LOCK = threading.Lock()  # start() also collects the exit status of other processes


def call_http(gateway, path):
    connection = http.client.HTTPConnection("127.0.0.1", gateway.port, TIMEOUT_S)
    with contextlib.closing(connection), contextlib.suppress(ConnectionError):  # nginx reloads
        connection.request("GET", path)
        return connection.getresponse().read()


def call_grpc(gateway, path):
    import grpc  # only the long level installs it

    options = [("grpc.enable_http_proxy", 0), ("grpc.use_local_subchannel_pool", 1)]
    channel = grpc.insecure_channel(f"127.0.0.1:{gateway.grpc_port}", options)
    with channel, contextlib.suppress(grpc.RpcError):
        return channel.unary_unary(path)(b"", timeout=TIMEOUT_S)


class Service:
    """A service with one instance. Each of its processes registers at the next of the agents."""

    def __init__(self, number, protocol, agents, gateway):
        self.name, self.address = f"service{number}", f"127.78.0.{number + 1}"
        self.protocol, self.agents, self.gateway = protocol, itertools.cycle(agents), gateway
        self.agent = self.process = self.pipe = None
        self.counts = Counter()

    def definition(self):
        target, route = f"{self.address}:{PORT}", f"/{self.name}/*"
        check = {"Interval": f"{INTERVAL_S}s", "DeregisterCriticalServiceAfter": f"{TIMER_S}s"}
        check[self.protocol] = target if self.protocol == "GRPC" else f"http://{target}/"
        return {
            "Name": self.name,
            "Address": self.address,
            "Port": PORT,
            "Meta": {"route-all": f"{route} scheme=grpc" if self.protocol == "GRPC" else route},
            "Check": check,
        }

    def start(self, delay_s):
        """Start a process, and wait until all views list it or its registration is lost."""
        self.agent = next(self.agents)
        self.pipe, other_end = PROCESSES.Pipe()
        arguments = (self.agent.http_address, self.definition(), delay_s, other_end)
        self.process = PROCESSES.Process(target=startup_service.run, args=arguments)
        with other_end, PROCESSES_LOCK:
            self.process.start()
        assert self.pipe.recv() == "ready"
        for view in VIEWS:
            self.wait_listed_or_lost(view)

    def wait_listed_or_lost(self, view):
        def settled():
            return VIEWS[view](self) or not self.is_registered()

        until(f"{self.name} {view}", settled, interval_s=2)

    def kill(self):
        if self.process:
            with self.pipe, PROCESSES_LOCK:
                self.process.kill()

    def is_registered(self):
        return self.agent.request("GET", f"/v1/agent/service/{self.name}").status != 404

    def is_passing(self):
        passing = self.agent.get(f"/v1/health/service/{self.name}?passing")
        return [entry["Service"]["Address"] for entry in passing] == [self.address]

    def is_in_dns(self):
        answer = self.agent.query(f"{self.name}.service.consul", tcp=True).answer
        return [record.address for records in answer for record in records] == [self.address]

    def is_behind_gateway(self):
        call = call_grpc if self.protocol == "GRPC" else call_http
        return call(self.gateway, f"/{self.name}/Identify") == b"%d" % self.process.pid

    def crash_repeatedly(self, rng, stopping):
        stopping.wait(rng.uniform(0, TIMER_S))
        self.start(0)
        for _ in range(RESTARTS_EACH):
            self.kill()
            if stopping.wait(rng.uniform(*OUTAGES_S)):
                return
            side = "before removal" if self.is_registered() else "after removal"
            self.start(rng.choice([0, rng.uniform(1, SLOW_START_S)]))
            stopping.wait(INTERVAL_S)  # a deregistration may be under way
            self.counts.update({"restarts": 1, side: 1, "lost": int(not self.is_registered())})
        stopping.wait(TIMER_S)  # all timers of earlier processes expire


VIEWS = {
    "in ?passing": Service.is_passing,
    "in DNS": Service.is_in_dns,
    "behind nginx": Service.is_behind_gateway,
}


@pytest.fixture
def gateway(tmp_path, monkeypatch):
    monkeypatch.setenv("GRPC_VERBOSITY", "NONE")  # the library logs each error page of nginx
    driver = Driver(find_balancer("nginx"))
    driver.ca_file = str(create_certificate(tmp_path))  # the system's CAs slow each reload
    yield driver
    print(driver.log())
    driver.stop()


def crash_all(services, seed):
    """Play all restarts at once, and then count the views of each running instance."""
    stopping = threading.Event()

    def play(service):
        service.crash_repeatedly(random.Random(f"{seed} {service.name}"), stopping)

    threads = ThreadPoolExecutor(len(services))
    try:
        list(threads.map(play, services))
        for service in services:
            service.counts.update(["running", *(view for view in VIEWS if VIEWS[view](service))])
    finally:
        stopping.set()
        threads.shutdown()
        for service in services:
            service.kill()


def report(title, services):
    counts = sum((service.counts for service in services), Counter())
    keys = ["restarts", "before removal", "after removal", "lost", "running", *VIEWS]
    print(f"{title}:", ", ".join(f"{counts[key]} {key}" for key in keys))
    return counts


@pytest.mark.usefixtures("network")  # for the fixed addresses and port
def test_restarted_services_stay_reachable(cluster, client_agent, gateway, tmp_path, seed, capsys):
    config = {"check_deregister_interval_min": "1s", "performance": {"raft_multiplier": 3}}
    servers = cluster(config=config)
    agent = client_agent(servers, config=config)
    gateway.start(servers[0], tmp_path / "nginx")
    paths = {"one server": servers[:1], "changing servers": servers, "a client agent": [agent]}
    groups = {key: [] for key in itertools.product(paths, ["HTTP", "GRPC"])}
    for number, (path, protocol) in zip(range(INSTANCES), itertools.cycle(groups)):
        groups[path, protocol].append(Service(number, protocol, paths[path], gateway))
    services = list(itertools.chain(*groups.values()))

    crash_all(services, seed)

    with capsys.disabled():
        parts = [report(f"{kind} at {path}", group) for (path, kind), group in groups.items()]
        total = report("Total", services)
    assert total["lost"] == 0
    assert {view: total[view] for view in VIEWS} == dict.fromkeys(VIEWS, INSTANCES)
    assert all(part["before removal"] and part["after removal"] for part in parts)
