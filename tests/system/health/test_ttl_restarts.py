"""Restarts and moves neither keep a silent TTL check passing, nor fail a live one.

A silent check is interrupted more often than its TTL until it expires. For a live check, the tests
compare only lower limits of times, which a busy machine cannot violate.
"""

import time

import pytest

from tests.support.availability import wait_healthy
from tests.support.harness import until
from tests.system.client_agents.registrations import pretend_downtime

pytestmark = pytest.mark.ci

TTL_S = 6
UPTIME_S = 2.5  # between two interruptions
ADDRESS = "127.0.8.1"
CHECKS = "node", "service:bound", "service:owned", "file"


@pytest.fixture(params=["server", "client agent"])
def node(request, server, client_agent):
    """A node with passing TTL checks of every kind."""
    check = {"TTL": f"{TTL_S}s"}
    config = {"leave_on_terminate": False, "check": {"name": "file", **check}}
    is_server = request.param == "server"
    started = server(config=config) if is_server else client_agent(server(), config=config)
    started.put("/v1/agent/check/register", {"Name": "node", **check})
    for name, address in ("bound", ""), ("owned", ADDRESS):
        service = {"Name": name, "Address": address, "Check": check}
        started.put("/v1/agent/service/register", service)
    until("the check of the file", lambda: "file" in started.get("/v1/agent/checks"))
    send_heartbeats(started)
    return started


def send_heartbeats(node):
    for check in CHECKS:
        node.put(f"/v1/agent/check/pass/{check}")


def expired(node):
    found = node.get("/v1/agent/checks")
    return [check for check in CHECKS if found[check]["Status"] == "critical"]


@pytest.mark.parametrize("end", ["stop", "kill"])
def test_silent_checks_expire_despite_restarts(node, end):
    def expired_after_a_restart():
        getattr(node, end)()
        node.start()
        time.sleep(UPTIME_S)  # a part of the TTL passes
        return len(expired(node)) == len(CHECKS)

    until("the expiry", expired_after_a_restart, timeout_s=120)


def test_first_restart_after_a_heartbeat_grants_a_whole_ttl(node):
    node.restart()
    time.sleep(TTL_S - 2)  # the node saves a short remaining time
    earliest_expiry = time.monotonic() + TTL_S
    send_heartbeats(node)
    time.sleep(1)  # a part of the TTL passes
    node.stop()
    if time.monotonic() < earliest_expiry:  # an expired check stays critical
        earliest_expiry = time.monotonic() + TTL_S
    if not node.config["server"]:
        pretend_downtime(node, -30)
    node.start()
    until("an expiry", lambda: expired(node))
    assert time.monotonic() >= earliest_expiry


def test_heartbeats_cause_no_writes_after_a_restart(server):
    node = server()
    node.put("/v1/agent/check/register", {"Name": "job", "TTL": "1h", "Status": "passing"})
    node.restart()
    time.sleep(UPTIME_S)  # the server saves the remaining time

    def log_index():
        return int(node.get("/v1/agent/self")["Stats"]["raft"]["last_log_index"])

    def heartbeats_leave_the_log_unchanged():
        before = log_index()
        for _ in range(20):
            node.put("/v1/agent/check/pass/job")
        return log_index() == before

    until("heartbeats without a write", heartbeats_leave_the_log_unchanged)


@pytest.mark.long
def test_silent_check_expires_despite_moves(cluster):
    servers = cluster()
    check = {"TTL": "20s", "Status": "passing"}
    service = {"Name": "web", "Address": ADDRESS, "Check": check}
    servers[0].put("/v1/agent/service/register", service)

    def stored(reader):
        (found,) = reader.get("/v1/health/checks/web")
        return found

    def expired_after_a_move():
        owner = next(each for each in servers if each.name == stored(servers[0])["Node"])
        other = next(each for each in servers if each is not owner)
        owner.kill()
        until("the move", lambda: stored(other)["Node"] != owner.name)
        owner.start()
        wait_healthy(servers)
        time.sleep(UPTIME_S)  # a part of the TTL passes
        return stored(other)["Status"] == "critical"

    until("the expiry", expired_after_a_move, timeout_s=300)
