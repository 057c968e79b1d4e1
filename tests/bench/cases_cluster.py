"""Cases with three servers on this machine, all durable: what replication costs, and how long a
change of leader keeps writers waiting."""

import http.client
import itertools
import signal
import statistics
import threading
import time

from tests.bench.cases import KEYS, VALUE, case
from tests.bench.kit import (
    STATE_MB,
    Row,
    Wrong,
    cpu_s,
    micro,
    timed_start,
)


def with_role(servers, role):
    return servers.leader() if role == "leader" else servers.followers()[0]


def put_case(name, who, target):
    @case(name, target)
    def measure(bench, label, limit):
        with bench.cluster() as t:
            s = with_role(t, who)
            before = cpu_s(*(m.process.pid for m in t))
            r = bench.http(
                s, 64, "/v1/kv/bench/{n%" + str(KEYS) + "}", "-e", "true", method="PUT", body=VALUE
            )
            all_cpu = cpu_s(*(m.process.pid for m in t)) - before
            row = Row.of(label, limit, r, s)
            row.cpu = micro(all_cpu * 1e6 / max(r["ops"], 1)) + " in all"
            return [row]


put_case("cluster-put-leader", "leader", "≥ 20,000 /s")
put_case("cluster-put-follower", "follower", "")


def get_case(name, who, query, target=""):
    @case(name, target)
    def measure(bench, label, limit):
        with bench.cluster() as t:
            t[0].put("/v1/kv/one", VALUE)
            s = with_role(t, who)
            return [Row.of(label, limit, bench.http(s, 32, "/v1/kv/one" + query), s)]


get_case("cluster-get-leader", "leader", "")
get_case("cluster-get-follower", "follower", "")
get_case("cluster-get-follower-consistent", "follower", "?consistent")
get_case("cluster-get-follower-stale", "follower", "?stale")


class Writer(threading.Thread):
    """PUTs at one server, one after the other; notes when each was accepted."""

    def __init__(self, server, n):
        super().__init__(daemon=True)
        self.server, self.n, self.accepted, self.stop = server, n, [], threading.Event()

    def run(self):
        i = 0
        while not self.stop.is_set():
            try:
                path = f"/v1/kv/gap/{self.n}/{i % 100}"
                if self.server.request("PUT", path, b"x", timeout_s=10).status == 200:
                    self.accepted.append(time.monotonic())
            except (OSError, http.client.HTTPException):
                time.sleep(0.005)
            i += 1


def gap(t, sig):
    """The longest time without an accepted write, in ms, when the leader gets this signal."""
    leader = t.leader()
    writers = [Writer(s, n) for n, s in enumerate(t) if s is not leader]
    for w in writers:
        w.start()
    time.sleep(0.5)
    begin = time.monotonic()
    leader.signal(sig)
    leader.wait_exit()
    time.sleep(2.0)
    for w in writers:
        w.stop.set()
        w.join()
    times = sorted(x for w in writers for x in w.accepted if x > begin - 0.2)
    timed_start(leader)
    t.leader()
    if len(times) < 2:
        raise Wrong("nothing was accepted after the leader was gone")
    return max(b - a for a, b in itertools.pairwise(times)) * 1e3


def gap_row(bench, t, sig, label, limit):
    gaps = sorted(gap(t, sig) for _ in range(2 if bench.quick else 10))
    middle = statistics.median(gaps)
    return Row(
        label,
        limit,
        value=gaps[-1],
        figure=f"{gaps[-1]:.0f} ms, worst of {len(gaps)}",
        p50=f"{middle:.0f} ms",
        p99=f"{gaps[-1]:.0f} ms",
    )


def gap_case(name, sig, target):
    @case(name, target)
    def measure(bench, label, limit):
        with bench.cluster() as t:
            return [gap_row(bench, t, sig, label, limit)]


gap_case("leader-killed", signal.SIGKILL, "≤ 1,000 ms")
gap_case("leader-stopped", signal.SIGTERM, "≤ 100 ms")


@case("leader-killed-large", "≤ 1,000 ms")
def leader_killed_large(bench, label, limit):
    """The same servers, first empty."""
    with bench.cluster({"limits": {"state_max_size": 12 << 30}}) as t:
        rows = [gap_row(bench, t, signal.SIGKILL, label + ": empty", limit)]
        bench.fill(t.leader(), STATE_MB)
        return rows + [gap_row(bench, t, signal.SIGKILL, f"{label}: {STATE_MB:,} MB", limit)]
