"""Two federated Consul datacenters with ACLs, TLS and client agents move live, and back.

The steps are those of "Federated datacenters" in docs/guides/live-migration.md. Random changes
happen between and during them. `pytest -s` prints the counts.
"""

import contextlib
import json
import random
import time
from concurrent.futures import ThreadPoolExecutor, wait

import pytest

from tests.support.harness import Cluster, until
from tests.support.pki import Pki
from tests.system.datacenters.federation import KEY
from tests.system.migration.consul_snapshots import CONSUL_TOKEN
from tests.system.migration.federated_model import (
    CONSUL,
    FIXED,
    PARTITIONED_S,
    READER,
    ROLLCALL,
    Datacenter,
    Host,
    Model,
    Observer,
)
from tests.system.migration.following import (
    STATUS,
    follow,
    hand_back,
    have_responses,
    take_over,
    watch_path,
    watches,
)

pytestmark = pytest.mark.long

DNS_TOKEN = "d0000000-2222-3333-4444-555555555555"
READ_RULES = 'service_prefix "" { policy = "read" } node_prefix "" { policy = "read" }'
# Consul's agents otherwise cache a token for 30 s.
CONSUL_CONFIG = {"encrypt": KEY, "acl": {"token_ttl": "1s", "tokens": {"default": DNS_TOKEN}}}
ROUNDS, CHANGES = 3, 6  # after each step; in each round
WATCHES = 260  # more than Consul's default limit of connections


