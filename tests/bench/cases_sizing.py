"""What one server needs for 100, 10,000 and 100,000 instances, and the rates that it reaches."""

from __future__ import annotations

import itertools
import json
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from functools import partial

from tests.bench.cases import case
from tests.bench.kit import MIB, Bench, Row, memory_of, timed_start
from tests.bench.rounds import BRIEFLY, alternate, checked, sampled
from tests.support.harness import Server

SIZES = (100, 10_000, 100_000)
REGISTER = "/v1/catalog/register"


class Catalog:
    """Each service has ten instances with a check, on a node of its own."""

    def __init__(self, bench: Bench, server: Server, count: int) -> None:
        self.bench, self.server, self.count = bench, server, count
        self.service = f"web-{{n%{count // 10}}}"
        self.versions = itertools.count()
        bench.seed(server, count, REGISTER, self.registration(), "true")

    def registration(self) -> str:
        instance = f"web-{{n%{self.count}}}"
        service = {"ID": instance, "Service": self.service, "Port": 8080}
        service["Tags"] = [f"v{next(self.versions)}-{{n}}"]
        check = {"CheckID": instance, "ServiceID": instance, "Name": "up", "Status": "passing"}
        node = {"Node": f"host-{{n%{self.count // 10}}}", "Address": "10.0.0.1"}
        return json.dumps(node | {"Service": service, "Check": check})

    def usage(self) -> Iterator[tuple[str, float]]:
        """Yield sizes in bytes."""
        yield from zip(("memory", "anonymous"), memory_of(self.server), strict=True)
        files = [path for path in self.server.data_dir.rglob("*") if path.is_file()]
        yield "disk", sum(path.stat().st_blocks * 512 for path in files)

    def http_rate(self, *options: str) -> float:
        address = ("-a", self.server.http_port, "-c", 32)
        return checked(self.bench.load("http", *address, *options, *BRIEFLY))

    def register_rate(self) -> float:
        return self.http_rate("-m", "PUT", "-u", REGISTER, "-b", self.registration(), "-e", "true")

    def health_rate(self) -> float:
        return self.http_rate("-u", f"/v1/health/service/{self.service}?passing")

    def dns_rate(self) -> float:
        question = ("-q", f"{self.service}.service.consul", "-y", 33, "-c", 16, "-W", 6)
        return checked(self.bench.load("dns", "-a", self.server.dns_port, *question, *BRIEFLY))

    def start_ms(self) -> float:
        self.server.stop()
        return float(timed_start(self.server))


@case("sizing")
def sizing(bench: Bench, name: str, _target: str) -> list[Row]:
    rows: list[Row] = []
    with ExitStack() as stack:
        catalogs = {
            size: Catalog(bench, stack.enter_context(bench.server()), 100 if bench.quick else size)
            for size in SIZES
        }

        def in_turns(label: str, measure: Callable[[Catalog], float], unit: str) -> None:
            loads = {f"{name}-{label}-{size}": partial(measure, c) for size, c in catalogs.items()}
            rows.extend(alternate(bench, loads, unit, 9).values())

        in_turns("health", Catalog.health_rate, "/s")
        in_turns("dns", Catalog.dns_rate, "/s")
        for size, catalog in catalogs.items():
            for label, used in catalog.usage():
                rows.append(sampled(f"{name}-{label}-{size}", [used / MIB], "MiB"))
        in_turns("start", Catalog.start_ms, "ms")
        in_turns("register", Catalog.register_rate, "/s")
    return rows
