"""A stand-in for one Consul 1.16 server, with the requests that a live migration sends.

It starts with a sample's recorded responses and snapshot. Its catalog, keys, sessions and tokens
can change, and consul_state.py has the rules. It does not evaluate policies: a token without the
policy global-management can read the catalog, use sessions, and use the keys in KEY_RULES.

As a program, it has the arguments ADDRESS PORT FENCE_PATH.
"""

import copy
import http.client
import http.server
import json
import sys
import threading
import time
import uuid
from pathlib import Path
from urllib.parse import parse_qs, unquote, urlsplit

import msgpack

from tests.support.harness import TIMEOUT_S, HttpClient
from tests.system.migration.consul_snapshots import (
    CONFIG_ENTRY,
    CONSUL_TOKEN,
    KV,
    REGISTER,
    SAMPLES,
    SESSION,
    answers_of,
    archive_of,
    record,
    records_of,
    snapshot_of,
)
from tests.system.migration.consul_state import (
    ConsulState,
    Rejected,
    find,
    nanoseconds,
    replace,
    require,
    without_lists,
)

# Consul's leader returns this text with 503 for a write above its limit, which is 0 in a fence.
FENCED = (
    "rate limit exceeded for operation that can only be performed by the leader, try again later"
)
# Consul returns this text with 429 for a read above its limit. A follower also does for a write.
RATE_LIMITED = "rate limit exceeded, try again later or against a different server"
TOO_MANY_CONNECTIONS = "Your IP is issuing too many concurrent connections"
BURST_S, MODE_ENFORCING = 10, 2
# The policies of the sample "acl" for keys, by the description of a token.
KEY_RULES = {
    "app": {"orders/": "write", "orders/secret/": "deny"},
    "Anonymous Token": {"public/": "read"},
}
DURATIONS = ("Interval", "Timeout", "DeregisterCriticalServiceAfter", "TTL")


def recorded_nodes(answers):
    """Return the nodes of a sample in the format of /v1/internal/ui/nodes."""
    nodes = {}
    for node in answers["/v1/catalog/nodes"]["body"]:
        name = node["Node"]
        checks = [c for c in answers["/v1/health/state/any"]["body"] if c["Node"] == name]
        services = answers[f"/v1/catalog/node/{name}"]["body"]["Services"]
        nodes[name] = {**node, "Services": list(services.values()), "Checks": checks}
    return nodes


def with_durations(check, convert):
    """Convert the durations of a check's definition: the API has text, and a snapshot numbers."""
    fields = (check.get("Definition") or {}).items()
    return {**check, "Definition": {k: convert(v) if k in DURATIONS else v for k, v in fields if v}}


def records_of_node(node):
    base = {field: node.get(field) for field in ("ID", "Node", "Address", "TaggedAddresses")}
    base["NodeMeta"] = node.get("Meta")
    yield REGISTER, base
    for service in node["Services"]:
        yield REGISTER, {**base, "Service": service}
    for check in node["Checks"]:
        yield REGISTER, {**base, "Check": with_durations(check, nanoseconds)}


def authorize(token, method, path):
    if find(token.get("Policies") or [], "Name", "global-management"):
        return
    if path.startswith("/v1/kv/"):
        rules = KEY_RULES.get(token.get("Description"), {})
        prefixes = [prefix for prefix in rules if path.startswith(f"/v1/kv/{prefix}")]
        policy = rules.get(max(prefixes, key=len, default=None))
        is_allowed = policy == "write" or (policy, method) == ("read", "GET")
    else:
        is_allowed = path.startswith("/v1/session/") or (method == "GET" and path != "/v1/snapshot")
    require(is_allowed, "Permission denied", 403)


