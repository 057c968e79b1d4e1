"""A write wakes a blocking query only if the result changes, or if Consul wakes the query too.

Each write of WRITES is sent while all queries of QUERIES block. consul_wakeups.json lists the
queries that Consul woke. To record it again, run this file as root with RECORD=1 CONSUL=PATH.
"""

import json
import os
import time
from pathlib import Path

import pytest

from tests.support.harness import until
from tests.system.consistency.blocking_queries import Queries, read_all
from tests.system.consistency.test_random_writes import ACL, CONSUL_CONFIG, content
from tests.system.consistency.workload import WAKE_S, Write

pytestmark = pytest.mark.ci

RECORDING = Path(__file__).with_name("consul_wakeups.json")
ACCESSOR = "aaaaaaaa-2222-3333-4444-555555555555"

# The objects n1, web, app/ and their session are watched. {names} are replaced by IDs.
QUERY_TABLE = """
    catalog/nodes catalog/nodes?node-meta=env:prod catalog/nodes?near=n1
    catalog/services catalog/services?node-meta=env:prod
    catalog/service/web catalog/service/web?node-meta=env:prod catalog/service/absent
    catalog/node/n1 catalog/node/empty catalog/node/absent
    catalog/node-services/n1 catalog/node-services/empty catalog/node-services/absent
    catalog/connect/web catalog/gateway-services/web
    health/node/n1 health/node/empty health/node/absent
    health/checks/web health/checks/web?node-meta=env:prod health/checks/absent
    health/state/any health/state/any?node-meta=env:prod health/state/warning
    health/service/web health/service/web?node-meta=env:prod health/service/absent
    health/connect/web health/ingress/web
    coordinate/nodes coordinate/node/n1 event/list query query/{query} operator/usage
    kv/app/a kv/app/absent kv/app/?recurse kv/app/?keys kv/absent/?recurse
    session/list session/info/{session} session/node/n1
    acl/tokens acl/token/self acl/token/{token} acl/policies acl/policy/name/first acl/roles
    acl/role/name/first acl/auth-methods acl/binding-rules
"""
QUERIES = QUERY_TABLE.split()

# docs/reference/differences.md lists these.
WAKE_MORE_OFTEN = {
    "catalog/nodes?node-meta=env:prod",
    "catalog/services?node-meta=env:prod",
    "catalog/service/web",
    "catalog/service/web?node-meta=env:prod",
    "health/checks/web?node-meta=env:prod",
    "health/state/any?node-meta=env:prod",
    "health/state/warning",
    "kv/absent/?recurse",
}
# The first never blocks. After a node's removal, a cached response of the others has an old index.
MAY_NOT_BLOCK = {"acl/token/self", "health/node/absent", "health/node/empty"}
EMPTY = (b"[]", b"null", b'{"Node":null,"Services":null}')


def register(node, env="dev", **fields):
    body = {"Node": node, "Address": "10.0.0.1", "NodeMeta": {"env": env}, **fields}
    return Write("PUT", "/v1/catalog/register", body)


def on_n1(**fields):
    return register("n1", "prod", **fields)


def deregister(node, **fields):
    return Write("PUT", "/v1/catalog/deregister", {"Node": node, **fields})


def service(name, port=1):
    return {"ID": name, "Service": name, "Port": port}


def check(name, status, service_id=""):
    return {"CheckID": name, "Name": name, "Status": status, "ServiceID": service_id}


def session(node):
    return Write("PUT", "/v1/session/create", {"Node": node, "NodeChecks": []})


def query(name):
    return Write("POST", "/v1/query", {"Name": name, "Service": {"Service": "web"}})


SETUP = [
    on_n1(Service=service("web"), Checks=[check("web", "warning", "web"), check("os", "passing")]),
    register("n2", Service=service("db"), Check=check("db", "passing", "db")),
    register("empty"),
    *(Write("PUT", f"/v1/kv/{key}", "1") for key in ("app/a", "app/b", "other/a", "other/b")),
    Write("PUT", "/v1/acl/policy", {"Name": "first"}),
    Write("PUT", "/v1/acl/role", {"Name": "first"}),
    Write("PUT", "/v1/acl/token", {"AccessorID": ACCESSOR}),
]

