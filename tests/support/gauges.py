"""Gauges and counters of a server that tests wait for."""

import re


def blocked_queries(server):
    gauges = server.get("/v1/agent/metrics")["Gauges"]
    return next((g["Value"] for g in gauges if g["Name"] == "consul.rpc.queries_blocking"), 0)


def metric(server, series):
    """Return the value of a series, given with its labels as in the Prometheus format."""
    text = server.request("GET", "/v1/agent/metrics?format=prometheus").text
    return float(re.search(rf"^{re.escape(series)} (\S+)$", text, re.MULTILINE)[1])
