"""`catalog instances`, and `maint` for the instances and nodes of other hosts."""

import json
import re
from urllib.parse import quote

import pytest

from tests.support.harness import until
from tests.system.client_agents.registrations import (
    REGISTER,
    checks,
    register,
    services,
    wait_connected,
    wait_synced,
)

NOT_ENABLED = "maintenance mode was not enabled"
TARGETS = pytest.mark.parametrize("target", [["-service=web"], []], ids=["instance", "node"])


def add_external(server, node, instance, *own_checks, **fields):
    body = {"Node": node, "Address": "192.0.2.1", "Checks": own_checks}
    service = {"Service": "web", "ID": instance, **fields}
    server.put("/v1/catalog/register", {**body, "Service": service})


def passing(server):
    entries = server.get("/v1/health/service/web?passing")
    return sorted(f"{e['Node']['Node']}/{e['Service']['ID']}" for e in entries)


def rows(server, *flags):
    lines = server.output("catalog", "instances", *flags, "web").splitlines()
    return sorted(re.sub(" {2,}", "|", line) for line in lines[1:])


def test_instances_have_addresses_health_and_reasons(server):
    node = server()
    failing = {"Name": "http", "ServiceID": "b", "Status": "critical", "Output": "503\nbody"}
    ports = [{"Name": "http", "Port": 80, "Default": True}, {"Name": "admin", "Port": 81}]
    add_external(node, "n1", "a", Port=80, Tags=["v1", "blue"])
    add_external(node, "n1", "b", failing, Address="2001:db8::1", Port=80)
    add_external(node, "n1", "c", SocketPath="/run/web.sock")
    add_external(node, "n1", "d", Ports=ports)
    add_external(node, "n2", "e", {"Name": "serfHealth", "Status": "critical"})
    add_external(node, "n3", "f", {"Name": "disk", "Status": "warning", "Output": "x" + "é" * 99})
    node.output("maint", "-enable", "-service=c", "-reason=new disk")
    assert rows(node) == [
        "a|n1|192.0.2.1:80|passing|v1,blue",
        "b|n1|[2001:db8::1]:80|critical|http: 503",
        "c|n1|unix:/run/web.sock|maintenance|new disk",
        "d|n1|192.0.2.1:80 (http=80,admin=81)|passing",
        "e|n2|192.0.2.1|critical|node unreachable",
        f"f|n3|192.0.2.1|warning|node: disk: x{'é' * 79}...",
    ]
    for flag, ids in {"-passing": "ad", "-tag=blue": "a", "-filter=Node.Node==n2": "e"}.items():
        assert "".join(row[0] for row in rows(node, flag)) == ids
    listed = json.loads(node.output("catalog", "instances", "-format=json", "web"))
    assert listed == node.get("/v1/health/service/web")

    assert 'Did you mean "web"' in node.output("catalog", "instances", "wbe", status=2)
    assert "not registered" in node.output("catalog", "instances", "payments", status=2)
    empty = node.cli("catalog", "instances", "-format=json", "-tag=red", "web")
    assert (empty.returncode, json.loads(empty.stdout)) == (2, [])
    assert b"match the given query" in empty.stderr


def test_passing_instances_include_other_zones(server):
    node = server(config={"node_meta": {"zone": "north"}})
    for zone in ("north", "south"):
        add_external(node, "n1", zone, Meta={"zone-aware": "true", "zone": zone})
    assert passing(node) == ["n1/north"]
    assert len(rows(node, "-passing")) == 2


@pytest.mark.parametrize("on_client", [False, True], ids=["server", "client agent"])
def test_ids_with_invisible_characters_can_be_deregistered(server, client_agent, on_client):
    leader = server()
    agent = client_agent(leader) if on_client else leader
    for name in ("web\u200b", "\ufeffweb", "web\xa01", "web\t", "web\r\n", "web\x7f"):
        definition = {"Name": "web", "ID": name, "Check": {"TTL": "1h"}}
        agent.put(REGISTER, definition)
        agent.put(f"/v1/agent/check/pass/service:{quote(name)}")
        until("the instance", lambda: passing(leader))
        agent.output("maint", "-enable", f"-service={name}")
        agent.put(f"/v1/agent/check/deregister/service:{quote(name)}")
        agent.put(f"/v1/agent/service/deregister/{quote(name)}")
        assert name not in agent.get("/v1/agent/services")
        agent.put(REGISTER, definition)
        agent.output("services", "deregister", f"-id={name}")
        until("the deregistration", lambda: not leader.get("/v1/catalog/service/web"))
    for path in ("/v1/agent/service/deregister/web%00", "/v1/kv/a%09"):
        assert agent.request("PUT", path).status == 400


