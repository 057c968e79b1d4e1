"""Fixtures of the chaos tests."""

import contextlib
import functools
import os
import tempfile
from pathlib import Path

import pytest

from tests.support.harness import ROOT
from tests.system.chaos.deployment import clean_up, compile_shims, create_deployment


@pytest.fixture(scope="session")
def shims(tmp_path_factory):
    return compile_shims(tmp_path_factory.mktemp("shims"))


@pytest.fixture
def run_directory(request):
    """A directory in build/chaos. Its logs remain after a failure, or with CHAOS_KEEP_LOGS=1."""
    parent = ROOT / "build/chaos"
    parent.mkdir(parents=True, exist_ok=True)
    directory = Path(tempfile.mkdtemp(prefix="chaos-", dir=parent))
    earlier_failures = request.session.testsfailed
    yield directory
    failed = request.session.testsfailed > earlier_failures
    clean_up(directory, keep_logs=failed or bool(os.environ.get("CHAOS_KEEP_LOGS")))


@pytest.fixture
def mounts(run_directory):
    """An ExitStack for mounts."""
    with contextlib.ExitStack() as stack:
        yield stack


@pytest.fixture
def deploy(run_directory, mounts, server, network, shims):
    """A function that creates a Deployment of the given size.

    Request it before other fixtures. The order of the arguments above then ensures that the
    servers stop before their disks are unmounted and their directory is removed.
    """
    return functools.partial(
        create_deployment, server, network, directory=run_directory, shims=shims
    )
