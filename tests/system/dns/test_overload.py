"""Under overload, the server sheds old UDP queries and responds to the others in time."""

import contextlib
import json
import os
import re
import select
import signal
import socket
import subprocess
import time
from pathlib import Path
from statistics import median

import dns.message
import pytest

from tests.support.harness import ROOT, until
from tests.system.dns.helpers import query_wire, register

pytestmark = [pytest.mark.release, pytest.mark.long, pytest.mark.exclusive]

FLOOD = os.environ.get("FLOOD", ROOT / "build/dns-flood")
ROUNDS = 5
FLOOD_S = 0.3  # short, because other programs get no CPU time during a flood
# The arguments NAME TYPE EDNS of flood.c. With small responses, the kernel drops queries because
# its buffer is full. With large responses, the server sheds them.
QUERIES = {
    "small-responses": ["small.service.consul", "1", "0"],
    "large-responses": ["big.service.consul", "33", "60000"],
}


@pytest.fixture(scope="module")
def node(module_server):
    node = module_server(env={"ROLLCALL_SERVING_THREADS": "1"})
    for i in range(900):
        service = {"Service": "big" if i >= 3 else "small", "Port": 1000 + i}
        register(node, f"n{i:03}", f"10.1.{i // 250}.{i % 250}", service, meta={"rack": str(i)})
    return node


def threads(node):
    return list(Path(f"/proc/{node.process.pid}/task").iterdir())


def send(client, query_id):
    client.send(query_wire("big.service.consul", "A", query_id))


def receive_ids(client, idle_s):
    """Return the IDs of the responses that arrive before a pause of idle_s."""
    responses = []
    while select.select([client], [], [], idle_s)[0]:
        responses.append(client.recv(65535))
    return [dns.message.from_wire(wire).id for wire in responses]


def send_while_stopped(node, client, query_ids, pause_s):
    def is_stopped(thread):
        return (thread / "stat").read_text().rpartition(") ")[2].startswith("T")

    node.signal(signal.SIGSTOP)
    try:
        until("all threads to stop", lambda: all(map(is_stopped, threads(node))))
        for query_id in query_ids:
            send(client, query_id)
        time.sleep(pause_s)  # the queries age in the socket buffer
    finally:
        node.signal(signal.SIGCONT)


def test_only_queries_older_than_a_second_are_shed(node):
    with socket.socket(type=socket.SOCK_DGRAM) as client:
        client.connect((node.host, node.dns_port))
        send(client, 1)
        assert receive_ids(client, 2)[:1] == [1]

        send_while_stopped(node, client, range(50, 100), 0.3)
        assert sorted(receive_ids(client, 1)) == list(range(50, 100))

        send_while_stopped(node, client, range(100, 150), 1.3)
        for query_id in range(200, 250):  # on a busy machine, some of these may be shed too
            send(client, query_id)
            time.sleep(0.002)  # limits the query rate
        answered = receive_ids(client, 1)
    assert answered and min(answered) >= 200
    metrics = node.request("GET", "/v1/agent/metrics?format=prometheus").text
    assert int(re.search(r"^rollcall_dns_shed\{[^}]*\} (\d+)", metrics, re.M)[1]) >= 50


def pin(thread_id, cpu):
    """Bind a thread (0: the caller) to a CPU, with real-time priority if that is permitted."""
    os.sched_setaffinity(thread_id, {cpu})
    with contextlib.suppress(PermissionError):
        os.sched_setscheduler(thread_id, os.SCHED_RR, os.sched_param(1))


class LoadGenerator:
    """Floods the serving thread with one query. The thread and the flood use different CPUs."""

    def __init__(self, node, query):
        self.port, self.query = node.dns_port, query
        self.thread = next(t for t in threads(node) if (t / "comm").read_text()[:6] == "serve-")
        self.cpus = sorted(os.sched_getaffinity(0))
        pin(int(self.thread.name), self.cpus[0])

    def thread_times(self):
        """Return the seconds for which the serving thread has run, and has waited for its CPU."""
        return [int(ns) / 1e9 for ns in (self.thread / "schedstat").read_text().split()[:2]]

    def flood(self, rate):
        """Return the results of flood.c, and three more.

        share: the CPU time that the server got, as a fraction of the time that it wanted.
        goodput: responses per second, corrected for that share.
        per_cpu_s: responses per second of CPU time.
        """
        before = self.thread_times()
        output = subprocess.check_output(
            [FLOOD, str(self.port), str(int(rate)), str(FLOOD_S), *self.query],
            preexec_fn=lambda: pin(0, self.cpus[-1]),
        )
        ran, waited = (b - a for a, b in zip(before, self.thread_times(), strict=True))
        result = json.loads(output)
        result["share"] = ran / max(ran + waited, 0.001)
        result["goodput"] = result["answered"] / result["seconds"] / result["share"]
        result["per_cpu_s"] = result["answered"] / max(ran, 0.001)
        return result

    def peak(self):
        """Return the highest goodput at any rate."""
        best, rate = 0, 5000
        while best > 0.8 * rate or rate == 5000:
            rate *= 2
            best = max(best, self.flood(rate)["goodput"])
        return best


@pytest.fixture(scope="module", params=QUERIES)
def overload(request, node):
    """Medians at three times the peak rate. Each round measures the peak again, as it varies."""
    if len(os.sched_getaffinity(0)) < 2:
        pytest.skip("needs two CPUs")
    generator = LoadGenerator(node, QUERIES[request.param])
    peak, rounds = generator.peak(), []
    for _ in range(ROUNDS):
        full = generator.flood(1.1 * peak)
        peak = max(peak, full["goodput"])
        over = generator.flood(3 * peak)
        over["ratio"] = over["goodput"] / full["goodput"]
        over["cpu_ratio"] = over["per_cpu_s"] / full["per_cpu_s"]
        over["rate"] = over["sent"] / over["seconds"]
        rounds.append(over)
    result = {key: median(each[key] for each in rounds) for key in rounds[0]}
    result["summary"] = (
        "peak {peak:.0f}/s; at {rate:.0f}/s {ratio:.0%} of it, {cpu_ratio:.0%} by CPU time, "
        "with {share:.0%} of the CPU; p50 {p50_ms} ms, p99 {p99_ms} ms"
    ).format(peak=peak, **result)
    print(result["summary"])
    return result


def test_goodput_at_three_times_the_capacity(overload):
    assert overload["ratio"] >= 0.8, overload["summary"]


def test_latency_at_three_times_the_capacity(overload):
    if overload["share"] < 0.9:
        pytest.skip("other programs used the server's CPU")
    assert overload["p99_ms"] < 100, overload["summary"]
