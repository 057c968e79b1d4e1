"""The status, headers, content type and body of responses match /v1/openapi.json."""

import json
import re

import pytest

from tests.interop.clients.process import FAST_RAFT
from tests.system.kubernetes.heartbeats import running_sync

pytestmark = [pytest.mark.long, pytest.mark.release]

STREAMS = {"/v1/agent/monitor", "/v1/agent/metrics/stream", "/v1/x/feed"}
QUERIES = (
    "/v1/kv/dir/?recurse",
    "/v1/kv/dir/?keys",
    "/v1/kv/dir/a?raw",
    "/v1/kv/none",
    "/v1/kv/?index=x",
    "/v1/health/service/web?passing=x",
    "/v1/agent/metrics?format=prometheus",
    "/v1/agent/service/none",
    "/v1/session/info/none",
    "/v1/catalog/node/none",
    "/v1/catalog/node-services/none",
    "/v1/agent/health/service/id/none",
    "/v1/agent/health/service/name/web?format=text",
    "/v1/query/none",
    "/v1/health/state/warning",
    "/v1/catalog/services?dc=none",
    "/v1/catalog/services?filter=x",
    "/v1/event/list?name=deploy",
    "/v1/health/service/db",
    "/v1/catalog/service/db?near=outside",
    "/v1/routes?since=1",
    "/v1/routes?auth=x",
    "/v1/routes/match?path=/x",
    "/v1/routes/match?path=/x&method=POST",
    "/v1/routes/render/apisix-yaml",
    "/v1/routes/render/kong",
    "/v1/routes/render/none",
    "/v1/routes/service/web/none",
    "/v1/x/service/none",
    "/v1/x/change?dir=-1",
    "/v1/x/tape?n=0",
    "/v1/x/list/instances?service=web&from=2026-01-01T00:00:00Z",
    "/v1/x/search?q=e",
    "/v1/x/list/hosts",
    "/v1/x/list/none",
    "/v1/x/list/nodes?sort=x",
    *(f"/v1/x/list/{kind}" for kind in ("instances", "nodes", "routes", "sessions", "tokens")),
)


class Schema:
    """Validates values against the subset of JSON Schema that the document uses.

    The document lets a later version add fields and values. This validator is stricter: an object
    with `properties` has no other fields unless `additionalProperties` says so, and
    `x-extensible-enum` is a complete list.
    """

    TYPES = {
        "string": str,
        "boolean": bool,
        "object": dict,
        "array": list,
        "number": (int, float),
        "integer": int,
    }

    def __init__(self, document):
        self.components = document["components"]

    def follow(self, item):
        while "$ref" in item:
            _, _, kind, name = item["$ref"].split("/")
            item = self.components[kind][name]
        return item

    def merge(self, schema):
        """Return one object schema with the fields of all parts of `allOf`."""
        parts = [self.follow(part) for part in schema["allOf"]]
        return {
            "type": "object",
            "nullable": schema.get("nullable", False),
            "properties": {n: s for part in parts for n, s in part["properties"].items()},
            "required": [name for part in parts for name in part.get("required", ())],
        }

    def faults(self, value, schema, where="body"):
        schema = self.follow(schema)
        if "allOf" in schema:
            schema = self.merge(schema)
        if choices := schema.get("oneOf") or schema.get("anyOf"):
            tried = [self.faults(value, s, where) for s in choices]
            return [] if [] in tried else min(tried, key=len)
        kind = schema.get("type")
        if kind is None or (value is None and schema.get("nullable")):
            return []
        if not isinstance(value, self.TYPES[kind]) or (
            isinstance(value, bool) and kind in ("integer", "number")
        ):
            return [f"{where} is {json.dumps(value)[:60]}, not of type {kind}"]
        values = schema.get("enum") or schema.get("x-extensible-enum")
        if values and value not in values:
            return [f"{where} is {value!r}"]
        if kind == "array":
            return [
                f
                for i, v in enumerate(value)
                for f in self.faults(v, schema["items"], f"{where}[{i}]")
            ]
        return self.members(value, schema, where) if kind == "object" else []

    def members(self, value, schema, where):
        known = schema.get("properties", {})
        more = schema.get("additionalProperties", "properties" not in schema)
        faults = [f"{where} has no {n}" for n in schema.get("required", ()) if n not in value]
        for name, v in value.items():
            inner = known.get(name, more)
            if inner is False:
                faults.append(f"{where}.{name} is not described")
            elif inner is not True:
                faults += self.faults(v, inner, f"{where}.{name}")
        return faults


