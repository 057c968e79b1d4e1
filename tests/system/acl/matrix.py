"""Reads matrix.txt, and sends each of its requests as each kind of caller.

A row has a method, a path, one expected result for each of CALLERS, and an optional body. A result
is the HTTP status. For a list, "/some" or "/none" follows, which shows the effect of filtering.
"-" marks a request that is not sent because it would stop the server.
"""

import contextlib
import json
import re
from pathlib import Path
from typing import NamedTuple

from tests.support.clock_shim import Clocks
from tests.support.harness import ROOT, Response
from tests.system.migration.random_state import JWT_CONFIG

TABLE = Path(__file__).with_name("matrix.txt")
RECOVERY_TOKEN = "11111111-2222-4333-8444-000000000002"
CALLERS = [
    "none",
    "anonymous",
    "read",
    "write",
    "list",
    "deny",
    "service",
    "node",
    "recovery",
    "expired",
    "management",
]
# The fields that hold the list if a response is an object.
LIST_FIELDS = ["resources", "Rows", "Roll", "Instances", "Nodes", "Services", "Results"]
STREAMS = ("/v1/agent/monitor", "/v1/agent/metrics/stream", "/v1/x/feed")
NAMED_RESOURCES = ["agent", "event", "key", "node", "query", "service", "session"]


class Row(NamedTuple):
    method: str
    path: str
    results: list
    body: str | None


class Run(NamedTuple):
    rows: list  # the rows of the table, with the actual results
    methods: dict  # for each endpoint, the methods that the server allows
    sent: list  # (method, path, status) of each request; the position is the request ID
    audit_log: list


def read_table():
    rows = []
    for line in TABLE.read_text().splitlines():
        if line.strip() and not line.startswith("#"):
            method, path, *rest = line.split(None, 2 + len(CALLERS))
            body = rest.pop().strip() if len(rest) > len(CALLERS) else None
            rows.append(Row(method, path, rest, body))
    return rows


def write_table(rows):
    lines = [line for line in TABLE.read_text().splitlines() if line.startswith("#")]
    for row in rows:
        line = f"{row.method:6} {row.path:44} " + " ".join(f"{each:8}" for each in row.results)
        lines.append(line.rstrip() + (f"  {row.body}" if row.body else ""))
    TABLE.write_text("\n".join(lines) + "\n")


def endpoints():
    """Return every path of the endpoint table. A path that ends with "/" is a prefix."""
    return sorted(set(re.findall(r'"(/v\d/[^"]*)"', (ROOT / "api/endpoint_table.c").read_text())))


def send(server, sent, method, path, body=None, token=...):
    """Send a request with a request ID, and append it to sent. A stream's body is not read."""
    token = server.token if token is ... else token
    headers = {"X-Request-Id": str(len(sent)), **({"X-Consul-Token": token} if token else {})}
    with contextlib.closing(server.connect(timeout_s=30)) as connection:
        connection.request(
            method, path, json.dumps(body) if isinstance(body, dict) else body, headers
        )
        response = connection.getresponse()
        sent.append((method, path.partition("?")[0], response.status))
        is_stream = path.startswith(STREAMS) and response.status == 200
        return Response(response.status, b"" if is_stream else response.read(), response.headers)


def call(server, sent, method, path, body=None):
    """Like send(), for a request that must succeed. Return its JSON."""
    response = send(server, sent, method, path, body)
    assert response.status == 200, f"{method} {path}: {response.status} {response.text}"
    return response.json() if response.body else None


def send_row(server, sent, row, ids, token):
    """Send the request of a row, with placeholders such as {session} replaced from ids."""

    def expand(text):
        return re.sub(r"\{(\w+)\}", lambda match: ids.get(match[1], match[0]), text)

    return send(server, sent, row.method, expand(row.path), row.body and expand(row.body), token)


def rules_for_all(access, acl=None):
    rules = "".join(f'{name}_prefix "" {{ policy = "{access}" }}\n' for name in NAMED_RESOURCES)
    rules += f'operator = "{access}"\nkeyring = "{access}"\n'
    return rules + (f'acl = "{acl}"\n' if acl else "")


def create_callers(server, sent):
    """Return the token of each caller. The token "expired" expires after 12 hours."""

    def create(**fields):
        return call(server, sent, "PUT", "/v1/acl/token", fields)["SecretID"]

    tokens = {
        "none": None,
        "anonymous": "anonymous",
        "recovery": RECOVERY_TOKEN,
        "management": server.token,
    }
    policies = {
        "read": rules_for_all("read", "read"),
        "write": rules_for_all("write"),
        "deny": rules_for_all("deny", "deny"),
        "list": 'key_prefix "" { policy = "list" }',
    }
    for name, rules in policies.items():
        call(server, sent, "PUT", "/v1/acl/policy", {"Name": f"of-{name}", "Rules": rules})
        tokens[name] = create(Policies=[{"Name": f"of-{name}"}])
    tokens["service"] = create(ServiceIdentities=[{"ServiceName": "web"}])
    tokens["node"] = create(NodeIdentities=[{"NodeName": "node1", "Datacenter": "dc1"}])
    tokens["expired"] = create(Policies=[{"Name": "of-write"}], ExpirationTTL="12h")
    return tokens


