"""The problems of servers. Every server lists them, also without a leader."""

import json
import os
import signal

import pytest

from tests.support.harness import until
from tests.system.datacenters.federation import secondary, settings
from tests.system.status.problems import (
    is_settled,
    problems,
    wait_healthy,
    wait_problem,
    wait_resolved,
)

pytestmark = pytest.mark.ci


def fail_reload(node):
    node.config_path.write_text('{"encrypt": "secret}\n')
    assert node.request("PUT", "/v1/agent/reload").status != 200
    assert node.wait_logged("Failed to reload", "line 1") and not node.logged('"secret')


def test_problems_reach_all_servers_with_and_without_a_leader(cluster):
    servers = cluster(size=5)
    wait_healthy(*servers)
    assert not any(node.logged("Problem found") for node in servers)
    first, second, *rest = servers

    fail_reload(first)
    for node in servers:
        wait_problem(node, "reload_failed", Node=first.name, UnsafeToRestart=True)
    assert not any(map(is_settled, servers))
    first.reload()
    wait_healthy(*servers)
    until("a settled cluster", lambda: is_settled(second))

    for node in rest:
        node.kill()
    fail_reload(second)
    assert "waiting for" in wait_problem(first, "no_leader", UnsafeToRestart=True)["Cause"]
    wait_problem(first, "reload_failed", Node=second.name)
    text = first.output("status", status=1)
    assert text.startswith("critical: no_leader (do not restart a server)")
    assert all(node.name in text for node in rest)
    # The killed servers count as alive for 2 s.
    until("the log's hint", lambda: "operator recover" in first.output("status", status=1))
    first.stop()
    first.write_config()
    first.start(wait=False)
    first.wait_listening()
    until("the stored names", lambda: all(node.name in str(problems(first)) for node in rest))

    second.write_config()
    second.signal(signal.SIGHUP)
    for node in rest:
        node.start(wait=False)
    wait_healthy(first, second)


def test_a_failed_server_is_listed_after_it_has_lost_its_vote(cluster):
    servers = cluster(size=4, config={"dead_server_timeout": "1s"})
    wait_healthy(*servers)
    leader, lost = servers.leader(), servers.followers()[0]
    lost.kill()
    wait_problem(leader, "server_failed", Subject=lost.name)
    until("a settled cluster", lambda: is_settled(leader))
    leader.output("force-leave", lost.name)
    wait_healthy(leader)


def test_a_task_that_cannot_run_without_a_leader_is_not_listed(cluster):
    mistyped = {"name": "disk", "ttl": "1h", "service_id": "mistyped"}
    first, second = cluster(size=2, config={"checks": [mistyped]})
    wait_problem(first, "task_failing", Node=first.name)
    second.kill()
    wait_problem(first, "no_leader")
    wait_resolved(first, "task_failing")
    second.start()
    wait_problem(first, "task_failing", Node=first.name)


def test_a_failed_server_is_listed_and_can_be_removed_after_all_others_restart(cluster):
    servers = cluster(config={"dead_server_timeout": "1s"})
    wait_healthy(*servers)
    leader, (follower, lost) = servers.leader(), servers.followers()
    lost.kill()
    until("the removal", lambda: len(leader.get("/v1/status/peers")) == 2)
    for node in (leader, follower):
        node.stop()
    for node in (leader, follower):
        node.start(wait=False)
    for node in (leader, follower):
        node.wait_ready()
    wait_problem(follower, "server_failed", Subject=lost.name)
    servers.followers()[0].output("force-leave", lost.name)
    until("the node's removal", lambda: len(leader.get("/v1/catalog/nodes")) == 2)
    for node in (leader, follower):
        wait_resolved(node, "server_failed")


def test_servers_that_differ_are_listed(cluster, tmp_path):
    servers = cluster(size=2, start=False)
    schedule = {"snapshot": {"interval": "1h"}, "local_storage": {"path": str(tmp_path / "saved")}}
    servers[0].config.update(snapshot_agent=schedule, route_imports=True)
    servers.start()
    assert "route_imports" in wait_problem(servers[0], "setting_differs")["Cause"]
    if servers.leader() is servers[0]:
        servers[0].output("operator", "raft", "transfer-leader")
    wait_problem(servers[0], "backup_old", Subject=servers[1].name)


