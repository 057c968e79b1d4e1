"""Compares the traces that two programs print for the same seeds."""

import itertools
import os
from concurrent.futures import ThreadPoolExecutor


def compare_traces(trace, tracers, seeds):
    """Prints the first difference of each seed, and returns True if the comparison has failed."""

    def compare(seed):
        before, after = (trace(tracer, seed) for tracer in tracers)
        if before != after:
            first = next(
                pair for pair in itertools.zip_longest(before, after) if pair[0] != pair[1]
            )
            print(f"seed {seed}", *first, sep="\n    ", flush=True)
        return len(before), before != after

    with ThreadPoolExecutor(os.cpu_count()) as pool:
        counts = list(pool.map(compare, range(1, 1 + seeds)))
    compared, differ = (sum(column) for column in zip(*counts, strict=True))
    print(f"{compared} lines compared, {differ} of {seeds} scenarios differ")
    return differ > 0 or compared == 0
