"""The memory, descriptors and threads of the processes in the soak test."""

import collections
import os
import re
import statistics
from pathlib import Path

# Each resource has a statistic, and the growth that it may show from the third to the last quarter
# of a run, as a share plus an amount. The heap varies with the Raft log, and the number of
# descriptors with the idle connections. Resident memory rises in steps, with each new peak.
LIMITS = {
    "heap MiB": (min, 0.05, 0.5),
    "resident MiB": (statistics.median_low, 0.10, 2.0),
    "descriptors": (min, 0.0, 15),
    "threads": (max, 0.0, 0),
}


def heap_of(metrics):
    gauges = {gauge["Name"]: gauge["Value"] for gauge in metrics["Gauges"]}
    return {"heap MiB": gauges["consul.runtime.alloc_bytes"] / 2**20}


def measure(pid):
    """Return the resources of a process. Its anonymous memory counts as the heap."""
    status = Path(f"/proc/{pid}/status").read_text()
    fields = {name: int(value) for name, value in re.findall(r"(\w+):\s+(\d+)", status)}
    descriptors = len(os.listdir(f"/proc/{pid}/fd"))
    values = (fields["RssAnon"] / 1024, fields["VmRSS"] / 1024, descriptors, fields["Threads"])
    return dict(zip(LIMITS, values, strict=True))


class Resources:
    def __init__(self, duration_s):
        self.duration_s = duration_s
        self.samples = collections.defaultdict(list)  # (resource, process) -> [(seconds, value)]

    def add(self, elapsed_s, name, values):
        for resource, value in values.items():
            self.samples[resource, name].append((elapsed_s, value))

    def summarize(self, key, periods):
        """Divide the run into periods. Return the statistic of each, or None without a sample."""
        values = [[] for _ in range(periods)]
        for elapsed_s, value in self.samples[key]:
            values[min(int(periods * elapsed_s / self.duration_s), periods - 1)].append(value)
        return [LIMITS[key[0]][0](each) if each else None for each in values]

    def growth(self):
        """Describe each resource that has not levelled off."""
        for resource, name in sorted(self.samples):
            _, share, amount = LIMITS[resource]
            before, after = self.summarize((resource, name), 4)[2:]
            if after > before * (1 + share) + amount:
                yield f"{name}: {resource} grew from {before:.1f} to {after:.1f}"

    def table(self, periods=12):
        minutes = (self.duration_s * (n + 1) / periods / 60 for n in range(periods))
        lines = [f"{'until minute':<30}" + "".join(f"{each:>7.1f}" for each in minutes)]
        for key in sorted(self.samples):
            cells = ("" if m is None else round(m, 1) for m in self.summarize(key, periods))
            lines.append(f"{key[0]:<15}{key[1]:<15}" + "".join(f"{cell:>7}" for cell in cells))
        return "\n".join(lines)
