"""Helpers for the tests of network coordinates."""

import re

from tests.support.harness import until

ENABLED = {"disable_coordinates": False}
CONFIRMATION_S = 35  # all early rounds end within this time


def measured(server):
    return {entry["Node"] for entry in server.get("/v1/coordinate/nodes")}


def wait_measured(server, nodes):
    until("the coordinates", lambda: measured(server) == {node.name for node in nodes})


def estimate_ms(agent, *nodes):
    output = agent.output("rtt", *(node.name for node in nodes))
    return float(re.search(r"rtt: ([\d.]+) ms", output)[1])
