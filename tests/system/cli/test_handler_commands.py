"""`watch` and `lock`, which run a handler, match Consul's output and exit status."""

import contextlib
import itertools
import json
import os
import select
import subprocess
import time
from pathlib import Path

import pytest

from tests.support.harness import until
from tests.system.cli.background import background_command

pytestmark = pytest.mark.ci

LIMIT_S = 30
HANDLER_FAILED = "Error running handler: exit status 3\n"


@pytest.fixture(scope="module")
def node(module_server):
    return module_server()


def endless_handler(file):
    """Return a shell command that writes "started" to the file, and "terminated" on SIGTERM."""
    trap = f'trap "echo terminated > {file}; exit" TERM'
    return f"{trap}; echo started > {file}; while :; do sleep 0.05; done"


def wait_content(file, text):
    until(f"{text!r} in {file.name}", lambda: file.read_text() == text, LIMIT_S)


def test_watch_prints_keys(node):
    node.output("kv", "put", "w/a", "1")
    entry = json.loads(node.output("watch", "-type=key", "-key=w/a"))
    fields = ["Key", "CreateIndex", "ModifyIndex", "LockIndex", "Flags", "Value", "Session"]
    assert list(entry) == fields
    assert json.loads(node.output("watch", "-type=keyprefix", "-prefix=w/")) == [entry]


@pytest.mark.parametrize(
    "flags",
    ["-type=key -key=/slash/a", "-type=keyprefix -prefix=/slash/", "-type=keyprefix -prefix=/"],
)
def test_watch_ignores_a_leading_slash(node, flags):
    node.put("/v1/kv/slash/a", "x")
    assert '"Key": "slash/a"' in node.output("watch", *flags.split())


WATCH_OUTPUTS = {
    "-type=key -key=w/no": "null\n",
    "-type=services": '{\n    "consul": []\n}\n',
    "-type=service -service=web -tag=a -passingonly=true": "[]\n",
    "-type=event": "[]\n",
    "-type=checks -state=critical": "[]\n",
}


@pytest.mark.parametrize("flags", WATCH_OUTPUTS)
def test_watch_prints_the_current_result(node, flags):
    assert node.output("watch", *flags.split()) == WATCH_OUTPUTS[flags]


@pytest.mark.parametrize(
    ("flags", "message"),
    [
        ("", "Watch type must be specified"),
        ("-type=key", "Must specify a single key to watch"),
        ("-type=x", "Unsupported watch type: x"),
        ("-type=service -passingonly=x", "passingonly"),
        ("-type=checks -service=a -state=any", "Cannot specify service and state"),
    ],
)
def test_watch_rejects_invalid_flags(node, flags, message):
    assert message in node.output("watch", *flags.split(), status=1)


def test_watch_passes_64_bit_flags_to_the_handler(node):
    node.output("kv", "put", "-flags=18446744073709551615", "flags", "1")
    output = node.output("watch", "-type=key", "-key=flags", "grep ^{; exit 1", status=1)
    assert '"Flags":18446744073709551615' in output


def test_watch_follows_permissions_that_change_while_its_handler_runs(server, tmp_path):
    node = server(acl=True, config={"serving_threads": 1})
    for key in "w/a", "w/secret":
        node.put(f"/v1/kv/{key}", "x")
    policy = node.put("/v1/acl/policy", {"Name": "watch", "Rules": 'key "w/a" { policy = "read" }'})
    token = node.put("/v1/acl/token", {"Policies": [{"Name": "watch"}]})["SecretID"]
    runs, release = tmp_path / "runs", tmp_path / "release"
    handler = f"cat >> {runs}; until [ -e {release} ]; do sleep 0.05; done"
    flags = "-type=keyprefix", "-prefix=w/", f"-token={token}"
    with background_command(node, "watch", *flags, handler):
        until("the first run", runs.read_text, LIMIT_S)
        policy["Rules"] += ' key "w/secret" { policy = "read" }'
        node.put(f"/v1/acl/policy/{policy['ID']}", policy)
        assert node.get("/v1/kv/w/secret", token=token)
        time.sleep(2)  # the server shortens only a query that starts right after the change
        release.touch()
        until("a run before a wait of 60 s ends", lambda: "secret" in runs.read_text(), LIMIT_S)


def test_watch_runs_the_handler_for_each_change_until_it_fails(node, tmp_path):
    runs = tmp_path / "runs"
    handler = f'read -r l; echo "$CONSUL_INDEX $l" >> {runs}; case "$l" in *Mg==*) exit 3;; esac'
    options = {"env": {"SHELL": "/bin/sh"}, "stderr": subprocess.PIPE}
    with background_command(node, "watch", "-type=key", "-key=c", handler, **options) as watch:
        until("the first run", lambda: "null" in runs.read_text(), LIMIT_S)
        node.output("kv", "put", "c", "2")
        _, errors = watch.communicate(timeout=LIMIT_S)
    assert (watch.returncode, errors) == (1, b"Error executing handler: exit status 3\n")
    index, entry = runs.read_text().splitlines()[1].split(" ", 1)
    assert json.loads(entry)["ModifyIndex"] == int(index)


