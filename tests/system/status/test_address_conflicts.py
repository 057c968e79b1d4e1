"""The condition address_conflict: a service's address and port have passed to another program."""

import socket

import pytest

from tests.support.harness import until
from tests.system.cli.running import STAMP, start, wait_listed
from tests.system.status.problems import problems, wait_counted, wait_problem, wait_resolved

__all__ = ["start"]  # a fixture

CONDITION = "address_conflict"
EARLIER = {"Meta": {STAMP: "1700000000000000000-0000000a"}}
AT_ONCE = {"Meta": {STAMP: "1700000000001000000-0000000b"}}
LATER = {"Meta": {STAMP: "1700000060000000000-0000000c"}}
HEARTBEAT = {"Check": {"TTL": "1h", "Status": "passing"}}
PROXY = {"Kind": "connect-proxy", "Proxy": {"DestinationServiceName": "web"}}


def register(node, name, port, **fields):
    """Register an instance without a probe, so that nothing connects to its address."""
    definition = {"Name": name, "Address": "192.0.2.7", "Port": port}
    node.put("/v1/agent/service/register", definition | fields)


def subjects(node, **options):
    return {each["Subject"] for each in problems(node, **options) if each["Condition"] == CONDITION}


def cause_last_conflict(node):
    """A round checks the services by name, so it reports this conflict after all others."""
    register(node, "z-old", 1, **EARLIER)
    register(node, "z-new", 1, **LATER)
    wait_problem(node, CONDITION, Subject="192.0.2.7:1")


def test_only_different_programs_are_in_conflict(server):
    node = server()
    with socket.socket(type=socket.SOCK_DGRAM) as udp:
        udp.bind(("127.0.0.1", 0))
        target = f"127.0.0.1:{udp.getsockname()[1]}"
        udp_check = {"Check": {"UDP": target, "Interval": "1h", "Status": "passing"}}
        # The two registrations in their order, and the reported address.
        rows = [
            (EARLIER, LATER, "192.0.2.7"),
            (LATER, EARLIER, "192.0.2.7"),
            (EARLIER, {}, "192.0.2.7"),
            (EARLIER, LATER | HEARTBEAT, "192.0.2.7"),
            (EARLIER, {"Check": {"TTL": "1h", "Status": "warning"}}, "192.0.2.7"),
            (EARLIER | {"Tags": ["udp"]}, LATER | udp_check, "192.0.2.7"),
            (EARLIER | {"Address": "fd00::7"}, {"Address": "FD00:0::7"}, "[fd00::7]"),
            (EARLIER | {"Address": "a.example"}, {"Address": "A.example"}, None),
            (EARLIER | {"Address": "localhost"}, {"Address": "LOCALHOST"}, "localhost"),
            ({"Meta": EARLIER["Meta"] | {"shared-address": "true"}}, LATER, None),
            (EARLIER, {"Meta": {"shared-address": "true"}}, None),
            (EARLIER, {"Meta": {"shared-address": "false"}}, "192.0.2.7"),
            (EARLIER | {"Address": ""}, {"Address": "127.0.0.1"}, "127.0.0.1"),
            ({}, {}, None),
            ({}, LATER, None),
            (EARLIER, EARLIER, None),
            (EARLIER, AT_ONCE, None),
            (EARLIER | HEARTBEAT, LATER, None),
            (EARLIER | {"Name": "web", "ID": "1"}, LATER | {"Name": "Web", "ID": "2"}, None),
            (EARLIER, LATER | {"Address": "192.0.2.8"}, None),
            (EARLIER | {"Port": 0}, LATER | {"Port": 0}, None),
            (EARLIER, {"Check": {"TTL": "1h"}}, None),
            (EARLIER, PROXY, None),
            (EARLIER, udp_check, None),
            (EARLIER, {"Tags": ["udp"]}, None),
        ]
        expected = {"192.0.2.7:1"}
        for port, (first, second, address) in enumerate(rows, 1000):
            register(node, f"first-{port}", port, **first)
            register(node, f"second-{port}", port, **second)
            expected |= {f"{address}:{port}"} if address else set()
        register(node, "described", 2, **EARLIER)
        external = {"Service": "external", "Port": 2}
        node.put("/v1/catalog/register", {"Node": "e", "Address": "192.0.2.7", "Service": external})
        node.config["services"] = [{"name": "defined", "address": "192.0.2.7", "port": 2}]
        node.reload()
        assert node.get("/v1/health/service/defined?passing")

        cause_last_conflict(node)
        assert subjects(node) == expected