def populate(node):
    """Add an entry to every list. Return sample values for the path parameters."""
    node.put(
        "/v1/agent/service/register",
        {
            "ID": "web/1",
            "Name": "web",
            "Port": 80,
            "Tags": ["a"],
            "Meta": {"k": "v", "route-x": "GET /x", "route-y": "y"},
            "TaggedAddresses": {"wan": {"Address": "192.0.2.1", "Port": 1}},
            "Checks": [
                {"TTL": "10m", "Status": "passing"},
                {
                    "HTTP": "http://127.0.0.1:1/",
                    "Interval": "1h",
                    "Header": {"X": ["y"]},
                    "DeregisterCriticalServiceAfter": "90m",
                },
            ],
        },
    )
    node.put("/v1/agent/check/register", {"Name": "disk", "TTL": "10m"})
    node.put(
        "/v1/catalog/register",
        {
            "Node": "outside",
            "Address": "192.0.2.1",
            "NodeMeta": {"a": "b"},
            "Service": {"Service": "db", "Port": 1},
            "Check": {"Name": "x", "Status": "warning", "Definition": {"TCP": "192.0.2.1:1"}},
        },
    )
    node.put(
        "/v1/coordinate/update",
        {
            "Node": "outside",
            "Coord": {"Vec": [0.0] * 8, "Error": 1.5, "Adjustment": 0, "Height": 0.001},
        },
    )
    node.put("/v1/event/fire/deploy?service=web", "v1")
    session = node.put("/v1/session/create", {"TTL": "10m", "Checks": []})["ID"]
    node.put(f"/v1/kv/dir/a?acquire={session}", "value")
    node.put("/v1/kv/dir/b?flags=18446744073709551615", "")
    query = node.call("POST", "/v1/query", {"Name": "q", "Service": {"Service": "web"}})["ID"]
    node.call(
        "POST",
        "/v1/query",
        {
            "Name": "tmpl",
            "Template": {"Type": "name_prefix_match"},
            "Service": {"Service": "${name.suffix}"},
        },
    )
    return {
        "service": "web",
        "node": "r1",
        "state": "any",
        "key": "dir/a",
        "id": {"session": session, "query": query},
        "service_id": "web/1",
        "gateway": "none",
        "name": "x",
        "check_id": "disk",
        "type": "agent",
        "format": "nginx",
        "host": "preview.example.org",
        "kind": "services",
        "index": "1",
    }


@pytest.fixture(scope="module")
def populated(module_server):
    """A server for the tests that only read, its OpenAPI document, and the sample values."""
    node = module_server(name="r1", config=FAST_RAFT)
    running_sync(node, OutdatedSince="2027-01-01T00:00:00Z")
    return node, node.get("/v1/openapi.json"), populate(node)


def sample_target(path, values):
    def value(match):
        found = values[match[1]]
        if isinstance(found, dict):
            found = found.get(path.split("/")[2], "x")
        if path.endswith("/explain"):
            found = "tmplweb"
        if path == "/v1/coordinate/node/{node}":
            found = "outside"
        if path == "/v1/routes/service/{service}/{id}" and match[1] == "id":
            found = "x"
        return found

    return re.sub(r"\{(\w+)\}", value, path)


def find_operation(document, method, target):
    """Select the path as the server does: by the longest fixed prefix, and then by length."""
    paths = [
        path
        for path in document["paths"]
        if re.fullmatch(re.sub(r"\{\w+\}", ".*", path), target.partition("?")[0])
    ]
    best = max(paths, key=lambda path: (len(path.partition("{")[0]), len(path)))
    return document["paths"][best][method.lower()]


def response_faults(node, document, operation, target, method="GET", sent=None):
    schema, response = Schema(document), node.request(method, target, sent)
    status, body, headers = response.status, response.body, response.headers
    described = operation["responses"].get(str(status))
    if described is None:
        return [f"{status} is not described"]
    described = schema.follow(described)
    faults = [f"no {h}" for h in described.get("headers", {}) if h not in headers]
    kind = (headers.get("Content-Type") or "").partition(";")[0]
    content = described.get("content", {})
    if not content:
        return faults + (["a body that is not described"] if body else [])
    if kind not in content:
        return faults + [f"{status} of type {kind!r}"]
    if kind == "application/json":
        faults += schema.faults(json.loads(body), content[kind]["schema"])
    return faults


def test_every_get_endpoint(populated):
    node, document, values = populated
    paths = [
        path for path, item in document["paths"].items() if "get" in item and path not in STREAMS
    ]
    assert len(paths) > 50
    faults = []
    for path in paths:
        target, operation = sample_target(path, values), document["paths"][path]["get"]
        faults += [f"{target}: {f}" for f in response_faults(node, document, operation, target)]
    assert not faults, "\n".join(faults)


@pytest.mark.parametrize("target", QUERIES)
def test_parameters_and_missing_objects(populated, target):
    node, document, _ = populated
    assert response_faults(node, document, find_operation(document, "GET", target), target) == []


