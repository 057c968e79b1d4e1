"""The partial faults. Each affects one server or one link, so the cluster keeps its quorum.

A fault is a function of a Scene. It applies the fault, waits, verifies that the fault had an
effect, and returns a description. The caller repairs the network, the clocks and the syncs.
"""

import email.utils
import os
import random
import signal
import subprocess
import time
from dataclasses import dataclass

from tests.system.chaos.deployment import accepts_writes, held_syncs, kill, set_shim, start, stop
from tests.system.chaos.environment import (
    RESOLVER,
    SERVICE_ADDRESSES,
    connects,
    no_route,
    packets_dropped,
)
from tests.system.chaos.partial_workload import call, call_until_ok, wait_for

LEADER, FOLLOWER = "leader", "follower"
# The longest partition outlasts the lease (30 s) and the lock delay (15 s) of `rollcall lock`.
PARTITION_S = (14, 30, 50)
CLOCK_OFFSETS_S = (600, 3600, 86400)
DISK_MIB = 4096  # the limit of a tmpfs; servers shorten their history on a much smaller disk
NEARLY_FULL_BYTES = 50 << 20


@dataclass
class Scene:
    deployment: object
    workload: object
    random: random.Random
    leader: object
    target: object


def require(condition, description):
    assert condition, f"the fault had no effect: {description}"


def wait_until_settled(servers):
    """Wait as an operator does before restarting the next server."""
    for server in servers:
        call_until_ok(server.host, "GET", "/v1/status/settled")


def interrupt_traffic(scene, counter, name, interruption):
    """Verify that the target's counter grows before a context manager, and not within it."""
    host, duration_s = scene.target.host, scene.random.uniform(9, 13)
    before = counter[host]
    wait_for(f"{name} from {scene.target.name}", lambda: counter[host] > before)
    with interruption:
        time.sleep(duration_s / 2)  # first half of the fault: requests in progress finish
        before = counter[host]
        time.sleep(duration_s / 2)  # second half: no request may succeed
        require(counter[host] == before, f"{name} of {scene.target.name} still succeed")


def services_unreachable(scene):
    mode, block = scene.random.choice(
        [("packets dropped", packets_dropped), ("no route", no_route)]
    )
    interruption = block(scene.deployment.network, scene.target, SERVICE_ADDRESSES)
    interrupt_traffic(scene, scene.workload.services.probes, "probes", interruption)
    return mode


def resolver_unreachable(scene):
    network, services, target = scene.deployment.network, scene.workload.services, scene.target
    modes = {
        "packets dropped": packets_dropped(network, target, [RESOLVER]),
        "no route": no_route(network, target, [RESOLVER]),
        "SERVFAIL": services.servfail(target),
    }
    mode = scene.random.choice(list(modes))
    interrupt_traffic(scene, services.lookups, "lookups", modes[mode])
    return mode


def link_cut(scene):
    """Cut the link between the target and a follower. The third server reaches both."""
    network, target = scene.deployment.network, scene.target
    peer = scene.random.choice(scene.deployment.others(target, scene.leader))
    wait_for("the link to work before the cut", lambda: connects(network, target, peer, 5))
    if target is scene.leader:  # one of the two has no leader afterwards
        scene.workload.impaired.update((target, peer))
    network.cut(target, peer)
    time.sleep(scene.random.uniform(12, 15))  # the duration of the partition
    require(not connects(network, target, peer, 1), f"{target.name} reaches {peer.name}")
    return f"from {peer.name}"


def partition(scene):
    """Cut the target off from the other servers. Clients and services still reach it."""
    target = scene.target
    scene.workload.impaired.add(target)
    scene.deployment.network.isolate(target)
    time.sleep(scene.random.choice(PARTITION_S))  # the duration of the partition
    require(not accepts_writes(target, 1.0), f"{target.name} accepts writes")
    return "from both other servers"


def server_frozen(scene):
    """Stop the target's process. Its kernel still accepts connections."""
    target = scene.target
    scene.workload.impaired.add(target)
    target.signal(signal.SIGSTOP)
    time.sleep(scene.random.choice((5, 12, 24)))  # the duration of the pause
    require(not accepts_writes(target, 1.0), f"{target.name} accepts writes")
    return "SIGSTOP"


