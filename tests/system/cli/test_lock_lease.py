"""`rollcall lock` stops its program before another holder starts, and survives a failed server."""

import contextlib
import http.client
import http.server
import os
import select
import signal
import subprocess
import threading

import pytest

from tests.support.clock_shim import Clocks
from tests.support.harness import until

# The shell exits on SIGTERM. Its descendants ignore SIGTERM, and one of them is an orphan.
STUBBORN = """
    work() { sh -c 'trap "" TERM; echo $$ >> "$PIDS"; exec sleep 300'; }
    (work &); work & wait
"""
PLAIN = 'echo $$ >> "$PIDS"; exec sleep 300'


class Gateway(http.server.ThreadingHTTPServer):
    """An address of a server. Set self.fault to "hang" or "leaderless" to make it fail."""

    def __init__(self, target):
        super().__init__(("127.0.0.1", 0), GatewayHandler)
        self.target, self.fault, self.renewals = target, None, 0
        self.unanswered = []
        self.closing = threading.Event()
        self.address = f"127.0.0.1:{self.server_port}"
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    def handle_error(self, request, client_address):
        """Clients abandon requests in these tests."""


class GatewayHandler(http.server.BaseHTTPRequestHandler):
    def forward(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        status, index, text = 500, "0", b"No cluster leader"
        if self.server.fault == "hang":
            self.server.unanswered.append(self.path)
            self.server.closing.wait()
            return
        if not self.server.fault:
            connection = http.client.HTTPConnection("127.0.0.1", self.server.target.http_port)
            with contextlib.closing(connection):
                connection.request(self.command, self.path, body, dict(self.headers))
                response = connection.getresponse()
                status, text = response.status, response.read()
                index = response.getheader("X-Consul-Index", "0")
            self.server.renewals += "/session/renew/" in self.path and status == 200
        self.send_response(status)
        self.send_header("X-Consul-Index", index)
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text)

    def do_GET(self):
        self.forward()

    def do_PUT(self):
        self.forward()

    def do_DELETE(self):
        self.forward()

    def log_message(self, *args):
        pass


class Holder:
    """One `rollcall lock` and the processes that its program lists in the file $PIDS."""

    def __init__(self, node, pids, program, flags, env):
        self.pids, self.pidfds = pids, []
        pids.touch()
        self.process = subprocess.Popen(
            [node.binary, "lock", *flags, "job", program],
            env={**node.cli_env(), "SHELL": "/bin/sh", "PIDS": str(pids), **env},
            start_new_session=True,
        )

    def started(self):
        return self.pids.read_text().split()

    def wait_started(self, count=1):
        until("the program to start", lambda: len(self.started()) == count, 120)
        self.pidfds = [os.pidfd_open(int(pid)) for pid in self.started()]
        return self

    def running(self):
        return len(self.pidfds) - len(select.select(self.pidfds, [], [], 0)[0])

    def close(self):
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()
        for pidfd in self.pidfds:
            os.close(pidfd)


@pytest.fixture
def gateway():
    with contextlib.ExitStack() as stack:

        def create(target):
            created = stack.enter_context(Gateway(target))
            stack.callback(created.shutdown)
            stack.callback(created.closing.set)
            return created

        yield create


@pytest.fixture
def lock(server, tmp_path):
    holders = []

    def start(node, program, *flags, via=(), env=None):
        if via:
            flags += ("-http-addr=" + ",".join(each.address for each in via),)
        holders.append(Holder(node, tmp_path / f"pids{len(holders)}", program, flags, env or {}))
        return holders[-1]

    yield start
    for holder in holders:
        holder.close()


def test_suspension_beyond_the_lease_kills_the_program(server, gateway, lock, tmp_path):
    node, clocks = server(), Clocks(tmp_path)
    address = gateway(node)
    holder = lock(node, STUBBORN, via=[address], env=clocks.env).wait_started(2)
    address.fault = "hang"
    clocks.shift(suspended_s=3600)
    until("the program to exit", lambda: not holder.running())


@pytest.mark.ci
def test_expired_holder_does_not_insist_on_a_release(server, gateway, lock, tmp_path):
    node, clocks = server(), Clocks(tmp_path)
    address = gateway(node)
    holder = lock(node, PLAIN, via=[address], env=clocks.env).wait_started()
    address.fault = "hang"
    clocks.shift(suspended_s=3600)
    assert holder.process.wait(60) == 1
    for request in ("release=", "/session/destroy/"):
        assert sum(request in path for path in address.unanswered) <= 1


def test_program_does_not_outlive_a_killed_command(server, lock):
    program = f"sh -c '{PLAIN}' & sh -c '{PLAIN}' & wait"
    holder = lock(server(), program).wait_started(2)
    holder.process.kill()
    until("the program to exit", lambda: not holder.running())


def test_shutdown_stops_descendants_but_not_daemons(server, lock):
    node = server(acl=True)
    holder = lock(node, f"setsid sh -c '{PLAIN}' & sh -c '{PLAIN}' & wait").wait_started(2)
    daemons = [int(pid) for pid in holder.started() if os.getsid(int(pid)) == int(pid)]
    holder.process.terminate()
    try:
        assert holder.process.wait(60) == 0
        assert holder.running() == len(daemons) == 1
    finally:
        os.kill(daemons[0], signal.SIGKILL)
    assert node.get("/v1/session/list") == []


@pytest.mark.parametrize("limit", [1, 2])
def test_leaderless_server_is_skipped(server, gateway, lock, limit):
    node = server()
    addresses = [gateway(node), gateway(node)]
    addresses[0].fault = "leaderless"
    holder = lock(node, PLAIN, f"-n={limit}", via=addresses).wait_started()
    assert not node.get("/v1/session/list")[0]["NodeChecks"]
    addresses[0].fault, addresses[1].fault = None, "leaderless"
    holder.process.terminate()
    assert holder.process.wait(60) == 0
    assert node.request("GET", "/v1/kv/job?recurse").status == 404


@pytest.mark.long
@pytest.mark.parametrize("limit", [1, 2])
def test_isolated_holder_stops_before_the_next_starts(server, gateway, lock, limit):
    """The worst case: the session is invalidated as soon as the holder's requests hang."""
    node = server()
    address = gateway(node)
    first = lock(node, STUBBORN, f"-n={limit}", via=[address]).wait_started(2)
    session = node.get("/v1/session/list")[0]["ID"]
    for _ in range(limit - 1):
        lock(node, PLAIN, f"-n={limit}").wait_started()
    second = lock(node, PLAIN, f"-n={limit}")
    until("a renewal", lambda: address.renewals)
    address.fault = "hang"
    node.put(f"/v1/session/destroy/{session}")
    second.wait_started()
    assert not first.running()


@pytest.mark.long
def test_lock_survives_servers_that_hang_or_have_no_leader(server, gateway, lock):
    node = server()
    addresses = [gateway(node) for _ in range(4)]
    holder = lock(node, PLAIN, via=addresses).wait_started()
    for address, fault in zip(addresses, ["hang", "leaderless", "hang"], strict=False):
        address.fault = fault
    until("renewals for longer than the lease", lambda: addresses[-1].renewals >= 4)
    assert holder.running()
