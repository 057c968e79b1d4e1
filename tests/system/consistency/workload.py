"""Random writes of every kind, and the reads that are checked after each write."""

from __future__ import annotations

import json
import random
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any
from urllib.parse import quote

NODES = ["n1", "n2", "n3"]
SERVICES = ["web", "db", "mail"]
TAGS = ["v1", "v2", "primary"]
ENVS = ["prod", "dev"]
STATUSES = ["passing", "warning", "critical"]
KEYS = ["a", "a/b", "a/b/c", "a/x", "b", "config/app/port"]
AGENT_NODE = "node1"
ACCESS_LEVELS = ["read", "read", "write", "deny"]
GUEST_TOKEN = "00000000-0000-0000-0000-00000000000b"

WAKE_S = 30.0  # the time within which a change must wake its blocking queries
WRITES = 40  # in each round, which starts with an empty server

Body = dict[str, Any] | list[Any] | str | None


@dataclass(frozen=True)
class Write:
    """A request that may change the state."""

    method: str
    path: str
    body: Body = None
    files: dict[str, str] | None = None  # the new contents of the configuration directory

    def __str__(self) -> str:
        body = (
            ""
            if self.body is None
            else f" '{self.body if isinstance(self.body, str) else json.dumps(self.body)}'"
        )
        return f"{self.method} {self.path}{body}" + (f" with {self.files}" if self.files else "")

    def send(self, server):
        """Apply the write to a server that add_config_dir() has prepared. Return the Response."""
        if self.files is not None:
            directory = server.directory / "definitions"
            for old in directory.iterdir():
                old.unlink()
            for name, text in self.files.items():
                (directory / name).write_text(text)
        return server.request(self.method, self.path, self.body)


def add_config_dir(server):
    """Give a stopped server an empty directory for service definitions."""
    directory = server.directory / "definitions"
    directory.mkdir()
    server.args.append(f"-config-dir={directory}")


