"""The data sets of the growth cases, and the operations that are measured on them."""

from __future__ import annotations

import itertools
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from tests.bench.kit import Bench, Wrong
from tests.support.harness import Server

Action = Callable[["State"], object]


def instance(name: str, number: str, node: str, status: str = "passing") -> dict[str, Any]:
    """Return the catalog registration of an instance with one route and one check."""
    identifier = f"{name}-{number}"
    return {
        "Node": node,
        "Address": "10.0.0.1",
        "Service": {
            "ID": identifier,
            "Service": name,
            "Port": 8080,
            "Tags": ["v1"],
            "Address": f"10.1.{int(number) // 250 % 250}.{int(number) % 250 + 1}",
            "Meta": {"route-main": f"/{name}/*"},
        },
        "Check": {
            "CheckID": identifier,
            "Name": "alive",
            "Status": status,
            "ServiceID": identifier,
        },
    }


def transaction(bodies: list[dict[str, Any]]) -> list[dict[str, Any]]:
    operations: list[dict[str, Any]] = []
    for body in bodies:
        node = body["Node"]
        operations += [
            {"Node": {"Verb": "set", "Node": {"Node": node, "Address": body["Address"]}}},
            {"Service": {"Verb": "set", "Node": node, "Service": body["Service"]}},
            {"Check": {"Verb": "set", "Check": {**body["Check"], "Node": node}}},
        ]
    return operations


@dataclass
class State:
    """A server with a data set. For each unit, `big` has one instance and the store has ten keys.

    As many instances belong to `services` other services. The service `small` has five instances
    in every data set.
    """

    server: Server
    units: int
    services: int
    counter: itertools.count[int] = field(default_factory=itertools.count)
    index: int = 0  # after the data set was written
    saved: bytes = b""
    undo_index: str = ""  # set while `big` is deregistered

    def fill(self, bench: Bench) -> None:
        bodies = [instance("small", str(n), f"small-{n}") for n in range(5)]
        for n in range(self.units):
            bodies.append(instance("big", str(n), f"host-{n // 10}"))
            bodies.append(instance(f"other{n % self.services}", str(n), f"host-{n // 10}"))
        for first in range(0, len(bodies), 40):
            self.server.put("/v1/txn", transaction(bodies[first : first + 40]))
        bench.seed(self.server, 10 * self.units, "/v1/kv/app/{n%3}/{n}", "x" * 100, "true")
        self.server.put("/v1/kv/single", "x")
        self.send("POST", "/v1/query", {"Name": "nearest", "Service": {"Service": "big"}})
        self.index = int(self.server.request("GET", "/v1/kv/single").headers["X-Consul-Index"])

    def send(self, method: str, path: str, body: object = None, status: int = 200) -> bytes:
        response = self.server.request(method, path, body)
        if response.status != status:
            raise Wrong(f"{method} {path}: status {response.status}: {response.text[:200]}")
        return bytes(response.body)

    def change(self) -> None:
        """Change an instance of `big` and of `small`, and a key, which outdates cached results."""
        number = next(self.counter)
        bodies = [instance("big", "0", "host-0"), instance("small", "0", "small-0")]
        for body in bodies:
            body["Service"]["Tags"] = ["changed", str(number)]
            body["Check"]["Output"] = str(number)
        key = {
            "KV": {"Verb": "set", "Key": "app/00000000/00000000", "Value": "eA==", "Flags": number}
        }
        self.send("PUT", "/v1/txn", [*transaction(bodies), key])


@dataclass
class Operation:
    """`run` is measured, after `prepare`. `result_grows` is true if its result has the size of
    the data set."""

    name: str
    run: Action
    prepare: Action = State.change
    result_grows: bool = False
    repeats: int = 40


def get(path: str, status: int = 200) -> Action:
    """Return a read with a new URL each time, which bypasses the response cache."""

    def read(state: State) -> None:
        unique = f"{'&' if '?' in path else '?'}unique={next(state.counter)}"
        state.send("GET", path.replace("{index}", str(state.index)) + unique, status=status)

    return read


def poll(path: str) -> Action:
    """Return a read that repeats its URL, as a consumer does. The change outdates its response."""
    return lambda state: state.send("GET", path)


def resolve(name: str, kind: str, answers: int = 1) -> Action:
    def query(state: State) -> None:
        response = state.server.query(name.replace("{n}", str(next(state.counter))), kind)
        if bool(response.answer) != bool(answers):
            raise Wrong(f"{kind} {name}: {response}")

    return query


