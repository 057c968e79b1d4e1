"""The move with a short stop, with the snapshot and the agent's directory of a real Consul."""

import pytest

from tests.support.harness import until
from tests.system.migration.consul_snapshots import CONSUL_TOKEN, secrets_by_description
from tests.system.migration.following import CURRENT, OLD, agent_acls, statuses
from tests.system.migration.test_snapshots import comparable, restore

pytestmark = [pytest.mark.long, pytest.mark.consuls(CURRENT, OLD)]

PATHS = ["/v1/health/service/orders", "/v1/kv/?recurse", "/v1/acl/roles"]


def responses(side):
    """Return Consul's fields of the responses that each token gets."""
    found = {}
    for name in ["Initial Management Token", "app", "gateway", "other-site", "Anonymous Token"]:
        for path in PATHS:
            response = side.request("GET", path, token=secrets_by_description()[name])
            body = response.json() if response.status == 200 else None
            for row in body if "/health/" in path else []:
                row["Checks"] = {check["CheckID"]: check["Status"] for check in row["Checks"]}
                for index in ["CreateIndex", "ModifyIndex"]:  # a snapshot of 1.7.3 lacks them
                    row["Node"][index] = row["Node"][index] > 0
            found[name, path] = response.status, comparable(body, "")
    return found


def test_data_locks_and_health_carry_over(start_consul, server, client_agent):
    consul, node = start_consul(), server(acl=True)
    old_agent = consul.agents[-1]
    session = old_agent.put("/v1/session/create", {"TTL": "10m"})["ID"]
    consul.put(f"/v1/kv/orders/lock?acquire={session}&flags={2**64 - 1}", b"\0\xff")
    old_agent.put("/v1/agent/check/fail/batch-ttl")
    checks = {"serfHealth": "passing", "orders-ttl": "passing", "batch-ttl": "critical"}
    until("the failure", lambda: statuses(consul, "host-a") == checks)

    restore(node, consul.request("GET", "/v1/snapshot").body)
    assert responses(node) == responses(consul)

    args = [f"-from-consul={consul.stop_agent('host-a')}"]
    agent = client_agent(node, name="host-a", args=args, **agent_acls(consul))
    agent.token = CONSUL_TOKEN
    assert sorted(agent.get("/v1/agent/services")) == ["batch-1", "orders"]
    assert statuses(node, "host-a") == checks
    assert agent.put(f"/v1/session/renew/{session}")[0]["Node"] == "host-a"
    assert agent.get("/v1/kv/orders/lock")[0]["Session"] == session
    agent.put("/v1/agent/check/pass/batch-ttl")
    until("the new status", lambda: statuses(node, "host-a")["batch-ttl"] == "passing")
