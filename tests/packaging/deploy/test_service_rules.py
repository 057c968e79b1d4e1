"""The timing of the service alerts, evaluated by promtool with the shipped rules.

A scenario is a list of phases. Each phase has a length, the state that three servers export, and
the alerts that must fire. Those are compared at every evaluation, so a gap fails the test.
"""

import json
import re
from typing import NamedTuple

import pytest

from tests.packaging.deploy.alert_check import RULES
from tests.packaging.deploy.shipped import run
from tests.support.programs import require

pytestmark = pytest.mark.ci

STEP_S = 30
JOB = "Our registry-services"
STATES = ("passing", "warning", "critical", "maintenance", "away")
DOWN, GONE, DEGRADED = "ServiceDown", "ServiceGone", "ServiceDegraded"
LAST_RESORT, SCRAPE = "ServiceLastResort", "ServiceScrapeFails"
FAILS, ABSENT = "the scrape fails", "the service has no series"


class Phase(NamedTuple):
    minutes: float
    exported: object  # a result of web(), FAILS or ABSENT; or a list with one for each server
    firing: tuple = ()
    has_leader: bool = True


def web(routes=0, owner="shop", **instances):
    return {"routes": routes, "owner": owner, **instances}


HEALTHY, ROUTED = Phase(3, web(passing=3)), Phase(3, web(1, passing=3))
OUTAGE = [Phase(1, web(1, critical=2, away=1)), Phase(2, web(1, critical=2, away=1), [DOWN])]
SCENARIOS = {
    "an outage raises one alert after a minute": [
        ROUTED,
        *OUTAGE,
        Phase(10, web(1, critical=3), [DOWN]),
        ROUTED,
    ],
    "a short outage": [HEALTHY, Phase(1, web(critical=3)), HEALTHY],
    "a rolling deployment": [
        ROUTED,
        Phase(4, web(1, passing=3, critical=3)),
        Phase(8, web(1, passing=2, critical=1)),
        Phase(8, web(1, passing=1, maintenance=2)),
        Phase(0.5, web(1, owner="")),
        ROUTED,
    ],
    "maintenance and warnings without routes": [
        HEALTHY,
        Phase(6, web(maintenance=3)),
        Phase(6, web(warning=2, critical=1)),
    ],
    "an election": [ROUTED, Phase(2, FAILS), ROUTED],
    "an election during an outage": [
        ROUTED,
        *OUTAGE,
        Phase(2, FAILS, [DOWN]),
        Phase(2, [FAILS, web(1, critical=3), web(1, critical=3)], [DOWN]),
        Phase(1, [FAILS, web(1, passing=3), web(1, passing=3)]),
    ],
    "old counts raise no alert": [HEALTHY, Phase(0.5, web(critical=3)), Phase(3, FAILS), HEALTHY],
    "the last counts of a lost server hide no alert": [
        HEALTHY,
        Phase(1, [FAILS, web(critical=3), web(critical=3)]),
        Phase(6, [FAILS, web(critical=3), web(critical=3)], [DOWN]),
    ],
    "the owner changes during an outage": [
        ROUTED,
        *OUTAGE,
        Phase(1, [web(1, critical=3), web(1, "other", critical=3), FAILS], [DOWN]),
        Phase(3, web(1, "other", critical=3), [DOWN]),
    ],
    "failed instances are deregistered": [
        ROUTED,
        *OUTAGE,
        Phase(1, ABSENT, [DOWN]),
        Phase(5, ABSENT, [DOWN, GONE]),
        Phase(2, FAILS, [DOWN, GONE]),
        Phase(2, web(1, critical=1), [DOWN, GONE]),
        ROUTED,
    ],
    "instances are deregistered before the first alert": [
        HEALTHY,
        Phase(0.5, web(critical=3)),
        Phase(1, ABSENT),
        Phase(2, ABSENT, [GONE]),
        Phase(6, web(critical=1), [GONE]),
        HEALTHY,
    ],
    "a service that was down is removed after its recovery": [
        Phase(1, web(critical=3)),
        Phase(1, web(critical=3), [DOWN]),
        HEALTHY,
        Phase(1, ABSENT),
        Phase(2, ABSENT, [GONE]),
    ],
    "all programs crash": [
        HEALTHY,
        Phase(1, web(owner="", unavailable=1)),
        Phase(3, web(owner="", unavailable=1), [GONE]),
        HEALTHY,
    ],
    "a service with callers is wholly in maintenance": [
        HEALTHY,
        Phase(1, web(maintenance=3, unavailable=1)),
        Phase(2, web(maintenance=3, unavailable=1), [DOWN]),
        HEALTHY,
    ],
    "a job starts as critical and ends": [Phase(0.5, web(critical=1)), HEALTHY, Phase(5, ABSENT)],
    "a retired service is forgotten after an hour": [
        ROUTED,
        Phase(1, ABSENT),
        Phase(58, ABSENT, [GONE]),
        Phase(1.5, ABSENT, None),  # Prometheus 2 and 3 differ in the start of a range
        Phase(2, ABSENT),
    ],
    "a pinned route has no instances": [
        ROUTED,
        Phase(1, web(1, owner="")),
        Phase(65, web(1, owner=""), [GONE]),
        ROUTED,
    ],
    "half of the instances fail": [
        HEALTHY,
        Phase(5, web(passing=1, warning=1, critical=1, away=1)),
        Phase(1, web(passing=2, critical=2), [DEGRADED]),
        Phase(2, FAILS, [DEGRADED]),
        Phase(1, web(passing=2, critical=2), [DEGRADED]),
        Phase(1, web(critical=4), [DEGRADED]),
        Phase(1, web(critical=4), [DEGRADED, DOWN]),
        HEALTHY,
    ],
    "a degraded service is removed": [
        Phase(5, web(passing=1, critical=1)),
        Phase(1, web(passing=1, critical=1), [DEGRADED]),
        Phase(3, ABSENT),
    ],
    "routes lead only to instances with a warning": [
        ROUTED,
        Phase(1, web(1, warning=1, critical=1, last_resort=1)),
        Phase(6, web(1, warning=1, critical=1, last_resort=1), [LAST_RESORT]),
        Phase(2, FAILS, [LAST_RESORT]),
        ROUTED,
    ],
    "a shared database fails all checks": [
        ROUTED,
        Phase(1, web(1, critical=3, last_resort=1)),
        Phase(6, web(1, critical=3, last_resort=1), [DOWN, LAST_RESORT]),
        Phase(2, web(1, critical=3), [DOWN]),
        ROUTED,
    ],
    "a long failure of the scrapes keeps the alert": [
        ROUTED,
        *OUTAGE,
        Phase(5, FAILS, [DOWN]),
        Phase(65, FAILS, [DOWN, SCRAPE]),
        Phase(1, web(1, critical=3), [DOWN]),
        ROUTED,
    ],
    "the token is always denied": [Phase(5, FAILS), Phase(2, FAILS, [SCRAPE]), HEALTHY],
    "a lost quorum keeps the alert and raises only its own": [
        ROUTED,
        *OUTAGE,
        Phase(0.5, FAILS, [DOWN], has_leader=False),
        Phase(12, FAILS, [DOWN, "NoLeader"], has_leader=False),
    ],
}


