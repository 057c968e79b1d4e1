"""Runs a JavaScript scenario that is written with lib/scenario.js."""

import contextlib
import os
import signal
import subprocess
import tempfile
from pathlib import Path

from tests.support.harness import ROOT

BUILD_DIR = ROOT / "build/e2e"


def install_packages():
    """Install the npm packages into build/e2e, unless they match the lock file already."""
    script = Path(__file__).with_name("install")
    result = subprocess.run([script], capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stdout + result.stderr


def run_node(script, env, output, timeout_s):
    """Run a script and then kill everything that it started. Return how it ended, or 0."""
    process = subprocess.Popen(
        ["node", script],
        cwd=ROOT,
        env={**os.environ, **env},
        stdin=subprocess.DEVNULL,
        stdout=output,
        stderr=output,
        process_group=0,
    )
    try:
        return process.wait(timeout_s)
    except subprocess.TimeoutExpired:
        return f"no exit within {timeout_s} s"
    finally:
        process.terminate()
        with contextlib.suppress(subprocess.TimeoutExpired):
            process.wait(5)
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()


def run_scenario(name, script, binary, timeout_s):
    """Run a scenario, and fail with its failed steps. Return the steps that it skipped.

    The logs of its servers stay in build/e2e.
    """
    install_packages()
    # Unlike tmp_path, this directory is accessible to programs that drop root's privileges.
    with tempfile.TemporaryDirectory(prefix="run.", dir=BUILD_DIR) as temporary:
        directory, output_path = Path(temporary, name), Path(temporary, "output")
        directory.parent.chmod(0o755)
        directory.mkdir(0o755)
        env = {
            "E2E_BIN": str(binary),
            "E2E_DIR": str(directory),
            "E2E_LOGS": str(BUILD_DIR),
            "NODE_PATH": str(BUILD_DIR / "node_modules"),
        }
        with output_path.open("wb") as output:
            status = run_node(script, env, output, timeout_s)
        lines = output_path.read_text(errors="replace").splitlines()

    def steps(result):
        return [line[5:] for line in lines if line.startswith(f"{result:5}")]

    # The indentation keeps tests/run from reading these lines as results of the suite.
    print("".join(f"  {line}\n" for line in lines))
    assert not steps("FAIL"), "\n".join(steps("FAIL"))
    assert status == 0, f"{name} failed: {status}"
    assert steps("ok"), f"{name} ran no step"
    return steps("skip")
