"""The suites of `make test-ci` pass on the other supported Debian release."""

import pytest

from tests.packaging.debian.systems import other_release, run_on

pytestmark = [pytest.mark.long, pytest.mark.release, pytest.mark.exclusive]


def test_ci_level_passes(seed):
    release = other_release()
    run_on(release, "env", f"SEED={seed}", "make", "test-ci", system=f"{release}-ci")
