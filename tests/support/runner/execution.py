"""Runs the builds and then the suites, and prints each result as soon as it is known."""

import contextlib
import os
import re
import shlex
import signal
import subprocess
import threading
import time
from concurrent.futures import FIRST_COMPLETED, ThreadPoolExecutor, wait

from tests.support.runner.load import CPUS, RUNNING_MAX, SAMPLE_S, Load
from tests.support.runner.suites import BUILDS, CI, EXTRA, LONG, QUICK, Suite, level_of
from tests.support.runner.verdict import (
    FAULT_REPORT,
    STRICT_SKIPS,
    holds,
    judge,
    may_retry,
    skips_are_strict,
)

LIMITS_S = {QUICK: 900, CI: 3000, LONG: 3600, EXTRA: 7200}  # after which a command counts as hung
PACKAGES = {QUICK: "quick-deps", CI: "ci-deps", LONG: "test-deps", EXTRA: "test-deps"}
GRACE_S = 10
PROGRESS_S = 10
OWN_NETWORK = ["unshare", "--net", "sh", "-c", 'ip link set lo up && exec "$@"', "sh"]


class Run:
    """One run of some suites. verdicts maps the name of each build and suite to its Verdict."""

    def __init__(self, variables, log_dir, verbose=False):
        self.variables, self.log_dir, self.verbose = variables, log_dir, verbose
        self.verdicts = {}
        self.cpu_s = {}
        self.total = 0  # builds and suites
        self.retried = []
        self.groups = set()  # process groups of the running commands

    def execute(self, suite, log_path):
        """Run a suite's command once. Return its exit status and its CPU time in seconds."""
        command = shlex.split(suite.command.format(**self.variables))
        if suite.deterministic and not suite.downloads and not holds("unprivileged"):
            command = OWN_NETWORK + command
        # Some suites start tests/run themselves, which must apply the same rule.
        environment = {**os.environ, STRICT_SKIPS: "1" if skips_are_strict(suite) else ""}
        with log_path.open("wb") as log:
            process = subprocess.Popen(
                command,
                env=environment,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                process_group=0,
            )
        self.groups.add(process.pid)
        watchdog = threading.Timer(LIMITS_S[suite.level], on_timeout, [suite, process.pid])
        watchdog.start()
        _, status, usage = os.wait4(process.pid, 0)
        process.returncode = os.waitstatus_to_exitcode(status)
        watchdog.cancel()
        terminate([process.pid])
        self.groups.discard(process.pid)
        return process.returncode, usage.ru_utime + usage.ru_stime

    def attempt(self, suite, log_name):
        log_path, start = self.log_dir / log_name, time.monotonic()
        status, cpu_s = self.execute(suite, log_path)
        log = log_path.read_text(errors="replace")
        verdict = judge(suite, status, log)
        self.verdicts[suite.name], self.cpu_s[suite.name] = verdict, cpu_s
        lines = [log.rstrip()] if self.verbose else []
        lines.append(
            f"{'FAIL' if verdict.failed else 'ok  '} {suite.name}: {verdict.passed} passed"
            f" in {time.monotonic() - start:.0f} s ({cpu_s:.0f} s of CPU time)"
            f" [{len(self.verdicts)}/{self.total}]"
        )
        lines += [f"     skipped: {line}" for line in verdict.skips]
        if verdict.failed:
            lines += [f"     failed: {line}" for line in verdict.failures + verdict.faults]
            lines += [f"     | {line}" for line in log_excerpt(log)] + [f"     log: {log_path}"]
        print("".join(line + "\n" for line in lines), end="", flush=True)

    def run(self, suites):
        """Run the builds, then the suites. A build that fails ends the run."""
        self.log_dir.mkdir(parents=True, exist_ok=True)
        for suite in suites:
            (self.log_dir / f"{suite.name}.retry.log").unlink(missing_ok=True)
        builds = list(builds_for(suites))
        self.total = len(builds) + len(suites)
        for build in builds:
            self.schedule([build])
            if self.verdicts[build.name].failed:
                return
        self.schedule([suite for suite in suites if not suite.exclusive])
        for suite in suites:
            if suite.exclusive:
                self.schedule([suite])
            if may_retry(suite, self.verdicts[suite.name]):
                self.retried.append((suite.name, self.verdicts[suite.name].failures))
                self.schedule([suite], ".retry.log")

    def schedule(self, pending, log_suffix=".log"):
        """Start the suites in order, as the load allows, and wait for all of them."""
        running, load, printed = {}, Load(), time.monotonic()
        with ThreadPoolExecutor(RUNNING_MAX) as threads:
            try:
                while pending or running:
                    while pending and load.admits(len(running)):
                        suite = pending.pop(0)
                        future = threads.submit(self.attempt, suite, suite.name + log_suffix)
                        running[future] = suite.name
                    for future in wait(running, SAMPLE_S, FIRST_COMPLETED).done:
                        del running[future]
                        future.result()
                        printed = time.monotonic()
                    if time.monotonic() - printed > PROGRESS_S:
                        print("     running:", *map(self.progress, running.values()), flush=True)
                        printed = time.monotonic()
            finally:
                terminate(list(self.groups))

    def progress(self, name):
        """Return the name, with the last percentage that make or pytest wrote to its log."""
        with contextlib.suppress(FileNotFoundError):
            if found := re.findall(rb"\[ *(\d+)%\]", (self.log_dir / f"{name}.log").read_bytes()):
                return f"{name} ({int(found[-1])}%)"
        return name


def builds_for(suites):
    """Yield the commands that install the packages and build the programs of the suites."""
    steps = {"install-packages": PACKAGES[level_of(suite.level for suite in suites)]}
    wanted = {name for suite in suites for name in suite.builds}
    steps |= {f"build-{name}": targets for name, targets in BUILDS.items() if name in wanted}
    for name, targets in steps.items():
        yield Suite(name, LONG, f"make -s -j{len(CPUS)} {targets}", output="status")


def on_timeout(suite, group):
    print(f"{suite.name} did not finish within {LIMITS_S[suite.level]} s", flush=True)
    terminate([group])


def terminate(groups):
    """End process groups: first with SIGTERM, so that suites can clean up, then with SIGKILL."""

    def send(number):
        reached = []
        for group in groups:
            with contextlib.suppress(ProcessLookupError, PermissionError):
                os.killpg(group, number)
                reached.append(group)
        return reached

    deadline = time.monotonic() + GRACE_S
    send(signal.SIGTERM)
    while send(0) and time.monotonic() < deadline:
        time.sleep(0.05)  # polls for the exit
    send(signal.SIGKILL)


def log_excerpt(log):
    """Return the first fault report of a log, or its last lines without the tests that passed."""
    report = FAULT_REPORT.search(log)
    if report:
        return log[report.start() :].splitlines()[:40]
    passing = ("ok ", "skip ", "[ RUN ", "[       OK ]")
    return [line[:300] for line in log.splitlines() if not line.startswith(passing)][-40:]
