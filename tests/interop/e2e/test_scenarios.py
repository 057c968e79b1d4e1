"""The end-to-end scenarios in this folder. README.md describes them."""

import os
from pathlib import Path

import pytest

from tests.interop.e2e.node import run_scenario

# The simulated services are Node.js processes that must answer their checks within 1 s. On a busy
# machine they miss that limit, and become critical for real.
pytestmark = [
    pytest.mark.long,
    pytest.mark.release,
    pytest.mark.exclusive,
    pytest.mark.parallel(4),
]

HERE = Path(__file__).parent
SCRIPTS = {
    **{path.parent.name: path for path in HERE.glob("*/main.js")},
    **{
        f"{path.parent.name}-cluster": path
        for path in HERE.glob("*/cluster.js")
        if path.parent.name != "lib"
    },
}
TIMEOUT_S = int(os.environ.get("E2E_SECONDS", "180"))
# Debian has no Envoy. No other step may be skipped.
ENVOY_SKIP = "http-gateway: Envoy sends requests to all 31 services: ENVOY names no program"


@pytest.mark.parametrize("name", sorted(SCRIPTS))
def test_scenario(binary, name):
    skipped = run_scenario(name, SCRIPTS[name], binary, TIMEOUT_S)
    assert set(skipped) <= {ENVOY_SKIP}