class Writer:
    """Generates writes from a seed. A write may refer to an object that does not exist."""

    def __init__(self, rng: random.Random) -> None:
        self.rng = rng
        self.sessions: list[str] = []
        self.queries: list[str] = []
        self.reloads = True
        self.named_ports = True
        # Whether files and the API use the same IDs. A restart then reverts an entry to its file.
        self.shares_ids = False
        self.policy_id = ""  # the policy of GUEST_TOKEN, or empty without ACLs

    def next(self) -> Write:
        kinds: list[tuple[int, Callable[[], Write]]] = [
            (6, self.register),
            (3, self.register_node),
            (3, self.register_check),
            (3, self.deregister),
            (4, self.agent_service),
            (2, self.agent_deregister),
            (3, self.agent_check),
            (2, self.maintenance),
            (6, self.kv),
            (2, self.kv_delete),
            (3, self.txn),
            (2, self.session),
            (1, self.destroy),
            (2, self.lock),
            (1, self.query),
            (1, self.query_delete),
            (1, self.event),
            (1, self.coordinate),
        ]
        if self.reloads:
            kinds.append((4, self.reload))
        if self.policy_id:
            kinds.append((8, self.policy))
        return self.rng.choices([k for _, k in kinds], [n for n, _ in kinds])[0]()

    # ---- the catalog ----

    def node(self) -> dict[str, Any]:
        n = self.rng.choice(NODES)
        return {
            "Node": n,
            "Address": f"10.0.{self.rng.randrange(2)}.{n[1]}",
            "NodeMeta": {"env": self.rng.choice(ENVS)},
        }

    def service(self) -> dict[str, Any]:
        name = self.rng.choice(SERVICES)
        s: dict[str, Any] = {
            "ID": f"{name}-{self.rng.randrange(2)}",
            "Service": name,
            "Port": 8000 + self.rng.randrange(3),
            "Tags": self.rng.sample(TAGS, self.rng.randrange(3)),
        }
        if self.rng.random() < 0.3:
            s["Meta"] = {"version": str(self.rng.randrange(3))}
        if self.rng.random() < 0.2:
            s["Address"] = f"10.1.0.{self.rng.randrange(3) + 1}"
        if self.rng.random() < 0.2:
            path = f"/{name}/v{self.rng.randrange(2)}"
            s["Meta"] = {"route-1": path + self.rng.choice(["", " port=admin"])}
        if self.rng.random() < 0.2 and self.named_ports:
            s["Ports"] = [
                {"Name": "http", "Port": s.pop("Port"), "Default": True},
                {"Name": "admin", "Port": 9000 + self.rng.randrange(2)},
            ]
        return s

    def register(self) -> Write:
        body = self.node() | {"Service": self.service()}
        if self.rng.random() < 0.5:
            body["Check"] = {
                "CheckID": "c-" + body["Service"]["ID"],
                "Name": "c",
                "ServiceID": body["Service"]["ID"],
                "Status": self.rng.choice(STATUSES),
            }
        return Write("PUT", "/v1/catalog/register", body)

    def register_node(self) -> Write:
        return Write("PUT", "/v1/catalog/register", self.node())

    def register_check(self) -> Write:
        return Write(
            "PUT",
            "/v1/catalog/register",
            self.node()
            | {
                "Check": {
                    "CheckID": "alive",
                    "Name": "alive",
                    "Status": self.rng.choice(STATUSES),
                    "Output": str(self.rng.randrange(3)),
                }
            },
        )

    def deregister(self) -> Write:
        body = {"Node": self.rng.choice(NODES)}
        what = self.rng.randrange(4)
        if what < 2:
            body["ServiceID"] = f"{self.rng.choice(SERVICES)}-{self.rng.randrange(2)}"
        elif what == 2:
            body["CheckID"] = self.rng.choice(["alive", "c-web-0", "c-db-1"])
        return Write("PUT", "/v1/catalog/deregister", body)

    # ---- the agent ----

    def agent_service(self) -> Write:
        s = self.service()
        s["Name"] = s.pop("Service")
        if self.rng.random() < 0.5:
            s["Check"] = {
                "CheckID": "ttl-" + s["ID"],
                "TTL": "1h",
                "Status": self.rng.choice(STATUSES),
            }
        return Write("PUT", "/v1/agent/service/register", s)

    def service_id(self) -> str:
        return f"{self.rng.choice(SERVICES)}-{self.rng.randrange(2)}"

    def agent_deregister(self) -> Write:
        return Write("PUT", f"/v1/agent/service/deregister/{self.service_id()}")

    def agent_check(self) -> Write:
        verb = self.rng.choice(["pass", "warn", "fail"])
        return Write("PUT", f"/v1/agent/check/{verb}/ttl-{self.service_id()}")

    def maintenance(self) -> Write:
        on = self.rng.choice(["true", "false"])
        return Write("PUT", f"/v1/agent/service/maintenance/{self.service_id()}?enable={on}")

    def reload(self) -> Write:
        """Replace the service definitions in the configuration directory."""
        files = {}
        for n in range(self.rng.randrange(3)):
            s = self.service()
            s["Name"] = s.pop("Service")
            if not self.shares_ids or self.rng.random() < 0.7:
                s["ID"] = f"{s['Name']}-f{n}"
            if self.rng.random() < 0.5:
                s["Check"] = {
                    "CheckID": "ttl-" + s["ID"],
                    "TTL": "1h",
                    "Status": self.rng.choice(STATUSES),
                }
            s["EnableTagOverride"] = self.rng.random() < 0.3
            files[f"{n}.json"] = json.dumps({"Service": s})
        return Write("PUT", "/v1/agent/reload", files=files)

    # ---- keys, sessions, queries ----

    def kv(self) -> Write:
        return Write("PUT", f"/v1/kv/{self.rng.choice(KEYS)}", str(self.rng.randrange(5)))

    def kv_delete(self) -> Write:
        return Write(
            "DELETE", f"/v1/kv/{self.rng.choice(KEYS)}{self.rng.choice(['', '', '?recurse'])}"
        )

    def txn(self) -> Write:
        ops: list[dict[str, Any]] = []
        for _ in range(self.rng.randrange(1, 4)):
            n = self.node()
            ops.append(
                self.rng.choice(
                    [
                        {"KV": {"Verb": "set", "Key": self.rng.choice(KEYS), "Value": "eA=="}},
                        {"KV": {"Verb": "delete-tree", "Key": "a/"}},
                        {
                            "Node": {
                                "Verb": "set",
                                "Node": {
                                    "Node": n["Node"],
                                    "Address": n["Address"],
                                    "Meta": n["NodeMeta"],
                                },
                            }
                        },
                        {"Service": {"Verb": "set", "Node": n["Node"], "Service": self.service()}},
                        {
                            "Check": {
                                "Verb": "set",
                                "Check": {
                                    "Node": n["Node"],
                                    "CheckID": "alive",
                                    "Name": "alive",
                                    "Status": self.rng.choice(STATUSES),
                                },
                            }
                        },
                    ]
                )
            )
        return Write("PUT", "/v1/txn", ops)

    def session(self) -> Write:
        return Write(
            "PUT",
            "/v1/session/create",
            {
                "Node": self.rng.choice([AGENT_NODE, *NODES]),
                "LockDelay": "0s",
                "Behavior": self.rng.choice(["release", "delete"]),
                "NodeChecks": [],
            },
        )

    def destroy(self) -> Write:
        return Write("PUT", f"/v1/session/destroy/{self.rng.choice(self.sessions or ['none'])}")

    def lock(self) -> Write:
        verb = self.rng.choice(["acquire", "acquire", "release"])
        key, session = self.rng.choice(KEYS), self.rng.choice(self.sessions or ["none"])
        return Write("PUT", f"/v1/kv/{key}?{verb}={session}", "l")

    def query(self) -> Write:
        return Write(
            "POST",
            "/v1/query",
            {
                "Name": f"q{self.rng.randrange(3)}",
                "Service": {"Service": self.rng.choice(SERVICES)},
            },
        )

    def query_delete(self) -> Write:
        return Write("DELETE", f"/v1/query/{self.rng.choice(self.queries or ['none'])}")

    # ---- ACLs ----

    def policy(self) -> Write:
        """Replace the rules of GUEST_TOKEN."""
        rules = []
        for resource in self.rng.sample(["service", "node", "key", "session", "query", "event"], 4):
            prefix = self.rng.choice(["", "w", "n", "a", "db"])
            rules.append(
                f'{resource}_prefix "{prefix}" {{ policy = "{self.rng.choice(ACCESS_LEVELS)}" }}'
            )
        return Write(
            "PUT", f"/v1/acl/policy/{self.policy_id}", {"Name": "guest", "Rules": "\n".join(rules)}
        )

    # ---- others ----

    def event(self) -> Write:
        return Write("PUT", "/v1/event/fire/deploy", "x")

    def coordinate(self) -> Write:
        return Write(
            "PUT",
            "/v1/coordinate/update",
            {
                "Node": self.rng.choice(NODES),
                "Coord": {
                    "Vec": [self.rng.randrange(5) / 100] * 8,
                    "Error": 1.5,
                    "Adjustment": 0,
                    "Height": 0.00001,
                },
            },
        )

    def record_ids(self, w: Write, body: bytes) -> None:
        """Save the ID in the response to a write, so that later writes can refer to it."""
        if w.path == "/v1/session/create" and body.startswith(b"{"):
            self.sessions.append(json.loads(body)["ID"])
        if w.path == "/v1/query" and body.startswith(b"{"):
            self.queries.append(json.loads(body)["ID"])


