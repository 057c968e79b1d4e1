"""Compares lookups with the instances that really serve, and measures how long they are wrong."""

import collections
import contextlib
import enum
import math
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from typing import NamedTuple

MARGIN_S = 3.0  # added to every documented delay, because the whole site shares one machine
GATEWAY_S = 1.5  # the updater's pauses and the reload
GAP_S = 1.0  # a longer time without a lookup, as at a stopped node, is not measured
FORGET_S = 600  # after this time, a stopped instance is treated like an unknown one
AGREEMENT_S = 2.5 + MARGIN_S + GATEWAY_S  # how long two callers may differ without a fault


class View(NamedTuple):
    """A kind of caller, such as HTTP, DNS or gateway, and the node that it uses."""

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
    services: set = field(default_factory=set)  # each (dc, service) that it has changed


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


def deciding(facts, view, decisive=False):
    """Return the fact that decides, if one with the decisive value overrules the others."""
    if found := [fact for fact in facts if fact.listed is decisive]:
        return min(found, key=lambda fact: fact.deadline(view))
    return max(facts, key=lambda fact: (fact.listed is None, fact.deadline(view)))


class Omission:
    """A feature hides serving instances from some callers: those with selects(view, endpoint)."""

    def __init__(self, services, selects):
        self.services, self.selects = services, selects  # each is (dc, service)
        self.state, self.facts = Fact(True), {}  # Endpoint -> the state with its confirmations

    def fact(self, _truth, view, endpoint):
        if not self.selects(view, endpoint):
            return None
        if endpoint not in self.facts:
            self.facts[endpoint] = replace(self.state, confirmed=set())
        return self.facts[endpoint]


class Preference(Omission):
    """An omission that applies only while the caller gets one of preferred(endpoint) instead."""

    def __init__(self, services, selects, preferred):
        super().__init__(services, selects)
        self.preferred = preferred

    def fact(self, truth, view, endpoint):
        own = super().fact(truth, view, endpoint)
        if own is None or own.listed is not False:
            return own
        known = truth.facts[endpoint[:2]]
        others = (each for each in self.preferred(endpoint) if each.address in known)
        facts = [deciding(truth.reasons(view, each), view) for each in others]
        other = deciding(facts, view, decisive=True) if facts else Fact(False)
        inverse = replace(other, listed=None if other.listed is None else not other.listed)
        return deciding([own, inverse], view, decisive=True)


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


class Opinion(NamedTuple):
    """What a view returns for an endpoint that may be listed or not."""

    listed: bool
    since: float
    last: float


