"""Checks a WatchHistory. This module does not contact any server.

README.md lists the rules. Each check yields its violations as text, and check() runs them all.
"""

import bisect
import itertools
from collections import Counter

from tests.system.chaos.watch_history import TRANSACTIONS

EXISTED = "each response has a state that existed"
AGREES = "the index and the state agree"
FORWARD = "only a stale response goes back"
FRESH = "only a stale response lacks an acknowledged change"
WAKES = "each watcher receives the last change"
COMPLETE = "the feed has each change once, whole and in order"
RESETS = "the feed resets only where the manual allows it"
OBSERVED = "each watcher has observed changes"
ERRORS = "watchers and writers get no unexpected errors"
RULES = [EXISTED, AGREES, FORWARD, FRESH, WAKES, COMPLETE, RESETS, OBSERVED, ERRORS]

REPLAY_INDEXES_MAX = 20_000  # docs/reference/limits.md
STALE_FEED_WAIT_S = 2  # the least that "about three seconds" of docs/reference/feed.md can mean


def frozen(state):
    return frozenset(state.items())


class Timeline:
    """The changes of one writer, as a View or a Feed shows them."""

    def __init__(self, changes, selection):
        self.changes = changes
        self.states = [selection.select(change.state) for change in changes]
        self.versions = {}  # a state -> its versions, in order
        for version, state in enumerate(self.states):
            self.versions.setdefault(frozen(state), []).append(version)
        # The versions at which the selected state changes.
        self.steps = [v for v in range(1, len(changes)) if self.states[v] != self.states[v - 1]]

    def version_at(self, index):
        return bisect.bisect_right(self.changes, index, key=lambda change: change.index) - 1

    def last_started(self, time):
        return bisect.bisect_right(self.changes, time, key=lambda change: change.start) - 1

    def last_acknowledged(self, time):
        return bisect.bisect_left(self.changes, time, key=lambda change: change.acknowledged) - 1

    def step_before(self, version):
        """Return the version since which the state of this version has lasted."""
        position = bisect.bisect_right(self.steps, version)
        return self.steps[position - 1] if position else 0

    def steps_between(self, low_index, high_index):
        """Return the versions that change the state above low_index, up to high_index."""
        low, high = (self.version_at(index) for index in (low_index, high_index))
        return self.steps[bisect.bisect(self.steps, low) : bisect.bisect(self.steps, high)]

    def describe(self, version):
        return f"version {version} (index {self.changes[version].index}, {self.states[version]})"


def last_change_index(changes, selection):
    """Return the index of the last change that a View or a Feed shows, or 0."""
    for change, previous in itertools.pairwise(reversed(changes)):
        if selection.select(change.state) != selection.select(previous.state):
            return change.index
    return 0


# Blocking queries


def check_responses(view, responses, timeline):
    """Assign each response the earliest version that is possible, and compare it with the last."""
    has_indexes = view.writer == TRANSACTIONS
    newest, highest_index = 0, 0  # the watcher has seen at least this version, and this index
    for response in responses:
        versions = timeline.versions.get(frozen(response.state), [])
        versions = versions[: bisect.bisect(versions, timeline.last_started(response.end))]
        if not versions:
            yield EXISTED, str(response)
            continue
        if has_indexes:
            version = timeline.version_at(response.index)
            if timeline.states[version] != response.state:
                yield AGREES, f"{response}, but that is {timeline.describe(version)}"
                continue
            step = timeline.step_before(version)
            versions = [v for v in versions if timeline.step_before(v) == step] or [version]
        if not view.is_stale and not response.marked_stale:
            required = timeline.last_acknowledged(response.start)
            if versions[-1] < newest:
                yield FORWARD, f"{response} follows {timeline.describe(newest)}"
            elif has_indexes and response.index < highest_index:
                yield FORWARD, f"{response} follows index {highest_index}"
            elif versions[-1] < required:
                yield FRESH, f"{response} lacks {timeline.describe(required)}"
        newest = next((version for version in versions if version >= newest), newest)
        highest_index = max(highest_index, response.index)


def check_wakeups(view, responses, timeline, checkpoints):
    """The watcher has the current state when a checkpoint starts, or receives it before the end."""
    ends = [response.end for response in responses]
    for checkpoint in checkpoints:
        version = checkpoint.versions[view.writer]
        first, last = bisect.bisect(ends, checkpoint.start), bisect.bisect(ends, checkpoint.end)
        held = responses[max(first - 1, 0) : last]
        if all(response.state != timeline.states[version] for response in held):
            lacks = f"it lacks {timeline.describe(version)} at {checkpoint.end:.3f}"
            yield WAKES, f"{lacks}; its last response: {held[-1] if held else None}"


def count_wakeups(responses, timeline):
    """Return the number of blocking queries that returned a change which began after them."""
    return sum(
        response.sent_index > 0
        and timeline.versions.get(frozen(response.state), [0])[0]
        > timeline.last_started(response.start)
        for response in responses
    )


def count_state_changes(responses):
    pairs = itertools.pairwise(responses)
    return sum(b.sent_index > 0 and a.state != b.state for a, b in pairs)


def check_query(view, responses, history):
    timeline = Timeline(history.changes[view.writer], view)
    yield from check_responses(view, responses, timeline)
    yield from check_wakeups(view, responses, timeline, history.checkpoints)
    if not count_state_changes(responses):
        yield OBSERVED, f"none of its {len(responses)} responses reports a change"


# The feed


