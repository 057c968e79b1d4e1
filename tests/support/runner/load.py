"""Decides how many suites run together.

Most suites wait for servers, so more suites run than there are cores. Beyond RUNNING_MIN, a suite
starts only while a core is partly idle. A slow or busy machine therefore runs fewer at a time.
"""

import os
import time
from pathlib import Path

CPUS = {f"cpu{number}" for number in os.sched_getaffinity(0)}
RUNNING_MIN = len(CPUS) + 2
RUNNING_MAX = len(CPUS) + 10
SAMPLE_S = 0.2
IDLE_CORES_MIN = 0.3


def idle_seconds():
    rows = map(str.split, Path("/proc/stat").read_text().splitlines())
    return sum(int(row[4]) for row in rows if row[0] in CPUS) / os.sysconf("SC_CLK_TCK")


class Load:
    def __init__(self):
        self.sampled, self.idle_s = time.monotonic(), idle_seconds()

    def admits(self, running):
        """Return whether one more suite may start. Each sample of the idle time admits one."""
        if running < RUNNING_MIN:
            return True
        elapsed_s, earlier_idle_s = time.monotonic() - self.sampled, self.idle_s
        if elapsed_s < SAMPLE_S:
            return False
        self.sampled, self.idle_s = time.monotonic(), idle_seconds()
        return running < RUNNING_MAX and self.idle_s - earlier_idle_s >= IDLE_CORES_MIN * elapsed_s
