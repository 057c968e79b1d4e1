"""Readers of the feed: how long after it was sent a change is at all of them."""

from __future__ import annotations

import json

from tests.bench.cases import case, registration
from tests.bench.cases_blocking import settled_rss
from tests.bench.kit import (
    Bench,
    Row,
    Wrong,
    memory_of,
    micro,
    register,
)

SERVICES, RATE = 400, 500


@case("feed-10000", "≤ 100 ms")
def feed(bench: Bench, name: str, target: str) -> list[Row]:
    """10,000 readers follow 400 services, of which 500 instances a second change. The figure is by
    when 99 of 100 changes have come to a reader; none may be missing. CPU is that of a change at a
    reader."""
    readers = 1000 if bench.quick else 10000
    with bench.server() as s:
        for n in range(SERVICES):
            register(s, registration(0, name=f"s{n}"))
        before = settled_rss(s)
        with bench.tool(
            "feed",
            "-a",
            s.http_port,
            "-p",
            s.process.pid,
            "-c",
            readers,
            "-r",
            SERVICES,
            "-R",
            RATE,
            "-w",
            3 if bench.quick else 6,
            "-d",
            2 if bench.quick else 10,
        ) as load:
            r = json.loads(load.line())
            rss = memory_of(s)  # while they are there
    wanted = sum(
        readers // SERVICES + (n % SERVICES < readers % SERVICES) for n in range(r["changes"])
    )
    if r["errors"] or r["ops"] != wanted:
        raise Wrong(
            f"{r['ops']} of {wanted} changes came to readers, {r['errors']} errors: {r['error']}"
        )
    return [
        Row(
            name,
            target,
            value=r["p99_us"] / 1e3,
            rss=rss,
            cpu=micro(r["cpu_us"]),
            p50=micro(r["p50_us"]),
            p99=micro(r["p99_us"]),
            figure=f"{r['p99_us'] / 1e3:.0f} ms, {(rss[1] - before) / readers / 1024:.2f} KiB each",
        )
    ]