def populate(server, sent):
    """Create, or create again, the objects that the table refers to. Return their IDs."""

    def put(path, body):
        return call(server, sent, "PUT", path, body)

    put(
        "/v1/catalog/register",
        {
            "Node": "n1",
            "Address": "10.0.0.1",
            "Service": {"ID": "c1", "Service": "web"},
            "Check": {"CheckID": "k1", "Status": "passing", "ServiceID": "c1"},
        },
    )
    service = {"ID": "s1", "Name": "web", "Check": {"CheckID": "ttl", "TTL": "1h"}}
    put("/v1/agent/service/register", service)
    call(server, sent, "GET", "/v1/health/service/web")  # gives the service a consumer
    put("/v1/kv/a", "x")
    put("/v1/kv/rollcall/kubernetes/prod/status", "{}")
    put("/v1/routes/service/web/kept", "GET /kept")
    put("/v1/routes/gateways/web", {"Format": "nginx"})
    put("/v1/coordinate/update", {"Node": "n1", "Coord": {"Vec": [0] * 8}})
    ids = {"session": put("/v1/session/create", {"Node": "n1", "NodeChecks": []})["ID"]}
    for old in call(server, sent, "GET", "/v1/query"):
        send(server, sent, "DELETE", f"/v1/query/{old['ID']}")
    query = {"Name": "q", "Service": {"Service": "web"}}
    ids["query"] = call(server, sent, "POST", "/v1/query", query)["ID"]
    for kind, plural in (("role", "roles"), ("policy", "policies")):
        for old in call(server, sent, "GET", f"/v1/acl/{plural}"):
            if old["Name"].startswith("x-"):
                send(server, sent, "DELETE", f"/v1/acl/{kind}/{old['ID']}")
        ids[kind] = put(f"/v1/acl/{kind}", {"Name": f"x-{kind}"})["ID"]
    ids["token"] = put("/v1/acl/token", {})["AccessorID"]
    for name in ("m", "m2"):
        send(server, sent, "DELETE", f"/v1/acl/auth-method/{name}")
    put("/v1/acl/auth-method", {"Name": "m", "Type": "jwt", "Config": JWT_CONFIG})
    rule = {"AuthMethod": "m", "BindType": "service", "BindName": "x"}
    ids["binding"] = put("/v1/acl/binding-rule", rule)["ID"]
    return ids


def summarize(response, path):
    """Return a response in the notation of the table."""
    try:
        value = response.json() if response.status == 200 else None
    except ValueError:
        value = None
    if isinstance(value, dict):
        value = next((value[field] for field in LIST_FIELDS if field in value), value)
    if isinstance(value, list) or (isinstance(value, dict) and path.endswith("s")):
        return f"{response.status}/{'some' if value else 'none'}"
    return str(response.status)


def allowed_methods(server, sent, endpoint):
    path = endpoint + ("x" if endpoint.endswith("/") else "")
    allowed = send(server, sent, "OPTIONS", path).headers.get("Allow", "")
    return set(allowed.split(",")) - {"OPTIONS", ""}


def run_matrix(server, clocks=None):
    """Start a Server named node1 with acl=True, send all requests, stop it, and return a Run."""
    audit_path = server.directory / "audit"
    server.config["audit"] = {"enabled": True, "path": str(audit_path)}
    server.config["acl"]["tokens"]["agent_recovery"] = RECOVERY_TOKEN
    clocks = clocks or Clocks(server.directory)
    server.env.update(clocks.env)
    server.start()
    rows, sent = read_table(), []
    tokens = create_callers(server, sent)
    methods = {endpoint: allowed_methods(server, sent, endpoint) for endpoint in endpoints()}
    for caller in sorted(CALLERS, key=lambda name: name == "expired"):
        if caller == "expired":
            # A serving thread caches the time for a millisecond, which passes during populate().
            clocks.shift(wall_s=13 * 3600)
        ids, column = populate(server, sent), CALLERS.index(caller)
        for row in rows:
            if row.results[column] != "-":
                response = send_row(server, sent, row, ids, tokens[caller])
                row.results[column] = summarize(response, row.path)
    server.stop()
    audit_log = [json.loads(line) for line in audit_path.read_text().splitlines()]
    return Run(rows, methods, sent, audit_log)
