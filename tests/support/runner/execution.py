"""Runs builds and suites side by side, and prints the result of each as soon as it is known."""

import contextlib
import os
import shlex
import signal
import subprocess
import threading
import time
from concurrent.futures import FIRST_COMPLETED, ThreadPoolExecutor, wait

from tests.support.runner.suites import (
    BUILDS,
    COMPUTING,
    EXCLUSIVE,
    EXTRA,
    LONG,
    QUICK,
    WAITING,
    Suite,
)
from tests.support.runner.verdict import FAULT_REPORT, Verdict, judge, may_retry

CORES = len(os.sched_getaffinity(0))
# Most suites wait for servers or the disk, so more of them run than there are cores.
SLOTS = {"build": 1, "packages": 1, WAITING: CORES + 2, COMPUTING: CORES + 1, EXCLUSIVE: 1}
LIMITS_S = {QUICK: 900, LONG: 1800, EXTRA: 7200}  # after which a command counts as hung
GRACE_S = 10
PACKAGES = "install-packages"


class Run:
    """One run of some suites. verdicts maps the name of each build and suite to its Verdict."""

    def __init__(self, variables, log_dir, verbose=False):
        self.variables, self.log_dir, self.verbose = variables, log_dir, verbose
        self.verdicts = {}
        self.retried = []
        self.groups = set()  # process groups of the running commands

    def execute(self, suite, log_path):
        """Run a suite's command once. Return its exit status and its CPU time in seconds."""
        command = shlex.split(suite.command.format(**self.variables))
        with log_path.open("wb") as log:
            process = subprocess.Popen(
                command,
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
        lines = [log.rstrip()] if self.verbose else []
        lines.append(
            f"{'FAIL' if verdict.failed else 'ok  '} {suite.name}: {verdict.passed} passed"
            f" in {time.monotonic() - start:.0f} s ({cpu_s:.0f} s of CPU time)"
        )
        lines += [f"     skipped: {line}" for line in verdict.skips]
        if verdict.failed:
            lines += [f"     failed: {line}" for line in verdict.failures + verdict.faults]
            lines += [f"     | {line}" for line in log_excerpt(log)] + [f"     log: {log_path}"]
        print("".join(line + "\n" for line in lines), end="", flush=True)
        self.verdicts[suite.name] = verdict

    def run(self, suites):
        """Run the suites after their builds. Then retry those that only missed a time limit."""
        self.log_dir.mkdir(parents=True, exist_ok=True)
        for suite in suites:
            (self.log_dir / f"{suite.name}.retry.log").unlink(missing_ok=True)
        jobs = list(plan(suites))
        self.schedule([job for job in jobs if job[1] != EXCLUSIVE])
        self.schedule([job for job in jobs if job[1] == EXCLUSIVE])
        for suite in suites:
            if may_retry(suite, self.verdicts[suite.name]):
                self.retried.append((suite.name, self.verdicts[suite.name].failures))
                self.schedule([(suite, EXCLUSIVE, [])], ".retry.log")

    def schedule(self, pending, log_suffix=".log"):
        """Start each job when its prerequisites have passed and its pool has a free slot."""
        running = {}
        with ThreadPoolExecutor(sum(SLOTS.values())) as threads:
            try:
                while pending or running:
                    for job in list(pending):
                        suite, pool, needs = job
                        if not all(name in self.verdicts for name in needs):
                            continue
                        broken = [name for name in needs if self.verdicts[name].failed]
                        if broken:
                            faults = [f"needs {broken[0]}"]
                            self.verdicts[suite.name] = Verdict(faults=faults, blocked=True)
                            pending.remove(job)
                        elif list(running.values()).count(pool) < SLOTS[pool]:
                            log_name = suite.name + log_suffix
                            running[threads.submit(self.attempt, suite, log_name)] = pool
                            pending.remove(job)
                    for future in wait(running, return_when=FIRST_COMPLETED).done:
                        del running[future]
                        future.result()
            finally:
                terminate(list(self.groups))


def plan(suites):
    """Yield a job (suite, pool, names of its prerequisites) for each build and each suite."""
    packages = "quick-deps" if all(suite.level == QUICK for suite in suites) else "test-deps"
    yield Suite(PACKAGES, LONG, f"make -s {packages}", output="status"), "packages", []
    wanted = {"program"} | {suite.build for suite in suites}
    for name, targets in BUILDS.items():
        if name in wanted:
            first = name == "program"  # later builds run beside suites, which have priority
            command = f"nice -n {0 if first else 10} make -s -j{CORES} {targets}"
            build = Suite(f"build-{name}", LONG, command, output="status")
            yield build, "build", [] if first else [PACKAGES, "build-program"]
    for suite in suites:
        yield suite, suite.pool, [PACKAGES, f"build-{suite.build}"]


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
        time.sleep(0.05)
    send(signal.SIGKILL)


def log_excerpt(log):
    """Return the first fault report of a log, or its last lines without the tests that passed."""
    report = FAULT_REPORT.search(log)
    if report:
        return log[report.start() :].splitlines()[:40]
    passing = ("ok ", "skip ", "[ RUN ", "[       OK ]")
    return [line[:300] for line in log.splitlines() if not line.startswith(passing)][-40:]
