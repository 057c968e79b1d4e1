"""Fixtures of the storage tests."""

import tempfile
from pathlib import Path

import pytest

from tests.support.harness import ROOT


@pytest.fixture(scope="module")
def disk_path():
    """A temporary directory in build/, because /tmp may be in memory.

    Request it before `module_server`, so that it is removed after the servers have stopped.
    """
    (ROOT / "build").mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory(prefix="storage-", dir=ROOT / "build") as directory:
        yield Path(directory)
