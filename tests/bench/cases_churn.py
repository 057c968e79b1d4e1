"""Reads of a service with 1,000 instances, without changes and with 100 changes a second."""

from __future__ import annotations

import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial

from tests.bench.cases import case
from tests.bench.kit import Bench, Row, Wrong
from tests.bench.rounds import alternate, checked
from tests.support.harness import Server

INSTANCES, CHANGES_PER_S, WRITERS = 1000, 100, 8
Load = Callable[[Bench, Server], float]

TIMED = ("-w", 0.1, "-d", 0.6)
HEALTH = "/v1/health/service/web"
# The metadata of the instances. They are in three zones, and the caller is in one of them.
KINDS = {"plain": {}, "zones": {"zone-aware": "true"}, "warmup": {"warmup": "1h"}}


class Service:
    def __init__(self, server: Server, meta: dict[str, str]) -> None:
        self.server, self.meta, self.changes = server, meta, INSTANCES
        self.late = 0  # changes that were unfinished at the end of their round
        for change in range(INSTANCES):
            self.register(change)

    def register(self, change: int) -> None:
        """Give one of the instances a new tag. Their health list has about 1.4 MB."""
        number = change % INSTANCES
        address = f"10.1.{number // 250}.{number % 250 + 1}"
        instance = {"ID": f"web-{number}", "Name": "web", "Address": address, "Port": 8080}
        instance |= {"Tags": [str(change)], "Meta": self.meta | {"zone": "abc"[number % 3]}}
        check = {"TTL": "1h", "Status": "passing"}
        self.server.put("/v1/agent/service/register", instance | {"Check": check})

    def share(self, bench: Bench, load: Load) -> float:
        """Return the rate with changes, in percent of the rate without them."""
        quiet = load(bench, self.server)
        with ThreadPoolExecutor(WRITERS + 1) as pool:
            busy, begin = pool.submit(load, bench, self.server), time.monotonic()
            writes = []
            while not busy.done():
                writes.append(pool.submit(self.register, self.changes))
                self.changes += 1
                time.sleep(max(0, begin + len(writes) / CHANGES_PER_S - time.monotonic()))
            self.late += sum(not write.done() for write in writes)
            for write in writes:
                write.result()
        self.server.disconnect()  # a later thread could find a connection that has timed out
        return busy.result() / quiet * 100


def dns_load(record_type: int, bench: Bench, server: Server) -> float:
    question = ("-q", "web.service.consul", "-y", record_type, "-c", 16, "-W", 6)
    return checked(bench.load("dns", "-a", server.dns_port, *question, *TIMED))


def http_load(options: tuple[str, ...], bench: Bench, server: Server) -> float:
    return checked(bench.load("http", "-a", server.http_port, "-c", 32, *options, *TIMED))


# Each load has the percentage that it should keep.
LOADS: dict[str, tuple[int, Load]] = {
    "dns-a": (80, partial(dns_load, 1)),
    "dns-srv": (80, partial(dns_load, 33)),
    "health": (50, partial(http_load, ("-u", HEALTH + "?passing"))),
    "health-gzip": (50, partial(http_load, ("-u", HEALTH, "-H", "Accept-Encoding: gzip"))),
}


@case("churn")
def churn(bench: Bench, name: str, _target: str) -> list[Row]:
    rows = []
    with ExitStack() as stack:
        config = {"locality": {"zone": "a"}}
        services = {
            kind: Service(stack.enter_context(bench.server(config)), meta)
            for kind, meta in KINDS.items()
        }
        for label, (percent, load) in LOADS.items():
            shares = {
                f"{name}-{label}-{kind}": partial(service.share, bench, load)
                for kind, service in services.items()
            }
            for row in alternate(bench, shares, "%", 15).values():
                row.target = f"≥ {percent} %"
                rows.append(row)
    for service in services.values():
        if service.late > (service.changes - INSTANCES) / 20 and not bench.quick:
            raise Wrong(f"{service.late} of {service.changes - INSTANCES} changes were late")
    return rows