def write_requests(values):
    node = {"Node": "outside", "Address": "192.0.2.1"}
    return (
        (
            "PUT",
            "/v1/txn",
            [
                {"KV": {"Verb": "set", "Key": "t", "Value": "eA==", "Flags": 1}},
                {"KV": {"Verb": "get", "Key": "t"}, "Node": None},
                {"Node": {"Verb": "set", "Node": node}},
                {"Node": {"Verb": "get", "Node": node}},
                {"Service": {"Verb": "get", "Node": "outside", "Service": {"ID": "db"}}},
                {"Check": {"Verb": "get", "Check": {"Node": "outside", "CheckID": "x"}}},
            ],
        ),
        ("PUT", "/v1/txn", [{"KV": {"Verb": "check-not-exists", "Key": "dir/a"}}]),
        ("PUT", "/v1/session/create", {"TTL": "10m", "LockDelay": 10**9}),
        ("PUT", "/v1/session/create", {"TTL": "1s"}),
        ("PUT", f"/v1/session/renew/{values['id']['session']}", None),
        ("PUT", "/v1/session/renew/none", None),
        ("PUT", "/v1/session/destroy/none", None),
        ("PUT", "/v1/kv/x?cas=5", None),
        ("PUT", "/v1/kv/x?cas=1&acquire=2", None),
        ("DELETE", "/v1/kv/x", None),
        ("PUT", "/v1/event/fire/e", None),
        ("POST", "/v1/query", {"Name": "q", "Service": {"Service": "web"}}),
        ("POST", "/v1/query", {"Name": "q9", "Service": {"Service": "web"}}),
        ("PUT", "/v1/catalog/register", {**node, "Check": {"Name": "y"}}),
        ("PUT", "/v1/catalog/deregister", {"Node": "outside"}),
        ("PUT", "/v1/agent/service/register", {"Name": ""}),
        ("PUT", "/v1/agent/service/deregister/none", None),
        ("PUT", "/v1/agent/check/pass/none", None),
        ("PUT", "/v1/agent/service/maintenance/web/1?enable=maybe", None),
        ("PUT", "/v1/routes/service/web/r", {"Path": "/r", "Methods": ["GET"]}),
        (
            "PUT",
            "/v1/routes/gateways/edge",
            {"Format": "nginx", "Index": 7, "Refused": {"Index": 9, "Error": "no"}},
        ),
        ("PUT", "/v1/routes/gateways/a%20b", {"Format": "nginx"}),
        ("PUT", "/v1/x/snapshot-agents/backup", {"Interval": "1h", "File": "consul-1.snap"}),
        ("PUT", "/v1/routes/service/web/r", {"Path": "r"}),
        ("DELETE", "/v1/routes/service/web/r?cas=1", None),
        ("PUT", "/v1/x/maintenance?dry-run", {"Service": "web", "Enable": True}),
        ("PUT", "/v1/x/maintenance", {"Service": "web", "Enable": True}),
        ("PUT", "/v1/x/deregister?dry-run", {"Service": "web"}),
        ("POST", "/v3/discovery:routes", {"node": {"id": "x"}}),
        ("PUT", "/v1/acl/bootstrap", None),
        ("PUT", "/v1/agent/token/agent", {}),
    )


def test_write_requests_and_their_responses(node):
    document, faults = node.get("/v1/openapi.json"), []
    for method, target, sent in write_requests(populate(node)):
        operation, found = find_operation(document, method, target), []
        if sent is not None and "requestBody" in operation:
            schema = operation["requestBody"]["content"]["application/json"]["schema"]
            found += Schema(document).faults(sent, schema, "request")
        found += response_faults(node, document, operation, target, method, sent)
        faults += [f"{method} {target}: {fault}" for fault in found]
    assert not faults, "\n".join(faults)


@pytest.mark.parametrize(
    ("value", "count"),
    [
        ({"A": [1]}, 0),
        ({}, 1),
        ({"A": [1, "x", True]}, 2),
        ({"A": [], "B": 1}, 1),
        ({"A": [], "State": "new"}, 1),
        ([], 1),
        (None, 1),
    ],
    ids=["valid", "missing-field", "wrong-items", "unknown-field", "new-value", "array", "null"],
)
def test_validator_finds_faults(value, count):
    schema = {
        "type": "object",
        "properties": {
            "A": {"type": "array", "items": {"type": "integer"}},
            "State": {"type": "string", "x-extensible-enum": ["old"]},
        },
        "required": ["A"],
    }
    for form in (schema, {"allOf": [schema]}, {"anyOf": [schema]}):
        assert len(Schema({"components": {}}).faults(value, form)) == count
