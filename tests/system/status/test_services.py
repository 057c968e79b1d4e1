"""`status`, `explain`, the overview and the service metrics agree on the unavailable services."""

import json
import os
import signal

import pytest

from tests.support.clock_shim import Clocks
from tests.support.harness import until
from tests.system.cli.running import start, wait_listed
from tests.system.console.helpers import REGISTER, add_instance
from tests.system.console.incidents import Platform
from tests.system.console.test_service_metrics import scrape

__all__ = ["start"]  # a fixture

HEADING = "Services without a usable instance:"


def unavailable(node, **options):
    """Return the reason of each unavailable service in `rollcall status`."""
    listed = json.loads(node.cli("status", "-format=json", **options).stdout)["Services"]
    return {row["Service"]: row["Why"] for row in listed if row.get("Unavailable")}


def wait_unavailable(node, service, reason):
    """Wait until `status` lists the service, and check that the other outputs agree."""
    until(f"{service} in the status", lambda: reason in unavailable(node).get(service, "-"))
    assert reason in node.output("explain")
    series = f'rollcall_service_unavailable{{datacenter="dc1",service_name="{service}"}}'
    assert scrape(node)[series] == 1


def is_registered(node, service):
    return service in node.get("/v1/catalog/services")


def remove(node, service_id, note=""):
    node.put(f"/v1/catalog/deregister?note={note}", {"Node": "n1", "ServiceID": service_id})


@pytest.mark.ci
@pytest.mark.parametrize("home", ["server", "client agent"])
def test_a_crashed_program_is_listed_until_it_returns(server, client_agent, start, home):
    node = agent = server()
    if home == "client agent":
        agent = client_agent(node)
    run = start(agent, "-id=web-1")
    wait_listed(node)
    os.kill(run.program, signal.SIGKILL)
    wait_unavailable(agent, "web", "web-1, was deregistered after a crash: program failed")
    assert agent.output("status").startswith(HEADING)
    explanation = agent.output("explain", "web", status=1)
    assert "program failed" in explanation and "undo" not in explanation
    assert "program failed" in node.request("GET", "/v1/x/service/web").text
    start(agent, "-id=web-2")
    until("the recovery", lambda: not unavailable(agent))


@pytest.mark.ci
def test_a_finished_job_and_a_retired_service_are_not_listed(server):
    node = server()
    node.output("run", "-name=job", "-port=1", "--", "sleep", "0.5")
    assert "normal exit" in node.output("explain", "job", status=1)
    add_instance(node, "web-1")
    node.get("/v1/health/service/web")
    remove(node, "web-1")
    assert node.output("status") == ""


@pytest.mark.ci
def test_a_crash_is_found_after_a_restart_and_ages_out(server, tmp_path):
    clocks = Clocks(tmp_path)
    node = server(start=False)
    node.env = clocks.env
    node.start()
    add_instance(node, "web-1")
    remove(node, "web-1", "program+failed+(exit+status+3)")
    node.restart()
    wait_unavailable(node, "web", "exit status 3")
    clocks.set_wall(3700)
    until("the end of the listing", lambda: not unavailable(node))


@pytest.mark.ci
def test_a_removed_service_is_listed_while_it_is_called(server, tmp_path):
    clocks = Clocks(tmp_path)
    node = server(start=False)
    node.env = clocks.env
    node.start()
    add_instance(node, "web-1")
    node.query("web.service.consul")
    remove(node, "web-1")
    assert not unavailable(node)
    clocks.set_wall(60)
    until("the listing", lambda: node.query("web.service.consul") and unavailable(node))
    wait_unavailable(node, "web", "web-1, was deregistered")
    clocks.set_wall(1000)
    until("the end of the listing", lambda: not unavailable(node))


def test_a_removed_service_with_a_route_is_listed(server):
    node = server()
    add_instance(node, "web-1", Meta={"route-a": "/shop/*"})
    remove(node, "web-1")
    wait_unavailable(node, "web", "web-1, was deregistered")
    assert "the last instance of web was deregistered" in node.output("routes", "match", "/shop/x")


def test_instances_without_a_share_are_not_usable(server):
    node = server()
    for tag in ("v1", "v2"):
        add_instance(node, f"web-{tag}", Tags=[tag])
    node.output("routes", "split", "web", "v1=100", "v2=0")
    assert not unavailable(node)
    remove(node, "web-v1")
    wait_unavailable(node, "web", "instances have 0%")


def test_names_are_filtered_by_acls(server):
    node = server(acl=True)
    for service in ("web", "secret"):
        add_instance(node, f"{service}-1", Service=service)
        remove(node, f"{service}-1", "program+failed")
        add_instance(node, f"{service}-db-1", status="critical", Service=f"{service}-db")
    assert set(unavailable(node)) == {"web", "web-db", "secret", "secret-db"}
    rules = 'service_prefix "web" { policy = "read" }'
    token = node.create_token(rules + ' node_prefix "" { policy = "read" }')
    assert set(unavailable(node, token=token)) == {"web", "web-db"}
    assert "secret" not in node.output("status", token=token)
    assert "secret-1" not in node.request("GET", "/v1/x/service/secret", token=token).text
    assert "web-1" not in node.output("status", token=node.create_token(rules))


def causes(node):
    rows = node.get("/v1/x/overview")["Needs"]
    return {row["Service"]: (row["Cause"] or {}).get("Service") for row in rows}


@pytest.fixture
def platform(server):
    """A platform in which orders calls payments."""
    platform = Platform(server())
    platform.add("payments", ["a"])
    platform.add("orders", ["a"])
    platform.look_up("orders", "payments")
    return platform


def test_a_drained_dependency_is_the_cause(platform):
    node = platform.server
    node.put("/v1/agent/service/maintenance/payments-a?enable=true&reason=upgrade")
    platform.fail_only("orders", ["a"])
    assert causes(node) == {"payments": None, "orders": "payments"}
    wait_unavailable(node, "payments", "upgrade")


@pytest.mark.long
def test_an_automatically_deregistered_dependency_stays_the_cause(platform):
    node = platform.server
    check = {"TTL": "1h", "Status": "passing", "DeregisterCriticalServiceAfter": "1m"}
    address = platform.addresses["payments-a"]
    node.put(REGISTER, {"Name": "payments", "ID": "payments-a", "Address": address, "Check": check})
    platform.fail_only("payments", ["a"], "database")
    platform.fail_only("orders", ["a"])
    until("the deregistration", lambda: not is_registered(node, "payments"), timeout_s=150)
    wait_unavailable(node, "payments", "critical for too long: database")
    assert causes(node) == {"payments": None, "orders": "payments"}
    assert node.get("/v1/x/service/orders")["Cause"] == {"Service": "payments"}


def test_deregistered_services_do_not_hide_a_failing_one(server):
    node = server()
    for number in range(101):
        name = f"job-{number}"
        node.put("/v1/agent/service/register", {"Name": name, "Meta": {"route-a": f"/{name}"}})
        node.put(f"/v1/agent/service/deregister/{name}")
    node.put("/v1/agent/service/register", {"Name": "web", "Check": {"TTL": "1h"}})
    until("the full list", lambda: len(unavailable(node)) == 100 and "web" in unavailable(node))
