"""The leader returns no older state than another server has shown, even if its own store lags."""

import contextlib
import json
import os
from concurrent.futures import ThreadPoolExecutor

import dns.rcode
import pytest

from tests.support.harness import until
from tests.support.shims import compile_shim

pytestmark = pytest.mark.ci

CONFIG = {
    "performance": {"rpc_hold_timeout": "2s"},
    "dns_config": {"allow_stale": False},
    "serving_threads": 1,  # so that the second read finds the cached response
}
HEALTH = "/v1/health/service/web"


@pytest.fixture(scope="module")
def shim(tmp_path_factory):
    return compile_shim("storage_shim", tmp_path_factory.mktemp("shim"))


def change(port):
    """Return a transaction that sets the port of an instance, and stores it in a key."""
    service = {"ID": "web", "Service": "web", "Port": port}
    return [
        {"Node": {"Verb": "set", "Node": {"Node": "host", "Address": "192.0.2.1"}}},
        {"Service": {"Verb": "set", "Node": "host", "Service": service}},
        {"KV": {"Verb": "set", "Key": "port", "Flags": port}},
    ]


def http_port(node, path):
    """Return the port in the response, or None if it is an error or is marked as stale."""
    response = node.request("GET", path)
    if response.status == 500 or response.headers["X-Consul-Effective-Consistency"] == "stale":
        return None
    row = response.json()[0]
    return row["Service"]["Port"] if "Service" in row else row["Flags"]


def dns_port(node):
    response = node.query("web.service.consul", "SRV")
    return None if response.rcode() == dns.rcode.SERVFAIL else response.answer[0][0].port


def read_ports(nodes):
    """Return the port that each kind of read finds at each node."""
    with ThreadPoolExecutor(16) as pool:
        reads = {}
        for name, node in nodes.items():
            reads[f"{name} DNS"] = pool.submit(dns_port, node)
            for path in (HEALTH, f"{HEALTH}?consistent", "/v1/kv/port", "/v1/kv/port?consistent"):
                reads[f"{name} {path}"] = pool.submit(http_port, node, path)
        return {name: read.result() for name, read in reads.items()}


def count_voters(node):
    return sum(row["Voter"] for row in node.get("/v1/operator/raft/configuration")["Servers"])


def last_contact_ms(node):
    return int(node.request("GET", f"{HEALTH}?stale").headers["X-Consul-LastContact"])


@pytest.mark.parametrize("voters", [1, 3], ids=["read-replica", "voters"])
def test_leader_with_a_lagging_store_returns_no_older_state(
    server, client_agent, shim, tmp_path, voters
):
    stall = tmp_path / "stall"
    env = {
        "LD_PRELOAD": str(shim),
        "SHIM_STALL_COMMIT": str(stall),
        "ASAN_OPTIONS": os.environ.get("ASAN_OPTIONS", "") + ":verify_asan_link_order=0",
    }
    leader = server(config=CONFIG, env=env)
    nodes = {"leader": leader, "agent": client_agent(leader, config=CONFIG)}
    join = {"bootstrap_expect": 0, "retry_join": [leader.server_address]}
    others = [server(config=join | {"read_replica": voters == 1}) for _ in range(2)]
    until("the voters", lambda: count_voters(leader) == voters)
    leader.put("/v1/txn", change(1))
    until("the first port", lambda: set(read_ports(nodes).values()) == {1})

    stall.touch()
    try:
        with contextlib.closing(leader.connect()) as writer:
            writer.request("PUT", "/v1/txn", json.dumps(change(2)))
            until("the change at another server", lambda: http_port(others[0], HEALTH) == 2)
            outdated = [name for name, port in read_ports(nodes).items() if port == 1]
            assert not outdated, ", ".join(outdated)
            assert leader.get("/v1/kv/port?stale")[0]["Flags"] == 1
            until("the age of the leader's store", lambda: last_contact_ms(leader) > 0)
    finally:
        stall.unlink()
    until("the second port", lambda: set(read_ports(nodes).values()) == {2})
