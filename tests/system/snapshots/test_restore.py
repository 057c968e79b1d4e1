"""A restore leaves live registrations and locks unchanged, and can be undone."""

import json
import os
import re
import shutil
import socket
import stat
import threading
from contextlib import closing

import pytest

from tests.support.harness import until
from tests.support.mounts import enter_mount_namespace, tmpfs

SEMAPHORE_FLAGS = 0xE0F69A2BAA414DE0
# Without history the server swaps whole tables. With it, a small restore exchanges single rows.
BOTH_METHODS = pytest.mark.parametrize("config", [{}, {"history": {"max_size": 0}}])


def save(node, query=""):
    response = node.request("GET", f"/v1/snapshot{query}")
    assert response.status == 200, response.text
    return response.body


def restore(node, archive, query=""):
    return node.put(f"/v1/snapshot?report{query}", archive)


def register(node, service_id, address=None, **fields):
    body = {"Name": "web", "ID": service_id, "Address": address or "", "Port": 1, **fields}
    node.put("/v1/agent/service/register", body, headers={"X-Forwarded-For": address or "::1"})


def ttl(check_id, status="passing"):
    return {"CheckID": check_id, "TTL": "1h", "Status": status}


def register_external(node, service_id, status=None):
    body = {"Node": "rack", "Address": "10.9.0.1", "Service": {"ID": service_id, "Service": "web"}}
    if status:
        body["Check"] = {"CheckID": service_id, "ServiceID": service_id, "Status": status}
    node.put("/v1/catalog/register", body)


def instances(node, query=""):
    return {entry["Service"]["ID"]: entry for entry in node.get(f"/v1/health/service/web{query}")}


def passing(node):
    return sorted(instances(node, "?passing"))


def create_session(node, **fields):
    return node.put("/v1/session/create", {"LockDelay": "0s", **fields})["ID"]


def holder(node, key):
    return node.get(f"/v1/kv/{key}")[0].get("Session")


def value(node, key, query=""):
    response = node.request("GET", f"/v1/kv/{key}?raw{query}")
    return response.text if response.status == 200 else response.status


def undo_command(result):
    assert result.returncode == 0, result.stderr
    return re.search(r"rollcall (snapshot restore .*)", result.stderr.decode())[1].split()


@pytest.fixture
def listener():
    """A port on the loopback interface that accepts connections."""
    with closing(socket.create_server(("127.0.0.81", 0), backlog=128)) as listening:
        yield listening.getsockname()[1]


@BOTH_METHODS
def test_live_registrations_are_unchanged(server, config):
    node = server(config=config)
    node_maintenance = "/v1/agent/maintenance?enable="
    register(node, "ended", "10.0.0.1", Checks=[ttl("kept"), ttl("removed", "critical")])
    register(node, "began", "10.0.0.2")
    register(node, "local", Tags=["old"], Check=ttl("local", "critical"))
    register_external(node, "external", "critical")
    node.put("/v1/agent/check/register", {"Name": "disk", "TTL": "1h"})
    node.put("/v1/agent/service/maintenance/ended?enable=true")
    node.put(node_maintenance + "true")
    archives = [save(node), save(node, "" if config else "?history")]

    node.put(node_maintenance + "false")
    node.put("/v1/agent/service/maintenance/ended?enable=false")
    node.put("/v1/agent/service/maintenance/began?enable=true")
    node.put("/v1/agent/check/deregister/removed")
    node.put("/v1/agent/check/deregister/disk")
    register(node, "local", Tags=["new"], Check=ttl("local"))
    node.put("/v1/agent/check/pass/local?note=fresh")
    register(node, "later", "10.0.0.3", Check=ttl("later"))
    register_external(node, "external", "passing")
    register_external(node, "later-external")
    before = instances(node)

    for archive in archives:
        restore(node, archive)
        assert instances(node) == before
        assert passing(node) == ["ended", "external", "later", "later-external", "local"]
    node.put("/v1/agent/check/pass/later")