class ConsulStandIn(ConsulState, HttpClient, http.server.ThreadingHTTPServer):
    """Tests send requests with get(), put() and delete(), as they do to a ConsulDatacenter.

    To inject a fault, they change its attributes inside `with consul.change():`. The write fence is
    enabled while the file fence_path exists. before_request(method, path) runs before each request,
    and may return a response as (status, body). connections_max applies only after
    limit_connections(), because all servers of a test have one address.
    """

    request_queue_size = 128

    def __init__(self, fence_path, sample="acl", tls=None, address=("127.0.0.1", 0)):
        answers = answers_of(sample)
        self.answers = {path: answer["body"] for path, answer in answers.items()}
        self.has_acls = "/v1/acl/tokens" in answers
        ConsulState.__init__(self)
        HttpClient.__init__(self, CONSUL_TOKEN if self.has_acls else None)
        http.server.ThreadingHTTPServer.__init__(self, address, Handler)
        if tls:
            self.socket = tls.wrap_socket(self.socket, True, do_handshake_on_connect=False)
        self.url = f"http{'s' if tls else ''}://{address[0]}:{self.server_port}"
        self.fence_path, self.default_token = fence_path, "anonymous"
        self.before_request = lambda method, path: None
        self.requests, self.restored, self.is_filtered = [], None, False
        self.changed = threading.Condition()
        self.set_limits()
        self.connections, self.connections_max = set(), 0
        self.agent = {
            "Config": {"Server": True, "Datacenter": "dc1", "NodeName": "server-1"},
            "DebugConfig": {"ACLResolverSettings": {"ACLDefaultPolicy": "deny"}},
        }
        self.load(snapshot_of(sample).read_bytes())
        self.nodes = recorded_nodes(answers)
        self.stopped_agents = {}

    def __enter__(self):
        threading.Thread(target=self.serve_forever, args=[0.05], daemon=True).start()
        return self

    def __exit__(self, *_):
        self.stop()

    def stop(self):
        self.disconnect()
        self.shutdown()
        self.server_close()

    def connect(self, _source=None):
        if self.tls:
            return http.client.HTTPSConnection(*self.server_address, context=self.tls)
        return http.client.HTTPConnection(*self.server_address)

    def handle_error(self, request, client_address):
        """Killed servers break their connections. Handler reports all other errors."""

    def change(self):
        """Return the lock, and raise the indexes, so that the mirror reads everything again."""
        with self.changed:
            self.catalog_index = self.advance()
        return self.changed

    def advance(self):
        with self.changed:
            self.changed.notify_all()
            return super().advance()

    def instances(self, service):
        """Return the sorted names of the nodes that have the service."""
        with self.changed:
            return sorted(row["Node"]["Node"] for row in self.health_of(service))

    def check(self, node, check_id):
        with self.changed:
            return super().check(node, check_id)

    # ---- the methods that a ConsulDatacenter also has ----

    def client_agent(self, _name):
        """Respond as a client agent from now on."""
        self.agent["Config"]["Server"] = False
        return self

    def stop_agent(self, name):
        """Make a client agent leave, and return its data directory."""
        with self.changed:
            self.stopped_agents[name] = copy.deepcopy(self.node(name))
            self.delete_node(name)
        return SAMPLES / "acl" / name / "data"

    def start_agent(self, name):
        """Start a client agent that stop_agent() has stopped."""
        with self.change():
            self.nodes[name] = self.stopped_agents.pop(name)

    def limit_connections(self, count):
        """Set limits.http_max_conns_per_client. As in Consul, abandoned queries count too."""
        self.connections_max = count

    def fence_command(self, enabled):
        return f"{'touch' if enabled else 'rm -f'} {self.fence_path}"

    def set_fence(self, enabled):
        if enabled:
            self.fence_path.touch()
        else:
            self.fence_path.unlink(missing_ok=True)

    def set_limits(self, **rates):
        """Enforce read_rate and write_rate, in requests per second. Omitted rates are unlimited."""
        self.buckets = {name: (r, r * BURST_S, time.monotonic()) for name, r in rates.items()}

    # ---- snapshots ----

    def load(self, archive):
        self.header, records = records_of(archive)
        self.keys = {body["Key"]: body for kind, body in records if kind == KV}
        self.sessions = {body["ID"]: body for kind, body in records if kind == SESSION}
        self.other_records = [pair for pair in records if pair[0] not in (REGISTER, KV, SESSION)]
        self.index = max(self.index, self.header["LastIndex"])
        self.nodes = {}
        for body in (body for kind, body in records if kind == REGISTER):
            self.set_node({**body, "Meta": body.get("NodeMeta")})
            node = self.nodes[body["Node"]]
            if body.get("Service"):
                node["Services"].append(body["Service"])
            if body.get("Check"):
                node["Checks"].append(with_durations(body["Check"], "{}ns".format))

    def save(self):
        records = [
            *(pair for node in self.nodes.values() for pair in records_of_node(node)),
            *self.other_records,
            *((SESSION, session) for session in self.sessions.values()),
            *((KV, entry) for entry in self.keys.values()),
        ]
        encoded = (record(kind, body, unicode_errors="surrogateescape") for kind, body in records)
        return archive_of(
            msgpack.packb({"LastIndex": self.index}) + b"".join(encoded), index=self.index
        )

    # ---- requests ----

    def add_token(self, body):
        token = {"AccessorID": str(uuid.uuid4()), "SecretID": str(uuid.uuid4()), **body}
        self.answers["/v1/acl/tokens"].append({**token, "CreateIndex": self.advance()})
        return token

    def update_token(self, accessor, body):
        token = find(self.answers["/v1/acl/tokens"], "AccessorID", accessor)
        require(token, "Cannot find token", 404)
        token.update(body, ModifyIndex=self.advance())
        return token

    def add_query(self, body):
        query = {**body, "ID": str(uuid.uuid4()), "CreateIndex": self.advance()}
        self.answers["/v1/query"].append(query)
        return {"ID": query["ID"]}

    def debug_config(self):
        rates = {name: bucket[0] for name, bucket in self.buckets.items()}
        rates |= {"write_rate": 0} if self.fence_path.exists() else {}
        return {
            "RequestLimitsMode": MODE_ENFORCING if rates else 0,
            "RequestLimitsWriteRate": rates.get("write_rate", sys.float_info.max),
            "HTTPMaxConnsPerClient": self.connections_max or 200,
            **self.agent["DebugConfig"],
        }

    def index_of(self, key):
        return self.keys[key]["ModifyIndex"] if key in self.keys else self.index

    def read(self, path, query, token):
        folder, _, name = path.rpartition("/")
        if path.startswith("/v1/kv/"):
            key = path.removeprefix("/v1/kv/")
            if "index" in query:
                wait_s = nanoseconds(query["wait"]) / 10**9 if "wait" in query else TIMEOUT_S
                self.changed.wait_for(lambda: self.index_of(key) > int(query["index"]), wait_s)
            return self.get_keys(key, query)
        if folder == "/v1/session/info":
            return [self.sessions[name]] if name in self.sessions else []
        if folder == "/v1/health/service":
            return self.health_of(name)
        if folder == "/v1/health/node":
            return (self.node(name) or {}).get("Checks", [])
        if path == "/v1/acl/token/self":
            require(self.has_acls, "ACL support disabled", 401)
            return token
        if path == "/v1/snapshot":
            return self.save()
        bodies = {
            "/v1/catalog/datacenters": ["dc1"],
            "/v1/operator/raft/configuration": {"Servers": [{"Node": "server-1", "Voter": True}]},
            **self.answers,
            "/v1/agent/self": {**self.agent, "DebugConfig": self.debug_config()},
            "/v1/catalog/nodes": [without_lists(node) for node in self.nodes.values()],
            "/v1/internal/ui/nodes": list(self.nodes.values()),
            "/v1/session/list": list(self.sessions.values()),
        }
        require(path in bodies, "", 404)
        return [] if "policy" in query else bodies[path]

    def write(self, method, path, query, body):
        folder, _, name = path.rpartition("/")
        if path == "/v1/snapshot":
            self.restored = body
            self.load(body)
            return ""
        if path.startswith("/v1/kv/"):
            key = path.removeprefix("/v1/kv/")
            is_delete = method == "DELETE"
            return self.delete_keys(key, query) if is_delete else self.put_key(key, body, query)
        if folder == "/v1/session/renew":
            require(name in self.sessions, f"Session id '{name}' not found", 404)
            return [self.sessions[name]]
        if folder == "/v1/session/destroy":
            return self.destroy_session(name)
        if (method, folder) == ("DELETE", "/v1/acl/token"):
            tokens = self.answers["/v1/acl/tokens"]
            require(find(tokens, "AccessorID", name), "Cannot find token to delete", 404)
            replace(tokens, "AccessorID", name)
            return bool(self.advance())
        handlers = {
            "/v1/txn": self.transact,
            "/v1/catalog/register": self.register,
            "/v1/catalog/deregister": self.deregister,
            "/v1/session/create": self.create_session,
            "/v1/acl/token": self.add_token,
            f"/v1/acl/token/{name}": lambda body: self.update_token(name, body),
            "/v1/query": self.add_query,
            "/v1/agent/token/default": lambda body: setattr(self, "default_token", body["Token"]),
            "/v1/config": lambda entry: self.other_records.append((CONFIG_ENTRY, entry)) or True,
        }
        require(path in handlers, "", 404)
        try:
            decoded = json.loads(body or b"{}")
        except ValueError:
            raise Rejected(400, "Request decode failed") from None
        return handlers[path](decoded)

    def limit(self, method, path):
        """Apply the fence and the rate limits. Consul exempts the requests of an operator."""
        if path.startswith(("/v1/snapshot", "/v1/agent/", "/v1/status/", "/v1/operator/")):
            return
        is_read = method == "GET"
        require(is_read or not self.fence_path.exists(), FENCED, 503)
        if (name := "read_rate" if is_read else "write_rate") in self.buckets:
            (rate, left, since), now = self.buckets[name], time.monotonic()
            left = min(left + rate * (now - since), rate * BURST_S)
            require(left >= 1, *((RATE_LIMITED, 429) if is_read else (FENCED, 503)))
            self.buckets[name] = rate, left - 1, now

    def dispatch(self, method, path, query, secret, body):
        self.limit(method, path)
        tokens = self.answers.get("/v1/acl/tokens", [])
        token = find(tokens, "SecretID", secret or self.default_token)
        if self.has_acls and not path.startswith("/v1/status/"):
            require(token, "ACL not found", 403)
            authorize(token, method, path)
        if method == "GET":
            return self.read(path, query, token)
        return self.write(method, path, query, body)

    def respond(self, method, target, secret, body):
        """Return the status, the encoded body and the index."""
        url = urlsplit(target)
        path = unquote(url.path)
        query = {name: v[0] for name, v in parse_qs(url.query, keep_blank_values=True).items()}
        self.requests.append((method, path, secret))
        response = self.before_request(method, path)
        with self.changed:
            try:
                status, result = response or (200, self.dispatch(method, path, query, secret, body))
            except Rejected as error:
                status, result = error.args
            if not isinstance(result, str | bytes):
                result = json.dumps(result, separators=(",", ":"))
            index = self.index_of(path.removeprefix("/v1/kv/"))
            index = self.catalog_index if path.startswith("/v1/internal/") else index
            return status, result if isinstance(result, bytes) else result.encode(), index


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def handle(self):
        consul = self.server
        with consul.changed:
            is_refused = 0 < consul.connections_max <= len(consul.connections)
            consul.connections.add(self)
        try:
            if is_refused:
                head = (
                    f"HTTP/1.1 429 Too Many Requests\r\nContent-Length: {len(TOO_MANY_CONNECTIONS)}"
                )
                self.wfile.write(f"{head}\r\n\r\n{TOO_MANY_CONNECTIONS}".encode())
            else:
                super().handle()
        finally:
            with consul.changed:
                consul.connections.discard(self)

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

    def do_POST(self):
        self.serve()

    def do_DELETE(self):
        self.serve()

    def log_message(self, *_):
        pass


if __name__ == "__main__":
    ConsulStandIn(Path(sys.argv[3]), address=(sys.argv[1], int(sys.argv[2]))).serve_forever()
