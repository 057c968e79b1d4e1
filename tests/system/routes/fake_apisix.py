"""A fake of APISIX's Admin API, with the methods of ApisixEtcd that do not need the proxy."""

import copy
import http.server
import json
import ssl
import threading
from dataclasses import dataclass
from urllib.parse import parse_qs, urlsplit

from tests.interop.gateways.apisix_etcd import PLUGINS
from tests.support.harness import Response

ETCD_REQUEST_MAX = 1536 * 1024
DEFAULTS = {
    "ssls": {},
    "routes": {"priority": 0, "status": 1},
    "upstreams": {"type": "roundrobin", "hash_on": "vars", "pass_host": "pass", "scheme": "http"},
}


@dataclass
class Received:
    method: str
    path: str
    headers: dict
    body: bytes


class Handler(http.server.BaseHTTPRequestHandler):
    def respond(self):
        body = self.rfile.read(int(self.headers.get("Content-Length") or 0))
        request = Received(self.command, self.path, dict(self.headers), body)
        status, content = self.server.fake.receive(request)
        if status is None:  # the content is the whole response
            self.wfile.write(content)
            return
        content = content if isinstance(content, bytes) else json.dumps(content).encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        self.wfile.write(content)

    do_GET = do_PUT = do_DELETE = respond

    def log_message(self, *_):
        pass


def error(status, text):
    return status, {"error_msg": text}


class FakeApisix:
    """With adds_defaults, it stores defaults as APISIX 3.13 and earlier do. pair enables HTTPS.

    A test can set `intercept` to a function that returns (status, content) for a Received, or None.
    """

    admin_key = "admin-key-for-tests"
    viewer_key = "viewer-key-for-tests"

    def __init__(self, adds_defaults=False, pair=None):
        self.adds_defaults, self.v2 = adds_defaults, False
        self.stored = {kind: {} for kind in DEFAULTS}
        self.writes, self.received, self.lock = 0, [], threading.Lock()
        self.intercept = lambda _: None
        self.normalize = lambda _: None  # may change a value before it is stored
        self.server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self.server.fake = self
        self.server.handle_error = lambda *_: None  # tests kill the client at any time
        self.admin_url = f"http://127.0.0.1:{self.server.server_port}"
        if pair:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(*pair)
            self.server.socket = context.wrap_socket(self.server.socket, server_side=True)
            self.admin_url = self.admin_url.replace("http", "https")

    def __enter__(self):
        threading.Thread(target=self.server.serve_forever, args=[0.02], daemon=True).start()
        return self

    def __exit__(self, *_):
        self.server.shutdown()
        self.server.server_close()

    def admin(self, method, path, body=None):
        with self.lock:
            status, content = self.handle(method, path, json.dumps(body))
            return Response(status, json.dumps(content).encode(), {})

    def objects(self, kind):
        with self.lock:
            return copy.deepcopy(self.stored[kind])

    def revision(self):
        return self.writes

    def receive(self, request):
        self.received.append(request)
        if response := self.intercept(request):
            return response
        keys = [self.admin_key, *([self.viewer_key] if request.method == "GET" else [])]
        if request.headers.get("X-API-KEY") not in keys:
            return error(401, "failed to check token")
        with self.lock:
            path = request.path.removeprefix("/apisix/admin")
            return copy.deepcopy(self.handle(request.method, path, request.body))

    def handle(self, method, path, body):
        url = urlsplit(path)
        kind, _, name = url.path[1:].partition("/")
        if kind not in self.stored:
            return error(404, "404 Route Not Found")
        if not name:
            return 200, self.listing(kind, parse_qs(url.query).get("label", [None])[0])
        if method == "PUT":
            return self.put(kind, name, body)
        if name not in self.stored[kind]:
            return 404, {"message": "Key not found"}
        if method == "GET":
            return 200, {"node": self.item(kind, name)} if self.v2 else self.item(kind, name)
        users = [
            n for n, route in self.stored["routes"].items() if route.get("upstream_id") == name
        ]
        if kind == "upstreams" and users and url.query != "force=true":
            text = f"can not delete this upstream, route [{users[0]}] is still using it now"
            return error(400, text)
        del self.stored[kind][name]
        self.writes += 1
        return 200, {"deleted": "1"}

    def item(self, kind, name):
        return {"key": f"/apisix/{kind}/{name}", "value": self.stored[kind][name]}

    def listing(self, kind, label):
        names = [
            n for n, v in self.stored[kind].items() if not label or label in v.get("labels", {})
        ]
        items = [self.item(kind, name) for name in sorted(names)] or {}
        return {"node": {"nodes": items}} if self.v2 else {"total": len(items), "list": items}

    def put(self, kind, name, body):
        value = json.loads(body, parse_float=lambda text: float(f"{float(text):.14g}"))
        if reason := self.rejection(value):
            return error(400, reason)
        if len(body) > ETCD_REQUEST_MAX:
            return error(503, "etcdserver: request is too large")
        tls = value.get("upstream", value).get("tls", {})
        if tls.get("client_key", "").startswith("---"):
            tls["client_key"] = tls["client_key"].encode().hex()  # APISIX encrypts it
        self.normalize(value)
        if self.adds_defaults:
            value = {**DEFAULTS[kind], **value}
            value.get("plugins", {}).get("key-auth", {}).setdefault("header", "apikey")
            for node in value.get("nodes", []):
                node.setdefault("priority", 0)
        status = 200 if name in self.stored[kind] else 201
        self.writes += 1
        self.stored[kind][name] = {
            **value,
            "id": name,
            "create_time": 1,
            "update_time": self.writes,
        }
        return status, {"node": self.item(kind, name)} if self.v2 else self.item(kind, name)

    def rejection(self, value):
        upstream = value.get("upstream_id")
        if unknown := set(value.get("plugins", {})) - set(PLUGINS):
            return f"unknown plugin [{min(unknown)}]"
        if upstream and upstream not in self.stored["upstreams"]:
            return f"failed to fetch upstream info by upstream id [{upstream}], response code: 404"
        if ssl_id := value.get("tls", {}).get("client_cert_id"):
            reason = "wrong ssl type" if ssl_id in self.stored["ssls"] else "response code: 404"
            return f"failed to fetch ssl info by ssl id [{ssl_id}], {reason}"
        if value.keys() & {"create_time", "update_time"}:
            return "the property is forbidden"
        if value.get("retries", 0) < 0:
            return 'invalid configuration: property "retries" validation failed'
        if any(":" in node["host"] and node["host"][0] != "[" for node in value.get("nodes", [])):
            return "IPv6 address must be enclosed with '[' and ']'"
        return None
