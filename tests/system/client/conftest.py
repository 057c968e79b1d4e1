import os
import subprocess

import pytest

from tests.support.harness import ROOT


@pytest.fixture
def program(tmp_path):
    """A function that starts a program in build/. The Popen's log_path has its standard error."""
    processes = []

    def start(name, *args, env, stdin=subprocess.DEVNULL, stdout=None, prefix=()):
        log_path = tmp_path / f"program{len(processes) + 1}.log"
        with log_path.open("wb") as log:
            process = subprocess.Popen(
                [*prefix, ROOT / "build" / name, *map(str, args)],
                env={**os.environ, **env},
                stdin=stdin,
                stdout=stdout,
                stderr=log,
            )
        process.log_path = log_path
        processes.append(process)
        return process

    yield start
    for process in processes:
        process.kill()
        process.wait()
        if process.stdin:
            process.stdin.close()
        print(f"--- log of {process.args}\n{process.log_path.read_text(errors='replace')[-1500:]}")
