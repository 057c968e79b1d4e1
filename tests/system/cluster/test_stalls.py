"""Work that waited in a stalled server is never carried out late.

A sleep in these tests is the length of the stall. A longer stall must give the same result.
"""

import contextlib
import http.client
import os
import select
import signal
import struct
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.harness import TIMEOUT_S, until
from tests.support.shims import compile_shim

pytestmark = pytest.mark.ci

TTL_S = 3
LEASE_S = 2 * TTL_S  # a session expires after twice its TTL
CONFIG = {"session_ttl_min": "1s"}
SHORT_HOLD = {**CONFIG, "performance": {"rpc_hold_timeout": "2s"}}


@pytest.fixture(scope="module")
def shim(tmp_path_factory):
    """The library of the chaos tests that can block a server's syncs."""
    return compile_shim("fault_shim", tmp_path_factory.mktemp("shim"))


def preload(node, shim):
    control = node.directory / "control"
    control.write_bytes(bytes(24))
    node.env = {
        "LD_PRELOAD": str(shim),
        "CHAOS_CONTROL": str(control),
        "ASAN_OPTIONS": os.environ.get("ASAN_OPTIONS", "") + ":verify_asan_link_order=0",
    }


@contextlib.contextmanager
def stalled_disk(node):
    """Block every sync of node. A write is in the log, waiting for its sync, on entry."""

    def last_index():
        return int(node.get("/v1/agent/self")["Stats"]["raft"]["last_log_index"])

    before = last_index()
    with open(node.env["CHAOS_CONTROL"], "r+b", buffering=0) as control:
        control.write(struct.pack("=qQQ", 0, 0, 1))
        try:
            with contextlib.closing(send(node, "/v1/kv/first", b"1")):
                until("a log entry", lambda: last_index() > before)
                yield
        finally:
            os.pwrite(control.fileno(), bytes(24), 0)


@contextlib.contextmanager
def stopped(node):
    node.signal(signal.SIGSTOP)
    try:
        yield
    finally:
        node.process.send_signal(signal.SIGCONT)


def send(node, path, body=b""):
    """Send a PUT without waiting for the response. Return the connection."""
    connection = http.client.HTTPConnection("127.0.0.1", node.http_port, timeout=TIMEOUT_S)
    connection.request("PUT", path, body)
    return connection


def status_of(connection):
    with contextlib.closing(connection):
        return connection.getresponse().status


def flush(node):
    """Wait until node has committed a write, and so has handled all earlier ones."""
    until("a write", lambda: node.request("PUT", "/v1/kv/flush", b"1").status == 200)


def lock(node, **session):
    session_id = node.put("/v1/session/create", {"NodeChecks": [], **session})["ID"]
    assert node.put(f"/v1/kv/lock?acquire={session_id}") is True
    return session_id


def holder(node):
    def read():
        response = node.request("GET", "/v1/kv/lock?consistent")
        return response.status == 200 and response.json()

    return until("a consistent read", read)[0].get("Session")


def register_ttl_check(node, ttl):
    node.put("/v1/agent/check/register", {"Name": "beat", "TTL": ttl, "Status": "passing"})
    node.put("/v1/agent/check/pass/beat")


def watch(node, path):
    """Start a blocking query for the current result of path. Return the connection."""
    headers = node.request("GET", path).headers
    content_hash = headers["X-Consul-ContentHash"]
    version = f"hash={content_hash}" if content_hash else f"index={headers['X-Consul-Index']}"
    connection = node.connect()
    connection.request("GET", f"{path}&{version}&wait=10m")
    return connection


def test_blocking_queries_end_throughout_each_outage(server):
    leader = server()
    join = {"bootstrap_expect": 0, "read_replica": True, "retry_join": [leader.server_address]}
    replica = server(config=SHORT_HOLD | join)
    replica.put("/v1/agent/service/register", {"Name": "web"})
    expected = {
        "/v1/kv/flush?": 500,
        "/v1/kv/flush?consistent": 500,
        "/v1/kv/flush?stale": 200,
        "/v1/agent/service/web?": 200,
        "/v1/event/list?": 200,
    }
    for _ in range(2):
        flush(replica)
        queries = {path: watch(replica, path) for path in expected}
        assert not select.select([query.sock for query in queries.values()], [], [], 1.5)[0]
        with stopped(leader):
            assert {path: status_of(query) for path, query in queries.items()} == expected
            assert status_of(watch(replica, "/v1/kv/flush?stale")) == 200


