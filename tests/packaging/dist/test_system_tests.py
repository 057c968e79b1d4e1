"""The system tests of the quick and ci levels pass with the static program."""

import os
import subprocess
import textwrap

import pytest

from tests.support.harness import ROOT
from tests.support.runner.suites import FIXED_SEED

pytestmark = [pytest.mark.release, pytest.mark.long, pytest.mark.exclusive]


@pytest.mark.usefixtures("dist")
def test_static_program_passes_the_system_tests():
    result = subprocess.run(
        ["tests/run", "--tree=static", "quick", "ci"],
        cwd=ROOT,
        env={**os.environ, "SEED": FIXED_SEED},
        stdout=subprocess.PIPE,
        text=True,
        check=False,
    )
    (ROOT / "build/test-logs/static.log").write_text(result.stdout)
    assert result.returncode == 0, textwrap.indent(result.stdout[-4000:], "  ")
