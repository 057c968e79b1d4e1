"""`ready`, `operator`, `snapshot`, `debug` and `troubleshoot`: output and exit status."""

import json
import signal
import subprocess
import tarfile
import time

import pytest

from tests.support.harness import until
from tests.support.ports import free_ports
from tests.system.cli.background import background_command

USAGE = """\
Billable Service Instances Total: 1
dc1 Billable Service Instances: 1

Billable Services
Services      Service instances
2             1

Connect Services
Type                     Service instances
api-gateway              0
"""
USAGE_BY_DATACENTER = """\
Datacenter      Services      Service instances
dc1             2             1

Total           2             1
"""


@pytest.fixture(scope="module")
def node(module_server):
    return module_server()


def test_min_quorum_applies_to_settled(server):
    single = server()
    single.output("operator", "autopilot", "set-config", "-min-quorum=3")
    until(
        "the reason",
        lambda: b"lower autopilot.min_quorum" in single.cli("ready", "-settled").stderr,
    )


def test_ready_succeeds_or_prints_the_reason(node, server):
    assert node.output("ready") == node.output("ready", "-settled") == ""
    closed = f"-http-addr=127.0.0.1:{free_ports(1)[0]}"
    assert "connection refused" in node.output("ready", closed, status=1)
    alone = server(start=False, config={"bootstrap_expect": 3})
    alone.start(wait=False)
    flag = f"-http-addr={alone.http_address}"
    until("the reason", lambda: "No cluster leader" in node.output("ready", flag, status=1), 30)


def test_operator_usage_counts_instances(node):
    usage = ("operator", "usage", "instances")
    node.output("services", "register", "-name=u")
    assert node.output(*usage).startswith(USAGE)
    billable = node.output(*usage, "-all-datacenters", "-billable")
    assert USAGE_BY_DATACENTER in billable and "Connect" not in billable
    assert node.output(*usage, "-connect").startswith("Connect Services\n")
    node.output(*usage, "-connect", "-billable", status=1)
    node.output("services", "deregister", "-id=u")


def test_operator_feature_lists_no_gates(node):
    assert node.output("operator", "feature", "list").split()[:3] == ["Name", "Stage", "Desired"]
    assert 'unknown feature gate "x"' in node.output("operator", "feature", "get", "x", status=1)
    response = node.request("GET", "/v1/operator/features")
    assert (response.status, response.body, response.headers["X-Consul-Index"]) == (200, b"[]", "1")
    started = time.monotonic()
    assert node.request("GET", "/v1/operator/features?index=1&wait=1s").body == b"[]"
    assert time.monotonic() - started >= 1, "the query did not block"


def test_snapshot_decode_prints_one_record_per_line(server, tmp_path):
    node, snapshot = server(), tmp_path / "state.snap"
    node.output("kv", "put", "-flags=7", "snap/a", "x")
    node.output("services", "register", "-name=snap", "-id=snap-1", "-port=80")
    session = node.put("/v1/session/create", {"Name": "snap"})["ID"]
    holder = node.put("/v1/session/create", {"Name": "holder", "TTL": "1h"})["ID"]
    assert node.put(f"/v1/kv/job/.lock?acquire={holder}") is True
    node.put("/v1/kv/a/%3C%C3%BC%26%22x?flags=18446744073709551615", "two\nlines")
    node.put("/v1/kv/a/dir/")
    node.output("kv", "import", '[{"key": "q//r", "value": "eA=="}]')
    query = node.call("POST", "/v1/query", {"Name": "snap", "Service": {"Service": "snap"}})["ID"]
    node.output("snapshot", "save", snapshot)
    lines = [json.loads(line) for line in node.output("snapshot", "decode", snapshot).splitlines()]
    assert all(list(line) == ["Data", "Type"] for line in lines)
    meta = json.loads(node.output("snapshot", "inspect", "-format=json", snapshot))["Meta"]
    assert lines[0] == {"Type": "SnapshotHeader", "Data": {**meta, "Version": 1}}

    def records(kind):
        return [line["Data"] for line in lines if line["Type"] == kind]

    def registered(field):
        return [record[field] for record in records("Register") if field in record]

    assert records("KVS") == node.get("/v1/kv/?recurse")
    assert records("Session") == node.get("/v1/session/list")
    assert session in [record["ID"] for record in records("Session")]
    assert [record["ID"] for record in records("PreparedQuery")] == [query]
    assert [service["ID"] for service in registered("Service")] == ["consul", "snap-1"]
    assert [check["CheckID"] for check in registered("Check")] == ["serfHealth"]
    assert registered("Address") == ["127.0.0.1"]
    assert "service.snap" in [record["Key"] for record in records("Index")]