@BOTH_METHODS
def test_deregistered_instances_do_not_pass(server, config, listener):
    node = server(config=config)
    probe = {"TCP": f"127.0.0.81:{listener}", "Interval": "1h", "Status": "passing"}
    register(node, "unchecked", "127.0.0.81", Port=listener)
    register(node, "probed", "127.0.0.81", Check=probe)
    register(node, "beating", "10.0.0.2", Check=ttl("beating"), Name="other")
    register(node, "local", Check=ttl("local"))
    register(node, "local-unchecked")
    register_external(node, "external", "passing")
    register_external(node, "external-unchecked")
    archive = save(node)
    for service_id in ("unchecked", "probed", "beating", "local", "local-unchecked"):
        node.put(f"/v1/agent/service/deregister/{service_id}")
    node.put("/v1/catalog/deregister", {"Node": "rack"})
    register(node, "live", Name="live")

    report = restore(node, archive)
    assert report["InstancesLeftDeregistered"] == 3
    assert report["InstancesLeftCritical"] == 4
    assert sorted(node.get("/v1/catalog/services")) == ["consul", "live", "web"]
    assert len(instances(node)) == 4 and passing(node) == []

    node.put(f"/v1/snapshot?undo={report['Undo']['ID']}")
    assert instances(node) == {}

    restore(node, archive)
    node.put("/v1/agent/check/pass/local")
    register(node, "local-unchecked")
    register_external(node, "external", "passing")
    register_external(node, "external-unchecked")
    assert passing(node) == sorted(instances(node))

    restore(node, archive, "&trust-health")
    assert len(passing(node)) == 6


def register_with_node_check(node, name, meta):
    check = {"CheckID": "ping", "Status": "passing"}
    check["Definition"] = {"TCP": "127.0.0.82:1", "Interval": "1000h"}
    body = {"Node": name, "Address": "127.0.0.82", "NodeMeta": meta, "Check": check}
    node.put("/v1/catalog/register", {**body, "Service": {"ID": name, "Service": "web"}})


@pytest.mark.parametrize("query", ["", "?history"])
def test_recovery_keeps_the_status_that_nothing_refreshes(server, query):
    lost = server()
    for status in ("passing", "warning", "critical"):
        register_external(lost, status, status)
    many = [f"external-{number}" for number in range(2)]
    for service_id in many:
        register_external(lost, service_id)
    register_with_node_check(lost, "unprobed", {})
    register(lost, "unchecked", "127.0.0.82")
    register(lost, "drained", "127.0.0.82")
    lost.put("/v1/agent/service/maintenance/drained?enable=true")
    register(lost, "beating", "127.0.0.83", Check=ttl("beating"))
    archive = save(lost, query)

    node = server(config={"services": [{"name": "from-file"}]})
    result = node.cli("snapshot", "restore", "-", stdin=archive)
    assert re.search(rb"Instances left critical: 1\. .* -trust-health", result.stderr)
    assert set(passing(node)) == {*many, "passing", "unprobed", "unchecked"}
    assert instances(node)["warning"]["Checks"][0]["Status"] == "warning"
    node.wait_logged("The restore left instances critical", "instances=1")


def test_recovery_waits_for_probes_and_client_agents(server, client_agent):
    lost = server(config={"external_probe": False})
    register_with_node_check(lost, "probed", {"external-node": "true", "external-probe": "true"})
    agent = client_agent([lost])
    register(agent, "unchecked")
    register(agent, "beating", Check=ttl("beating"))
    until("the agent's instances", lambda: len(passing(lost)) == 3)
    node = server(config={"external_probe": False})
    assert restore(node, save(lost))["InstancesLeftCritical"] == 3
    assert passing(node) == []


def test_repeating_with_trust_health_releases_the_instances(server):
    lost, node = server(), server()
    register_with_node_check(lost, "unprobed", {})
    register_external(lost, "external")
    register(lost, "beating", "127.0.0.83", Check=ttl("beating"))
    register(node, "live", Name="live")
    archive = save(lost)
    assert node.request("PUT", "/v1/snapshot", archive).headers["X-Rollcall-Left-Critical"] == "3"
    assert restore(node, archive, "&trust-health")["InstancesLeftCritical"] == 0
    assert passing(node) == ["beating", "external", "unprobed"]


@pytest.mark.parametrize("refresh", ["registration", "failed heartbeat"])
def test_refreshed_instance_survives_the_next_restore(server, refresh):
    node = server()
    empty = save(node)
    register(node, "a", Check=ttl("a"))
    archive = save(node)
    node.put("/v1/agent/service/deregister/a")
    restore(node, archive)
    if refresh == "registration":
        register(node, "a", Check=ttl("a"))
    else:
        node.put("/v1/agent/check/fail/a")
    until(
        "a new output", lambda: "snapshot" not in node.request("GET", "/v1/health/state/any").text
    )
    restore(node, empty)
    assert list(instances(node)) == ["a"]


def test_instance_that_moved_to_an_agent_is_not_duplicated(server, client_agent):
    node = server()
    agent = client_agent(node, config={"advertise_addr": "127.0.0.7"})
    register(node, "a", "127.0.0.7", Check=ttl("a"))
    archive = save(node)
    register(agent, "a", "127.0.0.7", Check=ttl("a"))
    until("the move", lambda: not node.get("/v1/agent/services"))
    restore(node, archive)
    assert not node.get("/v1/agent/services")
    agent.stop()
    until("the removal of the node", lambda: not instances(node))
    restore(node, archive)
    assert not instances(node)


