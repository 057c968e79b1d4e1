"""Compares the result of a scenario with its transcript and the accepted differences."""

from tests.interop.conformance.kit import diff, suite


def differences(file="accepted.txt"):
    """Yield (scenario name, step numbers, reason) for each row of a file."""
    for line in (suite.FOLDER / file).read_text().splitlines():
        if line.strip() and not line.startswith("#"):
            name, numbers, reason = (part.strip() for part in line.split("|", 2))
            yield name, set(map(int, numbers.split())), reason


def assert_matches(result, files=("accepted.txt",)):
    """Fail unless exactly the steps that the files list differ."""
    for request in result.trouble:
        print("failed setup request:", request)
    assert not result.error, result.error

    recorded = suite.recorded_steps(result.scenario.name)
    verdicts = diff.judge(result, recorded, diff.Rules(suite.OPTIONAL_FIELDS))
    different = {
        step["n"]: diff.describe(step, verdict)
        for step, verdict in zip(recorded, verdicts, strict=True)
        if verdict[0] == "hard"
    }
    rows = [row for file in files for row in differences(file)]
    accepted = set().union(*(steps for name, steps, _ in rows if name == result.scenario.name))
    unexpected = sorted(different.keys() - accepted)
    details = "\n".join(different[number] for number in unexpected)
    assert not unexpected, f"steps {unexpected} differ:\n{details}"
    obsolete = sorted(accepted - different.keys())
    assert not obsolete, f"steps {obsolete} pass: remove them from {files}"
