#!/usr/bin/python3
"""Compare the health checkers of two builds: checker.py OLD NEW [SEEDS]

Each build runs the same random scenarios on a simulated clock: registrations, new definitions,
heartbeats, foreign writes, moves, restarts, stalls and failures of the log. trace_checker.c lists
what is compared. A scenario covers about four minutes.
"""

import itertools
import os
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from state_machine import ROOT, WORK, link, tree_and_archive

SEEDS = 300


def build_tracer(name, program):
    tree, archive = tree_and_archive(program)
    inputs = ["-O1", "tests/compare/trace_checker.c", tree / "tests/support/store.c", archive]
    return link(WORK / name, tree, inputs, ["hc_schedule_set", "hc_schedule_clear"])


def trace(tracer, seed):
    environment = {**os.environ, "TMPDIR": "/dev/shm"}
    result = subprocess.run(
        [tracer, str(seed)], env=environment, capture_output=True, text=True, check=True
    )
    # The order of proposals matters, but not their order relative to probes or log lines.
    return sorted(result.stdout.splitlines(), key=lambda line: line.split()[:2])


def main():
    old, new = (Path(argument).resolve() for argument in sys.argv[1:3])
    seeds = range(1, 1 + (int(sys.argv[3]) if sys.argv[3:] else SEEDS))
    os.chdir(ROOT)
    WORK.mkdir(parents=True, exist_ok=True)
    tracers = [build_tracer("trace-old", old), build_tracer("trace-new", new)]

    def compare(seed):
        before, after = (trace(tracer, seed) for tracer in tracers)
        if before != after:
            first = next(
                pair for pair in itertools.zip_longest(before, after) if pair[0] != pair[1]
            )
            print(f"seed {seed}", *first, sep="\n    ", flush=True)
        return len(before), before != after

    with ThreadPoolExecutor(os.cpu_count()) as pool:
        counts = list(pool.map(compare, seeds))
    compared, differ = (sum(column) for column in zip(*counts, strict=True))
    print(f"{compared} lines compared, {differ} of {len(seeds)} scenarios differ")
    return differ > 0 or compared == 0


if __name__ == "__main__":
    sys.exit(main())