@pytest.mark.parametrize("new_cluster", [False, True])
def test_returning_agent_keeps_its_state(server, client_agent, new_cluster):
    node = server()
    agent = client_agent(node)
    register(agent, "a", Check=ttl("a"))
    until("the instance", lambda: passing(node))
    node.put("/v1/x/maintenance", {"Service": "web", "Enable": not new_cluster})
    archive = save(node)
    node.put("/v1/x/maintenance", {"Service": "web", "Enable": False})
    agent.stop()
    if new_cluster:
        node.kill()
        node.wipe()
        node.start()
    until("the removal of the node", lambda: not instances(node))
    restore(node, archive)
    agent.start()
    until("the agent's status", lambda: passing(node))


def test_shared_ids_are_not_duplicated(server):
    node = server()
    for address in ("10.0.0.1", "10.0.0.2"):
        register(node, "web", address, Check={"TTL": "1h", "Status": "passing"})
    archive = save(node, "?history")
    for service_id in ("web@10.0.0.2", "web"):
        node.put(f"/v1/agent/service/deregister/{service_id}")
    register(node, "web", "10.0.0.2", Check={"TTL": "1h", "Status": "passing"})
    before = instances(node)
    restore(node, archive)
    assert instances(node) == before


@BOTH_METHODS
@pytest.mark.parametrize("path", ["/v1/snapshot", "/v1/snapshot/kv"])
def test_held_locks_keep_their_holder(server, config, path):
    node = server(config=config)
    former, lasting = create_session(node), create_session(node)
    assert node.put(f"/v1/kv/leader?acquire={former}", "former")
    assert node.put(f"/v1/kv/released?acquire={lasting}")
    node.put(f"/v1/kv/pool/.lock?flags={SEMAPHORE_FLAGS}", "no holders")
    archive = save(node)

    node.put(f"/v1/session/destroy/{former}")
    current = create_session(node)
    assert node.put(f"/v1/kv/leader?acquire={current}", "current")
    assert node.put(f"/v1/kv/released?release={lasting}")
    assert node.put(f"/v1/kv/pool/{current}?acquire={current}&flags={SEMAPHORE_FLAGS}")
    node.put(f"/v1/kv/pool/.lock?flags={SEMAPHORE_FLAGS}", "one holder")
    before = node.get("/v1/kv/leader"), node.get("/v1/session/list")

    node.put(path, archive)
    assert (node.get("/v1/kv/leader"), node.get("/v1/session/list")) == before
    assert holder(node, "released") is None
    assert value(node, "pool/.lock") == "one holder"
    assert not node.put(f"/v1/kv/leader?acquire={lasting}")
    node.put(f"/v1/session/destroy/{current}")
    assert node.put(f"/v1/kv/leader?acquire={lasting}")


def test_restore_during_a_large_deletion(server):
    node = server()
    empty = save(node)
    session = create_session(node)
    for path in ("/v1/snapshot", "/v1/snapshot/kv"):
        for start in range(0, 4096, 64):
            keys = [f"many/{number}" for number in range(start, start + 64)]
            locks = [{"KV": {"Verb": "lock", "Key": key, "Session": session}} for key in keys]
            node.put("/v1/txn", locks)
        node.delete("/v1/kv/many/?recurse")
        node.put(path + "?skip-save", empty)
        assert node.request("GET", "/v1/kv/many/?keys").status == 404
        assert node.get(f"/v1/session/info/{session}")


def test_history_continues_across_a_small_restore(server):
    node = server()
    node.put("/v1/kv/changed", "saved")
    archive = save(node)
    node.put("/v1/kv/changed", "today")
    node.put("/v1/kv/routes/web/main", "/main")
    node.put("/v1/kv/added", "today")
    at = f"at={node.get('/v1/kv/added')[0]['ModifyIndex']}"
    routes = node.get("/v1/routes")
    assert not restore(node, archive)["Undo"]["History"]
    node.put("/v1/kv/unrelated")
    after = f"&at={node.get('/v1/kv/unrelated')[0]['ModifyIndex']}"
    node.put("/v1/kv/changed", "tomorrow")
    assert [value(node, key, f"&{at}") for key in ("changed", "added")] == ["today", "today"]
    assert [value(node, key, after) for key in ("changed", "added")] == ["saved", 404]
    assert node.get(f"/v1/routes?{at}") == routes != node.get("/v1/routes")


