"""Events, and the order in which they run. Events that use different parts of the site overlap."""

import importlib
import random
import statistics
import time
from collections.abc import Callable
from concurrent.futures import FIRST_COMPLETED, wait
from pathlib import Path
from typing import NamedTuple

from tests.system.chaos.soak.lifecycle.occurrence import Occurrence
from tests.system.chaos.soak.lifecycle.pairs import PART_OF_SERVICE

PARTS = frozenset({"servers", "hosts", "gateway", "orders", "pay", "shop", "hello"})
ON_HOSTS = ("web", "cart")
VARIANTS = ("setup", "upgraded")  # of the site
EVENTS = {}  # name -> Event


class Event(NamedTuple):
    function: Callable
    kind: str
    parts: frozenset
    early: bool  # the previous release handles it, so it can happen before the finalization
    variants: tuple = VARIANTS  # the sites in which it can occur
    services: tuple = ()  # those whose instances it changes; by default, one for each part
    excludes: tuple = ()  # the features with which it cannot occur

    @property
    def name(self):
        return self.function.__name__


def event(kind, *parts, early=False, **options):
    """Add a function to EVENTS. It gets an Occurrence, and must repair what it breaks."""

    def add(function):
        added = Event(function, kind, frozenset(parts), early, **options)
        assert added.parts <= PARTS and set(added.variants) <= set(VARIANTS)
        EVENTS[added.name] = added
        return function

    return add


def load_events_and_features():
    for folder in ("events", "features"):
        for module in sorted(Path(__file__).with_name(folder).glob("*.py")):
            importlib.import_module(f"{__package__}.{folder}.{module.stem}")


class Schedule:
    def __init__(self, world, pool, seed, pairs):
        self.world, self.pool, self.pairs = world, pool, pairs
        self.random, self.causes = random.Random(seed), []

    def shuffled(self, events):
        return self.random.sample(events, len(events))

    def _prepare(self, each):
        uses = self.pairs.choose(each, self.random)
        parts = each.parts.union(*({PART_OF_SERVICE[s], *f.parts} for f, s in uses))
        return Occurrence(self.world, each, uses, self.random.getrandbits(64)), parts

    def run(self, events, deadline=float("inf")):
        """Start the events in order, and skip those whose parts are in use until they are free."""
        pending, running = dict(map(self._prepare, events)), {}
        while running or (pending and time.monotonic() < deadline):
            blocked = set().union(*(parts for _, parts in running.values()))
            for occurrence, parts in list(pending.items()) if time.monotonic() < deadline else []:
                if not parts & blocked:
                    self.world.site.count("events that overlap another", bool(running))
                    running[self.pool.submit(occurrence.run)] = occurrence, pending.pop(occurrence)
                    blocked |= parts
                elif occurrence.event.parts == PARTS:  # it would otherwise always be last
                    break
            for future in wait(running, return_when=FIRST_COMPLETED).done:
                occurrence, _ = running.pop(future)
                self.causes.append(occurrence.cause)
                future.result()
                self.pairs.record(occurrence.event, occurrence.uses)

    def table(self):
        """Return the count, and the median and longest time of wrong lookups, of each event."""

        def row(label, causes):
            times = [cause.wrong_s for cause in causes]
            return f"{label:<36}{len(times):>6}{statistics.median(times):>10.1f}{max(times):>11.1f}"

        lines = [f"{'Wrong lookups':<36}{'count':>6}{'median s':>10}{'longest s':>11}"]
        for kind in sorted({cause.kind for cause in self.causes}):
            causes = [cause for cause in self.causes if cause.kind == kind]
            lines.append(row(kind, causes))
            for name in sorted({cause.name for cause in causes}):
                lines.append(row(f"  {name}", [cause for cause in causes if cause.name == name]))
        return "\n".join(lines)
