"""The rows of agent/settings/, as print_rows.c prints them."""

import functools
import json
import subprocess
import tempfile
from pathlib import Path

from tests.support.harness import ROOT

SOURCES = [
    "tests/system/docs/print_rows.c",
    "agent/settings/table.c",
    "agent/settings/consul_only.c",
]


@functools.cache
def all_rows():
    """The program needs only the two tables, so it is compiled here and not by the Makefile."""
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "revision.h").touch()
        program = Path(folder, "print-rows")
        flags = ["-std=c11", "-D_GNU_SOURCE", "-I.", f"-I{folder}", "-o", program]
        subprocess.run(["gcc", *flags, *SOURCES], cwd=ROOT, check=True)
        output = subprocess.check_output([program], text=True)
    return [json.loads(line) for line in output.splitlines()]


def names_of(row):
    return [row["name"], *row.get("deprecated", [])]


def types_by_name(*effects):
    """Return the type of each current and deprecated name that has one of these effects."""
    rows = [row for row in all_rows() if row["effect"] in effects]
    return {name: row["type"] for row in rows for name in names_of(row)}
