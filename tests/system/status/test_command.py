"""`rollcall status` and /v1/x/status: the output, the exit status, limits and permissions."""

import json
import re

import pytest

from tests.support.harness import ROOT, until
from tests.system.kubernetes.heartbeats import running_sync
from tests.system.status.problems import (
    is_settled,
    problems,
    wait_counted,
    wait_healthy,
    wait_problem,
)


def publish_invalid_route(node, service):
    node.put("/v1/agent/service/register", {"Name": service, "Meta": {"route-x": "FETCH nowhere"}})


def test_a_problem_is_listed_counted_and_resolved(server):
    node = server()
    wait_healthy(node)
    assert node.output("status") == ""

    publish_invalid_route(node, "web")
    problem = wait_problem(node, "route_rejected", Subject="web", Severity="warning")
    text = node.output("status", status=1)
    assert text.startswith("warning: route_rejected\n")
    assert problem["Cause"] in text and f"Next step: {problem['NextStep']}" in text
    assert json.loads(node.output("status", "-format=json", status=1))["Problems"] == [problem]
    wait_counted(node, "route_rejected", "warning", 1)
    assert is_settled(node)

    node.put("/v1/agent/service/deregister/web")
    wait_counted(node, "route_rejected", "warning", 0)
    assert node.output("status") == ""


def test_the_exit_status_is_2_without_an_agent(server):
    node = server(start=False)
    assert "connection refused" in node.output("status", status=2)


@pytest.mark.ci
def test_many_problems_fit_on_one_screen(server):
    node = server()
    for number in range(130):
        publish_invalid_route(node, f"service-{number}")
    until("the limit", lambda: node.get("/v1/x/status")["CutConditions"] == ["route_rejected"])
    lines = node.output("status", status=1).splitlines()
    assert len(lines) == 7 and "97 more" in lines[4] and "further ones" in lines[5]
    assert node.output("status", "-all", status=1).count("A route of service-") == 100


@pytest.mark.ci
def test_users_text_stays_text(server):
    node = server(config={"log_json": True})
    reason = 'down\x1b[2J\ncritical: forged" condition="forged'
    status = {"OutdatedSince": "", "OutdatedReason": reason}
    node.put("/v1/kv/rollcall/kubernetes/prod/status", status)
    wait_problem(node, "sync_outdated")
    text = node.output("status", status=1)
    assert "\x1b" not in text and len(text.splitlines()) == 3
    (line,) = node.wait_logged("Problem found")
    assert json.loads(line)["condition"] == "sync_outdated"


@pytest.mark.ci
def test_a_token_sees_only_the_problems_of_readable_objects(server):
    node = server(acl=True)
    for service in ("web", "secret"):
        publish_invalid_route(node, service)
    running_sync(node).write_status(ErrorCount=1)
    node.request("PUT", "/v1/agent/service/register", {"Name": "secret"}, token=None)
    node.config_path.write_text("{")
    assert node.request("PUT", "/v1/agent/reload").status != 200
    everything = {
        ("route_rejected", "web"),
        ("route_rejected", "secret"),
        ("sync_errors", "prod"),
        ("registration_rejected", "127.0.0.1"),
        ("reload_failed", ""),
    }

    def visible(**options):
        return {(each["Condition"], each["Subject"]) for each in problems(node, **options)}

    until("all problems", lambda: visible() == everything)
    nodes = 'node_prefix "" { policy = "read" }\n'
    for rules, expected in {
        'operator = "read"': {("reload_failed", "")},
        'service "web" { policy = "read" }': set(),
        nodes + 'service "web" { policy = "read" }': {("route_rejected", "web")},
        nodes + 'key_prefix "rollcall/kubernetes/" { policy = "read" }': {("sync_errors", "prod")},
    }.items():
        token = node.create_token(rules)
        assert visible(token=token) == expected, rules
        text = node.output("status", status=1, token=token)
        assert "Some problems are hidden" in text and "secret" not in text
    assert "operator:read" in node.output("status", status=2, token=None)


def test_the_manual_and_the_alerts_know_every_condition(server):
    metrics = server().request("GET", "/v1/agent/metrics?format=prometheus").text
    pattern = r'^rollcall_condition\{condition="(\w+)",severity="(\w+)"\}'
    exported = dict(re.findall(pattern, metrics, re.MULTILINE))
    page = (ROOT / "docs/reference/conditions.md").read_text()
    rows = re.findall(r"^\| `(\w+)` \| (\w+) \|.*\| `?(\w+)`? \|$", page, re.MULTILINE)
    assert {name: severity for name, severity, _ in rows} == exported

    rules = (ROOT / "deploy/monitoring/alerts.yaml").read_text()
    with_own_alert = "|".join(re.findall(r'condition=~"([\w|]+)"', rules)).split("|")
    for name, severity, alert in rows:
        assert (alert == "None") == (severity == "notice"), name
        assert (alert not in ("None", "RollcallProblem")) == (name in with_own_alert), name
        assert alert == "None" or f"alert: {alert}\n" in rules, name
