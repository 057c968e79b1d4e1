"""Alerts last as long as their problem, and clusters in one Prometheus do not affect each other.

promtool evaluates the shipped rules, and those that the chart renders for a release.
"""

import json
import re

import pytest

from tests.packaging.deploy.alert_check import RULES
from tests.packaging.deploy.shipped import DEPLOY, by_kind, load_yaml, run
from tests.support.programs import conda_program, require

pytestmark = pytest.mark.ci

HOURS = 60  # longer than two ranges of any rule
CHART = pytest.param("chart", marks=pytest.mark.long)  # only the long level installs helm


def release_rules(name, namespace):
    command = [conda_program("helm"), "template", name, DEPLOY / "helm/rollcall", "-n", namespace]
    values = "serviceMonitor.enabled=true,alerts.enabled=true"
    return by_kind(load_yaml(run(*command, "--set", values)))["PrometheusRule"]["spec"]


def shipped_rules():
    return load_yaml(RULES.read_text())[0]


def series(name, values, job="rollcall", namespace="production", instance="s0", **labels):
    labels |= {"job": job, "namespace": namespace, "instance": instance}
    text = ",".join(f'{key}="{value}"' for key, value in labels.items())
    return {"series": f"{name}{{{text}}}", "values": values}


def evaluate(folder, specs, inputs, expected, interval="1m"):
    """`expected` maps a time to the firing alerts, each as (name, job, namespace)."""
    require("promtool")
    groups = [
        {**group, "name": f"{group['name']}-{number}"}
        for number, spec in enumerate(specs)
        for group in spec["groups"]
    ]
    (folder / "rules.yaml").write_text(json.dumps({"groups": groups}))
    labels = '{{alertname="Rollcall{}",job="{}",namespace="{}"}}'
    checks = [
        {
            "expr": 'group by (alertname, job, namespace) (ALERTS{alertstate="firing"})',
            "eval_time": time,
            "exp_samples": [
                {"labels": labels.format(*alert).replace(',job=""', ""), "value": 1}
                for alert in alerts
            ],
        }
        for time, alerts in expected.items()
    ]
    document = {
        "rule_files": ["rules.yaml"],
        "evaluation_interval": interval,
        "group_eval_order": [group["name"] for group in groups],
        "tests": [{"interval": interval, "input_series": inputs, "promql_expr_test": checks}],
    }
    (folder / "test.yaml").write_text(json.dumps(document))
    run("promtool", "test", "rules", folder / "test.yaml")


def in_production(*names):
    return [(name, "rollcall", "production") for name in names]


def hourly_outage(instance, up_while_down):
    """A target that is down from hour 2, and returns after HOURS."""
    gap = f"1 1 stale _x{HOURS - 1} 1"
    return [
        series("up", f"1 1 {up_while_down} 1", instance=instance),
        series("rollcall_http_connections", gap, instance=instance),
    ]


@pytest.mark.parametrize("healthy_servers", [0, 1])
def test_alerts_for_a_server_last_until_it_returns(healthy_servers, tmp_path):
    inputs = hourly_outage("s0", f"0x{HOURS - 1}")
    if healthy_servers:
        inputs.append(series("rollcall_http_connections", f"1x{HOURS + 2}", instance="s1"))
    firing = in_production("ServerDown", *["AllDown"] * (not healthy_servers))
    expected = {f"{hour}h": firing for hour in range(3, HOURS + 2)}
    evaluate(tmp_path, [shipped_rules()], inputs, expected | {f"{HOURS + 2}h": []}, "1h")


def test_client_agent_that_stays_down_is_not_taken_for_a_server(tmp_path):
    inputs = hourly_outage("a0", f"0x{HOURS - 1}")
    inputs.append(series("rollcall_client_disconnected_seconds", "0 0 stale", instance="a0"))
    evaluate(tmp_path, [shipped_rules()], inputs, {f"{hour}h": [] for hour in range(HOURS)}, "1h")


@pytest.mark.parametrize("source", ["file", CHART])
def test_cluster_without_targets_is_down_until_it_can_be_taken_as_retired(source, tmp_path):
    rules = shipped_rules() if source == "file" else release_rules("rollcall", "production")
    inputs, down = hourly_outage("s0", f"stale _x{HOURS - 1}"), in_production("AllDown")
    expected = {"3h": down, "24h": down, f"{HOURS}h": down * (source == "chart")}
    evaluate(tmp_path, [rules], inputs, expected | {f"{HOURS + 2}h": []}, "1h")


