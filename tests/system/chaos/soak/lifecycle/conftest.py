"""The two sites on which the tests of this folder run."""

import shutil

import pytest

from tests.support.mounts import enter_mount_namespace
from tests.system.chaos import settings
from tests.system.chaos.soak.lifecycle.production import OwnCaSite
from tests.system.chaos.soak.lifecycle.setup_site import SetupSite


@pytest.fixture
def programs(binary, previous_binary, tmp_path):
    """Copies of the programs, which a build cannot replace during the run."""
    built = {"current": binary, "previous": previous_binary}
    return {name: shutil.copy(path, tmp_path / name) for name, path in built.items()}


@pytest.fixture(params=[SetupSite, OwnCaSite], ids=lambda kind: kind.variant)
def site(request, run_directory, mounts, network, programs):
    """A running site. `upgraded` starts on the previous release, unless CHAOS_FAULTS omits that."""
    if not enter_mount_namespace():
        pytest.skip("cannot create a mount namespace")
    upgrades = request.param is OwnCaSite and "upgrade" in (settings.named_faults() or ["upgrade"])
    created = request.param(network, run_directory, mounts, programs, upgrades)
    try:
        created.start()
        yield created
    finally:
        created.stop()
