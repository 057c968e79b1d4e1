"""Each ordinary stop of `rollcall run` drains, and the program then has its signal and its time."""

import contextlib
import fcntl
import json
import os
import pty
import shlex
import signal
import socket
import struct
import subprocess
import sys
import termios
import time
from pathlib import Path

import pytest

from tests.support.harness import TIMEOUT_S, freeze, until
from tests.support.ports import free_ports
from tests.system.cli.running import (
    PROGRAM,
    REPETITION_S,
    instances,
    is_alive,
    listed,
    maintenance_reasons,
    start,  # noqa: F401
    wait_listed,
)

# ruff: noqa: F811
pytestmark = pytest.mark.ci

LONG_DRAIN = "-drain=1h"
LIMITS_S = 7  # above the time limits for leftovers and for surviving a signal
FORWARD_S = 2  # above the time in which a server must react to a wrapper's signal
LAUNCHER_S = 3  # above the time after which su and runuser kill their child
STUBBORN_HELPER = "import signal as s, time; s.signal(s.SIGTERM, lambda *_: 0); time.sleep(600)"
# Programs that start their arguments, and that the command does not know as wrappers.
PLAIN = [sys.executable, "-c", "import subprocess, sys; subprocess.run(sys.argv[1:])"]
FORWARD = "import os, signal, subprocess, sys; child = subprocess.Popen(sys.argv[1:]); "
FORWARD += "signal.signal(signal.SIGTERM, lambda *_: (child.terminate(), {})); child.wait()"
FORWARDER = [sys.executable, "-c", FORWARD.format("None")]
EXITING_FORWARDER = [sys.executable, "-c", FORWARD.format("os._exit(0)")]

WRAPPERS = {
    "none": [],
    "sh": ["sh", "-c", '"$@"; true', "sh"],
    "bash": ["bash", "-c", '"$@"; true', "bash"],
    "busybox": ["busybox", "sh", "-c", '"$@"; true', "sh"],
    "loop": ["bash", "-c", 'while true; do "$@"; done', "bash"],
    "nested": ["sh", "-c", '''bash -c '"$@"; true' bash "$@"; true''', "sh"],
    "exit-trap": ["bash", "-c", 'trap true EXIT; "$@"; true', "bash"],
    "background": ["sh", "-c", '"$@" & wait', "sh"],
}

LAUNCHERS = {
    "setsid": ["setsid", "-w"],
    "su": ["su", "-s", "/bin/sh", "-c", '"$@"; true', "--", "root", "sh"],
    "runuser": ["runuser", "-u", "root", "--"],
    "script": ["sh", "-c", 'runuser -u root -- "$@"; true', "sh"],
}

# The signal for the command, its flags, the program's name, and the signal for the program.
STOPS = {
    "term": ("SIGTERM", [], "python", "SIGTERM"),
    "flag": ("SIGTERM", ["-stop-signal=quit"], "python", "SIGQUIT"),
    "flag-itself": ("SIGUSR2", ["-stop-signal=SIGUSR2"], "python", "SIGUSR2"),
    "interrupt": ("SIGINT", ["-stop-signal=TERM"], "python", "SIGTERM"),
    "php-fpm": ("SIGQUIT", [], "php-fpm8.2", "SIGQUIT"),
    "httpd": ("SIGWINCH", [], "httpd", "SIGWINCH"),
    "haproxy": ("SIGUSR1", [], "haproxy", "SIGUSR1"),
    "unknown-quit": ("SIGQUIT", [], "python", "SIGQUIT"),
    "unknown-winch": ("SIGWINCH", [], "python", "SIGWINCH"),
}
# A script survives a signal that may not be a stop, so a loop would start its program again.
CASES = [(w, s) for w in WRAPPERS for s in STOPS if not (w == "loop" and s.startswith("unknown"))]


@pytest.fixture(scope="module")
def shared(module_server):
    return module_server()


@pytest.fixture
def node(shared):
    yield shared
    for instance in shared.get("/v1/agent/services"):
        shared.put(f"/v1/agent/service/deregister/{instance}")


def npm(folder, script):
    """Return a wrapper that appends the program to the start script."""
    (folder / "package.json").write_text(json.dumps({"scripts": {"start": script}}))
    return ["npm", "--silent", "--no-update-notifier", f"--prefix={folder}", "start", "--"]


