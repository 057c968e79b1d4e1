"""Servers without data do not bootstrap a cluster while a join address refuses them."""

import base64
import os

import pytest

from tests.support.harness import Cluster, until
from tests.support.pki import Pki

pytestmark = pytest.mark.ci

WAITING = "No cluster leader, writes are unavailable"


def key():
    return {"encrypt": base64.b64encode(os.urandom(32)).decode()}


def certificates(binary, folder):
    pki = Pki(binary, folder)
    rules = {"verify_incoming": True, "verify_outgoing": True}
    return {"tls": {"internal_rpc": pki.stanza(pki.issue("-server"), **rules)}}


def start_pair(server, existing, **options):
    """Start two servers that expect each other, and also join an existing server."""
    pair = Cluster(server(start=False, **options) for _ in range(2))
    addresses = [node.server_address for node in (*pair, existing)]
    for node in pair:
        node.config.update(bootstrap_expect=2, retry_join=addresses)
        node.start(wait=False)
    return pair


@pytest.mark.long
@pytest.mark.parametrize("cause", ["other-key", "no-key", "other-ca", "no-tls", "only-tls"])
def test_refused_servers_wait_even_while_the_cluster_is_down(server, binary, tmp_path, cause):
    tls, other_tls = (certificates(binary, tmp_path / name) for name in ("ca", "other"))
    current, outdated = {
        "other-key": (key(), key()),
        "no-key": (key(), {}),
        "other-ca": (tls, other_tls),
        "no-tls": (tls, {}),
        "only-tls": ({}, tls),
    }[cause]
    existing = server(config=current)
    pair = start_pair(server, existing, config=outdated)
    for node in pair:
        node.wait_logged("Cannot connect to a server", existing.server_address)
    existing.kill()
    for node in pair:
        node.wait_logged(WAITING, f"{existing.server_address} to accept this server", timeout_s=30)
        assert not node.logged("ootstrapping")


def test_bootstrap_continues_when_the_address_accepts_the_servers(server):
    shared = key()
    mistaken = server(start=False, config={"bootstrap_expect": None, **key()})
    mistaken.start(wait=False)
    mistaken.wait_listening()
    pair = start_pair(server, mistaken, config=shared)
    for node in pair:
        node.wait_logged("Peer connection rejected")
        until("both servers", lambda node=node: len(node.get("/v1/agent/members")) == 2)
    mistaken.stop()
    assert not any(node.logged("ootstrapping") for node in pair)
    mistaken.wipe()
    mistaken.config |= shared
    mistaken.start()


def test_server_of_another_datacenter_does_not_prevent_the_bootstrap(server):
    start_pair(server, server(config={"datacenter": "other"}))[0].wait_ready()
