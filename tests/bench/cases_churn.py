"""Reads of a service with 1,000 instances, without changes and with 100 changes a second."""

from __future__ import annotations

import statistics
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from tests.bench.cases import case
from tests.bench.kit import Bench, Row, Wrong, micro
from tests.support.harness import Server

INSTANCES, CHANGES_PER_S, WRITERS = 1000, 100, 8
Load = Callable[[Bench, Server], dict[str, Any]]

HEALTH = "/v1/health/service/web?passing"


def register(server: Server, number: int, tag: str) -> None:
    """Register one of the instances. Their health list has about 1.4 MB."""
    address = f"10.1.{number // 250}.{number % 250 + 1}"
    instance = {"ID": f"web-{number}", "Name": "web", "Address": address, "Port": 8080}
    check = {"TTL": "1h", "Status": "passing"}
    server.put("/v1/agent/service/register", instance | {"Tags": [tag], "Check": check})


def with_changes(bench: Bench, server: Server, load: Load) -> dict[str, Any]:
    """Apply the load while the instances get new tags, one after another."""
    with ThreadPoolExecutor(WRITERS + 1) as pool:
        result, begin, writes = pool.submit(load, bench, server), time.monotonic(), []
        while not result.done():
            writes.append(pool.submit(register, server, len(writes) % INSTANCES, str(begin)))
            time.sleep(max(0, begin + len(writes) / CHANGES_PER_S - time.monotonic()))
        late = sum(not write.done() for write in writes)
        for write in writes:
            write.result()
    if late > len(writes) / 20 and not bench.quick:
        raise Wrong(f"{late} of {len(writes)} changes were late")
    return result.result()


def churn_case(kind: str, percent: int, load: Load) -> None:
    @case(f"churn-{kind}", f"≥ {percent} %")
    def measure(bench: Bench, name: str, target: str) -> list[Row]:
        with bench.server() as server:
            for number in range(INSTANCES):
                register(server, number, "first")
            pairs = [
                (load(bench, server), with_changes(bench, server, load))
                for _ in range(1 if bench.quick else 3)
            ]
        for result in (result for pair in pairs for result in pair):
            if result["errors"]:
                raise Wrong(result["error"])
        share = statistics.median(busy["rate"] / quiet["rate"] * 100 for quiet, busy in pairs)
        quiet, busy = pairs[-1]
        figure = f"{share:.0f} % of {quiet['rate']:,.0f} /s"
        return [Row(name, target, share, figure, micro(busy["p50_us"]), micro(busy["p99_us"]))]


def dns_load(record_type: int) -> Load:
    def load(bench: Bench, server: Server) -> dict[str, Any]:
        question = ("-q", "web.service.consul", "-y", record_type, "-c", 16, "-W", 6)
        return dict(bench.load("dns", "-a", server.dns_port, *question, *bench.timed()))

    return load


churn_case("dns-a", 80, dns_load(1))
churn_case("dns-srv", 80, dns_load(33))
churn_case("health", 50, lambda bench, s: bench.http(s, 32, HEALTH))
churn_case("health-gzip", 50, lambda bench, s: bench.http(s, 32, HEALTH, "-z"))
