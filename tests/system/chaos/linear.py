"""Decides whether the history of one object is linearizable (Wing and Gong, with Lowe's cache).

The search repeatedly picks an operation that may come next (no unpicked operation returned before
it was invoked), applies it to the state, and backtracks when it is stuck. Two paths with the same
picked operations and the same state are equivalent, so each such pair is visited once. Two rules
shorten the search without changing its result:
  - An operation that never changes the state and is allowed now can always come now.
  - Among equal open operations (no response, may never happen), only the earliest is tried."""

import math

BUDGET = 400_000  # configurations looked at for one object


class Undecided(Exception):
    """The search went over its budget."""


class Call:
    """One step of an object whose state is one value; None is its first state.

    name   allowed in state s when            then the state is
    write  always                             b
    read   s == a                             s
    cas    s == a                             b
    not    s != a                             s
    take   s is None or s == a                a
    held   s is neither None nor a            s
    drop   s == a                             None
    end    always                             None if s == a, else s"""

    __slots__ = ("name", "a", "b", "start", "end", "open")

    def __init__(self, name, a=None, b=None, start=0.0, end=0.0, may_be_absent=False):
        self.name, self.a, self.b, self.start, self.open = name, a, b, start, may_be_absent
        self.end = math.inf if may_be_absent else end

    def step(self, s):
        """(allowed, next state)"""
        name, a = self.name, self.a
        if name == "read":
            return s == a, s
        if name == "write":
            return True, self.b
        if name == "cas":
            return s == a, self.b
        if name == "not":
            return s != a, s
        if name == "take":
            return s is None or s == a, a
        if name == "held":
            return s is not None and s != a, s
        if name == "drop":
            return s == a, None
        assert name == "end", name
        return True, None if s == a else s

    @property
    def looks(self):
        """It never changes the state."""
        return self.name in ("read", "not", "held")


def candidates(calls, picked):
    """Indexes of the calls that may come next. `calls` are in order of their start."""
    first = (~picked & (picked + 1)).bit_length() - 1
    soonest, out = math.inf, []
    for i in range(first, len(calls)):
        c = calls[i]
        if c.start > soonest:
            break
        if not picked >> i & 1:
            soonest = min(soonest, c.end)
            out.append(i)
    return [i for i in out if calls[i].start <= soonest]


def moves(calls, picked, state):
    """The (picked, state) that can follow, the least likely first."""
    required, open_ones, seen = [], [], set()
    for i in candidates(calls, picked):
        c = calls[i]
        allowed, after = c.step(state)
        if not allowed:
            continue
        if c.open:
            same = (c.name, c.a, c.b)
            if same not in seen and after != state:
                seen.add(same)
                open_ones.append((picked | 1 << i, after))
        elif c.looks:
            return [(picked | 1 << i, state)]
        else:
            required.append((i, after))
    required.sort(key=lambda m: calls[m[0]].end, reverse=True)
    return open_ones + [(picked | 1 << i, after) for i, after in required]


def linearizable(calls, budget=BUDGET):
    """None if so; else the calls of the longest attempt that could not be placed next.
    Raises Undecided."""
    calls = sorted(calls, key=lambda c: (c.start, c.end))
    needed = sum(1 << i for i, c in enumerate(calls) if not c.open)
    seen, stack = {(0, None)}, [(0, None)]
    best, stuck = -1, (0, None)
    while stack:
        picked, state = stack.pop()
        if picked & needed == needed:
            return None
        if (picked & needed).bit_count() > best:
            best, stuck = (picked & needed).bit_count(), (picked, state)
        for m in moves(calls, picked, state):
            if m not in seen:
                seen.add(m)
                stack.append(m)
        if len(seen) > budget:
            raise Undecided()
    return [calls[i] for i in candidates(calls, stuck[0]) if not calls[i].open]
