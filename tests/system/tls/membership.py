"""Helpers for tests in which servers join a cluster or are rejected."""

import random
import re

from tests.support.harness import until
from tests.system.tls.helpers import WAIT_S

ALIVE = 1


def has_leader(node):
    try:
        response = node.request("GET", "/v1/status/leader", token=None, timeout_s=30)
    except OSError:
        return False
    return response.status == 200 and len(response.body) > 2


def members(node):
    response = node.request("GET", "/v1/agent/members")
    return {m["Name"]: m["Status"] for m in response.json()} if response.status == 200 else {}


def wait_formed(servers):
    """Wait until each server has a leader, and lists exactly these servers as alive."""
    names = {node.name for node in servers}

    def is_formed(node):
        return has_leader(node) and names == {n for n, s in members(node).items() if s == ALIVE}

    until("the cluster to form", lambda: all(map(is_formed, servers)), WAIT_S)


def rolling_restart(servers, **config):
    for node in servers:
        node.config.update(config)
        node.restart()
        wait_formed(servers)


def start_joining(create_server, member, name, config):
    """Start a new server that tries to join the member's cluster. Do not wait for it."""
    joining = {"bootstrap_expect": None, "retry_join": [member.server_address]}
    node = create_server(start=False, name=name, config={**joining, **config})
    node.start(wait=False)
    return node


def assert_rejected(member, outsider, reason):
    pattern = "Peer connection rejected.*" + re.escape(reason)
    until(f"the rejection: {reason}", lambda: re.search(pattern, member.log()), WAIT_S)
    assert not has_leader(outsider)
    assert outsider.name not in members(member)
    outsider.kill()


def replace_last_server(create_server, servers, config):
    """Destroy the last server, and join a new one that needs a state transfer. Return it."""
    for i in range(200):
        servers[0].request("PUT", f"/v1/kv/state/{i}", random.randbytes(2000))
    servers[-1].kill()
    servers[-1].wipe()
    for i in range(200):
        servers[0].request("PUT", f"/v1/kv/more/{i}", b"x")
    new = start_joining(create_server, servers[0], "replacement", config)

    def has_state():
        return has_leader(new) and new.request("GET", "/v1/kv/more/199?stale").status == 200

    until("the state on the new server", has_state, WAIT_S)
    assert new.wait_logged("State transfer complete")
    return new
