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


def save(node, directory, count=1, status=0):
    flags = (f"-local-path={directory}", "-interval=0", "-retain=2")
    return [node.output("snapshot", "agent", *flags, status=status) for _ in range(count)][-1]


def write_keys(node, count):
    for i in range(count):
        node.put(f"/v1/kv/key-{i}", "value")


def lose_all_data(node):
    node.kill()
    node.wipe()
    node.start()


@pytest.mark.parametrize("node_id", [None, "11111111-1111-1111-1111-111111111111"])
def test_new_cluster_displaces_nothing_until_it_is_restored(server, tmp_path, node_id):
    node, directory = server(config={"node_id": node_id}), tmp_path / "backups"
    for _ in range(2):
        write_keys(node, 5)
        save(node, directory)
    good = snapshots(directory)

    lose_all_data(node)
    write_keys(node, 30)  # its index passes that of the lost cluster
    assert "snapshots of another cluster" in save(node, directory, 3)
    second = snapshots(directory / "cluster-1")
    lose_all_data(node)
    save(node, directory, 3)
    assert snapshots(directory) == good
    assert snapshots(directory / "cluster-1") == second

    node.output("snapshot", "restore", good[0])
    assert "another cluster" not in save(node, directory, 3)
    assert not set(snapshots(directory)) & set(good)
    assert [path.name for path in snapshots(directory / "cluster-3")] == [p.name for p in good]
    assert len(list(directory.rglob("consul-*"))) == 4 * 2


def test_restore_of_an_unrelated_snapshot_deletes_nothing(server, tmp_path):
    first, second, directory = server(), server(), tmp_path / "backups"
    save(first, directory)
    [good] = snapshots(directory)
    write_keys(second, 30)
    save(second, directory)
    second.output("snapshot", "restore", *snapshots(directory / "cluster-1"))
    save(second, directory, 3)
    assert (directory / "cluster-2" / good.name).exists()
    assert "cluster-2" in save(first, directory)


def test_server_of_a_new_cluster_uses_a_subdirectory(server, tmp_path):
    def wait_metric(value):
        line = f'rollcall_task_failing{{task="snapshot_directory"}} {value}'
        until(line, lambda: line in node.request("GET", "/v1/agent/metrics?format=prometheus").text)

    directory = tmp_path / "backups"
    save(server(), directory)
    [good] = snapshots(directory)
    schedule = {
        "local_storage": {"path": str(directory)},
        "snapshot": {"interval": "1s", "retain": 1},
    }
    node = server(config={"snapshot_agent": schedule})
    node.wait_logged("Saved a scheduled snapshot")
    assert snapshots(directory) == [good]
    wait_metric(1)
    good.unlink()
    wait_metric(0)
    assert snapshots(directory)


def test_mixed_and_damaged_files_do_not_end_the_protection(server, tmp_path):
    lost, new, directory = server(), server(), tmp_path / "backups"
    directory.mkdir()
    lost.output("snapshot", "save", directory / "consul-2.snap")
    new.output("snapshot", "save", directory / "consul-3.snap")
    for name in ("consul-1.snap", "consul-4.snap"):
        (directory / name).write_text("damaged")
    before = snapshots(directory)
    save(new, directory, 2)
    assert snapshots(directory) == before


def test_number_of_subdirectories_is_limited(server, tmp_path):
    directory = tmp_path / "backups"
    save(server(), directory)
    [good] = snapshots(directory)
    for number in range(1, 9):
        (directory / f"cluster-{number}").mkdir()
        (directory / f"cluster-{number}" / good.name).hardlink_to(good)
    assert "delete the cluster-*" in save(server(), directory, status=1)
    assert len(list(directory.rglob("consul-*"))) == 9


@pytest.mark.long
def test_cluster_keeps_its_directory_when_all_servers_are_replaced(cluster, tmp_path):
    servers, directory = cluster(), tmp_path / "backups"
    save(servers.leader(), directory, 2)
    for node in servers:
        lose_all_data(node)
        until("a settled cluster", lambda n=node: n.cli("ready", "-settled").returncode == 0)
    save(servers.leader(), directory)
    servers.leader().output("snapshot", "restore", snapshots(directory)[0])
    save(servers.leader(), directory, 2)
    assert len(list(directory.iterdir())) == 2
