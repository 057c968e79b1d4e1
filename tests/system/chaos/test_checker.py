"""The history checker accepts correct histories, and reports each planted violation."""

import itertools
import random

import pytest

from tests.system.chaos import checker
from tests.system.chaos.history import CONSISTENT, DEFAULT, FAIL, OK, STALE, UNKNOWN, History, Op
from tests.system.chaos.linear import Call, Undecided, linearizable
from tests.system.chaos.model import play

pytestmark = [pytest.mark.long, pytest.mark.release]

LINEAR = "registers are linearizable"
KNOWN = "reads show what was written"
LOST = "nothing acknowledged is lost"
LOCKS = "locks exclude"
INDEX = "indexes only grow"


def op(kind, key, arg, start, end, result=True, state=OK, conn=None, index=None, client="c"):
    return Op(
        client,
        kind,
        key,
        arg,
        result=result,
        state=state,
        start=start,
        end=end,
        conn=conn,
        index=index,
    )


def write(value, start, end, state=OK, key="k"):
    return op("write", key, value, start, end, state=state)


def read(value, index, start, end, mode=CONSISTENT, key="k", conn=None, header=None):
    return op("read", key, mode, start, end, (value, index), conn=conn, index=header)


def history(*ops, ttl=None):
    h = History()
    h.ops = list(ops)
    h.ttl = ttl or {}
    return h


def flagged(h):
    """Return the names of the checks that fail."""
    return {name for name, violations in checker.check(h).items() if violations}


RENEWED = op("renew", "s", None, 10, 11)

# For each violation, the check that must report it, and a history that has it.
VIOLATIONS = {
    "stale-read": (LINEAR, history(write("a", 0, 1), write("b", 2, 3), read("a", 5, 4, 5))),
    "read-reverts-an-unacknowledged-write": (
        LINEAR,
        history(
            write("a", 0, 1), write("b", 2, 0, UNKNOWN), read("b", 6, 3, 4), read("a", 5, 5, 6)
        ),
    ),
    "lost-write": (LINEAR, history(write("a", 0, 1), read(None, 0, 2, 3))),
    "read-before-the-write": (KNOWN, history(read("a", 5, 0, 1), write("a", 2, 3))),
    "stale-read-of-a-value-never-written": (
        KNOWN,
        history(write("a", 0, 1), read("b", 5, 2, 3, STALE)),
    ),
    "two-cas-succeed-for-one-index": (
        LINEAR,
        history(
            write("a", 0, 1),
            read("a", 5, 2, 3),
            op("cas", "k", (5, "b"), 4, 9),
            op("cas", "k", (5, "c"), 4, 9),
        ),
    ),
    "cas-fails-with-the-current-index": (
        LINEAR,
        history(
            write("a", 0, 1),
            read("a", 5, 2, 3),
            op("cas", "k", (5, "b"), 4, 5, False),
            read("a", 5, 6, 7),
        ),
    ),
    "cas-creates-a-key-twice": (
        LINEAR,
        history(op("cas", "k", (0, "a"), 0, 1), op("cas", "k", (0, "b"), 2, 3)),
    ),
    "deleted-value-reappears": (
        LINEAR,
        history(write("a", 0, 1), op("delete", "k", None, 2, 3), read("a", 5, 4, 5)),
    ),
    "acknowledged-element-lost": (
        LOST,
        history(op("add", "e", "s", 0, 1), op("list", "s", CONSISTENT, 2, 3, [])),
    ),
    "listed-element-lost": (
        LOST,
        history(
            op("add", "e", "s", 0, 0, None, UNKNOWN),
            op("list", "s", CONSISTENT, 2, 3, ["e"]),
            op("list", "s", CONSISTENT, 4, 5, []),
        ),
    ),
    "rejected-element-listed": (
        LOST,
        history(op("add", "e", "s", 0, 1, None, FAIL), op("list", "s", STALE, 2, 3, ["e"])),
    ),
    "element-never-added": (
        LOST,
        history(op("add", "e", "s", 0, 1), op("list", "s", STALE, 2, 3, ["e", "f"])),
    ),
    "two-holders-although-the-first-renewed-in-time": (
        LOCKS,
        history(
            op("renew", "s1", None, 0, 1),
            op("acquire", "l", "s1", 1, 2),
            op("renew", "s1", None, 8, 9),
            op("acquire", "l", "s2", 12, 13),
            ttl={"s1": 10, "s2": 10},
        ),
    ),
    "holder-returned-after-its-release": (
        LOCKS,
        history(
            op("acquire", "l", "s1", 0, 1),
            op("release", "l", "s1", 2, 3),
            op("holder", "l", CONSISTENT, 4, 5, "s1"),
        ),
    ),
    "lock-refused-while-it-was-free": (LOCKS, history(op("acquire", "l", "s1", 0, 1, False))),
    "later-write-has-a-lower-index": (
        INDEX,
        history(
            write("a", 0, 1),
            write("b", 2, 3, key="m"),
            read("a", 7, 4, 5),
            read("b", 6, 4, 5, key="m"),
        ),
    ),
    "value-with-two-indexes": (
        INDEX,
        history(write("a", 0, 1), read("a", 5, 2, 3), read("a", 6, 4, 5)),
    ),
    "two-values-with-one-index": (
        INDEX,
        history(
            write("a", 0, 9),
            write("b", 0, 9, key="m"),
            read("a", 5, 2, 3),
            read("b", 5, 2, 3, key="m"),
        ),
    ),
    "index-header-decreases-on-one-connection": (
        INDEX,
        history(
            read("a", 5, 0, 1, STALE, conn="x", header=9),
            write("a", 0, 1),
            read("a", 5, 2, 3, STALE, conn="x", header=8),
        ),
    ),
    "index-header-decreases-between-connections": (
        INDEX,
        history(
            write("a", 0, 1),
            read("a", 5, 0, 1, conn="x", header=9),
            read("a", 5, 2, 3, conn="y", header=8),
        ),
    ),
}


