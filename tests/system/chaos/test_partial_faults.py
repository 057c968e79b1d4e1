"""While one server or one link is faulty, a cluster of three servers does not harm healthy clients.

The invariants:
  instance  An instance that two servers can reach is never critical or removed.
  session   A session that is renewed through the documented balancer is never invalidated.
  lock      No lock has two holders.

SEED determines the faults, their order and their parameters. The timing differs between runs.
"""

import collections
import itertools
import os
import shutil
import time

import pytest

from tests.support.balancer import balancer
from tests.support.harness import ROOT
from tests.support.mounts import enter_mount_namespace, tmpfs
from tests.system.chaos import environment, invariants, partial_faults, settings
from tests.system.chaos.deployment import (
    HTTP_PORT,
    accepts_writes,
    assert_all_running,
    find_leader,
    repair,
)
from tests.system.chaos.lock_contest import LockContest, compile_holder
from tests.system.chaos.partial_faults import FAULTS, FOLLOWER, LEADER, Scene, wait_until_settled
from tests.system.chaos.partial_workload import CONTROLS, WAIT_LIMIT_S, Workload, call, wait_for

pytestmark = [pytest.mark.long, pytest.mark.release]

CONFIG = {"check_deregister_interval_min": "0s"}
RECOVERY_S = 3.0  # between two faults; HAProxy needs two checks to use a server again
LOG_LIMIT_BYTES = 16 << 20
PROBLEMS_SHOWN = 12
ACTIVITIES = ("probes", "lookups", "heartbeats", "renewals", "lock acquisitions", "lock handovers")


@pytest.fixture
def deployment(deploy, mounts, binary, tmp_path, monkeypatch):
    """Three running servers that use the test's resolver, with disks that can be resized."""
    if not enter_mount_namespace():
        pytest.skip("cannot create a mount namespace")
    # A proxy or a token from the environment must not apply to the servers and lock holders.
    for name in list(os.environ):
        if name.lower().endswith("_proxy") or name.startswith(("CONSUL_", "ROLLCALL_")):
            monkeypatch.delenv(name)
    environment.add_addresses()
    mounts.enter_context(environment.use_resolver(tmp_path))
    program = shutil.copy(binary, tmp_path)  # a build must not replace it during a long run
    created = deploy(3, config=CONFIG, binary=program)
    for server in created.servers:
        mounts.enter_context(tmpfs(server.data_dir, partial_faults.DISK_MIB))
    created.servers.start()
    return created


@pytest.fixture
def holder_program(tmp_path):
    return compile_holder(os.environ.get("CHAOS_LIBRARY") or ROOT / "build/librollcall.a", tmp_path)


@pytest.fixture
def workload(deployment):
    """The running clients, and HAProxy between them and the servers."""
    servers, directory = deployment.servers, deployment.directory
    with balancer("haproxy", servers, environment.BALANCER, HTTP_PORT, directory, ["-n", "400"]):
        created = Workload(servers, environment.Services())
        try:
            recover(deployment, created)
            created.start()
            yield created
        finally:
            created.stopping.set()


def recover(deployment, workload):
    def all_accept_writes():
        repair(deployment)  # a server whose disk was full can exit after the first call
        return all(map(accepts_writes, deployment.servers))

    wait_for("every server to accept writes", all_accept_writes)
    wait_until_settled(deployment.servers)
    workload.impaired.clear()


def check_locks(workload, holds):
    workload.violations.extend(invariants.check_locks(holds))
    workload.count("lock acquisitions", len(holds))
    pairs = itertools.pairwise(sorted(holds, key=lambda hold: (hold.key, hold.start)))
    workload.count("lock handovers", sum(a.key == b.key and a.holder != b.holder for a, b in pairs))


def drain(queue):
    return [queue.popleft() for _ in range(len(queue))]


def collect_problems(workload, title, since):
    """Print and return the violations and client errors since the last call."""
    problems = []
    for violation in drain(workload.violations):
        text = f"after {violation.time - since:.1f} s: {violation.text}"
        if invariants.follows_pause(violation, workload.services.pauses.copy()):
            workload.count("events ignored after a pause of the suite")
            print(f"    ignored, because the suite itself was paused: {text}")
        else:
            workload.count(f"violations ({violation.invariant})")
            problems.append(text)
    problems += drain(workload.errors)
    for problem in problems[:PROBLEMS_SHOWN]:
        print(f"    {title}: {problem}", flush=True)
    return [f"{title}: {problem}" for problem in problems]


