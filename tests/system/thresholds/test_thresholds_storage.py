"""Thresholds of disk space, history size and checkpoints. See thresholds.md."""

import os
import re
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.harness import until
from tests.support.shims import compile_shim
from tests.system.thresholds.threshold_workload import (
    BACKGROUND,
    BLOB_BYTES,
    Model,
    check_old_config,
    concurrent_readers,
    gauge,
    read_all,
    save,
)

pytestmark = pytest.mark.long

MIB = 1 << 20
IDLE_BYTES = 96 * MIB
BACKLOG_MAX = 256 * MIB
HISTORY_BYTES = 16 * MIB
SNAPSHOT_ENTRIES = 32768
SLOW_S = 300


@pytest.fixture
def shim_env(tmp_path):
    """The environment that preloads storage_shim.c, which skips or stalls syncs."""
    shim = compile_shim("storage_shim", tmp_path)
    options = os.environ.get("ASAN_OPTIONS", "") + ":verify_asan_link_order=0"
    return {"LD_PRELOAD": str(shim), "ASAN_OPTIONS": options}


def filler(number):
    """Return a large value that compresses well, so that snapshots stay small."""
    return b"%09d " % number * (BLOB_BYTES // 10)


def add_fillers(server, size):
    count = size // BLOB_BYTES
    for number in range(count):
        server.put(f"/v1/kv/filler/{number}", filler(number))
    return count


def test_history_is_trimmed_and_free_pages_are_returned(server, seed):
    main = server(config={"history": {"max_size": HISTORY_BYTES}})
    model = Model(main, seed)
    model.populate(BACKGROUND)
    add_fillers(main, IDLE_BYTES + 3 * HISTORY_BYTES)
    oldest = f"/v1/kv/config?raw&at={model.config_versions[0][0]}"
    assert main.request("GET", oldest).status == 200

    with concurrent_readers(model, server(), seed, pause_s=0.5):
        model.fill_and_delete(BACKGROUND)
        model.history_discarded = True
        main.delete("/v1/kv/filler/?recurse")
        model.fill_and_delete(BACKGROUND)
        until("history to be trimmed", lambda: main.request("GET", oldest).status == 410, SLOW_S)

        def returned():
            model.add_keys("small/", 1)  # old history is removed as entries are applied
            return gauge(main, "rollcall.state.given_back_bytes") > IDLE_BYTES / 2

        until("free pages to be returned", returned, SLOW_S)
        model.add_config_versions(2)
        check_old_config(main, *model.config_versions[-2])
        model.save_and_restore(history=True)
    main.kill()
    main.start()
    assert read_all(main) == model.versions[-1]
    check_old_config(main, *model.config_versions[-2])


def test_restore_waits_for_a_stalled_checkpoint(server, seed, shim_env, tmp_path):
    stall = tmp_path / "stall"
    main = server(env={**shim_env, "SHIM_STALL_CHECKPOINT": str(stall)})
    model = Model(main, seed)
    model.populate(BACKGROUND)
    count = add_fillers(main, BACKLOG_MAX + 16 * MIB)
    archive, saved = save(main, history=True), model.versions[-1]
    model.add_keys("small/", 300)

    stall.touch()
    with ThreadPoolExecutor(1) as pool:
        try:
            restore = pool.submit(main.put, "/v1/snapshot", archive, timeout_s=2 * SLOW_S)
            waiting = "The restore is waiting for a checkpoint"
            until("the restore to wait", lambda: restore.done() or waiting in main.log(), SLOW_S)
            model.fill_and_delete(BACKGROUND)
            assert read_all(main) == model.versions[-1]
            check_old_config(main, *model.config_versions[0])
            assert not restore.done(), restore.result()
        finally:
            stall.unlink()
        restore.result()
    assert read_all(main) == saved
    check_old_config(main, *model.config_versions[0])
    for number in range(count):
        assert main.request("GET", f"/v1/kv/filler/{number}?raw").body == filler(number), number


def test_many_small_entries_cause_a_checkpoint(server, shim_env):
    main, count = server(env=shim_env), SNAPSHOT_ENTRIES + 100
    for number in range(count):  # one log entry each, and less than SNAPSHOT_BYTES in total
        main.put("/v1/kv/counter", str(number))
    stored = until("a checkpoint", lambda: re.search(r"Stored a snapshot: index=(\d+)", main.log()))
    assert SNAPSHOT_ENTRIES <= int(stored[1]) < count + 100
    newest = main.get("/v1/kv/counter")
    main.kill()
    main.start()
    assert main.get("/v1/kv/counter") == newest
    assert main.get(f"/v1/kv/counter?raw&at={newest[0]['CreateIndex']}") == 0
