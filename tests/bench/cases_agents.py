"""Client agents: three servers and eight hosts, each in its own network namespace.

If Consul is installed, or the variable CONSUL names it, every measurement is repeated with it.
"""

import contextlib
import http.client
import itertools
import statistics
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import dns.exception

from tests.bench.cases import case
from tests.bench.kit import MIB, Row, Wrong, memory_of
from tests.bench.peers import find_peer
from tests.bench.rounds import BRIEFLY, alternate, ratio, sampled
from tests.support.harness import Server, until
from tests.support.network import Network, enter_network_namespace, ip
from tests.system.client_agents.light_agents import LightAgents

HOSTS, SERVICES = 8, 5
PORTS = {"http": 8500, "dns": 8600, "server": 8300}
SETTLE_S = 70  # until the agent has closed the tunnels of the start, after a minute without use
ANTI_ENTROPY_S = 130  # Consul compares a node with the catalog every 60 to 120 s


def cpu_time_s(agent):
    tasks = Path(f"/proc/{agent.process.pid}/task").glob("*/schedstat")
    return sum(int(path.read_text().split()[0]) for path in tasks) / 1e9


def traffic_of(agent):
    """Return the bytes that a host has received and sent, with Ethernet headers."""
    devices = Path(f"/proc/{agent.process.pid}/net/dev").read_text()
    counters = devices.partition("eth0:")[2].split()
    return int(counters[0]) + int(counters[8])


def ttl_service(name):
    return {"Name": name, "Port": 80, "Check": {"TTL": "1h", "Status": "passing"}}


