"""Until an upgrade is finalized, servers and client agents can return to the previous release."""

import hashlib
import itertools
import random
import threading

import pytest

from tests.packaging.debian.mixed_cluster import HASH_INTERVAL, LARGE_VALUE, make_leader
from tests.packaging.deploy.shipped import run
from tests.support.harness import MANAGEMENT_TOKEN, until
from tests.support.pki import Pki
from tests.support.releases import FINALIZE, PREVIOUS_VERSION, STATUS, finalize, switch
from tests.system.client_agents.registrations import wait_synced
from tests.system.datacenters import federation

pytestmark = pytest.mark.ci

VERIFY = {"verify_incoming": True, "verify_server_hostname": True}
REMOTE = {"X-Forwarded-For": "10.0.0.9"}
TTL = {"TTL": "1h", "Status": "passing"}
HEALTH = "/v1/operator/autopilot/health"
# A server that logs one of these has lost data, or has computed another state than its leader.
FAULTS = ["corrupt", "cannot be read", "cannot be decoded", "Ignoring the saved", "Discarding"]


class Writer(threading.Thread):
    """Writes keys through all nodes in turn, and records the acknowledged ones."""

    def __init__(self, nodes):
        super().__init__(daemon=True)
        self.nodes, self.acknowledged, self.stopping = nodes, set(), threading.Event()

    def run(self):
        headers = {"X-Consul-Token": MANAGEMENT_TOKEN}
        for number, node in enumerate(itertools.cycle(self.nodes)):
            if self.stopping.wait(0.01):
                return
            connection = node.connect()
            try:
                connection.request("PUT", f"/v1/kv/written/{number}", b"x", headers)
                if connection.getresponse().read() == b"true":
                    self.acknowledged.add(f"written/{number}")
            except OSError:
                pass  # the node is being restarted
            finally:
                connection.close()

    def wait_for_progress(self):
        goal = len(self.acknowledged) + len(self.nodes)
        until("further writes", lambda: len(self.acknowledged) >= goal)


class Site:
    """Three servers and two client agents of the previous release, with ACLs, TLS and locks."""

    def __init__(self, cluster, client_agent, program, pki):
        shared = {"encrypt": federation.KEY}
        tls = {"internal_rpc": pki.stanza(pki.server, **VERIFY)}
        config = {**shared, "tls": tls, "auto_encrypt": {"allow_tls": True}}
        config["accept_client_agents"] = True
        self.servers = cluster(binary=program, acl=True, own_addresses=True, config=config)
        shared.update(acl={"tokens": {"agent": MANAGEMENT_TOKEN}}, leave_on_terminate=False)
        credentials = [
            {"tls": {"internal_rpc": pki.stanza(pki.client, **VERIFY)}},
            {"ca_file": pki.ca, **VERIFY, "auto_encrypt": {"tls": True}},
        ]
        self.agents = [
            client_agent(self.servers, binary=program, acl=True, config={**shared, **each})
            for each in credentials
        ]
        self.nodes = [*self.servers, *self.agents]
        self.locks = {f"lock/{node.name}": self.lock(node) for node in self.nodes}
        self.instances, self.tokens, self.queries, self.steps = set(), [], [], 0

    def lock(self, node):
        # On a busy machine, a restart can outlast the failure detection of an agent's node.
        body = {"TTL": "1h"} if node in self.servers else {"NodeChecks": []}
        session = node.put("/v1/session/create", body, headers=REMOTE)["ID"]
        assert node.put(f"/v1/kv/lock/{node.name}?acquire={session}", b"") is True
        return session

    def wait_settled(self):
        self.servers.leader()
        for node in self.servers:
            until("a healthy cluster", lambda node=node: node.request("GET", HEALTH).status == 200)
        for agent in self.agents:
            wait_synced(agent)
            until(
                "a tunnel",
                lambda agent=agent: agent.request("GET", "/v1/kv/lock?keys").status == 200,
            )

    def use(self, node):
        """Store the kinds of data that the two releases encode or process differently."""
        self.steps += 1
        name = f"service-{self.steps}"
        for instance in (name, "removed"):
            service = {"Name": instance, "Port": 80, "Meta": {"route-x": f"/{instance}"}}
            service["Check"] = {"TTL": "1h", "DeregisterCriticalServiceAfter": "1h"}
            node.put("/v1/agent/service/register", {**service, "Name": "renamed", "ID": instance})
            node.put("/v1/agent/check/register", {"Name": instance, "ServiceID": instance, **TTL})
            for _ in range(2):
                node.put("/v1/agent/service/register", service)
        node.put(f"/v1/agent/check/pass/service:{name}")
        node.put("/v1/agent/service/maintenance/removed?enable=true")
        node.put("/v1/agent/service/deregister/removed")
        self.instances.add(name)
        rules = 'service_prefix "" { policy = "read" } node_prefix "" { policy = "read" }'
        token = node.create_token(rules)
        self.tokens.append(token)
        query = {"Name": name, "Token": token, "Service": {"Service": "consul"}}
        self.queries.append(node.call("POST", "/v1/query", query)["ID"])
        node.put(f"/v1/event/fire/{name}", b"payload")

    def switch(self, node, program, kill):
        switch(node, program, kill)
        self.wait_settled()
        self.use(node)
        self.wait_settled()

    def check(self, written, expected_lines=()):
        for node in self.nodes:
            assert written <= set(node.get("/v1/kv/written/?keys")), node.name
            held = {each["Key"]: each.get("Session") for each in node.get("/v1/kv/lock/?recurse")}
            assert held == self.locks, node.name
            assert set(node.get("/v1/catalog/services")) == {"consul", *self.instances}, node.name
            for token, query in zip(self.tokens, self.queries, strict=True):
                assert federation.is_known(node, token), node.name
                assert node.get(f"/v1/query/{query}/execute")["Service"] == "consul"
            assert {line for fault in FAULTS for line in node.logged(fault)} <= set(expected_lines)


