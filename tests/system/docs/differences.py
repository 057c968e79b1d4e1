"""Connects tests with the rows of docs/reference/differences.md and limits.md."""

import json
import subprocess

TESTED_ROWS = set()


def row(*names):
    """Declare the rows that a test checks, by their first cells. The rows must exist."""
    TESTED_ROWS.update(names)
    return lambda test: test


def assert_invalid_configuration(binary, folder, config, message):
    path = folder / "agent.json"
    base = {"server": True, "data_dir": str(folder), "bind_addr": "127.0.0.1"}
    path.write_text(json.dumps(base | config))
    result = subprocess.run([binary, "validate", path], capture_output=True, text=True, check=False)
    assert result.returncode == 1 and message in result.stderr, result.stderr