@pytest.mark.parametrize(("query", "size"), [("", 500_000), ("?history", 1)])
def test_replaced_history_returns_with_the_undo(server, query, size):
    node = server()
    archive = save(node, query)
    node.put("/v1/kv/changed", "first")
    at = f"&at={node.get('/v1/kv/changed')[0]['ModifyIndex']}"
    node.put("/v1/kv/changed", "second")
    for number in range(20):  # over 8 MiB make a restore large
        node.put(f"/v1/kv/filler/{number}", "x" * size)
    undo = restore(node, archive)["Undo"]
    assert undo["History"] and value(node, "changed", at) != "first"
    restore(node, None, f"&undo={undo['ID']}")
    assert [value(node, "changed"), value(node, "changed", at)] == ["second", "first"]


@pytest.mark.ci
def test_undo_omits_a_history_that_does_not_fit(network, server):
    if not enter_mount_namespace():
        pytest.skip("cannot create a mount namespace")
    node = server(start=False)
    with tmpfs(node.data_dir, 640):
        node.start()
        archive = save(node, "?history")
        for number in range(400):
            node.put("/v1/kv/changed", f"{number:03}" + "x" * 500_000)
        undo = restore(node, archive)["Undo"]
        assert undo["History"]
        node.output("kv", "purge", "-allow-missing", "other")  # returns the free pages to the disk
        with (node.data_dir / "ballast").open("wb") as ballast:
            size = shutil.disk_usage(node.data_dir).free - 200 * 1024 * 1024
            os.posix_fallocate(ballast.fileno(), 0, size)
        assert "history was not restored" in node.output(
            "snapshot", "restore", f"-undo={undo['ID']}"
        )
        assert value(node, "changed").startswith("399")


@pytest.mark.parametrize("reused", [False, True])
def test_undo_and_token_report(server, reused):
    node = server(acl=True)
    deleted = node.put("/v1/acl/token", {"Description": "leaked"})
    archive = save(node)
    node.delete(f"/v1/acl/token/{deleted['AccessorID']}")
    accessor = {"AccessorID": deleted["AccessorID"]} if reused else {}
    created = node.put("/v1/acl/token", {"Description": "dns", **accessor})
    node.put("/v1/kv/precious", "today")

    result = node.cli("snapshot", "restore", "-", stdin=archive)
    assert result.stdout.decode().splitlines() == [
        "Restored snapshot",
        "Tokens removed (1):",
        f"  {created['AccessorID']}  dns",
        "Revoked tokens that stay deleted (1):",
        f"  {deleted['AccessorID']}  leaked",
        "To restore them too, use -restore-revoked.",
    ]
    for token in (deleted, created):
        assert token["SecretID"] not in (result.stdout + result.stderr).decode() + node.log()
    assert value(node, "precious") == 404

    undo = undo_command(result)
    unprivileged = node.create_token('operator = "write" key_prefix "" { policy = "write" }')
    assert b"403" in node.cli(*undo, token=unprivileged).stderr
    node.restart()
    for _ in range(2):  # an undo does not consume the copy
        assert node.cli(*undo).returncode == 0
    assert value(node, "precious") == "today"
    assert node.request("GET", "/v1/acl/token/self", token=created["SecretID"]).status == 200
    assert node.request("GET", "/v1/acl/token/self", token=deleted["SecretID"]).status == 403


def test_kv_only(server):
    node = server(acl=True)
    register(node, "retired")
    node.put("/v1/kv/setting", "saved")
    archive = save(node)
    node.put("/v1/agent/service/deregister/retired")
    node.put("/v1/kv/setting", "today")
    node.call("POST", "/v1/query", {"Name": "web", "Service": {"Service": "web"}})
    token = node.create_token('key_prefix "" { policy = "write" }')
    assert node.request("PUT", "/v1/snapshot/kv", archive, token=token).status == 403

    result = node.cli("snapshot", "restore", "-kv-only", "-", stdin=archive)
    assert result.stdout == b"Restored snapshot\n"
    assert node.request("GET", "/v1/kv/setting?raw", token=token).text == "saved"
    assert instances(node) == {} and len(node.get("/v1/query")) == 1
    assert node.cli(*undo_command(result)).returncode == 0
    assert value(node, "setting") == "today"


