"""The test runner reports every failure, and retries only tests that are sensitive to timing."""

import os
import shlex
from pathlib import Path
from unittest import mock

import pytest

from tests.support.harness import ROOT
from tests.support.runner import execution, load, main, verdict
from tests.support.runner.main import choose_seed, parse_arguments, print_summary
from tests.support.runner.suites import (
    CI,
    CI_UNIT_TESTS,
    EXTRA,
    LARGE_SUITES,
    LONG,
    PARTS,
    QUICK,
    SEEDS_PART,
    SLOWEST,
    TSAN_UNIT_TESTS,
    Suite,
    all_suites,
    pytest_levels,
)

PASS = "echo '1 passed, 0 failed'"
LATE = "echo 'FAIL election: timed out'"
ONE_FAILED = "echo '0 passed, 1 failed'; exit 1"
REPORT = "echo '==1==ERROR: AddressSanitizer: heap-use-after-free'"


@pytest.fixture
def run_twice(tmp_path, monkeypatch, capsys):
    """A function that runs a suite, given as a shell script for each of its first two runs."""
    (tmp_path / "timing").write_text("sample | election: timed out | waits for a real election\n")
    (tmp_path / "skips").write_text("always | sample | envoy: *\nnever | sample | disk: *\n")
    monkeypatch.setattr(verdict, "TIMING_SENSITIVE", tmp_path / "timing")
    monkeypatch.setattr(verdict, "EXPECTED_SKIPS", tmp_path / "skips")
    monkeypatch.setitem(verdict.CONDITIONS, "never", lambda: False)
    monkeypatch.setattr(execution, "builds_for", lambda _: [])
    monkeypatch.setenv("SEED", "4711")
    monkeypatch.setenv(verdict.STRICT_SKIPS, "")
    monkeypatch.chdir(tmp_path)

    def run(first, second=PASS, output="counted", level=LONG):
        script = f"echo $SEED >>seeds; if [ -e ran ]; then {second}; else touch ran; {first}; fi"
        runner = execution.Run({}, tmp_path)
        runner.run([Suite("sample", level, f"sh -c {shlex.quote(script)}", output=output)])
        failed = print_summary(runner, 4711, 0)
        return failed, Path("seeds").read_text().split(), capsys.readouterr().out.splitlines()

    return run


FAILURES = {
    "wrong result": f"echo 'FAIL election: two leaders'; {ONE_FAILED}",
    "wrong result beside a timeout": f"{LATE}; echo 'FAIL lost write'; echo '0 passed, 2 failed'",
    "unnamed failure beside a timeout": f"{LATE}; echo '0 passed, 2 failed'",
    "sanitizer report beside a timeout": f"{REPORT}; {LATE}; {ONE_FAILED}",
    "sanitizer report with status 0": f"{REPORT}; {PASS}",
    "undefined behaviour": f"echo 'a.c:1:2: runtime error: null pointer'; {PASS}",
    "signal": f"{LATE}; echo '0 passed, 1 failed'; kill -SEGV $$",
    "status only": f"{PASS}; exit 3",
    "no summary": "echo ok",
    "no test": "echo '0 passed, 0 failed'",
    "unlisted skip": f"echo 'skip nginx: not installed'; {PASS}",
    "skip whose condition does not hold": f"echo 'skip disk: needs root'; {PASS}",
    "unnamed skip": "echo '1 passed, 0 failed, 1 skipped'",
}


@pytest.mark.parametrize("kind", FAILURES)
def test_failure_is_not_retried(run_twice, kind):
    failed, seeds, lines = run_twice(FAILURES[kind])
    assert failed
    assert seeds == ["4711"]
    assert not lines[-1].endswith(" 0 failed")


@pytest.mark.parametrize(
    "script",
    [
        f"echo '[       OK ] a'; {REPORT}; exit 1",
        "echo '[       OK ] a'; echo '[  SKIPPED ] b'",
        "echo '[  FAILED  ] election: timed out'; echo 'Test failed with exception: SEGV'; exit 1",
    ],
    ids=["sanitizer report", "skip", "signal"],
)
def test_failed_unit_test_is_not_retried(run_twice, script):
    failed, seeds, _ = run_twice(script, "echo '[       OK ] a'", output="cmocka")
    assert failed
    assert seeds == ["4711"]


def test_timing_failure_runs_again_with_the_same_seed(run_twice):
    failed, seeds, lines = run_twice(f"{LATE}; {ONE_FAILED}")
    assert not failed
    assert seeds == ["4711", "4711"]
    assert "timed out" in Path("sample.log").read_text()
    assert Path("sample.retry.log").read_text() == "1 passed, 0 failed\n"
    assert lines[-2].startswith("retried sample") and lines[-2].endswith("election: timed out")
    assert lines[-1] == "1 passed, 0 failed"


