"""While Rollcall follows Consul, it mirrors Consul's catalog and exports its own members."""

import json
import shutil

import pytest

from tests.support.harness import MANAGEMENT_TOKEN, until
from tests.support.ports import free_ports
from tests.system.migration.consul_snapshots import CONSUL_TOKEN, secrets_by_description
from tests.system.migration.following import (
    ALL_CONSULS,
    OLD,
    RECENT,
    STAND_IN,
    STATUS,
    agent_acls,
    follow,
    node_names,
    nodes_with,
    register,
    statuses,
    value_of,
    wait_status,
)
from tests.system.migration.test_snapshots import comparable
from tests.system.routes.test_split_option import writes
from tests.system.status.problems import wait_problem, wait_resolved

pytestmark = [pytest.mark.ci, pytest.mark.consuls(*ALL_CONSULS)]

SECRETS = secrets_by_description()


@pytest.fixture
def node(server, consul):
    started = server(acl=bool(consul.token))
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


def index_of(side):
    return int(side.request("GET", "/v1/health/service/orders").headers["X-Consul-Index"])


def test_a_split_cannot_apply_to_lookups(node):
    split = {"Splits": [{"Tag": "v1", "Weight": 100}]}
    for path, body in writes(split | {"Lookups": True}):
        response = node.request("PUT", path, body)
        assert response.status == 409 and "cannot apply to lookups" in response.text
    assert [node.request("PUT", *write).status for write in writes(split)] == [409, 200, 200]
    assert node.request("DELETE", "/v1/routes/preview/orders/preview.example.org").status == 409


def test_lookups_equal_those_of_consul(node, consul):
    for path in ["/v1/health/service/orders", "/v1/health/service/batch"]:
        expected = without_indexes(comparable(consul.get(path), ""))
        assert without_indexes(comparable(node.get(path), "")) == expected
    assert node.get("/v1/query/orders/execute", token=None)["Nodes"]
    index = index_of(consul)
    until("the index", lambda: index_of(node) >= index)
    output = node.output("follow", "status")
    assert "go to Consul" in output and "0 of 1" in output and "move-host NODE" in output
    assert node.get("/v1/status/cluster", token=None)["Migration"] == "following"
    assert CONSUL_TOKEN not in node.log() + json.dumps(node.get(STATUS))


def test_changes_of_the_catalog_arrive(node, consul):
    register(consul, "db", "p")
    register(consul, "db", "q")
    until("the new node", lambda: nodes_with(node, "q", "?passing") == ["db"])
    register(consul, "db", "q", Check={"CheckID": "c", "ServiceID": "q", "Status": "critical"})
    until("the failure", lambda: nodes_with(node, "q", "?passing") == [])
    consul.put("/v1/catalog/deregister", {"Node": "db", "ServiceID": "q"})
    until("the removal of the instance", lambda: nodes_with(node, "q") == [])
    assert nodes_with(node, "p") == ["db"]
    consul.put("/v1/catalog/deregister", {"Node": "db"})
    until("the removal of the node", lambda: nodes_with(node, "p") == [])
    assert nodes_with(node, "orders") == ["host-a"]


@pytest.mark.consuls(*RECENT)
def test_tokens_work_until_consul_deletes_them(node, consul):
    assert node.get("/v1/health/service/orders", token=SECRETS["gateway"])
    assert node.get("/v1/health/service/orders", token=SECRETS["other-site"]) == []
    accessor = consul.get("/v1/acl/token/self", token=SECRETS["gateway"])["AccessorID"]
    consul.delete(f"/v1/acl/token/{accessor}")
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
    for name in ["pay", "ship"]:
        node.put("/v1/agent/service/register", {"Name": name, "Port": 1, "Check": {"TTL": "1h"}})
    checks = {"rollcallHealth": "passing", "service:pay": "critical", "service:ship": "critical"}
    until("the export", lambda: statuses(consul, exported) == checks)
    node.put("/v1/agent/check/pass/service:pay")
    until("the status", lambda: statuses(consul, exported)["service:pay"] == "passing")
    assert nodes_with(node, "pay") == [node.name]
    consul.put("/v1/catalog/deregister", {"Node": exported})
    until("the repair", lambda: nodes_with(consul, "pay") == [exported])
    node.put("/v1/agent/service/deregister/pay")
    node.put("/v1/agent/check/pass/service:ship")
    until("the removal", lambda: nodes_with(consul, "pay") == [])
    until("the later status", lambda: statuses(consul, exported).get("service:ship") == "passing")


