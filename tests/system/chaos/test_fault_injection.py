"""The tools of the chaos tests work: link cuts, the fault shim, torn writes and error detection."""

import contextlib
import functools
import os
import random
import socket
import struct
import subprocess
import sys
import time
from unittest import mock

import pytest

from tests.support.harness import until
from tests.system.chaos import faults, workload
from tests.system.chaos.deployment import (
    assert_all_running,
    clean_up,
    create_deployment,
    kill,
    repair,
    start,
)
from tests.system.chaos.history import History

pytestmark = [pytest.mark.long, pytest.mark.release]

# Sends a datagram for each input line "ADDRESS TEXT", and prints the datagrams that it receives.
UDP_PEER = """
import socket, sys, threading
s = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
s.bind((sys.argv[1], 9000))
def receive():
    while True:
        print(s.recv(100).decode(), flush=True)
threading.Thread(target=receive, daemon=True).start()
for line in sys.stdin:
    to, text = line.split()
    s.sendto(text.encode(), (to, 9000))
"""

# Syncs 1000 bytes, writes 200 more, and syncs them after it has read a line.
SYNC_TWICE = """
import ctypes, os, sys
libc = ctypes.CDLL(None)
fd = os.open(sys.argv[1], os.O_RDWR | os.O_CREAT)
def write(data, at):  # os.pwritev() would call pwritev2()
    part = (ctypes.c_void_p * 2)(ctypes.cast(data, ctypes.c_void_p), len(data))
    assert libc.pwritev(fd, part, 1, ctypes.c_long(at)) == len(data)
write(b"a" * 1000, 0)
os.fdatasync(fd)
write(b"b" * 100, 1000)
write(b"c" * 100, 1100)
print("before", flush=True)
sys.stdin.readline()
os.fdatasync(fd)
print("after", flush=True)
"""


@pytest.fixture
def python():
    """A function that starts a Python script. The process is killed after the test."""
    with contextlib.ExitStack() as processes:

        def run(script, *args, prefix=(), env=None):
            command = [*prefix, sys.executable, "-c", script, *args]
            pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
            process = processes.enter_context(subprocess.Popen(command, env=env, **pipes))
            processes.callback(process.kill)
            return process

        yield run


def send_line(process, line=""):
    print(line, file=process.stdin, flush=True)


# Links


@pytest.fixture
def deployment(deploy):
    return deploy(3)


@pytest.fixture
def peers(deployment, python):
    """For each server, a UDP_PEER in its namespace. The servers themselves do not run."""
    inside = deployment.network.inside
    created = {s: python(UDP_PEER, s.host, prefix=inside(s)) for s in deployment.servers}
    assert_only_links_deliver(created, all_links(created))
    return created


def all_links(servers):
    return set(faults.outbound(servers, servers))


def assert_only_links_deliver(peers, expected):
    """Send rounds of datagrams over all links, until one round arrives over the expected links."""
    links = {f"{a.name}>{b.name}": (a, b) for a, b in all_links(peers)}

    def round_arrives():
        mark, delivered = str(random.getrandbits(60)), set()
        for name, (sender, receiver) in links.items():
            send_line(peers[sender], f"{receiver.host} {mark}:{name}")
        time.sleep(0.05)  # lets the packets arrive before the end marker
        for server, peer in peers.items():
            send_line(peer, f"{server.host} end")  # to itself, so it always arrives
            while (line := peer.stdout.readline().strip()) != "end":
                received_mark, name = line.split(":")
                if received_mark == mark:
                    assert links[name] in expected, f"the cut link {name} delivers"
                    delivered.add(links[name])
        return delivered == expected

    until("a datagram over each intact link", round_arrives, 10)


def test_link_is_cut_in_one_direction_and_heals(deployment, peers):
    a, b, c = deployment.servers
    for cut in ({(a, b)}, {(b, a), (b, c)}, set()):
        deployment.network.heal()
        faults.drop_packets(deployment, cut)
        assert_only_links_deliver(peers, all_links(peers) - cut)


def test_one_server_is_isolated_and_then_all(deployment, peers):
    a, b, c = deployment.servers
    faults.drop_packets(deployment, faults.both_ways([c], [a, b]))
    assert_only_links_deliver(peers, {(a, b), (b, a)})
    faults.drop_packets(deployment, all_links(peers))
    assert_only_links_deliver(peers, set())


def test_clients_reach_isolated_servers(deployment, peers):
    faults.drop_packets(deployment, all_links(peers))
    with socket.socket(type=socket.SOCK_DGRAM) as client:
        for server, peer in peers.items():
            client.sendto(b"client", (server.host, 9000))
            assert peer.stdout.readline() == "client\n"


# The fault shim


@pytest.fixture
def control(tmp_path):
    path = tmp_path / "control"
    path.write_bytes(bytes(32))
    return path


def set_control(control, clock_s=0, stall=False, hold=False):
    with control.open("r+b") as file:
        file.write(struct.pack("=qQQ", clock_s * 10**9, stall, hold))


@pytest.fixture
def preloaded(python, shims, control):
    """Like `python`, with the fault shim."""
    env = {**os.environ, "LD_PRELOAD": str(shims["fault_shim"]), "CHAOS_CONTROL": str(control)}
    return functools.partial(python, env=env)


