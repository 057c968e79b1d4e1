"""The cluster of a chaos test, and functions that control and observe its servers."""

import http.client
import itertools
import json
import os
import shutil
import signal
import struct
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path

from tests.support.harness import Cluster, Server, client_options, until
from tests.support.network import Network
from tests.support.ports import free_subnet
from tests.support.shims import compile_shim

# Each server has its own address, so all use the default ports.
HTTP_PORT = 8500
CONFIG = {
    "raft_snapshot_threshold": 1000,
    "session_ttl_min": "1s",
    "ports": {"http": HTTP_PORT, "dns": 8600, "server": 8300},
}
# A slow restart must not remove an agent's node, which would look like a deregistration.
AGENT_CONFIG = {"ports": CONFIG["ports"], "leave_on_terminate": False}
CONNECTION_ERRORS = (OSError, http.client.HTTPException)
TRANSIENT_ERRORS = (
    b"No cluster leader",
    b"leadership lost",
    b"raft is already shutdown",
    # Only client agents return these.
    b"No known Consul servers",
    b"The connection to the server was lost",
    b"The agent is shutting down",
)
SHUTDOWN_LIMIT_S = 30


@dataclass
class Deployment:
    servers: Cluster
    network: Network | None  # None: the servers have loopback addresses, and no link can be cut
    directory: Path
    shims: dict
    agents: list = field(default_factory=list)  # the client agents
    small_disk: Server | None = None  # the server whose disk can be filled
    may_exit: set = field(default_factory=set)  # the servers whose disk is full, or just was

    @property
    def hosts(self):
        return [server.host for server in self.servers]

    @property
    def nodes(self):
        return [*self.servers, *self.agents]

    def others(self, *excluded):
        return [server for server in self.servers if server not in excluded]


def compile_shims(directory):
    return {name: compile_shim(name, directory) for name in ("fault_shim", "io_error_shim")}


def create_deployment(
    create_server, network, size, directory, shims, config=None, agents=0, **options
):
    """Create servers and client agents that preload fault_shim.c. They are not started yet."""
    options |= {"start": False, "directory": directory}
    subnet, numbers = None if network else free_subnet(), itertools.count(1)

    def create(**role):
        if network:
            return network.server(**options, **role)
        return create_server(host=f"{subnet}{next(numbers)}", **options, **role)

    servers = Cluster(create(config=CONFIG | (config or {})) for _ in range(size))
    client_agents = [create(**client_options(servers, AGENT_CONFIG)) for _ in range(agents)]
    deployment = Deployment(servers, network, directory, shims, client_agents)
    for server in deployment.nodes:
        control = control_file(server)
        control.write_bytes(bytes(32))
        server.env = {"LD_PRELOAD": str(shims["fault_shim"]), "CHAOS_CONTROL": str(control)}
    return deployment


def clean_up(directory, keep_logs):
    """Remove the directory of a run, or with keep_logs only the servers' data directories."""
    for path in list(directory.glob("*/data")) if keep_logs else [directory]:
        shutil.rmtree(path, ignore_errors=True)
    if keep_logs:
        print(f"The logs are in {directory}")


# The fault shim


def control_file(server):
    return server.directory / "control"


def set_shim(server, clock_s=0, stall=False, hold=False):
    """Replace the settings of fault_shim.c, which describes them. They apply at once."""
    with control_file(server).open("r+b") as control:
        control.write(struct.pack("=qQQ", int(clock_s * 1e9), stall, hold))


def held_syncs(server):
    """Return the number of syncs that set_shim(hold=True) has blocked."""
    return struct.unpack("=24xQ", control_file(server).read_bytes())[0]


# Processes


def start(server):
    """Start a server without waiting. Its log gets the time on the clock of the history."""
    with server.log_path.open("a") as log:
        log.write(f"---- start {time.monotonic():.3f} {server.env.get('ROLLCALL_FAULT', '')}\n")
    server.start(wait=False)