@pytest.mark.consuls(STAND_IN)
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
    assert error in wait_problem(node, "migration", Severity="critical")["Cause"]
    assert "rollcall follow status" in node.output("status", status=1)
    consul.is_filtered, consul.before_request = False, lambda *_: None
    wait_status(node, Error="")
    assert metric(node, "rollcall_migration_failing") == 0
    wait_resolved(node, "migration")


def test_without_consul_lookups_continue_and_the_lag_grows(node, consul):
    consul.stop()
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
    assert nodes_with(consul, "batch") == ["host-a", "host-a-rollcall"]
    old = shutil.copytree(consul.stop_agent("host-a"), tmp_path / "consul")
    register(consul, "db", "p")
    until("the next comparison", lambda: nodes_with(node, "p"))
    assert nodes_with(node, "batch", "?passing") == ["host-a"]
    assert node.get(STATUS)["Hosts"]["Moving"] == ["host-a"]

    agent = client_agent(node, name="host-a", args=[f"-from-consul={old}"], **agent_acls(consul))
    until("the claim", lambda: node.get(STATUS)["Hosts"]["Moving"] == [])
    assert node.get(STATUS)["Hosts"]["Moved"] == 1
    assert nodes_with(node, "batch") == ["host-a"]
    agent.put("/v1/agent/check/fail/batch-ttl", token=CONSUL_TOKEN)
    until("the export", lambda: statuses(consul, "host-a-rollcall")["batch-ttl"] == "critical")

    assert "would lose the services of 1 host" in node.output("follow", "stop", status=1)
    node.output("follow", "stop", "-force")
    assert node_names(consul) == ["db", "server-1"]
    assert value_of(consul, "rollcall/migration") is None
    assert sorted(n["Node"] for n in node.get("/v1/catalog/nodes")) == sorted(["host-a", node.name])


def test_a_move_without_a_new_agent_expires(node, consul):
    node.output("follow", "move-host", "-timeout=3s", "host-a")
    node.wait_logged("No Rollcall agent has claimed")
    until("the removal of the copy", lambda: nodes_with(consul, "batch") == ["host-a"])
    assert nodes_with(node, "batch") == ["host-a"]


def refusal(node, url, token=CONSUL_TOKEN):
    output = node.output("follow", f"-consul-token={token}", url, status=1)
    assert node.get(STATUS)["Phase"] == "off" and nodes_with(node, "orders") == []
    return output


@pytest.mark.consuls(*RECENT)
def test_each_unmet_condition_is_named_and_changes_nothing(consul, server):
    node = server(acl=True)
    assert "cannot reach Consul" in refusal(node, f"http://127.0.0.1:{free_ports(1)[0]}")
    assert "belongs to Rollcall" in refusal(node, f"http://{node.http_address}")
    assert "only a scheme, a host and a port" in refusal(node, f"{consul.url}/v1")
    assert "global-management" in refusal(node, consul.url, SECRETS["gateway"])
    for name, error in [(node.name, "are both named"), ("x-rollcall", "that the migration needs")]:
        register(consul, name, "p")
        assert error in refusal(node, consul.url)
        consul.put("/v1/catalog/deregister", {"Node": name})
    node.put("/v1/kv/own", "1")
    assert "this Rollcall cluster has keys" in refusal(node, consul.url)
    assert node.get("/v1/kv/own") and value_of(consul, "rollcall/migration") is None
    assert node_names(consul) == ["host-a", "server-1"]


@pytest.mark.consuls(*RECENT)
@pytest.mark.parametrize(
    ("options", "error"),
    [
        ({"name": "dc2"}, 'datacenter is "dc2"'),
        ({"default_policy": "allow"}, "default_policy differs"),
        ({"acl": False}, "enabled only in Rollcall"),
    ],
    ids=["datacenter", "default_policy", "acl"],
)
def test_other_settings_are_refused(start_consul, server, options, error):
    consul = start_consul(host=False, **options)
    assert error in refusal(server(acl=True), consul.url)


@pytest.mark.consuls(OLD)
def test_a_consul_that_does_not_list_secrets_is_refused(start_consul, server):
    consul = start_consul(host=False)
    assert "1.15" in refusal(server(acl=True), consul.url)


@pytest.mark.consuls(*RECENT)
def test_the_address_of_a_client_agent_is_refused(start_consul, server):
    agent = start_consul(host=False).client_agent("host-z")
    assert "belongs to a client agent" in refusal(server(acl=True), agent.url)


@pytest.mark.consuls(*RECENT)
def test_clusters_without_acls(start_consul, server):
    consul, node = start_consul(acl=False), server()
    assert "Hosts to move: 1" in node.output("follow", consul.url)
    assert nodes_with(node, "orders") == ["host-a"]