def consul_reads() -> list[str]:
    """Return Consul's blocking queries, with each parameter that changes their dependencies."""
    prod = "node-meta=env:prod"
    out = [
        "/v1/catalog/nodes",
        f"/v1/catalog/nodes?{prod}",
        "/v1/catalog/nodes?near=n1",
        f"/v1/catalog/nodes?filter={quote('Meta.env == prod')}",
        "/v1/catalog/services",
        f"/v1/catalog/services?{prod}",
        "/v1/health/state/any",
        f"/v1/health/state/any?{prod}",
        "/v1/health/state/critical",
        "/v1/health/state/passing?near=n1",
        "/v1/session/list",
        "/v1/query",
        "/v1/event/list",
        "/v1/event/list?name=other",
        "/v1/coordinate/nodes",
        "/v1/coordinate/node/n1",
        "/v1/kv/?recurse",
        "/v1/kv/a/?recurse",
        "/v1/kv/a/?keys&separator=/",
        "/v1/kv/?keys",
        "/v1/kv/none/?recurse",
    ]
    out += [f"/v1/kv/{k}" for k in KEYS]
    for n in [AGENT_NODE, *NODES]:
        out += [
            f"/v1/catalog/node/{n}",
            f"/v1/catalog/node-services/{n}",
            f"/v1/health/node/{n}",
            f"/v1/session/node/{n}",
        ]
    for s in SERVICES:
        out += [
            f"/v1/catalog/service/{s}",
            f"/v1/catalog/service/{s}?tag=v1",
            f"/v1/catalog/service/{s}?{prod}",
            f"/v1/catalog/service/{s}?near=n1",
            f"/v1/catalog/service/{s}?filter={quote('ServicePort == 8001')}",
            f"/v1/health/checks/{s}",
            f"/v1/health/checks/{s}?{prod}",
            f"/v1/health/service/{s}",
            f"/v1/health/service/{s}?passing",
            f"/v1/health/service/{s}?passing&tag=v1",
            f"/v1/health/service/{s}?{prod}",
            f"/v1/health/service/{s}?near=n2",
            f"/v1/health/service/{s}?filter={quote('Node.Meta.env == prod')}",
        ]
    every = f"{prod}&near=n1&tag=v1&passing&recurse&filter="
    return out + [
        f"{p}?{every}"
        for p in (
            "/v1/catalog/nodes",
            "/v1/catalog/services",
            "/v1/health/state/any",
            "/v1/health/state/critical",
            "/v1/query",
            "/v1/session/list",
            "/v1/coordinate/nodes",
            *[
                f"/v1/{p}/{name}"
                for name in ("n1", "web", "none")
                for p in (
                    "catalog/node",
                    "catalog/node-services",
                    "catalog/service",
                    "health/node",
                    "health/checks",
                    "health/service",
                    "session/node",
                    "coordinate/node",
                    "kv",
                )
            ],
        )
    ]


