"""An ordinary user can build and test Rollcall on the other supported Debian release."""

import pytest

from tests.packaging.debian.systems import other_release, run_on
from tests.support.harness import ROOT

pytestmark = [pytest.mark.ci, pytest.mark.release, pytest.mark.exclusive]

# A separate system has only the packages that `make test` installs.
SYSTEM = f"{other_release()}-quick"


def test_consensus_storage_and_conformance():
    """The releases have different versions of gcc, libraft and LMDB."""
    unit = ROOT / "tests/unit"
    paths = [*unit.glob("raft/*/test_*.c"), *unit.glob("registry/storage/test_*.c")]
    suites = ["sim", "cluster-failover", "storage-crash_recovery", "conformance-transcripts"]
    suites += ["test_raft_repl", *sorted(path.stem for path in paths)]
    script = 'make quick-deps && tests/run --tree=debug "$@"'
    run_on(other_release(), "sh", "-c", script, "sh", *suites, system=SYSTEM)


@pytest.mark.long
def test_quick_level_passes():
    run_on(other_release(), "make", "test", system=SYSTEM)
