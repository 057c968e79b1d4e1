"""The plan of one instance: its events, and the periods in which the products may differ.

Both products must reach the same result whatever the phase of their probes. Each duration in a
plan therefore stays about 10 s away from the timer that it tests.
"""

import math
from dataclasses import dataclass, field

from tests.system.timelines import differences
from tests.system.timelines.differences import CONSUL, ROLLCALL, Allowance

INTERVAL_S = 2  # of probes, heartbeats and session renewals
DETECTION_S = 30  # until a TTL or a session expires, or failures reach their threshold
RECOVERY_S = 20  # until successes reach their threshold
TIMER_S = 60  # Consul's minimum for DeregisterCriticalServiceAfter
REAP_S = 30  # Consul examines these timers in rounds
SHORT_S = 20  # below DETECTION_S, but not twice in a row
LONG_S = 44  # above DETECTION_S and below TIMER_S, but not twice in a row
SETTLE_S = 12

# FALL and RISE are HTTP checks with FailuresBeforeCritical and SuccessBeforePassing.
KINDS = HTTP, TCP, TTL, FALL, RISE = "http", "tcp", "ttl", "fall", "rise"
CATALOG, HEALTH = ("catalog",), ("passing", "dns")


@dataclass
class Life:
    """A plan under construction. Each method adds to it at the time `now_s`."""

    kind: str
    status: str  # in the check's definition, or empty
    topology: str
    in_file: bool = False
    now_s: float = 0
    events: list = field(default_factory=list)  # (time, the name of a method of Instance)
    allowances: list = field(default_factory=list)
    check_locks: tuple = ()  # the views of the locks so far that depend on the check
    ttl_locks: tuple = ()

    @property
    def detection_s(self):
        """The time from a crash until the check is critical."""
        return DETECTION_S if self.kind in (TTL, FALL) else 0

    @property
    def recovery_s(self):
        """The time from the end of an outage until the check is passing."""
        return RECOVERY_S if self.kind == RISE else 0

    def do(self, *actions, then_s=0):
        self.events += [(self.now_s, action) for action in actions]
        self.now_s += then_s

    def allow(self, row, product, views, for_s=math.inf, after_s=0):
        """Accept that only this product lists the instance in these views."""
        start_s = self.now_s + after_s - INTERVAL_S
        self.allowances.append(Allowance(row, product, views, start_s, start_s + for_s + SETTLE_S))

    def allow_first_result(self, serving):
        """Accept that Consul ignores the thresholds for its next probe."""
        if self.kind == RISE and serving:
            self.allow(differences.THRESHOLDS, CONSUL, HEALTH, RECOVERY_S)
        if self.kind == FALL and not serving:
            self.allow(differences.THRESHOLDS, ROLLCALL, HEALTH, DETECTION_S)
            self.allow(differences.THRESHOLDS, ROLLCALL, self.check_locks)

    def start(self, delay_s=0, critical=False):
        """Start a process that registers at once, and serves after delay_s."""
        self.allow_first_result(serving=not delay_s)
        # Consul's catalog misses a status change that a registration follows within milliseconds.
        # An instance that one probe could make passing therefore registers before it serves.
        if delay_s or (critical and self.kind != RISE):
            self.do("register", then_s=delay_s)
            self.do("serve")
        else:
            self.do("serve", "register")

    def settle(self, recovered=False):
        """Wait until the instance is passing, and acquire new locks."""
        self.now_s += SETTLE_S / 2 + (0 if recovered else self.recovery_s)
        self.check_locks += (f"check-lock-{len(self.check_locks) + 1}",)
        if self.kind == TTL:
            self.ttl_locks += (f"ttl-lock-{len(self.ttl_locks) + 1}",)
        self.do("lock", then_s=SETTLE_S)

    def __str__(self):
        events = ", ".join(f"{time_s:.0f} {action}" for time_s, action in self.events)
        return f"{self.kind}, Status={self.status!r}{', in a file' * self.in_file}: {events}"
