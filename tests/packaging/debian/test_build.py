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
    suites += ["test_raft_repl", *sorted(path.stem for path in paths)]
    # Under nice, the build uses the idle time of the other suites without delaying them.
    build = "nice -n 19 make -j$(nproc) CI=1 UNIT_TREE=debug build/debug/rollcall unit-bins"
    script = f'make quick-deps && {build} && tests/run --tree=debug "$@"'
    run_on(other_release(), "sh", "-c", script, "sh", *suites, system=f"{other_release()}-quick")
