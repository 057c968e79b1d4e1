"""What an operator learns from Alertmanager's notifications and from `rollcall status`."""

import contextlib
import copy
import json
import re

from tests.packaging.deploy.alert_check import RULES
from tests.packaging.deploy.monitoring import Monitoring
from tests.packaging.deploy.shipped import load_yaml
from tests.support.harness import ROOT, until
from tests.system.chaos.soak.lifecycle.production import documented

PENDING_S = 20  # replaces the `for` of every alert, which is from 30 s to 30 minutes
GENERAL_ALERTS = ("RollcallProblem", "RollcallAgentProblem")  # their label names the condition
LIMIT_S = 150  # some conditions remain for a minute
LAST_LIMIT_S = 240  # xds_refused remains for 3 minutes after a denied permission
TOKEN_RULES = " ".join(
    f'{resource}_prefix "" {{ policy = "read" }}' for resource in ("agent", "service", "node")
)


def scrape_jobs(site, identity):
    """Yield the guide's job with mTLS, and the job for service alerts, for each datacenter."""
    text = documented(ROOT / "docs/guides/monitoring.md", "yaml")[0]
    text = text.replace("/etc/prometheus/rollcall", str(identity.folder))
    [template] = load_yaml(text)[0]["scrape_configs"]
    if identity.certificate:
        template["tls_config"]["cert_file"] = str(identity.certificate)
        template["tls_config"]["key_file"] = str(identity.key)
    for dc in site.datacenters:
        targets = {"targets": [f"{server.host}:8501" for server in dc.servers]}
        job = copy.deepcopy(template) | {"job_name": dc.name, "static_configs": [targets]}
        yield job
        yield job | {
            "job_name": f"{dc.name}-services",
            "metrics_path": "/v1/x/metrics/services",
            "params": {},
            "static_configs": [targets | {"labels": {"rollcall_scrape": "services"}}],
        }


def identity_of(labels):
    return labels["alertname"], labels["job"], labels.get("condition")


def is_guard(problem):
    """A guard is reported for as long as versions with different protection run side by side."""
    return "another version of the service protects" in problem["Cause"]


def is_waiting_version(problem):
    """The newest version of a route waits while a feature keeps its instances from passing."""
    return "takes effect when one of its instances passes" in problem["Cause"]


class Alarms:
    """Reports each paging alert that no running event expects. An alert pages if it is critical."""

    def __init__(self, site, cleanup):
        self.site, self.firing = site, {}  # the fingerprint of an alert -> its identity
        self.expected = []  # the identities of the alerts that the running events cause
        site.grant("metrics", TOKEN_RULES)
        identity = site.add_client("prometheus", Policies=[{"Name": "metrics"}])
        rules = re.sub(r"for: \d+[sm]", f"for: {PENDING_S}s", RULES.read_text())
        jobs = list(scrape_jobs(site, identity))
        folder = site.directory / "monitoring"
        self.monitoring = Monitoring(cleanup, folder, rules, jobs, self._receive, interval_s=2)

    def _receive(self, notification):
        for alert in notification["alerts"]:
            key, labels = alert["fingerprint"], alert["labels"]
            if alert["status"] != "firing":
                self.firing.pop(key, None)
            elif key not in self.firing:
                self.firing[key] = identity_of(labels)
                name = " ".join(filter(None, map(labels.get, ("alertname", "condition"))))
                self.site.count(f"alerts ({name}, {labels['severity']})")
                if labels["severity"] == "critical" and self.firing[key] not in self.expected:
                    self.site.report(f"an alert has paged without a fault: {labels}")

    def _status(self, dc):
        done = self.site.command(dc.servers, "status", "-format=json")
        return json.loads(done.stdout)["Problems"] if done.returncode < 2 else None

    def problems(self, dc):
        """Return the problems that `rollcall status` lists, or None if it fails."""
        listed = self._status(dc)
        return listed and [problem for problem in listed if not is_guard(problem)]

    def _wait(self, condition, problem):
        try:
            until("", lambda: self.site.stopping.is_set() or condition(), LIMIT_S, interval_s=1)
        except AssertionError:
            self.site.report(problem)

    @contextlib.contextmanager
    def expecting(self, dc, condition, subject, alert):
        """Yield a function that waits for both signs of a fault. They must end after the block.

        The problem's text must contain the subject.
        """
        identity = (alert, dc.name, condition if alert in GENERAL_ALERTS else None)

        def is_listed():
            listed = (p for p in self.problems(dc) or [] if p["Condition"] == condition)
            return any(
                subject in problem["Node"] + problem["Subject"] and not is_waiting_version(problem)
                for problem in listed
            )

        def is_firing():
            return identity in list(self.firing.values())

        def has_resolved():
            is_shared = condition == "route_rejected" and any(
                is_guard(problem) or is_waiting_version(problem)
                for problem in self._status(dc) or []
            )
            return is_shared or not is_firing()

        def wait():
            self._wait(is_listed, f"rollcall status does not list {condition} for {subject}")
            self._wait(is_firing, f"the alert {alert} does not fire for {condition}")
            self.site.count("faults reported")

        self.expected.append(identity)
        yield wait
        self._wait(lambda: not is_listed(), f"rollcall status lists {condition} after the repair")
        self._wait(has_resolved, f"the alert {alert} fires after the repair")
        self.expected.remove(identity)

    def verify(self):
        """Without a fault, no problem remains."""
        for dc in self.site.datacenters:
            try:
                until("", lambda dc=dc: self.problems(dc) == [], LAST_LIMIT_S, interval_s=1)
            except AssertionError:
                self.site.report(f"rollcall status lists problems: {self.problems(dc)}")
