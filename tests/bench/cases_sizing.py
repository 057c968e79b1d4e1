"""What one server needs for 100 to 1,000,000 instances, and its rates and latencies."""

from __future__ import annotations

import itertools
import json
import threading
import time
import urllib.request
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from typing import Any

from tests.bench.cases import case
from tests.bench.kit import MIB, Bench, Row, Wrong, memory_of, micro, timed_start
from tests.bench.rounds import BRIEFLY, alternate, checked, ratio, sampled
from tests.support.harness import Server

SIZES = (100, 1_000, 10_000, 100_000, 1_000_000)
CONFIG = {"limits": {"state_max_live": 2_000_000}}
REGISTER = "/v1/catalog/register"
SEED_RUN = 10_000  # services that one run of the generator registers within its timeout
DEPLOYED = 10_000  # instances that a deployment replaces
RATIO_TARGETS = {"health": "≥ 0.5", "dns": "≥ 0.8"}  # of 100,000 instances to 1,000
MEMORY_TARGETS = {("anonymous", 100_000): "≤ 160 MiB"}
CONCURRENCY = {"health": ("-c", 32), "dns": ("-c", 16, "-W", 6)}


class Catalog:
    """Each service has ten instances with a check, on a node of its own."""

    def __init__(self, bench: Bench, server: Server, count: int) -> None:
        self.bench, self.server, self.count = bench, server, count
        self.service = f"web-{{n%{count // 10}}}"
        self.node = f"host-{{n%{count // 10}}}"
        self.prefix = "web"  # of the IDs of the instances that a deployment replaces
        self.versions = itertools.count()
        self.lookups = 0  # each run continues with the next service, so that all are read
        services = count // 10
        for first in range(0, services, SEED_RUN):
            amount = ("-f", first, "-n", min(services, SEED_RUN))
            self.write("/v1/txn", self.transaction(), *amount, want='{"Results')

    def records(self, instance: str) -> dict[str, Any]:
        service = {"ID": instance, "Service": self.service, "Port": 8080}
        service["Tags"] = [f"v{next(self.versions)}-{{n}}"]
        check = {"CheckID": instance, "ServiceID": instance, "Name": "up", "Status": "passing"}
        return {"Node": self.node, "Address": "10.0.0.1", "Service": service, "Check": check}

    def registration(self) -> str:
        return json.dumps(self.records(f"{self.prefix}-{{n%{self.count}}}"))

    def transaction(self) -> str:
        """Return a transaction that creates a whole service, which is faster than registrations."""
        node = {"Node": self.node}
        operations = [{"Node": {"Verb": "set", "Node": node | {"Address": "10.0.0.1"}}}]
        for first in range(0, self.count, self.count // 10):
            records = self.records(f"web-{{n+{first}}}" if first else "web-{n}")
            operations.append({"Service": {"Verb": "set", **node, "Service": records["Service"]}})
            operations.append({"Check": {"Verb": "set", "Check": node | records["Check"]}})
        return json.dumps(operations)

    def write(self, path: str, body: str, *options: object, want: str = "true") -> float:
        request = ("-c", 32, "-m", "PUT", "-u", path, "-b", body, "-e", want)
        return checked(self.bench.load("http", "-a", self.server.http_port, *request, *options))

    def look_up(self, kind: str, *options: object) -> dict:
        if kind == "health":
            path = f"/v1/health/service/{self.service}?passing"
            request = ("http", "-a", self.server.http_port, "-u", path)
        else:
            name = f"{self.service}.service.consul"
            request = ("dns", "-a", self.server.dns_port, "-q", name, "-y", 33)
        result = self.bench.load(*request, "-f", self.lookups, *options)
        self.lookups += result["ops"]
        return result

    def warm_up(self, kind: str) -> None:
        """Read every service at least once, and fill the caches."""
        wanted = self.lookups + max(self.count // 10, min(self.count, 100_000))
        while self.lookups < wanted:
            checked(self.look_up(kind, *CONCURRENCY[kind], "-w", 0, "-d", 1))

    def lookup_rate(self, kind: str) -> float:
        result = self.look_up(kind, *CONCURRENCY[kind], *BRIEFLY)
        self.lookups += result["ops"] // 2  # the generator does not count its warm-up
        return checked(result)

    def register_rate(self) -> float:
        return self.write(REGISTER, self.registration(), *BRIEFLY)

    def usage(self) -> Iterator[tuple[str, float]]:
        """Yield sizes in bytes."""
        yield from zip(("memory", "anonymous"), memory_of(self.server), strict=True)
        files = [path for path in self.server.data_dir.rglob("*") if path.is_file()]
        yield "disk", sum(path.stat().st_blocks * 512 for path in files)

    def start_ms(self) -> float:
        self.server.stop()
        return float(timed_start(self.server))

    def save_snapshot(self) -> None:
        url = f"http://127.0.0.1:{self.server.http_port}/v1/snapshot"
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with opener.open(url, timeout=300) as response:
            size = sum(len(part) for part in iter(partial(response.read, MIB), b""))
        if size < self.count:
            raise Wrong(f"the snapshot of {self.count} instances has only {size} bytes")

    def deploy(self) -> None:
        """Register instances with new IDs, and deregister the old ones."""
        amount = ("-n", min(self.count, DEPLOYED))
        removal = {"Node": self.node, "ServiceID": f"{self.prefix}-{{n}}"}
        self.prefix = "new" if self.prefix == "web" else "web"
        self.write(REGISTER, self.registration(), *amount)
        self.write("/v1/catalog/deregister", json.dumps(removal), *amount)

    def latencies(self, work: Callable[[], None] | None) -> dict[str, dict]:
        """Send paced lookups of both kinds. The work repeats from before the first to the last."""
        done = threading.Event()

        def repeat() -> None:
            while work is not None:
                work()
                if done.is_set():
                    return

        paced = ("-W", 1, "-R", 1000, "-D", "-w", 0.1, "-d", 0.2 if self.bench.quick else 2)
        with ThreadPoolExecutor(3) as pool:
            worker = pool.submit(repeat)
            try:
                runs = {kind: pool.submit(self.look_up, kind, *paced) for kind in CONCURRENCY}
                results = {kind: run.result() for kind, run in runs.items()}
            finally:
                done.set()
            worker.result()
        return results


def latency_rows(name: str, size: int, catalog: Catalog) -> Iterator[Row]:
    conditions = {"idle": None, "snapshot": catalog.save_snapshot, "deployment": catalog.deploy}
    for condition, work in conditions.items():
        for kind, result in catalog.latencies(work).items():
            p99_us = checked(result, "p99_us")
            row = sampled(f"{name}-{kind}-p99-{condition}-{size}", [p99_us / 1e3], "ms")
            row.p50, row.p99 = micro(result["p50_us"]), micro(p99_us)
            yield row


@case("sizing")
def sizing(bench: Bench, name: str, _target: str) -> list[Row]:
    rows: list[Row] = []
    with ExitStack() as stack:
        catalogs = {
            size: Catalog(
                bench, stack.enter_context(bench.server(CONFIG)), 100 if bench.quick else size
            )
            for size in SIZES
        }

        def in_turns(
            label: str, measure: Callable[[Catalog], float], unit: str, rounds: int
        ) -> dict[int, Row]:
            loads = {f"{name}-{label}-{size}": partial(measure, c) for size, c in catalogs.items()}
            results = alternate(bench, loads, unit, rounds).values()
            rows.extend(results)
            return dict(zip(SIZES, results, strict=True))

        for kind, target in RATIO_TARGETS.items():
            for catalog in catalogs.values():
                catalog.warm_up(kind)
            rates = in_turns(kind, partial(Catalog.lookup_rate, kind=kind), "/s", 7)
            rows.append(ratio(f"{name}-{kind}-ratio", rates[100_000], rates[1_000], target))
        for size, catalog in catalogs.items():
            for label, used in catalog.usage():
                target = MEMORY_TARGETS.get((label, size), "")
                rows.append(sampled(f"{name}-{label}-{size}", [used / MIB], "MiB", target))
        for size, catalog in catalogs.items():
            rows.extend(latency_rows(name, size, catalog))
        in_turns("start", Catalog.start_ms, "ms", 5)
        in_turns("register", Catalog.register_rate, "/s", 5)
    return rows


@case("service-metrics")
def service_metrics(bench: Bench, name: str, _target: str) -> list[Row]:
    """Scrape 10,000 services of ten instances, and change one instance before each scrape."""
    with bench.server(CONFIG) as server:
        catalog = Catalog(bench, server, 100 if bench.quick else 100_000)
        _, before = memory_of(server)
        times_ms = []
        for _ in range(11):
            catalog.write(REGISTER, catalog.registration(), "-n", 1)
            started = time.monotonic()
            response = server.request("GET", "/v1/x/metrics/services")
            times_ms.append((time.monotonic() - started) * 1e3)
            if response.text.count('state="passing"} 10\n') != catalog.count // 10:
                raise Wrong(f"the scrape lacks services: {response.text[:200]}")
        return [
            sampled(f"{name}-first", times_ms[:1], "ms"),
            sampled(f"{name}-later", times_ms[1:], "ms"),
            sampled(f"{name}-size", [len(response.body) / MIB], "MiB"),
            sampled(f"{name}-memory", [(memory_of(server)[1] - before) / MIB], "MiB"),
        ]
