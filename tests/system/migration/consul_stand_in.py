"""A stand-in for one Consul 1.16 server, with the requests that a live migration sends.

It starts with a sample's recorded responses and snapshot. Its catalog, keys and sessions can
change. It does not enforce ACLs: it only requires a token that the sample has.

As a program, it has the arguments ADDRESS PORT FENCE_PATH.
"""

import base64
import http.server
import json
import sys
import threading
import uuid
from pathlib import Path
from urllib.parse import parse_qs, unquote, urlsplit

import msgpack

from tests.system.migration.consul_snapshots import (
    KV,
    REGISTER,
    SESSION,
    answers_of,
    archive_of,
    record,
    records_of,
    secrets_by_description,
    snapshot_of,
)

CONSUL_TOKEN = secrets_by_description()["Initial Management Token"]
# Consul's leader returns this text with 503 while the write fence is enabled.
FENCED = (
    "rate limit exceeded for operation that can only be performed by the leader, try again later"
)


def recorded_nodes(answers):
    """Return the nodes of a sample in the format of /v1/internal/ui/nodes."""
    nodes = {}
    for node in answers["/v1/catalog/nodes"]["body"]:
        name = node["Node"]
        checks = [c for c in answers["/v1/health/state/any"]["body"] if c["Node"] == name]
        services = answers[f"/v1/catalog/node/{name}"]["body"]["Services"]
        nodes[name] = {**node, "Services": list(services.values()), "Checks": checks}
    return nodes


def replace(items, field, value, item=None):
    """Remove the item whose field has this value, and append the new item, if any."""
    items[:] = [old for old in items if old[field] != value] + ([item] if item else [])