def rollcall_reads() -> list[str]:
    """Return the blocking queries that only Rollcall has."""
    return [
        "/v1/routes",
        "/v1/routes?service=web",
        "/v1/routes/service/web",
        "/v1/routes/conflicts",
        "/v1/routes/errors",
        "/v1/routes/match?host=x&path=/web/v1",
        "/v1/routes/render/nginx?allow_empty",
        "/v1/routes/render/haproxy?allow_empty",
        "/v1/routes/render/prometheus",
        "/v1/operator/usage",
    ]


def as_guest(paths: list[str]) -> list[str]:
    """Return the paths with GUEST_TOKEN as their token."""
    return [f"{p}{'&' if '?' in p else '?'}token={GUEST_TOKEN}" for p in paths]


def nonblocking_reads() -> list[str]:
    """Return the reads that do not support ?index=."""
    return [
        "/v1/agent/services",
        "/v1/agent/checks",
        "/v1/query/q1/execute",
        "/v1/catalog/datacenters",
        *[f"/v1/agent/service/{s}-0" for s in SERVICES],
        *[f"/v1/agent/health/service/name/{s}" for s in SERVICES],
    ]


def dns_questions() -> list[tuple[str, str]]:
    out = [
        (f"{n}.node.consul", k) for n in (AGENT_NODE, *NODES) for k in ("A", "AAAA", "TXT", "ANY")
    ]
    for s in SERVICES:
        out += [(f"{s}.service.consul", k) for k in ("A", "AAAA", "SRV", "ANY")]
        out += [
            (f"{s}.service.admin.port.consul", "SRV"),
            (f"v1.{s}.service.consul", "A"),
            (f"_{s}._tcp.service.consul", "SRV"),
            (f"_{s}._primary.service.consul", "SRV"),
        ]
    out += [(f"q{i}.query.consul", "SRV") for i in range(3)]
    return out + [(f"{n}.0.{net}.10.in-addr.arpa", "PTR") for n in (1, 2, 3) for net in (0, 1)]
