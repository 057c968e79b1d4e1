"""The program and the tests compile without warnings on the other supported Debian release."""

import pytest

from tests.packaging.debian.systems import other_release, run_on

# Beside other suites, the builds would either disturb their timers or, under nice, hardly run.
pytestmark = [pytest.mark.release, pytest.mark.long, pytest.mark.exclusive]

TARGETS = {
    "program-with-gcc": [],
    "tests-with-gcc": ["test-bins"],
    "program-and-unit-tests-with-clang": ["UNIT_TREE=clang", "build/clang/rollcall", "unit-bins"],
}


@pytest.mark.parametrize("targets", TARGETS.values(), ids=TARGETS)
def test_compiles(targets):
    run_on(other_release(), "make", "-j2", "CI=1", *targets)