def contents(node):
    """Return a hash of each file. A client agent opens its cache before it reads the version."""
    files = {path for path in node.data_dir.rglob("*") if path.is_file()}
    cache = set() if node.config["server"] else set(node.data_dir.glob("state/*"))
    return {path: hashlib.sha256(path.read_bytes()).hexdigest() for path in files - cache}


def assert_refuses_to_start(node, program):
    before, own_program = contents(node), node.binary
    node.binary = str(program)
    node.start(wait=False)
    assert node.wait_exit() == 1
    assert node.logged("was written by a newer version of Rollcall"), node.log()[-2000:]
    after = contents(node)
    assert {path for path in before | after if before.get(path) != after.get(path)} == set()
    node.binary = own_program


@pytest.mark.parametrize("rounds", [1, pytest.param(5, marks=pytest.mark.long)])
def test_rollback_in_any_order(
    cluster, client_agent, binary, previous_binary, release_binary, tmp_path, seed, rounds
):
    generator = random.Random(seed)
    site = Site(cluster, client_agent, previous_binary, Pki(release_binary, tmp_path))
    writer = Writer(site.nodes)
    writer.start()

    def switch_all(program):
        for node in generator.sample(site.nodes, len(site.nodes)):
            site.switch(node, program, kill=generator.random() < 0.5)
            writer.wait_for_progress()
        for number in range(HASH_INTERVAL):  # a server whose state differs then exits
            site.servers[0].put("/v1/kv/counter", str(number))
        site.check(set(writer.acknowledged))

    try:
        for _ in range(rounds):
            switch_all(binary)
            assert site.agents[0].get(STATUS)["ActiveFeatureVersion"] == PREVIOUS_VERSION
            switch_all(previous_binary)
        switch_all(binary)
        finalize(generator.choice(site.nodes))
        writer.wait_for_progress()
    finally:
        writer.stopping.set()
        writer.join()
    print(f"{site.steps} restarts, {len(writer.acknowledged)} acknowledged writes")

    for agent in site.agents:
        state = agent.data_dir / "local-state.bin"
        until("the agent's version", lambda state=state: state.read_bytes()[8] > PREVIOUS_VERSION)
    discarded_caches = []
    for node in site.nodes:
        if generator.random() < 0.5:
            node.kill()
        else:
            node.stop()
        assert_refuses_to_start(node, previous_binary)
        discarded_caches += node.logged("Discarding the cache")  # by the previous release
        node.start()
        site.wait_settled()
    site.check(writer.acknowledged, discarded_caches)


