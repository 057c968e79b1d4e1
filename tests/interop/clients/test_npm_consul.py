"""Every method of the npm package consul. The steps are in npm-consul.js."""

import os
from pathlib import Path

import pytest

from tests.interop.e2e.node import run_scenario

pytestmark = [pytest.mark.long, pytest.mark.release]


def test_npm_consul(binary):
    script = Path(__file__).with_name("npm-consul.js")
    timeout_s = int(os.environ.get("CLIENT_SECONDS", "150"))
    assert run_scenario("npm-consul", script, binary, timeout_s) == [], "steps were skipped"
