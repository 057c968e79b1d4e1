"""Finds the periods in which only one product lists an instance.

The products never change at the same moment, so a difference of a few samples is accepted if it
follows an event, or if the other product then makes the same change. A slow machine takes fewer
samples, which widens this tolerance. A flap of one product without an event is always reported.
"""

import itertools
from collections import Counter, defaultdict

TOLERANCE = 8  # samples


def periods(samples, fact):
    """Return (products, indexes) for each run of samples in which the same products have fact."""

    def products(index):
        return [name for name, facts in samples[index].facts.items() if fact in facts]

    return [(key, list(run)) for key, run in itertools.groupby(range(len(samples)), products)]


def disagreements(samples, fact, event_times):
    """Yield the only product that has the fact, and the times, for each significant period."""
    runs = [([], []), *periods(samples, fact), (None, [])]
    for (before, _), (products, indexes), (after, _) in zip(runs, runs[1:], runs[2:], strict=False):
        if len(products) != 1:
            continue
        times = [samples[index].time_s for index in indexes]
        since_s = samples[indexes[0] - TOLERANCE].time_s if indexes[0] >= TOLERANCE else 0
        until_s = samples[min(indexes[0] + 1, len(samples) - 1)].time_s
        follows_event = any(since_s <= time_s <= until_s for time_s in event_times)
        if len(times) > TOLERANCE or (before == after and not follows_event):
            yield products[0], times


def compare(lives, agent_events, samples):
    """Return a description of each life with unintended differences, and counts of the others."""
    unintended, intended = defaultdict(list), Counter()
    for fact in sorted(set().union(*(facts for s in samples for facts in s.facts.values()))):
        life = lives[fact.number]
        event_times = [time_s for time_s, _ in life.events + agent_events]
        for product, times in disagreements(samples, fact, event_times):
            rows = [
                next((a.row for a in life.allowances if a.covers(product, fact.view, time_s)), None)
                for time_s in times
            ]
            if any(rows) and rows.count(None) <= TOLERANCE:
                intended.update(set(rows) - {None})
            else:
                period = f"{times[0]:.0f} to {times[-1]:.0f} s"
                line = f"\n    {period}, only in {product}: {fact.view} {fact.detail}"
                unintended[fact.number].append(line)
    return [f"instance-{n}, {lives[n]}{''.join(rest)}" for n, rest in unintended.items()], intended