@pytest.mark.ci
def test_a_conflict_follows_the_health_of_both_instances(server):
    node = server()
    register(node, "web", 80, **EARLIER)
    register(node, "billing", 80, Check={"TTL": "1h"})
    cause_last_conflict(node)
    wait_counted(node, CONDITION, "critical", 1)
    node.put("/v1/agent/check/pass/service:billing")
    wait_problem(node, CONDITION, Subject="192.0.2.7:80")
    node.put("/v1/agent/service/maintenance/web?enable=true")
    until("the end of the conflict", lambda: subjects(node) == {"192.0.2.7:1"})


@pytest.mark.ci
def test_each_node_has_its_own_loopback_address(server, client_agent):
    node = server(config={"accept_client_agents": True})
    first, second = (client_agent(node, name=name) for name in ("first", "second"))
    register(first, "web", 80, Address="127.0.0.1", **EARLIER)
    register(second, "billing", 80, Address="127.0.0.1", **LATER)
    register(first, "container", 81, **EARLIER)
    register(second, "successor", 82)
    for name in ("web", "billing", "container", "successor"):
        until(name, lambda name=name: node.get(f"/v1/health/service/{name}?passing"))
    register(second, "successor", 81)
    wait_problem(node, CONDITION, Subject="192.0.2.7:81")
    assert subjects(node) == {"192.0.2.7:81"}


@pytest.mark.ci
def test_the_port_of_a_killed_command_is_reused_on_a_client_agent(server, client_agent, start):
    node = server(acl=True, config={"accept_client_agents": True})
    config = {"acl": {"tokens": {"agent": node.token}}}
    agent = client_agent(node, name="host", acl=True, config=config)
    agent.token = node.token
    killed = start(agent, "-check-interval=1h")  # after a failed probe, it would stay critical
    stale = wait_listed(node)
    killed.kill()

    with socket.create_server(("", killed.port)):
        register(agent, "billing", killed.port, ID="billing-1", Address=stale["Address"])
        problem = wait_problem(agent, CONDITION, Severity="critical", Node="")
        assert not problem["UnsafeToRestart"]
        assert problem["Subject"].endswith(f":{killed.port}")
        text = agent.output("status", status=1)
        assert f"Two services use {problem['Subject']}" in text
        assert f"web (ID {stale['ID']}, node host) was registered before billing" in text
        assert "(ID billing-1, node host)" in text
        assert "rollcall services deregister -id=ID" in text
        node.wait_logged(f"condition={CONDITION}")

        base = 'operator = "read"\nnode_prefix "" { policy = "read" }\n'
        token = node.create_token(base + 'service "web" { policy = "read" }')
        text = agent.output("status", status=1, token=token)
        assert "Some problems are hidden" in text and "billing" not in text
        token = node.create_token(base + 'service_prefix "" { policy = "read" }')
        assert subjects(agent, token=token) == {problem["Subject"]}

        agent.output("services", "deregister", f"-id={stale['ID']}")
        wait_resolved(agent, CONDITION)
        assert agent.output("status") == ""


@pytest.mark.ci
def test_the_remedy_works_for_commands_that_share_an_address(server, start):
    node = server()
    flags = ["-address=127.0.0.1", "-meta=shared-address=true"]
    first = start(node, *flags)
    wait_listed(node)
    start(node, *flags, "-name=billing", port=first.port, options=["late"])
    until("the second service", lambda: node.get("/v1/health/service/billing?passing"))
    cause_last_conflict(node)
    assert subjects(node) == {"192.0.2.7:1"}
    assert "shared-address=true" in node.output("status", status=1)
