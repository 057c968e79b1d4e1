"""The watch checker accepts a correct history, and reports each planted violation."""

import random

import pytest

from tests.system.chaos import watch_checker as rules
from tests.system.chaos.watch_history import (
    AGENT,
    AGENT_VIEW,
    FEEDS,
    KEYS,
    TRANSACTIONS,
    VIEWS,
    Change,
    Checkpoint,
    Event,
    Feed,
    Instance,
    Response,
    Stream,
    View,
    WatchHistory,
    keys,
)
from tests.system.chaos.watch_writers import Transaction

pytestmark = [pytest.mark.release]

A, B = KEYS[:2]
UP = Instance(3, "passing", "127.1.0.4")
# Version n starts at the time 10 n, is acknowledged 1 s later, and has the index 100 n.
STATES = [{}, {A: 1}, {A: 2, B: 2}, {A: 2, B: 2, "i1": UP}, {"i1": UP}, {A: 5, "i1": UP}]
AGENT_STATES = [{}, {AGENT: Instance(1)}, {}, {AGENT: Instance(3)}]
DEFAULT, STALE = View("kv", keys, None), View("kv?stale", keys, None)
FEED, STALE_FEED = Feed("key=", keys), Feed("key=&stale", keys)


def response(version, index=None, start=None, end=None, **fields):
    """By default, the query is sent before the change and returns 2 s after it."""
    start, end = start or 10 * version - 5, end or (start or 10 * version) + 2
    fields = {"state": keys(STATES[version]), "sent_index": 1} | fields
    return Response("node", start, end, index=index or 100 * version, **fields)


def agent_response(version, end):
    return Response("node", end - 1, end, 1, 1, AGENT_STATES[version])


def difference(before, after):
    return [(key, after.get(key)) for key in before | after if before.get(key) != after.get(key)]


def change(version, index=None, lines=None):
    lines = lines or difference(keys(STATES[version - 1]), keys(STATES[version]))
    return Event(10 * version + 2, index or 100 * version, lines)


def heartbeat(index):
    return Event(index / 10 + 2, index)


def reset(version, index=None, time=None, **fields):
    fields = {"lines": list(keys(STATES[version]).items())} | fields
    return Event(time or 10 * version + 2, index or 100 * version or 1, is_reset=True, **fields)


def stream(from_index, *events, start=1):
    return Stream("node", start, from_index, list(events))


def correct_history():
    history = WatchHistory()
    for n, state in enumerate(STATES[1:], 1):
        history.changes[TRANSACTIONS].append(Change(state, 10 * n, 10 * n + 1, 100 * n))
    history.changes[AGENT] += [Change(state, 10 * n) for n, state in enumerate(AGENT_STATES) if n]
    history.checkpoints.append(Checkpoint(51, 59, {TRANSACTIONS: 5, AGENT: 3}))
    history.queries["correct"] = DEFAULT, [response(n) for n in (1, 2, 4, 5)]
    first = stream(0, reset(0), change(1), change(2), heartbeat(300))
    history.feeds["correct"] = FEED, [first, stream(300, change(4), change(5), start=45)]
    return history


def flagged(history):
    return {rule for rule, violations in rules.check(history).items() if violations}


def with_query(*responses, view=DEFAULT):
    """Add a watcher that receives these responses, and finally the current state."""
    history = correct_history()
    last = agent_response(3, 58) if view is AGENT_VIEW else response(5, start=56)
    history.queries["planted"] = view, [*responses, last]
    return history


def with_feed(*streams, feed=FEED):
    """Add a subscriber that has these streams, and finally the last change."""
    history = correct_history()
    history.feeds["planted"] = feed, [*streams, stream(400, Event(58, 500, [(A, 5)]), start=56)]
    return history


def with_watcher(kind, selection, observations):
    history = correct_history()
    getattr(history, kind)["planted"] = selection, observations
    return history


