"""The cost of history for writes, and the cost of reading one service's history."""

from __future__ import annotations

import contextlib
import json
import statistics

from tests.bench.cases import KEYS, VALUE, case
from tests.bench.kit import (
    Bench,
    Row,
    Wrong,
    micro,
)
from tests.support.harness import Server

PAIRS = 8
TURNS = (False, True, True, False)  # with history?
OTHER_INSTANCES = 500
SERVICE_READS = {  # the path, and the start of the expected response
    "events": ("/v1/x/events?service=web", "[{"),
    "explain": ("/v1/x/explain?service=web", "{"),
}


@case("history-writes", "≤ 5 % more")
def history_writes(bench: Bench, name: str, target: str) -> list[Row]:
    """CPU/op is that of a PUT with history; the figure is how much more that is than without. Two
    servers are loaded by turns, as the machine's pace changes; and there are eight such pairs, as
    no two servers are equally fast."""
    more, faster, cost = [], [], []
    for _ in range(1 if bench.quick else PAIRS):
        cpu, rate = {False: 0.0, True: 0.0}, {False: 0.0, True: 0.0}
        with contextlib.ExitStack() as both:
            servers = {
                kept: both.enter_context(bench.server({"history": {"max_size": int(kept) << 30}}))
                for kept in cpu
            }
            for kept in TURNS:
                r = bench.load(
                    "http",
                    "-a",
                    servers[kept].http_port,
                    "-p",
                    servers[kept].process.pid,
                    "-c",
                    32,
                    "-m",
                    "PUT",
                    "-e",
                    "true",
                    "-u",
                    "/v1/kv/bench/{n%" + str(KEYS) + "}",
                    "-b",
                    VALUE,
                    "-w",
                    0.3,
                    "-d",
                    2,
                )
                cpu[kept] += r["cpu_us"] / 2
                rate[kept] += r["rate"] / 2
        more.append(cpu[True] / cpu[False] - 1)
        faster.append(rate[True] / rate[False] - 1)
        cost.append(cpu[True])
    return [
        Row(
            name,
            target,
            value=statistics.mean(more) * 100,
            cpu=micro(statistics.mean(cost)),
            figure=f"{statistics.mean(more):+.1%} CPU, {statistics.mean(faster):+.1%} rate",
        )
    ]


def register_instances(bench: Bench, server: Server, name: str, count: int, status: str) -> None:
    """Write one check of count instances, which all services have on the same 20 nodes."""
    instance = f"{name}-{{n}}"
    body = {
        "Node": "host-{n%20}",
        "Address": "10.0.0.1",
        "Service": {"ID": instance, "Service": name, "Port": 80},
        "Check": {"CheckID": instance, "Name": "alive", "ServiceID": instance, "Status": status},
    }
    bench.seed(server, count, "/v1/catalog/register", json.dumps(body), "true")


def update_in_transactions(server: Server, changes: int) -> None:
    """Write about that many changes to another service, 100 in each transaction."""
    for port in range(1, changes // 100 + 1):
        instances = [{"ID": f"batch-{n}", "Service": "batch", "Port": port} for n in range(100)]
        operations = [{"Verb": "set", "Node": "batch-host", "Service": s} for s in instances]
        server.put("/v1/txn", [{"Service": operation} for operation in operations])


def service_read_costs(bench: Bench, other_changes: int) -> list[float]:
    """Return the CPU time in microseconds of each of SERVICE_READS, after that many changes."""
    with bench.server() as server:
        for status in ("passing", "critical", "passing", "critical"):
            register_instances(bench, server, "web", 20, status)
        for n in range(other_changes // 2 // OTHER_INSTANCES):
            status = "critical" if n // 2 % 2 else "passing"
            register_instances(bench, server, f"other{n % 2}", OTHER_INSTANCES, status)
        server.put("/v1/catalog/register", {"Node": "batch-host", "Address": "10.0.0.2"})
        update_in_transactions(server, other_changes // 2)
        costs = []
        for path, expected in SERVICE_READS.values():
            # The counter makes each URL unique, which bypasses the response cache.
            result = bench.http(server, 1, path + "&unique={n}", "-e", expected)
            if result["errors"]:
                raise Wrong(f"GET {path}: {result['error']}")
            costs.append(result["cpu_us"])
        return costs


@case("history-service", "≤ 2 times")
def history_service(bench: Bench, name: str, target: str) -> list[Row]:
    """Compare the reads of one service after N and after 10 N changes to other services."""
    changes = 1000 if bench.quick else 6000
    few, many = service_read_costs(bench, changes), service_read_costs(bench, 10 * changes)
    return [
        Row(
            f"{name} {read}",
            target,
            value=after / before,
            cpu=micro(after),
            figure=f"{after / before:.2f} times the CPU time ({micro(before)})",
        )
        for read, before, after in zip(SERVICE_READS, few, many, strict=True)
    ]