@pytest.mark.parametrize("name", VIOLATIONS)
def test_violation_is_reported(name):
    check, planted = VIOLATIONS[name]
    assert check in flagged(planted)


def test_long_history_with_lost_responses_passes():
    for seed in range(3):
        h = play(seed, 20000)
        assert sum(o.state == UNKNOWN for o in h.ops) > 500
        assert flagged(h) == set(), f"seed {seed}"


def test_history_with_half_of_the_responses_lost_passes():
    assert flagged(play(7, 3000, lost=0.5)) == set()


def test_unacknowledged_write_may_apply_late_or_never():
    h = history(
        write("a", 0, 1),
        write("b", 2, 0, UNKNOWN),
        write("z", 2, 0, UNKNOWN),
        read("a", 5, 3, 4),
        read("b", 6, 5, 6),
    )
    assert flagged(h) == set()


def test_concurrent_reads_may_see_either_value():
    h = history(write("a", 0, 1), write("b", 2, 9), read("b", 6, 3, 8), read("a", 5, 3, 8))
    assert flagged(h) == set()


def test_stale_and_default_reads_may_be_old():
    for mode in (STALE, DEFAULT):
        h = history(
            write("a", 0, 1), write("b", 2, 3), read("a", 5, 4, 5, mode), read("b", 6, 4, 5)
        )
        assert flagged(h) == set()


def test_cas_may_fail_because_of_an_unacknowledged_write():
    h = history(
        write("a", 0, 1),
        read("a", 5, 2, 3),
        write("b", 2, 0, UNKNOWN),
        op("cas", "k", (5, "c"), 4, 5, False),
    )
    assert flagged(h) == set()