def test_maint_never_guesses_an_instance(server):
    node = server()
    for name in ("n1", "n2"):
        add_external(node, name, "web-1")
    add_external(node, "n1", "web-10")
    everything = passing(node)
    for value, problem in (("web-1", "several instances"), ("web", "is a service name")):
        error = node.output("maint", "-enable", f"-service={value}", status=1)
        assert problem in error
        assert all(f"-service='web-1' -node='{name}'" in error for name in ("n1", "n2"))
    for flags in ("-node=n3", "-node=", "-node=n1 -service=", "-node=n2 -service=web-10"):
        node.output("maint", "-enable", *flags.split(), status=1)
    assert passing(node) == everything

    node.output("maint", "-enable", "-service=web-1", "-node=n2")
    add_external(node, "n2", "web-1")
    assert passing(node) == ["n1/web-1", "n1/web-10"]
    node.put(REGISTER, {"Name": "web", "ID": "web-1"})
    assert NOT_ENABLED in node.output("maint", "-disable", "-service=web-1")
    node.output("maint", "-enable", "-service=web-1")  # the agent's own instance
    assert passing(node) == ["n1/web-1", "n1/web-10"]


def test_maint_keeps_the_periods_of_the_console(server):
    node = server()
    add_external(node, "n1", "web")
    node.put("/v1/x/maintenance", {"Service": "web", "Enable": True, "Reason": "console"})
    for _ in range(2):
        node.output("maint", "-enable", "-service=web", "-reason=command")
    notes = sorted(check["Notes"] for check in node.get("/v1/health/node/n1"))
    assert notes == ["command", "console"]
    assert "stays in maintenance" in node.output("maint", "-disable", "-service=web")
    assert [check["Notes"] for check in node.get("/v1/health/node/n1")] == ["console"]

    node.put("/v1/x/maintenance", {"Service": "web", "Period": "all"})
    node.put("/v1/x/maintenance", {"Service": "web", "Enable": True})
    assert "started in the console" in node.output("maint", "-disable", "-service=web")
    assert passing(node) == ["n1/web"]


def test_maint_lists_the_maintenance_of_a_host(server):
    node = server()
    host = "127.0.0.7"
    for name in ("web", "db"):
        node.put(REGISTER, {"Name": name, "Address": host}, source=host)
    node.put("/v1/agent/maintenance?enable=true&reason=kernel", source=host)
    listed = node.output("maint")
    assert "ID:     web" in listed and "ID:     db" in listed
    assert listed.count("all instances of its host") == 2 and f"Host:\n  Name:   {host}" in listed


def test_maint_names_the_ways_to_end_the_maintenance_of_a_host(server):
    node = server()
    host = "127.0.0.7"
    node.put(REGISTER, {"Name": "web", "Address": host}, source=host)
    node.put("/v1/agent/maintenance?enable=true", source=host)
    for flags in ([], [f"-node={node.name}"]):
        error = node.output("maint", "-disable", "-service=web", *flags, status=1)
        assert f"maint -disable -host='{host}'" in error
    response = node.request("PUT", "/v1/agent/service/maintenance/web?enable=false", source=host)
    assert "stays in maintenance" in response.headers["X-Definition-Warnings"]
    assert not passing(node)
    node.put("/v1/x/maintenance", {"Service": "web", "Period": "node", "Enable": False})
    assert passing(node) and node.output("maint") == ""


def test_other_nodes_need_the_permissions_of_local_maintenance(server):
    node = server(acl=True)
    add_external(node, "n1", "web")
    reads = 'node_prefix "" { policy = "read" } service_prefix "" { policy = "read" } '
    for_node = node.create_token(reads + 'node "n1" { policy = "write" }')
    for_service = node.create_token(reads + 'service "web" { policy = "write" }')
    for flag, allowed, denied in (
        ("-node=n1", for_node, for_service),
        ("-service=web", for_service, for_node),
    ):
        for action, expected in (("-enable", []), ("-disable", ["n1/web"])):
            assert "Permission denied" in node.output("maint", action, flag, token=denied, status=1)
            node.output("maint", action, flag, token=allowed)
            assert passing(node) == expected
    blind = node.create_token('service "web" { policy = "write" }')
    assert "node:read" in node.output("maint", "-enable", "-service=web", token=blind, status=1)
    assert "token" in node.output("catalog", "instances", "web", token=None, status=1)
    for fields in ({}, {"Period": "agent", "IDs": ["web"]}):
        body = {"Node": "n1", "Enable": True, **fields}
        assert node.request("PUT", "/v1/x/maintenance", body).status == 400
    assert passing(node) == ["n1/web"]


