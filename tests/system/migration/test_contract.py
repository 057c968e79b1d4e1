"""The stand-in accepts and rejects the same requests as Consul 1.16.4.

samples/contract.txt has one line for each request below. README.md says how to record it again.
"""

import json
import os

import pytest

from tests.support.harness import until
from tests.system.migration.consul_snapshots import SAMPLES, secrets_by_description
from tests.system.migration.following import CURRENT, RECENT, set_fence

pytestmark = [pytest.mark.ci, pytest.mark.consuls(*RECENT)]

RECORDING = SAMPLES / "contract.txt"
ID_1, ID_2 = (f"0000000{n}-2222-3333-4444-555555555555" for n in (1, 2))
WEB = {"ID": "web-1", "Service": "web"}


class Recorder:
    """Sends requests, and notes their outcomes without the wording of errors."""

    def __init__(self, consul):
        self.consul, self.lines = consul, []

    def send(self, name, method, path, body=None, **options):
        response = self.consul.request(method, path, body, **options)
        details = ""
        if response.status == 409:
            details = f"operations {[error['OpIndex'] for error in response.json()['Errors']]}"
        elif response.status in (429, 503) or response.text.strip() in ("true", "false"):
            details = response.text.strip()  # Rollcall compares the text of a rate limit
        self.lines.append(f"{name}: {response.status} {details}".strip())
        return response

    def register(self, name, **fields):
        body = {"Node": "n1", "Address": "192.0.2.9", **fields}
        self.send(f"register {name}", "PUT", "/v1/catalog/register", body)

    def deregister(self, name, **fields):
        self.send(f"deregister {name}", "PUT", "/v1/catalog/deregister", fields)

    def txn(self, name, *operations):
        self.send(f"txn {name}", "PUT", "/v1/txn", list(operations))

    def session(self, name, **fields):
        body = {"Node": "n1", "NodeChecks": ["alive"], **fields}
        response = self.send(f"session {name}", "PUT", "/v1/session/create", body)
        return response.json()["ID"] if response.status == 200 else None

    def note_limits(self):
        """Note the settings from which Rollcall proves the fence."""
        agent = self.consul.get("/v1/agent/self")
        limits = [agent["DebugConfig"][f"RequestLimits{name}"] for name in ("Mode", "WriteRate")]
        servers = [s["Node"] for s in self.consul.get("/v1/operator/raft/configuration")["Servers"]]
        self.lines.append(f"    limits of {agent['Config']['NodeName']} in {servers}: {limits}")

    def note_state(self):
        """Note the external nodes with their instances and checks, and the test's keys."""
        nodes = {
            node["Node"]: sorted(
                [service["ID"] for service in node["Services"] or []]
                + [f"{check['CheckID']}={check['Status']}" for check in node["Checks"] or []]
            )
            for node in self.consul.get("/v1/internal/ui/nodes")
            if node["Node"] != "server-1"
        }
        entries = self.consul.get("/v1/kv/?recurse")
        locks = {e["Key"]: bool(e.get("Session")) for e in entries if "/" not in e["Key"]}
        self.lines.append(f"    state: {json.dumps([nodes, locks], sort_keys=True)}")


def operation(kind, verb, node="n1", **fields):
    if kind == "KV":
        return {kind: {"Verb": verb, **fields}}
    if kind == "Service":
        return {kind: {"Verb": verb, "Node": node, kind: fields}}
    return {kind: {"Verb": verb, kind: {"Node": node, **fields}}}