def disk_stalled(scene):
    target = scene.target
    scene.workload.impaired.add(target)
    before = held_syncs(target)
    set_shim(target, hold=True)
    wait_for(f"a sync of {target.name} to block", lambda: held_syncs(target) > before)
    time.sleep(scene.random.choice((12, 24)))  # longer than a TTL, or than a session's lease
    return "syncs block"


def resize_disk(server, size):
    # In a user namespace, the kernel rejects the uid option that mount would otherwise repeat.
    command = ["mount", "--options-mode=ignore", "-o", f"remount,size={size}", server.data_dir]
    subprocess.run(command, check=True, capture_output=True)


def shrink_disk(server, free):
    """Return False if the data grew beyond the new size before the kernel applied it."""
    disk = os.statvfs(server.data_dir)
    try:
        resize_disk(server, (disk.f_blocks - disk.f_bfree) * disk.f_frsize + free)
    except subprocess.CalledProcessError:
        return False
    return True


def disk_full(scene):
    """Shrink the target's file system. Without any free space, the server may exit."""
    target, free = scene.target, scene.random.choice((0, NEARLY_FULL_BYTES))
    scene.workload.impaired.add(target)
    if free == 0:
        scene.deployment.may_exit.add(target)
    try:
        wait_for(f"the disk of {target.name} to shrink", lambda: shrink_disk(target, free))
        disk = os.statvfs(target.data_dir)
        require(disk.f_bavail * disk.f_frsize <= free + (16 << 20), "the disk has free space")
        time.sleep(scene.random.uniform(11, 14))  # the time for which the disk stays small
    finally:
        resize_disk(target, DISK_MIB << 20)
    return f"{free >> 20} MiB free" + ("" if target.running else ", the server exited")


def clock_offset_s(server):
    date = call(server.host, "GET", "/v1/status/leader")[2].get("Date")
    return email.utils.parsedate_to_datetime(date).timestamp() - time.time() if date else None


def clock_jump(scene):
    """Set the target's wall clock ahead and behind, in either order."""
    target = scene.target
    offset_s = scene.random.choice(CLOCK_OFFSETS_S) * scene.random.choice((-1, 1))
    for step_s in (offset_s, -offset_s):
        set_shim(target, clock_s=step_s)

        def has_jumped(step_s=step_s):
            seen_s = clock_offset_s(target)
            return seen_s is not None and abs(seen_s - step_s) < 60

        wait_for(f"an offset of {step_s} s in the Date header of {target.name}", has_jumped)
        time.sleep(scene.random.uniform(3, 5))  # the time for which the clock is wrong
    return f"{offset_s:+} s, then {-offset_s:+} s"


def rolling_restart(scene):
    """Restart every server with several seconds of downtime, the target first."""
    deployment, crash = scene.deployment, scene.random.random() < 1 / 3
    for server in (scene.target, *scene.random.sample(deployment.others(scene.target), 2)):
        scene.workload.impaired.add(server)
        if crash:
            kill(server)
        else:
            stop(server)
        require(call(server.host, "GET", "/v1/status/leader")[0] == 0, f"{server.name} responds")
        time.sleep(scene.random.uniform(4, 8))  # the duration of the outage
        start(server)
        wait_until_settled(deployment.servers)
        scene.workload.impaired.discard(server)
    return "SIGKILL" if crash else "SIGTERM"


FAULTS = {
    "services-unreachable": services_unreachable,
    "resolver-unreachable": resolver_unreachable,
    "link-cut": link_cut,
    "partition": partition,
    "server-frozen": server_frozen,
    "disk-stalled": disk_stalled,
    "disk-full": disk_full,
    "clock-jump": clock_jump,
    "rolling-restart": rolling_restart,
}


def schedule(seed, kinds, roles):
    """Yield (kind, role, random generator) without end.

    Each pass has every kind once, in a new order. A kind changes its role from pass to pass.
    """
    generator = random.Random(seed)
    turns = {kind: generator.randrange(len(roles)) for kind in kinds}
    while True:
        for kind in generator.sample(kinds, len(kinds)):
            turns[kind] += 1
            yield kind, roles[turns[kind] % len(roles)], random.Random(generator.getrandbits(62))
