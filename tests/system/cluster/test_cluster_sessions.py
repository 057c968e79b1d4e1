"""TTL sessions of remote clients do not depend on the server that accepted them."""

import pytest

from tests.support.harness import until

REMOTE = {"X-Forwarded-For": "192.0.2.7"}
TTL = {"TTL": "10m"}
CONFIG = {"performance": {"raft_multiplier": 1}}


def lock(node, key, body=TTL, headers=REMOTE, **options):
    """Create a session, acquire key with it, and return the session ID."""
    session = node.put("/v1/session/create", body, headers=headers, **options)["ID"]
    assert node.put(f"/v1/kv/{key}?acquire={session}", **options) is True
    return session


def read(node, path, **options):
    """Return the JSON of a read, waiting through a leader election."""

    def attempt():
        response = node.request("GET", path, **options)
        return response.status == 200 and response

    return until(f"a response to {path}", attempt).json()


def holders(node):
    return {e["Key"]: e["Session"] for e in read(node, "/v1/kv/?recurse") if "Session" in e}


def info(node, session, **options):
    """Return the session, or None if it does not exist."""
    return next(iter(read(node, f"/v1/session/info/{session}", **options)), None)


def wait_failed(observer, failed):
    def critical():
        checks = read(observer, f"/v1/health/node/{failed.name}")
        return any(c["CheckID"] == "serfHealth" and c["Status"] == "critical" for c in checks)

    until(f"{failed.name} to become critical", critical)


def wait_removed(observer, removed):
    until(
        f"{removed.name} to leave the catalog",
        lambda: read(observer, f"/v1/catalog/node/{removed.name}") is None,
    )


def register(node, name, **fields):
    check = {"CheckID": name, "TTL": "1h", "Status": "passing"}
    node.put("/v1/agent/service/register", {"Name": name, "Check": check, **fields})


def rename(node):
    node.stop()
    node.name = node.config["node_name"] = node.name + "-renamed"
    node.start()


def test_leader_failure_invalidates_only_sessions_that_depend_on_the_node(cluster):
    nodes = cluster(config=CONFIG, acl=True)
    first, other = nodes.leader(), nodes.followers()[0]
    register(first, "remote", Address="192.0.2.7")
    register(first, "local")
    token = first.create_token(
        f'session "{first.name}" {{ policy = "write" }} key_prefix "" {{ policy = "write" }}'
    )
    stranger = first.create_token('session "elsewhere" { policy = "write" }')
    kept = {
        "default": lock(first, "default"),
        "no-checks": lock(first, "no-checks", {**TTL, "checks": []}),
        "named-node": lock(other, "named-node", {**TTL, "Node": first.name}),
        "sidecar": lock(first, "sidecar", headers={"X-Forwarded-For": "127.0.0.1"}),
        "instance": lock(first, "instance", {**TTL, "ServiceChecks": [{"ID": "remote"}]}),
        "narrow-token": lock(first, "narrow-token", token=token),
    }
    lock(first, "local-client", headers={})
    lock(first, "no-ttl", {})
    lock(first, "node-checks", {**TTL, "NodeChecks": ["serfHealth"]})
    lock(first, "legacy-checks", {**TTL, "Checks": ["serfHealth"]})
    lock(first, "local-instance", {**TTL, "ServiceChecks": [{"ID": "local"}]})
    before = {key: info(other, session) for key, session in kept.items()}
    assert (before["default"]["NodeChecks"], before["default"]["ServiceChecks"]) == (
        ["serfHealth"],
        None,
    )
    assert before["no-checks"]["NodeChecks"] == []
    assert before["instance"]["ServiceChecks"] == [{"ID": "remote", "Namespace": ""}]

    first.kill()
    wait_failed(other, first)

    assert holders(other) == kept
    assert read(other, f"/v1/session/node/{first.name}") == []
    for key, session in kept.items():
        (moved,) = other.put(f"/v1/session/renew/{session}")
        assert moved in read(other, f"/v1/session/node/{moved['Node']}")
        assert moved == {**before[key], "Node": moved["Node"], "ModifyIndex": moved["ModifyIndex"]}

    session = kept["narrow-token"]
    assert info(other, session, token=stranger) is None
    assert other.request("PUT", f"/v1/session/renew/{session}", token=stranger).status == 403
    assert info(other, session, token=token)
    other.put(f"/v1/session/renew/{session}", token=token)
    other.put(f"/v1/session/destroy/{session}", token=token)
    other.put("/v1/agent/check/fail/remote")
    assert not {"narrow-token", "instance"} & holders(other).keys()


