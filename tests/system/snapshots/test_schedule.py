"""Scheduled snapshots, saved by a server or by `rollcall snapshot agent`."""

import json
import subprocess

import pytest

from tests.support.harness import until

pytestmark = pytest.mark.ci


def snapshots(directory):
    return sorted(directory.glob("consul-*.snap"))


def test_server_saves_and_rotates_snapshots(server, tmp_path):
    directory = tmp_path / "missing" / "backups"
    schedule = {
        "local_storage": {"path": str(directory)},
        "snapshot": {"interval": "1s", "retain": 2, "history": True},
    }
    node = server(config={"snapshot_agent": schedule})
    node.wait_logged("Failed to save a scheduled snapshot", timeout_s=40)
    metrics = node.request("GET", "/v1/agent/metrics?format=prometheus").text
    assert "rollcall_snapshot_failures 0\n" not in metrics

    directory.parent.mkdir()
    first = until("the first snapshot", lambda: snapshots(directory), 40)[0]
    until("the first snapshot to be deleted", lambda: not first.exists(), 40)
    newest = snapshots(directory)[-1]
    until("another rotation", lambda: not newest.exists())
    saved = snapshots(directory)
    assert 1 <= len(saved) <= 3  # the oldest is deleted after the newest is saved
    node.stop()
    assert "journal" in node.output("snapshot", "inspect", snapshots(directory)[-1])
    assert not list(directory.glob("*.unverified"))


def test_snapshot_agent_saves_and_rotates_snapshots(server, tmp_path):
    node, directory = server(), tmp_path / "backups"
    agent = ("snapshot", "agent", f"-local-path={directory}")
    for value in "01":
        node.put("/v1/kv/k", value)
    assert "Saved snapshot" in node.output(*agent, "-interval=0", "-history")
    [first] = snapshots(directory)
    records = map(json.loads, node.output("snapshot", "decode", first).splitlines())
    assert "MA==" in [record["Was"]["Data"].get("Value") for record in records if "Was" in record]

    command = [node.binary, *agent, "-interval=200ms", "-retain=3"]
    with subprocess.Popen(command, env=node.cli_env()) as process:
        try:
            until("the first snapshot to be deleted", lambda: not first.exists(), 40)
            process.terminate()
            process.wait(60)
        finally:
            process.kill()
    assert len(snapshots(directory)) in (3, 4)
    for flag in ("-interval=often", "-retain=many", "-retain=-1"):
        node.output("snapshot", "agent", flag, status=1, cwd=tmp_path)
