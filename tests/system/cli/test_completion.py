"""Shell completion works wherever the program is installed."""

import os
import shutil
import subprocess

import pytest

# Read the hook back from bash, and run its command as bash does for a completion.
COMPLETE = """
source ~/.bashrc
eval "hook=($(complete -p rollcall))"
COMP_LINE='rollcall kv ge' COMP_POINT=14 eval "${hook[-2]} rollcall ge kv"
"""


@pytest.mark.parametrize("folder", ["bin", "my tools", "it's $(here)"])
def test_installed_hook_completes_a_command(release_binary, tmp_path, folder):
    (tmp_path / folder).mkdir()
    program = shutil.copy(release_binary, tmp_path / folder / "rollcall")
    bashrc = tmp_path / ".bashrc"
    bashrc.touch()
    env = {**os.environ, "HOME": str(tmp_path)}
    subprocess.run([program, "-autocomplete-install"], env=env, check=True)
    assert subprocess.check_output(["bash", "-c", COMPLETE], env=env) == b"get\n"
    subprocess.run([program, "-autocomplete-uninstall"], env=env, check=True)
    assert bashrc.read_text() == ""
    os.unlink(program)