def wait_for_signals(run, *names):
    until(f"the signals {names}", lambda: run.signals() == list(names))


def finish(run):
    """Let a graceful program exit, and return the command's exit status."""
    assert run.process.poll() is None
    os.kill(run.program, signal.SIGALRM)
    return run.wait()


def synchronize(run):
    """Wait until the command has handled the signals with lower numbers that it has received."""
    count = run.signals().count("SIGRTMIN")
    run.send(signal.SIGRTMIN)
    until("SIGRTMIN", lambda: run.signals().count("SIGRTMIN") > count)


@pytest.mark.parametrize(("wrapper", "stop"), CASES)
def test_stop_drains_and_delivers_one_graceful_signal(node, start, wrapper, stop):
    request, flags, name, graceful = STOPS[stop]
    options = [f"stop={graceful}", f"name={name}"]
    run = start(node, "-drain=50ms", *flags, options=options, wrapper=WRAPPERS[wrapper])
    wait_listed(node)
    run.send(signal.Signals[request])
    wait_for_signals(run, graceful)
    assert not listed(node)
    run.wait_logged("draining for")
    finish(run)
    assert run.signals() == [graceful, "SIGALRM"]
    assert not instances(node)
    assert "SIGKILL" not in run.log() and "before the drain" not in run.log()


@pytest.mark.long
@pytest.mark.parametrize("script", ["env", "exec env"])
@pytest.mark.parametrize("stop", STOPS)
def test_stop_behind_npm(node, start, tmp_path, script, stop):
    request, flags, name, graceful = STOPS[stop]
    options = [f"stop={graceful}", f"name={name}"]
    run = start(node, "-drain=50ms", *flags, options=options, wrapper=npm(tmp_path, script))
    wait_listed(node)
    run.send(signal.Signals[request])
    wait_for_signals(run, graceful)
    assert not listed(node)
    finish(run)
    assert run.signals() == [graceful, "SIGALRM"]


@pytest.mark.parametrize("wrapper", ["sh", "bash", "exit-trap"])
def test_interrupt_stops_the_server_behind_a_script(node, start, wrapper):
    run = start(node, "-drain=0s", wrapper=WRAPPERS[wrapper])
    wait_listed(node)
    run.send(signal.SIGINT)
    assert run.wait() == 128 + signal.SIGTERM
    assert run.signals() == ["SIGTERM"]


@pytest.mark.ci
def test_command_waits_for_a_hundred_processes_of_a_script(node, start):
    worker = """perl -e '$SIG{TERM} = sub { exit }; print STDERR "ready\\n"; sleep 600'"""
    script = f'for i in $(seq 100); do {worker} & done; "$@"; true'
    run = start(node, "-drain=0s", wrapper=["sh", "-c", script, "sh"])
    wait_listed(node)
    until("the workers", lambda: run.log().count("ready\n") >= 100)
    run.signal()
    run.wait()
    assert run.log().count("(perl); sending SIGTERM and waiting") == 100
    assert "SIGKILL" not in run.log()


def test_interrupt_runs_its_own_trap(node, start):
    script = """trap 'kill $!; wait; exit 7' INT; trap 'exit 8' TERM; "$@" & wait"""
    run = start(node, "-drain=0s", wrapper=["bash", "-c", script, "bash"])
    wait_listed(node)
    run.send(signal.SIGINT)
    assert run.wait() == 7
    assert run.signals() == ["SIGTERM"]


@pytest.mark.long
@pytest.mark.parametrize("shell", ["sh", "bash"])
@pytest.mark.parametrize(
    ("script", "options"),
    [
        ("""trap 'kill $!' TERM; "$@" & wait""", []),
        ("""trap 'kill $!' TERM; "$@" & wait""", ["once", "open"]),
        ("""trap 'kill $!; wait' TERM; "$@" & wait""", ["open"]),
        ("""trap 'kill $!; wait' TERM; "$@" <&0 & wait""", []),
        ("""trap exit TERM; "$@" & wait""", ["open"]),
        ("""trap exit TERM; "$@"; true""", ["open"]),
    ],
)
def test_server_behind_a_trap_receives_one_signal(node, start, shell, script, options):
    wrapper = [shell, "-c", script, shell]
    run = start(node, "-drain=0s", options=["stop=SIGTERM", *options], wrapper=wrapper)
    wait_listed(node)
    run.signal()
    wait_for_signals(run, "SIGTERM")
    time.sleep(FORWARD_S)  # nothing must happen
    finish(run)
    assert run.signals() == ["SIGTERM", "SIGALRM"]


