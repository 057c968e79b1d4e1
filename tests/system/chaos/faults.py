"""The faults of test_random_faults.py.

A fault is a function of a Deployment and a random generator. It applies the fault, waits, and
returns a description. The caller then repairs the deployment and checks that it recovers.
"""

import contextlib
import itertools
import json
import os
import random
import signal
import struct
import subprocess
import time

from tests.support.harness import until
from tests.system.chaos.deployment import (
    CONNECTION_ERRORS,
    control_file,
    expect_exit,
    find_leader,
    is_transient,
    kill,
    reported_leader,
    request,
    set_shim,
    start,
    stop,
    wait_writable,
)
from tests.system.chaos.workload import HOLDER_TTL_S

SECTOR_SIZE = 512
BULK_WRITES, BULK_VALUE_SIZE = 96, 192 * 1024  # 18 MiB, more than a server retains of its log


class Unavailable(Exception):
    """This machine lacks a feature that the fault needs. Never raised for a server's error."""


def names(servers):
    return "+".join(server.name for server in servers)


def quorum(deployment):
    return len(deployment.servers) // 2 + 1


# Selectors of the servers that a fault affects


def one(deployment, generator):
    return generator.sample(deployment.servers, 1)


def two(deployment, generator):
    return generator.sample(deployment.servers, 2)


def leader(deployment, _):
    return [find_leader(deployment.servers)]


def majority(deployment, generator):
    return generator.sample(deployment.servers, quorum(deployment))


def minority_with_leader(deployment, generator):
    current = find_leader(deployment.servers)
    followers = len(deployment.servers) - quorum(deployment) - 1
    return [current, *generator.sample(deployment.others(current), followers)]


def some(deployment, generator):
    return generator.sample(deployment.servers, generator.randint(1, len(deployment.servers)))


def everyone(deployment, _):
    return list(deployment.servers)


def some_agents(deployment, generator):
    return generator.sample(deployment.agents, generator.randint(1, len(deployment.agents)))


def on(selector, fault, **options):
    """Return a fault that calls fault(deployment, generator, targets) for the selected servers."""

    def apply(deployment, generator):
        targets = selector(deployment, generator)
        details = fault(deployment, generator, targets, **options)
        return f"{names(targets)} {details}"

    return apply


def sleep_between(generator, shortest_s, longest_s):
    seconds = generator.uniform(shortest_s, longest_s)
    time.sleep(seconds)  # the caller needs a random duration
    return f"for {seconds:.1f} s"


# Processes


def crash(_, generator, targets, longest_s=3.0):
    for server in targets:
        kill(server)
    duration = sleep_between(generator, 0, longest_s)
    for server in generator.sample(targets, len(targets)):
        start(server)
        sleep_between(generator, 0, 0.3)
    return duration


def pause(_, generator, targets):
    for server in targets:
        server.signal(signal.SIGSTOP)
    return sleep_between(generator, 0.2, 5.0)


def rolling_restart(deployment, generator):
    order = generator.sample(deployment.servers, len(deployment.servers))
    for server in order:
        stop(server)
        start(server)
        wait_writable(deployment.servers, 20)
    return names(order)


def transfer_leadership(deployment, generator):
    """Request three transfers. At least one must succeed."""
    transfers = 0
    for _ in range(3):
        host = find_leader(deployment.servers).host
        try:
            status, body, _ = request(host, "POST", "/v1/operator/raft/transfer-leader")
        except CONNECTION_ERRORS:
            continue
        # 500 means that the transfer timed out or coincided with an election.
        assert status in (200, 500), f"transfer-leader returned {status}: {body[:200]}"
        transfers += status == 200 and json.loads(body).get("Success") is True
        sleep_between(generator, 0.2, 1.0)
    assert transfers, "transfer-leader failed three times"
    return f"{transfers} times"


# Links


def outbound(senders, receivers):
    return [(a, b) for a, b in itertools.product(senders, receivers) if a is not b]


def inbound(receivers, senders):
    return outbound(senders, receivers)


def both_ways(left, right):
    return outbound(left, right) + inbound(left, right)


def drop_packets(deployment, links):
    if not deployment.network:
        raise Unavailable("cannot create a network namespace")
    for sender, receiver in links:
        deployment.network.drop(sender, receiver)


def partition(deployment, generator, targets, direction=both_ways):
    drop_packets(deployment, direction(targets, deployment.others(*targets)))
    return sleep_between(generator, 0.5, 5.0)


