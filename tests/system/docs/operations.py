#!/usr/bin/env python3
"""Compares the operations pages with the program.  operations.py BIN

- docs/reference/metrics.md lists exactly the metrics in the source, with the types and labels
  that a server exports.
- docs/guides/monitoring.md lists exactly the alerts in deploy/monitoring/alerts.yaml, with their
  severities.
- Every message in a "Message" column of docs/troubleshooting.md is in the source. `...` stands
  for any text.
"""

import re
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "support"))
from cluster import until
from server import Server

ROOT = Path(__file__).resolve().parents[2]
SOURCE_DIRS = ("agent", "api", "base", "dns", "healthcheck", "raft", "registry")
STRING = r'"(?:[^"\\\n]|\\.)*"'
# Comments and character constants match too, so that a quote in them does not start a string.
TOKEN = re.compile(
    rf"/\*.*?\*/|'(?:[^'\\\n]|\\.)+'|({STRING}(?:\s*(?:{STRING}|PRI\w+))*)", re.DOTALL
)
METRIC_NAME = re.compile(r"(consul|rollcall|process)\.[\w.]+")
NOT_METRICS = {"rollcall.log"}
# The test server has no CRL, so it does not export this series.
NOT_EXPORTED = {"rollcall_tls_crl_expiry"}

Metric = tuple[str, frozenset[str]]  # type and label names


def source_strings() -> list[str]:
    """Returns the string literals of the server's source, with adjacent literals joined."""
    return [
        "".join(part[1:-1] for part in re.findall(STRING, literal))
        for folder in SOURCE_DIRS
        for path in (ROOT / folder).rglob("*.c")
        for literal in TOKEN.findall(path.read_text())
        if literal
    ]


def table_rows(page: str, first_column: str) -> Iterator[list[str]]:
    """Yields the cells of each row in the tables whose first column has this heading."""
    for table in re.findall(r"(?:^\|.*\n)+", (ROOT / page).read_text(), re.MULTILINE):
        head, _, *rows = (
            [cell.strip() for cell in row.split("|")[1:-1]] for row in table.splitlines()
        )
        if head[0] == first_column:
            yield from rows


def quoted(cell: str) -> list[str]:
    return re.findall(r"`([^`]+)`", cell)


def scrape(binary: str) -> str:
    """Returns the metrics of a server with a certificate, scheduled snapshots and a restore."""
    with tempfile.TemporaryDirectory() as folder:
        for command in (["ca", "create"], ["cert", "create", "-server"]):
            subprocess.run([binary, "tls", *command], cwd=folder, capture_output=True, check=True)
        files = {
            "ca_file": f"{folder}/consul-agent-ca.pem",
            "cert_file": f"{folder}/dc1-server-consul-0.pem",
            "key_file": f"{folder}/dc1-server-consul-0-key.pem",
        }
        config = {"tls": {"defaults": files}, "snapshot_agent": {"local_storage": {"path": folder}}}
        with Server(binary, config) as server:
            snapshot = server.call("GET", "/v1/snapshot")[1]
            status, body, _ = server.call("PUT", "/v1/snapshot", snapshot)
            assert status == 200, body

            def metrics() -> str:
                return str(server.call("GET", "/v1/agent/metrics?format=prometheus")[1].decode())

            until("the certificate metrics", lambda: "rollcall_tls_chain_expiry" in metrics())
            return metrics()


def exported_metrics(binary: str) -> dict[str, Metric]:
    text = scrape(binary)
    metrics = {}
    for name, kind in re.findall(r"^# TYPE (\w+) (\w+)$", text, re.MULTILINE):
        labels = " ".join(re.findall(rf"^{name}\{{(.*)\}} ", text, re.MULTILINE))
        metrics[name] = (kind, frozenset(re.findall(r'(\w+)="', labels)) - {"quantile"})
    return metrics


def check_metrics(binary: str, strings: list[str]) -> Iterator[str]:
    documented = {
        quoted(name)[0]: (kind, frozenset(quoted(labels)))
        for name, kind, labels, _ in table_rows("docs/reference/metrics.md", "Metric")
    }
    declared = {s.replace(".", "_") for s in set(strings) - NOT_METRICS if METRIC_NAME.fullmatch(s)}
    exported = exported_metrics(binary)
    for name in sorted((declared | exported.keys()) - documented.keys()):
        yield f"metrics.md does not list {name}"
    for name in sorted(documented.keys() - declared):
        yield f"metrics.md lists {name}, which is not in the source"
    for name in sorted((documented.keys() & declared) - NOT_EXPORTED):
        if documented[name] != exported.get(name):
            yield f"{name}: metrics.md has {documented[name]}, the server {exported.get(name)}"


def check_alerts() -> Iterator[str]:
    rules = (ROOT / "deploy/monitoring/alerts.yaml").read_text()
    defined = set(re.findall(r"alert: (\w+).*?severity: (\w+)", rules, re.DOTALL))
    documented = {
        (quoted(row[0])[0], row[1]) for row in table_rows("docs/guides/monitoring.md", "Alert")
    }
    for name, severity in sorted(defined ^ documented):
        yield f"{name} with severity {severity} is in only one of monitoring.md and alerts.yaml"


def check_messages(strings: list[str]) -> Iterator[str]:
    messages = [
        m for row in table_rows("docs/troubleshooting.md", "Message") for m in quoted(row[0])
    ]
    if not messages:
        yield "troubleshooting.md has no table of messages"
    source = "\n".join(strings)
    for message in messages:
        pattern = ".*".join(
            re.escape(part.strip()) for part in message.split("...") if part.strip()
        )
        if not re.search(pattern, source):
            yield f"troubleshooting.md quotes a message that is not in the source: {message}"


def main() -> int:
    if len(sys.argv) != 2:
        print("usage: tests/docs/operations.py BIN\n0 passed, 1 failed")
        return 1
    strings = source_strings()
    results = [
        list(check_metrics(str(Path(sys.argv[1]).resolve()), strings)),
        list(check_alerts()),
        list(check_messages(strings)),
    ]
    for faults in results:
        for fault in faults:
            print(f"FAIL {fault}")
    failed = sum(map(bool, results))
    print(f"{len(results) - failed} passed, {failed} failed")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