def test_blocking_query_ends_at_a_follower_with_a_stalled_disk(cluster, shim):
    nodes = cluster(start=False, config=SHORT_HOLD)
    for node in nodes:
        preload(node, shim)
    nodes.start()
    follower = nodes.followers()[0]
    query = watch(follower, "/v1/kv/missing?stale")
    with stalled_disk(follower):
        assert status_of(query) == 404


def test_renewed_session_survives_recovery_of_former_leaders_disk(cluster, shim):
    nodes = cluster(start=False, config=CONFIG)
    for node in nodes:
        preload(node, shim)
    nodes.start()
    leader, followers = nodes.leader(), nodes.followers()
    session = lock(followers[0], TTL=f"{TTL_S}s")

    def renew_for(seconds):
        deadline = time.monotonic() + seconds
        while time.monotonic() < deadline:
            assert followers[0].request("PUT", f"/v1/session/renew/{session}").status != 404
            time.sleep(0.2)  # the renewal interval

    with stalled_disk(leader):
        nodes.leader(among=followers)
        renew_for(LEASE_S + 1)
    with ThreadPoolExecutor(1) as pool:
        flushed = pool.submit(flush, leader)
        while not flushed.done():
            renew_for(0.1)
        flushed.result()
    assert holder(followers[0]) == session


def test_leader_is_replaced_if_its_disk_stalls_during_a_membership_change(cluster, server, shim):
    nodes = cluster(start=False)
    for node in nodes:
        preload(node, shim)
    nodes.start()
    leader, followers = nodes.leader(), nodes.followers()
    joiner = server(config={"bootstrap_expect": 0, "retry_join": [leader.server_address]})
    joiner.kill()
    leader.wait_logged("Server state changed", joiner.name, "state=failed")
    flush(leader)
    with open(leader.env["CHAOS_CONTROL"], "r+b", buffering=0) as control:
        control.write(struct.pack("=qQQ", 0, 0, 1))
        with contextlib.closing(send(leader, f"/v1/agent/force-leave/{joiner.name}")):
            flush(nodes.leader(among=followers))
        os.pwrite(control.fileno(), bytes(24), 0)
    flush(leader)


def test_queued_work_is_dropped_during_a_disk_stall(server, shim):
    node = server(start=False, config=SHORT_HOLD)
    preload(node, shim)
    node.start()
    register_ttl_check(node, "1h")
    session = lock(node, NodeChecks=["beat"])

    def reported(status):
        return node.get("/v1/agent/checks")["beat"]["Status"] == status

    with stalled_disk(node):
        failure = send(node, "/v1/agent/check/fail/beat")
        until("the failure to be reported", lambda: reported("critical"))
        recovery = send(node, "/v1/agent/check/pass/beat")
        until("the recovery to be reported", lambda: reported("passing"))
        assert node.request("PUT", "/v1/kv/late", b"1").status == 500
        assert status_of(failure) == 500
        recovery.close()
    flush(node)
    assert node.request("GET", "/v1/kv/late").status == 404
    assert holder(node) == session, "the outdated critical status invalidated the session"


def test_sigstop_expires_nothing_and_drops_unread_writes(server):
    node = server(config=SHORT_HOLD)
    register_ttl_check(node, f"{LEASE_S}s")
    session = lock(node, TTL=f"{TTL_S}s", NodeChecks=["beat"])
    with stopped(node):
        write = send(node, "/v1/kv/late", b"1")
        report = send(node, "/v1/agent/check/fail/beat")
        time.sleep(LEASE_S + 0.5)  # the stall outlasts the lease
    assert (status_of(write), status_of(report)) == (500, 500)
    node.put("/v1/kv/fresh", b"1")
    node.put(f"/v1/session/renew/{session}")
    assert node.request("GET", "/v1/kv/late").status == 404
    assert holder(node) == session


@pytest.mark.long
def test_session_survives_sigstop_and_then_expires(server):
    node = server(config=CONFIG)
    session = lock(node, TTL=f"{TTL_S}s")
    with stopped(node):
        time.sleep(LEASE_S + 0.5)  # the stall outlasts the lease
    flush(node)
    assert holder(node) == session
    until("the session to expire", lambda: holder(node) is None)


@pytest.mark.long
def test_forwarded_write_that_failed_is_not_applied_by_a_resumed_leader(server):
    leader = server()  # the only voter, so it still leads after the stall
    join = [f"127.0.0.1:{leader.server_port}"]
    replica = server(config={"bootstrap_expect": 0, "read_replica": True, "retry_join": join})
    flush(replica)
    with stopped(leader):
        assert replica.request("PUT", "/v1/kv/late", b"1").status == 500
    flush(replica)
    assert replica.request("GET", "/v1/kv/late?consistent").status == 404
