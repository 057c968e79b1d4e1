"""What it costs to remember: writes with history beside the same writes without."""

from __future__ import annotations

import contextlib
import statistics

from tests.bench.cases import KEYS, VALUE, case
from tests.bench.kit import (
    Bench,
    Row,
    micro,
)

PAIRS = 8
TURNS = (False, True, True, False)  # with history?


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
