"""The files of `make dist`."""

import os
import subprocess

import pytest

from tests.packaging.debian.systems import run_on
from tests.support.harness import ROOT


@pytest.fixture(scope="session")
def dist():
    """The directory that `make dist` has written. KEEP_DIST=1 uses it without a new build."""
    run_on("trixie", "true", system="dist")  # skips the test without root
    if not os.environ.get("KEEP_DIST"):
        subprocess.run(["make", "dist"], cwd=ROOT, check=True)
    return ROOT / "build/dist"
