"""Events, and the order in which they run. Events that use different parts of the site overlap."""

import contextlib
import random
import statistics
import time
from collections.abc import Callable
from concurrent.futures import FIRST_COMPLETED, wait
from typing import NamedTuple

from tests.support.harness import until
from tests.system.chaos.soak.lifecycle.truth import Cause
from tests.system.chaos.soak.topology import log

PARTS = frozenset({"servers", "hosts", "gateway", "orders", "pay", "shop", "hello"})
VARIANTS = ("setup", "upgraded")  # of the site
EVENTS = {}  # name -> Event


class Event(NamedTuple):
    function: Callable
    kind: str
    parts: frozenset
    early: bool  # the previous release handles it, so it can happen before the finalization
    variants: tuple = VARIANTS  # the sites in which it can occur

    @property
    def name(self):
        return self.function.__name__


def event(kind, *parts, early=False, variants=VARIANTS):
    """Add a function to EVENTS. It gets an Occurrence, and must repair what it breaks."""

    def add(function):
        assert set(parts) <= PARTS and set(variants) <= set(VARIANTS)
        EVENTS[function.__name__] = Event(function, kind, frozenset(parts), early, variants)
        return function

    return add


class Occurrence:
    """One run of an event."""

    def __init__(self, world, event, seed):
        self.world, self.site, self.applications = world, world.site, world.applications
        self.event, self.random = event, random.Random(seed)
        self.cause = Cause(event.name, event.kind)

    def run(self):
        log(f"{self.event.name} starts")
        self.event.function(self)
        if "servers" in self.event.parts:  # before later writes hide a loss
            self.world.verify_data()
        log(f"{self.event.name} ends after {time.monotonic() - self.cause.started:.0f} s")

    def choose(self, options, describe=lambda option: option.name):
        option = self.random.choice(options)
        log(f"  {self.event.name}: {describe(option)}")
        return option

    def host(self):
        return self.choose(self.applications.hosts, lambda host: host.node.name)

    def server(self):
        """Return the Machine of a server. Leaders and the primary datacenter are preferred."""
        dc = self.random.choice([self.site.primary, *self.site.datacenters])
        self.site.wait_safe_to_restart(dc.servers[0])
        return self.site.machines[self.choose([dc.servers.leader(), *dc.servers])]

    @contextlib.contextmanager
    def changing(self, delay_s, listed=(), unlisted=()):
        """The block starts or stops instances. Wait until lookups follow, which takes delay_s."""
        truth, before = self.world.truth, [each.endpoint for each in (*listed, *unlisted)]
        truth.record(before, None, self.cause)
        yield
        after = [each.endpoint for each in listed]  # the block can change an address
        truth.record(set(before) - set(after), False, self.cause, delay_s)
        truth.record(after, True, self.cause, delay_s)
        until("the lookups to follow", lambda: truth.has_spread(self.cause), interval_s=0.1)

    def excusing(self, delay_s, applies):
        return self.world.truth.excuse(self.cause, applies, delay_s)

    def excuse(self, delay_s, applies):
        """Allow the selected mismatches from now on, for delay_s."""
        with self.excusing(delay_s, applies):
            pass

    def alarm(self, dc, condition, subject, alert):
        return self.world.alarms.expecting(dc, condition, subject, alert)

    def observe_for(self, seconds):
        """Only the passing of time shows that lookups stay right."""
        assert not self.site.stopping.wait(seconds), "the test has ended"


class Schedule:
    def __init__(self, world, pool, seed):
        self.world, self.pool, self.random = world, pool, random.Random(seed)
        self.causes = []

    def shuffled(self, events):
        return self.random.sample(events, len(events))

    def run(self, events, deadline=float("inf")):
        """Start the events in order, and skip those whose parts are in use until they are free."""
        pending = [(each, self.random.getrandbits(64)) for each in events]
        running = {}
        while running or (pending and time.monotonic() < deadline):
            blocked = set().union(*(each.parts for each in running.values()))
            for each, seed in list(pending) if time.monotonic() < deadline else []:
                if not each.parts & blocked:
                    pending.remove((each, seed))
                    self.world.site.count("events that overlap another", bool(running))
                    occurrence = Occurrence(self.world, each, seed)
                    self.causes.append(occurrence.cause)
                    running[self.pool.submit(occurrence.run)] = each
                    blocked |= each.parts
                elif len(each.parts) > len(PARTS) / 2:  # it would otherwise always be last
                    break
            for future in wait(running, return_when=FIRST_COMPLETED).done:
                del running[future]
                future.result()

    def count(self, name):
        return sum(cause.name == name for cause in self.causes)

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
