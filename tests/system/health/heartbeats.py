"""Helpers for tests of heartbeats in a degraded cluster."""

import time

from tests.support.harness import until
from tests.support.network import CLIENT

PASS = "/v1/agent/check/pass/"


def register(node, name, ttl_s):
    """Register a cluster-owned instance. Its service, ID and TTL check all have this name."""
    check = {"CheckID": name, "TTL": f"{ttl_s}s", "Status": "passing"}
    node.put(
        "/v1/agent/service/register",
        {"Name": name, "Address": CLIENT, "Port": 80, "Check": check},
    )


def check_of(node, name):
    (check,) = node.get(f"/v1/health/checks/{name}")
    return check


def readiness(node):
    """Return the status of /v1/status/ready, then with ?prefer-leader, then with ?leader."""
    queries = ("", "?prefer-leader", "?leader")
    return [node.request("GET", f"/v1/status/ready{query}").status for query in queries]


def wait_settled(servers):
    def settled(node):
        return node.request("GET", "/v1/status/settled").status == 200

    until("a settled cluster", lambda: all(settled(s) and readiness(s)[2] == 200 for s in servers))


def wait_refusal(node, path):
    """Send a heartbeat until it is refused, and return that response."""

    def refusal():
        response = node.request("PUT", path)
        return response.status != 200 and response

    return until("a refused heartbeat", refusal)


def repeat(seconds, action):
    """Call action five times a second for at least this long."""
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        action()
        time.sleep(0.2)  # the interval between the calls