def test_state_transfer_keeps_the_period_open(cluster, binary, previous_binary):
    servers = cluster(binary=previous_binary, own_addresses=True)
    for node in servers:
        switch(node, binary)
    receiver = servers.followers()[0]

    def transfer_state():
        transfers = len(receiver.logged("State transfer complete"))
        receiver.kill()
        receiver.wipe()
        for number in range(60):  # more than the leader keeps in its log
            servers.leader().put(f"/v1/kv/big/{number % 4}", LARGE_VALUE + str(number))
        receiver.start()
        assert len(receiver.logged("State transfer complete")) > transfers

    transfer_state()
    make_leader(servers, receiver)
    receiver.put("/v1/kv/key", "value")
    status = receiver.get(STATUS)
    assert status["RollbackPossible"]
    assert f"Rollcall v{status['RollbackTo']}" in run(previous_binary, "version")
    switch(receiver, previous_binary, kill=True)
    assert receiver.request("GET", "/v1/kv/key?raw").text == "value"

    switch(receiver, binary)
    finalize(receiver)
    make_leader(servers, next(node for node in servers if node is not receiver))
    transfer_state()
    receiver.kill()
    assert_refuses_to_start(receiver, previous_binary)


def test_previous_release_before_and_after_the_finalization(
    cluster, client_agent, binary, previous_binary
):
    servers = cluster(binary=previous_binary)
    agent = client_agent(servers, binary=previous_binary)
    old, *upgraded = servers
    for node in upgraded:
        switch(node, binary)
    make_leader(servers, old)
    blocked = f"{old.name} runs an earlier release"
    until("the status", lambda: upgraded[0].get(STATUS)["BlockedBy"] == blocked)
    response = upgraded[0].request("POST", FINALIZE)
    assert response.status == 409 and blocked in response.text
    release = upgraded[0].get(STATUS)["RollbackTo"]
    releases = {m["Name"]: m["Tags"].get("rollcall") for m in upgraded[0].get("/v1/agent/members")}
    assert releases[old.name] == releases[agent.name] == release

    switch(old, binary)
    finalize(old)
    expected = [{"Release": release, "Count": 1}]
    until("the agent's release", lambda: old.get(STATUS)["ClientAgents"] == expected)
    agent.restart()
    assert agent.put("/v1/kv/key", "value") is True

    old.kill()
    old.wipe()
    old.binary = str(previous_binary)
    old.start(wait=False)
    old.wait_logged("but the cluster needs version", "install Rollcall")
    old.wait_listening()
    assert old.get("/v1/status/leader") == ""
    assert servers.leader(among=upgraded).get(STATUS)["Finalized"]


def test_previous_agent_restarts_in_a_finalized_cluster(server, client_agent, previous_binary):
    node = server()
    agent = client_agent(node, binary=previous_binary)
    agent.put("/v1/agent/service/register", {"Name": "web", "Check": TTL})
    agent.restart()
    until("the instance", lambda: node.get("/v1/health/service/web?passing"))
    agent.put("/v1/agent/check/fail/service:web")
    until("the failure", lambda: not node.get("/v1/health/service/web?passing"))


def test_datacenters_roll_back_and_finalize_separately(server, binary, previous_binary):
    primary = server(binary=previous_binary, acl=True, config=federation.settings("dc1"))
    second = server(binary=previous_binary, **federation.secondary("dc2", primary))
    local = second.put("/v1/acl/token", {"Local": True})["SecretID"]

    def check():
        federation.wait_federated(primary, second)
        token = primary.create_token('key_prefix "" { policy = "write" }')
        federation.wait_known(second, token)
        assert second.put("/v1/kv/key?dc=dc1", "value", token=token) is True
        assert federation.is_known(second, local)

    for program in (binary, previous_binary, binary):
        for node in (second, primary):
            switch(node, program)
            check()
    assert second.request("POST", f"{FINALIZE}?dc=dc1").json()["Finalized"]
    check()
    assert second.get(STATUS)["RollbackPossible"]
    switch(second, previous_binary, kill=True)
    check()
