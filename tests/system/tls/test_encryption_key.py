"""The cluster encryption key: joining, rotation, permissions and the proof of possession."""

import re
import signal
import socket
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.harness import until
from tests.system.tls import peer_protocol as peer
from tests.system.tls.helpers import run
from tests.system.tls.membership import (
    assert_rejected,
    replace_last_server,
    rolling_restart,
    start_joining,
    wait_formed,
)

pytestmark = pytest.mark.ci

NO_KEY = "has no cluster encryption key"
SERVERS_KEY = "YmJiYmJiYmJiYmJiYmJiYg=="  # lets a server with an outdated encrypt key rejoin
TLS_HANDSHAKE_RECORD = b"\x16"


@pytest.fixture(scope="module")
def keys(binary):
    return [run(binary, "keygen").stdout.strip() for _ in range(2)]


def test_cluster_rejects_other_keys_and_rotates_its_own(server, cluster, keys):
    old, new = keys
    servers = cluster(config={"encrypt": old, "raft_snapshot_threshold": 64})
    wait_formed(servers)
    without_key = start_joining(server, servers[0], "without-key", {})
    other_key = start_joining(server, servers[0], "other-key", {"encrypt": new})
    assert_rejected(servers[0], without_key, NO_KEY)
    assert_rejected(servers[0], other_key, "cluster encryption keys differ")

    for flag, key in (("-install", new), ("-use", new), ("-remove", old)):
        servers[1].output("keyring", flag, key)
    listing = servers[1].output("keyring", "-list")
    assert listing.count(f"{new} [3/3]") == 2 and old not in listing
    servers[2].restart()
    wait_formed(servers)

    replacement = replace_last_server(server, servers, {"encrypt": new})
    for node in (*servers, replacement):
        assert not node.logged(old) and not node.logged(new)


def test_a_server_that_missed_a_rotation_gets_the_new_key(cluster, keys):
    old, new = keys
    servers = cluster(config={"encrypt": old, "encrypt_servers": SERVERS_KEY})
    wait_formed(servers)
    first, _, skipped = servers
    skipped.stop()
    for flag in ("-install", "-use"):
        until(flag, lambda flag=flag: first.cli("keyring", flag, new).returncode == 0)
    skipped.start()
    wait_formed(servers)
    skipped.wait_logged("Replaced this server's outdated keyring")
    assert f"{new} [3/3]" in first.output("keyring", "-list")


def test_keyring_error_explains_a_stalled_server(cluster, keys):
    servers = cluster(config={"encrypt": keys[0]})
    wait_formed(servers)
    leader = servers.leader()
    stalled = next(node for node in servers if node is not leader)
    stalled.signal(signal.SIGSTOP)
    with ThreadPoolExecutor(1) as pool:
        listing = pool.submit(leader.request, "GET", "/v1/operator/keyring")
        time.sleep(1.3)  # simulates a stall, which is at least 1 s long
        stalled.signal(signal.SIGCONT)
    reasons = "the server is stopping or has stalled|outcome unknown"  # the latter after a timeout
    assert re.search(f"{stalled.name}.dc1: ({reasons})", listing.result().text)


def test_adding_a_key_to_a_running_cluster(server, cluster, keys):
    """Follows "Add a key to a running cluster" in docs/guides/tls.md."""
    servers = cluster()
    wait_formed(servers)
    for verify in (False, True):
        rolling_restart(
            servers, encrypt=keys[0], encrypt_verify_incoming=verify, encrypt_verify_outgoing=verify
        )
    assert_rejected(servers[1], start_joining(server, servers[1], "without-key", {}), NO_KEY)


def test_keyring_commands_need_permissions(server, keys):
    old, new = keys
    node = server(acl=True, config={"encrypt": old})
    tokens = {access: node.create_token(f'keyring = "{access}"') for access in ("read", "write")}
    for args, access, missing in [
        (["-list"], None, "keyring:read"),
        (["-list"], "read", ""),
        (["-install", new], "read", "keyring:write"),
        (["-use", new], "read", "keyring:write"),
        (["-remove", old], "read", "keyring:write"),
        (["-install", new], "write", ""),
        (["-use", new], "write", ""),
        (["-remove", old], "write", ""),
    ]:
        result = node.cli("keyring", *args, token=tokens.get(access))
        errors, row = result.stderr.decode(), f"{args[0]} with {access}"
        assert (result.returncode != 0) == bool(missing), f"{row}: {errors}"
        assert missing in errors and old not in errors, row


@pytest.fixture(scope="module")
def node(module_server, keys):
    config = {"encrypt": keys[0], "raft_snapshot_threshold": 64}
    return module_server(name="lone", acl=True, config=config)


def relay_proof(node, appended=b""):
    """Relay a server's handshake back to its own port, and check that the relay gains nothing.

    appended is sent directly after the proof. Return the server's nonce and proof.
    """
    with socket.create_server(("127.0.0.1", 0)) as listener, ThreadPoolExecutor() as pool:
        listener.settimeout(30)
        join = pool.submit(node.cli, "join", f"127.0.0.1:{listener.getsockname()[1]}")
        with peer.Connection(listener.accept()[0]) as caller, peer.Connection.to(node) as callee:
            nonce = peer.nonce_of(caller.read()[1])
            challenge = callee.exchange(peer.hello(peer.STREAM, nonce))
            _, proof = caller.exchange(peer.frame(*challenge))

            kind, data = callee.exchange(peer.frame(peer.PROOF, proof) + appended)
            assert kind is None and data[:1] in (b"", TLS_HANDSHAKE_RECORD)
            callee.send(peer.hello(peer.STREAM))
            rest = callee.receive(1 << 20)
            assert peer.MAGIC not in rest and len(rest) < 4000, "more than a TLS handshake"

            welcome = peer.frame(peer.WELCOME, peer.hello(peer.PEER)[peer.HEADER_SIZE :])
            assert caller.exchange(welcome) == peer.CLOSED, "a plaintext WELCOME was accepted"
        listener.close()
        join.result()
    return nonce, proof


@pytest.fixture(scope="module")
def recorded(node):
    """The nonce and the proof of an earlier connection."""
    return relay_proof(node)


@pytest.mark.parametrize("pipelined", [False, True], ids=["alone", "with-request"])
def test_relayed_proof_gives_no_access(node, pipelined):
    relay_proof(node, peer.hello(peer.STREAM) if pipelined else b"")


@pytest.mark.parametrize("forgery", ["replayed", "reflected", "empty", "call-instead"])
def test_invalid_proof_is_rejected(node, recorded, forgery):
    nonce, old_proof = recorded
    with peer.Connection.to(node) as connection:
        _, challenge = connection.exchange(peer.hello(peer.PEER, nonce))
        reply, expected = {
            "replayed": (peer.frame(peer.PROOF, old_proof), peer.REFUSED),
            "reflected": (peer.frame(peer.PROOF, challenge[32:]), peer.REFUSED),
            "empty": (peer.frame(peer.PROOF, b""), peer.REFUSED),
            "call-instead": (peer.frame(peer.CALL, bytes(16)), None),
        }[forgery]
        kind, payload = connection.exchange(reply)
    assert kind == expected
    assert node.name.encode() not in payload


@pytest.mark.parametrize("kind", ["STATUS", "RAFT", "CALL", "PROOF"])
def test_frame_before_hello_closes_the_connection(node, kind):
    with peer.Connection.to(node) as connection:
        assert connection.exchange(peer.frame(getattr(peer, kind), bytes(16))) == peer.CLOSED
