"""The fixture `start`, which runs run_program.py under `rollcall run`."""

import contextlib
import os
import signal
import subprocess
import sys
import time
from pathlib import Path

import pytest

from tests.support.harness import FAULT_REPORT, TIMEOUT_S, until
from tests.support.ports import free_ports

PROGRAM = [sys.executable, "-IS", str(Path(__file__).with_name("run_program.py"))]
REPETITION_S = 1  # a stop signal that follows another within this time is a copy
STAMP = "librollcall-registration"
WRITE_RULE = 'service "web" { policy = "write" }'


def instances(node, query=""):
    return node.get(f"/v1/health/service/web{query}")


def listed(node):
    return [entry["Service"] for entry in instances(node, "?passing")]


def wait_listed(node):
    return until("an instance in lookups", lambda: listed(node))[0]


def stamps(node, query=""):
    return [entry["Service"]["Meta"].get(STAMP) for entry in instances(node, query)]


def maintenance_reasons(node):
    checks = [check for entry in instances(node) for check in entry["Checks"]]
    return [check["Notes"] for check in checks if "maintenance" in check["CheckID"]]


def is_alive(pid):
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    except OSError:
        return False


class Run:
    """One command. wrapper and prefix are commands that start the program and the command."""

    def __init__(self, command, directory, env, port, options, wrapper):
        directory.mkdir()
        self.port = port
        self.is_stopping = False
        self.events_path, self.log_path = directory / "events", directory / "log"
        self.output_path = directory / "output"
        self.events_path.touch()
        program = [*wrapper, *PROGRAM, str(port), self.events_path, *options]
        with self.log_path.open("w") as log, self.output_path.open("w") as output:
            self.process = subprocess.Popen(
                [*command, "--", *program],
                env=env,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=log,
                start_new_session=True,
            )

    @property
    def program(self):
        return int(until("the program's start", self.events_path.read_text).split()[0])

    def signals(self):
        """Return the names of the signals that the program has received."""
        return self.events_path.read_text().split()[1:]

    def log(self):
        return self.log_path.read_text()

    def wait_logged(self, text):
        until(f"{text!r} in the log", lambda: text in self.log())

    def signal(self, number=signal.SIGTERM):
        """Send a signal. A second stop signal is delayed, so that it is a request of its own."""
        if number in (signal.SIGTERM, signal.SIGINT):
            if self.is_stopping or "draining for" in self.log():
                time.sleep(REPETITION_S)  # the command does not show the end of this time
            self.is_stopping = True
        self.send(number)

    def send(self, number):
        self.process.send_signal(number)

    def wait(self):
        return self.process.wait(TIMEOUT_S)

    def guard(self):
        pid = self.process.pid
        children = Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
        return int(children[0])

    def kill(self):
        program = self.program
        os.killpg(self.process.pid, signal.SIGKILL)
        self.wait()
        until("the program's exit", lambda: not is_alive(program))


@pytest.fixture
def start(binary, tmp_path):
    """A function that starts a Run of the service web against an agent, with further flags."""
    runs = []

    def create(node, *flags, port=None, options=(), wrapper=(), prefix=(), env=None, token=...):
        port = port or free_ports(1)[0]
        command = [*prefix, binary, "run", "-name=web", f"-port={port}", *flags]
        environment = {**node.cli_env(token), **(env or {})}
        runs.append(
            Run(command, tmp_path / f"run-{len(runs)}", environment, port, options, wrapper)
        )
        return runs[-1]

    yield create
    for run in runs:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(run.process.pid, signal.SIGKILL)
        run.process.wait()
        print(run.log())
        assert not FAULT_REPORT.search(run.log())
        assert run.output_path.read_text() == ""
