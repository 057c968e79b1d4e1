"""History records leader changes, losses of quorum and restores."""

import re
import signal

import pytest

from tests.support.harness import until
from tests.system.console.helpers import HISTORY, create_policy, create_token, index_of

pytestmark = pytest.mark.ci


def events_of(node, kind, query="", **options):
    return [e for e in node.get(f"/v1/x/events?{query}", **options) if e["Type"] == kind]


def wait_for_events(node, kind):
    return until(f"a {kind} event", lambda: events_of(node, kind, "stale"), 30)


def wait_for_lost_quorum(node):
    def is_lost():
        failed = [member for member in node.get("/v1/agent/members") if member["Status"] != 1]
        return len(failed) == 2 and node.get("/v1/status/leader") == ""

    until("the loss of quorum", is_lost, 30)


def test_restart_of_a_single_server_is_not_an_event(server):
    node = server(config=HISTORY)
    node.put("/v1/kv/k", "v")
    before = node.get("/v1/x/events")
    node.restart()
    assert node.get("/v1/x/events") == before
    assert not events_of(node, "leader") and not events_of(node, "quorum")


def test_leader_change_is_recorded_and_needs_permission(cluster):
    servers = cluster(acl=True)
    old = servers.leader()
    create_policy(old, "services", 'service_prefix "" { policy = "read" }')
    create_policy(old, "nodes", 'node_prefix "" { policy = "read" }')
    create_policy(old, "operator", 'operator = "read"')
    old.put("/v1/kv/k", "v")
    before = index_of(old, "/v1/kv/k")
    assert not events_of(old, "leader") and not events_of(old, "quorum")  # the first election

    old.kill()
    new = until("a new leader", servers.leader, 30)
    for node in (each for each in servers if each.running):
        [event] = wait_for_events(node, "leader")
        assert (event["Node"], event["PreviousNode"]) == (new.name, old.name)
        assert not events_of(node, "quorum") and index_of(node, "/v1/kv/k") == before
    assert re.search(
        f"{new.name} elected leader +previous leader: {old.name}", new.output("history")
    )
    assert events_of(new, "leader", f"node={old.name}")
    assert not events_of(new, "leader", "service=consul")
    assert not events_of(new, "leader", f"at={before}")
    for policies, visible in (((), False), (("nodes",), True), (("operator",), True)):
        token = create_token(new, "services", *policies)["SecretID"]
        assert bool(events_of(new, "leader", token=token)) == visible, policies


@pytest.mark.parametrize("fault", ["kill", "pause"])
def test_loss_of_quorum_names_the_missing_servers(cluster, fault):
    servers = cluster()
    survivor = servers.followers()[0]
    survivor.put("/v1/kv/k", "v")
    failed = [each for each in servers if each is not survivor]
    for each in failed:
        each.kill() if fault == "kill" else each.signal(signal.SIGSTOP)
    wait_for_lost_quorum(survivor)
    for each in failed:
        each.start(wait=False) if fault == "kill" else each.signal(signal.SIGCONT)
    for each in failed:
        each.wait_ready()

    [event] = wait_for_events(survivor, "quorum")
    assert sorted(event["Missing"]) == sorted(each.name for each in failed)
    assert event["DurationMs"] > 0 and "Start" in event and "Approximate" not in event
    assert re.search(r"quorum lost for \S+ +from \S+, unreachable: ", survivor.output("history"))
    assert all(wait_for_events(each, "quorum") == [event] for each in failed)


def test_outage_of_all_servers_is_recorded_as_approximate(cluster):
    servers = cluster()
    servers.leader().put("/v1/kv/k", "v")
    for each in servers:
        each.signal(signal.SIGSTOP)  # so that no server sees another one fail
    for each in servers:
        each.kill()
    servers.start()
    [event] = wait_for_events(servers[0], "quorum")
    assert event["Approximate"] and event["Summary"].startswith("quorum lost for at least")


@pytest.mark.parametrize("path", ["snapshot", "snapshot?history"])
def test_restore_is_recorded_with_its_author(server, path):
    node = server(acl=True)
    alice = create_token(node, "global-management", description="alice")["SecretID"]
    create_policy(node, "services", 'service_prefix "" { policy = "read" }')
    viewer = create_token(node, "services")["SecretID"]
    archive = node.request("GET", f"/v1/{path}").body
    node.put("/v1/kv/k", "v")
    node.put("/v1/snapshot?note=incident-7", archive, token=alice)
    [event] = events_of(node, "restore")
    assert (event["By"], event["Why"]) == ("alice", "incident-7")
    assert re.search("snapshot restored +incident-7 +alice", node.output("history", "-by=alice"))
    assert not events_of(node, "restore", token=viewer)
    node.restart()
    assert events_of(node, "restore") == [event]
