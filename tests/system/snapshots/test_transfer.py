"""Streaming snapshots: interrupted transfers, size limits, failover and archived history.

The unit tests test_registry_archive and test_registry_restore cover each kind of record.
"""

import contextlib
import os
import pty
import random
import signal
import socket
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.harness import until

pytestmark = pytest.mark.ci

VALUE_SIZE = 400_000


def fill(node, count):
    """Write incompressible values."""
    for number in range(count):
        node.put(f"/v1/kv/k/{number}", random.randbytes(VALUE_SIZE))


def keys(node):
    response = node.request("GET", "/v1/kv/?keys")
    return response.json() if response.body else []


def download(node, query=""):
    response = node.request("GET", f"/v1/snapshot{query}")
    assert response.status == 200, response.text
    return response.body


def value_at(node, key, index):
    response = node.request("GET", f"/v1/kv/{key}?raw&at={index}")
    return response.status, response.text if response.status == 200 else None


def archive_of(server, count):
    """Return the snapshot of a temporary server with this many large values."""
    source = server()
    fill(source, count)
    archive = download(source)
    source.stop()
    return archive


@contextlib.contextmanager
def saving(node, path):
    """Run `snapshot save` in the background."""
    with subprocess.Popen(
        [node.binary, "snapshot", "save", path],
        env=node.cli_env(),
        text=True,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        start_new_session=True,
    ) as process:
        try:
            yield process
        finally:
            process.kill()


def start_upload(node, archive, sent_bytes):
    """Send the beginning of a restore request, and return the socket."""
    sock = socket.create_connection((node.host, node.http_port), timeout=30)
    headers = f"PUT /v1/snapshot HTTP/1.1\r\nHost: x\r\nContent-Length: {len(archive)}\r\n\r\n"
    sock.sendall(headers.encode())
    sock.sendall(archive[:sent_bytes])
    return sock


def three_voters(cluster):
    servers = cluster(own_addresses=True)

    def voters():
        response = servers[0].request("GET", "/v1/operator/raft/configuration")
        return response.status == 200 and sum(s["Voter"] for s in response.json()["Servers"])

    until("three voters", lambda: voters() == 3, 40)
    return servers


def test_save_and_restore(server, tmp_path):
    node, path = server(), tmp_path / "a.snap"

    def state():
        return len(keys(node)), node.request("GET", "/v1/kv/k/7?raw").body

    fill(node, 40)
    before = state()
    assert before[0] == 40
    assert "Saved and verified snapshot to index" in node.output("snapshot", "save", path)
    assert path.stat().st_size > 40 * VALUE_SIZE and not list(tmp_path.glob("a.snap.*"))
    node.delete("/v1/kv/?recurse")
    node.put("/v1/kv/later", "1")
    output = node.output("snapshot", "restore", path)
    assert "Restored snapshot\n" in output and "snapshot restore -undo=" in output
    assert state() == before
    node.kill()
    node.start()
    assert state() == before
    expected = ("data-", "checkpoint", "applied", "undo")
    assert [n for n in os.listdir(node.data_dir / "state") if not n.startswith(expected)] == []


def test_interrupted_save_leaves_no_file(server, tmp_path):
    node = server()
    fill(node, 150)
    for number in (signal.SIGINT, signal.SIGTERM):
        with saving(node, tmp_path / "a.snap") as process:
            until("the first bytes", lambda: (tmp_path / "a.snap.unverified").stat().st_size, 40)
            process.send_signal(number)
            output, _ = process.communicate(timeout=60)
        assert process.returncode == -number and "Interrupted: nothing was saved" in output
        assert not list(tmp_path.glob("a.snap*"))
    node.wait_logged("The client disconnected during a snapshot save", timeout_s=40)


def test_server_crash_during_a_save_leaves_no_file(server, tmp_path):
    node = server()
    fill(node, 150)
    with saving(node, tmp_path / "a.snap") as process:
        until("the first bytes", lambda: (tmp_path / "a.snap.unverified").stat().st_size, 40)
        node.kill()
        output, _ = process.communicate(timeout=60)
    assert process.returncode == 1
    assert "the transfer failed after" in output and "nothing was saved" in output
    assert not list(tmp_path.glob("a.snap*"))


