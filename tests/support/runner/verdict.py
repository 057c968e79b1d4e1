"""Decides from a suite's output and exit status whether it passed, and whether it may run again."""

import functools
import os
import platform
import re
import shutil
import subprocess
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from pathlib import Path

EXPECTED_SKIPS = Path("tests/expected-skips.txt")
TIMING_SENSITIVE = Path("tests/timing-sensitive.txt")
STRICT_SKIPS = "STRICT_SKIPS"  # the environment variable that .ci/run sets to 1

SUMMARY = re.compile(r"(\d+) passed, (\d+) failed(?:, (\d+) skipped)?")
FAULT_REPORT = re.compile(
    r"^.*(?:(?:ERROR|WARNING): \w+Sanitizer|ERROR: libFuzzer|: runtime error: "
    r"|: Assertion `.*' failed).*$",
    re.MULTILINE,
)


@dataclass
class Verdict:
    passed: int = 0
    failures: list = field(default_factory=list)  # one line for each failed test
    skips: list = field(default_factory=list)
    faults: list = field(default_factory=list)  # failures of the suite as a whole; never retried

    @property
    def failed(self):
        return len(self.failures) + len(self.faults)


def succeeds(command):
    result = subprocess.run(command, shell=True, capture_output=True, check=False)
    return result.returncode == 0


CONDITIONS = {
    "always": lambda: True,
    "debian-13": lambda: platform.freedesktop_os_release().get("VERSION_ID") == "13",
    "unprivileged": lambda: os.geteuid() != 0 or not succeeds("unshare --mount --net true"),
    "no-namespaces": lambda: not succeeds("unshare --user --map-root-user --mount --net true"),
    "no-loop-devices": lambda: not os.access("/dev/loop-control", os.W_OK),
    "no-ipv6": lambda: not succeeds("ip -6 address show dev lo | grep -q ::1"),
    "no-history": lambda: not Path(".git").exists(),
    # A container or sandbox may hold the only seccomp listener that a process can have.
    "seccomp": lambda: "Seccomp:\t0" not in Path("/proc/self/status").read_text(),
    "no-go": lambda: not shutil.which("go"),
    "no-consul": lambda: not os.environ.get("CONSUL"),
    "no-micromamba": lambda: not shutil.which("micromamba"),
    "one-core": lambda: len(os.sched_getaffinity(0)) < 2,
}


@functools.cache
def holds(condition):
    return CONDITIONS[condition]()


def rows(path):
    """Return the rows of a list file. Its columns are separated by " | "."""
    lines = [line for line in path.read_text().splitlines() if line and not line.startswith("#")]
    return [[cell.strip() for cell in line.split(" | ", 2)] for line in lines]


def skips_are_strict(suite):
    """Return whether a skip that EXPECTED_SKIPS does not list fails the suite."""
    return not suite.deterministic or os.environ.get(STRICT_SKIPS) == "1"


def skip_is_expected(suite, line):
    return any(
        fnmatchcase(suite.name, name) and fnmatchcase(line, pattern) and holds(condition)
        for condition, name, pattern in rows(EXPECTED_SKIPS)
    )


def may_retry(suite, verdict):
    """Return whether every failure of the suite is one that is listed as sensitive to timing."""
    patterns = [pattern for name, pattern, _ in rows(TIMING_SENSITIVE) if name == suite.name]
    if suite.deterministic or verdict.faults or not verdict.failures:
        return False
    return all(any(fnmatchcase(line, p) for p in patterns) for line in verdict.failures)


def lines_after(prefix, log):
    return list(dict.fromkeys(re.findall(f"^{prefix} +(.*)$", log, re.MULTILINE)))


def read_counted(log):
    verdict = Verdict(failures=lines_after("FAIL", log), skips=lines_after("skip", log))
    summary = SUMMARY.fullmatch(log.rstrip().rpartition("\n")[2])
    if not summary:
        verdict.faults.append('the output does not end with "N passed, N failed"')
        return verdict
    verdict.passed, failed, skipped = (int(count or 0) for count in summary.groups())
    if failed > len(verdict.failures):
        verdict.faults.append(f"{failed} tests failed, but {len(verdict.failures)} are named")
    if skipped and not verdict.skips:
        verdict.faults.append(f"{skipped} tests were skipped, but none is named")
    return verdict


def read_cmocka(log):
    def tests(word):
        return [name for name in lines_after(rf"\[ +{word} +\]", log) if "test(s)" not in name]

    passed = len(re.findall(r"^\[ +OK \]", log, re.MULTILINE))
    # cmocka names a skipped test, and SKIP() of tests/support/skip.h prints the reason.
    reasons = {line.partition(":")[0]: line for line in lines_after("skip", log)}
    skips = [reasons.get(name, name) for name in tests("SKIPPED")]
    verdict = Verdict(passed, tests("FAILED"), skips)
    # cmocka catches signals such as SIGSEGV, and reports them as ordinary failures.
    verdict.faults += re.findall(r"Test failed with exception.*", log)[:1]
    return verdict


def judge(suite, status, log):
    """Return the Verdict on one run of a suite. A negative status is the number of a signal."""
    if suite.output == "status":
        verdict = Verdict(passed=int(status == 0))
    else:
        verdict = read_cmocka(log) if suite.output == "cmocka" else read_counted(log)
    verdict.faults += FAULT_REPORT.findall(log)[:1]
    if status < 0:
        verdict.faults.append(f"terminated by signal {-status}")
    elif status != 0 and not verdict.failed:
        verdict.faults.append(f"exited with status {status}")
    if not (verdict.passed or verdict.failed or verdict.skips):
        verdict.faults.append("ran no test")
    for line in verdict.skips:
        if skips_are_strict(suite) and not skip_is_expected(suite, line):
            verdict.faults.append(f"this skip is not in {EXPECTED_SKIPS}: {line}")
    return verdict
