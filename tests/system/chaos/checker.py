"""Checks a History for consistency. This module does not contact any server.

  registers   each is linearizable, considering consistent reads only
  sets        no acknowledged element is missing, and no element appears that was not added
  locks       each is linearizable, and never has two holders
  sessions    none is invalidated within its TTL after an acknowledged renewal, unless destroyed
  indexes     a value has one ModifyIndex; ModifyIndex increases with time; X-Consul-Index never
              decreases on one connection, or between successive consistent reads

Each check returns a list of violations as text. check() runs all checks."""

import heapq
from collections import defaultdict

from tests.system.chaos.history import CONSISTENT, FAIL, OK, UNKNOWN
from tests.system.chaos.linear import Call, Undecided, linearizable

REGISTER = ("read", "write", "delete", "cas")
UNSEEN = object()  # the value of an open write that nobody ever saw: they are all alike


def by_key(ops, kinds):
    out = defaultdict(list)
    for op in ops:
        if op.kind in kinds:
            out[op.key].append(op)
    return out


def verdict(what, key, calls, budget):
    """[] or the complaint about one object."""
    try:
        stuck = linearizable(calls, **({"budget": budget} if budget else {}))
    except Undecided:
        return [f"{what} {key}: the search for an order of {len(calls)} operations was given up"]
    if stuck is None:
        return []
    shown = "; ".join(f"{c.name} {c.a} {c.b} [{c.start:.3f} {c.end:.3f}]" for c in stuck[:4])
    return [f"{what} {key} is not linearizable: none of these can come next: {shown}"]


# ---- registers ----


def register_calls(ops, value_at):
    """`value_at` gives the value of a ModifyIndex that a cas named."""
    seen = {}  # value -> the earliest end of an answer that proves it
    for op in ops:
        if op.state == OK and op.kind == "read" and op.result[0] is not None:
            seen[op.result[0]] = min(op.end, seen.get(op.result[0], op.end))
    calls = []
    for op in ops:
        if op.state == FAIL or op.kind == "read" and (op.state != OK or op.arg != CONSISTENT):
            continue
        if op.kind == "read":
            calls.append(Call("read", op.result[0], None, op.start, op.end))
            continue
        old, new = None, op.arg
        if op.kind == "cas":
            old, new = value_at.get(op.arg[0]), op.arg[1]
        name = "cas" if op.kind == "cas" else "write"
        if op.state == UNKNOWN:
            proven = new is not None and new in seen
            value = new if proven or new is None else UNSEEN
            # an answer that shows its value sets a bound to an open write, and proves it
            calls.append(Call(name, old, value, op.start, seen.get(new, 0.0), not proven))
        elif op.kind == "cas" and not op.result:
            calls.append(Call("not", old, None, op.start, op.end))
        else:
            calls.append(Call(name, old, new, op.start, op.end))
    return calls


def check_registers(h, budget=None):
    wrong = []
    for key, ops in sorted(by_key(h.ops, REGISTER).items()):
        value_at = {
            op.result[1]: op.result[0]
            for op in ops
            if op.kind == "read" and op.state == OK and op.result[0] is not None
        }
        wrong += verdict("register", key, register_calls(ops, value_at), budget)
    return wrong


def check_known_values(h):
    """Whatever any read shows was sent before its answer came, and was not refused."""
    sent = {}
    for op in h.ops:
        if op.kind in ("write", "cas") and op.state != FAIL:
            sent[op.key, op.arg[1] if op.kind == "cas" else op.arg] = op.start
    return [
        f"nobody had written what was read: {op}"
        for op in h.ops
        if op.kind == "read"
        and op.state == OK
        and op.result[0] is not None
        and sent.get((op.key, op.result[0]), op.end + 1) > op.end
    ]


# ---- sets ----


def check_set(name, adds, lists):
    wrong, shown = [], {}  # shown: element -> the earliest end of a list that has it
    known = {op.key: op for op in adds}
    lists.sort(key=lambda op: op.end)
    for op in lists:
        there = set(op.result)
        for e in there:
            add = known.get(e)
            if add is None or add.state == FAIL or add.start > op.end:
                why = "was refused" if add is not None and add.state == FAIL else "was never added"
                wrong.append(f"set {name}: {e} {why}, but is there: {op}")
        if op.arg != CONSISTENT:
            continue
        due = {e for e, add in known.items() if add.state == OK and add.end < op.start}
        for e in sorted(due - there):
            wrong.append(f"set {name}: lost {e}: {known[e]} was acknowledged, then {op}")
        for e, end in shown.items():
            if end < op.start and e not in there and e not in due:
                wrong.append(f"set {name}: {e} was there, and is gone: {op}")
        for e in there:
            shown[e] = min(op.end, shown.get(e, op.end))
    return wrong


def check_sets(h):
    adds, lists, wrong = defaultdict(list), defaultdict(list), []
    for op in h.ops:
        if op.kind == "add":
            adds[op.arg].append(op)
        elif op.kind == "list" and op.state == OK:
            lists[op.key].append(op)
    for name in sorted(adds):
        wrong += check_set(name, adds[name], lists[name])
    return wrong


# ---- locks ----


def session_ends(h):
    """session -> (from when on it may be gone, is that a TTL's doing)."""
    renewed, ends = {}, {}
    for op in h.ops:
        if op.kind == "renew" and op.state == OK:
            renewed[op.key] = max(op.start, renewed.get(op.key, op.start))
        elif op.kind == "destroy" and op.state != FAIL:
            ends[op.key] = (min(op.start, ends.get(op.key, (op.start,))[0]), False)
    for session, start in renewed.items():
        if session in h.ttl:
            due = start + h.ttl[session]
            if due < ends.get(session, (due + 1,))[0]:
                ends[session] = (due, True)
    return ends