@pytest.mark.parametrize("level", [QUICK, CI])
def test_timing_failure_is_not_retried_below_the_long_level(run_twice, level):
    failed, seeds, _ = run_twice(f"{LATE}; {ONE_FAILED}", level=level)
    assert failed
    assert seeds == ["4711"]


def test_timing_failure_runs_again_only_once(run_twice):
    failed, seeds, _ = run_twice(f"{LATE}; {ONE_FAILED}", f"{LATE}; {ONE_FAILED}")
    assert failed
    assert len(seeds) == 2


def test_summary_repeats_the_failures_of_every_suite(tmp_path, monkeypatch, capsys):
    scripts = {
        "single": f"echo 'FAIL election: two leaders'; {ONE_FAILED}",
        "passing": PASS,
        "crash": f"{PASS}; exit 3",
        "many": "seq -f 'FAIL write %g: lost' 50; echo '0 passed, 50 failed'",
    }
    suites = [Suite(name, QUICK, f"sh -c {shlex.quote(text)}") for name, text in scripts.items()]
    monkeypatch.setattr(execution, "builds_for", lambda _: [])
    monkeypatch.chdir(ROOT)
    runner = execution.Run({}, tmp_path)
    runner.run(suites)
    capsys.readouterr()

    assert print_summary(runner, 4711, 0)
    _, *messages, names, totals = capsys.readouterr().out.splitlines()
    assert sorted(messages) == [
        "failed in crash: exited with status 3",
        *(f"failed in many: write {number}: lost" for number in range(1, 6)),
        "failed in many: write 6: lost (and 44 more)",
        "failed in single: election: two leaders",
    ]
    assert set(names.removeprefix("failed suites: ").split()) == scripts.keys() - {"passing"}
    assert totals == "2 passed, 52 failed"


def test_listed_skip_passes(run_twice):
    failed, _, lines = run_twice("echo 'skip envoy: absent'; echo '1 passed, 0 failed, 1 skipped'")
    assert not failed
    assert lines[-1] == "1 passed, 0 failed"


UNLISTED_SKIP = "echo 'skip disk: needs root'; echo '0 passed, 0 failed, 1 skipped'"


@pytest.mark.parametrize(
    ("level", "variable", "fails"),
    [
        (QUICK, None, False),
        (CI, None, False),
        (QUICK, "CI", False),  # a user's own CI sets this variable
        (QUICK, verdict.STRICT_SKIPS, True),
        (CI, verdict.STRICT_SKIPS, True),
        (LONG, None, True),
        (EXTRA, None, True),
    ],
)
def test_unlisted_skip_fails_only_a_strict_run(run_twice, monkeypatch, level, variable, fails):
    if variable:
        monkeypatch.setenv(variable, "1")
    failed, _, lines = run_twice(UNLISTED_SKIP, level=level)
    assert failed == fails
    assert "     skipped: disk: needs root" in lines
    assert any(", 1 skips, " in line for line in lines)


def test_failure_beside_a_skip_fails_every_run(run_twice):
    failed, _, _ = run_twice(f"echo 'skip disk: needs root'; {LATE}; {ONE_FAILED}", level=QUICK)
    assert failed


def test_skipped_unit_test_has_its_reason(run_twice):
    script = "echo 'skip listens: no IPv6'; echo '[  SKIPPED ] listens'"
    failed, _, lines = run_twice(script, output="cmocka", level=QUICK)
    assert not failed
    assert "     skipped: listens: no IPv6" in lines


@pytest.mark.parametrize(("level", "value"), [(QUICK, ""), (LONG, "1")])
def test_suite_passes_the_rule_for_skips_to_its_commands(run_twice, level, value):
    run_twice(f"printf %s ${verdict.STRICT_SKIPS} >value; {PASS}", level=level)
    assert Path("value").read_text() == value


@pytest.mark.parametrize(("name", "fails"), [(QUICK, False), (LONG, True), ("long-seeds", True)])
@pytest.mark.usefixtures("run_twice")
def test_quick_suite_is_strict_as_a_part_of_the_long_level(monkeypatch, name, fails):
    suite = Suite("sample", QUICK, f"sh -c {shlex.quote(UNLISTED_SKIP)}", seeded=True)
    monkeypatch.setattr(main, "all_suites", lambda: [suite])
    monkeypatch.setattr(main, "make_root_a_mount_point", lambda: None)
    monkeypatch.setattr("signal.signal", lambda *_: None)
    monkeypatch.setattr("sys.argv", ["tests/run", name])
    with mock.patch.dict(os.environ):
        assert main.main() == fails