def registrations(r):
    r.send("register invalid JSON", "PUT", "/v1/catalog/register", "{")
    r.register("without a node", Node="")
    r.register("without an address", Address="")
    r.register("with an invalid node ID", ID="1")
    r.register("an ID without a name", Service={"ID": "web-1"})
    r.register("a wildcard address", Service={**WEB, "Address": "0.0.0.0"})
    proxy = {"Service": "p", "Kind": "connect-proxy", "Proxy": {"DestinationServiceName": "web"}}
    r.register("a proxy without a port", Service=proxy)
    r.register("a proxy without a destination", Service={**proxy, "Port": 1, "Proxy": {}})
    for name, meta in {
        "a dot in a key": {"a.b": ""},
        "an empty key": {"": "1"},
        "a reserved key": {"consul-a": ""},
        "a long key": {"k" * 129: ""},
        "a long value": {"k": "é" * 257},
        "65 pairs": {str(n): "" for n in range(65)},
    }.items():
        r.register(f"metadata with {name}", Service={**WEB, "Meta": meta})
    r.register("a check of a missing instance", Check={"CheckID": "c", "ServiceID": "x"})
    r.register("a check of another node", Service=WEB, Check={"CheckID": "c", "Node": "n2"})
    r.register("a check without an ID", Service=WEB, Checks=[{"Status": "passing"}])
    r.note_state()
    r.register("the largest metadata", Service={**WEB, "Meta": {"k" * 128: "v" * 512}})
    r.register("any node metadata", NodeMeta={"consul-a.b": "v" * 513})
    r.register("a name without an ID", Service={"Service": "a b", "Port": 70000})
    r.register("a check with only a name", Check={"Name": "c", "ServiceID": "web-1"})
    r.register("an unknown status", Check={"CheckID": "d", "Status": "odd"})
    r.register("an instance without a name and an ID", Node="n2", Service={"Port": 1})
    r.register("with SkipNodeUpdate", Node="n2", Address="", SkipNodeUpdate=True)
    r.note_state()
    r.register("an instance in another case", Service={"Service": "A B"})
    r.register("a check in another case", Check={"CheckID": "D", "Status": "passing"})
    r.register("a node in another case", Node="N2", Address="192.0.2.10")
    r.note_state()
    r.register("a node ID", Node="n3", ID=ID_1)
    r.register("another ID of an external node", Node="n3", ID=ID_2)
    r.register("another name of an ID", Node="n4", ID=ID_2)
    r.register("another ID of a live agent", Node="server-1", ID=ID_1)
    r.deregister("without a node", ServiceID="web-1")
    r.deregister("a missing node", Node="n9")
    r.deregister("a missing instance", Node="n1", ServiceID="x")
    r.deregister("an instance in another case", Node="N1", ServiceID="a B")
    r.deregister("a check", Node="n1", CheckID="d")
    r.deregister("a node in another case", Node="n2")
    r.note_state()


def transactions(r):
    key, check = operation("KV", "set", Key="a"), operation("Check", "set", CheckID="c")
    r.send("txn invalid JSON", "PUT", "/v1/txn", "[")
    r.txn("with 129 operations", *[key] * 129)
    r.txn("delete an instance without its name", key, operation("Service", "delete", ID="a b"))
    r.txn("a check of a missing node", check, operation("Check", "set", "n9", CheckID="c"))
    r.txn("a check of a missing instance", operation("Check", "set", CheckID="c", ServiceID="x"))
    r.txn("an instance of a missing node", operation("Service", "set", "n9", **WEB))
    r.txn("invalid metadata", operation("Service", "set", **WEB, Meta={"a.b": ""}))
    r.txn("an unknown verb", key, operation("Check", "add", CheckID="c"))
    r.txn("two errors", operation("Node", "delete", ""), key, operation("KV", "set", Key=""))
    r.note_state()
    r.txn("with 128 operations", *[key] * 128)
    r.txn(
        "delete missing objects",
        operation("Service", "delete", "n9", **WEB),
        operation("Check", "delete", "n9", CheckID="c"),
        operation("Node", "delete", "n9"),
    )
    r.txn(
        "an instance and then its check",
        operation("Service", "set", **WEB),
        operation("Check", "set", CheckID="c", ServiceID="web-1", Status="warning"),
        operation("Service", "set", "N1", ID="a b", Service="web"),
    )
    r.txn("delete under another name", operation("Service", "delete", ID="A B", Service="x"))
    r.txn("delete a node in another case", operation("Node", "delete", "N4"))
    r.note_state()


