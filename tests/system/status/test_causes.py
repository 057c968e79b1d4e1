"""`rollcall status` names the reason why a server is refused, as the log does."""

import re
import shutil
import socket

import pytest

from tests.support.harness import until
from tests.support.pki import ExtendedPki
from tests.support.releases import PREVIOUS_VERSION
from tests.system.cluster.histories import (
    CONFIG,
    kill,
    recover,
    start,
    wait_members,
    wait_same_state,
    write,
)
from tests.system.status.problems import problems, wait_healthy, wait_problem, wait_resolved
from tests.system.status.rotation import STRICT, wait_verified
from tests.system.tls import peer_protocol as peer
from tests.system.tls.membership import start_joining

pytestmark = pytest.mark.ci

KEY, OTHER_KEY = "YWFhYWFhYWFhYWFhYWFhYQ==", "Y2NjY2NjY2NjY2NjY2NjYw=="


@pytest.fixture(scope="module")
def pki(release_binary, tmp_path_factory):
    created = ExtendedPki(release_binary, tmp_path_factory.mktemp("pki"))
    created.trusted = created.ca  # its CRL has expired
    return created


def tls(pki, pair):
    return {"tls": {"internal_rpc": pki.stanza(pair, **STRICT)}}


def causes(node, condition):
    return [each["Cause"] for each in problems(node) if each["Condition"] == condition]


def wait_cause(node, condition, words):
    def matching():
        return [cause for cause in causes(node, condition) if words in cause]

    return until(f"{condition} with '{words}' on {node.name}", matching)[0]


def test_each_rejection_of_a_joining_server_is_named(server, pki):
    good = {**tls(pki, pki.server), "encrypt": KEY}
    cases = {
        "unknown authority": tls(pki, pki.of_other_ca),
        "not yet valid": tls(pki, pki.not_yet_valid),
        "does not use TLS": {"tls": None},
        "encryption keys differ": {"encrypt": OTHER_KEY},
        "datacenters differ": {"datacenter": "dc2"},
        "different clusters": {"bootstrap": True},
    }
    pairs = {}
    for number, (words, config) in enumerate(cases.items()):
        member = server(config=good)  # all connections have one source address
        if words == "datacenters differ":
            member.config["tls"] = config["tls"] = None
            member.restart()
        pairs[words] = member, start_joining(server, member, f"new{number}", good | config)
    for words, (member, outsider) in pairs.items():
        wait_cause(member, "server_rejected", words)
        wait_problem(outsider, "server_rejected", Subject=member.server_address)
        outsider.kill()
    for member, _ in pairs.values():
        until("the end", lambda member=member: not causes(member, "server_rejected"))


def test_an_old_release_is_named_but_a_port_scan_is_not(server, pki):
    node, scanned = server(), server(config=tls(pki, pki.server))

    def is_named():
        with socket.create_connection((scanned.host, scanned.server_port)) as scan:
            scan.sendall(b"GET / HTTP/1.1\r\n\r\n")
        with peer.Connection.to(node) as connection:
            connection.exchange(peer.hello(peer.PEER, feature_version=PREVIOUS_VERSION))
        return any("earlier release" in cause for cause in causes(node, "server_rejected"))

    until("the old release", is_named, interval_s=0.2)
    assert scanned.logged("Peer connection rejected") and not causes(scanned, "server_rejected")


def test_a_clone_is_named(cluster, server):
    servers = cluster(size=2)
    original = servers.followers()[0]
    clone = server(start=False, name="clone", config={"bootstrap_expect": None})
    original.stop()
    shutil.copytree(original.data_dir, clone.data_dir)
    original.start()
    wait_healthy(*servers)
    clone.start(wait=False)
    assert "clone" in wait_cause(servers.leader(), "server_rejected", "same node ID")
    for node in servers:
        problem = wait_problem(node, "duplicate_node_id", UnsafeToRestart=True)
        assert "clone" in problem["Cause"]
        assert "same node ID" in node.output("ready", "-settled", status=1)
    clone.kill()
    wait_verified(original)


def test_a_stranger_with_the_id_of_a_member_does_not_prevent_a_restart(server):
    config = {"encrypt": KEY, "node_id": "11111111-2222-3333-4444-555555555555"}
    member = server(config=config)
    start_joining(server, member, "stranger", config | {"encrypt": OTHER_KEY})
    wait_cause(member, "server_rejected", "encryption keys differ")
    member.output("ready", "-settled")


def test_a_refused_voter_is_explained_on_both_sides_without_a_usable_token(cluster, pki):
    servers = cluster(acl=True, config=tls(pki, pki.server))
    leader, (refused, _) = servers.leader(), servers.followers()
    refused.stop()
    refused.config.update(tls(pki, pki.of_other_ca))
    refused.start(wait=False)
    assert refused.name in wait_cause(leader, "voter_unhealthy", "the handshake fails")
    refused.wait_listening()
    until("the hint", lambda: "handshake" in wait_problem(refused, "no_leader")["NextStep"])
    wait_cause(refused, "voter_unhealthy", "the handshake fails")
    assert "recover" not in wait_problem(refused, "no_leader")["NextStep"]

    refused.stop()
    refused.wipe()
    refused.start(wait=False)
    refused.wait_listening()
    until("the kind", lambda: "certificate" in refused.output("status", status=1, token=None))
    for token in (refused.token, None):
        text = refused.output("status", status=1, token=token)
        assert text.startswith("critical: no_leader") and "TLS certificate" in text
        assert not any(node.name in text or node.server_address in text for node in servers)


