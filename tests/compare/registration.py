#!/usr/bin/python3
"""Compare the registrations of librollcall and `rollcall run`: registration.py OLD NEW [SEEDS]

Each build runs the same random scenarios on a simulated clock: refusals, lost responses, closed
connections, new tokens and addresses, other processes with the same ID, drains and stops.
trace_registration.c lists what is compared.
"""

import re
import subprocess
import sys
from pathlib import Path

from state_machine import ROOT, WORK, link, tree_and_archive
from traces import compare_traces

SEEDS = 20000
SOURCE = ROOT / "tests/compare/trace_registration.c"


def build_tracer(name, program):
    tree, archive = tree_and_archive(program)
    replaced = re.findall(r"__wrap_(\w+)", SOURCE.read_text())
    return link(WORK / name, tree, [SOURCE, archive], replaced)


def trace(tracer, seed):
    return subprocess.check_output([tracer, str(seed)], text=True).splitlines()


def main():
    old, new = (Path(argument).resolve() for argument in sys.argv[1:3])
    WORK.mkdir(parents=True, exist_ok=True)
    tracers = [build_tracer("registration-old", old), build_tracer("registration-new", new)]
    return compare_traces(trace, tracers, int(sys.argv[3]) if sys.argv[3:] else SEEDS)


if __name__ == "__main__":
    sys.exit(main())
