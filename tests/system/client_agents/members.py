"""Helpers for the tests of membership and failure detection."""

import time
from contextlib import contextmanager

from tests.support.harness import until

ALIVE, LEFT, FAILED = 1, 3, 4


def health(server, node):
    """Return the serfHealth check of the node with this name, or an empty dict."""
    checks = server.get(f"/v1/health/node/{node}")
    return next((check for check in checks if check["CheckID"] == "serfHealth"), {})


def wait_health(server, node, status):
    """Wait for a status of serfHealth. None waits for the removal of the node."""
    until(
        f"{node} to be {status}",
        lambda: health(server, node).get("Status") == status,
        interval_s=0.02,
    )


def statuses(server, **options):
    """Return the status of each client agent in agent/members."""
    members = server.get("/v1/agent/members", **options)
    return {each["Name"]: each["Status"] for each in members if each["Tags"]["role"] == "node"}


def wait_statuses(servers, expected):
    for server in servers:
        until(f"{expected} on {server.name}", lambda s=server: statuses(s) == expected)


def node_record(server, node):
    return (server.get(f"/v1/catalog/node/{node}") or {}).get("Node")


def node_id(agent):
    return agent.get("/v1/agent/self")["Config"]["NodeID"]


def connected_server(agent):
    """Return the name of the agent's server, or None while the agent is not connected."""
    stats = agent.get("/v1/agent/self")["Stats"]["rollcall"]
    return stats["connected_server"] if stats["connected"] == "true" else None


@contextmanager
def measured(description):
    start = time.monotonic()
    yield
    print(f"MEASURED {description}: {time.monotonic() - start:.2f} s")
