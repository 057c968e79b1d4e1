"""Debian's gRPC client for Python, which follows the registry through xDS.

The client selects an instance at random for each call. A sample that misses no instance would need
hundreds of calls. A lookup therefore reads the client's current assignment from its trace, and
stops as soon as each assigned instance has responded. An instance without a response is omitted
once it should have received EXPECTED_CALLS calls.
"""

import concurrent.futures
import json
import re
import socket
import subprocess
import time

from tests.interop.grpc.caller import DEADLINE_EXCEEDED, UNAVAILABLE, Caller
from tests.interop.grpc.clients import DEBIAN
from tests.system.chaos.soak.lifecycle.callers.common import (
    EXIT_WITH_THREAD,
    TIMEOUT_S,
    unique_name,
)

XDS_PORT = 8504
WEIGHT_TOTAL = 10**8
EXPECTED_CALLS = 20  # the probability of a miss is 2e-9
BATCH_MIN, BATCH_MAX = 4, 64
CALL_TIMEOUT_S = TIMEOUT_S - 0.5
TRACE = {"GRPC_VERBOSITY": "INFO", "GRPC_TRACE": "xds_client"}
ASSIGNMENT = re.compile(r"parsed ClusterLoadAssignment (\S+): (.*)")
LOCALITY = re.compile(r"lb_weight=(\d+), endpoints=\[(.*?)(?=lb_weight=|$)")
ADDRESS = re.compile(r"\d+\.\d+\.\d+\.\d+:\d+")


def weights_of(priority):
    """Return the weight of each address. The addresses of a locality divide its weight."""
    found = [(int(weight), ADDRESS.findall(rest)) for weight, rest in LOCALITY.findall(priority)]
    return {address: weight / len(members) for weight, members in found for address in members}


class Trace:
    """The assignments that the client has logged."""

    def __init__(self, path):
        self.file, self.incomplete_line = path.open(errors="replace"), ""
        self.priorities = {}  # service -> a list of {address: weight}

    def shares(self, service, reached):
        """Return the share of each assigned address, in the priorities that calls have reached."""
        *lines, self.incomplete_line = (self.incomplete_line + self.file.read()).split("\n")
        for found in filter(None, map(ASSIGNMENT.search, lines)):
            priorities = re.split(r"priority \d+:", found[2])
            self.priorities[found[1]] = list(map(weights_of, priorities))
        assert any(self.priorities.get(service, [])), f"{self.file.name} does not assign {service}"
        priorities = [weights for weights in self.priorities[service] if weights]
        used = [weights for weights in priorities if reached & weights.keys()]
        # A weight is a part of WEIGHT_TOTAL. A split's other groups are in the last priority.
        if f"{service}?split=1" in self.priorities and len(priorities) > 1:
            used = [*(used or priorities[:1]), priorities[-1]]
        return {
            address: min(weight / WEIGHT_TOTAL, 1)
            for weights in used or priorities[:1]  # the reached instances may just have left
            for address, weight in weights.items()
            if not address.endswith(":0")  # a placeholder
        }


def refuses_connections(address):
    host, port = address.rsplit(":", 1)
    with socket.socket() as probe:
        probe.settimeout(0.05)
        try:
            probe.connect((host, int(port)))
        except OSError as error:
            return isinstance(error, ConnectionRefusedError)
    return False


class GrpcClient:
    """The nodes need `ports.xds` = XDS_PORT. The client reads its token only at its start."""

    def __init__(self, site, nodes, services, secret):
        self.site, name = site, unique_name("grpc-client")
        servers = ",".join(f"{node.host}:{XDS_PORT}" for node in nodes)
        flags = [f"-server=ipv4:{servers}", f"-node-id={name}"]
        bootstrap = subprocess.check_output(
            [site.programs["current"], "xds", "bootstrap", *flags],
            env={"CONSUL_HTTP_TOKEN": secret},
        )
        log_path = site.directory / f"{name}.log"
        self.caller = Caller(DEBIAN, json.loads(bootstrap), log_path, TRACE, EXIT_WITH_THREAD)
        self.process, self.trace = self.caller.process, Trace(log_path)
        for service in services:
            self.caller.start(f"xds:///{service}")  # opens the channel

    def look_up(self, service):
        deadline = time.monotonic() + CALL_TIMEOUT_S
        try:
            return self._sample(service, deadline)
        except concurrent.futures.TimeoutError:
            return "the gRPC client does not respond"
        except (EOFError, BrokenPipeError):
            return f"the gRPC client has exited with status {self.process.poll()}"

    def close(self):
        self.caller.stop()
        self.trace.file.close()

    def _call(self, service, count, deadline):
        timeout_s = max(deadline - time.monotonic(), 0.001)
        calls = [self.caller.start(f"xds:///{service}", timeout_s=timeout_s) for _ in range(count)]
        self.site.count("gRPC calls", count)
        give_up = deadline + TIMEOUT_S - CALL_TIMEOUT_S
        return [call.result(max(give_up - time.monotonic(), 0)) for call in calls]

    def _sample(self, service, deadline):
        reached, dead, calls, size = set(), set(), 0, BATCH_MIN
        while True:
            results = self._call(service, size, deadline)
            calls += len(results)
            size = min(calls, BATCH_MAX)
            reached |= {result.backend for result in results} - {None}
            failures = [result for result in results if result.backend is None]
            timed_out = any(result.status == DEADLINE_EXCEEDED for result in failures)
            # An instance can exit during a call. Other statuses have no ordinary cause.
            unusual = [
                each for each in failures if each.status not in (UNAVAILABLE, DEADLINE_EXCEEDED)
            ]
            if not reached and any("no healthy instance" in each.text for each in failures):
                return set()
            if not unusual and not reached and calls == BATCH_MIN:
                # So few calls can all go to one frozen instance.
                deadline, size = time.monotonic() + CALL_TIMEOUT_S, BATCH_MAX
                continue
            if unusual or not reached:
                failure = (unusual or failures)[0]
                return f"gRPC status {failure.status}: {failure.text[:300]}"
            shares = self.trace.shares(service, reached)
            missing = {
                a for a in shares.keys() - reached - dead if calls * shares[a] < EXPECTED_CALLS
            }
            if timed_out or calls >= BATCH_MAX:
                dead |= set(filter(refuses_connections, missing))
                missing -= dead
            if not missing:
                return reached
            if timed_out or time.monotonic() >= deadline:
                # A frozen instance receives calls, but cannot name itself.
                self.site.count("gRPC lookups with calls that timed out")
                return reached | missing
