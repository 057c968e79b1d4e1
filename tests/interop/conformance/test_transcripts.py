"""Rollcall responds as Consul did in the transcripts, except in the steps of accepted.txt."""

import pytest

from tests.interop.conformance.kit import diff, suite
from tests.support.harness import ROOT

pytestmark = [pytest.mark.release, pytest.mark.parallel(2)]

SCENARIOS = suite.load()


def accepted_differences():
    """Yield (scenario name, step numbers, reason) for each row of accepted.txt."""
    for line in (suite.FOLDER / "accepted.txt").read_text().splitlines():
        if line.strip() and not line.startswith("#"):
            name, numbers, reason = (part.strip() for part in line.split("|", 2))
            yield name, set(map(int, numbers.split())), reason


@pytest.mark.parametrize("scenario", SCENARIOS, ids=lambda scenario: scenario.name)
def test_scenario_matches_transcript(server, scenario):
    # Each serving thread has its own response cache, so X-Cache would depend on the connection.
    node = server(start=False, env={"ROLLCALL_SERVING_THREADS": "1"})
    result = suite.play(scenario, node)
    for request in result.trouble:
        print("failed setup request:", request)
    assert not result.error, result.error

    recorded = suite.recorded_steps(scenario.name)
    verdicts = diff.judge(result, recorded, diff.Rules(suite.OPTIONAL_FIELDS))
    different = {
        step["n"]: diff.describe(step, verdict)
        for step, verdict in zip(recorded, verdicts, strict=True)
        if verdict[0] == "hard"
    }
    rows = [steps for name, steps, _ in accepted_differences() if name == scenario.name]
    accepted = set().union(*rows)
    unexpected = sorted(different.keys() - accepted)
    details = "\n".join(different[number] for number in unexpected)
    assert not unexpected, f"steps {unexpected} differ:\n{details}"
    obsolete = sorted(accepted - different.keys())
    assert not obsolete, f"steps {obsolete} pass: remove them from accepted.txt"


def test_every_transcript_has_a_scenario():
    transcripts = {path.stem for path in suite.TRANSCRIPTS.glob("*.json")}
    assert transcripts == {scenario.name for scenario in SCENARIOS}


def test_accepted_differences_are_documented():
    page = (ROOT / "docs/reference/differences.md").read_text()
    rows = {line.split(" | ")[0][2:] for line in page.splitlines() if line.startswith("| ")}
    names = {scenario.name for scenario in SCENARIOS}
    for name, _, reason in accepted_differences():
        assert name in names, f"accepted.txt names an unknown scenario: {name}"
        assert reason in rows, f"{name}: differences.md has no row {reason!r}"
