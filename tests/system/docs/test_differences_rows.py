"""The rows of docs/reference/differences.md and limits.md that tests refer to exist."""

import re
from pathlib import Path

# Importing these modules fills TESTED_ROWS.
import tests.system.docs.test_differences_agent
import tests.system.docs.test_differences_api  # noqa: F401
from tests.support.harness import ROOT
from tests.system.docs.differences import TESTED_ROWS

DEFINITION = re.compile(r"^(?:def|static \w+|#define) \*?(\w+)", re.MULTILINE)


def cited_tests():
    """Return the name of the test for each row that another suite checks."""
    lines = Path(__file__).with_name("cited-tests.txt").read_text().splitlines()
    cells = (line.split(" | ", 1) for line in lines if line and not line.startswith("#"))
    return {row: name for name, row in cells}


def page_rows(page):
    text = (ROOT / "docs/reference" / page).read_text()
    return set(re.findall(r"^\| (.*?) \| .*\|$", text, re.MULTILINE)) - {"Topic"}


def conformance_rows():
    """Return the rows that explain the accepted differences from recordings of Consul."""
    lines = (ROOT / "tests/interop/conformance/accepted.txt").read_text().splitlines()
    return {line.split("|", 2)[2].strip() for line in lines if not line.startswith("#")}


def test_tested_rows_exist():
    """Also prints the rows that have no test."""
    tested = TESTED_ROWS | cited_tests().keys() | conformance_rows()
    assert tested - page_rows("differences.md") - page_rows("limits.md") == set()
    untested = sorted(page_rows("differences.md") - tested)
    print(f"{len(untested)} rows have no test:", *untested, sep="\n  ")


def test_cited_tests_exist():
    paths = [path for path in (ROOT / "tests").rglob("*") if path.suffix in (".c", ".py")]
    defined = {name for path in paths for name in DEFINITION.findall(path.read_text())}
    assert {row: name for row, name in cited_tests().items() if name not in defined} == {}