def server_samples(phase, number):
    """Return the series that Prometheus stores for one server during a phase."""
    exported = phase.exported[number] if isinstance(phase.exported, list) else phase.exported
    own = f'job="{JOB.removesuffix("-services")}",instance="s{number}"'
    target = f'job="{JOB}",instance="s{number}",rollcall_scrape="services"'
    samples = {
        f"up{{{own}}}": 1,
        f"rollcall_http_connections{{{own}}}": 1,
        f"consul_server_isLeader{{{own}}}": int(phase.has_leader and number == 1),
        f"up{{{target}}}": int(exported != FAILS),
    }
    if exported not in (FAILS, ABSENT):
        labels = f'{target},datacenter="dc1",service_name="web"'
        for state in STATES:
            name = f'rollcall_service_instances{{{labels},state="{state}"}}'
            samples[name] = exported.get(state, 0)
        samples[f"rollcall_service_routes{{{labels}}}"] = exported["routes"]
        samples[f"rollcall_service_unavailable{{{labels}}}"] = exported.get("unavailable", 0)
        samples[f"rollcall_service_last_resort{{{labels}}}"] = exported.get("last_resort", 0)
        owner = f',owner="{exported["owner"]}"' if exported["owner"] else ""
        samples[f"rollcall_service_info{{{labels}{owner}}}"] = 1
    return samples


def firing_sample(alert):
    owner = "" if alert in (SCRAPE, "NoLeader") else ',owner="shop"'
    return {"labels": f'{{alertname="Rollcall{alert}"{owner}}}', "value": 1}


def promtool_test(name, phases):
    steps = [phase for phase in phases for _ in range(int(phase.minutes * 60 / STEP_S))]
    scrapes = [
        {k: v for number in range(3) for k, v in server_samples(phase, number).items()}
        for phase in steps
    ]
    return {
        "name": name,
        "interval": f"{STEP_S}s",
        "input_series": [
            {"series": series, "values": " ".join(str(s.get(series, "stale")) for s in scrapes)}
            for series in sorted(set().union(*scrapes))
        ],
        "promql_expr_test": [
            {
                "expr": 'count by (alertname, owner) (ALERTS{alertstate="firing"})',
                "eval_time": f"{step * STEP_S}s",
                "exp_samples": [firing_sample(alert) for alert in phase.firing],
            }
            for step, phase in enumerate(steps)
            if phase.firing is not None
        ],
    }


@pytest.mark.parametrize("name", SCENARIOS)
def test_alerts_fire_at_the_right_times(name, tmp_path):
    document = {
        "rule_files": [str(RULES)],
        "evaluation_interval": f"{STEP_S}s",
        "group_eval_order": ["rollcall", "rollcall-services"],
        "tests": [promtool_test(name, SCENARIOS[name])],
    }
    (tmp_path / "test.yaml").write_text(json.dumps(document))
    run(require("promtool"), "test", "rules", tmp_path / "test.yaml")


def test_each_service_alert_has_a_scenario():
    rules = RULES.read_text().partition("- name: rollcall-services")[2]
    tested = {a for phases in SCENARIOS.values() for phase in phases for a in phase.firing or ()}
    assert set(re.findall(r"alert: Rollcall(\w+)", rules)) == tested - {"NoLeader"}
