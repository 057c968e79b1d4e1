"""The command line of tests/run, and the summary of a run."""

import argparse
import os
import random
import signal
import sys
import time
from pathlib import Path

from tests.support.mounts import make_root_a_mount_point
from tests.support.runner.execution import Run
from tests.support.runner.suites import (
    CI,
    EXTRA,
    FIXED_SEED,
    LONG,
    QUICK,
    all_suites,
    optimize_large,
    tree_variables,
)
from tests.support.runner.verdict import STRICT_SKIPS

SUMMARY_LINES = 20
TREES = ("asan", "debug", "obj", "clang", "coverage", "static")
# The CPU time of `make test` and `make test-ci` from a clean checkout, by build and levels.
BUDGETS_S = {("debug", QUICK): 400, ("asan", QUICK, CI): 2000}


def parse_arguments():
    parser = argparse.ArgumentParser(
        prog="tests/run",
        description="Build and run test suites. SEED=N in the environment repeats a run. "
        "STRICT_SKIPS=1 fails each skip that tests/expected-skips.txt does not list, as the long "
        "level does.",
    )
    parser.add_argument(
        "names",
        nargs="*",
        metavar="NAME",
        help="a level (quick, ci, long, extra), a part (long-chaos), a folder (unit, acl) or a "
        "suite; the default is quick, and all levels with --list",
    )
    parser.add_argument("-l", "--list", action="store_true", help="list the suites and exit")
    parser.add_argument("-v", "--verbose", action="store_true", help="print the log of each suite")
    parser.add_argument("--tree", default="asan", choices=TREES, help="the build (default: asan)")
    parser.add_argument(
        "--optimize-large",
        action="store_true",
        help="run the suites of tests/large-suites.txt on the optimized build, and omit those of "
        "the quick level",
    )
    args = parser.parse_args()
    args.names = args.names or ([QUICK, CI, LONG, EXTRA] if args.list else [QUICK])
    suites = all_suites()
    if args.tree == "static":  # the program of `make dist`, which has no unit tests
        suites = [suite for suite in suites if suite.group in ("system", "interop")]
    for name in args.names:
        if not any(suite.selected_by(name) for suite in suites):
            parts = ", ".join(sorted({suite.part for suite in suites if suite.part}))
            hint = f"the parts are {parts}" if name.startswith(f"{LONG}-") else "--list shows them"
            parser.error(f"no level, part, folder or suite is named {name}; {hint}")
    selected = [suite for suite in suites if any(map(suite.selected_by, args.names))]
    return args, list(optimize_large(selected)) if args.optimize_large else selected


def print_failures(verdicts):
    """Repeat the failure messages, because CI keeps only the end of the output.

    The suites share SUMMARY_LINES, so that one suite with many failures does not hide the others.
    """
    failed = {name: v for name, v in verdicts.items() if v.failed}
    for name, verdict in failed.items():
        messages = verdict.faults + verdict.failures
        shown = messages[: max(1, SUMMARY_LINES // len(failed))]
        if len(shown) < len(messages):
            shown[-1] += f" (and {len(messages) - len(shown)} more)"
        for message in shown:
            print(f"failed in {name}: {message}")


def print_costs(run, budget_s):
    suites = [name for name in run.cpu_s if not name.startswith(("build-", "install-"))]
    print("The most expensive suites, by CPU time:")
    for name in sorted(suites, key=run.cpu_s.get, reverse=True)[:10]:
        print(f"{run.cpu_s[name]:6.0f} s  {name}")
    total_s, suites_s = sum(run.cpu_s.values()), sum(map(run.cpu_s.get, suites))
    budget = f"; the budget is {budget_s} s" if budget_s else ""
    print(f"CPU time: {total_s:.0f} s, of which {total_s - suites_s:.0f} s for builds{budget}")


def names_long_level(names):
    """Return whether the command line names the long level, one of its parts or the extra level."""
    return any(name.split("-")[0] in (LONG, EXTRA) for name in names)


def choose_seed(names):
    """Return SEED if it is set. Otherwise only the long and extra levels get a new seed."""
    explores = names_long_level(names)
    return os.environ.get("SEED") or (str(random.randrange(1, 2**30)) if explores else FIXED_SEED)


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
    variables = tree_variables(args.tree)
    if args.list:
        signal.signal(signal.SIGPIPE, signal.SIG_DFL)  # a pipe to head ends without a traceback
        for suite in suites:
            level = f"{LONG}-{suite.part}" if suite.level == LONG else suite.level
            print(f"{level:16}{suite.name:36} {suite.command.format(**variables)}")
        return 0
    make_root_a_mount_point()
    seed = choose_seed(args.names)
    for name in ("MAKEFLAGS", "PYTHONDONTWRITEBYTECODE"):
        os.environ.pop(name, None)
    os.environ.update(
        SEED=seed,
        CI="1",
        PYTHONHASHSEED="0",
        # Two pytest processes that exit together delete the same old temporary directory. The
        # resulting warning would follow the summary, which must be the last line.
        PYTHONWARNINGS="ignore:(rm_rf) error removing",
        # These two settings shorten the start of pytest.
        PYTHONPYCACHEPREFIX=os.path.abspath("build/pycache"),
        PYTEST_DISABLE_PLUGIN_AUTOLOAD="1",
        ASAN_OPTIONS="detect_leaks=1:abort_on_error=0:handle_sigill=1",
        UBSAN_OPTIONS="print_stacktrace=1",
    )
    if names_long_level(args.names):  # the part "seeds" consists of suites of the lower levels
        os.environ[STRICT_SKIPS] = "1"
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(128 + signal.SIGTERM))
    print(f"{len(suites)} suites, SEED={seed}", flush=True)
    run, start = Run(variables, Path("build/test-logs"), args.verbose), time.monotonic()
    try:
        run.run(suites)
    except KeyboardInterrupt:
        print("interrupted; the suites that were running are reported as failed")
        return 128 + signal.SIGINT
    print_costs(run, BUDGETS_S.get((args.tree, *args.names)))
    return print_summary(run, seed, time.monotonic() - start)


if __name__ == "__main__":
    sys.exit(main())