def test_session_survives_maintenance_deregistration_snapshot_and_rename(server):
    node = server()
    register(node, "remote", Address="192.0.2.7")
    kept = {
        "default": lock(node, "default"),
        "instance": lock(node, "instance", {**TTL, "ServiceChecks": [{"ID": "remote"}]}),
    }
    lock(node, "local-client", headers={})
    node.put("/v1/agent/maintenance?enable=true")
    node.put("/v1/catalog/deregister", {"Node": node.name})
    node.put("/v1/snapshot", node.request("GET", "/v1/snapshot").body)
    rename(node)
    assert holders(node) == kept
    assert info(node, kept["default"])["Node"] == node.name


def test_default_loopback_source_is_local_to_a_server_on_another_loopback_address(server):
    node = server(host="127.0.0.11")
    lock(node, "local", headers=None, source="127.0.0.1")
    remote = lock(node, "remote", headers=None, source="127.0.0.71")
    rename(node)
    assert holders(node) == {"remote": remote}


def test_node_scope_binds_sessions_to_the_node(server):
    node = server(config={"registration_scope": "node"})
    lock(node, "default")
    lock(node, "no-checks", {**TTL, "NodeChecks": []})
    rename(node)
    assert holders(node) == {}


def test_session_of_an_external_node_is_invalidated_with_it(server):
    node = server()
    node.put("/v1/catalog/register", {"Node": "external", "Address": "192.0.2.8"})
    lock(node, "external", {**TTL, "Node": "external", "NodeChecks": []})
    node.put("/v1/catalog/deregister", {"Node": "external"})
    assert holders(node) == {}


def test_session_expires_by_its_ttl(server):
    node = server(config={"session_ttl_min": "100ms"})
    session = node.put("/v1/session/create", {"TTL": "100ms"}, headers=REMOTE)["ID"]
    until("the session to expire", lambda: info(node, session) is None)


@pytest.mark.long
@pytest.mark.parametrize("removal", ["leave", "force-leave", "cleanup"])
def test_session_survives_removal_of_its_server(cluster, removal):
    timeout = "3s" if removal == "cleanup" else "1h"
    nodes = cluster(config={**CONFIG, "dead_server_timeout": timeout})
    first, other = nodes.followers()
    session = lock(first, "job")
    if removal == "leave":
        first.put("/v1/agent/leave")
        first.wait_exit()
    else:
        first.kill()
        wait_failed(other, first)
    if removal == "force-leave":
        other.put(f"/v1/agent/force-leave/{first.name}")
    if removal == "cleanup":
        until("autopilot to remove the server", lambda: len(read(other, "/v1/status/peers")) == 2)
    else:
        wait_removed(other, first)
    assert holders(other) == {"job": session}
    assert other.put(f"/v1/session/renew/{session}")[0]["Node"] != first.name


@pytest.mark.long
def test_renewals_never_return_404_during_a_rolling_restart(cluster):
    nodes = cluster(config=CONFIG)
    sessions = {node.name: lock(node, node.name) for node in nodes}

    def renew_everywhere():
        statuses = {
            node.request("PUT", f"/v1/session/renew/{session}").status
            for node in nodes
            for session in sessions.values()
            if node.running
        }
        assert 404 not in statuses
        return statuses == {200}

    for node in nodes:
        node.stop()
        until("renewals without the server", renew_everywhere)
        wait_failed(nodes.leader(), node)
        node.start(wait=False)
        until("renewals at all servers", renew_everywhere)
    assert holders(nodes[0]) == sessions
