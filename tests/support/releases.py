"""Helpers for tests of upgrades and rollbacks."""

import re
import subprocess
from pathlib import Path

from tests.support.harness import ROOT, until

STATUS = "/v1/operator/upgrade"
FINALIZE = "/v1/operator/upgrade/finalize"
ARCHIVES = Path(__file__).parents[1] / "system/storage/data"
PREVIOUS_VERSION = 15  # the feature version of previous_binary


def unpack(archive, directory):
    directory.mkdir(mode=0o700)
    subprocess.run(["tar", "-C", directory, "-xJf", archive], check=True)


def previous_commit():
    """Return the commit of the previous release."""
    return re.search(r"PREVIOUS_RELEASE := (\w+)", (ROOT / "Makefile").read_text())[1]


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
