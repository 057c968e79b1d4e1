"""Finds the test suites, and names the builds that they need.

A suite is a command. It prints a line that starts with "FAIL " for each failed test, a line that
starts with "skip " for each skipped test, and "N passed, N failed" last. A suite belongs to a
level, to a part (the word before the first "-" of its name) and to a group, such as "system".
"""

import re
from dataclasses import dataclass
from pathlib import Path

QUICK = "quick"  # make test
LONG = "long"  # make test-long
EXTRA = "extra"  # make test-all

WAITING = "waiting"  # mostly waits for servers
COMPUTING = "computing"  # mostly computes; runs under nice if it never waits for a timer
EXCLUSIVE = "exclusive"  # needs the whole machine, so it runs after all other suites

VARIABLES = {"bin": "build/rollcall", "tree": "build/asan", "tree_name": "asan"}

# The make targets of each build. Builds run one at a time, in this order.
BUILDS = {
    "program": (
        "{bin} client build/bench-load build/dns-flood build/light-agents build/client-worker"
    ),
    "sanitized": "{tree}/rollcall",
    "unit": "unit-bins UNIT_TREE={tree_name}",
    "sim": "build/sim",
    "tsan": "tsan-bins",
    "fuzz": "fuzz-bins",
}


@dataclass(frozen=True)
class Suite:
    name: str
    level: str
    command: str  # {bin} is the optimized program, and {tree} the sanitized object tree
    build: str = "program"
    output: str = "counted"  # or "cmocka", or "status" for a command that is a single test
    pool: str = WAITING
    group: str = ""  # the folder below tests/

    def selected_by(self, word):
        return word in (self.name, self.level, self.group, self.name.split("-")[0])


PYTEST = "/usr/bin/python3 -m pytest -q --rollcall={tree}/rollcall --release={bin}"
PYTEST_GROUPS = ["system", "interop", "packaging", "bench"]
MARKER_EXPRESSIONS = {QUICK: "not long and not extra", LONG: "long and not extra", EXTRA: "extra"}
TSAN = "env 'TSAN_OPTIONS=suppressions=tests/system/threads/suppressions.txt exitcode=66'"
TSAN_UNIT_TESTS = [
    "raft/test_raft_cluster",
    "registry/storage/test_registry_give_back",
    "registry/test_registry_readers",
    "registry/lookups/test_registry_demand",
    "client/test_client_calls",
    "client/test_client_tasks",
    "client/test_client_tls",
]
SWEEP_TEST = "{tree}/tests/unit/registry/gc/test_registry_gc"

# The suites that use neither pytest nor the default unit test build.
SUITES = [
    Suite("sim", QUICK, "nice tests/sim/run 1000", "sim", pool=COMPUTING),
    Suite("sim-long", LONG, "nice tests/sim/run 5000 1001", "sim", pool=COMPUTING),
    Suite("fuzz", LONG, "nice tests/fuzz/run build/fuzz/tests/fuzz 5", "fuzz", pool=COMPUTING),
    *(
        Suite(
            f"tsan-{Path(test).name}",
            LONG,
            f"{TSAN} build/tsan/tests/unit/{test}",
            "tsan",
            "cmocka",
        )
        for test in TSAN_UNIT_TESTS
    ),
    Suite("seeds", EXTRA, f"{SWEEP_TEST} 100 40", "unit", "status"),
]

# Suites start in this order, followed by all others, so that a run does not end with a slow suite.
SLOWEST = [
    "conformance-transcripts",
    "gateways-routing",
    "docs-pages",
    "acl-matrix",
    "client-https",
    "health-failover",
    "routes-watch",
    "snapshots-transfer",
    "history-reads",
    "consistency-random_writes",
    "acl-permission_sweeps",
    "debian-build",
    "chaos-partial_faults",
    "chaos-random_faults",
    "deploy-pods",
    "deploy-image",
    "deploy-alerts",
    "e2e-scenarios",
    "console-ui_screens",
    "console-ui_actions",
    "console-ui_cluster",
    "console-ui_acl",
    "cluster-operations",
    "storage-disk_usage",
]


def unit_suites():
    """Yield a suite for each unit test. The largest, which tend to take longest, come first."""
    for path in sorted(Path("tests/unit").rglob("test_*.c"), key=lambda path: -path.stat().st_size):
        command = "{tree}/" + str(path.with_suffix(""))
        yield Suite(path.stem, QUICK, command, "unit", "cmocka", pool=COMPUTING, group="unit")


def pytest_levels(text):
    """Return the levels that a pytest file has tests for. A marker in pytestmark applies to all."""
    module_marks = re.search(r"^pytestmark = (\[.*?\]$|[^\n]*)", text, re.MULTILINE | re.DOTALL)
    for level in (LONG, EXTRA):
        if module_marks and f"mark.{level}" in module_marks[1]:
            return [level, EXTRA] if level == LONG and "mark.extra" in text else [level]
    return [QUICK, *(level for level in (LONG, EXTRA) if f"mark.{level}" in text)]


def pytest_suites():
    """Yield a suite for each level of each pytest file: acl-matrix, acl-matrix-long, and so on."""
    paths = [path for group in PYTEST_GROUPS for path in Path("tests", group).rglob("test_*.py")]
    for path in sorted(paths):
        text = path.read_text()
        build = "program" if "mark.release" in text else "sanitized"
        build = "tsan" if "tsan_binary" in text else build
        pool = next((pool for pool in (EXCLUSIVE, COMPUTING) if f"mark.{pool}" in text), WAITING)
        processes = re.search(r"mark\.parallel\((\d+)\)", text)
        command = f"{PYTEST} -n {processes[1]}" if processes else PYTEST
        levels = pytest_levels(text)
        for level in levels:
            name = f"{path.parent.name}-{path.stem.removeprefix('test_')}"
            name += "" if level == levels[0] else f"-{level}"
            selected = f"{command} -m '{MARKER_EXPRESSIONS[level]}' {path}"
            yield Suite(name, level, selected, build, pool=pool, group=path.parts[1])


def all_suites():
    suites = [*SUITES, *pytest_suites(), *unit_suites()]
    return sorted(
        suites, key=lambda s: SLOWEST.index(s.name) if s.name in SLOWEST else len(SLOWEST)
    )