@pytest.mark.parametrize("shell", [["sh"], ["bash"], ["busybox", "sh"]])
@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
def test_trap_runs_after_its_foreground_server_has_stopped(node, start, shell, number):
    wrapper = [*shell, "-c", """trap 'exit 7' TERM INT; while true; do "$@"; done""", "sh"]
    run = start(node, "-drain=0s", options=["stop=SIGTERM"], wrapper=wrapper)
    wait_listed(node)
    run.send(number)
    wait_for_signals(run, "SIGTERM")
    assert finish(run) == 7


def test_further_signal_reaches_the_foreground_server(node, start):
    wrapper = ["sh", "-c", """trap 'exit 7' TERM; "$@"; true""", "sh"]
    run = start(node, "-drain=0s", options=["stop=SIGTERM"], wrapper=wrapper)
    wait_listed(node)
    run.signal()
    wait_for_signals(run, "SIGTERM")
    run.signal()
    wait_for_signals(run, "SIGTERM", "SIGTERM")
    assert finish(run) == 7


def test_trap_for_sigterm_does_not_hold_back_another_stop_signal(node, start):
    wrapper = ["sh", "-c", 'trap true TERM; "$@"; exit 7', "sh"]
    run = start(node, "-drain=0s", "-stop-signal=QUIT", options=["stop=SIGQUIT"], wrapper=wrapper)
    wait_listed(node)
    run.signal()
    wait_for_signals(run, "SIGQUIT")
    assert finish(run) == 7


def test_script_with_a_trap_passes_the_signal_on_itself(node, start):
    script = """trap 'kill -QUIT $!' TERM; "$@" & wait; wait; exit 7"""
    run = start(node, "-drain=0s", options=["stop=SIGQUIT"], wrapper=["sh", "-c", script, "sh"])
    wait_listed(node)
    run.signal()
    wait_for_signals(run, "SIGQUIT")
    assert finish(run) == 7
    assert run.signals() == ["SIGQUIT", "SIGALRM"]


@pytest.mark.long
@pytest.mark.parametrize("kind", ["pipeline", "npm", "launcher", "unknown-quit"])
def test_program_that_finishes_slowly_has_no_time_limit(node, start, tmp_path, kind):
    helper = tmp_path / "helper"
    wrapper, number = {
        "pipeline": (["sh", "-c", f'"$@" | (cat; touch {helper})', "sh"], signal.SIGTERM),
        "npm": (npm(tmp_path, "true; env"), signal.SIGTERM),
        "launcher": (PLAIN, signal.SIGTERM),
        "unknown-quit": ([], signal.SIGQUIT),
    }[kind]
    options = [f"stop={number.name}"]
    run = start(node, "-drain=0s", "-check-interval=1h", options=options, wrapper=wrapper)
    wait_listed(node)
    run.send(number)
    wait_for_signals(run, number.name)
    time.sleep(LIMITS_S)  # nothing must happen
    assert is_alive(run.program) and not listed(node) and not helper.exists()
    finish(run)
    assert run.signals() == [number.name, "SIGALRM"]


def assert_one_signal_and_no_time_limit(run):
    wait_for_signals(run, "SIGTERM")
    time.sleep(LIMITS_S)  # nothing must happen
    assert is_alive(run.program)
    finish(run)
    assert run.signals() == ["SIGTERM", "SIGALRM"]


@pytest.mark.long
@pytest.mark.parametrize(
    ("wrapper", "options"),
    [
        ([*PLAIN, *FORWARDER], ["open"]),
        ([*PLAIN, *EXITING_FORWARDER], []),
        ([*EXITING_FORWARDER, *FORWARDER], []),
        ([*WRAPPERS["bash"], *PLAIN], ["open"]),
        ([*PLAIN, *PLAIN, *WRAPPERS["sh"], *PLAIN], []),
    ],
)
def test_server_behind_several_launchers_has_its_signal_and_its_time(node, start, wrapper, options):
    run = start(node, "-drain=0s", options=["stop=SIGTERM", *options], wrapper=wrapper)
    wait_listed(node)
    run.signal()
    assert_one_signal_and_no_time_limit(run)