class Migration:
    def __init__(self, real_consul, network, pki, seed):
        self.network, self.pki, self.started = network, pki, time.monotonic()
        options = {"acl": True, "pki": pki, "config": CONSUL_CONFIG}
        primary = real_consul(3, **options)
        primary.put("/v1/acl/policy", {"Name": READER, "Rules": READ_RULES})
        primary.put("/v1/acl/token", {"SecretID": DNS_TOKEN, "Policies": [{"Name": READER}]})
        self.datacenters = []
        for consul in [primary, real_consul(name="dc2", primary=primary, **options)]:
            names = [f"{consul.name}-host-{number}" for number in (1, 2)]
            hosts = [Host(name, consul.client_agent(name)) for name in names]
            hosts.append(Host(f"{consul.name}-external"))
            self.datacenters.append(Datacenter(consul.name, {CONSUL: consul}, hosts))
        self.model = Model(self.datacenters, random.Random(seed))
        self.observer = Observer(self.model)
        for datacenter in self.datacenters:
            for host in datacenter.hosts:
                self.model.register(datacenter, host, {CONSUL}, FIXED)
            for is_local in [True, False] * 2:
                self.model.create_token(datacenter, {CONSUL}, is_local)
        self.model.wait_equal("the start")

    def settle(self, step):
        """Compare the lookups, and again after each round of changes."""
        self.model.wait_equal(step)
        for _ in range(ROUNDS):
            for _ in range(CHANGES):
                self.model.change()
            self.model.wait_equal(f"the changes after {step}")
        assert not self.observer.faults, "\n".join(self.observer.faults[:10])
        print(f"equal after {step}, at {time.monotonic() - self.started:.0f} s")

    def during(self, step, action, *args):
        """Run a step, and make changes through Rollcall until it has ended."""
        self.observer.step = step
        with ThreadPoolExecutor(1) as pool:
            running = pool.submit(action, *args)
            while not wait([running], 0.3).done:
                self.model.change(only=ROLLCALL)
                self.model.counts["changes during a step"] += 1
            return running.result()

    def settings(self, datacenter, role, **tokens):
        pair = self.pki.issue(role, f"-dc={datacenter.name}")
        verify = ["verify_incoming", "verify_outgoing", "verify_server_hostname"]
        return {
            "datacenter": datacenter.name,
            "primary_datacenter": "dc1",
            "encrypt": KEY,
            "tls": {"internal_rpc": self.pki.stanza(pair, **dict.fromkeys(verify, True))},
            "acl": {"tokens": {"agent": CONSUL_TOKEN, "dns": DNS_TOKEN, **tokens}},
        }

    def start_rollcall(self, datacenter, size):
        token = datacenter.servers[CONSUL].replication_token
        tokens = {"replication": token} if token else {}
        config = self.settings(datacenter, "-server", **tokens)
        names = [f"{datacenter.name}-registry-{number + 1}" for number in range(size)]
        options = {"acl": True, "config": config, "start": False}
        servers = Cluster(self.network.server(name=name, **options) for name in names)
        for server in servers:
            addresses = [each.server_address for each in servers]
            server.config.update(bootstrap_expect=size, retry_join=addresses)
            if token:
                primary = self.datacenters[0].servers[ROLLCALL]
                server.config["retry_join_wan"] = [each.server_address for each in primary]
            else:
                server.config["acl"]["tokens"]["initial_management"] = server.token
            server.start(wait=False)
        servers.leader()
        datacenter.servers[ROLLCALL] = servers

    def check(self, datacenter):
        consul, node = datacenter.servers[CONSUL], datacenter.servers[ROLLCALL][0]
        until("the federation", lambda: len(node.get("/v1/catalog/datacenters", token=None)) == 2)
        flags = f"-consul-token={CONSUL_TOKEN}", *consul.tls_flags
        node.output("follow", "-check-only", *flags, consul.url)

    def follow(self, datacenter):
        consul, servers = datacenter.servers[CONSUL], datacenter.servers[ROLLCALL]
        if consul.primary:
            servers[0].token = CONSUL_TOKEN
        until("the token", lambda: servers[0].request("GET", "/v1/acl/token/self").status == 200)
        follow(servers, consul, *consul.tls_flags)

    def switch(self):
        """Let clients use Rollcall. Its mirror may still lack Consul's latest revocation."""
        self.observer.step = step = "the switch to Rollcall"
        self.model.settled = [token for token in self.model.settled if not token.is_revoked]
        for datacenter in self.datacenters:
            datacenter.current = {CONSUL, ROLLCALL}
        self.settle(step)

    def move(self, datacenter, host):
        def replace_agent():
            servers[0].output("follow", "move-host", host.name)
            host.agent.stop()
            if ROLLCALL not in host.agents:
                agent = self.network.client_agent(servers, acl=True, start=False, **options)
                host.agents = {CONSUL: host.agent, ROLLCALL: agent}
            agent = host.agents[ROLLCALL]
            agent.token = CONSUL_TOKEN
            agent.start()
            until("the claim", lambda: not servers[0].get(STATUS)["Hosts"]["Moving"])
            return agent

        servers = datacenter.servers[ROLLCALL]
        options = {"name": host.name, "host": host.agent.host}
        options["config"] = self.settings(datacenter, "-client") | {"leave_on_terminate": False}
        options["args"] = [f"-from-consul={host.agent.data_dir}"]
        host.is_moving = True
        host.agent = self.during(f"the move of {host.name}", replace_agent)
        host.side, host.is_moving = ROLLCALL, False
        self.settle(f"the move of {host.name}")
        self.model.use_new_objects(datacenter)

    @contextlib.contextmanager
    def interrupting(self, step, host):
        """Let the observer miss the instance of a host, until all servers list it again."""
        self.observer.step = step
        instances = host.instances.values()
        self.model.interrupted = {i["Address"] for i in instances if i["Service"] == FIXED}
        yield
        self.settle(step)
        self.model.interrupted = set()

    def restart(self, host):
        """The agent still has -from-consul, and must keep its newer registrations."""
        with self.interrupting(f"the restart of {host.name}", host):
            self.model.random.choice([host.agent.stop, host.agent.kill])()
            host.agent.start()

    def move_repeatedly(self, datacenter, host):
        """Return a moved host to Consul in each way, and move it again after further changes."""
        node = datacenter.servers[ROLLCALL][0]
        for end in self.model.random.sample(["kill", "stop", "leave"], 3):
            self.model.register(datacenter, host, {ROLLCALL})
            with self.interrupting(f"the return of {host.name} after a {end}", host):
                self.move_back(datacenter, host, end)
            assert host.name in node.get(STATUS)["Hosts"]["RemainingNames"]
            for instance in [i for i in host.instances.values() if i["Service"] != FIXED][:1]:
                self.model.deregister(datacenter, host, {CONSUL}, instance)
            self.model.register(datacenter, host, {CONSUL})
            self.move(datacenter, host)
            self.model.counts["repeated moves"] += 1
        self.restart(host)

    def watch(self, datacenter, host):
        """Make changes while a moved host has more watches than Consul allows connections."""
        self.observer.step = "the watches"
        consul, keys = datacenter.servers[CONSUL], [f"config/{n}" for n in range(WATCHES)]
        for key in keys:
            consul.put(f"/v1/kv/{key}", "old")
        with watches(host.agent, [watch_path(consul, key) for key in keys]) as connections:
            self.settle("the watches")
            assert have_responses(connections) == 0
            for key in keys:
                host.agent.put(f"/v1/kv/{key}", "new")
            for connection in connections:
                assert json.load(connection.getresponse())[0]["Value"] == "bmV3"
        self.model.counts["watches"] += WATCHES

    def partition(self):
        """Cut the first listed server off from Consul's other agents. Rollcall still reaches it."""
        self.observer.step = "the partition"
        server = self.model.partitioned = self.datacenters[0].servers[CONSUL][0]
        for datacenter in self.datacenters:
            for agent in datacenter.servers[CONSUL].agents:
                if agent is not server:
                    self.network.cut(server, agent)
        for _ in range(CHANGES):
            self.model.change()
        self.settle("the partition")

    def heal(self):
        """Restore the links, and restart the server: it would avoid dc2 for some more minutes."""

        def has_rejoined():
            for pool, peer in [("", primary[1]), ("?wan=1", secondary[0])]:
                primary[0].request("PUT", f"/v1/agent/join/{peer.host}{pool}")
            raft = primary[0].request("GET", "/v1/operator/raft/configuration")
            voters = [s["Voter"] for s in raft.json()["Servers"]] if raft.status == 200 else []
            if voters != [True] * 3:
                return False
            views = [server.get("/v1/agent/members?wan=1") for server in [*primary, *secondary]]
            return [member["Status"] for view in views for member in view] == [1] * 16

        primary, secondary = (datacenter.servers[CONSUL] for datacenter in self.datacenters)
        primary[0].kill()
        self.network.heal()
        primary[0].start(wait=False)
        until("the server to rejoin", has_rejoined, PARTITIONED_S, interval_s=1)
        self.model.wait_equal("the end of the partition")
        self.model.partitioned = None
        self.settle("the end of the partition")

    def wait_status(self, datacenter):
        node = datacenter.servers[ROLLCALL][0]
        until("follow status", lambda: node.cli("follow", "status").returncode == 0, interval_s=1)

    def take_over(self, datacenter):
        step, servers = f"the take-over in {datacenter.name}", datacenter.servers
        datacenter.current = {ROLLCALL}
        self.during(step, take_over, servers[ROLLCALL][0], servers[CONSUL])
        self.settle(step)
        self.wait_status(datacenter)

    def hand_back(self, datacenter):
        step, servers = f"the hand-back in {datacenter.name}", datacenter.servers
        self.during(step, hand_back, servers[ROLLCALL][0], servers[CONSUL])
        datacenter.current = {CONSUL, ROLLCALL}
        self.settle(step)
        self.wait_status(datacenter)

    def move_back(self, datacenter, host, end="leave"):
        """Start Consul's agent again, and repeat the changes of its registrations."""
        if end == "leave":
            host.agent.output("leave")
            assert host.agent.wait_exit() == 0
        else:
            getattr(host.agent, end)()
        host.agent, host.side = host.agents[CONSUL], CONSUL
        host.agent.start()
        for service_id in host.agent.get("/v1/agent/services"):
            host.agent.put(f"/v1/agent/service/deregister/{service_id}")
        for instance in list(host.instances.values()):
            self.model.put_instance(datacenter, host, instance, {CONSUL})
        self.model.wait_equal(f"the return of {host.name}")


