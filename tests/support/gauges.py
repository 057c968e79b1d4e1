"""Gauges of a server that tests wait for."""


def blocked_queries(server):
    gauges = server.get("/v1/agent/metrics")["Gauges"]
    return next((g["Value"] for g in gauges if g["Name"] == "consul.rpc.queries_blocking"), 0)
