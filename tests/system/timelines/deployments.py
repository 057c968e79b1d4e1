"""Rollcall and Consul in each topology, and what their lookups return."""

import contextlib
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

from tests.support.balancer import balancer
from tests.support.harness import HttpClient, Server, until
from tests.support.network import CLIENT, ip

TOPOLOGIES = SERVER, BALANCER, CLIENT_AGENT = "server", "balancer", "client_agent"
SERVICES = ["cart", "mail", "shop"]
QUIET_SERVICE = "quiet"  # has one instance, so no other write refreshes its cached responses
# Instances have routed addresses, because all namespaces share the limit of the ARP cache.
INSTANCE_PREFIX = "10.78"
STAY = {"leave_on_terminate": False}
# The lower minimum shortens the rounds of deregistrations, so that no round hides an early timer.
CONFIG = {"check_deregister_interval_min": "1s", "performance": {"raft_multiplier": 3}, **STAY}


class Fact(NamedTuple):
    """A view, such as "dns" or "ttl-lock-1", lists the instance with this number."""

    number: int
    view: str
    detail: str = ""


@dataclass(eq=False)
class Deployment:
    api: HttpClient  # receives all requests of the instances
    agent: Server  # has the files, and resolves names
    to_restart: list
    files: dict = field(default_factory=dict)  # service definitions by ID

    def reload(self):
        self.agent.config["services"] = list(self.files.values())
        self.agent.reload()

    def restart(self):
        for each in self.to_restart:
            each.process.terminate()
            each.wait_exit()  # Consul exits with status 1 unless it leaves
            each.start()
        until("a leader", lambda: self.api.request("PUT", "/v1/kv/restarted").status == 200)

    def addresses(self, name):
        catalog = self.api.get(f"/v1/catalog/service/{name}")
        passing = self.api.get(f"/v1/health/service/{name}?passing")
        answer = self.agent.query(f"{name}.service.consul", tcp=True).answer
        return {
            "catalog": [entry["ServiceAddress"] for entry in catalog],
            "passing": [entry["Service"]["Address"] for entry in passing],
            "dns": [record.address for records in answer for record in records],
        }

    def facts(self):
        """Return the set of current facts. An instance's address ends with its number."""
        facts = set()
        for name in [*SERVICES, QUIET_SERVICE]:
            for view, addresses in self.addresses(name).items():
                assert len(set(addresses)) == len(addresses), f"{view} repeats one of {addresses}"
                facts |= {Fact(int(a.split(".")[3]), view, f"{name} at {a}") for a in addresses}
        response = self.api.request("GET", "/v1/kv/locks/?recurse")
        for entry in [] if response.status == 404 else response.json():
            if entry.get("Session"):
                _, number, view = entry["Key"].split("/")
                facts.add(Fact(int(number), view))
        return facts


@contextlib.contextmanager
def deployed(topology, network, datacenter, directory):
    """Yield the Deployment of Rollcall, and that of the Consul datacenter, which has one server."""
    with contextlib.ExitStack() as stack:
        if topology == BALANCER:
            servers = network.cluster(config=CONFIG)
            until("three voters", lambda: servers[0].cli("ready", "-settled").returncode == 0)
            api = HttpClient(None)
            proxy = stack.enter_context(balancer("haproxy", servers, CLIENT, 8500, directory))
            api.connect = proxy.connect
            rollcall = Deployment(api, servers.followers()[0], [servers.leader()])
            # Only the accepting agent knows a registration in Consul. The servers behind a balancer
            # promise to act as one agent that never stops, so that is their reference.
            consul = Deployment(datacenter[0], datacenter[0], [])
        else:
            agents = network.server(CONFIG), datacenter[0]
            if topology == CLIENT_AGENT:
                own = network.client_agent(agents[0], config=CONFIG)
                agents = own, datacenter.client_agent("host", STAY)
            rollcall, consul = (Deployment(agent, agent, [agent]) for agent in agents)
        ip([f"route add local {INSTANCE_PREFIX}.0.0/16 dev lo"])
        # The instances stand for separate hosts, which would not share a limit of ICMP errors. With
        # that limit, the UDP probe of a closed port can look like that of an open one.
        Path("/proc/sys/net/ipv4/icmp_ratelimit").write_text("0")
        for host in network.holders:
            ip([f"route add {INSTANCE_PREFIX}.0.0/16 via {CLIENT}"], network.inside(host))
        yield rollcall, consul
