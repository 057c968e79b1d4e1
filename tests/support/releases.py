"""Helpers for tests of upgrades and rollbacks."""

import subprocess
from pathlib import Path

from tests.support.harness import until

STATUS = "/v1/operator/upgrade"
FINALIZE = "/v1/operator/upgrade/finalize"
ARCHIVES = Path(__file__).parents[1] / "system/storage/data"
PREVIOUS_VERSION = 15  # the feature version of previous_binary
VERSION_0_3 = 14  # that of binary_0_3
VERSION_0_2 = 13  # that of binary_0_2
OLDER_VERSION = 12  # that of older_binary


def unpack(archive, directory):
    directory.mkdir(mode=0o700)
    subprocess.run(["tar", "-C", directory, "-xJf", archive], check=True)


def start_upgraded(server, **options):
    """Start a server on a data directory with OLDER_VERSION. server is the fixture."""
    node = server(start=False, name="node1", **options)
    unpack(ARCHIVES / "format-3-ended.tar.xz", node.data_dir)
    node.start()
    return node


def switch(node, program, kill=False):
    """Restart a server or client agent with another program on the same data directory."""
    if kill:
        node.kill()
    else:
        node.stop()
    node.binary = str(program)
    node.start()


def wait_finalizable(node):
    until("all servers to be upgraded", lambda: not node.get(STATUS)["BlockedBy"])


def finalize(node):
    """Finalize when all servers are upgraded and reachable."""
    until("the finalization", lambda: node.request("POST", FINALIZE).status == 200)
