"""Compares the events of one instance with the results that one observer saw."""

import math
from dataclasses import dataclass

RESTART = "restart"


@dataclass
class Event:
    kind: str  # "kill", "freeze", "cut off", or RESTART
    label: str  # its line in the report
    at: float
    target_s: float


def follow(events, samples, overlap_s=0):
    """Yield each event with the observer's delay, and a description of its violation or None.

    samples is a list of (time, whether the instance is listed), from a time at which it is listed.
    A result may revert for overlap_s after it has first been right.
    """
    ends = [*(event.at for event in events[1:]), math.inf]
    for event, end in zip(events, ends, strict=True):
        is_healthy = event.kind == RESTART
        window = [(at, listed == is_healthy) for at, listed in samples if event.at <= at < end]
        first = next((at for at, is_right in window if is_right), math.inf)
        wrong = [at for at, is_right in window if not is_right]
        reverted = [at for at in wrong if at > first + overlap_s]
        last_wrong = max((at for at in wrong if at not in reverted), default=-math.inf)
        settled = next((at for at, is_right in window if is_right and at > last_wrong), math.inf)
        delay_s, violation = settled - event.at, None
        if reverted:
            what = "omitted while healthy" if is_healthy else "listed again while down"
            violation = f"{what}, {reverted[0] - event.at:.2f} s after the {event.label}"
        elif delay_s > event.target_s:
            violation = f"{event.label} took {delay_s:.2f} s, target {event.target_s:.2f} s"
        yield event, delay_s, violation
