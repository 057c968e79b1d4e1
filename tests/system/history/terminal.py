"""Runs a command on a pseudo-terminal."""

import contextlib
import os
import pty
import subprocess
import termios

from tests.support.harness import TIMEOUT_S


def run_on_terminal(server, *args, zone, status=0):
    """Return what a command prints on a terminal with 80 columns. zone is the value of TZ."""
    controller, terminal = pty.openpty()
    termios.tcsetwinsize(terminal, (24, 80))
    env = {"PATH": os.environ["PATH"], "TZ": zone, "CONSUL_HTTP_ADDR": server.http_address}
    streams = {"stdin": subprocess.DEVNULL, "stdout": terminal, "stderr": terminal}
    output = b""
    with subprocess.Popen([server.binary, *args], env=env, **streams) as process:
        os.close(terminal)
        with contextlib.suppress(OSError):  # Linux returns EIO at the end of the output
            while chunk := os.read(controller, 65536):
                output += chunk
        os.close(controller)
    assert process.returncode == status, output
    return output.decode().replace("\r\n", "\n")


def on_terminal(node, args, answer, before_answer=lambda: None):
    """Run a command on a pseudo-terminal, and answer its prompt. Return its status and output."""
    ours, theirs = pty.openpty()
    streams = {"stdin": theirs, "stdout": theirs, "stderr": theirs}
    process = subprocess.Popen([node.binary, *args], env=node.cli_env(), **streams)
    os.close(theirs)
    output = b""
    try:
        while chunk := os.read(ours, 4096):
            output += chunk
            if output.endswith(b"Type yes to continue: "):
                before_answer()
                os.write(ours, answer)
    except OSError:  # Linux reports the end of the output as EIO
        pass
    finally:
        os.close(ours)
    return process.wait(TIMEOUT_S), output.decode()