def test_undo_copies_are_private_and_limited(server):
    node = server()
    archive = save(node)
    ids = [node.request("PUT", "/v1/snapshot", archive).headers["X-Rollcall-Undo"] for _ in "1234"]
    directory = node.data_dir / "pre-restore"
    assert stat.S_IMODE(directory.stat().st_mode) == 0o700
    assert [stat.S_IMODE(path.stat().st_mode) for path in directory.iterdir()] == [0o600] * 3
    for undo, status in [(ids[0], 404), ("1@other", 421), ("../x@node1", 400), ("", 400)]:
        assert node.request("PUT", f"/v1/snapshot?undo={undo}").status == status
    assert node.request("PUT", f"/v1/snapshot?undo={ids[3]}", archive).status == 400
    assert node.request("PUT", "/v1/snapshot", archive[:-20]).status == 500
    assert node.request("PUT", f"/v1/snapshot?undo={ids[1]}").status == 200


def test_restore_is_refused_if_the_save_fails(server):
    node = server()
    archive = save(node)
    node.put("/v1/kv/precious", "today")
    (node.data_dir / "pre-restore").touch()
    refused = node.cli("snapshot", "restore", "-", stdin=archive)
    assert refused.returncode == 1 and b"-skip-save" in refused.stderr
    assert value(node, "precious") == "today"
    forced = node.cli("snapshot", "restore", "-skip-save", "-", stdin=archive)
    assert forced.returncode == 0 and b"cannot be undone" in forced.stderr
    assert value(node, "precious") == 404


@pytest.mark.long
def test_undo_at_a_follower_has_every_acknowledged_write(cluster):
    servers = cluster()
    leader, follower = servers.leader(), servers.followers()[0]
    for number in range(20):
        leader.put(f"/v1/kv/filler/{number}", b"x" * 200_000)
    archive = save(leader)
    written, stop = [], threading.Event()

    def write():
        while not stop.is_set():
            leader.put(f"/v1/kv/written/{len(written)}")
            written.append(f"written/{len(written)}")

    def surviving():
        response = leader.request("GET", "/v1/kv/written/?keys")
        return set(response.json() if response.status == 200 else [])

    writer = threading.Thread(target=write)
    writer.start()
    try:
        until("the first write", lambda: written)
        undo = restore(follower, archive)["Undo"]
    finally:
        stop.set()
        writer.join()
    assert undo["Complete"]
    after_restore = surviving()
    refused = leader.request("PUT", f"/v1/snapshot?undo={undo['ID']}")
    assert refused.status == 421 and follower.name in refused.text
    follower.put(f"/v1/snapshot?undo={undo['ID']}")
    assert surviving() == set(written) - after_restore


@pytest.mark.long
def test_moved_instances_stay_on_their_server(cluster):
    first, second, third = cluster()
    register(first, "moved", "10.0.0.1", Check=ttl("beat", "critical"))
    first.put("/v1/agent/service/maintenance/moved?enable=true")
    archive = save(first)
    first.put("/v1/agent/service/maintenance/moved?enable=false")
    register(second, "moved", "10.0.0.1", Check=ttl("beat"))
    second.put("/v1/agent/check/pass/beat")
    before = third.get("/v1/health/service/web")
    assert [entry["Node"]["Node"] for entry in before] == [second.name]
    restore(third, archive)
    assert third.get("/v1/health/service/web") == before


@pytest.mark.long
def test_disaster_recovery_with_new_node_names(server, cluster, listener):
    lost = server()
    probe = {"TCP": f"127.0.0.81:{listener}", "Interval": "1s", "Status": "passing"}
    register(lost, "probed", "127.0.0.81", Check=probe)
    register(lost, "unchecked", "127.0.0.81", Port=listener)
    register(lost, "unreachable", "127.0.0.82")
    register(lost, "beating", "10.0.0.1", Check=ttl("beating"))
    register(lost, "silent", "10.0.0.2", Check=ttl("silent"))
    session = lost.put("/v1/session/create", {"TTL": "1h"}, source="127.0.0.83")["ID"]
    assert lost.put(f"/v1/kv/leader?acquire={session}")
    archive = save(lost)
    lost.stop()

    servers = cluster()
    register(servers[0], "live", Name="live")  # so instances without a check need a probe
    restore(servers[0], archive)
    restored = instances(servers[0])
    assert len(restored) == 5 and lost.name not in json.dumps(restored)
    assert not {"beating", "silent", "unreachable"} & set(passing(servers[0]))
    for each in servers:
        each.put("/v1/agent/check/pass/beating")
    until("fresh results", lambda: passing(servers[1]) == ["beating", "probed", "unchecked"])
    assert [c["CheckID"] for c in instances(servers[1])["unchecked"]["Checks"]] == ["serfHealth"]
    until("the former server to go", lambda: len(servers[1].get("/v1/catalog/nodes")) == 3)
    servers[2].put(f"/v1/session/renew/{session}")
    assert holder(servers[2], "leader") == session
