"""The procedures of docs/guides/servers.md and docs/guides/quorum-recovery.md."""

import json
import signal
import time

import pytest

from tests.system.cluster.operations import (
    autopilot_status,
    catalog_nodes,
    form_cluster,
    launch,
    leader_address,
    machines,
    members,
    read,
    rolling_restart,
    voters,
    wait_for,
)

pytestmark = [pytest.mark.long, pytest.mark.release]

FOUNDERS = {"n1", "n2", "n3"}


@pytest.fixture
def machine(server):
    return machines(server)


def put_key(node, key, value="1"):
    assert node.put(f"/v1/kv/{key}", value) is True


def get_key(node, key, mode=""):
    return node.request("GET", f"/v1/kv/{key}?raw{mode}").text


def node_id(node):
    return node.get("/v1/agent/self")["Config"]["NodeID"]


def wait_leads(node):
    wait_for(f"{node.name} to lead", lambda: leader_address(node) == node.server_address)


def check_new_cluster(servers):
    a, b, c = servers
    assert members(a) == dict.fromkeys(FOUNDERS, "alive")
    wait_for("three voters", lambda: voters(a) == FOUNDERS)
    assert sorted(a.get("/v1/status/peers")) == sorted(node.server_address for node in servers)
    wait_for("all nodes in the catalog", lambda: catalog_nodes(b) == FOUNDERS)
    put_key(b, "here")
    assert get_key(b, "here") == get_key(c, "here", "&consistent") == "1"


def add_server(servers, new):
    launch(new)
    new.wait_logged("Waiting to be added to a cluster", timeout_s=40)
    new.put(f"/v1/agent/join/{servers[1].host}")
    assert "Successfully joined cluster" in new.output("join", servers[0].host)
    wait_for("the promotion to voter", lambda: new.name in voters(servers[0]))
    assert get_key(new, "here") == "1"


def transfer_leadership(servers):
    old, new = servers.leader(), servers.followers()[0]
    assert "Success" in old.output("operator", "raft", "transfer-leader", "-id", node_id(new))
    wait_for("the new leader", lambda: set(map(leader_address, servers)) == {new.server_address})


def leave_and_rejoin(servers, node):
    leader = servers.leader()

    def leave():
        node.output("leave")
        peers = leader.get("/v1/operator/raft/configuration")["Servers"]
        assert {peer["Node"] for peer in peers} == FOUNDERS, "the command returned too early"
        assert node.wait_exit() == 0
        wait_for("the status left", lambda: members(leader).get(node.name) == "left")

    def rejoin():
        launch(node, join=servers)
        wait_for("the server to rejoin", lambda: members(leader).get(node.name) == "alive")

    leave()
    rejoin()  # with its data, as in a rolling restart by Ansible
    leave()
    assert voters(leader) == FOUNDERS
    wait_for("the removal from the catalog", lambda: catalog_nodes(leader) == FOUNDERS)
    node.wipe()
    rejoin()


def remove_crashed_server(servers, node):
    leader = servers.leader()

    def marked_critical():
        checks = read(leader, f"/v1/health/node/{node.name}") or []
        return ("serfHealth", "critical") in [(c["CheckID"], c["Status"]) for c in checks]

    wait_for("the promotion to voter", lambda: node.name in voters(leader))
    node.kill()
    wait_for("a failed member", lambda: members(leader).get(node.name) == "failed")
    wait_for("a critical serfHealth", marked_critical)
    assert autopilot_status(leader) == 429
    servers[0].output("operator", "raft", "remove-peer", f"-address={node.server_address}")
    wait_for("the removal of the voter", lambda: voters(leader) == FOUNDERS)
    servers[1].output("force-leave", "-prune", node.name)
    wait_for("the removal of the member", lambda: members(servers[2]).keys() == FOUNDERS)
    wait_for("the removal from the catalog", lambda: catalog_nodes(leader) == FOUNDERS)
    wait_for("a healthy cluster", lambda: autopilot_status(leader) == 200)


def change_address(servers):
    moved = servers.followers()[0]
    other = next(node for node in servers if node is not moved)
    moved.stop()
    moved.host = moved.host.rpartition(".")[0] + ".200"
    moved.config.update(bind_addr=moved.host, client_addr=moved.host)
    launch(moved, "-bootstrap-expect=3", join=servers)
    wait_for("the new address", lambda: moved.server_address in other.get("/v1/status/peers"))
    put_key(other, "moved")
    wait_for("replication", lambda: get_key(moved, "moved", "&stale") == "1")
    assert len(other.get("/v1/status/peers")) == 3
    hosts = {node.host for node in servers}
    wait_for("the address in the catalog", lambda: catalog_nodes(other, "Address") == hosts)


def refuse_to_merge_clusters(servers, foreign):
    launch(foreign, "-bootstrap", join=servers)
    wait_leads(foreign)
    put_key(foreign, "own")
    result = foreign.cli("join", f"-http-addr={foreign.http_address}", servers[0].host)
    assert result.returncode != 0 and b"cluster" in result.stdout + result.stderr
    assert servers[0].request("GET", "/v1/kv/own").status == 404
    assert foreign.request("GET", "/v1/kv/here").status == 404
    assert members(foreign).keys() == {foreign.name} and members(servers[0]).keys() == FOUNDERS
    foreign.stop()