def test_a_failed_backup_is_listed_until_one_succeeds(server, tmp_path):
    folder = tmp_path / "saved"
    folder.touch()
    schedule = {"snapshot": {"interval": "1s"}, "local_storage": {"path": str(folder)}}
    node = server(config={"snapshot_agent": schedule})
    assert str(folder) in wait_problem(node, "backup_failed")["Cause"]
    wait_problem(node, "backup_old")
    folder.unlink()
    wait_healthy(node)


def test_each_server_checks_its_snapshot_directory(cluster, tmp_path):
    servers = cluster(size=2, start=False)
    for node in servers:
        (tmp_path / f"{node.name}-saved").touch()
        storage = {"path": str(tmp_path / f"{node.name}-saved")}
        node.config["snapshot_agent"] = {"snapshot": {"interval": "1h"}, "local_storage": storage}
    servers.start()
    leader = servers.leader()
    leader.wait_logged("Failed to save a scheduled snapshot")
    for node in servers:
        wait_problem(leader, "backup_failed", Node=node.name)
        (tmp_path / f"{node.name}-saved").unlink()
    leader.wait_logged("Saved a scheduled snapshot")
    wait_healthy(*servers)


def test_the_state_is_reported_before_and_after_it_is_full(server):
    node = server(config={"limits": {"state_max_size": 16 << 20}})

    def fill(keys):
        return {node.request("PUT", f"/v1/kv/data/{n}", os.urandom(300000)).status for n in keys}

    assert fill(range(47)) == {200}
    wait_problem(node, "state_filling", Subject="limits.state_max_size")
    node.wait_logged("[WARN]", "condition=state_filling")
    assert 507 in fill(range(47, 70))
    wait_problem(node, "state_full")
    node.wait_logged("[ERROR]", "condition=state_full", "state_max_size")
    assert is_settled(node)

    node.config["limits"]["state_max_size"] = 64 << 20
    node.reload()
    wait_healthy(node)
    node.wait_logged("Problem resolved: condition=state_full")


def test_an_upgrade_is_listed_until_it_is_finalized(cluster, binary, previous_binary):
    servers = cluster(size=2, binary=previous_binary)
    first, second = servers
    first.binary = str(binary)
    first.restart()
    wait_problem(first, "mixed_releases", Severity="notice")
    until("only notices", lambda: first.cli("status").returncode == 0)

    second.binary = str(binary)
    second.restart()
    until("a settled cluster", lambda: is_settled(first))

    def is_coming():
        return [each["Cause"][:41] for each in problems(first)] == [
            "The upgrade is finalized automatically in"
        ]

    until("the coming finalization", is_coming)
    until("the hours", lambda: "in 71 hours" in first.output("status"))  # it exits with 0
    first.output("operator", "upgrade", "finalize")
    wait_healthy(*servers)


def test_a_lost_primary_datacenter_is_listed(server):
    primary = server(acl=True, config=settings("dc1"))
    node = server(**secondary("dc2", primary))
    until("the replication", lambda: node.request("GET", "/v1/x/status").status == 200)
    wait_healthy(node)
    remote = json.loads(primary.output("status", "-datacenter=dc2", "-format=json"))
    assert remote["Server"] == node.name
    primary.stop()
    wait_problem(node, "datacenter_unreachable", Subject="dc1")
    wait_problem(node, "acl_replication")
    primary.start()
    wait_healthy(node)


def test_a_missing_or_deleted_dns_token_is_listed(server):
    node = server(acl=True)
    wait_healthy(node)
    assert not node.query("consul.service.consul").answer
    assert "no token" in wait_problem(node, "dns_token")["Cause"]
    rules = 'node_prefix "" { policy = "read" }\nservice_prefix "" { policy = "read" }'
    token = node.create_token(rules)
    node.put("/v1/agent/token/dns", {"Token": token})
    node.delete(f"/v1/acl/token/{node.get('/v1/acl/token/self', token=token)['AccessorID']}")

    def is_reported():
        return not node.query("consul.service.consul").answer and "deleted" in str(problems(node))

    until("a refused query", is_reported)
    node.put("/v1/agent/token/dns", {"Token": node.create_token(rules)})
    until("an answer", lambda: node.query("consul.service.consul").answer)
    wait_healthy(node)
    assert not node.logged(token)