def cut_links_among(deployment, generator, targets):
    """Cut the targets off from each other. All other servers still reach them."""
    drop_packets(deployment, outbound(targets, targets))
    return sleep_between(generator, 0.5, 5.0)


def flapping_links(deployment, generator):
    """Interrupt links briefly. Lost messages must be sent again, and no connection may hang."""
    deadline, interruptions = time.monotonic() + generator.uniform(1.0, 4.0), 0
    while time.monotonic() < deadline:
        a, b = two(deployment, generator)
        choices = [both_ways([a], [b]), outbound([a], [b]), outbound([a], deployment.servers)]
        drop_packets(deployment, generator.choice(choices))
        sleep_between(generator, 0.02, 0.3)
        deployment.network.heal()
        sleep_between(generator, 0.02, 0.3)
        interruptions += 1
    return f"{interruptions} interruptions"


# Disks


def io_error(deployment, generator, targets, errno):
    """Restart a server with a system call that soon fails. The server must exit."""
    [server] = targets
    function = generator.choice(["pwritev", "fdatasync"])
    kill(server)
    normal_env = server.env
    server.env = normal_env | {
        "LD_PRELOAD": f"{normal_env['LD_PRELOAD']} {deployment.shims['io_error_shim']}",
        "ROLLCALL_FAULT": f"{function}:{errno}:{generator.randrange(40, 200)}",
    }
    start(server)
    server.env = normal_env
    until(f"{server.name} to exit after {errno} from {function}", lambda: not server.running)
    expect_exit(server, os.EX_SOFTWARE)
    return f"in {function}"


def fill_disk(path):
    """Write a file that uses all free space, and return its size."""
    with path.open("wb", buffering=0) as file:
        for size in (1 << 20, 4096):
            with contextlib.suppress(OSError):
                while True:
                    file.write(b"\xff" * size)
    return path.stat().st_size


def disk_full(deployment, generator):
    """Fill a server's file system. The server may exit with EX_SOFTWARE, or continue."""
    server = deployment.small_disk
    if not server:
        raise Unavailable("cannot create a mount namespace")
    deployment.may_exit.add(server)
    ballast = server.data_dir / "ballast"
    size = fill_disk(ballast)
    with contextlib.suppress(subprocess.TimeoutExpired):
        server.process.wait(generator.uniform(2.0, 5.0))
    ballast.unlink()
    return f"{server.name} {'continued' if server.running else 'exited'}, {size >> 20} MiB filled"


def damage(path, low, high, generator):
    """Corrupt a range of a file as a power failure can before a sync. Return the kind of damage."""
    with open(path, "r+b") as file:
        file.seek(low)
        data = bytearray(file.read(high - low).rstrip(b"\0"))
        if not data:
            return "nothing lost"
        kind = generator.choice(["end lost", "sectors lost", "bits flipped"])
        if kind == "end lost":
            offset = generator.randrange(len(data))
            data[offset:] = bytes(len(data) - offset)
        elif kind == "sectors lost":
            first = SECTOR_SIZE - low % SECTOR_SIZE
            for a, b in itertools.pairwise([0, *range(first, len(data), SECTOR_SIZE), len(data)]):
                if a < b and generator.random() < 0.5:
                    data[a:b] = bytes(b - a)
        else:
            for _ in range(generator.randrange(1, 9)):
                data[generator.randrange(len(data))] ^= 1 << generator.randrange(8)
        file.seek(low)
        file.write(data)
    return kind


def torn_write(_, generator, targets):
    """Kill a server during a sync of its log, and corrupt the bytes that were not synced."""
    [server] = targets
    report = control_file(server).with_suffix(".stalled")
    report.unlink(missing_ok=True)
    set_shim(server, stall=True)
    until(f"{server.name} to sync its log", report.exists, 5)
    kill(server)
    low, high, path = report.read_text().strip().split(maxsplit=2)
    return f"with {damage(path, int(low), int(high), generator)} in {low}..{high}"


def leader_disk_stalls(deployment, _):
    """Block the leader's syncs permanently. It must step down without help."""
    stalled = find_leader(deployment.servers)
    set_shim(stalled, stall=True)

    def replaced():
        reports = map(reported_leader, deployment.others(stalled))
        return all(report not in ("", stalled.server_address) for report in reports)

    until(f"another server to replace {stalled.name} as leader", replaced, 10)
    kill(stalled)
    return stalled.name


