"""Every registration restarts the timers of its checks, even if it changes nothing.

The tests compare only lower limits of times, which a busy machine cannot violate.
"""

import itertools
import time

import pytest

from tests.support.harness import until
from tests.support.ports import free_ports

pytestmark = pytest.mark.ci

CONFIG = {"check_deregister_interval_min": "200ms"}
TIMER_S = 4
TIMER = {"DeregisterCriticalServiceAfter": f"{TIMER_S}s"}


def refused_check(**fields):
    (port,) = free_ports(1)
    return {"TCP": f"127.0.0.1:{port}", "Interval": "1s", **fields}


def register(node, instance, check=None):
    service = {"Name": "web", "ID": instance, "Address": "127.0.8.1", "Check": check}
    node.put("/v1/agent/service/register", service)


def statuses(node):
    return {check["ServiceID"]: check["Status"] for check in node.get("/v1/health/checks/web")}


def assert_whole_timers(node, repeat):
    """Call repeat() late in the timers. Each instance must then keep its status for a timer."""
    time.sleep(TIMER_S - 1.5)  # most of the timer passes
    before, began = statuses(node), time.monotonic()
    repeat()
    waiting = set(before)

    def all_expired():
        now = statuses(node)
        expired = {instance for instance in waiting if now.get(instance) != before[instance]}
        assert not expired or time.monotonic() - began >= TIMER_S, expired
        waiting.difference_update(expired)
        return not waiting

    until("the timers to expire", all_expired)


@pytest.fixture(params=["server", "another server", "client agent"])
def path(request, server, cluster, client_agent):
    """The nodes that receive the first and the second registration."""
    if request.param == "another server":
        return cluster(config=CONFIG).followers()
    if request.param == "client agent":
        node = client_agent(server(), config=CONFIG)
    else:
        node = server(config=CONFIG)
    return node, node


def test_timers_restart(path):
    first, second = path
    checks = {
        "probe": refused_check(**TIMER),
        "expired": {"TTL": "100ms", **TIMER},
        "alias": {"AliasService": "missing", **TIMER},
    }

    def register_all(node):
        for name, check in checks.items():
            register(node, name, check)
            separate = {"Name": name, "ServiceID": f"separate-{name}", **check}
            if node.request("PUT", "/v1/agent/check/register", separate).status != 200:
                register(first, f"separate-{name}")
                node.put("/v1/agent/check/register", separate)

    register_all(first)
    assert_whole_timers(first, lambda: register_all(second))


def test_ttl_restarts(path):
    first, second = path
    check = {"TTL": f"{TIMER_S}s", "Status": "passing"}
    earliest_expiry = time.monotonic() + TIMER_S
    register(first, "web", check)
    time.sleep(1)  # a part of the TTL passes
    began = time.monotonic()
    register(second, "web", check)
    if time.monotonic() < earliest_expiry:  # an expired check stays critical
        earliest_expiry = began + TIMER_S
    until("the expiry", lambda: statuses(first)["web"] == "critical")
    assert time.monotonic() >= earliest_expiry


def test_timer_of_an_external_check_restarts(server):
    node = server(config=CONFIG)
    body = {
        "Node": "external",
        "Address": "127.0.0.1",
        "NodeMeta": {"external-node": "true", "external-probe": "true"},
        "Service": {"Service": "web"},
        "Check": {"Name": "tcp", "ServiceID": "web", "Definition": refused_check(**TIMER)},
    }
    node.put("/v1/catalog/register", body)
    assert_whole_timers(node, lambda: node.put("/v1/catalog/register", body))


def test_restarted_server_counts_from_the_registration(server):
    node = server(config=CONFIG)
    check = refused_check(**TIMER)
    register(node, "web", check)
    time.sleep(1)  # the first probe starts the timer

    def register_and_restart():
        register(node, "web", check)
        node.restart()

    assert_whole_timers(node, register_and_restart)


def test_unchanged_registration_keeps_the_index(server):
    node = server()
    indexes = set()
    for _ in range(2):
        register(node, "web", {"TTL": "1h", **TIMER})
        indexes.add(node.request("GET", "/v1/health/service/web").headers["X-Consul-Index"])
    assert len(indexes) == 1


@pytest.mark.parametrize("path", ["server", "client agent"], indirect=True)
def test_reload_restarts_only_deregistration_timers(path):
    node, _ = path
    ttl = {"ttl": "1s", "status": "passing"}
    node.config["services"] = [
        {"name": "web", "check": refused_check(**TIMER)},
        {"name": "dead", "checks": [ttl, refused_check(DeregisterCriticalServiceAfter="1h")]},
    ]
    node.config["checks"] = [{"name": "separate", "service_id": "dead", **ttl}]

    def expired_despite_a_reload():
        node.reload()
        return [check["Status"] for check in node.get("/v1/health/checks/dead")] == ["critical"] * 3

    until("the TTLs to expire", expired_despite_a_reload)
    assert_whole_timers(node, node.reload)


@pytest.mark.parametrize("step", [0, 1], ids=["unchanged", "changed"])
def test_frequent_registrations_hide_no_failure(server, step):
    node = server()
    check = refused_check(Status="passing", FailuresBeforeCritical=3)
    timeouts = itertools.count(1000, step)

    def critical_after_a_registration():
        register(node, "web", {**check, "Timeout": f"{next(timeouts)}ms"})
        return statuses(node)["web"] == "critical"

    until("the third failure", critical_after_a_registration, interval_s=0.5)