def run_fault(deployment, workload, holder_program, number, kind, role, generator):
    """Apply a fault while processes compete for locks. Return the problems that it caused."""
    workload.prepare(number)
    gaps = workload.catalog.gaps
    leader = find_leader(deployment.servers, WAIT_LIMIT_S)
    follower = generator.choice(deployment.others(leader))
    target = leader if role == LEADER else follower
    print(f"{number} {kind}, {role} {target.name}", flush=True)
    contest = LockContest(deployment, holder_program, number)
    try:
        contest.start_first_holders(target)
        wait_for("a holder of each lock", contest.all_acquired)
        contest.start_competitors()
        start, clock = time.monotonic(), time.strftime("%H:%M:%S", time.gmtime())
        description = FAULTS[kind](Scene(deployment, workload, generator, leader, target))
        print(f"    {description}: {time.monotonic() - start:.0f} s from {clock}", flush=True)
        recover(deployment, workload)
        time.sleep(RECOVERY_S)  # the workload runs without a fault
    finally:
        check_locks(workload, contest.stop())
    call(leader.host, "DELETE", f"/v1/kv/{contest.prefix}?recurse")
    workload.wait_for_feed()
    # A leader with a full disk discards history, and the feed is computed from the history.
    if workload.catalog.gaps > gaps and kind != "disk-full":
        workload.errors.append("the feed sent Reset, so transitions may be missing")
    repair(deployment)
    assert_all_running(deployment)
    return collect_problems(workload, f"{number} {kind}, {role}", start)


def rotate_logs(deployment):
    """Keep one older copy of each log. The writers append, so they need not reopen it."""
    server_logs = [server.log_path for server in deployment.servers]
    for log in (*server_logs, *deployment.directory.glob("*.log")):
        if log.stat().st_size > LOG_LIMIT_BYTES:
            shutil.copy(log, f"{log}.1")
            os.truncate(log, 0)


def summarize(workload, applied):
    """Print the number of faults and client operations, and return the latter."""
    counts = workload.counts.copy()
    counts["probes"] = workload.services.probes.total()
    counts["lookups"] = workload.services.lookups.total()
    counts["health transitions"] = workload.catalog.transitions
    counts["gaps in the feed"] = workload.catalog.gaps
    counts["pauses of the suite"] = len(workload.services.pauses)
    for invariant in (invariants.INSTANCE, invariants.SESSION, invariants.LOCK):
        counts.setdefault(f"violations ({invariant})", 0)
    print(f"{'faults':<24}{LEADER:>8}{FOLLOWER:>10}")
    for kind in FAULTS:
        print(f"{kind:<24}{applied[kind, LEADER]:>8}{applied[kind, FOLLOWER]:>10}")
    for name, count in sorted(counts.items()):
        print(f"{name}: {count}")
    return counts


def test_partial_faults_do_not_harm_healthy_clients(deployment, holder_program, workload, seed):
    roles = [os.environ["CHAOS_ROLE"]] if os.environ.get("CHAOS_ROLE") else [LEADER, FOLLOWER]
    assert set(roles) <= {LEADER, FOLLOWER}, "CHAOS_ROLE must be leader or follower"
    schedule = partial_faults.schedule(seed, settings.selected_faults(FAULTS), roles)
    print(f"\nseed {seed}, {settings.duration_s():.0f} seconds", flush=True)
    start, applied, problems = time.monotonic(), collections.Counter(), []
    try:
        for number, (kind, role, generator) in enumerate(schedule, 1):
            problems += run_fault(
                deployment, workload, holder_program, number, kind, role, generator
            )
            applied[kind, role] += 1
            rotate_logs(deployment)
            if time.monotonic() - start >= settings.duration_s():
                break
        workload.finish()
        assert_all_running(deployment)
    finally:
        problems += collect_problems(workload, "end of the run", start)
        counts = summarize(workload, applied)
    assert not problems, "\n".join(problems[:PROBLEMS_SHOWN])
    # Control instances really fail. They show that the test can observe a violation.
    assert [kind for kind in CONTROLS if not counts[f"controls ({kind})"]] == []
    assert [name for name in ACTIVITIES if not counts[name]] == []
