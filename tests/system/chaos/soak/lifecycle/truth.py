"""Compares lookups with the instances that really serve, and measures how long they are wrong."""

import collections
import contextlib
import enum
import math
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import NamedTuple

MARGIN_S = 3.0  # added to every documented delay, because the whole site shares one machine
GATEWAY_S = 1.5  # the updater's pauses and the reload
GAP_S = 1.0  # a longer time without a lookup, as at a stopped node, is not measured
FORGET_S = 600  # after this time, a stopped instance is treated like an unknown one


class View(NamedTuple):
    """A place where clients look up services. The protocol is HTTP, DNS or gateway."""

    protocol: str
    node: str


class Endpoint(NamedTuple):
    dc: str
    service: str
    address: str  # with the port; empty for a failed lookup


class Wrong(enum.Enum):
    FAILED = "the lookup fails"
    LATE = "the view has not followed the last change"
    CHANGED = "the view was right, and has changed without a cause"


class Mismatch(NamedTuple):
    view: View
    endpoint: Endpoint
    wrong: Wrong
    changed: float  # the time at which the endpoint last started or stopped to serve


@dataclass(eq=False)
class Cause:
    """One occurrence of an event, and the longest time for which it has made a lookup wrong."""

    name: str
    kind: str
    started: float = field(default_factory=time.monotonic)
    wrong_s: float = 0.0


@dataclass
class Fact:
    """Whether lookups should list an endpoint. None allows both, while a change is in progress."""

    listed: bool | None
    cause: Cause | None = None
    since: float = -math.inf
    delay_s: float = 0.0
    confirmed: set = field(default_factory=set)  # the views that have been right

    def deadline(self, view):
        return self.since + self.delay_s + MARGIN_S + GATEWAY_S * (view.protocol == "gateway")


@dataclass
class Excuse:
    """A time in which a fault may make some lookups wrong."""

    cause: Cause
    applies: Callable[[Mismatch], bool]
    until: float = math.inf


@dataclass
class Interval:
    """The time in which one view is wrong about one endpoint."""

    since: float
    last: float = 0.0  # the latest wrong lookup
    cause: Cause | None = None  # the event that explains that lookup
    reported: bool = False

    def end(self, now):
        if self.cause:
            wrong_s = min(now, self.last + GAP_S) - max(self.since, self.cause.started)
            self.cause.wrong_s = max(self.cause.wrong_s, wrong_s)


def describe(mismatch, fact, now, result):
    view, (dc, service, address) = mismatch.view, mismatch.endpoint
    lookup = f"{view.protocol} at {view.node} for {service}.{dc}"
    if mismatch.wrong is Wrong.FAILED:
        return f"{lookup} fails: {result}"
    change = f", {now - fact.since:.1f} s after {fact.cause.name}" if fact.cause else ""
    return (
        f"{lookup} {'lacks' if fact.listed else 'lists'} {address}{change}: {mismatch.wrong.value}"
    )


class Truth:
    def __init__(self, report, clock=time.monotonic):
        self.report, self.clock, self.mutex = report, clock, threading.Lock()
        self.facts = collections.defaultdict(dict)  # (dc, service) -> address -> Fact
        self.views = collections.defaultdict(set)  # (dc, service) -> the views that look it up
        self.intervals = collections.defaultdict(dict)  # (view, dc, service) -> address -> Interval
        self.last_wrong = {}  # (view, dc, service) -> the time of a lookup
        self.excuses = []

    def record(self, endpoints, listed, cause, delay_s=0.0):
        """Record that lookups should start or stop to list the endpoints within delay_s."""
        with self.mutex:
            now = self.clock()
            for dc, service, address in endpoints:
                facts = self.facts[dc, service]
                facts[address] = Fact(listed, cause, now, delay_s)
                for old, fact in list(facts.items()):
                    if fact.listed is False and now - fact.since > FORGET_S:
                        del facts[old]

    @contextlib.contextmanager
    def excuse(self, cause, applies, delay_s):
        """Allow the mismatches that applies() selects, during the block and delay_s afterwards."""
        excuse = Excuse(cause, applies)
        with self.mutex:
            oldest = self.clock() - FORGET_S
            self.excuses = [*(each for each in self.excuses if each.until > oldest), excuse]
        try:
            yield
        finally:
            excuse.until = self.clock() + delay_s + MARGIN_S

    def observe(self, view, dc, service, started, addresses):
        """Judge a lookup that began at `started`. addresses is a set, or a failure's text."""
        with self.mutex:
            self.views[dc, service].add(view)
            facts, intervals = self.facts[dc, service], self.intervals[view, dc, service]
            if isinstance(addresses, str):
                wrong = {"": Fact(None)}
            else:
                wrong = self._compare(view, facts, started, addresses)
                for address in intervals.keys() - wrong.keys():
                    intervals.pop(address).end(started)
            for address, fact in wrong.items():
                self.last_wrong[view, dc, service] = started
                is_late = fact.cause and view not in fact.confirmed
                kind = Wrong.LATE if is_late else Wrong.CHANGED if address else Wrong.FAILED
                since = max(fact.since, started - GAP_S) if is_late else started
                interval = intervals.setdefault(address, Interval(since))
                mismatch = Mismatch(view, Endpoint(dc, service, address), kind, fact.since)
                if (
                    not self._is_excused(mismatch, fact, interval, started)
                    and not interval.reported
                ):
                    interval.reported = True
                    self.report(describe(mismatch, fact, started, addresses))

    @staticmethod
    def _compare(view, facts, started, addresses):
        wrong = {address: Fact(False) for address in addresses - facts.keys()}
        for address, fact in facts.items():
            if fact.listed is None or fact.since > started:
                continue
            if fact.listed == (address in addresses):
                fact.confirmed.add(view)
            else:
                wrong[address] = fact
        return wrong

    def _is_excused(self, mismatch, fact, interval, now):
        if now <= fact.deadline(mismatch.view):
            interval.cause = fact.cause
        elif excuses := [e for e in self.excuses if now <= e.until and e.applies(mismatch)]:
            interval.cause = excuses[0].cause
        else:
            return False
        interval.last = now
        return True

    def has_spread(self, cause):
        """Return whether every view has followed the changes of a cause, or is past its delay."""
        with self.mutex:
            now = self.clock()
            return all(
                view in fact.confirmed or now > fact.deadline(view)
                for key, facts in self.facts.items()
                for fact in facts.values()
                if fact.cause is cause and fact.listed is not None
                for view in self.views[key]
            )

    def is_steady(self, view, dc, service, since):
        """Return whether a view has been right since then, about a service without changes."""
        with self.mutex:
            last_wrong = self.last_wrong.get((view, dc, service), -math.inf)
            return last_wrong + GAP_S < since and all(
                view in fact.confirmed and fact.deadline(view) < since
                for fact in self.facts[dc, service].values()
            )
