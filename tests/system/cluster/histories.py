"""Helpers that give servers different histories, and compare their states."""

import json
import shutil

from tests.packaging.debian.mixed_cluster import HASH_INTERVAL
from tests.support.harness import until

CONFIG = {"autopilot": {"server_stabilization_time": "0s"}}
DIVERGED = "data has diverged from the cluster"
STATE_PATHS = ["/v1/kv/?recurse&stale", "/v1/catalog/nodes?stale", "/v1/health/state/any?stale"]


def write(node, value, count=1):
    """Set the key `owner`, as soon as there is a leader."""
    for _ in range(count):
        until("a write", lambda: node.request("PUT", "/v1/kv/owner", value).status == 200)


def wait_same_state(nodes):
    for path in STATE_PATHS:

        def agree(path=path):
            responses = [node.request("GET", path) for node in nodes]
            states = {(r.status, r.headers["X-Consul-Index"], r.body) for r in responses}
            return len(states) == 1 and responses[0].status == 200

        until(f"the same response to {path}", agree)


def compare_state_hashes(servers):
    """Write until the servers have compared their hashes. A server whose state differs exits."""
    leader = servers.leader()
    for number in range(HASH_INTERVAL + 1):
        leader.put("/v1/kv/counter", str(number))
    wait_same_state(servers)


def wait_members(nodes):
    """Wait until exactly these servers are the voters, and hold the same state."""

    def voters():
        assert all(node.running for node in nodes)
        response = nodes[0].request("GET", "/v1/operator/raft/configuration")
        members = response.json()["Servers"] if response.status == 200 else []
        return {member["ID"] for member in members if member["Voter"]}

    until("all voters", lambda: voters() == set(map(node_id, nodes)))
    wait_same_state(nodes)


def node_id(node):
    return (node.data_dir / "node-id").read_text().strip()


def recover(survivors, method="command", members=None):
    """Recover stopped servers. The new configuration has the survivors, or the members."""
    peers = [{"id": node_id(n), "address": n.server_address} for n in members or survivors]
    listed = ",".join(f"{peer['id']}={peer['address']}" for peer in peers)
    for node in survivors:
        if method == "peers.json":
            (node.data_dir / "raft/peers.json").write_text(json.dumps(peers))
        else:
            flags = [f"-data-dir={node.data_dir}", f"-servers={listed}", "-yes"]
            node.output("operator", "recover", *flags)


def back_up(node):
    """Copy the data directory of a stopped server."""
    shutil.rmtree(node.directory / "backup", ignore_errors=True)
    shutil.copytree(node.data_dir, node.directory / "backup")


def restore(node):
    node.wipe()
    shutil.copytree(node.directory / "backup", node.data_dir)


def restore_volume(node):
    """Restore the backup as a volume snapshot would, which a server cannot recognize as a copy."""
    restore(node)
    accept_copy(node)


def accept_copy(node):
    """Make a server take its copied files for the originals. The other servers must be stopped."""
    start(node)
    node.wait_listening()
    kill(node)
    (node.data_dir / "raft/original").unlink()


def start(*nodes):
    for node in nodes:
        node.start(wait=False)


def kill(*nodes):
    for node in nodes:
        node.process.kill()
    for node in nodes:
        node.wait_exit()


def expect_refusal(node):
    """A diverged server that has just started must exit without serving a read."""

    def has_exited():
        if not node.running:
            return True
        assert node.request("GET", "/v1/kv/owner?stale").status not in (200, 404)
        return False

    until(f"{node.name} to exit", has_exited)
    assert node.wait_exit() == 1 and node.logged(DIVERGED, "empty it")
