"""Hosts that share service IDs use any server for each request, while servers pause and crash.

After each round, every server must agree with the hosts' models. ROAMING_ROUNDS and ROAMING_HOSTS
set the size, and SEED repeats the steps.
"""

import collections
import concurrent.futures
import contextlib
import itertools
import os
import random
import signal
import subprocess
import sys
import time

import pytest

from tests.support.availability import repeating, request_once, wait_healthy
from tests.support.balancer import balancer, find_balancer
from tests.support.ports import free_ports, free_subnet
from tests.system.health.roaming_host import RoamingHost, summarize

pytestmark = [pytest.mark.elections, pytest.mark.ci, pytest.mark.release, pytest.mark.parallel(3)]

ROUNDS = int(os.environ.get("ROAMING_ROUNDS", "5"))
HOSTS = int(os.environ.get("ROAMING_HOSTS", "6"))


@contextlib.contextmanager
def busy_processors():
    with contextlib.ExitStack() as stack:
        for _ in range(os.cpu_count()):
            process = subprocess.Popen([sys.executable, "-c", "while True: pass"])
            stack.enter_context(process)
            stack.callback(process.kill)
        yield


def inject_fault(servers, rng, counts):
    time.sleep(rng.uniform(0.1, 0.6))  # the fault starts at a random moment
    victim = rng.choice(servers)
    if rng.random() < 0.8:
        victim.signal(signal.SIGSTOP)
        time.sleep(rng.uniform(0.02, 0.5))  # the duration of the pause
        victim.signal(signal.SIGCONT)
        counts["pauses"] += 1
    else:
        victim.kill()
        time.sleep(rng.uniform(0, 0.3))  # the duration of the outage
        victim.start(wait=False)
        wait_healthy(servers)
        counts["crashes"] += 1


def run_round(servers, hosts, rng):
    """Run all hosts concurrently with faults, and return the number of faults of each kind."""
    counts = collections.Counter()
    with (
        busy_processors(),
        repeating(lambda: inject_fault(servers, rng, counts)),
        concurrent.futures.ThreadPoolExecutor(len(hosts)) as pool,
    ):
        futures = [pool.submit(host.run_round) for host in hosts]
    for host, future in zip(hosts, futures, strict=True):
        if error := future.exception():
            error.add_note("\n  ".join([f"last requests of {host.address}:", *host.trace[-12:]]))
            raise error
    wait_healthy(servers)
    return dict(counts)


def compare_with_models(servers, hosts):
    expected = {
        (name, host.address): (instance.port, instance.tags, instance.checks)
        for host in hosts
        for name, instance in host.instances.items()
    }
    for node in servers:
        found = [
            ((name, entry["Service"]["Address"]), summarize(entry))
            for name in set(node.get("/v1/catalog/services")) - {"consul"}
            for entry in node.get(f"/v1/health/service/{name}")
        ]
        assert dict(found) == expected and len(found) == len(expected), node.name
    return len(expected)


def run_rounds(servers, endpoints, seed, rounds):
    subnet, rng = free_subnet(), random.Random(seed)
    hosts = [
        RoamingHost(f"{subnet}{100 + n}", 8000 + 10 * n, random.Random(f"{seed} {n}"), endpoints)
        for n in range(HOSTS)
    ]
    for number in range(1, rounds + 1):
        faults = run_round(servers, hosts, rng)
        instances = compare_with_models(servers, hosts)
        requests = sum(not line.startswith("--") for host in hosts for line in host.trace)
        print(f"round {number}: {requests} requests so far, {faults}, {instances} instances")


def rolling_restart(servers, proxy):
    """No request through the balancer fails, except a write that the stopping leader has begun."""
    requests = [
        ("PUT", "/v1/kv/roaming", "x"),
        ("GET", "/v1/health/service/consul?passing", None),
        ("GET", "/v1/kv/roaming", None),
    ]
    counter = itertools.count()

    def send():
        method, path, body = requests[next(counter) % len(requests)]
        response = request_once(proxy, method, path, body, timeout_s=20)
        interrupted = method == "PUT" and response.text == "leadership lost while committing log"
        assert response.status == 200 or interrupted, f"{method} {path}: {response.text}"

    servers[0].put("/v1/kv/roaming", "x")
    with repeating(send, threads=6):
        for node in servers:
            node.restart()
            wait_healthy(servers)
    print(f"rolling restart: {next(counter)} requests")


def run_behind_balancer(cluster, name, directory, seed, rounds):
    find_balancer(name)
    servers = cluster(own_addresses=True, config={"registration_scope": "host"})
    wait_healthy(servers)
    with balancer(name, servers, free_subnet() + "50", *free_ports(1), directory) as proxy:
        run_rounds(servers, [proxy], seed, rounds)
        rolling_restart(servers, proxy)


@pytest.mark.long
@pytest.mark.parametrize("rounds", [2, ROUNDS])
def test_hosts_use_the_servers_directly(cluster, seed, rounds):
    servers = cluster(own_addresses=True, config={"registration_scope": "cluster"})
    wait_healthy(servers)
    run_rounds(servers, servers, seed, rounds)


@pytest.mark.parametrize("name", ["haproxy", "nginx"])
def test_one_fixed_round_behind_a_balancer(cluster, tmp_path, name):
    run_behind_balancer(cluster, name, tmp_path, seed=1, rounds=1)


@pytest.mark.extra
@pytest.mark.parametrize("name", ["haproxy", "nginx"])
def test_random_rounds_behind_a_balancer(cluster, tmp_path, seed, name):
    run_behind_balancer(cluster, name, tmp_path, seed, ROUNDS)
