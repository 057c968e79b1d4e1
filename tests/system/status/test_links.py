"""The cluster is settled only while any server could reconnect after a restart."""

import shutil
import subprocess

import pytest

from tests.support.pki import Pki
from tests.system.status.problems import is_settled, problems, wait_healthy, wait_problem
from tests.system.status.rotation import install, trust, use_tls_files, wait_verified

pytestmark = pytest.mark.ci

KEY = "YWFhYWFhYWFhYWFhYWFhYQ=="


def closed_connections(servers):
    """Count the lines. At the start, two servers can open a second connection and close one."""
    return [len(node.logged("Connection to a server closed")) for node in servers]


def start_with_tls(cluster, pki):
    servers = cluster(start=False, config={"encrypt": KEY})
    use_tls_files(servers, pki)
    servers.start()
    wait_verified(servers[0])
    return servers


@pytest.fixture
def pkis(release_binary, tmp_path):
    return [Pki(release_binary, tmp_path / name) for name in ("old", "new")]


def test_a_server_that_misses_the_new_ca_prevents_a_restart_at_once(cluster, pkis):
    old, new = pkis
    servers = start_with_tls(cluster, old)
    closed = closed_connections(servers)
    leader, (renewed, missed) = servers.leader(), servers.followers()
    for node in (leader, renewed):
        trust(node, old, new)
    install(renewed, new)
    leader.output("ready", "-settled", status=1)  # no server has had time to load its files
    problem = wait_problem(leader, "cannot_reconnect", Node=missed.name, Subject=renewed.name)
    assert "unknown authority" in problem["Cause"]
    assert not is_settled(leader)

    trust(missed, old, new)
    wait_healthy(*servers)
    assert closed_connections(servers) == closed


def test_a_ca_rotation_by_the_manual_raises_no_problem(cluster, pkis):
    old, new = pkis
    servers = start_with_tls(cluster, old)
    closed = closed_connections(servers)
    steps = [lambda n: trust(n, old, new), lambda n: install(n, new), lambda n: trust(n, new)]
    for step in steps:
        for node in servers:
            step(node)
        wait_verified(servers[0])
        assert all(problems(node) == [] for node in servers)
    for node in servers:
        assert len(node.logged("Reloaded certificates", "internal_rpc")) == len(steps)
        assert not node.logged("Problem found") and not node.logged("Peer connection rejected")
    assert closed_connections(servers) == closed


@pytest.mark.skipif(shutil.which("nft") is None, reason="needs nft")
def test_a_firewall_between_followers_prevents_a_restart(network):
    servers = network.cluster()
    leader, (closed, other) = servers.leader(), servers.followers()
    wait_verified(leader)
    rule = f"ip saddr {other.host} tcp dport {closed.server_port} tcp flags == syn reject"
    chain = "chain input { type filter hook input priority 0; " + rule + "; }"
    nft = [*network.inside(closed), "nft"]
    subprocess.run([*nft, "table ip test { " + chain + "; }"], check=True)
    leader.output("ready", "-settled", status=1)  # the open connections still work
    wait_problem(leader, "link_failed", Node=other.name, Subject=closed.name, UnsafeToRestart=True)

    other.restart()
    other.wait_logged("condition=link_failed")
    leader.output("ready", "-settled", status=1)
    subprocess.run([*nft, "delete table ip test"], check=True)
    wait_healthy(*servers)
    wait_verified(leader)


def test_the_repeated_handshake_does_not_disturb_the_last_release(cluster, binary, previous_binary):
    servers = cluster(binary=previous_binary, config={"encrypt": KEY})
    upgraded = servers.followers()[0]
    upgraded.binary = str(binary)
    upgraded.restart()
    wait_verified(upgraded)
    closed = closed_connections(servers)
    wait_verified(upgraded)
    assert closed_connections(servers) == closed
    assert not any(node.logged("Peer connection rejected") for node in servers)
