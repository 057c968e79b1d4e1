"""The cost of a registration and the memory, beside the build that the variable BASELINE names."""

from __future__ import annotations

import itertools
import os
import time
from collections.abc import Iterator
from functools import partial

from tests.bench.cases import KEYS, VALUE, case
from tests.bench.kit import MIB, Bench, Row, cpu_s, memory_of
from tests.bench.peers import Member, clusters, in_namespace
from tests.bench.rounds import alternate, checked, ratio, sampled
from tests.support.harness import until

INSTANCE = '"ID":"web-{n}","Address":"10.1.2.3","Port":8080,"Tags":["TAG"]'
AGENT = "/v1/agent/service/register"
REGISTRATIONS = {
    "catalog": (
        "/v1/catalog/register",
        '{"Node":"host-{n%1000}","Address":"10.0.0.1","Service":{"Service":"web-{n%100}",'
        + INSTANCE
        + "}}",
    ),
    "agent": (AGENT, '{"Name":"web-{n%100}",' + INSTANCE + "}"),
}
WITH_CHECK = '{"Name":"web-{n%100}","Check":{"TTL":"1h","Status":"passing"},' + INSTANCE + "}"
tags = itertools.count()


def write_us(bench: Bench, server: Member, path: str, body: str) -> float:
    """Send 10,000 writes that each change a record. Return the server's CPU time for one."""
    until("a leader", lambda: server.request("/v1/kv/first", b"1") == "true")
    options = ("-m", "PUT", "-u", path, "-b", body.replace("TAG", f"v{next(tags)}"))
    before = cpu_s(server.pid)
    checked(bench.load("http", "-a", server.port(8500), "-c", 32, "-n", KEYS, *options))
    return float(cpu_s(server.pid) - before) * 1e6 / KEYS


def measure(bench: Bench, name: str, programs: dict[str, str]) -> Iterator[Row]:
    for label, request in REGISTRATIONS.items():
        with clusters(bench, programs, 1) as servers:
            loads = {
                f"{name}-{label}-{build}": partial(write_us, bench, server, *request)
                for build, (server,) in servers.items()
            }
            ours, theirs = alternate(bench, loads, "µs", 11).values()
        yield from (ours, theirs, ratio(f"{name}-{label}", ours, theirs))
    with clusters(bench, programs, 1) as servers:
        for (server,) in servers.values():
            write_us(bench, server, AGENT, WITH_CHECK)
            write_us(bench, server, "/v1/kv/bench/{n}", VALUE)
            server.request("/v1/agent/checks")
        time.sleep(1)
        for part, label in enumerate(("memory", "anonymous")):
            ours, theirs = (
                sampled(f"{name}-{label}-{build}", [memory_of(server)[part] / MIB], "MiB")
                for build, (server,) in servers.items()
            )
            yield from (ours, theirs, ratio(f"{name}-{label}", ours, theirs))


@case("baseline")
def baseline(bench: Bench, name: str, _target: str) -> list[Row]:
    if "BASELINE" not in os.environ:
        return [Row(name, "", figure="needs BASELINE")]
    programs = {"now": bench.binary, "then": os.environ["BASELINE"]}
    return in_namespace(name, lambda: list(measure(bench, name, programs)))