def assert_both_directions(owner, other, target):
    """Enable and disable maintenance on the owner of the instance `web`, and on another agent."""
    flags = {owner: target, other: target or [f"-node={owner.name}"]}
    for enabling, disabling in ((other, owner), (owner, other), (other, other)):
        enabling.output("maint", "-enable", *flags[enabling])
        assert passing(owner) == passing(other) == []
        assert "Warning" not in disabling.output("maint", "-disable", *flags[disabling])
        assert passing(owner) == passing(other) == [f"{owner.name}/web"]
    for agent in (owner, other):
        assert NOT_ENABLED in agent.output("maint", "-disable", *flags[agent])


@TARGETS
def test_maint_between_a_server_and_a_client_agent(server, client_agent, target):
    leader = server()
    agent = client_agent(leader)
    wait_connected(agent)
    for owner, other in ((agent, leader), (leader, agent)):
        register(owner, "web")
        until("the registration", lambda: passing(leader))
        assert_both_directions(owner, other, target)
        owner.put("/v1/agent/service/deregister/web")
        until("the deregistration", lambda: not passing(leader))


@pytest.mark.long
@TARGETS
def test_maintenance_outlasts_the_client_agent(server, client_agent, target):
    leader = server()
    agent = client_agent(leader)
    remote = [*target, f"-node={agent.name}"]
    register(agent, "web")
    wait_synced(agent)

    def restart():
        agent.start()
        wait_synced(agent)
        until("the instance", lambda: "web" in services(leader, agent))
        agent.put(REGISTER + "?replace-existing-checks", {"Name": "web", "Check": {"TTL": "10m"}})
        agent.put("/v1/agent/check/pass/service:web")
        until("the node", lambda: checks(leader, agent)["serfHealth"]["Status"] == "passing")
        wait_synced(agent)

    leader.output("maint", "-enable", *remote)
    agent.kill()
    restart()
    assert passing(leader) == []
    agent.put("/v1/agent/leave")
    agent.wait_exit()
    until("the node's removal", lambda: not checks(leader, agent))
    assert "it returns in maintenance" in leader.output("maint")
    restart()
    assert passing(leader) == passing(agent) == []
    assert agent.request("GET", "/v1/agent/health/service/id/web").status == 503

    agent.output("maint", "-disable", *target)
    agent.output("maint", "-enable", *target)
    wait_synced(agent)  # the response waits for the servers for only a second
    agent.kill()
    until("the failure", lambda: checks(leader, agent)["serfHealth"]["Status"] == "critical")
    assert "unreachable" in leader.output("maint", "-disable", *remote)
    restart()
    assert passing(leader) == passing(agent) == [f"{agent.name}/web"]

    leader.kill()
    wait_connected(agent, False)
    assert "disconnected" in agent.output("maint", "-enable", *target)


@pytest.mark.long
def test_maint_between_servers(cluster):
    first, second, _ = cluster()
    register(first, "web")
    for target in (["-service=web"], []):
        assert_both_directions(first, second, target)
    first.put("/v1/agent/service/deregister/web")

    register(first, "web", Address="10.0.0.7")
    assert "cluster-owned" in second.output("maint", "-enable", f"-node={first.name}")
    assert_both_directions(first, second, ["-service=web"])
    add_external(first, "n1", "web")
    assert "several instances" in second.output("maint", "-enable", "-service=web", status=1)


@pytest.mark.long
def test_ten_thousand_instances(server):
    node = server()
    add_external(node, "n1", "web-0")
    for start in range(0, 10000, 100):
        batch = [{"Service": "web", "ID": f"web-{i}"} for i in range(start, start + 100)]
        node.put(
            "/v1/txn", [{"Service": {"Verb": "set", "Node": "n1", "Service": s}} for s in batch]
        )
    node.output("maint", "-enable", "-service=web-1")
    assert (len(rows(node)), len(rows(node, "-passing"))) == (10000, 9999)
    assert "9980 more" in node.output("maint", "-enable", "-service=web", status=1)
