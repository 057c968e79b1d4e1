"""Only an operator or its own time limit ends an operator's maintenance.

Each way to start maintenance is combined with each thing that an instance does.
"""

import contextlib
import itertools
import time
from urllib.parse import quote

import pytest

from tests.support.harness import until
from tests.system.client_agents.registrations import REGISTER, wait_connected, wait_synced

pytestmark = pytest.mark.ci

DRAIN = "draining: rollcall run is stopping the program"
REASON = "repair"
STAMPED = {"librollcall-registration": "1-2"}
CONFIG = {"check_deregister_interval_min": "1s"}


class Instance:
    """An instance with a TTL check. Its home is `owned`, `bound` or `client`."""

    numbers = itertools.count()

    def __init__(self, site, home, meta=STAMPED):
        number = next(self.numbers)
        self.site, self.meta, self.id = site, meta, f"{home}-{number}"
        self.agent = site.client if home == "client" else site.servers[0]
        self.address = f"127.1.{number // 250}.{number % 250 + 1}" if home == "owned" else ""
        self.register()
        until("the instance at the other server", self.checks)

    def register(self):
        check = {"TTL": "1h", "Status": "passing", "DeregisterCriticalServiceAfter": "1s"}
        body = {"Name": self.id, "Address": self.address, "Meta": self.meta, "Check": check}
        self.agent.put(f"{REGISTER}?replace-existing-checks=true", body)

    def switch(self, enable, reason, agent=None):
        path = f"/v1/agent/service/maintenance/{self.id}?enable={enable}&reason={quote(reason)}"
        (agent or self.agent).put(path)

    def report(self, status):
        self.agent.put(f"/v1/agent/check/{status}/service:{self.id}")

    def checks(self):
        return self.site.servers[1].get(f"/v1/health/checks/{self.id}?consistent")

    def reasons(self):
        return sorted(check["Notes"] for check in self.checks() if check["Type"] == "maintenance")

    def x_maintenance(self, **fields):
        self.site.servers[1].put("/v1/x/maintenance", {"Service": self.id, **fields})


def at_own_agent(instance):
    instance.switch("true", REASON)


def at_another_server(instance):
    instance.switch("true", REASON, instance.site.servers[1])


def by_command(instance):
    server = instance.site.servers[1]
    server.output("maint", "-enable", f"-service={instance.id}", f"-reason={REASON}")


def as_period(instance):
    instance.x_maintenance(Enable=True, Reason=REASON)


def as_timed_period(instance):
    instance.x_maintenance(Enable=True, Reason=REASON, Duration="1h")


def for_host(instance):
    path = f"/v1/agent/maintenance?enable=true&reason={REASON}"
    instance.site.servers[1].put(path, source=instance.address)


STARTS = [
    *itertools.product(
        ["owned", "bound", "client"], [at_own_agent, by_command, as_period, as_timed_period]
    ),
    ("owned", at_another_server),
    ("owned", for_host),
]


class Site:
    def __init__(self, servers, client):
        self.servers, self.client = servers, client

    def settle(self):
        """Wait until the client agent and the servers have each other's changes."""
        wait_synced(self.client)
        self.client.get(f"/v1/health/node/{self.client.name}?consistent")
        wait_synced(self.client)

    def wait_for_reaping(self):
        """Wait until each agent has removed an instance that fails now."""
        witnesses = [Instance(self, home) for home in ("owned", "client")]
        for witness in witnesses:
            witness.report("fail")
        until("the removal of the witnesses", lambda: not any(w.checks() for w in witnesses))


@pytest.fixture
def site(cluster, client_agent):
    servers = cluster(config=CONFIG)
    return Site(servers, client_agent(servers, config=CONFIG))


def begin_drain(site, instances):
    for instance in instances:
        instance.switch("true", DRAIN)


def end_drain(site, instances):
    for instance in instances:
        instance.switch("false", DRAIN)


def register_again(site, instances):
    for instance in instances:
        instance.register()


def stay_critical(site, instances):
    for instance in instances:
        instance.report("fail")
    site.wait_for_reaping()


def restart_agents(site, instances):
    site.client.restart()
    site.servers[0].restart()
    wait_connected(site.client)
    until("all instances", lambda: all(instance.checks() for instance in instances))


# The events before and after the start of the maintenance.
LIVES = {
    "drain": ([], [begin_drain, end_drain]),
    "end of a drain": ([], [end_drain]),
    "earlier drain": ([begin_drain], [begin_drain, end_drain]),
    "registration": ([], [register_again]),
    "failure": ([], [stay_critical, register_again]),
    "stopped program": ([], [begin_drain, stay_critical, register_again, end_drain]),
    "agent restart": ([], [restart_agents, begin_drain, stay_critical, end_drain]),
}


@pytest.mark.parametrize("life", LIVES)
def test_maintenance_outlasts(site, life):
    before, after = LIVES[life]
    rows = {(home, start): Instance(site, home) for home, start in STARTS}
    instances = list(rows.values())

    def reasons():
        return {(home, start.__name__): each.reasons() for (home, start), each in rows.items()}

    for event in before:
        event(site, instances)
    site.settle()
    for (_, start), instance in rows.items():
        start(instance)
    for event in after:
        site.settle()
        event(site, instances)
        site.settle()
        lost = [row for row, found in reasons().items() if REASON not in found]
        assert not lost, f"after {event.__name__}"
    assert {row: found for row, found in reasons().items() if found != [REASON]} == {}


