"""A cluster stays consistent under a random sequence of process, link, disk and clock faults.

Clients record their operations during the faults. After each fault, every server must accept
writes again, in the long level within 10 s. After each epoch, all servers must have the same keys,
and checker.py must accept the recorded history. Each epoch has a new cluster, alternately of three
and five servers, with two client agents.

Watchers follow keys and services with blocking queries and the change feed. After each fault, and
after each change of a final phase without faults, they must all receive the current state.
watch_checker.py must accept their history.

SEED determines the faults and their parameters. The timing differs between runs.
"""

import collections
import contextlib
import itertools
import json
import os
import random
import time

import pytest

from tests.support.harness import TIMEOUT_S
from tests.support.mounts import enter_mount_namespace, tmpfs
from tests.support.network import Network, enter_network_namespace
from tests.system.chaos import checker, faults, settings, watch_checker, workload
from tests.system.chaos.deployment import (
    assert_all_running,
    repair,
    request,
    stop,
    wait_identical,
    wait_writable,
)
from tests.system.chaos.history import OK, History
from tests.system.chaos.watch_workload import Watches

pytestmark = [pytest.mark.elections, pytest.mark.ci, pytest.mark.release]

CLIENTS, CLIENT_PAUSE_S = 8, 0.02
HOLDERS, HOLDER_PAUSE_S = 2, 0.1
AGENTS = 2
RECOVERY_LIMIT_S = 10
SMALL_DISK_MIB = 512
PREFIX = "chaos/"
WRITES = ("write", "delete", "cas", "add", "acquire", "release")
EPOCHS = max(1, round(settings.duration_s() / float(os.environ.get("CHAOS_EPOCH_SECONDS") or 150)))
CI_FAULTS = [
    "kill-leader",
    "kill-all",
    "pause-leader",
    "rolling-restart",
    "isolate-leader",
    "drop-to-leader",
    "disk-eio",
    "torn-write",
    "leader-disk-stalls",
    "fall-behind",
    "clock-jump",
    "kill-agents",
    "isolate-agents",
]


@pytest.fixture
def network(server):
    """Like the shared fixture, but None without namespaces, because most faults need none."""
    if not enter_network_namespace():
        yield None
        return
    with contextlib.closing(Network(server)) as created:
        yield created


@pytest.fixture(scope="module")
def schedule(seed):
    """The sequence of faults. Each epoch continues where the previous one stopped."""
    return faults.schedule(seed, settings.selected_faults(faults.FAULTS))


@pytest.fixture(scope="module")
def measurements():
    """For each kind of fault, a list of (write gap, recovery time). Prints a table at the end."""
    rows = collections.defaultdict(list)
    yield rows
    print(f"\n{'fault':<20}{'count':>6}{'longest write gap':>20}{'longest recovery':>20}")
    for kind, samples in sorted(rows.items()):
        gap_s, recovery_s = map(max, zip(*samples, strict=True))
        print(f"{kind:<20}{len(samples):>6}{gap_s:>18.2f} s{recovery_s:>18.2f} s")


@contextlib.contextmanager
def running_clients(hosts, history, generator):
    counter = workload.Counter()
    kinds = [(workload.Client, f"c{n}", CLIENT_PAUSE_S) for n in range(CLIENTS)]
    kinds += [(workload.Holder, f"h{n}", HOLDER_PAUSE_S) for n in range(HOLDERS)]
    clients = [
        kind(name, hosts, history, counter, PREFIX, generator.getrandbits(62), pause_s)
        for kind, name, pause_s in kinds
    ]
    for client in clients:
        client.start()
    try:
        yield clients
    finally:
        for client in clients:
            client.over.set()
        for client in clients:
            client.join()


def longest_write_gap(history, start, end):
    """Return the longest interval without an acknowledged write that overlaps start..end."""
    times = sorted(op.end for op in list(history.ops) if op.state == OK and op.kind in WRITES)
    before = max((t for t in times if t < start), default=start)
    after = min((t for t in times if t > end), default=end)
    points = [before, *(t for t in times if start <= t <= end), after]
    return max(b - a for a, b in itertools.pairwise(points))


def run_fault(deployment, history, watches, kind, generator, limit_s):
    """Apply a fault and wait for the recovery. Return the write gap and the recovery time."""
    print(f"{kind}: ", end="", flush=True)
    start = time.monotonic()
    with watches.changing():
        description = faults.FAULTS[kind](deployment, generator)
    repair(deployment)
    print(f"{description}; ", end="", flush=True)
    recovery_s, slowest = wait_writable(deployment.servers, limit_s)
    time.sleep(0.3)  # the clients' next writes end the gap that is printed
    gap_s = longest_write_gap(history, start, time.monotonic())
    print(f"writable after {recovery_s:.2f} s (last: {slowest}), write gap {gap_s:.2f} s")
    repair(deployment)  # a server whose disk was full can exit after the first call
    assert_all_running(deployment)
    watches.checkpoint()
    return gap_s, recovery_s