class Datacenter:
    """Servers and client agents of one product. Each measurement uses its own agents."""

    def __init__(self, bench, network):
        self.bench, self.network = bench, network
        self.servers = [network.server(start=False, config={"ports": PORTS}) for _ in range(3)]
        config = {"ports": PORTS, "retry_join": [server.host for server in self.servers]}
        self.agents = [
            network.client_agent(self.servers, start=False, config=config) for _ in range(HOSTS)
        ]
        for server in self.servers:
            server.config.update(config, bootstrap_expect=3)
        for node in self.servers + self.agents:
            node.config.update(disable_update_check=True, disable_coordinates=False)
            node.start(wait=False)
        for agent in self.agents:
            agent.wait_ready()
            for number in range(SERVICES):
                agent.put("/v1/agent/service/register", ttl_service(f"web-{number}"))
        self.observer = self.servers[0]
        self.ports = itertools.count(1)
        until("all instances", lambda: len(self.passing_nodes()) == HOSTS)

    def passing_nodes(self):
        entries = self.observer.get("/v1/health/service/web-0?passing")
        return {entry["Node"]["Node"] for entry in entries}

    def wait_alive(self, agent, status="passing"):
        def has_status():
            checks = self.observer.get(f"/v1/health/node/{agent.name}")
            return any(c["CheckID"] == "serfHealth" and c["Status"] == status for c in checks)

        until(f"{agent.name} to be {status}", has_status, 120, interval_s=0.02)

    def idle(self):
        """Each agent gives one sample."""
        seconds = 3 if self.bench.quick else 60
        for node in self.servers + self.agents:
            node.disconnect()
        time.sleep(1 if self.bench.quick else SETTLE_S)
        before = {agent: (cpu_time_s(agent), traffic_of(agent)) for agent in self.agents}
        time.sleep(seconds)
        percents = [(cpu_time_s(a) - cpu) / seconds * 100 for a, (cpu, _) in before.items()]
        rates = [(traffic_of(a) - traffic) / seconds for a, (_, traffic) in before.items()]
        yield sampled("idle-memory", [memory_of(a)[0] / MIB for a in before], "MiB", "≤ 14 MiB")
        yield sampled("idle-cpu", percents, "%", "≤ 0.05 %")
        yield sampled("idle-traffic", rates, "B/s", "≤ 250 B/s")

    def detection(self, name, target, fail, recover):
        """Return a row with the times from a failure to a critical serfHealth."""
        times = []
        for run in range(1 if self.bench.quick else 5):
            agent = self.agents[4 + run % 4]
            begin = time.monotonic()
            fail(agent)
            self.wait_alive(agent, "critical")
            times.append(time.monotonic() - begin)
            recover(agent)
            self.wait_alive(agent)
        return sampled(name, times, "s", target)

    def failures(self):
        def set_link(state):
            return lambda agent: ip([f"link set eth0 {state}"], self.network.inside(agent))

        yield self.detection("crash", "≤ 3.5 s", Server.kill, Server.start)
        yield self.detection("link-down", "≤ 5 s", set_link("down"), set_link("up"))

    def restart(self):
        """Measure how long the instance of a restarted agent is missing on a server."""
        agent, missing_s = self.agents[3], 0.0
        with ThreadPoolExecutor(1) as pool:
            restarted = pool.submit(agent.restart)
            last = time.monotonic()
            end = last + (5 if self.bench.quick else 30)
            while last < end:
                missing = agent.name not in self.passing_nodes()
                time.sleep(0.01)
                now = time.monotonic()
                missing_s, last = missing_s + (now - last) * missing, now
            restarted.result()
        yield Row("restart", "≤ 0 s missing", missing_s, f"{missing_s:.1f} s")

    def registration_ms(self):
        """Return the median time from sending a registration until a server returns it."""
        agent, times_ms = self.agents[2], []
        for port in itertools.islice(self.ports, 25):
            begin = time.monotonic()
            agent.put("/v1/agent/service/register", {"Name": "job", "Port": port})
            path = "/v1/catalog/service/job"
            while [entry["ServicePort"] for entry in self.observer.get(path)] != [port]:
                if time.monotonic() > begin + 60:
                    raise Wrong("a registration did not reach the servers")
            times_ms.append((time.monotonic() - begin) * 1e3)
        return statistics.median(times_ms)

    def dns_rate(self):
        agent = self.agents[2]
        agent.query("web-1.service.consul")
        options = ("-a", agent.dns_port, "-c", 16, "-W", 6, "-q", "web-1.service.consul", "-y", 1)
        prefix = self.network.inside(agent)
        return self.bench.load("dns", *options, *BRIEFLY, prefix=prefix)["rate"]

    def deregister(self):
        """Deregister an instance through the catalog, and return the time."""
        agent = self.agents[1]
        self.observer.put("/v1/catalog/deregister", {"Node": agent.name, "ServiceID": "web-4"})
        return time.monotonic()

    def deregistration(self, since):
        time.sleep(max(0, since + (0 if self.bench.quick else ANTI_ENTROPY_S) - time.monotonic()))
        services = self.observer.get(f"/v1/catalog/node/{self.agents[1].name}")["Services"]
        back = int("web-4" in services)
        yield Row("deregister", "≤ 0 reappear", back, "reappears" if back else "stays away")

    def outage(self):
        """Kill all servers, and count the lookups that fail on an agent."""
        agent = self.agents[0]

        def by_http():
            response = agent.request("GET", "/v1/health/service/web-1", timeout_s=2)
            return response.status == 200 and response.json()

        def by_dns():
            return agent.query("web-1.service.consul", timeout_s=2).answer

        assert by_http() and by_dns()
        for server in self.servers:
            server.kill()
        total, good, end = 0, 0, time.monotonic() + (2 if self.bench.quick else 30)
        while time.monotonic() < end:
            for lookup in (by_http, by_dns):
                total += 1
                with contextlib.suppress(OSError, http.client.HTTPException, dns.exception.Timeout):
                    good += bool(lookup())
        yield Row("outage", "≤ 0 errors", total - good, f"{total - good:,} of {total:,} fail")

    def slow_rows(self):
        """Return the measurements that mostly wait."""
        deregistered = self.deregister()
        rows = [*self.idle(), *self.failures(), *self.restart()]
        return rows + list(self.deregistration(deregistered))