def sessions(r):
    r.register("two checks", Checks=[{"CheckID": "alive", "Status": "passing"}, {"Name": "down"}])
    r.session("on a missing node", Node="n9")
    r.session("with a missing check", NodeChecks=["serfHealth"])
    r.session("with a missing check in Checks", Checks=["x"])
    r.session("with a missing service check", ServiceChecks=[{"ID": "x"}])
    r.session("with a critical check", NodeChecks=["down"])
    r.session("with an unknown behavior", Behavior="keep")
    for ttl in ["9s", "10", "25h", "0s", "24h"]:
        r.session(f"with the TTL {ttl}", TTL=ttl)
    r.session("on a node in another case", Node="N1")
    r.session("with an empty Checks", Checks=[], NodeChecks=["x"])
    r.send("session without a body", "PUT", "/v1/session/create")
    first = r.session("with a warning", NodeChecks=["c"])
    second = r.session("that deletes its keys", Behavior="delete")
    for name, target in [
        ("acquire with a missing session", f"a?acquire={ID_1}"),
        ("acquire", f"a?acquire={first}"),
        ("acquire a held lock", f"a?acquire={second}"),
        ("release the lock of another session", f"a?release={second}"),
        ("acquire another key", f"b?acquire={second}"),
        ("cas with a stale index", "a?cas=1"),
        ("cas of a new key", "c?cas=0"),
        ("without a name", ""),
    ]:
        r.send(f"key {name}", "PUT", f"/v1/kv/{target}", "1")
    r.send("key with a large value", "PUT", "/v1/kv/d", b"x" * (512 * 1024 + 1))
    r.note_state()
    r.txn("fail a check", operation("Check", "set", CheckID="alive", Status="critical"))
    r.send("renew after a failure", "PUT", f"/v1/session/renew/{second}")
    r.send("renew", "PUT", f"/v1/session/renew/{first}")
    r.deregister("the instance of a session", Node="n1", ServiceID="web-1")
    r.send("renew after a deregistration", "PUT", f"/v1/session/renew/{first}")
    r.send("destroy a missing session", "PUT", f"/v1/session/destroy/{first}")
    r.note_state()


def tokens(r):
    for name, token in [("app", secrets_by_description()["app"]), ("no", None), ("unknown", ID_1)]:
        for key in ["orders/limit", "orders/secret/key", "public/motd"]:
            for method in ["GET", "PUT"]:
                r.send(f"{name} token {method} {key}", method, f"/v1/kv/{key}", token=token)
        r.send(f"{name} token snapshot", "GET", "/v1/snapshot", token=token)
        r.send(f"{name} token create a token", "PUT", "/v1/acl/token", {}, token=token)
    token = r.send("token create", "PUT", "/v1/acl/token", {}).json()
    for name in ["token", "deleted token"]:
        r.send(f"{name} read", "GET", "/v1/acl/token/self", token=token["SecretID"])
        r.send(f"{name} delete", "DELETE", f"/v1/acl/token/{token['AccessorID']}")


def polls(r):
    """Rollcall polls the blocking queries that exceed the limit of connections."""

    def index_of(name, target):
        return r.send(f"poll {name}", "GET", f"/v1/kv/{target}").headers["X-Consul-Index"]

    r.consul.limit_connections(150)
    limit = r.consul.get("/v1/agent/self")["DebugConfig"]["HTTPMaxConnsPerClient"]
    key, prefix = index_of("a key", "orders/limit"), index_of("a prefix", "orders/?recurse")
    same_key = index_of("an unchanged key", f"orders/limit?index={key}&wait=1ms") == key
    names = f"orders/?recurse&index={prefix}&wait=1ms&keys&separator=/"
    same_prefix = index_of("the names of a prefix", names) == prefix
    r.lines.append(f"    connections: {limit}, equal indexes: {[same_key, same_prefix]}")


def limits(r):
    session = r.consul.put("/v1/session/create")["ID"]
    r.note_limits()
    set_fence(r.consul, True)
    r.note_limits()
    r.register("with the fence")
    r.deregister("with the fence", Node="n1")
    r.txn("with the fence", operation("KV", "set", Key="a"))
    r.session("with the fence")
    r.send("renew with the fence", "PUT", f"/v1/session/renew/{session}")
    r.send("token with the fence", "PUT", "/v1/acl/token", {})
    r.send("read with the fence", "GET", "/v1/kv/a")
    snapshot = r.send("save with the fence", "GET", "/v1/snapshot").body
    r.send("restore with the fence", "PUT", "/v1/snapshot", snapshot)
    r.note_state()
    r.consul.set_limits(read_rate=0)
    until("the limit", lambda: r.consul.request("GET", "/v1/kv/a").status != 200)
    paths = "kv/a internal/ui/nodes acl/tokens agent/self snapshot operator/raft/configuration"
    for path in paths.split():
        r.send(f"read {path} above the limit", "GET", f"/v1/{path}")


def test_outcomes_equal_the_recording(start_consul, consul_kind):
    recorder = Recorder(start_consul(host=False))
    for requests in [registrations, transactions, sessions, tokens, polls, limits]:
        requests(recorder)
    if consul_kind == CURRENT and os.environ.get("RECORD"):
        RECORDING.write_text("".join(f"{line}\n" for line in recorder.lines))
    assert recorder.lines == RECORDING.read_text().splitlines()
