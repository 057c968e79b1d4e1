"""The program and the client library build for arm64."""

import pytest

from tests.packaging.debian.systems import run_on

pytestmark = [pytest.mark.release, pytest.mark.extra]


def test_cross_compiles_for_arm64():
    run_on("bookworm", "tests/packaging/debian/cross", system="bookworm-cross")
