"""Measurements in short alternating rounds, so that a slow phase of the machine affects all."""

from __future__ import annotations

import math
import statistics
from collections.abc import Callable
from typing import Any

from tests.bench.kit import Bench, Row, Wrong

ROUNDS = 21
BRIEFLY = ("-w", 0.1, "-d", 0.35)  # the generator's options for one round


def significant(value: float, digits: int = 2) -> str:
    """Format a value with this number of significant digits."""
    if value == 0:
        return "0"
    rounded = float(f"{value:.{digits}g}")
    return f"{rounded:,.{max(0, digits - 1 - math.floor(math.log10(abs(rounded))))}f}"


def summary(samples: list[float], unit: str, digits: int = 2) -> str:
    """Format the median and the range."""
    low, median, high = (significant(f(samples), digits) for f in (min, statistics.median, max))
    return f"{median} {unit}".rstrip() + (f" ({low}\N{EN DASH}{high})" if low != high else "")


def sampled(name: str, samples: list[float], unit: str, target: str = "", digits: int = 2) -> Row:
    row = Row(name, target, statistics.median(samples), summary(samples, unit, digits))
    row.samples = samples
    return row


def ratio(name: str, row: Row, divisor: Row, target: str = "") -> Row:
    """Divide the results of each round, and return the median."""
    pairs = zip(row.samples, divisor.samples, strict=True)
    return sampled(name, [first / second for first, second in pairs], "times", target)


def guard(sign: str, accepted: float, unit: str = "", margin: float = 0.2) -> str:
    """Return a target that detects a regression from an accepted result, beyond the noise."""
    bound = accepted * (1 + margin if sign == "≤" else 1 - margin)
    return f"{sign} {bound:.3g} {unit}".rstrip() + f" (guard; accepted: {accepted:g})"


def checked(result: dict[str, Any], field: str = "rate") -> float:
    """Return a field of the generator's result, which must have no errors."""
    if result["errors"] or not result["ops"]:
        raise Wrong(result["error"] or "no response")
    return float(result[field])


def alternate(
    bench: Bench, measures: dict[str, Callable[[], float]], unit: str, rounds: int = ROUNDS
) -> dict[str, Row]:
    """Run each measurement once in each round, and reverse their order between rounds."""
    samples: dict[str, list[float]] = {name: [] for name in measures}
    for number in range(1 if bench.quick else rounds):
        for name in reversed(measures) if number % 2 else measures:
            samples[name].append(measures[name]())
    return {name: sampled(name, values, unit) for name, values in samples.items()}