VIOLATIONS = {
    "unknown value": (rules.EXISTED, with_query(response(1, state={A: 9}))),
    "half of a transaction": (rules.EXISTED, with_query(response(2, state={A: 2}))),
    "state before its write": (rules.EXISTED, with_query(response(2, start=5))),
    "new state with an old index": (rules.AGREES, with_query(response(2, index=100))),
    "old state with a new index": (rules.AGREES, with_query(response(1, index=200))),
    "deletion keeps the index": (rules.AGREES, with_query(response(4, index=200))),
    "stale response with a wrong index": (
        rules.AGREES,
        with_query(response(1, index=200), view=STALE),
    ),
    "older state": (rules.FORWARD, with_query(response(2), response(1, start=23))),
    "older state after a stale response": (
        rules.FORWARD,
        with_query(response(2, marked_stale=True), response(1, start=23)),
    ),
    "absence before the creation": (
        rules.FORWARD,
        with_query(response(4), response(0, index=1, start=43)),
    ),
    "lower index": (rules.FORWARD, with_query(response(3), response(2, start=33))),
    "older registration": (
        rules.FORWARD,
        with_query(agent_response(3, 32), agent_response(1, 34), view=AGENT_VIEW),
    ),
    "deregistered instance returns": (
        rules.FORWARD,
        with_query(*(agent_response(n, 22 + i) for i, n in enumerate([1, 2, 1])), view=AGENT_VIEW),
    ),
    "acknowledged change is missing": (rules.FRESH, with_query(response(1, start=22))),
    "missed wake-up": (rules.WAKES, with_watcher("queries", DEFAULT, [response(1), response(4)])),
    "return at the timeout": (
        rules.WAKES,
        with_watcher("queries", STALE, [response(4), response(5, end=645)]),
    ),
    "feed stops": (rules.WAKES, with_watcher("feeds", FEED, [stream(100, change(2))])),
    "skipped change": (rules.COMPLETE, with_feed(stream(100, change(2), change(5)))),
    "skipped at the resumption": (rules.COMPLETE, with_feed(stream(100, change(4)))),
    "heartbeat passes a change": (rules.COMPLETE, with_feed(stream(100, heartbeat(300)))),
    "heartbeat replaces a change": (rules.COMPLETE, with_feed(stream(100, heartbeat(200)))),
    "heartbeat goes back": (rules.COMPLETE, with_feed(stream(300, heartbeat(200)))),
    "repeated change": (rules.COMPLETE, with_feed(stream(100, change(2), change(2)))),
    "repeated at the resumption": (rules.COMPLETE, with_feed(stream(200, change(2)))),
    "change before from": (rules.COMPLETE, with_feed(stream(400, change(2)))),
    "part of a transaction": (rules.COMPLETE, with_feed(stream(100, change(2, lines=[(A, 2)])))),
    "missing deletion": (rules.COMPLETE, with_feed(stream(300, change(4, lines=[(A, None)])))),
    "change with a wrong index": (rules.COMPLETE, with_feed(stream(100, change(2, index=201)))),
    "invented change": (rules.COMPLETE, with_feed(stream(200, change(2, index=250)))),
    "no initial state": (rules.COMPLETE, with_feed(stream(0, heartbeat(1)))),
    "reset at the resumption": (rules.RESETS, with_feed(stream(100, reset(4)))),
    "reset in a stream": (rules.RESETS, with_feed(stream(0, reset(1), reset(2)))),
    "stale feed does not wait": (
        rules.RESETS,
        with_feed(stream(200, reset(1, time=21.5), start=21), feed=STALE_FEED),
    ),
    "incomplete reset": (rules.AGREES, with_feed(stream(0, reset(2, lines=[(A, 2)])))),
    "reset to an older state": (
        rules.FORWARD,
        with_feed(stream(200, reset(1, history_was_discarded=True))),
    ),
    "outdated initial state": (rules.FRESH, with_feed(stream(0, reset(1, time=26), start=25))),
    "watcher without a change": (rules.OBSERVED, with_query()),
    "subscriber without a change": (
        rules.OBSERVED,
        with_watcher("feeds", FEED, [stream(0, reset(5))]),
    ),
    "no watchers": (rules.OBSERVED, WatchHistory()),
}

ALLOWED = {
    "correct": correct_history(),
    "query skips states": with_query(response(1)),
    "unchanged result": with_query(response(2), response(3)),
    "stale request goes back": with_query(response(2), response(1, start=23), view=STALE),
    "stale response goes back": with_query(response(2), response(1, start=23, marked_stale=True)),
    "change is not acknowledged yet": with_query(response(1, start=20.5)),
    "instance is registered again": with_query(
        *(agent_response(n, 10 * n + 2) for n in range(3)), view=AGENT_VIEW
    ),
    "history was discarded": with_feed(stream(100, reset(4, history_was_discarded=True))),
    "too many missed indexes": with_feed(stream(100, reset(5, index=20_101))),
    "stale feed is behind": with_feed(stream(200, reset(1, time=25), start=21), feed=STALE_FEED),
}


@pytest.mark.parametrize("name", VIOLATIONS)
def test_violation_is_reported(name):
    rule, history = VIOLATIONS[name]
    assert flagged(history) == {rule}


@pytest.mark.parametrize("name", ALLOWED)
def test_allowed_history_is_accepted(name):
    assert not flagged(ALLOWED[name])


def test_unexpected_error_is_reported():
    history = correct_history()
    history.errors.append("400 Invalid index")
    assert flagged(history) == {rules.ERRORS}


def test_transactions_change_every_view_and_create_objects_again(seed):
    generator, states, verbs = random.Random(seed), [{}], set()
    for version in range(1, 1000):
        transaction = Transaction(states[-1], version, generator)
        assert transaction.state != states[-1]
        states.append(transaction.state)
        verbs |= {(kind, op[kind]["Verb"]) for op in transaction.operations for kind in op}
    assert {kind for kind, verb in verbs if verb == "delete"} == {"KV", "Service", "Node"}
    assert ("KV", "delete-tree") in verbs
    for selection in (*VIEWS, *FEEDS):
        is_empty = "".join("-" if selection.select(state) else "0" for state in states)
        assert "-0" in is_empty and "0-" in is_empty[is_empty.index("-0") :], selection
