"""Controls the clocks of processes that preload clock_shim.c.

The monotonic clock is not shifted. A server treats its jump as a stall and extends its timers.
"""

import os
import struct

from tests.support.shims import compile_shim

ENTRY_MAX_S = 1000  # one log entry advances the log clock by at most 17 minutes


class Clocks:
    """Add self.env to the environment of a process, and call shift() while it runs."""

    def __init__(self, directory):
        library, self.control = compile_shim("clock_shim", directory), directory / "clocks"
        self.control.write_bytes(bytes(16))
        self.wall_s = self.suspended_s = 0
        self.env = {
            "LD_PRELOAD": str(library),
            "SHIM_CLOCKS": str(self.control),
            "ASAN_OPTIONS": os.environ.get("ASAN_OPTIONS", "") + ":verify_asan_link_order=0",
        }

    def shift(self, wall_s=0, suspended_s=0):
        self.wall_s, self.suspended_s = wall_s, suspended_s
        with self.control.open("r+b") as control:
            control.write(struct.pack("=qq", wall_s, suspended_s))

    def set_wall(self, wall_s):
        self.shift(wall_s, self.suspended_s)


def pass_time(leader, clocks, seconds):
    """Advance the log clock, but no wall clock. clocks has the Clocks of each running server."""
    followers = [node for node in clocks if node is not leader]
    for done_s in range(0, seconds, ENTRY_MAX_S):
        step_s = min(ENTRY_MAX_S, seconds - done_s)
        for node in (*followers, leader):
            clocks[node].shift(clocks[node].wall_s, clocks[node].suspended_s + step_s)
        leader.put("/v1/kv/time-passes", "")
        for node in followers:
            node.get("/v1/kv/time-passes?consistent")