@pytest.mark.long
def test_helper_of_a_launcher_keeps_its_time_limit(node, start):
    script = f'{sys.executable} -c "{STUBBORN_HELPER}" & exec "$@"'
    run = start(node, "-drain=1s", wrapper=[*WRAPPERS["sh"], "sh", "-c", script, "sh", *PLAIN])
    wait_listed(node)
    run.signal()
    run.wait()
    assert run.signals() == ["SIGTERM"] and "SIGKILL after" in run.log()


@pytest.mark.long
@pytest.mark.parametrize(
    ("wrapper", "options"), [(WRAPPERS["bash"], []), (WRAPPERS["sh"], ["once"]), (PLAIN, [])]
)
def test_signal_for_all_processes_is_not_repeated(node, start, wrapper, options):
    run = start(node, LONG_DRAIN, options=["stop=SIGTERM", *options], wrapper=wrapper)
    wait_listed(node)
    group = os.getpgid(run.program)
    freeze(run.process)  # the other processes then react before the command
    run.send(signal.SIGTERM)
    os.killpg(group, signal.SIGTERM)
    until("the wrapper's exit", lambda: not is_alive(group))
    wait_for_signals(run, "SIGTERM")
    run.send(signal.SIGCONT)
    assert_one_signal_and_no_time_limit(run)


@pytest.mark.long
def test_server_that_began_its_shutdown_during_the_drain_gets_no_signal(node, start):
    run = start(node, "-drain=3s", options=["stop=SIGTERM"], wrapper=WRAPPERS["sh"])
    wait_listed(node)
    run.signal()
    run.wait_logged("draining for")
    os.kill(run.program, signal.SIGTERM)
    assert_one_signal_and_no_time_limit(run)


@pytest.mark.long
@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
def test_foreground_server_that_listens_after_the_request_is_stopped(node, start, number):
    wrapper = ["bash", "-c", """trap 'exit 7' TERM; while true; do "$@"; done""", "bash"]
    run = start(node, "-drain=0s", options=["late"], wrapper=wrapper)
    server = run.program
    run.wait_logged("registered web-")
    run.send(number)
    time.sleep(FORWARD_S)  # the command does not show that it has signalled the script
    os.kill(server, signal.SIGUSR1)
    assert run.wait() == 7
    assert run.signals() == ["SIGTERM"]


@pytest.mark.parametrize("wrapper", ["none", "sh", "background"])
@pytest.mark.parametrize("stop", ["term", "flag", "php-fpm"])
def test_further_signal_is_passed_on(node, start, wrapper, stop):
    request, flags, name, graceful = STOPS[stop]
    options = [f"stop={graceful}", f"name={name}"]
    run = start(node, "-drain=0s", *flags, options=options, wrapper=WRAPPERS[wrapper])
    wait_listed(node)
    run.send(signal.Signals[request])
    wait_for_signals(run, graceful)
    time.sleep(REPETITION_S)  # an earlier signal would be a copy
    run.send(signal.Signals[request])
    wait_for_signals(run, graceful, graceful)
    finish(run)
    assert run.signals() == [graceful, graceful, "SIGALRM"]


@pytest.mark.parametrize("options", [[], ["session"]])
@pytest.mark.parametrize("is_stopping", [False, True])
def test_sigkill_reaches_the_server_behind_a_script(node, start, options, is_stopping):
    run = start(node, "-drain=0s", options=["stop=SIGTERM", *options], wrapper=WRAPPERS["sh"])
    wait_listed(node)
    if is_stopping:
        run.signal()
        wait_for_signals(run, "SIGTERM")
    run.send(signal.SIGKILL)
    run.wait()
    until("the server's exit", lambda: not is_alive(run.program))


@pytest.mark.parametrize(
    ("script", "stop"),
    [('"$@"; true', "term"), ('"$@"; true', "php-fpm"), ('trap exit TERM; "$@"; true', "term")],
)
def test_server_with_its_own_session_is_no_daemon(node, start, script, stop):
    request, _, name, graceful = STOPS[stop]
    options = [f"stop={graceful}", f"name={name}", "session"]
    run = start(node, "-drain=0s", options=options, wrapper=["sh", "-c", script, "sh"])
    wait_listed(node)
    run.send(signal.Signals[request])
    wait_for_signals(run, graceful)
    finish(run)
    assert run.signals() == [graceful, "SIGALRM"] and "detached" not in run.log()


