"""A small Admin API that behaves like Kong 3.9 with PostgreSQL. It has no proxy.

It has Kong's defaults, unique keys, cascades and error messages for the fields that tests use.
"""

import http.server
import json
import threading
import urllib.parse
import uuid

from tests.interop.gateways.kong import KongNode

PAGE_SIZE = 3  # smaller than any requested size, so that most lists have several pages
COMMON = {"id": None, "tags": None, "created_at": None}
DEFAULTS = {
    "services": {
        **dict.fromkeys(("name", "host", "path", "tls_verify")),
        **{"protocol": "http", "port": 80, "retries": 5, "connect_timeout": 60000, "enabled": True},
    },
    "routes": {
        **dict.fromkeys(("name", "service", "expression", "paths", "hosts", "methods")),
        **{"priority": 0, "regex_priority": 0, "strip_path": True, "preserve_host": False},
        "protocols": ["https"],  # as in Kong's current documentation; 3.9 also has "http"
    },
    "plugins": {**dict.fromkeys(("name", "route", "service", "config")), "enabled": True},
    "upstreams": {"name": None, "host_header": None, "algorithm": "round-robin", "slots": 10000},
    "targets": {"upstream": None, "target": None, "weight": 100},
}
PLUGINS = {
    "key-auth": {"key_names": ["apikey"], "anonymous": None},
    "cors": {"origins": None},
    "rate-limiting": {"minute": None, "redis": {"host": None}},
    "request-termination": {"status_code": 503},
}
UNIQUE = {"plugins": ("name", "route", "service"), "targets": ("upstream", "target")}
PARENTS = {"route": "routes", "service": "services", "upstream": "upstreams"}


class AdminError(Exception):
    """Its arguments are the status and the message."""


def with_defaults(defaults, values):
    for name in values.keys() - defaults.keys():
        raise AdminError(400, f"schema violation ({name}: unknown field)")
    return {**defaults, **values}


def schema_fields(defaults):
    return [{name: {} if value is None else {"default": value}} for name, value in defaults.items()]


def complete(kind, body):
    entity = with_defaults({**COMMON, **DEFAULTS[kind]}, body)
    if kind == "plugins":
        if entity["name"] not in PLUGINS:
            raise AdminError(400, f"schema violation (name: plugin '{entity['name']}' not enabled)")
        config = dict(entity["config"] or {})
        if "redis_host" in config:  # a deprecated name
            config["redis"] = {"host": config.pop("redis_host")}
        entity["config"] = with_defaults(PLUGINS[entity["name"]], config)
    return entity


