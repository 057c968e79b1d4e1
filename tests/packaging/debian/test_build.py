"""An ordinary user can build and test Rollcall on the other supported Debian release."""

import pytest

from tests.packaging.debian.systems import other_release, run_on
from tests.support.harness import ROOT

pytestmark = [pytest.mark.ci, pytest.mark.release, pytest.mark.downloads]


def test_consensus_storage_and_conformance():
    """The releases have different versions of gcc, libraft and LMDB."""
    unit = ROOT / "tests/unit"
    paths = [*unit.glob("raft/*/test_*.c"), *unit.glob("registry/storage/test_*.c")]
    suites = ["sim-quick", "cluster-failover", "storage-crash_recovery", "conformance-transcripts"]
    names = " ".join(["test_raft_repl", *sorted(path.stem for path in paths)])
    # tests/run would build every unit test, and install all packages of the ci level.
    make = f"make -j$(nproc) CI=1 UNIT_TREE=debug TEST='{names}'"
    # Under nice, the build uses the idle time of the other suites without delaying them.
    build = f"nice -n 19 {make} build/debug/rollcall unit-bins"
    packages = "make quick-deps && deploy/install-packages lld"  # lld links three times as fast
    script = f'{packages} && {build} && {make} unit && tests/run --tree=debug "$@"'
    run_on(other_release(), "sh", "-c", script, "sh", *suites, system=f"{other_release()}-quick")