@pytest.mark.parametrize("offset_s", [3600, -3600, 0])
def test_shim_moves_only_the_wall_clock(preloaded, control, offset_s):
    set_control(control, clock_s=offset_s)
    wall, monotonic = time.time(), time.monotonic()
    output = preloaded("import time; print(time.time(), time.monotonic())").stdout.read()
    child_wall, child_monotonic = map(float, output.split())
    assert abs(child_wall - wall - offset_s) < 600
    assert abs(child_monotonic - monotonic) < 600


def test_stalled_sync_reports_unsynced_range_and_never_returns(preloaded, control, tmp_path):
    path, report = tmp_path / "1.log", control.with_suffix(".stalled")
    process = preloaded(SYNC_TWICE, path)
    assert process.stdout.readline() == "before\n"
    set_control(control, stall=True)
    send_line(process)
    until("the report of the shim", report.exists)
    assert report.read_text() == f"1000 1200 {path}\n"
    assert process.poll() is None
    process.kill()
    assert process.stdout.read() == ""


@pytest.mark.parametrize(
    ("name", "stall"), [("1.log", False), ("vote", True)], ids=["no-stall", "not-a-log-file"]
)
def test_other_syncs_return(preloaded, control, tmp_path, name, stall):
    set_control(control, stall=stall)
    assert preloaded(SYNC_TWICE, tmp_path / name).communicate("\n")[0] == "before\nafter\n"


def test_held_sync_returns_only_after_its_release(preloaded, control, tmp_path):
    process = preloaded(SYNC_TWICE, tmp_path / "vote")
    assert process.stdout.readline() == "before\n"
    set_control(control, hold=True)
    with pytest.raises(subprocess.TimeoutExpired):
        process.communicate("\n", timeout=0.3)
    set_control(control)
    assert process.communicate()[0] == "after\n"


# Torn writes


def test_damage_has_every_kind_and_stays_in_the_unsynced_range(tmp_path):
    path, kinds = tmp_path / "1.log", set()
    for seed in range(60):
        before = bytes([random.Random(seed).randrange(1, 256)]) * 5000
        path.write_bytes(before)
        kinds.add(faults.damage(path, 1000, 4000, random.Random(seed)))
        after = path.read_bytes()
        assert (after[:1000], after[4000:], len(after)) == (before[:1000], before[4000:], 5000)
    assert kinds == {"end lost", "sectors lost", "bits flipped"}


# Detection of errors


@pytest.mark.parametrize("status", [403, 404, 405, 500])
def test_error_from_transfer_leader_is_a_failure(monkeypatch, status):
    monkeypatch.setattr(faults, "request", mock.Mock(return_value=(status, b"", {})))
    monkeypatch.setattr(faults, "find_leader", mock.Mock())
    monkeypatch.setattr(faults, "sleep_between", mock.Mock())
    with pytest.raises(AssertionError, match="transfer-leader"):
        faults.transfer_leadership(mock.Mock(), random.Random(1))


@pytest.mark.parametrize(
    ("status", "body", "errors"),
    [
        (404, b"", 1),
        (400, b"", 1),
        (500, b"other", 1),
        (500, b"leadership lost", 0),
        (500, b"No cluster leader", 0),
    ],
)
def test_client_records_errors_that_no_fault_explains(status, body, errors):
    client = workload.Client("c", ["host"], History(), workload.Counter(), "", 1, 0.1)
    with mock.patch("http.client.HTTPConnection") as connection:
        response = mock.Mock(status=status, headers={}, read=mock.Mock(return_value=body))
        connection().getresponse.return_value = response
        client.ask("write", "k", "v", "PUT", "kv/k", b"v")
    assert len(client.errors) == errors


@pytest.fixture
def stub(server, shims, tmp_path):
    """A function that starts a deployment whose only server is a shell command."""

    def create(command):
        program, directory = tmp_path / "stub", tmp_path / "run"
        program.write_text(f"#!/bin/sh\n{command}\n")
        program.chmod(0o755)
        directory.mkdir()
        created = create_deployment(server, None, 1, directory, shims, binary=program)
        start(created.servers[0])
        return created

    return create


@pytest.mark.parametrize("check", [repair, assert_all_running])
def test_unexpected_exit_fails_with_the_log(stub, check):
    deployment = stub("echo last words; exit 1")
    deployment.servers[0].process.wait()
    with pytest.raises(AssertionError, match="(?s)exited with status 1:.*last words"):
        check(deployment)


def test_kill_is_not_an_unexpected_exit(stub):
    deployment = stub("exec sleep 600")
    kill(deployment.servers[0])
    repair(deployment)
    assert_all_running(deployment)


@pytest.mark.parametrize("keep_logs", [False, True], ids=["passed", "failed"])
def test_only_the_logs_of_a_failed_run_remain(tmp_path, keep_logs):
    (tmp_path / "run/node1/data").mkdir(parents=True)
    (tmp_path / "run/node1/log").touch()
    clean_up(tmp_path / "run", keep_logs)
    remaining = sorted(str(path.relative_to(tmp_path)) for path in tmp_path.rglob("*"))
    assert remaining == (["run", "run/node1", "run/node1/log"] if keep_logs else [])