def expect_exit(server, *statuses):
    status = server.wait_exit()
    assert status in statuses, f"{server.name} exited with status {status}:\n{server.log()[-3000:]}"


def kill(server):
    """Kill a server. Unlike Server.kill(), fail if it had already exited."""
    server.signal(signal.SIGKILL)
    expect_exit(server, -signal.SIGKILL)


def stop(server):
    started = time.monotonic()
    server.stop()
    assert time.monotonic() - started <= SHUTDOWN_LIMIT_S, f"{server.name} shut down too slowly"


def repair(deployment):
    """Restore all links, clocks and disks, and run every node. An unexpected exit fails."""
    if deployment.network:
        deployment.network.heal()
    for server in deployment.nodes:
        set_shim(server)
        if server.running:
            server.signal(signal.SIGCONT)
            continue
        if server.process:
            expect_exit(server, *([os.EX_SOFTWARE] if server in deployment.may_exit else []))
        deployment.may_exit.discard(server)
        start(server)


def assert_all_running(deployment):
    """Call this when the cluster has recovered from a fault. No exit is expected afterwards."""
    deployment.may_exit.clear()
    for server in deployment.nodes:
        if not server.running:
            expect_exit(server)


# Requests


def request(host, method, path, body=None, timeout_s=5.0):
    """Send a request on a new connection, because faults break the existing ones.

    host is a server or a load balancer. Return the status, the body and the headers.
    """
    connection = http.client.HTTPConnection(host, HTTP_PORT, timeout=timeout_s)
    try:
        connection.request(method, path, body)
        response = connection.getresponse()
        return response.status, response.read(), response.headers
    finally:
        connection.close()


def is_transient(status, body):
    """Return whether a correct cluster may return this error during a fault."""
    return status in (503, 507) or status == 500 and any(text in body for text in TRANSIENT_ERRORS)


def accepts_writes(server, timeout_s=2.0):
    try:
        response = request(server.host, "PUT", f"/v1/kv/probe/{server.name}", b"1", timeout_s)
    except CONNECTION_ERRORS:
        return False
    return response[:2] == (200, b"true")


def reported_leader(server):
    """Return the address of the leader according to one server, or ""."""
    try:
        status, body, _ = request(server.host, "GET", "/v1/status/leader", timeout_s=1.0)
    except CONNECTION_ERRORS:
        return ""
    return json.loads(body) if status == 200 else ""


def find_leader(servers, timeout_s=10):
    """Wait until a majority of the servers report the same running leader, and return it."""

    def elected():
        running = [server for server in servers if server.running]
        reports = [reported_leader(server) for server in running]
        return next((s for s in running if reports.count(s.server_address) > len(servers) / 2), 0)

    return until("a majority to report the same leader", elected, timeout_s)


def wait_writable(servers, timeout_s):
    """Wait until every server has accepted a write. Return the seconds and name of the slowest.

    The requests are concurrent, so that a server that hangs does not delay the others.
    """
    started = time.monotonic()

    def wait(server):
        def accepted():
            assert server.running, f"{server.name} exited:\n{server.log()[-3000:]}"
            return accepts_writes(server)

        until(f"{server.name} to accept a write", accepted, timeout_s)
        return time.monotonic() - started, server.name

    with ThreadPoolExecutor(len(servers)) as pool:
        seconds, name = max(pool.map(wait, servers))
    assert seconds <= timeout_s, f"{name} accepted a write only after {seconds:.1f} s"
    return seconds, name


def wait_identical(servers, path, timeout_s):
    """Wait until all servers return the same body and index for a path."""
    states = {}

    def identical():
        for server in servers:
            status, body, headers = request(server.host, "GET", path, timeout_s=10.0)
            states[server.name] = status, headers["X-Consul-Index"], body
        return len(set(states.values())) == 1 and status in (200, 404)

    try:
        until(f"identical responses to {path}", identical, timeout_s)
    except AssertionError as error:
        for name, (status, index, body) in states.items():
            error.add_note(f"{name}: status {status}, index {index}, {len(body)} bytes")
        raise
