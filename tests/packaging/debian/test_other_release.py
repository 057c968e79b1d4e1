"""The README's commands and clang work on the other Debian release, and both builds cooperate."""

import random
import shlex

import pytest

from tests.packaging.debian.mixed_cluster import check_mixed_cluster
from tests.packaging.debian.systems import other_release, run_on, system_root

pytestmark = [pytest.mark.release, pytest.mark.long, pytest.mark.exclusive]


@pytest.fixture(scope="module")
def built_release():
    """The name of the other release, in whose system the program has been built."""
    run_on(other_release(), "make", "CI=1")
    return other_release()


def test_quick_level_passes():
    """This system has only the packages that `make test` installs."""
    run_on(other_release(), "make", "test", system=f"{other_release()}-quick")


def test_server_works_as_the_readme_starts_it(built_release):
    port = 20000 + 4 * random.randrange(2000)  # no other suite is running
    run_on(built_release, "tests/packaging/debian/smoke", str(port))


def test_unit_tests_pass_with_clang():
    run_on(other_release(), "deploy/install-packages", "clang", "lld")
    run_on(other_release(), "make", "CI=1", "quick-deps", "build/clang/cli/main/main.o")
    run_on(other_release(), "tests/run", "--tree=clang", "unit")


def test_builds_of_both_releases_form_a_cluster(built_release, cluster, binary, tmp_path):
    """The other build runs on this machine, with the loader and the libraries of its own system."""
    root = system_root(built_release)
    [libraries] = root.glob("usr/lib/*-linux-gnu")
    loader = next(libraries.glob("ld-linux-*.so.*"))
    program = root / "home/newcomer/Rollcall source/build/rollcall"
    command = shlex.join(map(str, [loader, "--library-path", libraries, program]))
    wrapper = tmp_path / "other"
    wrapper.write_text(f'#!/bin/sh\nexec {command} "$@"\n')
    wrapper.chmod(0o755)
    check_mixed_cluster(cluster, binary, wrapper)
