"""Records the metrics of servers during a fault, and evaluates the alert rules with promtool.

The measurements are extrapolated to an hour: gauges keep their last value, and counters keep
their rate. The series are saved in build/deploy/alerts.
"""

import http.client
import json
import re
import time

from tests.packaging.deploy.shipped import DEPLOY, run
from tests.support.harness import ROOT, until

RULES = DEPLOY / "monitoring/alerts.yaml"
OUTPUT = ROOT / "build/deploy/alerts"
STEP_S, HEALTHY_STEPS, FAULTY_STEPS = 15, 24, 240  # 6 minutes, then an hour
JOB = "Our registry"  # the rules must work with any job name
FIRING = 'group by (alertname) (ALERTS{alertstate="firing"})'


class Scrape:
    """The metrics of one server at one time. A key of `series` is "name{labels"."""

    def __init__(self, server, names):
        self.time, self.up = time.monotonic(), True
        try:
            text = server.request("GET", "/v1/agent/metrics?format=prometheus", timeout_s=5).text
        except (OSError, http.client.HTTPException):
            text, self.up = "", False
        self.counters = {"consul_raft_applied_index"}
        for name, kind in re.findall(r"^# TYPE (\w+) (counter|summary)$", text, re.MULTILINE):
            self.counters |= {name} if kind == "counter" else {f"{name}_sum", f"{name}_count"}
        self.series = {
            f"{name}{{{labels}": float(value)
            for name, labels, value in re.findall(r"^(\w+)(?:\{(.*)\})? (\S+)$", text, re.MULTILINE)
            if name in names and "quantile" not in labels
        }


class Recording:
    def __init__(self, name, expected):
        self.name, self.expected = name, expected
        self.names = set(re.findall(r"\b((?:consul|rollcall|process)_\w+)\b", RULES.read_text()))
        self.healthy, self.first, self.last = {}, {}, {}

    def scrape(self, servers):
        return {server.name: Scrape(server, self.names) for server in servers}

    def record_healthy(self, *servers):
        """Record a time without problems. Those of the start would otherwise last 6 minutes."""

        def is_healthy():
            self.healthy = self.scrape(servers)
            series = [each for scrape in self.healthy.values() for each in scrape.series.items()]
            return not any(value for name, value in series if "server_joining" in name)

        until("the end of the start", is_healthy)

    def record_faulty(self, *servers):
        """The first and the last call determine the rates of counters."""
        self.last = self.scrape(servers)
        self.first = self.first or self.last

    def total(self, server, text):
        """Call record_faulty(), and return the sum of the series whose names contain text."""
        self.record_faulty(server)
        return sum(value for name, value in self.last[server.name].series.items() if text in name)

    def values(self, instance, name):
        first, last = self.first[instance], self.last[instance]
        healthy = f"{self.healthy[instance].series.get(name, 0):f}x{HEALTHY_STEPS}"
        if name not in last.series:
            return f"{healthy} stale"
        value, increase = last.series[name], 0.0
        if name.partition("{")[0] in last.counters and first.series and last.time > first.time:
            increase = max(0.0, value - first.series.get(name, 0))
            increase *= STEP_S / (last.time - first.time)
        return f"{healthy} {value:f}+{increase:f}x{FAULTY_STEPS}"

    def input_series(self, drop_targets):
        for instance, healthy in self.healthy.items():
            labels, last = f'job="{JOB}",instance="{instance}"', self.last[instance]
            up = "stale" if drop_targets and not last.up else f"{int(last.up)}x{FAULTY_STEPS}"
            yield {"series": f"up{{{labels}}}", "values": f"1x{HEALTHY_STEPS} {up}"}
            for name in sorted({*healthy.series, *last.series}):
                if "log_sync" in name and "DiskSlow" not in self.expected:
                    continue  # the disk of a machine that runs tests may really be slow
                comma = "" if name.endswith("{") else ","
                yield {"series": f"{name}{comma}{labels}}}", "values": self.values(instance, name)}

    def promtool_test(self, drop_targets):
        samples = [
            {"labels": f'{{alertname="Rollcall{alert}"}}', "value": 1}
            for alert in self.expected
            if not (drop_targets and alert == "ServerDown")
        ]
        checks = [(HEALTHY_STEPS - 1, []), (HEALTHY_STEPS + FAULTY_STEPS * 4 // 5, samples)]
        test = {
            "name": self.name,
            "interval": f"{STEP_S}s",
            "input_series": list(self.input_series(drop_targets)),
            "promql_expr_test": [
                {"expr": FIRING, "eval_time": f"{step * STEP_S}s", "exp_samples": firing}
                for step, firing in checks
            ],
        }
        return {"rule_files": [str(RULES)], "evaluation_interval": f"{STEP_S}s", "tests": [test]}

    def check_alerts(self):
        """No alert may fire before the fault, and exactly the expected alerts during it.

        Service discovery drops targets that are down, so that case is checked as well.
        """
        OUTPUT.mkdir(parents=True, exist_ok=True)
        for drop_targets in {False, not all(scrape.up for scrape in self.last.values())}:
            path = OUTPUT / f"{self.name}{'-without-targets' * drop_targets}.yaml"
            path.write_text(json.dumps(self.promtool_test(drop_targets), indent=1))
            run("promtool", "test", "rules", path)