def test_watch_runs_a_handler_without_a_shell(node):
    watch = ("watch", "-shell=false", "-type=nodes")
    assert "a b\n" in node.output(*watch, "sh", "-c", 'echo "$0"; exit 1', "a b", status=1)
    assert "Error starting handler: no-such" in node.output(*watch, "no-such", status=1)


def test_watch_forwards_sigterm_to_the_handler(node, tmp_path):
    state = tmp_path / "state"
    with background_command(node, "watch", "-type=key", "-key=c", endless_handler(state)) as watch:
        wait_content(state, "started\n")
        watch.terminate()
        assert watch.wait(30) == 0
        wait_content(state, "terminated\n")


def test_lock_runs_the_handler_and_cleans_up(server):
    node = server()

    def lock(*args, **options):
        return node.output("lock", *args, **options)

    assert lock("/l/", "echo", "$CONSUL_LOCK_HELD;", "read x || echo none") == "true\nnone\n"
    assert lock("-pass-stdin", "-shell=false", "l", "cat", stdin=b"given") == "given"
    assert lock("l", "exit 3") == HANDLER_FAILED
    assert lock("-child-exit-code", "l", "exit 3", status=2) == HANDLER_FAILED
    output = lock("-child-exit-code", "-shell=false", "l", "no-such", status=2)
    assert "Error starting handler" in output
    assert "Cleanup succeeded" in lock("-verbose", "-n=3", "l", "true")
    assert node.output("kv", "export", "l/") == "[]\n"
    assert node.request("GET", "/v1/session/list").body == b"[]"


def test_lock_refuses_a_key_with_another_use(node):
    node.output("kv", "put", "used/.lock", "x")
    assert "Existing key does not match lock use" in node.output("lock", "used", "true", status=1)


@pytest.mark.parametrize(
    ("args", "message"),
    [
        ("l", "must be specified"),
        ("-n=0 l x", "limit must be positive"),
        ("-timeout=x l x", "Timeout"),
        ("-monitor-retry=-1 l x", "monitor-retry"),
        ("/ x", "must be specified"),
    ],
)
def test_lock_rejects_invalid_arguments(node, args, message):
    assert message in node.output("lock", *args.split(), status=1)


@pytest.mark.parametrize("limit", [1, 2])
def test_lock_limits_the_concurrent_holders(node, tmp_path, limit):
    events, prefix = tmp_path / "events", f"limited{limit}"
    args = ("lock", f"-n={limit}", prefix, f"echo 1 >> {events}; sleep 0.2; echo -1 >> {events}")
    with contextlib.ExitStack() as stack:
        commands = [stack.enter_context(background_command(node, *args)) for _ in range(5)]
        assert [command.wait(60) for command in commands] == [0] * 5
    holders = list(itertools.accumulate(map(int, events.read_text().split())))
    assert (holders[-1], max(holders)) == (0, limit)
    assert node.output("kv", "export", prefix) == "[]\n"


@pytest.mark.parametrize("cause", ["key-deleted", "session-destroyed", "sigterm"])
@pytest.mark.parametrize("limit", [1, 2])
def test_lock_terminates_the_handler(node, tmp_path, limit, cause):
    state, prefix = tmp_path / "state", f"{cause}{limit}"

    def sessions():
        return {session["ID"] for session in node.get("/v1/session/list")}

    others = sessions()
    with background_command(node, "lock", f"-n={limit}", prefix, endless_handler(state)) as lock:
        wait_content(state, "started\n")
        if cause == "key-deleted":
            node.output("kv", "delete", f"{prefix}/.lock")
        elif cause == "session-destroyed":
            (session,) = sessions() - others
            node.put(f"/v1/session/destroy/{session}")
        else:
            lock.terminate()
        assert lock.wait(30) == 0
        assert state.read_text() == "terminated\n"
    assert sessions() <= others, "the command did not destroy its session"


def test_session_renewal_stops_when_lock_is_killed(node):
    with background_command(node, "lock", "-shell=false", "killed", "sleep", "60") as lock:
        children = Path(f"/proc/{lock.pid}/task/{lock.pid}/children")
        until(
            "the renewer and the handler", lambda: len(children.read_text().split()) == 2, LIMIT_S
        )
        output = node.output("lock", "-timeout=300ms", "killed", "true", status=1)
        assert "timeout during lock" in output
        with open(os.pidfd_open(int(children.read_text().split()[0])), "rb", 0) as renewer:
            lock.kill()
            assert select.select([renewer], [], [], LIMIT_S)[0], "the renewer did not exit"