@pytest.mark.long
@pytest.mark.parametrize("launcher", LAUNCHERS)
@pytest.mark.parametrize("stop", ["term", "php-fpm"])
def test_server_behind_a_launcher_has_its_signal_and_its_time(node, start, launcher, stop):
    if launcher != "setsid" and os.geteuid() != 0:
        pytest.skip("su and runuser need root")
    request, _, name, graceful = STOPS[stop]
    options = [f"stop={graceful}", f"name={name}"]
    run = start(node, "-drain=0s", options=options, wrapper=LAUNCHERS[launcher])
    wait_listed(node)
    run.send(signal.Signals[request])
    wait_for_signals(run, graceful)
    time.sleep(LAUNCHER_S)  # nothing must happen
    finish(run)
    assert run.signals() == [graceful, "SIGALRM"] and "detached" not in run.log()


@pytest.mark.parametrize("shell", [["sh"], ["bash"], ["busybox", "sh"]])
@pytest.mark.parametrize("waiting", ["wait", "while true; do sleep 0.1; done"])
def test_trap_for_sigint_alone_runs(node, start, shell, waiting):
    script = f"""trap 'kill $!; wait; exit 7' INT; "$@" & {waiting}"""
    run = start(node, "-drain=0s", wrapper=[*shell, "-c", script, "sh"])
    wait_listed(node)
    run.send(signal.SIGINT)
    assert run.wait() == 7
    assert run.signals() == ["SIGTERM"]


@pytest.mark.long
def test_trap_for_sigint_alone_can_wait_for_its_server(node, start):
    wrapper = ["sh", "-c", """trap 'kill $!; wait; exit 7' INT; "$@" & wait""", "sh"]
    run = start(node, "-drain=0s", options=["stop=SIGTERM"], wrapper=wrapper)
    wait_listed(node)
    run.send(signal.SIGINT)
    wait_for_signals(run, "SIGTERM")
    time.sleep(LIMITS_S)  # nothing must happen
    assert finish(run) == 7


@pytest.mark.long
@pytest.mark.parametrize("waiting", ["wait", "sleep 600; true"])
def test_interrupt_stops_a_background_server_without_a_trap(node, start, waiting):
    run = start(node, "-drain=0s", wrapper=["bash", "-c", f'"$@" & {waiting}', "bash"])
    wait_listed(node)
    run.send(signal.SIGINT)
    run.wait()
    assert run.signals() == ["SIGTERM"]


@pytest.mark.long
def test_helper_of_a_stopped_server_keeps_its_time_limit(node, start):
    script = f'{sys.executable} -c "{STUBBORN_HELPER}" & exec "$@"'
    run = start(node, "-drain=1s", wrapper=["sh", "-c", script, "sh"])
    wait_listed(node)
    run.signal()
    assert run.wait() == 0
    assert "the program left 1 running process" in run.log()


@pytest.mark.long
def test_helper_of_a_program_without_the_port_keeps_its_time_limit(node, start, tmp_path):
    ready = tmp_path / "ready"
    helper = STUBBORN_HELPER.replace("time.sleep", f"open('{ready}', 'w'); time.sleep")
    program = f"import subprocess, sys; subprocess.run([sys.executable, '-c', {helper!r}])"
    run = start(node, "-drain=0s", wrapper=[sys.executable, "-c", program])
    until("the helper", ready.exists)
    run.signal()
    run.wait()
    assert "the program left 1 running process" in run.log()


@pytest.mark.parametrize("name", ["php-fpm82", "nginx-debug", "httpd-2.4"])
def test_variant_of_a_known_program_has_a_definite_stop(node, start, name):
    number = signal.SIGWINCH if name.startswith("httpd") else signal.SIGQUIT
    run = start(node, LONG_DRAIN, options=[f"name={name}"])
    wait_listed(node)
    run.send(number)
    run.wait_logged("draining for")
    run.signal()  # it skips the drain only as the second definite request
    assert run.wait() == 0


