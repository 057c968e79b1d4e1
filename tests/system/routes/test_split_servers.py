"""routes split -wait and -complete wait for the servers if the split applies to lookups."""

import pytest

from tests.support.harness import until
from tests.system.client_agents.lookup_splits import (
    SPLIT,
    register_all,
    resolve,
    set_split,
    wait_resolved_to,
)
from tests.system.routes.test_splits import split

pytestmark = pytest.mark.ci

PIPELINE = """
service "Web" { policy = "write" }
key_prefix "routes/web/" { policy = "write" }
node_prefix "" { policy = "read" }
"""
ROLLBACK = ("Web", "v1=100", "v2=0")
SKIPPED = "Warning: these servers were skipped, and have not confirmed the change: "


def with_release(servers):
    """Give v2 all lookups, and return the leader and the two followers."""
    leader = servers.leader()
    register_all(leader)
    set_split(leader, 0, 100)
    for node in servers:
        wait_resolved_to(node, {"v2"})
    return leader, *servers.followers()


def wait_state(node, other, state):
    def states():
        listed = node.get("/v1/status/cluster?replication")["Replication"]["Servers"]
        return {each["Name"]: each["State"] for each in listed}

    until(f"{other.name} to be {state}", lambda: states().get(other.name) == state)
    return f"{other.name} at {other.server_address} ({state})"


def test_a_partitioned_server_fails_the_wait(network):
    servers = network.cluster(config={"dead_server_timeout": "1h"})
    leader, follower, lone = with_release(servers)
    network.isolate(lone)
    named = wait_state(follower, lone, "unreachable")

    shown = split(follower, "-wait=1s", *ROLLBACK, status=1)
    assert "the change is stored" in shown and named in shown and "-skip-unreachable" in shown
    assert "have applied" not in shown
    assert (resolve(follower), resolve(lone)) == ({"v1"}, {"v2"})
    shown = split(follower, "-wait=30s", "-skip-unreachable", *ROLLBACK)
    assert SKIPPED + named in shown and "All servers" not in shown

    shown = split(follower, "-complete", "-wait=1s", "Web", "v1", status=1)
    assert named in shown and "Do not stop the other instances" in shown
    assert leader.get(SPLIT)["Lookups"]
    for ending in ("-lookups=false", "-delete"):
        set_split(leader, 100, 0)
        assert named in split(follower, "-wait=1s", ending, "Web", status=1)

    network.heal()
    wait_state(follower, lone, "running")
    assert "All servers have applied it" in split(follower, "-wait=30s", "-lookups", *ROLLBACK)
    assert [resolve(node) for node in servers] == [{"v1"}] * 3


def test_a_removed_server_causes_a_warning(network):
    servers = network.cluster(config={"dead_server_timeout": "1s"})
    leader, _, lone = with_release(servers)
    network.isolate(lone)
    named = wait_state(leader, lone, "removed")
    assert SKIPPED + named in split(leader, "-wait=30s", *ROLLBACK)


def test_a_stopped_server_causes_a_warning_for_a_pipeline(cluster, client_agent):
    servers = cluster(acl=True, config={"dead_server_timeout": "1h"})
    leader, (stopped, _) = servers.leader(), servers.followers()
    register_all(leader)
    token = leader.create_token(PIPELINE)
    agent = client_agent([leader], acl=True)
    assert "All servers" in split(agent, "-lookups", "-wait=30s", *ROLLBACK, token=token)

    stopped.kill()
    named = wait_state(leader, stopped, "stopped")
    shown = split(leader, "-wait=30s", *ROLLBACK, token=token)
    assert SKIPPED + named in shown and "All servers" not in shown
    assert "needs -wait" in split(leader, "-skip-unreachable", *ROLLBACK, status=1)

    anonymous = leader.get("/v1/status/cluster?replication", token=None)["Replication"]
    assert [each["Name"] for each in anonymous["Servers"]] == [""] * 3
