"""A server that can only send or only receive fails once and recovers once, without flapping."""

import contextlib
import functools
import time

import pytest

from tests.support.availability import CONNECTION_ERRORS, repeating, wait_healthy
from tests.support.network import CLIENT

pytestmark = [pytest.mark.long, pytest.mark.release]

PARTITION_S = 8
INSTANCES = [f"w{n:02}" for n in range(12)]


def observe(node, victim, transitions):
    """Append a changed serfHealth of victim to transitions. Each instance must be listed once."""
    with contextlib.suppress(*CONNECTION_ERRORS):
        checks = node.request("GET", f"/v1/health/node/{victim.name}?stale")
        web = node.request("GET", "/v1/health/service/web?passing&stale")
        if checks.status == web.status == 200:
            status = [c["Status"] for c in checks.json() if c["CheckID"] == "serfHealth"]
            if transitions[-1:] != status:
                transitions.extend(status)
            assert sorted(entry["Service"]["ID"] for entry in web.json()) == INSTANCES, node.name


def partition_and_heal(network, servers, role, lost):
    # A registration moves the instance, so each server owns four despite earlier partitions.
    for n, instance in enumerate(INSTANCES):
        body = {"ID": instance, "Name": "web", "Address": CLIENT, "Port": 1000 + n}
        check = {"TTL": "1h", "Status": "passing"}
        servers[n % 3].put("/v1/agent/service/register", {**body, "Check": check})
    for node in servers:  # waits for replication, because the observers read stale data
        assert len(node.get("/v1/health/service/web")) == len(INSTANCES)
    victim = servers.leader() if role == "leader" else servers.followers()[0]
    transitions = {node: [] for node in servers if node is not victim}

    with contextlib.ExitStack() as stack:
        for node, seen in transitions.items():
            stack.enter_context(repeating(functools.partial(observe, node, victim, seen), 0.05))
        for node in transitions:
            network.drop(*((victim, node) if lost == "outgoing" else (node, victim)))
        time.sleep(PARTITION_S)  # the duration of the partition
        network.heal()
        wait_healthy(servers, 60)
        time.sleep(2)  # leaves time for flapping
    assert list(transitions.values()) == [["passing", "critical", "passing"]] * 2


def test_health_changes_once_and_no_instance_is_missing(network):
    """All partitions affect one cluster, so at least one server fails again after a recovery."""
    servers = network.cluster()
    wait_healthy(servers, 60)
    for role in ("follower", "leader"):
        for lost in ("outgoing", "incoming"):
            print(f"the {role} loses its {lost} packets")
            partition_and_heal(network, servers, role, lost)