def slow_syncs(_, generator, targets):
    """Block every sync for longer than a session's lease, which is twice its TTL."""
    for server in targets:
        set_shim(server, hold=True)
    return sleep_between(generator, 2 * HOLDER_TTL_S + 2.0, 2 * HOLDER_TTL_S + 5.0)


def fall_behind(deployment, generator, targets):
    """Keep a server down until the others have truncated their logs, so it needs a snapshot."""
    [server] = targets
    kill(server)
    accepted = 0
    for number in range(BULK_WRITES):
        host = generator.choice(deployment.others(server)).host
        value = struct.pack("=I", number) * (BULK_VALUE_SIZE // 4)
        try:
            status, body, _ = request(host, "PUT", f"/v1/kv/bulk/{number % 8}", value)
        except CONNECTION_ERRORS:
            continue
        assert status == 200 or is_transient(status, body), f"PUT returned {status}: {body[:200]}"
        accepted += status == 200
    assert accepted, f"no write was accepted while {server.name} was down"
    return f"missed {accepted} values of {BULK_VALUE_SIZE >> 10} KiB"


# Client agents


def restart_agents(_, generator, targets):
    """Stop agents cleanly. Unlike after a crash, they start with their old cache."""
    for agent in targets:
        stop(agent)
    return sleep_between(generator, 0, 3.0)


def cut_off_agents(deployment, generator, targets, reachable=0):
    """Cut agents off from all but some servers. An agent notices a silent link after 3 s."""
    servers = generator.sample(deployment.servers, len(deployment.servers) - reachable)
    drop_packets(deployment, both_ways(targets, servers))
    return f"from {names(servers)} {sleep_between(generator, 2.0, 6.0)}"


def agents_meet_lagging_server(deployment, generator):
    """Restart the agents while they reach only a server whose state is older than their caches."""
    [lagging] = one(deployment, generator)
    others = deployment.others(lagging)
    drop_packets(deployment, both_ways([lagging], others))
    sleep_between(generator, 0.2, 2.0)
    for agent in deployment.agents:
        stop(agent)
    drop_packets(deployment, both_ways(deployment.agents, others))
    for agent in deployment.agents:
        start(agent)
    return f"{lagging.name} {sleep_between(generator, 1.0, 4.0)}"


# Clocks


def clock_jump(_, generator, targets):
    for server in targets:
        set_shim(server, clock_s=generator.choice([-3600, 3600]))
        sleep_between(generator, 0, 0.5)
    return sleep_between(generator, 1.0, 3.0)


FAULTS = {
    "kill-one": on(one, crash),
    "kill-leader": on(leader, crash),
    "kill-majority": on(majority, crash),
    "kill-all": on(everyone, crash, longest_s=1.0),
    "pause-one": on(one, pause),
    "pause-leader": on(leader, pause),
    "pause-majority": on(majority, pause),
    "rolling-restart": rolling_restart,
    "transfer-leader": transfer_leadership,
    "isolate-one": on(one, partition),
    "isolate-leader": on(leader, partition),
    "isolate-minority": on(minority_with_leader, partition),
    "cut-all-links": on(everyone, cut_links_among),
    "cut-one-link": on(two, cut_links_among),
    "drop-from-one": on(one, partition, direction=outbound),
    "drop-from-leader": on(leader, partition, direction=outbound),
    "drop-to-leader": on(leader, partition, direction=inbound),
    "flapping-links": flapping_links,
    "disk-full": disk_full,
    "disk-eio": on(one, io_error, errno="EIO"),
    "disk-enospc": on(one, io_error, errno="ENOSPC"),
    "torn-write": on(one, torn_write),
    "leader-disk-stalls": leader_disk_stalls,
    "leader-disk-slow": on(leader, slow_syncs),
    "some-disks-slow": on(some, slow_syncs),
    "fall-behind": on(one, fall_behind),
    "clock-jump": on(some, clock_jump),
    "kill-agents": on(some_agents, crash),
    "pause-agents": on(some_agents, pause),
    "restart-agents": on(some_agents, restart_agents),
    "isolate-agents": on(some_agents, cut_off_agents),
    "agents-reach-one": on(some_agents, cut_off_agents, reachable=1),
    "agents-reach-lagging": agents_meet_lagging_server,
}


def schedule(seed, kinds):
    """Yield (kind, random generator) without end. Each pass has every kind, in a new order."""
    generator = random.Random(seed)
    while True:
        for kind in generator.sample(kinds, len(kinds)):
            yield kind, random.Random(generator.getrandbits(62))
