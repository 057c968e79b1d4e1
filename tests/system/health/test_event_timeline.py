"""The evaluation of test_service_events.py finds planted violations."""

import math

import pytest

from tests.system.health.event_timeline import RESTART, Event, follow

EVENTS = [Event("kill", "kill", 10, 2), Event(RESTART, "restart", 20, 2)]


@pytest.mark.parametrize(
    ("listed_at", "omitted_at", "overlap_s", "delays", "violation"),
    [
        ([10, 21, 30], [11, 20], 0, [1, 1], None),
        ([12, 21], [13], 0, [3, 1], "kill took 3.00 s"),
        ([], [11, 21], 0, [1, math.inf], "restart took inf s"),
        ([21, 26], [11, 25], 0, [1, 1], "omitted while healthy"),
        ([15, 21], [11, 16], 0, [1, 1], "listed again while down"),
        ([21, 22], [11, 21.5], 1, [1, 2], None),
        ([21, 24], [11, 23], 1, [1, 1], "omitted while healthy"),
    ],
)
def test_delays_and_violations(listed_at, omitted_at, overlap_s, delays, violation):
    samples = sorted([(at, True) for at in listed_at] + [(at, False) for at in omitted_at])
    results = list(follow(EVENTS, samples, overlap_s))
    assert [delay_s for _, delay_s, _ in results] == delays
    found = [text for _, _, text in results if text]
    assert [text[: len(violation or "")] for text in found] == ([violation] if violation else [])
