"""The README's commands and clang work on the other Debian release, and both builds cooperate."""

import random
import shlex

import pytest

from tests.packaging.debian.mixed_cluster import check_mixed_cluster
from tests.packaging.debian.systems import USERS, other_release, run_on, system_root

pytestmark = [pytest.mark.release, pytest.mark.long, pytest.mark.exclusive]

DOCKER_CAPABILITIES = 0xA80425FB
USER_PATH = "PATH=/usr/local/bin:/usr/bin:/bin"  # Debian gives an ordinary user no sbin directory


@pytest.fixture(scope="module")
def built_release():
    """The name of the other release, in whose system the program has been built."""
    run_on(other_release(), "make", "CI=1")
    return other_release()


@pytest.mark.parametrize(
    ("user", "is_root", "capabilities"),
    [("container", True, DOCKER_CAPABILITIES), ("root", True, None), ("sudo", False, 0)],
)
def test_user_has_the_intended_privileges(user, is_root, capabilities):
    script = f"[ $(id -u) {'=' if is_root else '!='} 0 ] && "
    if capabilities is None:
        script += "unshare --net true"
    else:
        script += f"grep 'CapEff:.{capabilities:016x}' /proc/self/status"
    run_on(other_release(), "sh", "-c", script, user=user)


@pytest.mark.parametrize("user", USERS)
def test_quick_level_passes(user):
    """This system has only the packages that `make test` installs. The users share its build.

    The long level is strict about skips, so a program that `make test` fails to install is noticed.
    """
    path = [USER_PATH] if user == "sudo" else []
    system = f"{other_release()}-quick"
    run_on(other_release(), "env", *path, "make", "test", system=system, user=user)


@pytest.mark.parametrize("user", USERS)
def test_server_works_as_the_readme_starts_it(built_release, user):
    port = 20000 + 4 * random.randrange(2000)  # no other suite is running
    run_on(built_release, "tests/packaging/debian/smoke", str(port), user=user)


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