@pytest.mark.long
def test_program_with_a_similar_name_returns_to_lookups(node, start):
    run = start(node, "-drain=0s", options=["name=httpd-foo"])
    wait_listed(node)
    run.send(signal.SIGWINCH)
    run.wait_logged("still runs after SIGWINCH")
    wait_listed(node)


@pytest.mark.parametrize("drain", [LONG_DRAIN, "-drain=0s"])
def test_request_that_arrives_twice_counts_once(node, start, drain):
    run = start(node, drain, options=["stop=SIGTERM", "stop=SIGINT"])
    wait_listed(node)
    freeze(run.process)  # it then reads both signals without a pause
    run.send(signal.SIGTERM)
    run.send(signal.SIGINT)
    run.send(signal.SIGCONT)
    run.wait_logged("draining for")
    if drain == LONG_DRAIN:
        synchronize(run)
        assert run.signals() == ["SIGRTMIN"]
        run.signal()
    until("the stop signal", lambda: {"SIGTERM", "SIGINT"} & set(run.signals()))
    assert finish(run) == 0
    assert run.signals().count("SIGTERM") + run.signals().count("SIGINT") == 1


@pytest.mark.parametrize(
    ("name", "number", "flags", "wrapper"),
    [
        ("java", signal.SIGQUIT, [], "none"),
        ("java", signal.SIGQUIT, [], "sh"),
        ("gunicorn", signal.SIGWINCH, [], "none"),
        ("gunicorn: master", signal.SIGWINCH, [], "none"),
        ("haproxy_exporter", signal.SIGUSR1, [], "none"),
        ("nginx-debug", signal.SIGWINCH, [], "none"),
        ("nginx", signal.SIGWINCH, [], "none"),
        ("nginx", signal.SIGUSR1, [], "none"),
        ("python", signal.SIGQUIT, ["-stop-signal=TERM"], "none"),
        ("python", signal.SIGWINCH, ["-stop-signal=QUIT"], "none"),
    ],
)
def test_signal_that_is_no_stop_does_not_drain(node, start, name, number, flags, wrapper):
    run = start(node, LONG_DRAIN, *flags, options=[f"name={name}"], wrapper=WRAPPERS[wrapper])
    wait_listed(node)
    run.send(number)
    wait_for_signals(run, number.name)
    assert listed(node) and "draining" not in run.log()


@pytest.mark.long
@pytest.mark.parametrize("wrapper", ["none", "sh"])
@pytest.mark.parametrize("number", [signal.SIGQUIT, signal.SIGWINCH])
def test_program_that_survives_returns_to_lookups(node, start, number, wrapper):
    run = start(node, "-drain=0s", wrapper=WRAPPERS[wrapper])
    wait_listed(node)
    run.send(number)
    run.wait_logged(f"still runs after {number.name}")
    wait_listed(node)
    run.send(number)
    wait_for_signals(run, number.name, number.name)
    assert run.log().count("draining for") == 1
    run.signal()
    run.wait()
    assert run.log().count("draining for") == 2
    assert run.signals()[-1] == "SIGTERM" and not instances(node)


@pytest.mark.long
def test_program_that_survives_before_it_listens_is_listed_later(node, start):
    run = start(node, LONG_DRAIN, options=["late"])
    run.wait_logged("registered web-")
    assert run.program
    run.send(signal.SIGQUIT)
    run.wait_logged("still runs after SIGQUIT")
    run.send(signal.SIGUSR1)
    wait_listed(node)
    run.send(signal.SIGQUIT)
    run.wait_logged("draining for")


def test_sigterm_does_not_shorten_the_drain_of_a_possible_stop(node, start):
    run = start(node, LONG_DRAIN)
    wait_listed(node)
    run.send(signal.SIGQUIT)
    run.wait_logged("draining for")
    run.signal()
    synchronize(run)
    assert maintenance_reasons(node)
    run.signal()
    assert run.wait() == 0
    assert run.signals() == ["SIGRTMIN", "SIGTERM"]


