"""/v1/status/cluster and stale token lookups, which the console uses while there is no leader."""

import pytest

from tests.support.harness import until

pytestmark = pytest.mark.ci


def status(server, **options):
    return server.get("/v1/status/cluster", **options)


def reachability(server, **options):
    return sorted((s["Name"], s["Reachable"]) for s in status(server, **options)["Servers"])


def test_server_without_a_leader_reports_its_state_and_checks_tokens_locally(cluster):
    # With this timeout, a request that waits for a leader outlasts the client's timeout.
    servers = cluster(acl=True, config={"performance": {"rpc_hold_timeout": "10m"}})
    survivor, *others = servers
    reader = survivor.create_token('node "node2" { policy = "read" }')
    deleted = survivor.put("/v1/acl/token", {})
    survivor.delete(f"/v1/acl/token/{deleted['AccessorID']}")
    until("contact with the leader", lambda: status(survivor)["Contact"] == "ok")
    assert reachability(survivor) == [("node1", True), ("node2", True), ("node3", True)]

    for server in others:
        server.kill()
    until("the loss of the leader", lambda: status(survivor)["Contact"] == "lost")
    state = status(survivor)
    assert (state["Reason"], state["Quorum"]) == ("No cluster leader", False)
    assert state["Readable"] and state["DataAgeMs"] > 0
    assert reachability(survivor) == [("node1", True), ("node2", False), ("node3", False)]
    assert reachability(survivor, token=reader) == [("", False), ("", True), ("node2", False)]
    for token in (None, deleted["SecretID"]):
        assert reachability(survivor, token=token) == [("", False), ("", False), ("", True)]

    assert survivor.get("/v1/acl/token/self?stale", token=reader)["SecretID"] == reader
    rejected = survivor.request("GET", "/v1/acl/token/self?stale", token=deleted["SecretID"])
    assert rejected.status == 403
    # The token might be newer than this server's data, so the response is not a denial.
    unknown = survivor.request("GET", "/v1/catalog/nodes?stale", token=deleted["SecretID"])
    assert (unknown.status, unknown.text) == (500, "No cluster leader")


def test_cluster_is_not_settled_after_the_leader_has_removed_a_failed_voter(cluster):
    autopilot = {"server_stabilization_time": "1s"}
    servers = cluster(config={"dead_server_timeout": "5s", "autopilot": autopilot})
    follower, failed = servers.followers()
    until("a settled cluster", lambda: follower.request("GET", "/v1/status/settled").status == 200)
    failed.kill()
    follower.output("ready", "-settled", status=1)
    until("the removal", lambda: status(follower).get("MissingVoters") == 1)
    reason = f"2 of 3 voters. A server is down or not a voter yet: {failed.name}".encode()
    until("the reason", lambda: reason in follower.cli("ready", "-settled").stderr)
    follower.output("ready")

    failed.start()
    until("a settled cluster", lambda: follower.cli("ready", "-settled").returncode == 0)
    assert [s["Voter"] for s in status(follower)["Servers"]] == [True] * 3


def test_dead_server_timeout_of_a_stopped_server_begins_when_it_has_failed(cluster):
    servers = cluster(config={"dead_server_timeout": "1s"})
    leader, (stopped, _) = servers.leader(), servers.followers()
    # The command takes a second, so the server has then been alive for longer than the timeout.
    until("a settled cluster", lambda: leader.cli("ready", "-settled").returncode == 0)
    stopped.stop()
    leader.wait_logged("Removing a server")
    assert "state=failed" in leader.log().partition("Removing a server")[0]


def test_restarted_server_still_misses_a_removed_voter(cluster):
    """No bootstrap_expect remains, as after a replacement of the servers."""
    autopilot = {"server_stabilization_time": "1s"}
    servers = cluster(config={"dead_server_timeout": "5s", "autopilot": autopilot})
    leader, (follower, failed) = servers.leader(), servers.followers()
    for node in (leader, follower):
        del node.config["bootstrap_expect"]
        node.restart()
        until("a settled cluster", lambda node=node: node.cli("ready", "-settled").returncode == 0)
    failed.kill()
    until("the removal", lambda: len(leader.get("/v1/status/peers")) == 2)
    follower.restart()
    until("the reason", lambda: b"2 of 3 voters" in follower.cli("ready", "-settled").stderr)

    leader.output("force-leave", failed.name)
    until("a settled cluster", lambda: follower.cli("ready", "-settled").returncode == 0)


@pytest.mark.long
def test_server_that_only_the_leader_reached_becomes_unreachable_when_it_fails(network):
    servers = network.cluster()
    follower, other = servers.followers()
    until("a settled cluster", lambda: follower.request("GET", "/v1/status/settled").status == 200)
    network.cut(follower, other)
    until(
        "contact through the leader",
        lambda: "only through the leader" in follower.request("GET", "/v1/status/settled").text,
    )
    assert (other.name, True) in reachability(follower)

    network.isolate(other)
    until("an unreachable server", lambda: (other.name, False) in reachability(follower))
    network.isolate(follower)
    until("the loss of the quorum", lambda: not status(follower)["Quorum"])