def apply_lines(state, lines):
    return {name: value for name, value in (state | dict(lines)).items() if value is not None}


def may_reset(feed, stream, event, position):
    """Return whether docs/reference/feed.md allows a reset of a subscriber at this position."""
    is_first = event is stream.events[0]
    if is_first and feed.is_stale and event.time - stream.start >= STALE_FEED_WAIT_S:
        return True  # the server may have been behind `from`
    missed = event.index - position
    return not position or event.history_was_discarded or missed > REPLAY_INDEXES_MAX


def check_reset(feed, stream, event, position, timeline):
    version = timeline.version_at(event.index)
    if not may_reset(feed, stream, event, position):
        yield RESETS, "is a reset"
    if apply_lines({}, event.lines) != timeline.states[version]:
        yield AGREES, f"is not the state of {timeline.describe(version)}"
    if not feed.is_stale and event.index < position:
        yield FORWARD, "is a reset to an older index"
    required = timeline.step_before(timeline.last_acknowledged(stream.start))
    if not feed.is_stale and version < required:
        yield FRESH, f"lacks {timeline.describe(required)}"


def check_event(event, position, timeline):
    """A heartbeat passes no change. Any other event is exactly the next change."""
    due = timeline.steps_between(position, event.index)
    version = timeline.version_at(event.index)
    is_at_change = timeline.changes[version].index == event.index
    result = apply_lines(timeline.states[version - 1], event.lines)
    if not position:
        yield COMPLETE, "starts a subscription without a reset"
    elif event.index < position or event.lines and event.index == position:
        yield COMPLETE, "repeats an index or goes back"
    elif due and (due != [version] or not is_at_change or not event.lines):
        yield COMPLETE, f"skips {timeline.describe(due[0])}"
    elif event.lines and not is_at_change:
        yield COMPLETE, "has lines, but no change has that index"
    elif event.lines and result != timeline.states[version]:
        yield COMPLETE, f"does not lead to {timeline.describe(version)}"


def check_stream(feed, stream, timeline):
    position = stream.from_index
    for event in stream.events:
        if event.is_reset:
            violations = check_reset(feed, stream, event, position, timeline)
        else:
            violations = check_event(event, position, timeline)
        for rule, text in violations:
            where = f"[{stream.start:.3f} {event.time:.3f}] {stream.node}?from={stream.from_index}"
            yield rule, f"{where}: after {position}, index {event.index} {event.lines} {text}"
        position = event.index


def check_feed_progress(streams, timeline, checkpoints):
    events = [event for stream in streams for event in stream.events]
    times = [event.time for event in events]
    highest = [0, *itertools.accumulate((event.index for event in events), max)]
    for checkpoint in checkpoints:
        version = timeline.step_before(checkpoint.versions[TRANSACTIONS])
        if highest[bisect.bisect(times, checkpoint.end)] < timeline.changes[version].index:
            yield WAKES, f"it lacks {timeline.describe(version)} at {checkpoint.end:.3f}"


def count_feed_changes(streams, timeline):
    """Count the changes that began after their stream ("live") and before it ("replayed")."""
    return Counter(
        "replayed" if timeline.changes[timeline.version_at(e.index)].start < s.start else "live"
        for s in streams
        for e in s.events
        if e.lines and not e.is_reset
    )


def check_feed(feed, streams, history):
    timeline = Timeline(history.changes[TRANSACTIONS], feed)
    for stream in streams:
        yield from check_stream(feed, stream, timeline)
    yield from check_feed_progress(streams, timeline, history.checkpoints)
    if not count_feed_changes(streams, timeline):
        yield OBSERVED, f"none of its {len(streams)} streams has a change"


# All watchers


def counts(history):
    """Return a Counter of the kinds of observations."""
    total = Counter(changes=sum(len(changes) - 1 for changes in history.changes.values()))
    total["checkpoints"] = len(history.checkpoints)
    for view, responses in history.queries.values():
        total["responses"] += len(responses)
        total["wake-ups"] += count_wakeups(responses, Timeline(history.changes[view.writer], view))
        if not view.is_stale:
            total["responses downgraded to stale"] += sum(r.marked_stale for r in responses)
    for feed, streams in history.feeds.values():
        changes = count_feed_changes(streams, Timeline(history.changes[TRANSACTIONS], feed))
        total["live feed changes"] += changes["live"]
        total["replayed feed changes"] += changes["replayed"]
        for stream in streams:
            total["resumed streams"] += bool(stream.from_index and stream.events)
            resets = sum(event.is_reset for event in stream.events)
            total["resets at a gap"] += max(resets - (not stream.from_index), 0)
    return total


def summary(history):
    waits = [checkpoint.end - checkpoint.start for checkpoint in history.checkpoints]
    observed = ", ".join(f"{count} {name}" for name, count in counts(history).items())
    return f"watches: {observed}; checkpoints took {sum(waits):.1f} s, at most {max(waits):.1f} s"


def check(history):
    """Return the violations of each rule."""
    problems = {rule: [] for rule in RULES} | {ERRORS: list(history.errors)}
    for check_watcher, watchers in ((check_query, history.queries), (check_feed, history.feeds)):
        for name, (selection, observations) in watchers.items():
            for rule, text in check_watcher(selection, list(observations), history):
                problems[rule].append(f"{name}: {text}")
    total = counts(history)
    required = ("checkpoints", "wake-ups", "live feed changes", "replayed feed changes")
    problems[OBSERVED] += [f"the run has no {name}" for name in required if not total[name]]
    return problems
