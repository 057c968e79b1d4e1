"""The metrics, alerts and messages on the operations pages match the program."""

import re
import shutil
import subprocess

import pytest

from tests.support.harness import ROOT, until
from tests.support.xds_client import with_xds
from tests.system.kubernetes.heartbeats import running_sync

pytestmark = pytest.mark.ci

SOURCE_DIRS = [
    "agent",
    "api",
    "base",
    "cluster",
    "dns",
    "healthcheck",
    "raft",
    "registry",
    "transport",
]
STRING = r'"(?:[^"\\\n]|\\.)*"'
# Comments and character constants match too, so that a quote in them does not start a string.
TOKEN = re.compile(
    rf"/\*.*?\*/|'(?:[^'\\\n]|\\.)+'|({STRING}(?:\s*(?:{STRING}|PRI\w+))*)", re.DOTALL
)
METRIC_NAME = re.compile(r"(consul|rollcall|process)\.[\w.]+")
NOT_METRICS = {"rollcall..", "rollcall.json", "rollcall.log"}
# The test server has no CRL, so it does not export this series.
NOT_EXPORTED = {"rollcall_tls_crl_expiry"}
RELEASED_NAMING_EXCEPTIONS = 25


def source_strings(folders):
    """The string literals of the source in folders, with adjacent literals joined."""
    return [
        "".join(part[1:-1] for part in re.findall(STRING, literal))
        for folder in folders
        for path in (ROOT / folder).rglob("*.c")
        for literal in TOKEN.findall(path.read_text())
        if literal
    ]


@pytest.fixture
def exported_metrics(server, client_agent, binary, tmp_path):
    """The type and labels of each metric of a client agent, and of a server with all features."""
    for command in (["ca", "create"], ["cert", "create", "-server"]):
        subprocess.run([binary, "tls", *command], cwd=tmp_path, capture_output=True, check=True)
    files = {
        "ca_file": f"{tmp_path}/consul-agent-ca.pem",
        "cert_file": f"{tmp_path}/dc1-server-consul-0.pem",
        "key_file": f"{tmp_path}/dc1-server-consul-0-key.pem",
    }
    snapshots = {"local_storage": {"path": str(tmp_path)}}
    node = server(config=with_xds({"tls": {"defaults": files}, "snapshot_agent": snapshots}))
    node.put("/v1/snapshot", node.request("GET", "/v1/snapshot").body)
    running_sync(node)

    agent = client_agent(node)

    def scrape():
        path = "/v1/agent/metrics?format=prometheus"
        return agent.request("GET", path).text + node.request("GET", path).text

    until("the certificate metrics", lambda: "rollcall_tls_chain_expiry" in scrape())
    text, metrics = scrape(), {}
    for name, kind in re.findall(r"^# TYPE (\w+) (\w+)$", text, re.MULTILINE):
        labels = " ".join(re.findall(rf"^{name}\{{(.*)\}} ", text, re.MULTILINE))
        metrics[name] = (kind, set(re.findall(r'(\w+)="', labels)) - {"quantile"})
    return metrics


def table_rows(page, first_column):
    """Yield the cells of each row in the tables whose first column has this heading."""
    for table in re.findall(r"(?:^\|.*\n)+", (ROOT / page).read_text(), re.MULTILINE):
        head, _, *rows = (
            [cell.strip() for cell in row.split("|")[1:-1]] for row in table.splitlines()
        )
        if head[0] == first_column:
            yield from rows


def quoted(cell):
    return re.findall(r"`([^`]+)`", cell)


def test_metrics_page_lists_each_metric_with_its_type_and_labels(exported_metrics):
    documented = {
        quoted(name)[0]: (kind, set(quoted(labels)))
        for name, kind, labels, _ in table_rows("docs/reference/metrics.md", "Metric")
    }
    names = filter(METRIC_NAME.fullmatch, set(source_strings(SOURCE_DIRS)) - NOT_METRICS)
    assert set(documented) == {name.replace(".", "_") for name in names}
    for name in NOT_EXPORTED:
        del documented[name]
        exported_metrics.pop(name, None)
    assert documented == exported_metrics


def test_only_the_listed_metrics_break_the_prometheus_conventions():
    """The test above ties the page to the server. Give a new metric a conforming name."""
    promtool = shutil.which("promtool") or pytest.skip("not installed: promtool")
    page, exposition = "docs/reference/metrics.md", ""
    for cell, kind, labels, _ in table_rows(page, "Metric"):
        name, pairs = quoted(cell)[0], ",".join(f'{label}="x"' for label in quoted(labels))
        sample = f"{name}_count" if kind == "summary" else name
        exposition += f"# HELP {name} Text.\n# TYPE {name} {kind}\n{sample}{{{pairs}}} 1\n"
    command = [promtool, "check", "metrics"]
    result = subprocess.run(command, input=exposition, capture_output=True, text=True, check=False)
    reported = {line.split()[0] for line in result.stderr.splitlines()}
    listed = {name for _, names in table_rows(page, "Exception") for name in quoted(names)}
    assert reported == listed, result.stderr
    assert len(listed) == RELEASED_NAMING_EXCEPTIONS


def test_monitoring_page_lists_each_alert_with_its_severity():
    rules = (ROOT / "deploy/monitoring/alerts.yaml").read_text()
    defined = set()
    for rule in rules.split("- alert: ")[1:]:
        label = re.search(r"labels: \{severity: (\w+)", rule)
        defined.add((rule.split()[0], label[1] if label else "That of the condition"))
    rows = table_rows("docs/guides/monitoring.md", "Alert")
    assert {(quoted(row[0])[0], row[1]) for row in rows} == defined


def test_troubleshooting_page_quotes_messages_of_the_source():
    """In a quoted message, `...` stands for any text."""
    rows = table_rows("docs/troubleshooting.md", "Message")
    messages = [message for row in rows for message in quoted(row[0])]
    assert messages
    source = "\n".join(source_strings([*SOURCE_DIRS, "cli"]))

    def is_in_source(message):
        parts = filter(None, map(str.strip, message.split("...")))
        return re.search(".*".join(map(re.escape, parts)), source)

    assert [message for message in messages if not is_in_source(message)] == []