@pytest.mark.parametrize(
    ("alert", "metric", "labels"),
    [
        ("SnapshotFails", "rollcall_task_failing", {"task": "snapshot"}),
        ("ServerDiverged", "rollcall_condition", {"condition": "diverged"}),
        ("Problem", "rollcall_condition", {"condition": "backup_failed"}),
        ("Problem", "rollcall_condition", {"condition": "cannot_reconnect"}),
    ],
)
def test_alert_follows_a_state_without_further_events(alert, metric, labels, tmp_path):
    inputs = [series(metric, f"0 1x{HOURS - 1} 0", **labels)]
    firing = in_production(alert)
    expected = {"2h": firing, f"{HOURS}h": firing, f"{HOURS + 1}h": []}
    evaluate(tmp_path, [shipped_rules()], inputs, expected, "1h")


def running_cluster(job, namespace, web_state):
    services = {"job": f"{job}-services", "namespace": namespace, "rollcall_scrape": "services"}
    web = {**services, "datacenter": "dc1", "service_name": "web"}
    own = ("up", "rollcall_http_connections", "consul_server_isLeader")
    return [
        *(series(name, "1x10", job, namespace) for name in own),
        series("up", "1x10", **services),
        series("rollcall_service_info", "1x10", **web),
        *(
            series("rollcall_service_instances", f"{int(each == web_state)}x10", state=each, **web)
            for each in ("passing", "critical")
        ),
    ]


CLUSTERS = [("rollcall", "production"), ("rollcall", "staging"), ("other", "production")]


@pytest.mark.parametrize("source", ["file", CHART])
def test_clusters_are_evaluated_separately(source, tmp_path):
    specs = [shipped_rules()] if source == "file" else [release_rules(*each) for each in CLUSTERS]
    inputs = running_cluster(*CLUSTERS[0], "critical")
    inputs += running_cluster(*CLUSTERS[1], "passing") + running_cluster(*CLUSTERS[2], "passing")
    inputs.append(series("up", "0x10", namespace="staging", instance="s1"))
    inputs.append(series("rollcall_http_connections", "1x10", instance="s1"))
    evaluate(tmp_path, specs, inputs, {"10m": [("ServiceDown", "rollcall-services", "production")]})


@pytest.mark.long
def test_rules_of_a_release_ignore_other_releases(tmp_path):
    inputs = []
    for job, namespace in [*CLUSTERS, ("registry", "production")]:
        inputs += running_cluster(job, namespace, "critical")
        labels = f'{{namespace="{namespace}",cronjob="{job}-backup"}}'
        name = f"kube_cronjob_status_last_schedule_time{labels}"
        inputs.append({"series": name, "values": "0x50"})
    rules = release_rules("registry", "production")
    down = ("ServiceDown", "registry-services", "production")
    evaluate(tmp_path, [rules], inputs, {"10m": [down]})
    backups = [each for each in inputs if "cronjob" in each["series"]]
    evaluate(tmp_path, [rules], backups, {"50m": [("BackupJobFails", "", "production")]})
    evaluate(tmp_path, [rules], backups[:-1], {"50m": []})


@pytest.mark.long
def test_chart_restricts_every_selector():
    """A metric with a prefix that the chart does not know would be left without a namespace."""
    not_metrics = r'"[^"]*"|\[\w+\]|\b(by|on|without|ignoring|group_\w+) \([^)]*\)|\w+ ?\('
    for group in release_rules("rollcall", "production")["groups"]:
        for rule in group["rules"]:
            rest = re.sub(r"[\w:]+\{namespace=[^}]*\}", "", rule["expr"])
            words = set(re.findall(r"\b[A-Za-z][\w:]*", re.sub(not_metrics, "", rest)))
            assert words <= {"and", "or", "unless", "bool", "max", "sum", "group", "topk"}, rule


def test_every_grouping_keeps_the_namespace():
    groupings = re.findall(r"\b(?:by|on) \(([^)]*)\)", RULES.read_text())
    assert [labels for labels in groupings if "namespace" not in labels] == []


def test_dashboard_shows_the_present_state_of_one_cluster():
    dashboard = json.loads((DEPLOY / "monitoring/grafana-dashboard.json").read_text())
    for panel in dashboard["panels"]:
        for target in panel["targets"]:
            selectors = re.findall(r"\b(?:consul|rollcall|process)_\w+(\{.*?\})?", target["expr"])
            assert all('namespace="$namespace"' in each for each in selectors), panel["title"]
            # A range query would show the last value from before an outage.
            assert panel["type"] != "stat" or target["instant"], panel["title"]


@pytest.mark.long
def test_alerts_of_agents_without_a_namespace_get_that_of_the_release():
    groups = release_rules("rollcall", "production")["groups"]
    labels = {rule.get("alert"): rule.get("labels") for group in groups for rule in group["rules"]}
    for name in ("RollcallClientDisconnected", "RollcallClientUnsynced"):
        assert labels[name] == {"severity": "warning", "namespace": "production"}


def test_scrape_jobs_keep_their_names():
    """Users' queries and routes select the label job."""
    for job in load_yaml((DEPLOY / "monitoring/scrape.yaml").read_text())[0]["scrape_configs"]:
        assert "job" not in [rule.get("target_label") for rule in job.get("relabel_configs", [])]