def test_interrupted_upload_changes_nothing(server):
    node = server()
    fill(node, 5)
    archive = download(node)
    node.put("/v1/kv/later", "1")
    start_upload(node, archive, len(archive) // 2).close()
    node.wait_logged("An upload was interrupted and changed nothing", timeout_s=40)
    assert len(keys(node)) == 6


def test_oversized_archive_is_rejected_before_the_upload_completes(server):
    archive = archive_of(server, 80)
    node = server(config={"limits": {"state_max_size": 16 * 1024 * 1024}})
    with start_upload(node, archive, 256 * 1024) as sock:
        response = sock.recv(4096).decode()
    assert " 413 " in response and "raise the limit on each server" in response


def test_restore_on_a_small_disk_reports_the_needed_space(server):
    if os.geteuid() != 0 or subprocess.run(["unshare", "-m", "true"], check=False).returncode != 0:
        pytest.skip("mounting a small disk requires root")
    archive = archive_of(server, 150)
    node = server(start=False)
    node.data_dir.mkdir()
    mount = 'mount -t tmpfs -o size=120m none "$0" && exec "$@"'
    node.prefix = ["unshare", "-m", "sh", "-c", mount, node.data_dir]
    node.start()
    response = node.request("PUT", "/v1/snapshot", archive)
    assert response.status == 507
    assert "needs" in response.text and "free some space" in response.text
    node.put("/v1/kv/still", "1")


def restored_share(node):
    gauges = node.get("/v1/agent/metrics")["Gauges"]
    return next((g["Value"] for g in gauges if g["Name"] == "rollcall.snapshot.restored_share"), 0)


def test_restore_continues_after_a_leader_crash(cluster, tmp_path):
    servers, path = three_voters(cluster), tmp_path / "a.snap"
    fill(servers[0], 250)
    servers[0].output("snapshot", "save", path)
    before = keys(servers[0])
    servers[0].delete("/v1/kv/?recurse")
    assert servers[0].put("/v1/kv/later", "1") is True
    leader = servers.leader()
    receiver, other = (each for each in servers if each is not leader)
    with ThreadPoolExecutor() as pool:
        restore = pool.submit(receiver.output, "snapshot", "restore", path)
        until("the restore to progress", lambda: restored_share(receiver) > 0.3, 40)
        assert keys(other) == ["later"], "a partial restore is visible"
        leader.kill()
        assert other.put("/v1/kv/meanwhile", "1") is True
        assert "Restored snapshot" in restore.result(60)
    leader.start(wait=False)
    for each in servers:
        until(f"the restored keys on {each.name}", lambda each=each: keys(each) == before, 40)


def test_archived_history_reaches_every_server(server, cluster, tmp_path):
    source, path = server(), tmp_path / "all.snap"
    expected = {}
    for number in range(60):
        key = f"/v1/kv/k/{number % 5}"
        source.put(key, str(number))
        expected[source.get(key)[0]["ModifyIndex"]] = str(number - number % 5)
    source.output("snapshot", "save", "-history", path)
    source.stop()

    def wait_for_history(node):
        until(
            f"the history on {node.name}",
            lambda: all(value_at(node, "k/0", i) == (200, v) for i, v in expected.items()),
            40,
        )

    servers = three_voters(cluster)
    assert servers[0].put("/v1/kv/k/0", "before the restore") is True
    servers[1].output("snapshot", "restore", path)
    for each in servers:
        wait_for_history(each)
    replaced = servers.followers()[0]
    replaced.stop()
    replaced.wipe()
    replaced.start(wait=False)
    wait_for_history(replaced)


def test_corrupt_history_is_rejected_and_a_plain_archive_has_none(server):
    node = server()
    for number in range(50):
        node.put("/v1/kv/k", str(number))
    index = node.get("/v1/kv/k")[0]["ModifyIndex"] - 9
    plain, with_history = download(node), download(node, "?history")
    for offset in range(10, len(with_history), len(with_history) // 9):
        corrupt = bytearray(with_history)
        corrupt[offset] ^= 0x55
        assert node.request("PUT", "/v1/snapshot", bytes(corrupt)).status == 500, offset
    assert node.request("PUT", "/v1/snapshot", with_history[:-20]).status == 500
    assert value_at(node, "k", index) == (200, "40")
    for archive, expected in ((with_history, (200, "40")), (plain, (410, None))):
        fill(node, 25)  # too much data to keep the server's own history across the restore
        node.put("/v1/snapshot", archive)
        assert node.request("GET", "/v1/kv/k?raw").text == "49"
        assert value_at(node, "k", index) == expected


@pytest.mark.parametrize("flags", [[], ["-quiet"]], ids=["default", "quiet"])
def test_slow_inspect_shows_progress_unless_quiet(server, tmp_path, flags):
    node, fifo = server(), tmp_path / "fifo"
    fill(node, 4)
    archive = download(node)
    os.mkfifo(fifo)
    controller, terminal = pty.openpty()
    command = [node.binary, "snapshot", "inspect", *flags, fifo]
    chunk_size = len(archive) // 8 + 1
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=terminal) as process:
        os.close(terminal)
        with fifo.open("wb") as pipe:
            for offset in range(0, len(archive), chunk_size):
                pipe.write(archive[offset : offset + chunk_size])
                pipe.flush()
                time.sleep(0.25)  # simulates slow input
        process.communicate(timeout=30)
    output = b""
    with contextlib.suppress(OSError):  # EIO: the command printed nothing
        output = os.read(controller, 4096)
    os.close(controller)
    assert (b"Reading: " in output and b"%" in output) == (not flags), output