def test_deleted_key_may_be_created_again():
    h = history(
        op("cas", "k", (0, "a"), 0, 1),
        op("cas", "k", (0, "b"), 2, 3, False),
        op("delete", "k", None, 4, 5),
        op("cas", "k", (0, "c"), 6, 7),
        read("c", 9, 8, 9),
    )
    assert flagged(h) == set()


def test_lock_may_be_acquired_after_its_session_expires():
    h = history(
        op("renew", "s1", None, 0, 1),
        op("acquire", "l", "s1", 1, 2),
        op("acquire", "l", "s2", 11, 12),
        ttl={"s1": 10, "s2": 10},
    )
    assert flagged(h) == set()


def test_lock_may_be_acquired_after_an_unacknowledged_destroy():
    h = history(
        op("acquire", "l", "s1", 1, 2),
        op("destroy", "s1", None, 3, 0, None, UNKNOWN),
        op("acquire", "l", "s2", 5, 6),
    )
    assert flagged(h) == set()


def test_rejected_write_that_was_applied_is_reported():
    h = history(write("a", 0, 1, FAIL), read("a", 5, 2, 3))
    assert flagged(h) == {LINEAR, KNOWN}


def test_two_lock_holders_are_reported_by_both_checks():
    h = history(op("acquire", "l", "s1", 0, 1), op("acquire", "l", "s2", 2, 3))
    assert len(checker.check_locks(h)) == 2


def test_violations_are_found_in_long_histories():
    found = 0
    for seed in range(6):
        h = play(100 + seed, 4000)
        reads = [o for o in h.ops if o.kind == "read" and o.state == OK]
        early, late = reads[len(reads) // 10], reads[-1]
        late.result = ("never.written", 1) if seed % 2 else early.result
        found += LINEAR in flagged(h)
    assert found == 6


def test_search_agrees_with_brute_force():
    rnd, results = random.Random(5), set()
    for _ in range(400):
        calls = []
        for _ in range(5):
            name = rnd.choice(["read", "write", "cas", "not", "take", "held", "drop", "end"])
            start = rnd.randrange(8)
            calls.append(
                Call(
                    name,
                    rnd.choice([None, 1, 2]),
                    rnd.choice([1, 2]),
                    start,
                    start + rnd.randrange(1, 5),
                    rnd.random() < 0.2 and name in ("write", "cas", "take", "drop", "end"),
                )
            )
        expected = any(
            is_valid_order(p)
            for r in range(6)
            for p in itertools.permutations(calls, r)
            if all(c.open or c in p for c in calls)
        )
        assert (linearizable(calls) is None) == expected, calls
        results.add(expected)
    assert results == {True, False}


def is_valid_order(order):
    state = None
    for i, c in enumerate(order):
        allowed, state = c.step(state)
        if not allowed or any(later.end < c.start for later in order[i + 1 :]):
            return False
    return True


def test_search_reports_an_exhausted_budget():
    calls = [Call("write", None, n, 0, 9) for n in range(12)] + [Call("read", 99, None, 0, 9)]
    with pytest.raises(Undecided):
        linearizable(calls, budget=500)
    h = history(*[write(n, 0, 9) for n in range(12)], read("none", 1, 0, 9))
    assert "given up" in checker.check_registers(h, budget=500)[0]


def not_found(start, end):
    return op("renew", "s", None, start, end, False, FAIL)


def test_session_invalidated_within_its_ttl_is_reported():
    h = history(RENEWED, not_found(12, 13), ttl={"s": 5})
    assert flagged(h) == {"renewed sessions survive"}


def test_session_may_be_invalidated_after_its_ttl_or_a_destroy():
    for ops in (
        [not_found(14, 16)],
        [op("destroy", "s", None, 11, 0, state=UNKNOWN), not_found(12, 13)],
        [op("renew", "s", None, 12, 13, None, FAIL)],
    ):
        assert flagged(history(RENEWED, *ops, ttl={"s": 5})) == set()
