"""Disk usage stays below 1.5 times the state plus 256 MiB, and shrinks by itself under load.

A compaction may add one copy of the state while it runs (docs/reference/storage.md).
DISK_USAGE_MIB sets the size of the largest state. Latencies are printed but not asserted.
"""

import base64
import concurrent.futures
import contextlib
import functools
import os
import random
import subprocess
import time
from pathlib import Path

import pytest

from tests.support.availability import repeating, request_once
from tests.support.harness import until
from tests.support.mounts import enter_mount_namespace

pytestmark = [pytest.mark.long, pytest.mark.release]

MIB = 2**20
LARGEST_STATE = int(os.environ.get("DISK_USAGE_MIB", "400")) * MIB
KEPT = LARGEST_STATE // 6
VALUE_SIZE, KEYS_PER_TRANSACTION = 15_000, 24
NO_HISTORY = {"history": {"max_size": 0}}  # history would count as state
wait_for = functools.partial(until, timeout_s=40)


def data_files(node):
    """Return the name and bytes of each file, including deleted files that are still open."""
    paths = [Path(folder, name) for folder, _, names in os.walk(node.data_dir) for name in names]
    for descriptor in Path(f"/proc/{node.process.pid}/fd").iterdir():
        with contextlib.suppress(OSError):
            target = os.readlink(descriptor)
            if target.startswith(str(node.data_dir)) and target.endswith("(deleted)"):
                paths.append(descriptor)
    files = {}
    for path in paths:
        with contextlib.suppress(OSError):  # the file can disappear meanwhile
            status = path.stat()
            name = path.resolve().name.removesuffix(" (deleted)")
            files[status.st_ino] = name, status.st_blocks * 512
    return list(files.values())


def disk_usage(node):
    return sum(size for _, size in data_files(node))


def state_size(node):
    gauges = node.get("/v1/agent/metrics")["Gauges"]
    return int(next(g["Value"] for g in gauges if g["Name"].endswith("rollcall.state.used_bytes")))


def share_of_limit(node, allow_compaction=False):
    files, state = data_files(node), state_size(node)
    limit = state * 3 // 2 + 256 * MIB
    if allow_compaction and sum(name.endswith(".mdb") for name, _ in files) == 2:
        limit += state
    return sum(size for _, size in files) / limit


def wait_reclaimed(node):
    wait_for(f"{node.name} to reclaim disk space", lambda: share_of_limit(node) < 1)


def describe(node):
    return f"{disk_usage(node) // MIB} MiB on disk for {state_size(node) // MIB} MiB of state"


@contextlib.contextmanager
def sampling_usage(node):
    shares = []
    with repeating(lambda: shares.append(share_of_limit(node, allow_compaction=True)), 0.1):
        yield shares


@contextlib.contextmanager
def random_writes(node, value_size):
    """Run four writers that must not fail. Yield a list with each write's end time and latency."""
    writes = []

    def write():
        started, path = time.monotonic(), f"/v1/kv/random/{random.randrange(20_000)}"
        response = request_once(node, "PUT", path, os.urandom(value_size), timeout_s=20)
        assert (response.status, response.body) == (200, b"true")
        finished = time.monotonic()
        writes.append((finished, finished - started))

    with repeating(write, threads=4):
        yield writes