class FakeKong:
    """`node` is the response to GET /. `writes` has the method and path of each write.

    `intercept(method, path, body)` runs before each request, and may return a status and a body.
    """

    admin = KongNode.admin
    entities = KongNode.entities

    def __init__(self):
        settings = {"db_update_frequency": 0, "worker_state_update_frequency": 0}
        settings |= {"database": "postgres", "router_flavor": "expressions"}
        self.node = {"version": "3.9.3", "configuration": settings}
        self.tables = {kind: {} for kind in DEFAULTS}
        self.writes, self.headers, self.lock = [], None, threading.Lock()
        self.intercept = lambda *_: None
        fake = self

        class Handler(http.server.BaseHTTPRequestHandler):
            def respond(self):
                body = json.loads(self.rfile.read(int(self.headers["Content-Length"] or 0)) or "{}")
                with fake.lock:
                    fake.headers = self.headers
                    request = (self.command, self.path, body)
                    status, result = fake.intercept(*request) or fake.handle(*request)
                    text = b"" if status == 204 else json.dumps(result).encode()
                self.send_response(status)
                self.send_header("Content-Length", str(len(text)))
                self.end_headers()
                self.wfile.write(text)

            do_GET = do_PUT = do_POST = do_PATCH = do_DELETE = respond

            def log_message(self, *_):
                pass

        self.server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self.server.handle_error = lambda *_: None  # a test may kill the client
        self.admin_port = self.server.server_port
        self.admin_url = f"http://127.0.0.1:{self.admin_port}"

    def __enter__(self):
        threading.Thread(target=self.server.serve_forever, args=(0.02,), daemon=True).start()
        return self

    def __exit__(self, *_):
        self.server.shutdown()
        self.server.server_close()

    def handle(self, method, target, body):
        path, _, query = target.partition("?")
        parts = path.removesuffix("/all").split("/")[1:]
        try:
            if parts == [""]:
                return 200, self.node
            if parts[0] == "schemas":
                return 200, self.schema(parts[1:], body)
            if method != "GET":
                self.writes.append((method, path))
            return self.handle_entities(method, parts, dict(urllib.parse.parse_qsl(query)), body)
        except AdminError as error:
            return error.args[0], {"message": error.args[1]}

    def schema(self, parts, body):
        if parts == ["plugins", "validate"]:
            return complete("plugins", body)
        if len(parts) == 1:
            return {"fields": schema_fields({**COMMON, **DEFAULTS[parts[0]]})}
        if parts[1] not in PLUGINS:
            raise AdminError(404, "No plugin")
        return {"fields": [{"config": {"fields": schema_fields(PLUGINS[parts[1]])}}]}

    def handle_entities(self, method, parts, query, body):
        scope = {}
        if len(parts) > 2:
            scope = {parts[0][:-1]: {"id": self.find(*parts[:2])["id"]}}
            parts = parts[2:]
        kind = parts[0]
        if method == "POST":
            if body.get("id") in self.tables[kind]:
                raise AdminError(400, "primary key violation on key")
            return 201, self.store(kind, {"id": str(uuid.uuid4()), **body, **scope})
        if len(parts) == 1:
            return 200, self.page(kind, scope, query)
        if method == "GET":
            return 200, self.find(*parts)
        if method == "DELETE":
            return 204, self.delete(*parts)
        old = self.find(*parts) if method == "PATCH" or kind == "targets" else {"id": parts[1]}
        return 200, self.store(kind, {**old, **body, "id": old["id"]})

    def find(self, kind, key):
        for entity in self.tables[kind].values():
            if key in (entity["id"], entity.get("name")):
                return entity
        raise AdminError(404, "Not found")

    def page(self, kind, scope, query):
        found = [
            entity
            for key, entity in sorted(self.tables[kind].items())
            if key + "+/=" > query.get("offset", "")
            and all(entity[field] == value for field, value in scope.items())
            and ("tags" not in query or query["tags"] in (entity["tags"] or []))
        ]
        if len(found) <= PAGE_SIZE:
            return {"data": found, "next": None}
        offset = found[PAGE_SIZE - 1]["id"] + "+/="
        prefix = "".join(f"/{PARENTS[field]}/{value['id']}" for field, value in scope.items())
        following = f"{prefix}/{kind}?offset={urllib.parse.quote(offset)}"
        return {"data": found[:PAGE_SIZE], "offset": offset, "next": following}

    def store(self, kind, body):
        entity = {**complete(kind, body), "created_at": len(self.writes)}
        for field, parents in PARENTS.items():
            if entity.get(field) and entity[field]["id"] not in self.tables[parents]:
                raise AdminError(400, "the foreign key does not reference an existing entity")
        unique = [(field, entity[field]) for field in UNIQUE.get(kind, ("name",))]
        for other in self.tables[kind].values():
            same = all(other[field] == value for field, value in unique)
            if same and unique[0][1] and other["id"] != entity["id"]:
                raise AdminError(409, "UNIQUE violation detected")
        self.tables[kind][entity["id"]] = entity
        return entity

    def delete(self, kind, key):
        if kind == "targets":
            self.find(kind, key)
        if any(route["service"] == {"id": key} for route in self.tables["routes"].values()):
            raise AdminError(400, "an existing 'routes' entity references this 'services' entity")
        self.tables[kind].pop(key, None)
        for children in ("plugins", "targets"):
            rows = self.tables[children].items()
            self.tables[children] = {k: v for k, v in rows if v.get(kind[:-1]) != {"id": key}}
