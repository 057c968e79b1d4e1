"""Runs `rollcall validate` without root's permission to read every file."""

import os
import subprocess

from tests.support.harness import TIMEOUT_S

OBEY_FILE_MODES = ["setpriv", "--bounding-set=-all", "--inh-caps=-all"] if os.geteuid() == 0 else []


def validate(binary, *args, status=0):
    """Return the warnings and errors."""
    command = [*OBEY_FILE_MODES, binary, "validate", *args]
    result = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_S, check=False)
    assert result.returncode == status, result.stderr
    return result.stderr
