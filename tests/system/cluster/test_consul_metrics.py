"""The key metrics of Consul's documentation measure the same things in Rollcall."""

import signal

import pytest

from tests.support.gauges import metric
from tests.support.harness import until

CANDIDATE, CONTACT = "consul_raft_state_candidate", "consul_raft_leader_lastContact"


def test_agent_self_has_the_settings_that_collectors_read(server):
    node = server()
    config = node.get("/v1/agent/self")["DebugConfig"]
    assert (config["Bootstrap"], config["BootstrapExpect"]) == (True, 0)
    assert metric(node, f"{config['Telemetry']['MetricsPrefix']}_server_isLeader") == 1
    assert metric(node, CANDIDATE) == 1


def test_transactions_are_not_counted_as_deregistrations(server):
    node = server()
    node.put("/v1/txn", [{"KV": {"Verb": "set", "Key": "a"}}])
    node.put("/v1/txn", [{"KV": {"Verb": "delete", "Key": "a"}}])
    node.put("/v1/catalog/register", {"Node": "n1", "Address": "10.0.0.1"})
    node.put("/v1/catalog/deregister", {"Node": "n1"})
    assert metric(node, "consul_txn_apply_count") == 2
    assert metric(node, "consul_catalog_deregister_count") == 1


def test_token_resolution_is_measured_also_for_a_cached_response(server):
    node = server(acl=True)
    before = metric(node, "consul_acl_ResolveToken_count")
    for _ in range(20):
        node.get("/v1/catalog/services")
    assert metric(node, "consul_acl_ResolveToken_count") >= before + 20
    assert metric(node, "consul_acl_ResolveToken_sum") > 0


@pytest.mark.parametrize("thread", ["main", "fsm"])
def test_saturation_is_a_share_of_the_time(server, thread):
    node, name = server(), f"consul_raft_thread_{thread}_saturation"

    def has_samples():
        node.put("/v1/kv/a", "x")
        return metric(node, f"{name}_count") >= 2

    until("two samples", has_samples)
    assert 0 < metric(node, f"{name}_sum") < metric(node, f"{name}_count")


@pytest.mark.ci
def test_client_agent_counts_its_requests_and_failures(server, client_agent):
    node = server()
    agent = client_agent(node, config={"performance": {"rpc_hold_timeout": "1s"}})
    before = metric(agent, "consul_client_rpc")
    for _ in range(20):
        agent.put("/v1/kv/a", "x")
    assert metric(agent, "consul_client_rpc") >= before + 20
    failures = metric(agent, "consul_client_rpc_failed")
    node.kill()
    for _ in range(2):
        assert agent.request("PUT", "/v1/kv/a", "x").status == 500
    assert metric(agent, "consul_client_rpc_failed") >= failures + 2


@pytest.mark.ci
@pytest.mark.elections
def test_leadership_metrics_show_a_silent_follower_and_failed_elections(cluster):
    servers = cluster()
    leader, (silent, other) = servers.leader(), servers.followers()
    assert leader.get("/v1/agent/self")["DebugConfig"]["BootstrapExpect"] == 3
    assert metric(leader, CANDIDATE) >= 1
    silent.signal(signal.SIGSTOP)
    try:
        until("a late contact", lambda: metric(leader, f'{CONTACT}{{quantile="0.99"}}') > 1000)
    finally:
        silent.kill()
    before = metric(other, CANDIDATE)
    leader.kill()
    until("repeated elections", lambda: metric(other, CANDIDATE) >= before + 2)


@pytest.mark.ci
def test_state_transfer_is_timed(cluster):
    servers = cluster(config={"raft_snapshot_threshold": 16, "raft_trailing_logs": 16})
    leader, follower = servers.leader(), servers.followers()[0]
    follower.kill()
    follower.wipe()
    for number in range(200):
        leader.put(f"/v1/kv/{number}", "x")
    follower.start()
    follower.wait_logged("State transfer complete")
    until("a sample", lambda: metric(follower, "consul_raft_rpc_installSnapshot_count") > 0)
    install_ms = metric(follower, "consul_raft_fsm_lastRestoreDuration")
    assert 0 < install_ms < metric(follower, "consul_raft_rpc_installSnapshot_sum")