class ConsulStandIn(http.server.ThreadingHTTPServer):
    """Tests change its attributes inside `with consul.change():`.

    The write fence is enabled while the file fence_path exists. before_request(method, path) runs
    before each request, and may return a response as (status, body).
    """

    request_queue_size = 128

    def __init__(self, fence_path, sample="acl", tls=None, address=("127.0.0.1", 0)):
        super().__init__(address, Handler)
        if tls:
            self.socket = tls.wrap_socket(self.socket, True, do_handshake_on_connect=False)
        self.url = f"http{'s' if tls else ''}://{address[0]}:{self.server_port}"
        self.fence_path = fence_path
        self.before_request = lambda method, path: None
        self.requests, self.restored, self.is_filtered = [], None, False
        self.changed = threading.Condition()
        self.index = self.catalog_index = 1000
        answers = answers_of(sample)
        self.answers = {path: answer["body"] for path, answer in answers.items()}
        self.has_acls = "/v1/acl/tokens" in answers
        self.agent = {
            "Config": {"Server": True, "Datacenter": "dc1"},
            "DebugConfig": {"ACLResolverSettings": {"ACLDefaultPolicy": "deny"}},
        }
        self.nodes = recorded_nodes(answers)
        self.load(snapshot_of(sample).read_bytes())

    def __enter__(self):
        threading.Thread(target=self.serve_forever, args=[0.05], daemon=True).start()
        return self

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()

    def handle_error(self, request, client_address):
        """Killed servers break their connections. Handler reports all other errors."""

    def change(self):
        """Return the lock, and raise the indexes, so that the mirror reads everything again."""
        with self.changed:
            self.catalog_index = self.advance()
        return self.changed

    def advance(self):
        self.index += 1
        self.changed.notify_all()
        return self.index

    def instances(self, service):
        """Return the sorted names of the nodes that have the service."""
        with self.changed:
            nodes = self.nodes.values()
            return sorted(
                n["Node"] for n in nodes for s in n["Services"] if s["Service"] == service
            )

    def check(self, node, check_id):
        with self.changed:
            checks = self.nodes.get(node, {"Checks": []})["Checks"]
            return next((check for check in checks if check["CheckID"] == check_id), None)

    # ---- snapshots ----

    def load(self, archive):
        self.header, records = records_of(archive)
        self.keys = {body["Key"]: body for kind, body in records if kind == KV}
        self.sessions = {body["ID"]: body for kind, body in records if kind == SESSION}
        self.other_records = [(kind, body) for kind, body in records if kind not in (KV, SESSION)]
        self.index = max(self.index, self.header["LastIndex"])

    def save(self):
        nodes = [{"Node": name, "Address": node["Address"]} for name, node in self.nodes.items()]
        records = [
            *self.other_records,
            *((REGISTER, node) for node in nodes if node["Node"].endswith("-rollcall")),
            *((SESSION, session) for session in self.sessions.values()),
            *((KV, entry) for entry in self.keys.values()),
        ]
        encoded = (record(kind, body, unicode_errors="surrogateescape") for kind, body in records)
        return archive_of(
            msgpack.packb({"LastIndex": self.index}) + b"".join(encoded), index=self.index
        )

    # ---- the catalog ----

    def register(self, body):
        name = body["Node"]
        node = self.nodes.setdefault(name, {"Node": name, "Services": [], "Checks": []})
        node.update(
            Address=body["Address"],
            TaggedAddresses=body.get("TaggedAddresses"),
            Meta=body.get("NodeMeta"),
        )
        if service := body.get("Service"):
            replace(node["Services"], "ID", service["ID"], service)
        for check in body.get("Checks", []):
            replace(node["Checks"], "CheckID", check["CheckID"], {**check, "Node": name})
        self.catalog_index = self.advance()

    def apply_operation(self, kind, operation):
        if kind == "KV":
            self.put_key(operation["Key"], b"", {})
            return {"KV": {"ModifyIndex": self.index}}
        self.catalog_index = self.advance()
        item = operation[kind]
        if kind == "Node":
            self.nodes.pop(item["Node"], None)
        elif kind == "Service":
            node = self.nodes[operation["Node"]]
            replace(node["Services"], "ID", item["ID"])
            node["Checks"] = [c for c in node["Checks"] if c.get("ServiceID") != item["ID"]]
        else:
            checks = self.nodes[item["Node"]]["Checks"]
            replace(checks, "CheckID", item["CheckID"], operation["Verb"] == "set" and item)
        return {}

    # ---- keys and sessions ----

    def put_key(self, key, value, query):
        old = self.keys.get(key, {"CreateIndex": self.index + 1, "LockIndex": 0, "Session": ""})
        entry = {**old, "Key": key, "Flags": 0, "Value": value.decode(errors="surrogateescape")}
        if session := query.get("acquire"):
            if session not in self.sessions or old["Session"] not in ("", session):
                return False
            entry.update(Session=session, LockIndex=old["LockIndex"] + 1)
        self.keys[key] = {**entry, "ModifyIndex": self.advance()}
        return True

    def get_keys(self, key, query):
        if "index" in query:
            self.changed.wait_for(lambda: self.index > int(query["index"]), 60)
        is_prefix = "recurse" in query or "keys" in query
        names = sorted(n for n in self.keys if n == key or (is_prefix and n.startswith(key)))
        if not names or "keys" in query:
            return (200, names) if names else (404, "")
        values = ((self.keys[n].get("Value") or "").encode(errors="surrogateescape") for n in names)
        encoded = (base64.b64encode(value).decode() for value in values)
        return 200, [{**self.keys[n], "Value": v} for n, v in zip(names, encoded, strict=True)]

    def create_session(self, body):
        if body["Node"] not in self.nodes:
            return 500, "Missing node registration"
        for check in body["NodeChecks"]:
            if not self.check(body["Node"], check):
                return 500, f"Missing check '{check}' registration"
        name, index = str(uuid.uuid4()), self.advance()
        fields = {field: body[field] for field in ("Node", "NodeChecks", "TTL") if field in body}
        indexes = {"CreateIndex": index, "ModifyIndex": index}
        self.sessions[name] = {"ID": name, "Behavior": "release", **fields, **indexes}
        return 200, {"ID": name}

    def create_token(self, body):
        token = {"AccessorID": str(uuid.uuid4()), "SecretID": str(uuid.uuid4()), **body}
        self.answers["/v1/acl/tokens"].append({**token, "CreateIndex": self.advance()})
        return token

    # ---- requests ----

    def read(self, path, query, token):
        if path.startswith("/v1/kv/"):
            return self.get_keys(path.removeprefix("/v1/kv/"), query)
        if path.startswith("/v1/session/info/"):
            session = self.sessions.get(path.rpartition("/")[2])
            return 200, [session] if session else []
        if path == "/v1/acl/token/self":
            return (200, token) if self.has_acls else (401, "ACL support disabled")
        if path == "/v1/snapshot":
            return 200, self.save()
        bodies = {
            **self.answers,
            "/v1/agent/self": self.agent,
            "/v1/catalog/datacenters": ["dc1"],
            "/v1/internal/ui/nodes": list(self.nodes.values()),
            "/v1/session/list": list(self.sessions.values()),
        }
        return (200, [] if "policy" in query else bodies[path]) if path in bodies else (404, "")

    def write(self, method, path, query, body):
        if path == "/v1/snapshot":  # the fence does not apply to a restore
            self.restored = body
            self.load(body)
            self.catalog_index = self.advance()
            return 200, ""
        if self.fence_path.exists():
            return 503, FENCED
        if path.startswith("/v1/kv/") and method == "DELETE":
            self.keys.pop(path.removeprefix("/v1/kv/"), None)
            return 200, bool(self.advance())
        if path.startswith("/v1/kv/"):
            return 200, self.put_key(path.removeprefix("/v1/kv/"), body, query)
        if path.startswith("/v1/session/renew/"):
            session = self.sessions.get(path.rpartition("/")[2])
            return (200, [session]) if session else (404, "Session not found")
        if path == "/v1/txn":
            operations = [item for operation in json.loads(body) for item in operation.items()]
            return 200, {"Results": [self.apply_operation(*item) for item in operations]}
        if path == "/v1/catalog/register":
            self.register(json.loads(body))
            return 200, True
        if path == "/v1/catalog/deregister":
            self.apply_operation("Node", {"Node": json.loads(body)})
            return 200, True
        if path == "/v1/session/create":
            return self.create_session(json.loads(body))
        if path == "/v1/acl/token":
            return 200, self.create_token(json.loads(body))
        return 404, ""

    def respond(self, method, target, secret, body):
        """Return the status, the encoded body and the index."""
        url = urlsplit(target)
        path = unquote(url.path)
        query = {name: v[0] for name, v in parse_qs(url.query, keep_blank_values=True).items()}
        self.requests.append((method, path, secret))
        response = self.before_request(method, path)
        with self.changed:
            tokens = self.answers.get("/v1/acl/tokens", [])
            token = next((token for token in tokens if token["SecretID"] == secret), None)
            if response:
                status, result = response
            elif self.has_acls and not token and not path.startswith("/v1/status/"):
                status, result = 403, "ACL not found"
            elif method == "GET":
                status, result = self.read(path, query, token)
            else:
                status, result = self.write(method, path, query, body)
            if not isinstance(result, str | bytes):
                result = json.dumps(result, separators=(",", ":"))
            index = self.catalog_index if path.startswith("/v1/internal/") else self.index
            return status, result if isinstance(result, bytes) else result.encode(), index


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def serve(self):
        length = int(self.headers["Content-Length"] or 0)
        body = self.rfile.read(length)
        if len(body) < length:
            raise ConnectionError("the request is incomplete")
        secret = self.headers["X-Consul-Token"]
        try:
            status, result, index = self.server.respond(self.command, self.path, secret, body)
        except (KeyError, ValueError) as error:
            status, result, index = 500, f"error in the stand-in: {error!r}".encode(), 0
        self.send_response(status)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(result)))
        self.send_header("X-Consul-Index", str(index))
        if self.server.is_filtered:
            self.send_header("X-Consul-Results-Filtered-By-Acls", "true")
        self.end_headers()
        self.wfile.write(result)

    def do_GET(self):
        self.serve()

    def do_PUT(self):
        self.serve()

    def do_DELETE(self):
        self.serve()

    def log_message(self, *_):
        pass


if __name__ == "__main__":
    ConsulStandIn(Path(sys.argv[3]), address=(sys.argv[1], int(sys.argv[2]))).serve_forever()