@pytest.mark.parametrize("flags", [[], ["-stop-signal=WINCH"]])
@pytest.mark.parametrize("redirection", ["", "</dev/null"])
def test_window_resize_never_drains(node, tmp_path, flags, redirection):
    [port], events = free_ports(1), tmp_path / "events"
    primary, secondary = pty.openpty()
    command = ["setsid", "--ctty", "sh", "-c", f'exec "$@" {redirection}', "sh", node.binary]
    command += ["run", "-name=web", f"-port={port}", LONG_DRAIN, *flags]
    command += ["--", *PROGRAM, str(port), events, "name=httpd"]
    with subprocess.Popen(command, stdin=secondary, env=node.cli_env()) as process:
        try:
            wait_listed(node)
            fcntl.ioctl(primary, termios.TIOCSWINSZ, struct.pack("4H", 50, 100, 0, 0))
            until("the resize", lambda: "SIGWINCH" in events.read_text())
            process.send_signal(signal.SIGRTMIN)  # the command has then read its own copy
            until("SIGRTMIN", lambda: "SIGRTMIN" in events.read_text())
            process.send_signal(signal.SIGWINCH)  # as a wrapper passes it on
            until("the copy", lambda: events.read_text().count("SIGWINCH") == 2)
            assert listed(node)
        finally:
            process.kill()
            os.close(primary)
            os.close(secondary)


def test_background_job_that_reads_the_terminal_is_stopped(node):
    primary, secondary = pty.openpty()
    script = 'set -m; "$0" run -name=web -port=1 -- head -n1 & wait $!; echo $?; fg >/dev/null'
    command = ["setsid", "--ctty", "bash", "-c", script, node.binary]
    options = {"stdin": secondary, "stderr": secondary, "stdout": subprocess.PIPE}
    with subprocess.Popen(command, env=node.cli_env(), **options) as process:
        try:
            os.write(primary, b"typed\n")
            output = process.communicate(timeout=TIMEOUT_S)[0]
        finally:
            process.kill()
            os.close(primary)
            os.close(secondary)
    assert (output, process.returncode) == (b"%d\ntyped\n" % (128 + signal.SIGTTIN), 0)


def test_successor_of_an_upgrade_is_supervised(node, start):
    run = start(node, LONG_DRAIN, options=["upgrade"])
    wait_listed(node)
    run.send(signal.SIGUSR2)
    successor = int(until("the successor", lambda: run.signals()[1:])[0])
    os.kill(run.program, signal.SIGTERM)
    run.wait_logged(f"left its port to process {successor}")
    assert listed(node)
    run.signal()
    run.wait_logged("draining for")
    assert is_alive(successor)
    run.signal()
    assert run.wait() == 0
    assert not is_alive(successor) and not instances(node)


def test_process_without_the_port_is_no_successor(node, start, tmp_path):
    [other] = free_ports(1)
    script = f'{shlex.join(PROGRAM)} {other} {tmp_path}/helper & exec "$@"'
    run = start(node, wrapper=["sh", "-c", script, "sh"])
    wait_listed(node)
    until("the helper", lambda: socket.create_connection(("127.0.0.1", other))).close()
    os.kill(run.program, signal.SIGTERM)
    assert run.wait() == 0
    assert "the program left 1 running process" in run.log()


def test_full_standard_error_delays_no_stop(node, tmp_path):
    [port], events = free_ports(1), tmp_path / "events"
    reader, writer = os.pipe()
    os.write(writer, bytes(fcntl.fcntl(writer, fcntl.F_GETPIPE_SZ)))
    command = [node.binary, "run", "-name=web", f"-port={port}", "-drain=0s"]
    command += ["--", *PROGRAM, str(port), events]
    options = {"stdin": subprocess.DEVNULL, "stderr": writer, "env": node.cli_env()}
    with subprocess.Popen(command, **options) as process, contextlib.ExitStack() as cleanup:
        for step in (lambda: os.close(reader), lambda: os.close(writer), process.kill):
            cleanup.callback(step)
        wait_listed(node)
        process.terminate()
        assert process.wait(TIMEOUT_S) == 0
    assert not instances(node)


def test_script_without_an_interpreter_line_runs(node, tmp_path):
    script = tmp_path / "start"
    script.write_text('exit "$1"\n')
    script.chmod(0o755)
    for program in (script, "start"):
        env = {"PATH": f"{tmp_path}:{os.environ['PATH']}"}
        result = node.cli("run", "-name=web", "-port=1", "--", str(program), "7", env=env)
        assert result.returncode == 7
    script.write_bytes(Path(sys.executable).read_bytes()[:16] + bytes(200))
    assert node.cli("run", "-name=web", "-port=1", "--", str(script)).returncode == 126
