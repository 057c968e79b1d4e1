"""Lookups of another datacenter while servers are restarted or replaced."""

import contextlib
import signal
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.harness import client_options, until
from tests.system.client_agents.light_agents import metric
from tests.system.datacenters.federation import (
    KEY,
    UNKNOWN,
    UNREACHABLE,
    lookup,
    register,
    settings,
    wait_federated,
    wait_saved,
    wait_unreachable,
)
from tests.system.status.problems import problems

pytestmark = pytest.mark.long

WEB = "web.service.dc2.consul"
FOUND = ("NOERROR", ["10.2.0.1"])
SERVFAIL = ("SERVFAIL", [])
NOT_READY = ("REFUSED", [])
NXDOMAIN = ("NXDOMAIN", [])


def wait_for(what, condition):
    return until(what, condition, interval_s=0.005)


def replace(node):
    """Return as soon as the new server responds. It may drop earlier UDP queries."""
    node.kill()
    node.wipe()
    node.start(wait=False)
    node.wait_listening()
    node.request("GET", "/v1/status/leader")


def test_a_replaced_server_does_not_deny_another_datacenter(cluster, server):
    first = cluster(config=settings("dc1"))
    second = server(config=settings("dc2", first[0]))
    node = first.followers()[0]
    agent = server(**client_options(node))
    wait_federated(*first, second)
    register(second, "web", "10.2.0.1")
    query = {"Name": "web", "Service": {"Service": "web", "Failover": {"NearestN": 1}}}
    node.call("POST", "/v1/query", query)
    replace(node)

    def is_found():
        results = [lookup(node, WEB), lookup(agent, WEB), lookup(node, "web.query.consul")]
        assert all(result in (FOUND, SERVFAIL, NOT_READY) for result in results), results
        assert node.request("GET", "/v1/status/leader?dc=dc2").text != UNKNOWN
        return results == [FOUND] * 3

    wait_for("the instance", is_found)
    until("NXDOMAIN", lambda: lookup(node, "web.service.dc9.consul") == NXDOMAIN)


def test_a_replaced_server_learns_of_a_datacenter_that_is_down(cluster, server):
    first = cluster(config=settings("dc1"))
    second = server(config=settings("dc2", first[0]))
    wait_federated(*first, second)
    for each in first:
        wait_saved(each, second)
    second.kill()
    node = first.followers()[0]
    replace(node)
    until("dc2", lambda: node.get("/v1/catalog/datacenters") == ["dc1", "dc2"])
    wait_unreachable(node, "dc2")
    assert lookup(node, WEB) in (SERVFAIL, NOT_READY)


def test_a_cluster_without_federation_denies_other_datacenters(cluster):
    for each in cluster(config=settings("dc1")):
        until("NXDOMAIN", lambda each=each: lookup(each, WEB) == NXDOMAIN, timeout_s=5)
        assert each.request("GET", "/v1/kv/a?dc=dc2").text == UNKNOWN
        assert "agent.wan" not in each.log()


def test_a_rejected_request_for_the_datacenters_raises_no_condition(cluster):
    servers = cluster(config=settings("dc1", encrypt=KEY))
    node, other = servers.followers()
    node.config["encrypt_servers"] = "Y2NjY2NjY2NjY2NjY2NjYw=="
    node.restart()  # as the first step of a rolling change
    other.wait_logged("WAN connection rejected")
    until("the time limit", lambda: lookup(node, WEB) == NXDOMAIN)
    assert "agent_rejected" not in [each["Condition"] for each in problems(other)]
    assert metric(other, "rejected_total") == 0


def test_servers_without_a_wan_port_do_not_delay_nxdomain(cluster):
    servers = cluster(config=settings("dc1", ports={"serf_wan": -1}))
    node, other = servers.followers()
    del node.config["ports"]["serf_wan"]
    node.restart()
    until("NXDOMAIN", lambda: lookup(node, WEB) == NXDOMAIN, timeout_s=5)
    other.wait_logged("WAN connection rejected", "ports.serf_wan")
    assert not other.logged("upgrade the servers")


def test_a_replaced_server_logs_a_local_server_that_failed_before_it_was_federated(cluster, server):
    first = cluster(config=settings("dc1"))
    node, closed = first.followers()
    informed = first.leader()
    closed.config["ports"]["serf_wan"] = -1
    closed.restart()
    second = server(config=settings("dc2", informed))
    until("the saved list", (informed.data_dir / "wan-servers.bin").exists)
    wait_saved(informed, second)
    second.kill()  # otherwise it could announce itself before the first failure
    node.kill()
    node.wipe()
    node.log_path.write_text("")
    node.start()
    node.wait_logged("A server is unreachable", f"server={closed.name}.dc1", timeout_s=10)


def test_a_single_server_denies_other_datacenters_at_once(server):
    node = server(start=False, config=settings("dc1"))
    node.start(wait=False)
    node.wait_listening()
    assert node.request("GET", "/v1/kv/a?dc=dc2").text == UNKNOWN
    node.wait_ready()
    assert lookup(node, WEB) == NXDOMAIN


