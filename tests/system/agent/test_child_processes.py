"""Child processes receive none of the program's file descriptors, and leave no zombies."""

import contextlib
import os
import subprocess

import pytest

from tests.support.harness import until
from tests.system.health.probe_helpers import register, result

# Each script writes its result to the file $1.
LIST_DESCRIPTORS = 'echo $(ls /proc/self/fd) > "$1"'
# The first orphan exits at once, and the second after the script. The last one waits until both
# have been reaped, because a zombie still accepts signals.
LEAVE_ORPHANS = """
exec > /dev/null 2>&1
await() { while kill -0 $1; do sleep 0.05; done; }
early=$(true & echo $!)
await $$ &
late=$!
(await $early; await $late; echo reaped > "$1") &
"""
PARENTS = ["check", "watch handler", "watch command", "routes render"]


@pytest.fixture
def run_script(server, tmp_path):
    """A function that runs a script as the child of a parent, and returns the script's result."""
    script, output = tmp_path / "script", tmp_path / "output"
    args = ["sh", str(script), str(output)]
    configs = {
        "check": {
            "enable_local_script_checks": True,
            "checks": [{"name": "script", "args": args, "interval": "1s"}],
        },
        "watch handler": {"watches": [{"type": "key", "key": "color", "args": args}]},
    }
    commands = {
        "watch command": ["watch", "-type=key", "-key=color"],
        "routes render": ["routes", "render", "-watch", f"-out={tmp_path}/out", "traefik"],
        "lock": ["lock", "job"],
    }

    def run(parent, text, prefix=()):
        script.write_text(text)
        output.touch()
        with contextlib.ExitStack() as stack:
            if parent in configs:
                stack.callback(server(config=configs[parent], prefix=prefix).kill)
            else:
                node = server()
                command = [*prefix, node.binary, *commands[parent], *args]
                process = stack.enter_context(subprocess.Popen(command, env=node.cli_env()))
                stack.callback(process.kill)
            return until("the script's result", output.read_text)

    return run


@pytest.mark.parametrize("parent", [*PARENTS, "lock"])
def test_child_has_only_standard_descriptors(run_script, parent):
    assert run_script(parent, LIST_DESCRIPTORS) == "0 1 2 3\n"  # ls opens the last one


def test_command_passes_on_the_redirections_of_its_caller(run_script):
    prefix = ["sh", "-c", 'exec "$@" 7< /dev/null', "sh"]
    assert run_script("lock", LIST_DESCRIPTORS, prefix) == "0 1 2 3 7\n"


@pytest.mark.ci
@pytest.mark.parametrize("parent", PARENTS)
def test_pid_1_reaps_orphans(run_script, parent):
    user = [] if os.geteuid() == 0 else ["--map-root-user"]
    prefix = ["unshare", *user, "--pid", "--kill-child"]
    if subprocess.run([*prefix, "true"], check=False).returncode != 0:
        pytest.skip("cannot create a PID namespace")
    assert run_script(parent, LEAVE_ORPHANS, prefix) == "reaped\n"


def test_scripts_keep_their_exit_status(server):
    """Neither the reaping of orphans nor an ignored SIGCHLD may discard it."""
    node = server(config={"enable_script_checks": True}, prefix=["env", "--ignore-signal=CHLD"])
    names = [f"script-{i}" for i in range(20)]
    for name in names:
        register(node, name, {"Args": ["echo", "ok"]})
    assert {result(node, name) for name in names} == {("passing", "ok\n")}


def test_only_scripts_from_files_inherit_credentials(server):
    names = [f"{prefix}_HTTP_TOKEN" for prefix in ("CONSUL", "ROLLCALL")]
    args = ["sh", "-c", f"echo $REGION ${names[0]} ${names[1]}"]
    checks = [{"name": "from-file", "args": args, "interval": "1s"}]
    node = server(
        config={"enable_script_checks": True, "checks": checks},
        env={"REGION": "eu", **dict.fromkeys(names, "secret")},
    )
    register(node, "from-api", {"Args": args})
    assert result(node, "from-api") == ("passing", "eu\n")
    output = until("the result", lambda: node.get("/v1/agent/checks")["from-file"]["Output"])
    assert output == "eu secret secret\n"
