"""Finds the test suites, and names the builds that they need.

A suite is a command. It prints a line that starts with "FAIL " for each failed test, a line that
starts with "skip " for each skipped test, and "N passed, N failed" last. A suite belongs to a
level, to an area (the word before the first "-" of its name) and to a group, such as "system".
"""

import re
from dataclasses import dataclass, replace
from fnmatch import fnmatchcase
from pathlib import Path

QUICK = "quick"  # make test
CI = "ci"  # make test-ci
LONG = "long"  # make test-long
EXTRA = "extra"  # make test-all
LEVELS = [QUICK, CI, LONG, EXTRA]
FIXED_SEED = "1"

# The parts of the long level. A suite belongs to the first part that has a pattern for its name.
PARTS = {
    "chaos": "chaos-* soak-* sim-* health-host_timeout-* health-service_events",
    "lifecycle": "lifecycle-* callers-*",
    "outages": "outages-*",
    "fuzz": "fuzz-*",
    "threads": "tsan-* threads-*",
    "analyzer": "analyzer",
    "console": "console-*",
    "manual": "docs-* clients-quickstarts* clients-integrations*",
    "clients": "clients-* e2e-* gateways-* conformance-* client-*",
    "grpc": "grpc-*",
    "agents": "client_agents-* datacenters-*",
    "migration": "migration-*",
    "timelines": "timelines-*",
    "renewal": "tls-credential_files-*",
    "setup": "setup-*",
    "config": "config-*",
    "limits": "abuse-* thresholds-* dns-* bench-*",
    "deploy": "deploy-*",
    "kubernetes": "kubernetes-*",
    "dist": "dist-*",
    "debian-ci": "debian-ci_level",
    "debian": "debian-*",
    "servers": "*",
}
SEEDS_PART = "seeds"  # the suites of the lower levels that read SEED, and LARGE_SUITES
LARGE_LIST = Path(__file__).parents[2] / "large-suites.txt"
LARGE_SUITES = set(re.findall(r"^\w\S*", LARGE_LIST.read_text(), re.MULTILINE))

# The make targets of each build. Builds run one at a time, in this order.
BUILDS = {
    "program": "{tree}/rollcall",
    "release": "{bin}",
    "client": (
        "client build/client-worker build/client-lifecycle build/client-caller build/client-picker"
    ),
    "tools": "build/rollcall build/bench-load build/bench-pick build/dns-flood build/light-agents",
    "unit": "unit-bins UNIT_TREE={tree_name}",
    "optimized-unit": f"unit-bins UNIT_TREE=obj TEST='{' '.join(sorted(LARGE_SUITES))}'",
    "sim": "{sim}",
    "replay": "replay-bins UNIT_TREE={tree_name}",
    "print-config": "{tree}/print-config",
    "previous": "previous-release",
    "tsan": "tsan-bins",
    "fuzz": "fuzz-bins",
}
FIXTURE_BUILDS = {
    "tsan_binary": "tsan",
    "replay_programs": "replay",
    "config_printer": "print-config",
    "previous_binary": "previous",
}


def tree_variables(name="asan"):
    """Return the values for commands and builds. {bin} and {sim} never have the sanitizers."""
    plain = "build" if name == "asan" else f"build/{name}"
    programs = {"bin": f"{plain}/rollcall", "sim": f"{plain}/sim"}
    return {"tree": f"build/{name}", "tree_name": name, **programs}


@dataclass(frozen=True)
class Suite:
    name: str
    level: str
    command: str  # may contain the keys of tree_variables()
    builds: tuple = ()
    output: str = "counted"  # or "cmocka", or "status" for a command that is a single test
    exclusive: bool = False  # runs alone, after the other suites
    downloads: bool = False  # needs the machine's network
    seeded: bool = False
    group: str = ""  # the folder below tests/

    @property
    def deterministic(self):
        return self.level in (QUICK, CI)

    @property
    def part(self):
        """The part of `make test-long` that runs the suite, or an empty string."""
        if self.level != LONG:
            repeated = self.seeded or self.name in LARGE_SUITES
            return SEEDS_PART if repeated and self.deterministic else ""
        return next(
            part
            for part, patterns in PARTS.items()
            if any(fnmatchcase(self.name, pattern) for pattern in patterns.split())
        )

    def selected_by(self, word):
        long_names = (LONG, f"{LONG}-{self.part}") if self.part else ()
        return word in (self.name, self.level, self.group, self.name.split("-")[0], *long_names)


PYTEST = "/usr/bin/python3 -m pytest -q --rollcall={tree}/rollcall --release={bin}"
TSAN = "env 'TSAN_OPTIONS=suppressions=tests/system/threads/suppressions.txt exitcode=66'"
# These unit tests also run under the thread sanitizer. `make tsan-bins` builds them.
TSAN_UNIT_TESTS = {
    "test_client_calls",
    "test_client_tasks",
    "test_client_tls",
    "test_raft_cluster",
    "test_registry_demand",
    "test_registry_give_back",
    "test_registry_readers",
}
# These unit tests take too long for the quick level.
CI_UNIT_TESTS = {
    "test_client_tls",
    "test_dns_sizes",
    "test_dns_updates",
    "test_healthcheck_sim",
    "test_liveness_simulation",
    "test_local_model",
    "test_raft_cluster",
    "test_raft_log_reuse",
    "test_registry_changelog_property",
    "test_registry_cuts",
    "test_registry_gc",
    "test_registry_recent",
    "test_registry_restore",
}
SIM = "nice env SIM={sim} tests/sim/run"
SWEEP_TEST = "{tree}/tests/unit/registry/gc/test_registry_gc"

