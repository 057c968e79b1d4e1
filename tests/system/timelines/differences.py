"""The intended differences. Each is the topic of a row in docs/reference/differences.md."""

from dataclasses import dataclass

ROLLCALL, CONSUL = "Rollcall", "Consul"

# This has no row: by default, both products deregister in rounds. The test shortens Rollcall's.
REAP_ROUNDS = "Consul's next round of deregistrations"
ROWS = (
    FILE_AFTER_RESTART := "Check from a file after a restart",
    NEW_ADDRESS := "Same service ID with a new address",
    OWNERSHIP := "Registration ownership",
    PROBE_AFTER_RESTART := "Probed check after a restart",
    RELOAD := "Timers at a reload",
    THRESHOLDS := "Thresholds when probing starts",
    TIMER_AFTER_RESTART := "Timer of `DeregisterCriticalServiceAfter`",
)


@dataclass(frozen=True)
class Allowance:
    """A period in which one product may list an instance that the other does not list."""

    row: str
    product: str
    views: tuple
    start_s: float
    end_s: float

    def covers(self, product, view, time_s):
        in_period = self.start_s <= time_s <= self.end_s
        return in_period and product == self.product and view in self.views
