"""Forwarded requests share connections, and no request holds up another."""

import contextlib
import os
import random
import signal
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.firewall import connections
from tests.support.gauges import blocked_queries
from tests.support.harness import client_options, until
from tests.support.slow_link import SlowLink
from tests.system.client_agents.watches import Requests, assert_woken, watch_paths, write_keys
from tests.system.datacenters.federation import KEY, settings, wait_federated

COMMON = {"encrypt": KEY, "serving_threads": 1, "performance": {"rpc_hold_timeout": "60s"}}


@pytest.fixture(scope="module")
def leader(module_server):
    return module_server(acl=True, config=COMMON)


@pytest.fixture(scope="module")
def agent(module_server, leader):
    config = {**COMMON, "acl": {"tokens": {"agent": leader.token}}}
    return module_server(**client_options(leader, config, acl=True))


def connections_to(node):
    command = ["ss", "-Htn", "state", "established", "dst", node.server_address]
    return len(subprocess.check_output(command).splitlines())


def wait_blocked(node, count):
    until(f"{count} blocking queries", lambda: blocked_queries(node) == count)


def test_watches_share_one_connection(leader, agent):
    with Requests(agent, watch_paths(leader, 600)) as watches:
        wait_blocked(leader, len(watches))
        session = agent.put("/v1/session/create", {"TTL": "1h"})["ID"]
        assert agent.put(f"/v1/session/renew/{session}")
        until("one connection each for control, reads, writes", lambda: connections_to(leader) == 3)
        assert_woken(agent, watches)


@pytest.mark.parametrize("path", ["/v1/kv/a", "/v1/x/routes", "/v1/kv/%C3%A4%20?x=%0A", "/v1/none"])
def test_header_names_keep_their_spelling(leader, agent, path):
    direct, forwarded = (node.request("GET", path) for node in (leader, agent))
    assert (forwarded.status, forwarded.body) == (direct.status, direct.body)
    assert sorted(forwarded.headers.keys()) == sorted(direct.headers.keys())


@pytest.mark.parametrize("size", [0, 1, 8192, 8193, 400_000])
def test_concurrent_writes_and_reads_keep_their_bodies(agent, size):
    def write_and_read(number, value):
        assert agent.put(f"/v1/kv/sized/{number}", value) is True
        return agent.request("GET", f"/v1/kv/sized/{number}?raw").body == value

    with ThreadPoolExecutor(8) as pool:
        assert all(pool.map(write_and_read, range(8), [random.randbytes(size) for _ in range(8)]))


@pytest.mark.ci
def test_a_caller_that_does_not_read_delays_no_other(leader, agent):
    for number in range(40):
        leader.put(f"/v1/kv/large/{number}", random.randbytes(400_000))
    with contextlib.closing(agent.connect()) as slow:
        slow.request("GET", "/v1/kv/large/?recurse", headers={"X-Consul-Token": agent.token})
        paused = slow.getresponse()
        expected = agent.request("GET", "/v1/kv/large/?recurse").body
        assert len(expected) > 20_000_000 and paused.read() == expected


@pytest.mark.ci
def test_queries_end_with_their_callers(leader, agent):
    """There are more cancellations than a server allows an ordinary HTTP/2 client."""
    paths = watch_paths(leader, 900)
    with contextlib.closing(agent.connect()) as feed:
        feed.request("GET", "/v1/x/feed?key=fed/", headers={"X-Consul-Token": agent.token})
        lines = feed.getresponse()
        for _ in range(8):
            with Requests(agent, paths):
                agent.get("/v1/kv/watched/0")
        with Requests(agent, paths[:7]):
            wait_blocked(leader, 7)
        leader.put("/v1/kv/fed/a", "x")
        assert any(b"fed/a" in line for line in lines)


@pytest.mark.long
def test_late_responses_of_canceled_queries_keep_the_tunnel(server, client_agent):
    """From version 1.67, nghttp2 closes a connection with many such frames by default."""
    limits = {"limits": {"http_max_conns_per_client": 5000}}
    node = server(config={**COMMON, "advertise_addr": "127.0.0.2"})
    with SlowLink(node) as link:
        agent = client_agent(node, config={**COMMON, **limits, "retry_join": [link.address]})
        with Requests(agent, watch_paths(node, 2500)) as watches:
            wait_blocked(node, len(watches))
            before = connections(agent.process, node.server_port).keys()
            link.bytes_per_s["download"] = 2000
            write_keys(node, len(watches), flags=2)
            wait_blocked(node, 0)
        agent.get("/v1/agent/self")  # by now, the agent has canceled the queries
        link.bytes_per_s.clear()
        assert agent.get("/v1/kv/watched/0")
        assert connections(agent.process, node.server_port).keys() == before


@pytest.mark.ci
def test_watches_survive_a_crash_of_the_server(leader, agent):
    with Requests(agent, watch_paths(leader, 600)) as watches:
        wait_blocked(leader, len(watches))
        leader.kill()
        leader.start()
        assert_woken(leader, watches)


@pytest.mark.ci
def test_watches_of_another_datacenter_share_one_connection(server, client_agent):
    remote = server(config=settings("dc2", **COMMON))
    local = server(config=settings("dc1", remote, **COMMON))
    wait_federated(local, remote)
    host = client_agent(local, config=COMMON)
    with Requests(host, watch_paths(remote, 600, "&dc=dc2")) as watches:
        wait_blocked(remote, len(watches))
        until("three connections", lambda: connections_to(remote) == 3)
        assert_woken(remote, watches)


@pytest.mark.long
def test_a_resumed_server_applies_no_write_that_has_already_failed(server, client_agent):
    """Later writes must not make the first one look recent."""
    node = server()
    host = client_agent(node)
    host.put("/v1/kv/first", "old")
    node.signal(signal.SIGSTOP)
    os.waitid(os.P_PID, node.process.pid, os.WSTOPPED)  # until then, a thread can accept the write
    with ThreadPoolExecutor(100) as pool:
        first = pool.submit(host.request, "PUT", "/v1/kv/first", "new")

        def write_until_failed():
            pool.submit(host.request, "PUT", "/v1/kv/later", "x")
            return first.done()

        until("the first write to fail", write_until_failed, interval_s=0.3)
        node.signal(signal.SIGCONT)
    assert first.result().status == 500
    until("a write", lambda: host.request("PUT", "/v1/kv/later", "y").status == 200)
    assert node.request("GET", "/v1/kv/first?raw&consistent").text == "old"