@contextlib.contextmanager
def network_of(bench, program):
    """Yield a network for the nodes of one product, in the namespace of the calling thread."""
    nodes = []
    with tempfile.TemporaryDirectory(prefix="agents-", dir=bench.folder) as folder:

        def create(start, **options):
            nodes.append(Server(program, Path(folder), f"node{len(nodes) + 1}", **options))
            return nodes[-1]

        network = Network(create)
        try:
            yield network
        finally:
            faults = [fault for fault in map(Server.close, nodes) if fault]
            network.close()
    if faults:
        raise Wrong(faults[0])


def measure_product(bench, program, measure):
    """Return the rows of measure(bench, network). The calling thread gets a new namespace."""
    if not enter_network_namespace():
        return [Row("network", "", figure="needs root")]
    with network_of(bench, program) as network:
        return list(measure(bench, network))


def compare_products(bench, measure):
    products = {"agents": bench.binary, "consul": find_peer("Consul")}
    results = []
    for product, program in products.items():
        if not program:
            continue
        with ThreadPoolExecutor(1) as thread:
            rows = thread.submit(measure_product, bench, program, measure).result()
        for row in rows:
            row.name = f"{product}-{row.name}"
            if product != "agents":
                row.target, row.wrong = "(reference)", ""
        results += rows
    return results


@case("agents")
def measure_agents(bench, name, _target):
    """Each product has a thread with its own namespace. They wait together, and work in turns."""
    programs = {"rollcall": bench.binary, "consul": find_peer("Consul")}
    sites, rows = {}, {}
    with contextlib.ExitStack() as stack:
        for product in filter(programs.get, programs):
            thread = stack.enter_context(ThreadPoolExecutor(1))
            if not thread.submit(enter_network_namespace).result():
                return [Row(name, "", figure="needs root")]
            own = contextlib.ExitStack()
            stack.callback(lambda thread=thread, own=own: thread.submit(own.close).result())
            network = thread.submit(own.enter_context, network_of(bench, programs[product]))
            sites[product] = thread, thread.submit(Datacenter, bench, network.result()).result()

        def together(measure):
            pending = {p: t.submit(lambda dc=dc: list(measure(dc))) for p, (t, dc) in sites.items()}
            for product, future in pending.items():
                for row in future.result():
                    row.name = f"{name}-{row.name}-{product}"
                    row.target = row.target if product == "rollcall" else "(reference)"
                    rows[row.name] = row

        def in_turns(label, measure, unit):
            loads = {
                f"{name}-{label}-{product}": lambda t=t, dc=dc: t.submit(measure, dc).result()
                for product, (t, dc) in sites.items()
            }
            rows.update(alternate(bench, loads, unit))

        together(Datacenter.slow_rows)
        in_turns("register", Datacenter.registration_ms, "ms")
        in_turns("dns", Datacenter.dns_rate, "/s")
        together(Datacenter.outage)
    ratios = []
    for label in ("idle-memory", "idle-cpu", "idle-traffic", "register") if len(sites) > 1 else ():
        ours, theirs = (rows[f"{name}-{label}-{product}"] for product in sites)
        ratios.append(ratio(f"{name}-{label}-vs-consul", theirs, ours, "≥ 1"))
    return [*rows.values(), *ratios]


@case("agents-5000", "≤ 3 %")
def measure_many_agents(bench, name, target):
    """The idle cost of a server with simulated agents, which have two services each."""
    count, seconds = (500, 1) if bench.quick else (5000, 30)
    with bench.server() as server, LightAgents([server], count=count, services=2) as agents:
        agents.wait("ready", timeout_s=300)
        before = cpu_time_s(server)
        time.sleep(seconds)
        percent = (cpu_time_s(server) - before) / seconds * 100
        memory = memory_of(server)[0] / MIB
    return [
        Row(f"{name}-cpu", target, percent, f"{percent:.2f} %"),
        Row(f"{name}-memory", "≤ 200 MiB", memory, f"{memory:.0f} MiB"),
    ]