def lock_calls(ops, h, ends):
    """What happened to one lock, the ends of its sessions included."""
    calls, sessions = [], set()
    for op in ops:
        if op.state == FAIL or op.state == UNKNOWN and op.kind == "holder":
            continue
        if op.kind == "holder":
            if op.arg == CONSISTENT:
                calls.append(Call("read", op.result, None, op.start, op.end))
            continue
        sessions.add(op.arg)
        yes, no = ("take", "held") if op.kind == "acquire" else ("drop", "not")
        name = yes if op.state == UNKNOWN or op.result else no
        calls.append(Call(name, op.arg, None, op.start, op.end, op.state == UNKNOWN))
    for op in h.ops:
        if op.kind == "destroy" and op.key in sessions and op.state != FAIL:
            calls.append(Call("end", op.key, None, op.start, op.end, op.state == UNKNOWN))
    for s in sessions:
        if s in ends and ends[s][1]:
            calls.append(Call("end", s, None, ends[s][0], 0.0, True))
    return calls


def holdings(ops, ends):
    """(from, to, session) of each time that a session surely held the lock."""
    out = []
    for op in ops:
        if op.kind != "acquire" or op.state != OK or not op.result:
            continue
        until = min(
            [
                r.start
                for r in ops
                if r.kind == "release" and r.arg == op.arg and r.state != FAIL and r.end > op.start
            ],
            default=float("inf"),
        )
        until = min(until, ends.get(op.arg, (until,))[0])
        if until > op.end:
            out.append((op.end, until, op.arg))
    return sorted(out)


def check_locks(h, budget=None):
    wrong, ends = [], session_ends(h)
    for key, ops in sorted(by_key(h.ops, ("acquire", "release", "holder")).items()):
        last = None
        for since, until, session in holdings(ops, ends):
            if last is not None and last[2] != session and since < last[1]:
                wrong.append(
                    f"lock {key}: {last[2]} held it until {last[1]:.3f}, "
                    f"but {session} had it at {since:.3f}"
                )
            if last is None or until > last[1]:
                last = (since, until, session)
        wrong += verdict("lock", key, lock_calls(ops, h, ends), budget)
    return wrong


def check_sessions(h):
    """A renewal that returned 404 (FAIL with the result False) shows that its session is gone."""
    ends = session_ends(h)
    return [
        f"session {op.key} was valid until {ends[op.key][0]:.3f}, but is gone: {op}"
        for op in h.ops
        if op.kind == "renew"
        and op.state == FAIL
        and op.result is False
        and op.key in ends
        and op.end < ends[op.key][0]
    ]


# ---- indexes ----


def check_value_indexes(h):
    """A value is written once, so it has one ModifyIndex, and no other value has that."""
    wrong, index_of, owner = [], {}, {}
    for op in h.ops:
        if op.kind == "read" and op.state == OK and op.result[0] is not None:
            value, index = op.result
            if index_of.setdefault((op.key, value), index) != index:
                wrong.append(
                    f"{op.key}: {value} has ModifyIndex {index_of[op.key, value]} and {index}: {op}"
                )
            if owner.setdefault(index, (op.key, value)) != (op.key, value):
                wrong.append(f"ModifyIndex {index} belongs to {owner[index]} and to {op}")
    return wrong, index_of


def check_index_order(h, index_of):
    """Who wrote after somebody else had been answered got the larger ModifyIndex."""
    writes = []
    for op in h.ops:
        if op.kind in ("write", "cas") and op.state == OK and op.result:
            index = index_of.get((op.key, op.arg[1] if op.kind == "cas" else op.arg))
            if index is not None:
                writes.append((op.start, op.end, index, op))
    writes.sort(key=lambda w: w[:3])
    wrong, running, highest = [], [], None
    for n, (start, end, index, op) in enumerate(writes):
        while running and running[0][0] < start:
            _, _, done = heapq.heappop(running)
            if highest is None or done[2] > highest[2]:
                highest = done
        if highest is not None and highest[2] >= index:
            wrong.append(f"index going back: {highest[2]} of {highest[3]}, then {index} of {op}")
        heapq.heappush(running, (end, n, writes[n]))
    return wrong


def check_told_indexes(h):
    """Check X-Consul-Index of each key on one connection, and in successive consistent reads."""
    wrong = []
    for reads in by_key(h.ops, ("read", "list", "holder")).values():
        ops = sorted(
            (op for op in reads if op.state == OK and op.index is not None), key=lambda op: op.start
        )
        over, running, highest = {}, [], None
        for n, op in enumerate(ops):
            last = over.get(op.conn)
            if op.conn is not None and last is not None and last.index > op.index:
                wrong.append(
                    f"index going back on one connection: {last.index}, then {op.index}: {op}"
                )
            over[op.conn] = op
            if op.arg != CONSISTENT:
                continue
            while running and running[0][0] < op.start:
                done = heapq.heappop(running)[2]
                if highest is None or done.index > highest.index:
                    highest = done
            if highest is not None and highest.index > op.index:
                wrong.append(
                    f"index going back in consistent reads: {highest.index} of "
                    f"{highest}, then {op.index} of {op}"
                )
            heapq.heappush(running, (op.end, n, op))
    return wrong


def check(h, budget=None):
    """{name of the check: complaints}"""
    values, index_of = check_value_indexes(h)
    return {
        "registers are linearizable": check_registers(h, budget),
        "reads show what was written": check_known_values(h),
        "nothing acknowledged is lost": check_sets(h),
        "locks exclude": check_locks(h, budget),
        "renewed sessions survive": check_sessions(h),
        "indexes only grow": values + check_index_order(h, index_of) + check_told_indexes(h),
    }