# The suites that are not found by their file names.
SUITES = [
    Suite("sim-quick", QUICK, f"{SIM} 200", ("sim",)),
    Suite("sim-ci", CI, f"{SIM} 800 201", ("sim",)),
    Suite("sim-long", LONG, f"{SIM} 5000 1001", ("sim",)),
    Suite("fuzz-new_inputs", LONG, "nice tests/fuzz/run build/fuzz/tests/fuzz 5", ("fuzz",)),
    # clang's default of 225,000 states takes three times as long for 0.2% more basic blocks.
    Suite("analyzer", LONG, "make lint ANALYZER_STATES=75000", output="status", exclusive=True),
    Suite("seeds", EXTRA, f"{SWEEP_TEST} 100 40", ("unit",), "status"),
]

# Suites start in this order, followed by all others, so that a run does not end with a slow suite.
SLOWEST = [
    "debian-build",
    "chaos-partial_faults",
    "migration-federated",
    "chaos-random_faults-long",
    "chaos-random_faults",
    "conformance-transcripts",
    "gateways-routing",
    "docs-pages",
    "client-https",
    "routes-watch",
    "test_raft_cluster",
    "migration-take_over",
    "health-failover",
    "health-ownership",
    "test_raft_stream",
    "test_registry_gc",
    "test_registry_restore",
    "test_cluster_connection",
    "test_client_tls",
    "test_client_calls",
    "kubernetes-pods",
    "kubernetes-updates",
    "deploy-image",
    "deploy-alerts",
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
        seeded = bool(re.search(r'"SEED"|churn_open', path.read_text(errors="replace")))
        level = CI if path.stem in CI_UNIT_TESTS else QUICK
        yield Suite(path.stem, level, command, ("unit",), "cmocka", seeded=seeded, group="unit")
        if path.stem in TSAN_UNIT_TESTS:
            command = f"{TSAN} build/tsan/{path.with_suffix('')}"
            yield Suite(f"tsan-{path.stem}", LONG, command, ("tsan",), "cmocka")


def level_of(markers):
    """Return the level of a test, which is the highest one among its markers."""
    return max({QUICK, *markers} & set(LEVELS), key=LEVELS.index)


def required_builds(level, markers, fixtures):
    """Return the keys of BUILDS that a test or a file needs. Quick tests get no further builds."""
    further = ["tools", *(build for name, build in FIXTURE_BUILDS.items() if name in fixtures)]
    return (
        "release",
        "client",
        *([] if "release" in markers else ["program"]),
        *([] if level == QUICK else further),
    )


def markers_in(text):
    return set(re.findall(r"pytest\.mark\.(\w+)", text))


def pytest_levels(text):
    """Return the levels that a pytest file has tests for. A marker in pytestmark applies to all."""
    module_marks = re.search(r"^pytestmark = (\[.*?\]$|[^\n]*)", text, re.MULTILINE | re.DOTALL)
    lowest = level_of(markers_in(module_marks[1] if module_marks else ""))
    higher = LEVELS[LEVELS.index(lowest) + 1 :]
    markers = markers_in(text)
    markers |= {LONG} if "consuls" in markers else set()  # the runs against a real Consul
    return [lowest, *(level for level in higher if level in markers)]


def pytest_suites():
    """Yield a suite for each level of each pytest file: acl-matrix, acl-matrix-long, and so on."""
    for path in sorted(Path("tests").rglob("test_*.py")):
        text = path.read_text()
        markers, words, levels = markers_in(text), set(re.split(r"\W", text)), pytest_levels(text)
        processes = re.search(r"mark\.parallel\((\d+)\)", text)
        command = f"{PYTEST} -p xdist.plugin -n {processes[1]}" if processes else PYTEST
        name = f"{path.parent.name}-{path.stem.removeprefix('test_')}"
        for level in levels:
            yield Suite(
                name if level == levels[0] else f"{name}-{level}",
                level,
                f"{command} --level={level} {path}",
                required_builds(level, markers, words),
                exclusive="exclusive" in markers,
                downloads="downloads" in markers,
                seeded="seed" in words,
                group=path.parts[1],
            )


def all_suites():
    suites = [*SUITES, *pytest_suites(), *unit_suites()]
    return sorted(
        suites, key=lambda s: SLOWEST.index(s.name) if s.name in SLOWEST else len(SLOWEST)
    )


def optimize_large(suites):
    """Yield the suites for `make test-ci`, in which the large suites have no sanitizers.

    The large suites of the quick level are omitted, because `make test` runs them.
    """
    for suite in suites:
        if suite.name not in LARGE_SUITES:
            yield suite
        elif suite.level == CI:
            command = suite.command.replace("{tree}", "build/obj")
            yield replace(suite, command=command, builds=(*suite.builds, "optimized-unit"))
