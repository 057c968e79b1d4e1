"""Runs commands in the empty Debian systems of deploy/on-debian."""

import os
import platform
import re
import subprocess
import textwrap

import pytest

from tests.support.harness import ROOT

UNAVAILABLE = 77  # exit status of deploy/on-debian
USERS = ["container", "root", "sudo"]  # the values of its variable RUN_AS


def other_release():
    """Return $DEBIAN_RELEASE, or the supported release that this machine does not run."""
    own = platform.freedesktop_os_release().get("VERSION_CODENAME")
    return os.environ.get("DEBIAN_RELEASE") or ("trixie" if own == "bookworm" else "bookworm")


def system_root(system):
    return ROOT / "build/debian" / system


def run_on(release, *command, system=None, user="sudo"):
    """Run a command that must succeed. Skip the test if the system cannot be created."""
    result = subprocess.run(
        [ROOT / "deploy/on-debian", release, *command],
        env={**os.environ, "SYSTEM": system or release, "RUN_AS": user},
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        errors="replace",
        check=False,
    )
    lines = result.stdout.splitlines()
    if result.returncode == UNAVAILABLE:
        pytest.skip(lines[-1])
    # The indentation keeps tests/run from reading these lines as results of this suite.
    relevant = [line for line in lines if not re.match(r"ok | +skipped: ", line)]
    print(textwrap.indent("\n".join(relevant[-200:]), "  "))
    assert result.returncode == 0, f"{command} exited with {result.returncode} on {release}"
