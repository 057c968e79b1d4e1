"""Three servers with a million instances and ten million keys: what they take, and how long they
are away. BENCH_MILLIONS=0.1 for a tenth of that."""

import json
import os
import statistics
import time
from base64 import b64encode
from typing import Any

from tests.bench.cases import case
from tests.bench.cases_cluster import gap
from tests.bench.kit import (
    MIB,
    Bench,
    Row,
    memory_of,
    timed_start,
)
from tests.support.harness import Cluster, Server, until

MILLIONS = float(os.environ.get("BENCH_MILLIONS", "1"))
TURN = 20_000  # transactions that the generator sends within its time
KEYS, INSTANCES = 64, 31  # in a transaction


def keys(turn: int) -> list[dict[str, Any]]:
    return [
        {"KV": {"Verb": "set", "Key": f"{turn}/{{n}}/{i}", "Value": b64encode(b"x" * 100).decode()}}
        for i in range(KEYS)
    ]


def instances(turn: int) -> list[dict[str, Any]]:
    """A host with services, each with a check."""
    node = f"host-{turn}-{{n}}"
    ops: list[dict[str, Any]] = [
        {"Node": {"Verb": "set", "Node": {"Node": node, "Address": "10.1.2.3"}}}
    ]
    for i in range(INSTANCES):
        service = {
            "ID": f"web-{i}",
            "Service": f"web-{i}-{{n%200}}",
            "Port": 8080 + i,
            "Tags": ["v1"],
        }
        check = {
            "Node": node,
            "CheckID": f"up-{i}",
            "Name": "up",
            "Status": "passing",
            "ServiceID": f"web-{i}",
        }
        ops += [
            {"Service": {"Verb": "set", "Node": node, "Service": service}},
            {"Check": {"Verb": "set", "Check": check}},
        ]
    return ops


def fill(bench: Bench, server: Server, count: int, what: Any) -> float:
    """So many transactions; how many a second."""
    begin = time.monotonic()
    for turn in range(0, count, TURN):
        bench.seed(server, min(TURN, count - turn), "/v1/txn", json.dumps(what(turn)), '{"Results')
    return count / (time.monotonic() - begin)


def handed_over(servers: Cluster) -> float:
    """Return the milliseconds from a leadership transfer to the next accepted write."""
    leader = servers.leader()

    def accepts_a_write():
        return leader.request("PUT", "/v1/kv/next", b"1").status == 200

    begin = time.monotonic()
    leader.request("PUT", "/v1/operator/raft/transfer-leader")
    until("an accepted write", accepts_a_write, interval_s=0)
    return (time.monotonic() - begin) * 1e3


@case("large", "see the rows")
def large(bench: Bench, name: str, _: str) -> list[Row]:
    count = int(1_000_000 * (MILLIONS if not bench.quick else 0.001))
    rows = []
    with bench.cluster({"limits": {"state_max_size": 12 << 30, "state_max_live": 2_000_000}}) as t:
        rate = INSTANCES * fill(bench, t.leader(), -(-count // INSTANCES), instances)
        rows.append(Row(f"{name}: {count:,} instances", "", value=rate, figure=f"{rate:,.0f} /s"))
        rate = KEYS * fill(bench, t.leader(), -(-10 * count // KEYS), keys)
        rows.append(Row(f"{name}: {10 * count:,} keys", "", value=rate, figure=f"{rate:,.0f} /s"))
        for label, s in (("leader", t.leader()), ("follower", t.followers()[0])):
            rss = memory_of(s)
            rows.append(
                Row(
                    f"{name}: memory of the {label}",
                    "",
                    value=rss[1] / MIB,
                    rss=rss,
                    figure=f"{rss[1] / MIB:,.0f} MiB, and page cache",
                )
            )
        times = sorted(handed_over(t) for _ in range(2 if bench.quick else 10))
        rows.append(
            Row(
                f"{name}: lead handed over",
                "≤ 100 ms",
                value=times[-1],
                figure=f"{times[-1]:.0f} ms, worst of {len(times)}",
                p50=f"{statistics.median(times):.0f} ms",
            )
        )
        away = t.followers()[0]
        away.kill()
        start_ms = timed_start(away)
        rows.append(
            Row(
                f"{name}: a server starts after kill -9",
                "≤ 1 s",
                value=start_ms / 1e3,
                figure=f"{start_ms / 1e3:.2f} s",
            )
        )
        gaps = sorted(gap(t, 9) for _ in range(1 if bench.quick else 5))
        rows.append(
            Row(
                f"{name}: leader killed",
                "≤ 1,000 ms",
                value=gaps[-1],
                figure=f"{gaps[-1]:.0f} ms, worst of {len(gaps)}",
                p50=f"{statistics.median(gaps):.0f} ms",
            )
        )
    return rows
