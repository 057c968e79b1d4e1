"""A file-by-file copy of a running server's data directory is complete, or is refused with a hint.

CRASH_COPIES sets the number of copies.
"""

import contextlib
import os
import random
import shutil
from pathlib import Path

import pytest

from tests.support.harness import until
from tests.system.storage.write_load import (
    FREQUENT_CHECKPOINTS,
    assert_has_counters,
    incrementing_counters,
    wait_for_writes,
)

pytestmark = pytest.mark.ci

HINTS = ("Stop the agent and copy it again", "from a backup", "this server rejoins the cluster")


def copy_in_random_order(source, destination, generator):
    """Copy as cp, tar and rsync do, each in its own order. Files that disappear are omitted."""
    files = [Path(folder, name) for folder, _, names in os.walk(source) for name in names]
    generator.shuffle(files)
    for path in files:
        target = destination / path.relative_to(source)
        target.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        with contextlib.suppress(FileNotFoundError):
            shutil.copyfile(path, target)


def starts(node):
    """Start a server. Return True when it has a leader, and False if it exits."""

    def has_leader():
        response = node.request("GET", "/v1/status/leader")
        return response.status == 200 and response.json()

    node.start(wait=False)
    until("a leader or an exit", lambda: not node.running or has_leader(), 30)
    return node.running


def test_copy_of_live_data_directory_is_complete_or_refused(disk_path, server, seed):
    generator, copies = random.Random(seed), int(os.environ.get("CRASH_COPIES", "10"))
    source = server(directory=disk_path, config=FREQUENT_CHECKPOINTS)
    refused = 0
    with incrementing_counters(source) as acknowledged:
        for _ in range(copies):
            wait_for_writes(acknowledged, generator.randrange(50, 500))
            copy = server(start=False, directory=disk_path, config={"node_name": source.name})
            before_copy = acknowledged.copy()
            copy_in_random_order(source.data_dir, copy.data_dir, generator)
            if starts(copy):
                assert_has_counters(copy, before_copy)
                copy.stop()
            else:
                copy.wait_exit()
                assert any(hint in copy.log() for hint in HINTS), copy.log()
                refused += 1
            copy.wipe()
    print(f"{copies - refused} copies were complete, and {refused} were refused")
