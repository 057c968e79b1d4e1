"""Runs build/light-agents, whose options light_agents.c describes."""

import os
import subprocess

from tests.support.harness import ROOT, TIMEOUT_S, until

PROGRAM = os.environ.get("LIGHT_AGENTS", ROOT / "build/light-agents")
FLAGS = {
    "count": "-n",
    "dials": "-d",
    "services": "-s",
    "key": "-k",
    "token": "-t",
    "prefix": "-p",
    "seed": "-i",
    "mode": "-m",
}


class LightAgents:
    """A context manager for one process of agents. The options are the keys of FLAGS."""

    def __init__(self, servers, **options):
        flags = [str(word) for name, value in options.items() for word in (FLAGS[name], value)]
        self.command = [PROGRAM, *flags, *(server.server_address for server in servers)]
        self.log_path = servers[0].directory / f"light-agents-{os.urandom(4).hex()}"
        self.process = None

    def __enter__(self):
        with self.log_path.open("wb") as log:
            self.process = subprocess.Popen(self.command, stdout=log, stderr=log)
        return self

    def __exit__(self, *_):
        self.process.kill()
        self.process.wait()
        print(f"--- output of light-agents\n{self.log_path.read_text()[-300:]}")

    def lines(self, prefix):
        assert self.process.poll() is None, "light-agents exited"
        return [line for line in self.log_path.read_text().splitlines() if line.startswith(prefix)]

    def wait(self, prefix, times=1, timeout_s=TIMEOUT_S):
        """Wait until `times` lines of the output start with prefix, and return the last one."""
        until(f"the output '{prefix}'", lambda: len(self.lines(prefix)) >= times, timeout_s)
        return self.lines(prefix)[-1]


def metric(server, name):
    """Return the value of rollcall_agent_listener_NAME."""
    text = server.request("GET", "/v1/agent/metrics?format=prometheus").text
    values = dict(line.rsplit(" ", 1) for line in text.splitlines() if not line.startswith("#"))
    return float(values[f"rollcall_agent_listener_{name}"])
