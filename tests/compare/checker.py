#!/usr/bin/python3
"""Compare the health checkers of two builds: checker.py OLD NEW [SEEDS]

Each build runs the same random scenarios on a simulated clock: registrations, new definitions,
heartbeats, foreign writes, moves, restarts, stalls and failures of the log. trace_checker.c lists
what is compared. A scenario covers about four minutes.
"""

import os
import subprocess
import sys
from pathlib import Path

from state_machine import ROOT, WORK, link, tree_and_archive
from traces import compare_traces

SEEDS = 300


def build_tracer(name, program):
    tree, archive = tree_and_archive(program)
    # The tree of a release has no tests, so both programs use the helper of this tree.
    sources = ["tests/compare/trace_checker.c", "tests/support/store.c"]
    inputs = ["-O1", f"-idirafter{ROOT}", *sources, archive]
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
    os.chdir(ROOT)
    WORK.mkdir(parents=True, exist_ok=True)
    tracers = [build_tracer("trace-old", old), build_tracer("trace-new", new)]
    return compare_traces(trace, tracers, int(sys.argv[3]) if sys.argv[3:] else SEEDS)


if __name__ == "__main__":
    sys.exit(main())