def register_and_deregister(routes: bool) -> Action:
    name = "big" if routes else "plain"
    body = instance(name, "99999", "host-0")
    if not routes:
        del body["Service"]["Meta"]

    def write(state: State) -> None:
        state.send("PUT", "/v1/catalog/register", body)
        state.send(
            "PUT", "/v1/catalog/deregister", {"Node": "host-0", "ServiceID": f"{name}-99999"}
        )

    return write


def change_status(state: State) -> None:
    for status in ("critical", "passing"):
        state.send("PUT", "/v1/catalog/register", instance("big", "1", "host-0", status))


def write_64_keys(state: State) -> None:
    flags = next(state.counter)
    keys = [
        {"Verb": "set", "Key": f"batch/{n}", "Value": "eA==", "Flags": flags} for n in range(64)
    ]
    state.send("PUT", "/v1/txn", [{"KV": key} for key in keys])


def maintenance(state: State) -> None:
    for enable in (True, False):
        body = {"Service": "big", "IDs": ["big-2"], "Enable": enable}
        state.send("PUT", "/v1/x/maintenance", body)


def save(state: State) -> None:
    state.saved = state.send("GET", "/v1/snapshot")


def restore(state: State) -> None:
    state.send("PUT", "/v1/snapshot", state.saved)


def nothing(_: State) -> None:
    pass


def deregister_big(state: State) -> None:
    response = state.server.request("PUT", "/v1/x/deregister", {"Service": "big"})
    state.undo_index = response.headers["X-Rollcall-Undo-Index"]


def restore_big(state: State) -> None:
    body = {"Service": "big", "Undo": True, "Since": state.undo_index}
    state.send("PUT", "/v1/x/deregister", body)
    state.undo_index = ""


def grows(name: str, run: Action, prepare: Action = State.change, repeats: int = 5) -> Operation:
    return Operation(name, run, prepare, result_grows=True, repeats=repeats)


GATEWAYS = ("nginx", "haproxy", "traefik", "caddy", "apisix-json", "kong")

OPERATIONS = [
    Operation("register, no route", register_and_deregister(routes=False), nothing),
    Operation("register in big, with a route", register_and_deregister(routes=True), nothing),
    Operation("check status", change_status, nothing),
    Operation("transaction of 64 keys", write_64_keys, nothing),
    Operation("x/maintenance, one of big", maintenance, nothing),
    Operation("health/service/small", get("/v1/health/service/small")),
    Operation("health/service/big ?tag, one instance", poll("/v1/health/service/big?tag=changed")),
    Operation("health/state/critical", get("/v1/health/state/critical")),
    Operation("catalog/node", get("/v1/catalog/node/host-0")),
    Operation("DNS SRV big", resolve("big.service.consul", "SRV")),
    Operation("DNS A big", resolve("big.service.consul", "A")),
    Operation("DNS prepared query", resolve("nearest.query.consul", "A")),
    Operation("DNS unknown node", resolve("missing-{n}.node.consul", "A", answers=0)),
    Operation("kv ?keys&separator", get("/v1/kv/app/?keys&separator=/")),
    Operation("x/explain small", get("/v1/x/explain?service=small")),
    Operation("x/explain unknown", get("/v1/x/explain?service=missing", status=404)),
    Operation("x/events small", get("/v1/x/events?service=small&limit=20")),
    Operation("x/kv-history", get("/v1/x/kv-history/app/00000000/00000000?limit=10")),
    Operation("x/service/small", get("/v1/x/service/small")),
    Operation("x/complete", get("/v1/x/complete?resource=service&q=small")),
    Operation("key ?at", get("/v1/kv/single?at={index}")),
    Operation("health/service/small ?at", get("/v1/health/service/small?at={index}")),
    grows("health/service/big", get("/v1/health/service/big")),
    grows("health/service/big ?at", get("/v1/health/service/big?at={index}")),
    grows("catalog/services", get("/v1/catalog/services")),
    grows("x/overview", get("/v1/x/overview"), repeats=40),
    *(grows(f"routes/render/{name}", get(f"/v1/routes/render/{name}")) for name in GATEWAYS),
    grows("kv ?recurse", get("/v1/kv/app/?recurse")),
    grows("snapshot", save, nothing, 3),
    grows("snapshot with history", get("/v1/snapshot?history"), nothing, 3),
    grows("x/deregister big", deregister_big, lambda s: s.undo_index and restore_big(s), 3),
    grows("undo of x/deregister", restore_big, lambda s: s.undo_index or deregister_big(s), 3),
    grows("restore", restore, save, 3),
]

# These results do not grow with the instances if the number of services stays the same.
OPERATIONS_ON_NAMES = [
    Operation("catalog/services, same names", get("/v1/catalog/services")),
    Operation("x/overview, same names", get("/v1/x/overview")),
    Operation("operator/usage, same names", get("/v1/operator/usage")),
]
