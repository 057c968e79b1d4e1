"""The cost of each operation with a data set, and with one that is ten times as large."""

from __future__ import annotations

import statistics
import time

from tests.bench.cases import case
from tests.bench.growth_state import OPERATIONS, OPERATIONS_ON_NAMES, Operation, State
from tests.bench.kit import Bench, Row, cpu_s, micro

FACTOR = 10
SETTLE_S = 0.002  # the kernel adds a thread's CPU time when the thread sleeps


def cost_us(state: State, operation: Operation) -> float:
    operation.prepare(state)
    time.sleep(SETTLE_S)
    before = cpu_s(state.server.process.pid)
    operation.run(state)
    time.sleep(SETTLE_S)
    return (cpu_s(state.server.process.pid) - before) * 1e6


def startup_us(state: State) -> float:
    state.server.restart()
    return cpu_s(state.server.process.pid) * 1e6


def growth_row(name: str, target: str, costs: list[list[float]], result_grows: bool) -> Row:
    """Compare the medians of pairs of costs. A result that grows is compared for each entry."""
    small, large = (statistics.median(column) for column in zip(*costs, strict=True))
    ratio = large / small / (FACTOR if result_grows else 1)
    figure = f"{ratio:.2f} times{' per entry' if result_grows else ''}"
    return Row(name, target, ratio, f"{figure} ({micro(small)} → {micro(large)})")


def compare(bench: Bench, target: str, operations: list[Operation], more_names: bool) -> list[Row]:
    units = 100 if bench.quick else 1000
    with bench.server() as first, bench.server() as second:
        states = [
            State(first, units, units // 5),
            State(second, FACTOR * units, units // 5 * (FACTOR if more_names else 1)),
        ]
        for state in states:
            state.fill(bench)
        rows = []
        for operation in operations:
            repeats = 1 if bench.quick else operation.repeats
            costs = [[cost_us(state, operation) for state in states] for _ in range(repeats)]
            name = f"growth: {operation.name}"
            rows.append(growth_row(name, target, costs, operation.result_grows))
        if more_names:
            costs = [[startup_us(state) for state in states] for _ in range(3)]
            rows.append(growth_row("growth: startup", target, costs, result_grows=True))
    return rows


@case("growth", "≤ 2 times")
def growth(bench: Bench, _: str, target: str) -> list[Row]:
    rows = compare(bench, target, OPERATIONS, more_names=True)
    return rows + compare(bench, target, OPERATIONS_ON_NAMES, more_names=False)