WRITES = {
    "repeat a registration": on_n1(Service=service("web")),
    "change the watched instance": on_n1(Service=service("web", 2)),
    "change another instance": register("n2", Service=service("db", 2)),
    "change the check of another instance": register("n2", Check=check("db", "critical", "db")),
    "change the check of the watched node": on_n1(Check=check("os", "critical")),
    "add a check to another node": register("n2", Check=check("os", "passing")),
    "change the check of the watched instance": on_n1(Check=check("web", "passing", "web")),
    "add another service": register("n2", Service=service("mail")),
    "remove another service": deregister("n2", ServiceID="mail"),
    "remove another check": deregister("n2", CheckID="os"),
    "add a node": register("n3"),
    "change the metadata of another node": register("n3", "test"),
    "remove another node": deregister("n3"),
    "change the watched key": Write("PUT", "/v1/kv/app/a", "2"),
    "repeat a value": Write("PUT", "/v1/kv/app/a", "2"),
    "change a key of the watched prefix": Write("PUT", "/v1/kv/app/b", "2"),
    "change another key": Write("PUT", "/v1/kv/other/a", "2"),
    "delete another key": Write("DELETE", "/v1/kv/other/b"),
    "create a session on another node": session("n2"),
    "create a session on the watched node": session("n1"),
    "create another query": query("second"),
    "fire an event": Write("PUT", "/v1/event/fire/deploy"),
    "create another policy": Write("PUT", "/v1/acl/policy", {"Name": "second"}),
    "create another role": Write("PUT", "/v1/acl/role", {"Name": "second"}),
    "create another token": Write("PUT", "/v1/acl/token", {}),
    "remove the watched instance": deregister("n1", ServiceID="web"),
    "remove the watched node": deregister("n1"),
}


def apply(node, write):
    response = write.send(node)
    assert response.status == 200, f"{write}: {response.text}"
    return response


def set_up(node):
    """Write the initial state. Return the entry of QUERIES for each path."""
    for write in SETUP:
        apply(node, write)
    ids = {"session": session("n1"), "query": query("first")}
    ids = {name: apply(node, write).json()["ID"] for name, write in ids.items()}
    return {"/v1/" + entry.format(token=ACCESSOR, **ids): entry for entry in QUERIES}


def record_consul(server):
    consul = server(binary=os.environ["CONSUL"], config=CONSUL_CONFIG | {"acl": ACL})
    entries, recording = set_up(consul), {}
    # Consul writes its own coordinate at any time.
    entries = {path: entry for path, entry in entries.items() if "coordinate" not in path}
    time.sleep(5)  # Consul updates its own catalog entry.
    for name, write in WRITES.items():
        with Queries(consul, entries) as queries:
            queries.block()
            assert not entries.keys() - set(queries.still_blocked(entries.keys(), 0.2)), name
            apply(consul, write)
            blocked = queries.still_blocked(entries.keys(), 0.4)
        recording[name] = [entry for path, entry in entries.items() if path not in blocked]
    lines = (f"{json.dumps(name)}: {json.dumps(woken)}" for name, woken in recording.items())
    RECORDING.write_text("{\n" + ",\n".join(lines) + "\n}\n")


def block_all(node, queries):
    """Like wait_until_blocked(), but from the log: the gauge can show the previous round."""

    def count():
        return node.log().count("Blocking query started waiting")

    def all_are_blocked():
        queries.receive(0)
        return count() - earlier == len(queries.pending)

    earlier = count()
    results = queries.block()
    until("the queries to block", all_are_blocked, interval_s=0.02)
    return results


def test_writes_wake_only_changed_results_and_the_queries_that_consul_wakes(request, server):
    if os.environ.get("RECORD"):
        request.getfixturevalue("network")  # Consul listens on all addresses.
        record_consul(server)
    node = server(config={"acl": ACL, "log_level": "debug"})
    entries, recording, needless = set_up(node), json.loads(RECORDING.read_text()), {}
    for name, write in WRITES.items():
        with Queries(node, entries) as queries:
            before = block_all(node, queries)
            blocked = set(queries.pending)
            assert {entries[path] for path in entries.keys() - blocked} <= MAY_NOT_BLOCK, name
            apply(node, write)
            after = read_all(node, entries)
            changed = {p for p in entries if content(p, before[p]) != content(p, after[p])}
            by_consul = {p for p in entries if entries[p] in recording[name]}
            # Consul wakes an empty result when a neighbour in its index changes.
            required = changed | {p for p in by_consul if after[p].body.strip() not in EMPTY}
            assert not queries.still_blocked(required, WAKE_S), name
            woken = blocked - set(queries.still_blocked(blocked, 0.05))
        needless[name] = {entries[path] for path in woken - changed - by_consul} - WAKE_MORE_OFTEN
    assert not {name: found for name, found in needless.items() if found}