def p99_ms(writes, start, end):
    latencies = sorted(latency for finished, latency in writes if start <= finished < end)
    return latencies[len(latencies) * 99 // 100] * 1000 if latencies else 0


def value(number):
    return bytes([number % 251]) * VALUE_SIZE


def fill(node, prefix, size):
    count = size // VALUE_SIZE

    def set_key(n):
        encoded = base64.b64encode(value(n)).decode()
        return {"KV": {"Verb": "set", "Key": f"{prefix}/{n}", "Value": encoded}}

    def write_batch(first):
        operations = [set_key(n) for n in range(first, min(first + KEYS_PER_TRANSACTION, count))]

        def accepted():
            response = node.request("PUT", "/v1/txn", operations)
            assert response.status in (200, 408), response.text  # 408: the machine is busy
            return response.status == 200

        until("a transaction", accepted)

    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        list(pool.map(write_batch, range(0, count, KEYS_PER_TRANSACTION)))


def verify_kept_keys(node):
    assert len(node.get("/v1/kv/kept?keys")) == KEPT // VALUE_SIZE
    for n in range(0, KEPT // VALUE_SIZE, 97):
        assert node.request("GET", f"/v1/kv/kept/{n}?raw").body == value(n), n


def delete_most_keys(node):
    fill(node, "kept", KEPT)
    fill(node, "deleted", LARGEST_STATE * 5 // 6)
    print(f"before the deletion: {describe(node)}")
    with random_writes(node, 2000) as writes:
        time.sleep(4)  # the duration of the load before the deletion
        deleted = time.monotonic()
        node.delete("/v1/kv/deleted?recurse")
        wait_for("garbage collection", lambda: state_size(node) < LARGEST_STATE // 3)
        collected = time.monotonic()
        wait_reclaimed(node)
        reclaimed = time.monotonic()
        time.sleep(4)  # the duration of the load after the reclamation
    verify_kept_keys(node)
    print(f"after the deletion: {describe(node)}, reclaimed in {reclaimed - deleted:.1f} s")
    before_ms, during_ms = p99_ms(writes, 0, deleted), p99_ms(writes, collected, reclaimed + 4)
    print(f"p99 of writes: {before_ms:.0f} ms before, {during_ms:.0f} ms during reclamation")


def crash_and_restart(node):
    node.kill()
    node.start()
    verify_kept_keys(node)


def restore_smaller_snapshot(node):
    snapshot = node.request("GET", "/v1/snapshot").body
    fill(node, "later", LARGEST_STATE // 2)
    assert node.request("PUT", "/v1/snapshot", snapshot).status == 200
    restored = time.monotonic()
    wait_reclaimed(node)
    verify_kept_keys(node)
    print(f"after the restore: {describe(node)}, reclaimed in {time.monotonic() - restored:.1f} s")


def overwrite_random_keys(node):
    wait_for("the removal of the state before the restore", lambda: share_of_limit(node) < 0.75)
    with sampling_usage(node) as shares, random_writes(node, 8000):
        time.sleep(8)  # the duration of the measurement
    print(f"during random writes: at most {max(shares):.0%} of the limit")
    assert max(shares) < 1
    wait_reclaimed(node)


def add_second_server(node, server):
    """The limit may be exceeded during the transfer, because the leader retains the state."""
    config = {**NO_HISTORY, "bootstrap_expect": None, "retry_join": [node.server_address]}
    with sampling_usage(node) as shares, random_writes(node, 20_000):
        second = server(start=False, config=config)
        second.start(wait=False)
        wait_for("the transfer", lambda: second.request("GET", "/v1/kv/kept/1?stale").status == 200)
        time.sleep(4)  # the load continues after the transfer
    wait_reclaimed(node)
    wait_reclaimed(second)
    print(f"during a join: at most {max(shares):.0%} of the limit")
    print(f"after the join: {describe(node)}; on the new server {describe(second)}")


def test_disk_usage_follows_the_size_of_the_state(server):
    node = server(config=NO_HISTORY)
    delete_most_keys(node)
    crash_and_restart(node)
    restore_smaller_snapshot(node)
    overwrite_random_keys(node)
    add_second_server(node, server)


@pytest.fixture
def small_disk(tmp_path_factory):
    """An ext4 file system of 700 MiB. Request it before `server`, so that it is unmounted last."""
    directory = tmp_path_factory.mktemp("disk")
    image, mount_point = directory / "image", directory / "mount"
    mount_point.mkdir()
    image.touch()
    os.truncate(image, 700 * MIB)
    commands = (["mkfs.ext4", "-q", "-F", image], ["mount", "-o", "loop", image, mount_point])
    try:
        if not enter_mount_namespace() or any(map(subprocess.call, commands)):
            pytest.skip("cannot mount a loop device")
        yield mount_point
        subprocess.run(["umount", mount_point], check=True)
    finally:
        image.unlink()


def test_full_disk_accepts_writes_again_after_a_deletion(small_disk, server):
    node = server(config={"data_dir": str(small_disk / "data")})
    count = 0
    while request_once(node, "PUT", f"/v1/kv/some/{count}", value(1) * 20).status == 200:
        count += 1
    deleted = time.monotonic()
    node.delete("/v1/kv/some/1?recurse")  # at least a tenth of the keys
    wait_for("an accepted write", lambda: node.request("PUT", "/v1/kv/other", "1").status == 200)
    print(f"writes were accepted {time.monotonic() - deleted:.1f} s after the deletion")
