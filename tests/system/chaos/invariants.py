"""The invariants of the partial-fault suite. This module does no I/O and reads no clock."""

import collections
import itertools
from dataclasses import dataclass

HEALTHY_SERVICE = "healthy"
INSTANCE, SESSION, LOCK = "instance", "session", "lock"
PASSING, CRITICAL, REMOVED = "passing", "critical", "removed"
# The longest time from a missed probe, heartbeat or renewal until the suite observes its effect.
PAUSE_EFFECT_S = 15.0


@dataclass(frozen=True)
class Violation:
    invariant: str
    time: float
    text: str


@dataclass(frozen=True)
class Hold:
    """An interval in which a holder was certainly running."""

    key: str
    holder: str
    start: float
    end: float


class Catalog:
    """Follows the lines of /v1/x/feed and reports every healthy instance that stops passing.

    The state is evaluated after each complete change. An instance that moves is removed from one
    node and added to another in the same change, which is not a violation. A Reset is a gap in the
    feed: only the states before and after it can be compared.
    """

    def __init__(self):
        self.index = 0
        self.transitions = self.gaps = 0
        self.instances = {}  # ID -> {node: the last line}
        self.pending = []

    def disconnect(self):
        """Discard an incomplete change. The next connection repeats it."""
        self.pending = []

    def state(self, instance_id):
        states = {line["State"] for line in self.instances.get(instance_id, {}).values()}
        return min(states - {PASSING}, default=PASSING) if states else REMOVED

    def nodes(self, instance_id):
        return sorted(self.instances.get(instance_id, {}))

    def read(self, line, now):
        """Process a line. Return the violations, and the (ID, state) of each transition."""
        if line.get("Reset"):
            self.gaps += bool(self.index)
            known = [row for nodes in self.instances.values() for row in nodes.values()]
            self.pending = [row | {"Gone": True} for row in known]
        if line.get("Kind") == "instance":
            self.pending.append(line)
        if "Index" not in line:
            return [], []
        change, self.pending = self.pending, []
        before = {row["ID"]: self.state(row["ID"]) for row in change}
        last = {row["ID"]: row for row in change}
        for row in change:
            self._apply(row)
        self.index = max(self.index, line["Index"])
        transitions = [(i, self.state(i)) for i in before if self.state(i) != before[i]]
        self.transitions += len(transitions)
        violations = [
            Violation(INSTANCE, now, self._describe(last[i], state))
            for i, state in transitions
            if state != PASSING and last[i]["Service"] == HEALTHY_SERVICE
        ]
        return violations, transitions

    def _apply(self, row):
        nodes = self.instances.setdefault(row["ID"], {})
        if row.get("Gone"):
            nodes.pop(row["Node"], None)
        else:
            nodes[row["Node"]] = row
        if not nodes:
            del self.instances[row["ID"]]

    def _describe(self, row, state):
        reason = f": {row['Why'][:200]}" if row.get("Why") else ""
        return f"{row['ID']} on {row['Node']} is {state} at index {self.index}{reason}"


def check_renewal(name, status, now):
    """Return the violations in a renewal's response. An error other than 404 proves nothing."""
    return [Violation(SESSION, now, f"session {name} was invalidated")] if status == 404 else []


def check_locks(holds):
    """Return a violation for each pair of overlapping holds of the same key."""
    by_key = collections.defaultdict(list)
    for hold in sorted(holds, key=lambda hold: hold.start):
        by_key[hold.key].append(hold)
    return [
        Violation(
            LOCK,
            second.start,
            f"{key}: {first.holder} and {second.holder} both ran for "
            f"{min(first.end, second.end) - second.start:.1f} s",
        )
        for key, same_key in by_key.items()
        for first, second in itertools.combinations(same_key, 2)
        if second.start < first.end
    ]


def follows_pause(violation, pauses):
    """Return whether a pause of the suite's own process can explain the violation.

    While the suite is paused, its instances do not respond and its clients do not renew, so the
    conditions of the instance and session invariants are not met. Locks have no such condition.
    """
    return violation.invariant != LOCK and any(
        start <= violation.time <= end + PAUSE_EFFECT_S for start, end in pauses
    )
