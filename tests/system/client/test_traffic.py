"""A C caller loses no request in rolling restarts, and few when an instance freezes.

caller.c sends 500 requests a second, without retries, to three processes of the example `hello`.
"""

import json
import signal
import subprocess
import time

import pytest

from tests.support.harness import TIMEOUT_S, freeze, until
from tests.support.ports import free_ports, free_subnet
from tests.system.client.helpers import wait_passing

pytestmark = pytest.mark.ci

# The pause doubles from 500 ms, so seven trials need longer than the test waits for the check.
TRIALS_MAX = 6


class Traffic:
    """Three instances and their caller. Each program prefers another of the `entries`."""

    def __init__(self, program, entries, token="", drain_ms=3000):
        self.program, self.entries, self.token, self.drain_ms = program, entries, token, drain_ms
        self.address, self.ports = free_subnet() + "100", free_ports(3)
        self.instances, self.starts = {}, 0
        for port in self.ports:
            self.start_instance(port)
        self.wait_listed(self.ports)
        self.began = time.monotonic()
        self.caller = self.start(
            "client-caller", *self.ports, stdin=subprocess.PIPE, stdout=subprocess.PIPE
        )
        self.wait_served(self.ports)

    def start(self, *command, **options):
        self.starts += 1
        first = self.starts % len(self.entries)
        addresses = [node.http_address for node in self.entries[first:] + self.entries[:first]]
        env = {"CONSUL_HTTP_ADDR": ",".join(addresses), "CONSUL_HTTP_TOKEN": self.token}
        return self.program(*command, env=env, **options)

    def start_instance(self, port):
        flags = ["--port", port, "--address", self.address, "--drain-ms", self.drain_ms]
        self.instances[port] = self.start("examples/hello", *flags)

    def wait_listed(self, ports):
        wait_passing(self.entries[0], "hello", {f"hello-{port}" for port in ports})

    def counts(self, command=""):
        self.caller.stdin.write(f"{command}\n".encode())
        self.caller.stdin.flush()
        return json.loads(self.caller.stdout.readline())

    def wait_served(self, ports, requests=50):
        """Wait until each of the instances has served that many further requests."""
        before = self.counts()

        def served():
            now = self.counts()
            return all(
                now[str(port)]["succeeded"] >= before[str(port)]["succeeded"] + requests
                for port in ports
            )

        until(f"requests to the ports {ports}", served)

    def restart(self, port):
        self.instances[port].terminate()
        assert self.instances[port].wait(TIMEOUT_S) == 0
        self.start_instance(port)
        self.wait_served([port])

    def finish(self):
        """Stop the caller. Return the counts of the instances that had a failure, by port."""
        counts = json.loads(self.caller.communicate(timeout=TIMEOUT_S)[0])
        print(f"counts after {time.monotonic() - self.began:.0f} s: {counts}")
        assert self.caller.returncode == 0
        assert counts.pop("failed_picks") == 0
        return {
            int(port): each
            for port, each in counts.items()
            if each["failed_early"] or each["failed_late"]
        }


def wait_token(node, token):
    until("the token", lambda: node.request("GET", "/v1/acl/token/self", token=token).status == 200)


@pytest.mark.parametrize("path", ["servers", "agent-with-acls"])
@pytest.mark.parametrize(
    ("restarts", "drain_ms"), [(3, 3000), pytest.param(100, 1000, marks=pytest.mark.long)]
)
def test_rolling_restarts_lose_no_request(cluster, client_agent, program, path, restarts, drain_ms):
    servers = cluster(own_addresses=True, acl=path != "servers")
    entries, token = list(servers), ""
    if path != "servers":
        config = {"acl": {"tokens": {"agent": servers[0].token}}}
        entries = [client_agent(servers, acl=True, config=config)]
        identity = {"ServiceIdentities": [{"ServiceName": "hello"}]}
        token = servers[0].put("/v1/acl/token", identity)["SecretID"]
        for node in servers + entries:
            wait_token(node, token)
    traffic = Traffic(program, entries, token, drain_ms)
    for number in range(restarts):
        traffic.restart(traffic.ports[number % 3])
    assert traffic.finish() == {}


def test_frozen_instance_loses_only_early_requests_and_trials(cluster, program):
    traffic = Traffic(program, list(cluster(own_addresses=True)))
    frozen, *others = traffic.ports
    freeze(traffic.instances[frozen])
    traffic.counts(f"frozen {frozen}")
    until("a failure", lambda: traffic.counts()[str(frozen)]["failed_early"])
    traffic.wait_listed(others)
    traffic.wait_served(others, 250)

    traffic.counts("frozen 0")
    traffic.instances[frozen].send_signal(signal.SIGCONT)
    traffic.wait_served(traffic.ports)
    failures = traffic.finish()
    assert list(failures) == [frozen]
    assert failures[frozen]["failed_late"] <= TRIALS_MAX
