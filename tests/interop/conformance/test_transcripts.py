"""Rollcall responds as Consul did in the transcripts, except in the steps of accepted.txt."""

import pytest

from tests.interop.conformance.kit import accepted, suite
from tests.support.harness import ROOT

pytestmark = pytest.mark.parallel(4)

SCENARIOS = suite.load()
# The first waits a minute on the monotonic clock. The second asserts upper limits on durations.
LONG = {"agent-check-reap", "agent-check-output-sync"}
CASES = [
    pytest.param(each, id=each.name, marks=[pytest.mark.long] if each.name in LONG else [])
    for each in SCENARIOS
]


@pytest.mark.parametrize("scenario", CASES)
def test_scenario_matches_transcript(server, scenario):
    # Each serving thread has its own response cache, so X-Cache would depend on the connection.
    node = server(start=False, env={"ROLLCALL_SERVING_THREADS": "1"})
    accepted.assert_matches(suite.play(scenario, node))


def test_every_transcript_has_a_scenario():
    transcripts = {path.stem for path in suite.TRANSCRIPTS.glob("*.json")}
    assert transcripts == {scenario.name for scenario in SCENARIOS}


def test_accepted_differences_are_documented():
    page = (ROOT / "docs/reference/differences.md").read_text()
    rows = {line.split(" | ")[0][2:] for line in page.splitlines() if line.startswith("| ")}
    names = {scenario.name for scenario in SCENARIOS}
    for name, _, reason in accepted.differences():
        assert name in names, f"accepted.txt names an unknown scenario: {name}"
        assert reason in rows, f"{name}: differences.md has no row {reason!r}"
