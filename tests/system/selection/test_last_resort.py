"""A gateway keeps the instances of a service whose checks all fail, unless that would do harm."""

import re

import pytest

from tests.support.harness import until
from tests.support.probe_target import HANG, Target
from tests.system.console.test_service_metrics import scrape
from tests.system.selection.callers import set_split, srv_weights

pytestmark = pytest.mark.ci

ROUTE = {"route-all": "/*"}


@pytest.fixture
def targets():
    started = [Target(), Target()]
    yield started
    for target in started:
        target.close()


def register(node, port, check, name="web", meta=ROUTE, **fields):
    instance = {"Name": name, "ID": f"{name}-{port}", "Address": "127.0.0.1", "Port": port}
    node.put("/v1/agent/service/register", instance | {"Meta": meta, "Check": check, **fields})


def register_probed(node, targets, meta=ROUTE, **check):
    for target in targets:
        register(node, target.port, {"HTTP": target.url, "Interval": "1s", **check}, meta=meta)
    until("the instances to pass", lambda: len(passing(node)) == len(targets))


def register_with_ttls(node, *ports, ttl="1h", **fields):
    for port in ports:
        register(node, port, {"TTL": ttl, "Status": "passing"}, **fields)


def passing(node):
    return {row["Service"]["Port"] for row in node.get("/v1/health/service/web?passing")}


def statuses(node):
    return {check["Status"] for check in node.get("/v1/health/checks/web")}


def at_gateway(node):
    text = node.request("GET", "/v1/routes/render/nginx").text
    return {int(port) for port in re.findall(r":(\d+) weight=\d+ max_fails=0;", text)}


def respond(node, targets, behavior, status="critical"):
    for target in targets:
        target.default = behavior
    until(f"all checks to be {status}", lambda: statuses(node) == {status})


def ports_of(targets):
    return {target.port for target in targets}


@pytest.mark.parametrize("through_agent", [False, True])
def test_instances_that_respond_stay_until_they_refuse(
    server, client_agent, targets, through_agent
):
    node = server()
    register_probed(client_agent([node]) if through_agent else node, targets)
    respond(node, targets, 503)
    assert at_gateway(node) == ports_of(targets)
    assert passing(node) == set()
    assert not node.query("web.service.consul").answer
    assert len(node.get("/v1/routes/match?path=/")["Instances"]) == 2
    for command in (["explain", "-as=gateway", "web"], ["status"], ["routes", "match", "/"]):
        until(f"{command} to say so", lambda c=command: b"last resort" in node.cli(*c).stdout)
    assert scrape(node)['rollcall_service_last_resort{datacenter="dc1",service_name="web"}'] == 1
    assert node.put("/v1/x/impact", {"Service": "web"})["Services"][0]["Warning"]

    targets[0].close()  # like a program that has failed its check in order to stop
    until("the stopped instance to leave", lambda: at_gateway(node) == {targets[1].port})
    node.put("/v1/agent/service/register", {"Name": "web", "Address": "127.0.0.1", "Port": 1})
    assert at_gateway(node) == {1}


def test_instances_with_a_warning_come_first(server, targets):
    node = server()
    register_probed(node, targets, meta=ROUTE | {"fail-open": "false"})
    respond(node, targets, 429, "warning")
    assert at_gateway(node) == ports_of(targets)
    respond(node, targets, 503)
    assert at_gateway(node) == set()


def test_maintenance_removes_an_instance_from_the_last_resort(server, targets):
    node = server()
    register_probed(node, targets)
    respond(node, targets, 503)
    node.put(f"/v1/agent/service/maintenance/web-{targets[0].port}?enable=true")
    assert at_gateway(node) == {targets[1].port}


def test_reports_name_the_last_resort_after_a_rollback(server, targets):
    node = server()
    for target in targets:
        register(node, target.port, {"HTTP": target.url, "Interval": "1s"}, Tags=["v1"])
    until("the instances to pass", lambda: len(passing(node)) == 2)
    register_with_ttls(node, 2000, Tags=["v2"])
    set_split(node, v1=100, v2=0)
    for target in targets:
        target.default = 503
    until("the checks to fail", lambda: not passing(node))
    assert at_gateway(node) == ports_of(targets)
    assert b"Gateways send 100% to v1" in node.cli("explain", "-as=gateway", "web").stdout
    assert "last resort" in node.get("/v1/routes/split/web")["Outage"]


def test_timeouts_keep_two_instances(server, targets):
    node = server()
    register_probed(node, targets, Timeout="2s")
    respond(node, targets, HANG)
    assert at_gateway(node) == ports_of(targets)


def test_a_lost_agent_keeps_its_instances_in_the_gateway(server, client_agent):
    node = server()
    agent = client_agent([node])
    register_with_ttls(agent, 1001, 1002)
    until("the instances to pass", lambda: len(passing(node)) == 2)
    agent.kill()
    until("the agent to fail", lambda: not passing(node))
    assert at_gateway(node) == {1001, 1002}


def test_a_silent_instance_leaves_when_its_address_is_reused(server):
    node = server()
    register_with_ttls(node, 1001, 1002, 1003, 1004, ttl="2s")
    register_with_ttls(node, 1005)
    node.put("/v1/agent/check/fail/service:web-1005")
    until("the TTLs to expire", lambda: statuses(node) == {"critical"})
    assert at_gateway(node) == {1001, 1002, 1003, 1004}
    register_with_ttls(node, 1001, name="billing", meta={})
    until("the reused address to leave", lambda: at_gateway(node) == {1002, 1003, 1004})


def test_a_large_service_enters_and_leaves_the_last_resort_of_lookups(server, targets):
    """The cached results of a large service are normally edited only at the changed instances."""
    node = server()
    meta = {"fail-open": "true"}
    check = {"HTTP": targets[0].url, "Interval": "1s"}
    for port in range(1001, 1101):
        register(node, port, check, meta=meta)

    def lookups():
        return len(passing(node)), len(srv_weights(node))

    register_with_ttls(node, 2000, meta=meta)
    until("the instances to pass", lambda: lookups() == (101, 101))
    targets[0].default = 503
    until("the checks to fail", lambda: lookups() == (1, 1))
    node.put("/v1/agent/service/deregister/web-2000")
    assert lookups() == (100, 100)
    register_with_ttls(node, 2000, meta=meta)
    assert lookups() == (1, 1)


def test_the_guards_of_a_failing_version_survive_a_merge(server, targets):
    node = server()
    protected = ROUTE | {"route-admin": "/admin/* auth=required"}
    register_probed(node, targets[:1], meta=protected)
    check = {"HTTP": targets[1].url, "Interval": "1s"}
    register(node, targets[1].port, check, meta=ROUTE | {"routes-rev": "2"})
    until("both versions to pass", lambda: len(passing(node)) == 2)
    respond(node, targets, 503)
    register(node, 1, {"TTL": "1h"}, meta={"route-new": "/new/*"})
    match = node.get("/v1/routes/match?path=/admin/x")
    assert match["Route"]["Auth"] == "required"
    assert {each["Port"] for each in match["Instances"]} == ports_of(targets)


def test_a_program_that_responds_is_not_deregistered(server, targets):
    node = server(config={"check_deregister_interval_min": "1s"})
    register_probed(node, targets, DeregisterCriticalServiceAfter="1s")
    respond(node, targets, 503)
    targets[0].close()  # its countdown starts later than that of the other instance would
    until("a deregistration", lambda: len(node.get("/v1/catalog/service/web")) < 2)
    assert [row["ServicePort"] for row in node.get("/v1/catalog/service/web")] == [targets[1].port]
    respond(node, targets[1:], 200, "passing")
