"""The cost of a pick in the C library, also beside the build that the variable BASELINE names."""

from __future__ import annotations

import os
import subprocess
from functools import partial
from pathlib import Path

from tests.bench.cases import case, instances
from tests.bench.kit import Bench, Row
from tests.bench.rounds import alternate, ratio
from tests.support.harness import ROOT

LIBRARY = "librollcall.so.0"


def pick_ns(address: str, library: Path, threads: int, *options: str) -> float:
    command = [str(ROOT / "build/bench-pick"), str(library), str(threads), *options]
    return float(subprocess.check_output(command, env={"CONSUL_HTTP_ADDR": address}))


@case("pick")
def pick(bench: Bench, name: str, _target: str) -> list[Row]:
    """A row's name has the numbers of instances and threads."""
    rows = []
    for count, threads in ((3, 1), (1000, 1), (3, 2)):
        with bench.server() as server:
            instances(server, count)
            label, address = f"{name}-{count}-{threads}", server.http_address
            now = partial(pick_ns, address, ROOT / "build" / LIBRARY, threads)
            measures = {label: now, f"{label}-avoiding": partial(now, "avoid")}
            if "BASELINE" in os.environ:
                library = Path(os.environ["BASELINE"]).with_name(LIBRARY)
                measures[f"{label}-then"] = partial(pick_ns, address, library, threads)
            ours, avoiding, *theirs = alternate(bench, dict(measures), "ns", 11).values()
        rows += [ours, avoiding, *theirs]
        rows += [ratio(f"{label}-vs-then", ours, row, "≤ 1") for row in theirs]
    return rows