def test_failed_instance_is_removed_unless_an_operator_holds_it(site):
    homes = ["owned", "bound", "client"]
    held = [Instance(site, home) for home in homes]
    draining = [Instance(site, home) for home in homes]
    of_consul_clients = [Instance(site, home, meta={}) for home in homes]
    begin_drain(site, draining)
    for instance in held + of_consul_clients:
        at_own_agent(instance)
    stay_critical(site, held + draining + of_consul_clients)
    until("the removals", lambda: not any(i.checks() for i in draining + of_consul_clients))
    assert [instance.reasons() for instance in held] == [[REASON]] * len(homes)

    for instance in held:
        instance.x_maintenance(Enable=False)
    until("the removals after the maintenance", lambda: not any(i.checks() for i in held))


def test_drain_outlasts_a_period(site):
    for home in ("owned", "bound", "client"):
        instance = Instance(site, home)
        as_timed_period(instance)
        instance.switch("true", DRAIN)
        site.settle()
        assert instance.reasons() == [DRAIN, REASON]
        instance.x_maintenance(Enable=False)
        site.settle()
        assert instance.reasons() == [DRAIN]


def test_drain_at_a_disconnected_agent_yields_to_maintenance(network):
    server = network.server()
    client = network.client_agent(server)
    instance = Instance(Site([server, server], client), "client")
    network.isolate(client)
    wait_connected(client, connected=False)
    instance.x_maintenance(Enable=True, Reason=REASON, Period="agent")
    instance.switch("true", DRAIN)
    network.heal()
    instance.site.settle()
    assert instance.reasons() == [REASON]
    instance.switch("false", DRAIN)
    instance.site.settle()
    assert instance.reasons() == [REASON]


def switch_together(instance, requests):
    """Send each (agent, enable, reason) before any response is read."""
    connections = [agent.connect() for agent, _, _ in requests]
    for connection, (_, enable, reason) in zip(connections, requests, strict=True):
        query = f"enable={enable}&reason={quote(reason)}"
        connection.request("PUT", f"/v1/agent/service/maintenance/{instance.id}?{query}")
    for connection in connections:
        with contextlib.closing(connection):
            assert connection.getresponse().status == 200


@pytest.mark.parametrize("enable", ["true", "false"], ids=["start", "end"])
@pytest.mark.parametrize("home", ["owned", "bound", "client"])
def test_concurrent_drain_yields_to_maintenance(site, home, enable):
    instances = [Instance(site, home) for _ in range(20)]
    if enable == "false":
        begin_drain(site, instances)
    site.settle()
    for each in instances:
        switch_together(each, [(each.agent, "true", REASON), (each.agent, enable, DRAIN)])
    site.settle()
    assert [each.reasons() for each in instances] == [[REASON]] * len(instances)


def test_end_of_a_drain_at_a_disconnected_agent_keeps_maintenance(network):
    server = network.server()
    client = network.client_agent(server)
    instance = Instance(Site([server, server], client), "client")
    instance.switch("true", DRAIN)
    instance.site.settle()
    network.isolate(client)
    wait_connected(client, connected=False)
    by_command(instance)
    instance.switch("false", DRAIN)
    network.heal()
    instance.site.settle()
    assert instance.reasons() == [REASON]


@pytest.mark.parametrize("restart", ["before the reconnect", "after the reconnect"])
def test_stop_at_a_disconnected_agent_keeps_maintenance(network, restart):
    server = network.server()
    client = network.client_agent(server)
    site = Site([server, server], client)
    starts = by_command, as_period, as_timed_period
    instances = [Instance(site, "client") for _ in starts]
    without_maintenance = Instance(site, "client")
    everything = [*instances, without_maintenance]
    without_maintenance.switch("true", DRAIN)
    site.settle()
    network.isolate(client)
    wait_connected(client, connected=False)
    for start, instance in zip(starts, instances, strict=True):
        start(instance)
    begin_drain(site, everything)
    for instance in everything:
        client.put(f"/v1/agent/service/deregister/{instance.id}")
    if restart == "before the reconnect":
        register_again(site, everything)
    network.heal()
    site.settle()
    if restart == "after the reconnect":
        assert not any(instance.checks() for instance in everything)
        register_again(site, everything)
        site.settle()
    assert [instance.reasons() for instance in everything] == [[REASON]] * len(starts) + [[]]


def test_stopped_instance_in_maintenance_causes_no_writes(server):
    node = server(config=CONFIG)
    instance = Instance(Site([node, node], None), "owned")
    at_own_agent(instance)
    instance.report("fail")

    def is_idle():
        before = node.get("/v1/agent/self")["Stats"]["raft"]["applied_index"]
        time.sleep(2.5)  # a running timer writes every second
        return node.get("/v1/agent/self")["Stats"]["raft"]["applied_index"] == before

    until("the end of the writes", is_idle)
    assert instance.reasons() == [REASON]
    instance.switch("false", "")
    until("the removal", lambda: not instance.checks())