def test_a_join_address_that_does_not_respond_delays_nxdomain_for_a_limited_time(server):
    second = server(config=settings("dc2"))
    second.signal(signal.SIGSTOP)
    node = server(config=settings("dc1", second))
    query = {"Name": "web", "Service": {"Service": "web", "Failover": {"NearestN": 1}}}
    node.call("POST", "/v1/query", query)
    assert lookup(node, WEB) == lookup(node, "web.query.consul") == SERVFAIL
    assert lookup(node, "web.service.consul") == NXDOMAIN
    assert node.request("GET", "/v1/kv/a?dc=dc2").text.startswith(UNREACHABLE)
    body = {"Datacenter": "dc2", "Node": "a", "Address": "10.2.0.1"}
    assert node.request("PUT", "/v1/catalog/register", body).text.startswith(UNREACHABLE)
    until("NXDOMAIN", lambda: lookup(node, WEB) == NXDOMAIN)
    second.signal(signal.SIGCONT)


def test_lookups_survive_a_fast_rolling_restart(cluster, server):
    first = server(config=settings("dc1"))
    second = cluster(config=settings("dc2", first))
    wait_federated(first, *second)
    register(second[0], "web", "10.2.0.1")
    for each in second:
        wait_saved(each, first)
        until("the instance", lambda each=each: lookup(each, WEB) == FOUND)

    def is_settled(node):
        assert first.get("/v1/health/service/web?dc=dc2&stale")
        assert lookup(first, WEB) == FOUND
        return node.request("GET", "/v1/status/settled").status == 200

    for each in [*second] * 4:
        each.stop()
        assert lookup(first, WEB) == FOUND
        each.start(wait=False)
        each.wait_listening()
        wait_for("a settled cluster", lambda each=each: is_settled(each))
    assert not first.logged("A datacenter is unreachable")


@contextlib.contextmanager
def continuous_lookups(nodes, phases):
    """Look up the other datacenter at each node. Yield the list of the lookups that failed or took
    a second. phases[node] counts the beginnings and ends of its restarts, which are exempt."""
    failures = []
    done = threading.Event()

    def by_http(node, datacenter):
        response = node.request("GET", f"/v1/health/service/web?dc={datacenter}")
        return response.status == 200 and "10.2.0.1" in response.text or response.text

    def by_dns(node, datacenter):
        result = lookup(node, f"web.service.{datacenter}.consul", timeout_s=1)
        return result == FOUND or result

    def repeat(node, read):
        datacenter = "dc2" if node.config["datacenter"] == "dc1" else "dc1"
        while not done.wait(0.005):
            phase = phases[node]
            if phase % 2:
                continue
            started = time.monotonic()
            try:
                result = read(node, datacenter)
            except Exception as error:
                result = repr(error)
            took_s = time.monotonic() - started
            if (result is not True or took_s >= 1) and phases[node] == phase:
                failures.append(f"{read.__name__} at {node.name}: {took_s:.2f} s, {result}")

    threads = [
        threading.Thread(target=repeat, args=(node, read))
        for node in nodes
        for read in (by_http, by_dns)
    ]
    for thread in threads:
        thread.start()
    try:
        yield failures
    finally:
        done.set()
        for thread in threads:
            thread.join()


def test_planned_restarts_fail_no_lookup_at_other_nodes(cluster, server):
    first = cluster(config=settings("dc1"))
    second = cluster(config=settings("dc2", first[0]))
    wait_federated(*first, *second)
    nodes = [*first, *second]
    for servers, other in ((first, second), (second, first)):
        register(servers[0], "web", "10.2.0.1")
        config = {"datacenter": servers[0].config["datacenter"]}
        nodes += [server(**client_options(each, config)) for each in servers[:2]]
        for each in servers:
            wait_saved(each, other[0])
    for each in nodes:
        for name in (WEB, "web.service.dc1.consul"):
            until("the instance", lambda each=each, name=name: lookup(each, name) == FOUND)
    phases = dict.fromkeys(nodes, 0)
    with continuous_lookups(nodes, phases) as failures:
        for planned in [*first] * 4 + [None] * 12:
            each = planned or first.leader()
            phases[each] += 1
            each.stop()
            each.start(wait=False)
            each.wait_listening()
            wait_for(
                "a settled cluster",
                lambda each=each: each.request("GET", "/v1/status/settled").status == 200,
            )
            phases[each] += 1
    assert not failures, "\n".join(failures)


def test_a_single_read_is_repeated_as_soon_as_its_server_has_closed(cluster, server):
    first = cluster(config=settings("dc1"))
    second = server(config=settings("dc2", first[0]))
    register(first[0], "web", "10.2.0.1")
    path = "/v1/health/service/web?dc=dc1&stale"
    with ThreadPoolExecutor() as pool:
        for _ in range(8):
            wait_federated(*first, second)
            leader = first.leader()
            until("the instance", lambda: second.get(path))
            leader.signal(signal.SIGSTOP)
            read = pool.submit(second.request, "GET", path)
            time.sleep(0.05)  # The read must reach the server, which cannot be observed.
            leader.kill()
            assert read.result(timeout=0.5).status == 200
            leader.start()
