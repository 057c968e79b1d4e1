"""While Rollcall follows Consul, it mirrors Consul's catalog and exports its own members."""

import json
import shutil

import pytest

from tests.support.harness import MANAGEMENT_TOKEN, until
from tests.support.ports import free_ports
from tests.system.migration.consul_snapshots import SAMPLES, secrets_by_description
from tests.system.migration.consul_stand_in import CONSUL_TOKEN, ConsulStandIn, replace
from tests.system.migration.following import STATUS, follow, nodes_with, wait_status
from tests.system.migration.test_snapshots import comparable

pytestmark = pytest.mark.ci

SECRETS = secrets_by_description()


@pytest.fixture
def node(server, consul):
    started = server(acl=True)
    assert "Hosts to move: 1" in follow([started], consul)
    return started


def without_indexes(value):
    """Also remove LastChange, which only Rollcall has."""
    if isinstance(value, dict):
        kept = value.keys() - {"CreateIndex", "ModifyIndex", "LastChange"}
        return {field: without_indexes(value[field]) for field in kept}
    return [without_indexes(item) for item in value] if isinstance(value, list) else value


def metric(node, name):
    lines = node.request("GET", "/v1/agent/metrics?format=prometheus").text.splitlines()
    return next(float(line.split()[1]) for line in lines if line.startswith(f"{name} "))


def test_lookups_equal_the_recorded_responses(node, consul):
    for path in ["/v1/health/service/orders", "/v1/health/service/batch?passing"]:
        expected = without_indexes(comparable(consul.answers[path], ""))
        assert without_indexes(comparable(node.get(path), "")) == expected
    assert node.get("/v1/query/orders/execute", token=None)["Nodes"]
    assert int(node.request("GET", "/v1/catalog/nodes").headers["X-Consul-Index"]) > 1000
    output = node.output("follow", "status")
    assert "go to Consul" in output and "0 of 1" in output and "move-host NODE" in output
    assert node.get("/v1/status/cluster", token=None)["Migration"] == "following"
    assert CONSUL_TOKEN not in node.log() + json.dumps(node.get(STATUS))


def test_changes_of_the_catalog_arrive(node, consul):
    with consul.change():
        consul.check("host-a", "batch-ttl")["Status"] = "critical"
        consul.register(
            {"Node": "db", "Address": "192.0.2.9", "Service": {"ID": "p", "Service": "p"}}
        )
    until("the new node", lambda: nodes_with(node, "p") == ["db"])
    assert nodes_with(node, "batch", "?passing") == []
    with consul.change():
        del consul.nodes["db"]
        consul.apply_operation("Service", {"Node": "host-a", "Service": {"ID": "batch-1"}})
    until("the removals", lambda: nodes_with(node, "p") == nodes_with(node, "batch") == [])
    assert nodes_with(node, "orders") == ["host-a"]


def test_tokens_work_until_consul_deletes_them(node, consul):
    assert node.get("/v1/health/service/orders", token=SECRETS["gateway"])
    assert node.get("/v1/health/service/orders", token=SECRETS["other-site"]) == []
    with consul.change():
        replace(consul.answers["/v1/acl/tokens"], "Description", "gateway")
    path = "/v1/health/service/orders"
    until(
        "the revocation", lambda: node.request("GET", path, token=SECRETS["gateway"]).status == 403
    )
    assert node.get(path, token=MANAGEMENT_TOKEN)


def test_keys_below_routes_are_mirrored_for_gateways(node):
    node.put("/v1/kv/routes/batch/nightly", "GET /nightly")
    until("the route", lambda: "/nightly" in json.dumps(node.get("/v1/routes")))
    node.delete("/v1/kv/routes/batch/nightly")
    until("its removal", lambda: "/nightly" not in json.dumps(node.get("/v1/routes")))


def test_own_instances_are_exported_and_not_mirrored_back(node, consul):
    exported = f"{node.name}-rollcall"
    node.put("/v1/agent/service/register", {"Name": "pay", "Port": 1, "Check": {"TTL": "1h"}})
    until("the export", lambda: consul.instances("pay") == [exported])
    assert consul.check(exported, "service:pay")["Status"] == "critical"
    assert consul.check(exported, "rollcallHealth") and not consul.check(exported, "serfHealth")
    node.put("/v1/agent/check/pass/service:pay")
    until("the status", lambda: consul.check(exported, "service:pay")["Status"] == "passing")
    assert nodes_with(node, "pay") == [node.name]
    with consul.change():
        del consul.nodes[exported]
    until("the repair", lambda: consul.instances("pay") == [exported])
    node.put("/v1/agent/service/deregister/pay")
    until("the removal", lambda: consul.instances("pay") == [])


@pytest.mark.parametrize(
    ("response", "error"),
    [
        ((500, "No cluster leader"), "No cluster leader"),
        ((200, "[]"), "listed no nodes"),
        ((200, '[{"Node":"host-a"'), "not a JSON array"),
        ((200, "[7]"), "without a name"),
        (None, "ACLs have filtered"),
    ],
)
def test_a_bad_response_is_reported_and_removes_nothing(node, consul, response, error):
    with consul.change():
        consul.is_filtered = response is None
        consul.before_request = lambda _, path: path == "/v1/internal/ui/nodes" and response
    wait_status(node, Error=error)
    assert error in node.output("follow", "status", status=2)
    assert nodes_with(node, "orders") == ["host-a"]
    assert metric(node, "rollcall_migration_failing") == 1
    consul.is_filtered, consul.before_request = False, lambda *_: None
    wait_status(node, Error="")
    assert metric(node, "rollcall_migration_failing") == 0


