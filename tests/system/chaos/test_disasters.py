"""After random recoveries and restored disks, the servers that keep running hold the same state.

These events lose acknowledged writes, so checker.py does not apply. SEED determines the events.
"""

import random
import time

import pytest

from tests.support.harness import until
from tests.system.chaos import settings
from tests.system.cluster import histories
from tests.system.cluster.histories import kill, start

pytestmark = [pytest.mark.long, pytest.mark.release]


def write_some(servers, generator):
    """Write new keys, and sometimes enough to trim the log."""
    node = generator.choice(servers)
    large = [("large", bytes(500_000))] * generator.choice([0, 0, 45])
    small = [(generator.getrandbits(32), "x") for _ in range(generator.randint(1, 40))]
    for key, value in small + large:
        path = f"/v1/kv/{key}"
        until("a write", lambda p=path, v=value: node.request("PUT", p, v).status == 200)


def forced_recovery(servers, generator):
    """A minority misses some writes, and is then recovered. Return the servers that start first."""
    survivors = servers[: generator.randint(1, len(servers) // 2)]
    others = servers[len(survivors) :]
    for node in survivors:
        kill(node)
        if generator.random() < 0.7:
            write_some(others, generator)
    kill(*others)
    histories.recover(survivors, generator.choice(["command", "peers.json"]))
    return survivors


def restored_disks(servers, generator):
    """Each disk returns from a backup of a different time. Return the servers that start first."""
    for node in generator.sample(servers, len(servers)):
        kill(node)
        histories.back_up(node)
        node.start()
        write_some(servers, generator)
    kill(*servers)
    for node in servers:
        histories.restore_volume(node)
    return servers[: len(servers) // 2 + 1]


def is_decided(node):
    return not node.running or node.request("GET", "/v1/kv/?keys&consistent").status == 200


@pytest.mark.parametrize("size", [3, 5])
def test_running_servers_hold_the_same_state(cluster, seed, size):
    generator = random.Random(f"{seed}/{size}")
    servers = cluster(size=size, config=histories.CONFIG)
    deadline = time.monotonic() + settings.duration_s() / 2
    while time.monotonic() < deadline:
        generator.shuffle(servers)
        event = generator.choice([forced_recovery, restored_disks])
        early = event(servers, generator)
        late = servers[len(early) :]
        start(*early)
        write_some(early, generator)
        start(*late)
        for node in late:
            until(f"{node.name} to join or exit", lambda node=node: is_decided(node))
        refused = [node for node in late if not node.running]
        print(f"{event.__name__}: {len(refused)} of {len(late)} returning servers were refused")
        write_some(early, generator)
        histories.wait_same_state([node for node in servers if node not in refused])
        for node in refused:
            assert node.wait_exit() == 1 and (node.data_dir / "raft/diverged").exists()
            node.wipe()
            start(node)
        histories.wait_members(servers)
        histories.write(servers[0], "repaired")  # all servers then have the last configuration
        histories.wait_same_state(servers)