class Truth:
    def __init__(self, report, clock=time.monotonic):
        self.report, self.clock, self.mutex = report, clock, threading.Lock()
        self.facts = collections.defaultdict(dict)  # (dc, service) -> address -> Fact
        self.views = collections.defaultdict(set)  # (dc, service) -> the views that look it up
        self.intervals = collections.defaultdict(dict)  # (view, dc, service) -> address -> Interval
        self.last_wrong = {}  # (view, dc, service) -> the time of a lookup
        self.excuses, self.omissions = [], []
        self.lag_s = collections.Counter()  # service -> the time that its thresholds add
        self.opinions = collections.defaultdict(dict)  # Endpoint -> View -> Opinion

    def record(self, endpoints, listed, cause, delay_s=0.0):
        """Record that lookups should start or stop to list the endpoints within delay_s."""
        with self.mutex:
            now = self.clock()
            for dc, service, address in endpoints:
                facts = self.facts[dc, service]
                facts[address] = Fact(listed, cause, now, delay_s + self.lag_s[service])
                self.opinions.pop((dc, service, address), None)
                if cause:
                    cause.services.add((dc, service))
                for old, fact in list(facts.items()):
                    if fact.listed is False and now - fact.since > FORGET_S:
                        del facts[old]

    def omit(self, omission, is_omitted, cause, delay_s=0.0):
        """Record that an omission starts or ends within delay_s. None allows both."""
        with self.mutex:
            now = self.clock()
            listed = None if is_omitted is None else not is_omitted
            omission.state, omission.facts = Fact(listed, cause, now, delay_s), {}
            cause.services.update(omission.services)
            # An ended omission still explains why a view is late.
            self.omissions = [omission] + [
                each
                for each in self.omissions
                if each is not omission
                and not (each.state.listed and now - each.state.since > FORGET_S / 3)
            ]

    def reasons(self, view, endpoint):
        """Return whether the endpoint serves, and then each feature's effect on this view."""
        serving = self.facts[endpoint[:2]][endpoint.address]
        if serving.listed is False and self.clock() > serving.deadline(view):
            return [serving]
        omissions = (each for each in self.omissions if endpoint[:2] in each.services)
        return [serving, *filter(None, (each.fact(self, view, endpoint) for each in omissions))]

    def _all_reasons(self, view, dc, service):
        for address in self.facts[dc, service]:
            endpoint = Endpoint(dc, service, address)
            yield endpoint, self.reasons(view, endpoint)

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
            intervals = self.intervals[view, dc, service]
            if isinstance(addresses, str):
                wrong = {"": Fact(None)}
            else:
                wrong = self._compare(view, dc, service, started, addresses)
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

    def _compare(self, view, dc, service, started, addresses):
        wrong = {address: Fact(False) for address in addresses - self.facts[dc, service].keys()}
        for endpoint, reasons in self._all_reasons(view, dc, service):
            fact, is_listed = deciding(reasons, view), endpoint.address in addresses
            if any(each.since > started for each in reasons):
                continue
            if fact.listed is None:
                if all(each.listed for each in reasons[1:]):
                    self._compare_callers(view, endpoint, is_listed, started)
            elif fact.listed == is_listed:
                for each in reasons:
                    if each.listed is not None:
                        each.confirmed.add(view)
            else:
                wrong[endpoint.address] = fact
        return wrong

    def _compare_callers(self, view, endpoint, is_listed, now):
        """Both results are allowed, but all callers must have the same one."""
        opinions = self.opinions[endpoint]
        if self._excuse_for(Mismatch(view, endpoint, Wrong.LATE, now), now):
            opinions.pop(view, None)
            return
        old = opinions.get(view)
        is_same = old and old.listed == is_listed and now - old.last < AGREEMENT_S
        own = opinions[view] = Opinion(is_listed, old.since if is_same else now, now)
        for other_view, other in opinions.items():
            shared_s = min(now, other.last) - max(own.since, other.since)
            if other.listed != is_listed and shared_s > AGREEMENT_S:
                self.report(
                    f"callers disagree: {view.protocol} at {view.node} "
                    f"{'lists' if is_listed else 'lacks'} {endpoint.address} of {endpoint.service},"
                    f" unlike {other_view.protocol} at {other_view.node}"
                )
                opinions.clear()
                return

    def _excuse_for(self, mismatch, now):
        return next((e for e in self.excuses if now <= e.until and e.applies(mismatch)), None)

    def _is_excused(self, mismatch, fact, interval, now):
        if now <= fact.deadline(mismatch.view):
            interval.cause = fact.cause
        elif excuse := self._excuse_for(mismatch, now):
            interval.cause = excuse.cause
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
                for key in cause.services
                for view in self.views[key]
                for _, reasons in self._all_reasons(view, *key)
                for fact in reasons
                if fact.cause is cause and fact.listed is not None
            )

    def is_steady(self, view, dc, service, since):
        """Return whether a view has been right since then, and has had an unchanged instance list.

        The list must not be empty.
        """
        with self.mutex:
            last_wrong = self.last_wrong.get((view, dc, service), -math.inf)
            instances = [reasons for _, reasons in self._all_reasons(view, dc, service)]
            return (
                last_wrong + GAP_S < since
                and any(deciding(reasons, view).listed for reasons in instances)
                and all(
                    view in fact.confirmed and fact.deadline(view) < since
                    for reasons in instances
                    for fact in reasons
                )
            )