def test_ci_is_strict_in_all_its_steps():
    before_steps = (ROOT / ".ci/run").read_text().partition("\nmake ")[0]
    assert f"export {verdict.STRICT_SKIPS}=1" in before_steps.splitlines()


def test_lists_name_existing_suites_and_conditions(monkeypatch):
    monkeypatch.chdir(ROOT)
    names = {suite.name for suite in all_suites()}
    for condition, name, _ in verdict.rows(verdict.EXPECTED_SKIPS):
        assert condition in verdict.CONDITIONS
        assert any(verdict.fnmatchcase(each, name) for each in names), name
    long_names = {suite.name for suite in all_suites() if suite.level == LONG}
    assert {name for name, _, _ in verdict.rows(verdict.TIMING_SENSITIVE)} <= long_names
    assert set(SLOWEST) | CI_UNIT_TESTS | TSAN_UNIT_TESTS <= names


def test_failed_build_ends_the_run(tmp_path, monkeypatch):
    build = Suite("build-program", LONG, "false", output="status")
    monkeypatch.setattr(execution, "builds_for", lambda _: [build])
    runner = execution.Run({}, tmp_path)
    runner.run([Suite("sample", QUICK, PASS)])
    assert list(runner.verdicts) == ["build-program"]
    assert print_summary(runner, 4711, 0)


def test_documented_parts_cover_the_long_level(monkeypatch):
    monkeypatch.chdir(ROOT)
    suites, covered = all_suites(), []
    for part in [*PARTS, SEEDS_PART]:
        names = [suite.name for suite in suites if suite.selected_by(f"long-{part}")]
        assert names and f"| `{part}` |" in Path("tests/README.md").read_text(), part
        covered += names
    assert sorted(covered) == sorted(suite.name for suite in suites if suite.selected_by(LONG))


def test_large_suites_lack_the_sanitizers_only_in_the_ci_level(monkeypatch):
    def selected(*arguments):
        monkeypatch.setattr("sys.argv", ["tests/run", *arguments])
        return set(parse_arguments()[1])

    monkeypatch.chdir(ROOT)
    lower = {suite for suite in all_suites() if suite.deterministic}
    large = {suite for suite in lower if suite.name in LARGE_SUITES}
    assert {suite.name for suite in large} == LARGE_SUITES

    in_ci = selected("--optimize-large", QUICK, CI)
    assert lower - in_ci == large
    optimized = {suite.name for suite in in_ci if "build/obj/" in suite.command}
    assert optimized == {suite.name for suite in large if suite.level == CI}
    assert selected(QUICK, CI) == lower
    assert selected(f"{LONG}-{SEEDS_PART}") >= large


@pytest.mark.parametrize(
    ("text", "levels"),
    [
        ("", [QUICK]),
        ("pytestmark = M.release\n@M.long\n@M.ci", [QUICK, CI, LONG]),
        ("pytestmark = [\n    M.release,\n    M.ci,\n]\n@M.extra", [CI, EXTRA]),
        ("pytestmark = M.long\n@M.ci", [LONG]),
        ("pytestmark = [M.ci, M.consuls(*ALL)]", [CI, LONG]),
    ],
)
def test_file_has_a_suite_for_each_of_its_levels(text, levels):
    assert pytest_levels(text.replace("M.", "pytest.mark.")) == levels


def test_quick_level_does_not_build_the_previous_release(monkeypatch):
    monkeypatch.chdir(ROOT)
    levels = {suite.level for suite in all_suites() if "previous" in suite.builds}
    assert CI in levels and QUICK not in levels


def test_only_the_long_level_gets_a_new_seed(monkeypatch):
    monkeypatch.delenv("SEED")
    monkeypatch.setattr("random.randrange", lambda *_: 99)
    assert [choose_seed([name]) for name in (QUICK, CI, "acl")] == ["1", "1", "1"]
    assert [choose_seed([name]) for name in (LONG, "long-chaos")] == ["99", "99"]
    monkeypatch.setenv("SEED", "7")
    assert choose_seed([LONG]) == choose_seed([QUICK]) == "7"


@pytest.mark.parametrize(
    ("running", "idle_s", "admitted"),
    [
        (load.RUNNING_MIN - 1, 0, True),
        (load.RUNNING_MIN, 0, False),
        (load.RUNNING_MIN, 1000, True),
        (load.RUNNING_MAX, 1000, False),
    ],
)
def test_further_suites_start_only_on_idle_cores(monkeypatch, running, idle_s, admitted):
    monkeypatch.setattr(load, "idle_seconds", iter([0, idle_s]).__next__)
    sample = load.Load()
    sample.sampled -= 1000
    assert sample.admits(running) == admitted