@pytest.mark.elections
@pytest.mark.parametrize("remedy", ["force-leave", "rejoin"])
def test_a_diverged_server_is_reported_after_it_has_exited(cluster, remedy):
    servers = recovered, newer, third = cluster(config=CONFIG)
    write(recovered, "before")
    wait_same_state(servers)
    kill(recovered)
    write(newer, "lost", 100)
    kill(newer, third)
    recover([recovered])
    start(recovered)
    write(recovered, "recovered")
    start(newer)
    assert newer.wait_exit() == 1
    for node in (recovered, newer):
        assert node.logged("newer data", "empty", "rollcall operator recover")
    cause = wait_cause(recovered, "diverged", "A stopped or unreachable server")
    assert int(re.search(r"may have newer data. It has committed (\d+) entries", cause)[1]) >= 100
    problem = wait_problem(recovered, "diverged", Subject=newer.name, Severity="critical")
    assert all(words in problem["NextStep"] for words in ("newer", "rejoin", "operator recover"))

    until("the saved list", (recovered.data_dir / "raft/diverged-servers").exists)
    recovered.restart()
    assert newer.name in wait_cause(recovered, "diverged", "may have newer data")
    if remedy == "rejoin":
        newer.wipe()
        newer.start()
    else:
        recovered.output("force-leave", newer.name)
    wait_resolved(recovered, "diverged")
    saved = recovered.data_dir / "raft/diverged-servers"
    until("an empty list", lambda: saved.stat().st_size == 0)


def test_a_diverged_server_that_has_rejoined_can_leave(cluster):
    servers = recovered, newer, third = cluster(config=CONFIG)
    write(recovered, "before")
    wait_same_state(servers)
    kill(recovered)
    write(newer, "lost")
    kill(newer, third)
    recover([recovered])
    start(recovered)
    write(recovered, "recovered")
    start(newer)
    assert newer.wait_exit() == 1
    wait_cause(recovered, "diverged", "A stopped or unreachable server")
    newer.wipe()
    newer.start()
    wait_members([recovered, newer])
    newer.output("leave")
    newer.wait_exit()
    until("the departure", lambda: "left" in recovered.output("members"))
    wait_resolved(recovered, "diverged")


def test_another_datacenter_is_named_behind_a_tls_error(server, pki):
    member = server(config=tls(pki, pki.server))
    outsider = start_joining(server, member, "new", tls(pki, pki.server) | {"datacenter": "dc2"})
    outsider.wait_listening()
    wait_cause(outsider, "server_rejected", "the datacenters differ: it is for dc1")
    wait_cause(outsider, "cannot_reconnect", "settings datacenter and domain")
    assert "datacenter" in wait_problem(member, "server_rejected")["NextStep"]


def test_servers_with_other_node_ids_at_the_addresses_of_voters_are_named(cluster):
    survivor, *others = cluster(config=CONFIG)
    kill(*others)
    wait_cause(survivor, "voter_unhealthy", "connection refused")
    for number, node in enumerate(others):
        node.wipe()
        node.config["node_id"] = f"00000000-0000-4000-8000-00000000000{number + 1}"
    start(*others)
    for node in others:
        words = f"another node ID and without data answers at that address: {node.name}"
        wait_cause(survivor, "voter_unhealthy", words)
    assert "connection refused" not in survivor.output("status", status=1)


@pytest.mark.long
def test_a_duplicate_name_is_named_on_all_servers_after_the_newcomer_has_exited(cluster, server):
    servers = cluster(config={"autopilot": {"cleanup_dead_servers": False}})
    name, leader = servers.followers()[0].name, servers.leader()
    join = {"node_name": name, "bootstrap_expect": 0, "retry_join": [leader.server_address]}
    newcomer = server(start=False, config=join)
    newcomer.start(wait=False)
    assert newcomer.wait_exit() == 1
    for node in servers:
        assert newcomer.server_address in wait_cause(node, "duplicate_name", "has exited")
        assert not causes(node, "server_failed")
    leader.output("operator", "raft", "remove-peer", f"-address={newcomer.server_address}")
    wait_healthy(*servers)


def test_a_cluster_without_tokens_is_explained(server):
    node = server(start=False, config={"acl": {"enabled": True, "default_policy": "deny"}})
    node.start(wait=False)
    node.wait_logged("Rollcall is running")
    until("a leader", lambda: node.get("/v1/status/leader"))
    text = node.output("status", status=2, token="00000000-0000-4000-8000-000000000001")
    assert "acl bootstrap" in text and "data directory of another cluster" in text
