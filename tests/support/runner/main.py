"""The command line of tests/run, and the summary of a run."""

import argparse
import os
import random
import signal
import sys
import time
from pathlib import Path

from tests.support.runner.execution import Run
from tests.support.runner.suites import QUICK, all_suites

SUMMARY_LINES = 20


def parse_arguments():
    parser = argparse.ArgumentParser(
        prog="tests/run",
        description="Build and run test suites. SEED=N in the environment repeats a run.",
    )
    parser.add_argument(
        "names",
        nargs="*",
        default=[QUICK],
        metavar="NAME",
        help="a level (quick, long, extra), a part (unit, acl) or a suite; the default is quick",
    )
    parser.add_argument("-l", "--list", action="store_true", help="list the suites and exit")
    parser.add_argument("-v", "--verbose", action="store_true", help="print the log of each suite")
    parser.add_argument("--tree", default="asan", help="object tree of the unit and pytest suites")
    parser.add_argument("--bin", default="build/rollcall", help="program for the other suites")
    args = parser.parse_args()
    suites = all_suites()
    for name in args.names:
        if not any(suite.selected_by(name) for suite in suites):
            parser.error(f"no level, part or suite is named {name}; --list shows the suites")
    return args, [suite for suite in suites if any(map(suite.selected_by, args.names))]


def print_failures(verdicts):
    """Repeat the failure messages, because CI keeps only the end of the output.

    The suites share SUMMARY_LINES, so that one suite with many failures does not hide the others.
    """
    failed = {name: v for name, v in verdicts.items() if v.failed and not v.blocked}
    for name, verdict in failed.items():
        messages = verdict.faults + verdict.failures
        shown = messages[: max(1, SUMMARY_LINES // len(failed))]
        if len(shown) < len(messages):
            shown[-1] += f" (and {len(messages) - len(shown)} more)"
        for message in shown:
            print(f"failed in {name}: {message}")


def print_summary(run, seed, seconds):
    verdicts = run.verdicts.values()
    skipped = sum(len(verdict.skips) for verdict in verdicts)
    failed = [name for name, verdict in run.verdicts.items() if verdict.failed]
    print(f"SEED={seed}, {seconds:.0f} s, {skipped} skips, logs in {run.log_dir}")
    for name, failures in run.retried:
        for line in failures:
            print(f"retried {name} (logs {name}.log and {name}.retry.log) after: {line}")
    if failed:
        print_failures(run.verdicts)
        print("failed suites:", *failed)
    print(f"{sum(v.passed for v in verdicts)} passed, {sum(v.failed for v in verdicts)} failed")
    return bool(failed)


def main():
    args, suites = parse_arguments()
    variables = {"bin": args.bin, "tree": f"build/{args.tree}", "tree_name": args.tree}
    if args.list:
        for suite in suites:
            print(f"{suite.level:6}{suite.name:32} {suite.command.format(**variables)}")
        return 0
    seed = os.environ.get("SEED") or str(random.randrange(1, 2**30))
    os.environ.update(
        SEED=seed,
        CI="1",
        PYTHONDONTWRITEBYTECODE="1",
        ASAN_OPTIONS="detect_leaks=1:abort_on_error=0",
        UBSAN_OPTIONS="print_stacktrace=1",
    )
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(128 + signal.SIGTERM))
    print(f"{len(suites)} suites, SEED={seed}", flush=True)
    run, start = Run(variables, Path("build/test-logs"), args.verbose), time.monotonic()
    run.run(suites)
    return print_summary(run, seed, time.monotonic() - start)


if __name__ == "__main__":
    sys.exit(main())
