"""One command that concerns very many rows: how long the writes of others wait for it.
tests/bench/bench_hold.c measures more of them, without disk and network."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable
from typing import Any

from tests.bench.cases import case
from tests.bench.kit import (
    Bench,
    Row,
    Wrong,
    memory_of,
    micro,
    register,
)
from tests.support.harness import Server

Act = Callable[[Bench, Server, int], tuple[str, str, Any]]
NODE = '{"Node":"big","Address":"10.0.0.1","SkipNodeUpdate":true,'


def keys(bench: Bench, server: Server, count: int) -> tuple[str, str, Any]:
    bench.seed(server, count, "/v1/kv/many/{n}", "x" * 100, "true")
    return "DELETE", "/v1/kv/many/?recurse", None


def routes(bench: Bench, server: Server, count: int) -> tuple[str, str, Any]:
    """Each key defines a route of another service."""
    bench.seed(server, count, "/v1/kv/routes/s-{n}/main", "/path", "true")
    return "DELETE", "/v1/kv/routes/?recurse", None


def checks(bench: Bench, server: Server, count: int) -> tuple[str, str, Any]:
    register(server, {"Node": "big", "Address": "10.0.0.1"})
    bench.seed(
        server,
        count,
        "/v1/catalog/register",
        NODE + '"Check":{"CheckID":"c-{n}","Name":"alive","Status":"passing"}}',
        "true",
    )
    return "PUT", "/v1/catalog/deregister", {"Node": "big"}


def instance(bench: Bench, server: Server, count: int) -> tuple[str, str, Any]:
    """One instance has all the checks."""
    register(
        server, {"Node": "big", "Address": "10.0.0.1", "Service": {"ID": "web", "Service": "web"}}
    )
    bench.seed(
        server,
        count,
        "/v1/catalog/register",
        NODE + '"Check":{"CheckID":"c-{n}","Name":"alive","Status":"passing","ServiceID":"web"}}',
        "true",
    )
    return "PUT", "/v1/catalog/deregister", {"Node": "big", "ServiceID": "web"}


def services(bench: Bench, server: Server, count: int) -> None:
    register(server, {"Node": "big", "Address": "10.0.0.1"})
    bench.seed(
        server,
        count,
        "/v1/catalog/register",
        NODE + '"Service":{"ID":"s-{n}","Service":"s-{n}","Port":80}}',
        "true",
    )


def node(bench: Bench, server: Server, count: int) -> tuple[str, str, Any]:
    services(bench, server, count)
    return "PUT", "/v1/catalog/deregister", {"Node": "big"}


def address(bench: Bench, server: Server, count: int) -> tuple[str, str, Any]:
    services(bench, server, count)
    return "PUT", "/v1/catalog/register", {"Node": "big", "Address": "10.0.0.2"}


def locks(bench: Bench, server: Server, count: int) -> tuple[str, str, Any]:
    session = server.put("/v1/session/create", {"NodeChecks": []})["ID"]
    bench.seed(server, count, "/v1/kv/many/{n}?acquire=" + session, "x" * 100, "true")
    return "PUT", "/v1/session/destroy/" + session, None


def longest(bench: Bench, server: Server, act: tuple[str, str, Any] | None) -> float:
    """The longest that one of the PUTs over one connection waits, in ms; the act comes in their
    midst, and early: what is not answered in the end does not count."""
    found: dict[str, Any] = {}

    def load() -> None:
        found.update(
            bench.load(
                "http",
                "-a",
                server.http_port,
                "-c",
                1,
                "-m",
                "PUT",
                "-u",
                "/v1/kv/other/{n%1000}",
                "-b",
                "value {n}",
                "-e",
                "true",
                "-w",
                0.3,
                "-d",
                8 if act else 3,
            )
        )

    thread = threading.Thread(target=load)
    thread.start()
    time.sleep(1)
    if act and server.request(*act).body != b"true":
        raise Wrong(f"{act[0]} {act[1]} was refused")
    thread.join()
    if not found or found["errors"]:
        raise Wrong("the other client was refused")
    return float(found["max_us"]) / 1e3


def held(name: str, seed: Act) -> None:
    @case(f"held-{name}", "≤ 20 ms")
    def measure(bench: Bench, name: str, target: str) -> list[Row]:
        """100,000 rows. p50 is the longest wait without the act, just before: what disk and
        machine do."""
        count = 10000 if bench.quick else 100000
        # -dev does not sync the log. The disk's latency would hide the measured delay.
        with bench.server({"bootstrap_expect": None}, args=["-dev"]) as s:
            act = seed(bench, s, count)
            time.sleep(1)
            quiet = longest(bench, s, None)
            waited = longest(bench, s, act)
            return [
                Row(
                    name,
                    target,
                    value=waited,
                    figure=f"{waited:.1f} ms",
                    p50=micro(quiet * 1e3),
                    rss=memory_of(s),
                )
            ]


for _name, _seed in (
    ("keys", keys),
    ("routes", routes),
    ("checks", checks),
    ("instance", instance),
    ("services", node),
    ("address", address),
    ("locks", locks),
):
    held(_name, _seed)
