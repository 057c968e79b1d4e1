"""A second build of the same commit, in another directory, gives the same files."""

import pytest

from tests.packaging.debian.systems import run_on, system_root
from tests.packaging.deploy.shipped import run
from tests.packaging.dist.files import NATIVE, file_names

pytestmark = [pytest.mark.release, pytest.mark.long, pytest.mark.exclusive]

# The first build has recorded its commit and date, which a source archive lacks.
REBUILD = """revision=$(cut -d'"' -f2 "build/static/$0/gen/revision.h" | xargs)
    rm -rf ../second; mkdir ../second; tar -c --exclude=./build . | tar -xm -C ../second
    cd ../second; umask 077; REVISION=$revision deploy/dist/build "$0" """


def test_second_build_gives_the_same_program_and_packages(dist):
    run_on("trixie", "sh", "-ec", REBUILD, NATIVE, system="dist")
    second = system_root("dist") / "home/newcomer/second/build/dist"
    for name in file_names().values():
        run("cmp", dist / name, second / name)
