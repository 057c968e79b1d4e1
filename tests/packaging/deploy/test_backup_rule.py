"""The alert for the chart's backup CronJob, on series in the form of kube-state-metrics."""

import json

import pytest

from tests.packaging.deploy.alert_check import FIRING, RULES
from tests.packaging.deploy.shipped import run
from tests.support.programs import require

pytestmark = pytest.mark.ci

JOB_MINUTES, ALERT_MINUTES = 20, 45
# The CronJob's name, whether each hourly Job succeeds, and the minutes in which the alert fires.
CASES = {
    "successes": ("rollcall-backup", [True, True, True], range(0)),
    "one failure": ("rollcall-backup", [True, False, True], range(60 + ALERT_MINUTES, 140)),
    "no success": ("prod-rollcall-backup", [False, False], range(ALERT_MINUTES, 120)),
    "another program": ("postgres-backup", [False, False], range(0)),
}


@pytest.mark.parametrize(("name", "results", "firing"), CASES.values(), ids=CASES)
def test_alert_fires_from_a_failure_to_the_next_success(name, results, firing, tmp_path):
    minutes = range(60 * len(results))
    successes = [60 * hour + JOB_MINUTES for hour, succeeds in enumerate(results) if succeeds]
    values = {
        "schedule": [minute // 60 * 3600 for minute in minutes],
        "successful": [max((60 * s for s in successes if s <= m), default="_") for m in minutes],
    }
    labels = f'{{namespace="infra",cronjob="{name}"}}'
    alert = [{"labels": '{alertname="RollcallBackupJobFails"}', "value": 1}]
    test = {
        "interval": "1m",
        "input_series": [
            {
                "series": f"kube_cronjob_status_last_{kind}_time{labels}",
                "values": " ".join(map(str, samples)),
            }
            for kind, samples in values.items()
        ],
        "promql_expr_test": [
            {"expr": FIRING, "eval_time": f"{m}m", "exp_samples": alert if m in firing else []}
            for m in minutes
        ],
    }
    (tmp_path / "test.yaml").write_text(json.dumps({"rule_files": [str(RULES)], "tests": [test]}))
    run(require("promtool"), "test", "rules", tmp_path / "test.yaml")