def state(node):
    paths = ("kv/?recurse", "session/list", "query", "catalog/services", "health/service/web")
    responses = (node.request("GET", f"/v1/{path}") for path in paths)
    return [(response.status, response.body) for response in responses]


def restore_snapshot(servers, directory):
    node = servers[0]
    for n in range(50):
        put_key(node, f"many/{n}", "x" * n)
    service = {"Service": "web", "Port": 80}
    node.put("/v1/catalog/register", {"Node": "ext", "Address": "10.1.1.1", "Service": service})
    node.put("/v1/session/create", {"Node": "ext", "NodeChecks": []})
    saved, snapshot, damaged = state(node), directory / "good.snap", directory / "damaged.snap"
    node.output("snapshot", "save", snapshot)
    assert "KV" in node.output("snapshot", "inspect", snapshot).upper()
    for n in range(50):
        node.delete(f"/v1/kv/many/{n}")

    data = bytearray(snapshot.read_bytes())
    data[len(data) // 2] ^= 255
    damaged.write_bytes(data)
    current = state(node)
    node.output("snapshot", "restore", damaged, status=1)
    assert state(node) == current

    servers[1].output("snapshot", "restore", snapshot)
    wait_for("the saved state on all servers", lambda: all(state(s) == saved for s in servers))


def restart_all(servers):
    list(rolling_restart(servers))
    assert get_key(servers[0], "many/7") == "x" * 7


def recover_with_the_command(servers):
    survivor, *lost = servers
    put_key(survivor, "last")
    for node in lost:
        node.kill()
        node.wipe()
    assert survivor.request("PUT", "/v1/kv/no", "1").status == 500
    survivor.stop()
    recover = ("operator", "recover", f"-data-dir={survivor.data_dir}")
    report = survivor.output(*recover, status=1).lower()
    assert "last" in report and "term" in report

    started = time.monotonic()
    survivor.output(*recover, "-yes")
    launch(survivor, "-bootstrap-expect=3", join=servers)
    wait_leads(survivor)
    put_key(survivor, "after")
    elapsed_s = time.monotonic() - started
    print(f"the survivor accepted writes after {elapsed_s:.1f} s")
    assert get_key(survivor, "last") == "1" and elapsed_s < 60

    for node in lost:
        launch(node, join=[survivor])
    wait_for("three voters", lambda: voters(survivor) == FOUNDERS)
    assert get_key(lost[0], "last") == "1"


def recover_with_peers_json(servers):
    survivor = servers.leader()
    peer = {"id": node_id(survivor), "address": survivor.server_address, "non_voter": False}
    for node in servers:
        node.kill()
    path = survivor.data_dir / "raft/peers.json"
    path.write_text(json.dumps([peer]))
    launch(survivor)
    wait_leads(survivor)
    assert get_key(survivor, "last") == "1" and not path.exists()


def test_cluster_lifecycle_from_bootstrap_to_quorum_recovery(machine, tmp_path):
    servers, fourth = form_cluster(machine), machine("n4")
    check_new_cluster(servers)
    add_server(servers, fourth)
    transfer_leadership(servers)
    leave_and_rejoin(servers, fourth)
    remove_crashed_server(servers, fourth)
    change_address(servers)
    refuse_to_merge_clusters(servers, machine("foreign"))
    restore_snapshot(servers, tmp_path)
    restart_all(servers)
    recover_with_the_command(servers)
    recover_with_peers_json(servers)


def test_autopilot_removes_a_dead_server_and_adds_it_when_it_returns(machine):
    flags = ["-hcl", 'dead_server_timeout = "3s"']
    flags += ["-hcl", 'autopilot { server_stabilization_time = "1s" }']
    servers = form_cluster(machine, *flags)
    wait_for("three voters", lambda: voters(servers[0]) == FOUNDERS)
    dead, other = servers.followers()
    dead.kill()
    wait_for("the removal of the voter", lambda: voters(other) == FOUNDERS - {dead.name})
    put_key(other, "meanwhile")
    launch(dead, "-bootstrap-expect=3", *flags, join=servers)
    wait_for("three voters", lambda: voters(other) == FOUNDERS)
    wait_for("replication", lambda: get_key(dead, "meanwhile", "&stale") == "1")


def test_returning_server_causes_no_election(machine):
    """This is the effect of the pre-vote (Raft thesis, section 9.6)."""
    servers = form_cluster(machine, "-hcl", "performance { raft_multiplier = 4 }")
    leader, paused = servers.leader(), servers.followers()[0]

    def term():
        return leader.get("/v1/agent/self")["Stats"]["raft"]["term"]

    before = term()
    paused.signal(signal.SIGSTOP)
    time.sleep(7)  # the duration of the pause
    put_key(leader, "meanwhile")
    paused.signal(signal.SIGCONT)
    wait_for("replication", lambda: get_key(paused, "meanwhile", "&stale") == "1")
    time.sleep(3)  # no election may start during this time
    assert term() == before
    assert leader_address(leader) == leader_address(paused) == leader.server_address
