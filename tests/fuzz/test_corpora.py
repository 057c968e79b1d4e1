"""Every fuzz target accepts its stored inputs."""

import subprocess
from pathlib import Path

import pytest

pytestmark = pytest.mark.ci

HERE = Path(__file__).parent
TARGETS = sorted(path.stem.removeprefix("fuzz_") for path in HERE.glob("fuzz_*.c"))


@pytest.mark.parametrize("name", TARGETS)
def test_stored_inputs(replay_programs, tmp_path, name):
    archive = HERE / f"corpus/{name}.tar.xz"
    if archive.exists():
        subprocess.run(["tar", "-xf", archive, "--no-same-owner", "-C", tmp_path], check=True)
    inputs = sorted(tmp_path.iterdir()) + sorted(HERE.glob(f"corpus/{name}/*"))
    assert inputs, f"add an input to tests/fuzz/corpus/{name}/"
    command = [replay_programs / f"replay_{name}", *inputs]
    result = subprocess.run(command, capture_output=True, text=True, errors="replace", check=False)
    assert result.returncode == 0, result.stderr.rpartition("Running: ")[2]
    assert result.stderr.count("Running: ") == len(inputs)