def test_snapshot_inspect_groups_keys_by_prefix(node, tmp_path):
    def snapshot(*args, status=0):
        return node.output("snapshot", *args, status=status, cwd=tmp_path)

    for key in ("snap/a", "snap/b/c/d", "snap/b/c/e", "snap/b/f", "snap-shot"):
        node.output("kv", "put", key, "x")
    snapshot("save", "-append-filename=dc,node,status", "keys.snap")
    file = "keys-dc1-node1-leader.snap"
    details = json.loads(snapshot("inspect", "-format=json", "-kvdetails", "-kvfilter=snap/", file))
    assert {row["Name"]: row["Count"] for row in details["StatsKV"]} == {"snap/a": 1, "snap/b": 3}
    assert details["TotalSizeKV"] == sum(row["Sum"] for row in details["StatsKV"]) > 0
    table = snapshot("inspect", "-kvdetails", "-kvdepth=1", file).split(" Key Name")[1]
    rows = [row.split()[:2] for row in table.splitlines()]
    assert ["snap", "4"] in rows and ["snap-shot", "1"] in rows
    assert "-kvdetails" in snapshot("inspect", "-kvdepth=1", file, status=1)
    assert 'not "place"' in snapshot("save", "-append-filename=place", "keys.snap", status=1)


def test_snapshot_decode_rejects_a_damaged_or_missing_file(node, tmp_path):
    file = tmp_path / "state.snap"
    assert "Error opening snapshot file" in node.output("snapshot", "decode", file, status=1)
    node.output("snapshot", "save", file)
    data = bytearray(file.read_bytes())
    data[len(data) // 2] ^= 1
    file.write_bytes(data)
    assert node.output("snapshot", "decode", file, status=1).startswith("Error reading snapshot: ")


def test_debug_writes_an_archive(node, tmp_path):
    output = node.output("debug", "-duration=10s", "-output=capture", cwd=tmp_path)  # the minimum
    assert output.endswith("    Saved debug archive: capture.tar.gz\n")
    with tarfile.open(tmp_path / "capture.tar.gz") as archive:
        files = {m.name: archive.extractfile(m).read().decode() for m in archive if m.isfile()}
    documents = ("agent", "host", "index", "listpeers", "members", "metrics")
    assert set(files) == {"capture/consul.log", *(f"capture/{name}.json" for name in documents)}
    assert json.loads(files["capture/agent.json"])["Config"]["NodeName"] == "node1"
    targets = json.loads(files["capture/index.json"])["Targets"]
    assert targets == ["host", "agent", "members", "metrics", "logs"]
    assert "Gauges" in json.JSONDecoder().raw_decode(files["capture/metrics.json"])[0]
    assert not (tmp_path / "capture").exists()


def test_debug_keeps_its_capture_when_interrupted(node, tmp_path):
    args = ("debug", "-archive=false", "-output=capture", "-capture=logs")
    with background_command(node, *args, cwd=tmp_path, stdout=subprocess.DEVNULL) as debug:
        until("the log file", (tmp_path / "capture/consul.log").exists, 30)
        debug.send_signal(signal.SIGINT)
        assert debug.wait(30) == 0
    assert {file.name for file in (tmp_path / "capture").iterdir()} == {"consul.log", "index.json"}


@pytest.mark.parametrize(
    ("flags", "message"),
    [
        ("-capture=x", "target not found: x"),
        ("-duration=5s", "longer than 10s"),
        ("-duration=10s -interval=30s", "longer than interval"),
        ("-output={existing}", "cannot create the directory"),
    ],
)
def test_debug_rejects_invalid_flags(node, tmp_path, flags, message):
    args = [flag.format(existing=tmp_path) for flag in flags.split()]
    assert message in node.output("debug", *args, status=1, cwd=tmp_path)


def test_troubleshoot_ports_reports_open_and_closed_ports(node):
    [closed] = free_ports(1)
    command = ("troubleshoot", "ports", f"-ports={node.http_port}, {closed}")
    assert node.output(*command) == (
        f"TCP: Port {node.http_port} on 127.0.0.1 is open.\n"
        f"TCP: Port {closed} on 127.0.0.1 is closed, unreachable, or the connection timed out.\n"
    )
    assert "-host is required" in node.output(*command, status=1, env={"CONSUL_HTTP_ADDR": ""})


@pytest.mark.parametrize(
    "ports",
    ["x", "0", "65536", "{own},,{own}", pytest.param(",".join(["{own}"] * 65), id="65-ports")],
)
def test_troubleshoot_ports_rejects_an_invalid_list(node, ports):
    flag = "-ports=" + ports.format(own=node.http_port)
    assert "ports from 1" in node.output("troubleshoot", "ports", flag, status=1)
