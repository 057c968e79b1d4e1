"""The table of test suites, and the builds that they need.

A suite is a command. It prints a line that starts with "FAIL " for each failed test, a line that
starts with "skip " for each skipped test, and "N passed, N failed" last. A suite belongs to a part
(the word before the first "-" of its name, unless it names another) and to a level.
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
    "program": "{bin} client build/bench-load build/dns-flood build/client-worker",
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
SLOWEST = []
TSAN = "env 'TSAN_OPTIONS=suppressions=tests/tsan/suppressions.txt exitcode=66'"
TSAN_UNIT_TESTS = [
    "raft/test_raft_cluster",
    "registry/storage/test_registry_give_back",
    "registry/test_registry_readers",
    "registry/lookups/test_registry_demand",
    "client/test_client_calls",
    "client/test_client_tasks",
    "client/test_client_tls",
]
BENCH = "tests/bench/run {bin} --quick"
BENCH_CASES = "start kv-* health-* dns-srv watch-* feed-* held-keys history-* routes-match"

# Within a level, the suites that take longest come first, because suites start in this order.
SUITES = [
    Suite("conformance", QUICK, "python3 tests/conformance/check.py {bin}"),
    Suite("acl-matrix", QUICK, "tests/acl/matrix.py {bin}"),
    Suite("acl-story", QUICK, "tests/acl/story.py {bin}"),
    Suite("acl-bypass", QUICK, "tests/acl/bypass.py {bin}"),
    Suite("console-api", QUICK, "tests/console/run {bin}"),
    Suite("docs-pages", QUICK, "tests/docs/run {bin}"),
    Suite("docs-keys", QUICK, "python3 tests/docs/check_config.py {bin}"),
    Suite("docs-differences", QUICK, "tests/docs/differences.py {bin}"),
    Suite("docs-operations", QUICK, "tests/docs/operations.py {bin}"),
    Suite("docs-faults", QUICK, "tests/docs/faults.py {bin}"),
    Suite("dns", QUICK, "tests/dns/run {bin} parsers hostile fresh names"),
    Suite("gateways-table", QUICK, "tests/gateways/run -debian {bin}"),
    Suite("routes", QUICK, "tests/routes/run {bin}"),
    Suite("snapshots", QUICK, "tests/snapshots/run {bin}"),
    Suite("health-failover", QUICK, "tests/health/run {bin}"),
    Suite("health-owners", QUICK, "tests/health/owners {bin}"),
    Suite("crash-kills", QUICK, "tests/crash/run {bin}"),
    Suite("crash-formats", QUICK, "tests/crash/formats {bin}"),
    Suite("crash-copies", QUICK, "tests/crash/copies {bin}"),
    Suite("crash-volumes", QUICK, "tests/crash/volumes {bin}"),
    Suite("history", QUICK, "tests/history/run {bin}"),
    Suite("truth", QUICK, "tests/truth/run {bin} 1"),
    Suite("commands", QUICK, "tests/commands/run {bin}"),
    Suite("tls", QUICK, "tests/tls/run {bin}"),
    Suite("config", QUICK, "tests/config/run {bin}"),
    Suite("watches", QUICK, "tests/watches/run {bin}"),
    Suite("rules", QUICK, "tests/rules/run {bin}"),
    Suite("client-install", QUICK, "tests/client/install"),
    Suite("client-https", QUICK, "tests/client/https {bin}"),
    Suite("tree", QUICK, "tests/tree/run", pool=COMPUTING),
    Suite("sim", QUICK, "nice tests/sim/run 1000", "sim", pool=COMPUTING),
    Suite("chaos", LONG, "tests/chaos/run {bin} 120"),
    Suite("chaos-partial", LONG, "tests/chaos/partial {bin} 120"),
    Suite("docs-long", LONG, "tests/docs/run {bin} --long"),
    Suite("console-page", LONG, "tests/console/page {bin}"),
    Suite("clients", LONG, "tests/clients/run {bin}"),
    Suite("deploy-files", LONG, "tests/deploy/run {bin}"),
    Suite("gateways-odd", LONG, "tests/gateways/odd -debian {bin}"),
    Suite("tls-npm", LONG, "tests/tls/run {bin} npm"),
    Suite("dns-clients", LONG, "tests/dns/run {bin} forwarders gateways"),
    Suite("dns-load", LONG, "tests/dns/run {bin} load", pool=EXCLUSIVE),
    Suite("chaos-checker", LONG, "tests/chaos/test_checker.py"),
    Suite("chaos-faults", LONG, "tests/chaos/test_faults.py"),
    Suite("chaos-invariants", LONG, "tests/chaos/test_invariants.py"),
    Suite("operations", LONG, "tests/operations/run {bin}"),
    Suite("operations-space", LONG, "tests/operations/space {bin}"),
    Suite("client-failover", LONG, "tests/client/run {bin}"),
    Suite("e2e", LONG, "tests/e2e/run {bin}"),
    Suite("attacks", LONG, "tests/attacks/run {bin}"),
    Suite("health-roaming", LONG, "tests/health/roaming {bin}"),
    Suite("health-haproxy", LONG, "tests/health/roaming {bin} haproxy 1 1"),
    Suite("health-nginx", LONG, "tests/health/roaming {bin} nginx 1 1"),
    Suite("health-cut", LONG, "tests/health/cut {bin}"),
    Suite("health-hostile", LONG, "tests/health/hostile {bin}"),
    Suite("health-leases", LONG, "tests/health/leases {bin}"),
    Suite("deploy-containers", LONG, "tests/deploy/containers {bin}"),
    Suite("deploy-alerts", LONG, "tests/deploy/alerts {bin}"),
    Suite("deploy-dashboard", LONG, "tests/deploy/dashboard {bin}"),
    Suite("deploy-systemd", LONG, "tests/deploy/systemd {bin}"),
    Suite("deploy-pods", LONG, "tests/deploy/pods {bin}"),
    Suite("image", LONG, "tests/deploy/image"),
    Suite("bench", LONG, f"{BENCH} {BENCH_CASES}", output="status"),
    Suite("debian-build", LONG, "nice tests/debian/run {bin} build", pool=COMPUTING),
    Suite("debian-test", LONG, "tests/debian/run {bin} test", pool=EXCLUSIVE),
    Suite("sim-long", LONG, "nice tests/sim/run 5000 1001", "sim", pool=COMPUTING),
    Suite("fuzz", LONG, "nice tests/fuzz/run build/fuzz/tests/fuzz 5", "fuzz", pool=COMPUTING),
    Suite("tsan", LONG, "tests/tsan/run build/tsan/rollcall", "tsan"),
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
    Suite("packages", EXTRA, "sh -c 'make packages && tests/debian/packages'"),
    Suite(
        "cross",
        EXTRA,
        "env SYSTEM=bookworm-cross deploy/on-debian bookworm tests/debian/cross",
        output="status",
    ),
    Suite("go_api", EXTRA, "env CLIENT_SECONDS=1500 tests/clients/run {bin} go-api-all"),
    Suite("spring", EXTRA, "env CLIENT_SECONDS=900 tests/clients/run {bin} spring"),
    Suite("gateways_all-table", EXTRA, "tests/gateways/run {bin}"),
    Suite("gateways_all-pages", EXTRA, "tests/gateways/pages {bin}"),
    Suite("gateways_all-same", EXTRA, "tests/gateways/same {bin}"),
    Suite("gateways_all-odd", EXTRA, "tests/gateways/odd -count=10000 {bin}"),
    Suite("pods", EXTRA, "tests/deploy/pods {bin} --all"),
    Suite("balancers-haproxy", EXTRA, "tests/health/roaming {bin} haproxy"),
    Suite("balancers-nginx", EXTRA, "tests/health/roaming {bin} nginx"),
    Suite(
        "seeds", EXTRA, "{tree}/tests/unit/registry/gc/test_registry_sweep 100 40", "unit", "status"
    ),
    Suite("image_whole", EXTRA, "tests/deploy/image --whole"),
    Suite("bench_all", EXTRA, f"{BENCH} [!kr]* kv-* routes-*", output="status"),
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