def test_there_and_back_under_random_changes(real_consul, network, binary, tmp_path, seed):
    migration = Migration(real_consul, network, Pki(binary, tmp_path / "pki"), seed)
    dc1, dc2 = migration.datacenters
    with migration.observer:
        migration.start_rollcall(dc1, 3)
        migration.start_rollcall(dc2, 1)
        for datacenter in [dc1, dc2]:
            migration.check(datacenter)
        for datacenter in [dc1, dc2]:
            migration.follow(datacenter)
            migration.settle(f"follow in {datacenter.name}")
        migration.switch()
        migration.move(dc1, dc1.hosts[0])
        migration.move(dc2, dc2.hosts[0])
        datacenter = migration.model.random.choice([dc1, dc2])
        migration.move_repeatedly(datacenter, datacenter.hosts[0])
        migration.watch(dc1, dc1.hosts[0])
        migration.partition()
        migration.move(dc1, dc1.hosts[1])
        migration.heal()
        migration.move(dc2, dc2.hosts[1])
        migration.take_over(dc2)
        migration.take_over(dc1)
        migration.hand_back(dc1)
        migration.hand_back(dc2)
    assert not migration.observer.faults, "\n".join(migration.observer.faults[:10])
    for datacenter in [dc1, dc2]:
        for host in datacenter.hosts[:2]:
            migration.move_back(datacenter, host)
    for datacenter in [dc2, dc1]:
        datacenter.servers[ROLLCALL][0].output("follow", "stop")
        datacenter.current = {CONSUL}
    migration.settle("follow stop")
    for name, count in sorted(migration.model.counts.items()):
        print(f"{count:7} {name}")