def test_without_consul_lookups_continue_and_the_lag_grows(server, tmp_path):
    node = server(acl=True)
    with ConsulStandIn(tmp_path / "fence") as consul:
        follow([node], consul)
    wait_status(node, Error="cannot reach Consul")
    until("the lag", lambda: metric(node, "rollcall_migration_lag_seconds") > 2)
    node.restart()
    assert nodes_with(node, "orders") == ["host-a"]
    response = node.request("PUT", "/v1/kv/a", "1")
    assert response.status >= 500 and "Consul" in response.text
    assert "deregister the nodes" in node.output("follow", "stop", status=1)
    assert node.get(STATUS)["Phase"] == "off" and nodes_with(node, "orders") == []


def test_a_host_moves_without_a_gap(node, consul, client_agent, tmp_path):
    assert "no running agent" in node.output("follow", "move-host", "host-z", status=1)
    node.output("follow", "move-host", "host-a")
    assert consul.instances("batch") == ["host-a", "host-a-rollcall"]
    with consul.change():  # the agent leaves
        del consul.nodes["host-a"]
        consul.register(
            {"Node": "db", "Address": "192.0.2.9", "Service": {"ID": "p", "Service": "p"}}
        )
    until("the next comparison", lambda: nodes_with(node, "p"))
    assert nodes_with(node, "batch", "?passing") == ["host-a"]
    assert node.get(STATUS)["Hosts"]["Moving"] == ["host-a"]

    old = shutil.copytree(SAMPLES / "acl/host-a/data", tmp_path / "consul")
    acl = {"acl": {"tokens": {"agent": CONSUL_TOKEN}}}
    agent = client_agent(node, name="host-a", acl=True, config=acl, args=[f"-from-consul={old}"])
    until("the claim", lambda: node.get(STATUS)["Hosts"]["Moving"] == [])
    assert node.get(STATUS)["Hosts"]["Moved"] == 1
    assert nodes_with(node, "batch") == ["host-a"]
    agent.put("/v1/agent/check/fail/batch-ttl", token=CONSUL_TOKEN)
    until(
        "the export", lambda: consul.check("host-a-rollcall", "batch-ttl")["Status"] == "critical"
    )

    assert "would lose the services of 1 host" in node.output("follow", "stop", status=1)
    node.output("follow", "stop", "-force")
    assert sorted(consul.nodes) == ["db", "server-1"] and "rollcall/migration" not in consul.keys
    assert sorted(n["Node"] for n in node.get("/v1/catalog/nodes")) == sorted(["host-a", node.name])


def test_a_move_without_a_new_agent_expires(node, consul):
    node.output("follow", "move-host", "-timeout=3s", "host-a")
    node.wait_logged("No Rollcall agent has claimed")
    until("the removal of the copy", lambda: consul.instances("batch") == ["host-a"])
    assert nodes_with(node, "batch") == ["host-a"]


def test_each_unmet_condition_is_named_and_changes_nothing(server, consul):
    node = server(acl=True)

    def refusal(url=consul.url, token=CONSUL_TOKEN):
        output = node.output("follow", f"-consul-token={token}", url, status=1)
        assert node.get(STATUS)["Phase"] == "off" and nodes_with(node, "orders") == []
        return output

    assert "cannot reach Consul" in refusal(f"http://127.0.0.1:{free_ports(1)[0]}")
    assert "belongs to Rollcall" in refusal(f"http://{node.http_address}")
    assert "only a scheme, a host and a port" in refusal(f"{consul.url}/v1")
    assert "global-management" in refusal(token=SECRETS["gateway"])
    for settings, field, value, error in [
        (consul.agent["Config"], "Server", False, "belongs to a client agent"),
        (consul.agent["Config"], "Datacenter", "dc2", 'datacenter is "dc2"'),
        (
            consul.agent["DebugConfig"]["ACLResolverSettings"],
            "ACLDefaultPolicy",
            "allow",
            "differs",
        ),
        (consul.nodes["server-1"], "Node", node.name, "are both named"),
        (consul.nodes["server-1"], "Node", "x-rollcall", "name that the migration needs"),
        (vars(consul), "has_acls", False, "enabled only in Rollcall"),
    ]:
        before, settings[field] = settings[field], value
        assert error in refusal()
        settings[field] = before
    node.put("/v1/kv/own", "1")
    assert "this Rollcall cluster has keys" in refusal()
    assert node.get("/v1/kv/own") and {request[0] for request in consul.requests} == {"GET"}


def test_clusters_without_acls(server, tmp_path):
    node = server()
    with ConsulStandIn(tmp_path / "fence", "agents") as consul:
        assert "Hosts to move: 2" in node.output("follow", consul.url)
        assert nodes_with(node, "search") == consul.instances("search")
