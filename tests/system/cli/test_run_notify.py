"""What `rollcall run` passes between systemd and its program. A socket stands in for systemd."""

import os
import signal
import socket
import subprocess
import sys
import uuid

import pytest

from tests.support.harness import TIMEOUT_S

pytestmark = pytest.mark.ci

PRELUDE = """
import os, socket, sys
def notify(text, *fds):
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sender:
        sender.connect(os.environ["NOTIFY_SOCKET"].replace("@", "\\0"))
        socket.send_fds(sender, [text.encode()], fds)
"""
SET_OWN_PID = ["sh", "-c", 'exec env "$0=$$" "$@"']


@pytest.fixture(scope="module")
def node(module_server):
    return module_server()


@pytest.fixture(params=["path", "abstract"])
def systemd(request):
    name = f"{'/tmp/' if request.param == 'path' else chr(0)}notify-{uuid.uuid4()}"
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as receiver:
        receiver.bind(name)
        receiver.settimeout(TIMEOUT_S)
        yield receiver
    if request.param == "path":
        os.unlink(name)


@pytest.fixture
def run(node, systemd):
    """A function that starts a Python script, which can call notify(), under the command."""
    processes = []

    def create(script):
        address = os.fsdecode(systemd.getsockname()).replace("\0", "@")
        env = {**node.cli_env(), "NOTIFY_SOCKET": address}
        command = [node.binary, "run", "-name=web", "-port=1", "--"]
        command += [sys.executable, "-IS", "-c", PRELUDE + script]
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        processes.append(subprocess.Popen(command, env=env, text=True, **pipes))
        return processes[-1]

    yield create
    for process in processes:
        with process:
            process.kill()


def receive(systemd):
    text, fds, _, _ = socket.recv_fds(systemd, 65536, 253)
    return text.decode(), fds


def test_only_the_main_process_id_is_removed(systemd, run):
    messages = {
        "READY=1\nMAINPID=7": "READY=1\n",
        "MAINPID=7\nSTATUS=MAINPID=7\nMAINPIDFDID=8\nWATCHDOG=1": "STATUS=MAINPID=7\nWATCHDOG=1",
        "MAINPID=7": None,
        "": None,
        "STATUS=" + "x" * 20000: None,
        "RELOADING=1\nMONOTONIC_USEC=5": "RELOADING=1\nMONOTONIC_USEC=5",
        **{f"STATUS={i}": f"STATUS={i}" for i in range(100)},
    }
    script = f"for text in {list(messages)!r}: notify(text)\n"
    process = run(script + "print(os.getenv('NOTIFY_SOCKET'))")
    for expected in filter(None, messages.values()):
        assert receive(systemd) == (expected, [])
    assert process.wait(TIMEOUT_S) == 0
    assert not os.path.exists(process.stdout.read().strip())


def test_descriptors_are_relayed_and_closed(systemd, run):
    script = """
reader, writer = os.pipe()
notify("MAINPIDFD=1\\nREADY=1", writer)
notify("FDSTORE=1", *[writer] * 253)
notify("BARRIER=1", writer)
os.close(writer)
print(os.fdopen(reader).read())
"""
    process = run(script)
    assert receive(systemd) == ("READY=1", [])
    for expected, count in (("FDSTORE=1", 253), ("BARRIER=1", 1)):
        text, fds = receive(systemd)
        assert (text, len(fds)) == (expected, count)
        os.write(fds[-1], text[:1].encode())
        for fd in fds:
            os.close(fd)
    assert process.communicate(timeout=TIMEOUT_S)[0] == "FB\n"


def test_systemd_that_does_not_read_delays_no_exit(systemd, run):
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK) as sender:
        with pytest.raises(BlockingIOError):
            for _ in range(100000):
                sender.sendto(b"STATUS=busy", systemd.getsockname())
        assert run("notify('STOPPING=1')").wait(TIMEOUT_S) == 0


def test_another_user_can_notify_only_as_a_descendant(systemd, run):
    become_nobody = ["setpriv", "--reuid=65534"]
    if subprocess.run([*become_nobody, "true"], check=False).returncode != 0:
        pytest.skip("cannot change the user: it needs root")
    script = "os.setuid(65534); print(os.getenv('NOTIFY_SOCKET'), flush=True)\n"
    process = run(script + "input(); notify('READY=1'); input()")
    env = {"NOTIFY_SOCKET": process.stdout.readline().strip()}
    stranger = [*become_nobody, sys.executable, "-IS", "-c", PRELUDE + "notify('STOPPING=1')"]
    subprocess.run(stranger, env=env, check=True)
    print(file=process.stdin, flush=True)
    assert receive(systemd) == ("READY=1", [])
    process.communicate("\n", timeout=TIMEOUT_S)


@pytest.mark.parametrize(
    ("variable", "expected"), [("LISTEN_PID", "own - 1"), ("WATCHDOG_PID", "1 5 -")]
)
def test_variables_that_name_the_command_are_corrected(node, variable, expected):
    env = {**node.cli_env(), "LISTEN_PID": "1", "LISTEN_PIDFDID": "5", "WATCHDOG_PID": "1"}
    script = "[ $LISTEN_PID = $$ ] && LISTEN_PID=own; "
    script += "echo $LISTEN_PID ${LISTEN_PIDFDID--} ${WATCHDOG_PID--}"
    command = [*SET_OWN_PID, variable, node.binary, "run", "-name=web", "-port=1"]
    output = subprocess.check_output([*command, "--", "sh", "-c", script], env=env, text=True)
    assert output == expected + "\n"


@pytest.mark.parametrize(
    ("variable", "number", "status"),
    [
        ("SYSTEMD_EXEC_PID", signal.SIGSEGV, -signal.SIGSEGV),
        ("SYSTEMD_EXEC_PID", signal.SIGABRT, -signal.SIGABRT),
        ("SYSTEMD_EXEC_PID", signal.SIGKILL, -signal.SIGKILL),
        ("SYSTEMD_EXEC_PID", signal.SIGTERM, 143),
        ("OTHER", signal.SIGSEGV, 139),
    ],
)
def test_crash_is_repeated_only_for_systemd(node, tmp_path, variable, number, status):
    command = [*SET_OWN_PID, variable, node.binary, "run", "-name=web", "-port=1"]
    command += ["--", "sh", "-c", f"kill -{number:d} $$"]
    env = {**node.cli_env(), "SYSTEMD_EXEC_PID": "1"}
    assert subprocess.run(command, env=env, cwd=tmp_path, check=False).returncode == status
    assert not node.get("/v1/catalog/service/web")