def assert_replicas_agree(servers, limit_s):
    # A write in progress can hide a difference from the first comparison.
    for _ in range(2):
        wait_identical(servers, "/v1/kv/?recurse&stale", limit_s)


def print_operations(history, clients):
    states = collections.Counter(op.state for op in history.ops)
    print("operations: " + ", ".join(f"{count} {state}" for state, count in states.items()))
    responses = sum((collections.Counter(client.odd) for client in clients), collections.Counter())
    for response, count in responses.most_common(8):
        print(f"{count} responses with an unknown outcome: {response}")


def verify(deployment, history, clients, watches, limit_s):
    repair(deployment)
    wait_writable(deployment.servers, limit_s)
    failed_reads = workload.read_all_keys(clients[0])
    print_operations(history, clients)
    print(watch_checker.summary(watches.history))
    start = time.monotonic()
    problems = {
        **checker.check(history),
        **watch_checker.check(watches.history),
        "all keys can be read at the end": failed_reads,
        "no unexpected error responses": [error for client in clients for error in client.errors],
    }
    print(f"checked in {time.monotonic() - start:.1f} s")
    report = [f"{name}: {item}" for name, items in problems.items() for item in items[:5]]
    assert not report, "\n".join(report)
    assert_replicas_agree(deployment.servers, limit_s)


def assert_accepted(server, method, path, body=None):
    status, response, _ = request(server.host, method, path, body, timeout_s=TIMEOUT_S)
    assert (status, response.strip()) == (200, b"true"), f"{method} {path}"


def delete_sessions_and_keys(server, clients):
    for session in {s for client in clients for s in (client.session, *client.left) if s}:
        assert_accepted(server, "PUT", f"/v1/session/destroy/{session}")
    for prefix in (PREFIX, "bulk/"):
        assert_accepted(server, "DELETE", f"/v1/kv/{prefix}?recurse")


def run_epoch(deploy, mounts, planned, measurements, seed, epoch, limit_s):
    """Apply the planned faults to a new cluster, which must recover from each within limit_s."""
    generator = random.Random(f"{seed}/{epoch}")
    size = int(os.environ.get("CHAOS_SERVERS") or (5 if epoch % 2 else 3))
    deployment = deploy(size, agents=AGENTS)
    servers, history, skipped = deployment.servers, History(), collections.defaultdict(set)
    print(f"\nseed {seed}, epoch {epoch}: {len(servers)} servers")
    if enter_mount_namespace():
        deployment.small_disk = servers[-1]
        mounts.enter_context(tmpfs(servers[-1].data_dir, SMALL_DISK_MIB))
    servers.start()
    for agent in deployment.agents:
        agent.start()
    wait_writable(servers, 30)
    node = {"Node": workload.CLIENT_NODE, "Address": "127.0.0.1"}
    assert_accepted(servers[0], "PUT", "/v1/catalog/register", json.dumps(node))

    with Watches(deployment, generator.getrandbits(62)) as watches:
        with running_clients(deployment.hosts, history, generator) as clients:
            with watches.changing():
                time.sleep(1.0)  # the history begins with operations on a healthy cluster
            for kind, choices in planned:
                try:
                    measured = run_fault(deployment, history, watches, kind, choices, limit_s)
                except faults.Unavailable as reason:
                    print(reason)
                    skipped[str(reason)].add(kind)
                else:
                    measurements[kind].append(measured)
                with watches.changing():
                    time.sleep(generator.uniform(0.2, 1.0))  # varies the distance between faults
        watches.change_step_by_step()

    verify(deployment, history, clients, watches, limit_s)
    delete_sessions_and_keys(servers[0], clients)
    assert_replicas_agree(servers, limit_s)
    for node in (*deployment.agents, *servers):
        stop(node)
    if skipped:
        reasons = [f"{', '.join(sorted(kinds))}: {reason}" for reason, kinds in skipped.items()]
        pytest.skip(f"passed without {'; '.join(reasons)}")


def test_fixed_sequence_of_faults(deploy, mounts, measurements):
    planned = itertools.islice(faults.schedule(1, CI_FAULTS), len(CI_FAULTS))
    run_epoch(deploy, mounts, planned, measurements, seed=1, epoch=0, limit_s=TIMEOUT_S)


@pytest.mark.long
@pytest.mark.parametrize("epoch", range(EPOCHS), ids="epoch-{}".format)
def test_cluster_stays_consistent_under_faults(deploy, mounts, schedule, measurements, seed, epoch):
    deadline = time.monotonic() + settings.duration_s() / EPOCHS

    def planned():
        while time.monotonic() < deadline:
            yield next(schedule)

    run_epoch(deploy, mounts, planned(), measurements, seed, epoch, RECOVERY_LIMIT_S)
