"""The catalog, keys and sessions of the stand-in, with the rules that Consul 1.16 applies to them.

test_contract.py compares these rules with the recorded responses of Consul.
"""

import base64
import contextlib
import copy
import re
import uuid

TXN_OPERATIONS_MAX, VALUE_MAX = 128, 512 * 1024
UNITS_NS = {"ns": 1, "us": 10**3, "ms": 10**6, "s": 10**9, "m": 60 * 10**9, "h": 3600 * 10**9}
DURATION = r"([\d.]+)(ns|us|ms|s|m|h)"
UUID = r"[0-9a-fA-F]{8}(-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}"


class Rejected(Exception):
    """The arguments are the status and the body of the response."""


def require(condition, message, status=500):
    if not condition:
        raise Rejected(status, message)


def same(a, b):
    return a.lower() == b.lower()


def find(items, field, value):
    """Return the item whose field has this value, in any case, or None."""
    return next((item for item in items if same(item.get(field, ""), value)), None)


def replace(items, field, value, item=None):
    """Remove the item whose field has this value, and append the new item, if any."""
    items[:] = [old for old in items if not same(old[field], value)] + ([item] if item else [])


def without_lists(node):
    return {field: value for field, value in node.items() if field not in ("Services", "Checks")}


def nanoseconds(text):
    require(re.fullmatch(f"0|({DURATION})+", text), f"invalid duration {text!r}")
    return int(sum(float(count) * UNITS_NS[unit] for count, unit in re.findall(DURATION, text)))


def validate_service(service):
    """Return the instance with its ID. These rules also apply to a deletion in a transaction."""
    require(service.get("Service") or not service.get("ID"), "Must provide service name")
    require(service.get("Address") not in ("0.0.0.0", "::", "[::]"), "Invalid service address")
    if service.get("Kind") == "connect-proxy":
        require(service.get("Port") or service.get("SocketPath"), "a proxy needs a port")
        require(service.get("Proxy", {}).get("DestinationServiceName"), "a proxy needs a service")
    return {**service, "ID": service.get("ID") or service.get("Service", "")}


def validate_node(name, node_id):
    require(name, "Must provide node")
    require(not node_id or re.fullmatch(UUID, node_id), "Bad node ID")


def validate_meta(meta):
    require(len(meta) <= 64, "Invalid Service Meta: more than 64 pairs")
    for key, value in meta.items():
        is_valid = re.fullmatch(r"[\w-]{1,128}", key, re.ASCII) and not key.startswith("consul-")
        require(is_valid and len(value.encode()) <= 512, f"Invalid Service Meta: the pair {key!r}")


class ConsulState:
    """nodes has the format of /v1/internal/ui/nodes, and keys and sessions that of a snapshot."""

    def __init__(self):
        self.nodes, self.keys, self.sessions = {}, {}, {}
        self.index = self.catalog_index = 1000

    def advance(self):
        self.index += 1
        return self.index

    @contextlib.contextmanager
    def atomically(self):
        before = copy.deepcopy((self.nodes, self.keys, self.sessions))
        try:
            yield
        except Rejected:
            self.nodes, self.keys, self.sessions = before
            raise

    # ---- the catalog ----

    def node(self, name):
        return find(self.nodes.values(), "Node", name)

    def existing_node(self, name):
        require(self.node(name), "Missing node registration")
        return self.node(name)

    def check(self, node, check_id):
        return find((self.node(node) or {}).get("Checks", []), "CheckID", check_id)

    def set_node(self, fields):
        name, node_id = fields["Node"], fields.get("ID") or ""
        old = self.node(name)
        if node_id and old and old.get("ID") and old["ID"] != node_id:
            alive = self.check(name, "serfHealth")
            require(not alive or alive["Status"] == "critical", f"Node name {name} is reserved")
        renamed = node_id and find(self.nodes.values(), "ID", node_id)
        if renamed and renamed is not old:
            self.delete_node(renamed["Node"])
        kept = self.nodes.pop(old["Node"]) if old else {"Services": [], "Checks": []}
        copied = {field: fields.get(field) for field in ("Address", "TaggedAddresses", "Meta")}
        self.nodes[name] = {**kept, **copied, "Node": name, "ID": node_id}
        self.catalog_index = self.advance()

    def set_service(self, node, service):
        validate_meta(service.get("Meta") or {})
        replace(self.existing_node(node)["Services"], "ID", service["ID"], service)
        self.catalog_index = self.advance()

    def set_check(self, check):
        node = self.existing_node(check.get("Node", ""))
        check = {**check, "Status": check.get("Status") or "critical"}
        check["CheckID"] = check.get("CheckID") or check.get("Name")
        require(check["CheckID"], "the check has no ID")
        if check.get("ServiceID"):
            service = find(node["Services"], "ID", check["ServiceID"])
            require(service, "Missing service registration")
            check |= {"ServiceName": service["Service"], "ServiceTags": service.get("Tags")}
        replace(node["Checks"], "CheckID", check["CheckID"], check)
        if check["Status"] == "critical":
            self.invalidate_sessions(node["Node"], check["CheckID"])
        self.catalog_index = self.advance()

    def delete_node(self, name):
        if node := self.node(name):
            del self.nodes[node["Node"]]
            self.invalidate_sessions(name)
        self.catalog_index = self.advance()

    def delete_service(self, name, service_id):
        if node := self.node(name):
            replace(node["Services"], "ID", service_id)
            for check in [c for c in node["Checks"] if same(c.get("ServiceID", ""), service_id)]:
                self.delete_check(name, check["CheckID"])
        self.catalog_index = self.advance()

    def delete_check(self, name, check_id):
        if node := self.node(name):
            replace(node["Checks"], "CheckID", check_id)
            self.invalidate_sessions(name, check_id)
        self.catalog_index = self.advance()

    def register(self, body):
        name, service = body.get("Node"), body.get("Service")
        validate_node(name, body.get("ID"))
        require(body.get("Address") or body.get("SkipNodeUpdate"), "Must provide address")
        checks = [*(body.get("Checks") or []), *([body["Check"]] if body.get("Check") else [])]
        with self.atomically():
            if not (body.get("SkipNodeUpdate") and self.node(name)):
                self.set_node({**body, "Meta": body.get("NodeMeta")})
            if service:
                self.set_service(name, validate_service(service))
            for check in checks:
                require(same(check.get("Node") or name, name), "the check names another node")
                self.set_check({**check, "Node": name})
        return True

    def deregister(self, body):
        require(body.get("Node"), "Must provide node")
        if body.get("ServiceID"):
            self.delete_service(body["Node"], body["ServiceID"])
        elif body.get("CheckID"):
            self.delete_check(body["Node"], body["CheckID"])
        else:
            self.delete_node(body["Node"])
        return True

    def health_of(self, service_name):
        return [
            {
                "Node": without_lists(node),
                "Service": service,
                "Checks": [c for c in node["Checks"] if not c.get("ServiceID")]
                + [c for c in node["Checks"] if same(c.get("ServiceID", ""), service["ID"])],
            }
            for node in self.nodes.values()
            for service in node["Services"]
            if same(service["Service"], service_name)
        ]

    # ---- transactions ----

    def apply_operation(self, kind, operation):
        """Apply one operation, and return its results. Only set and delete are implemented."""
        verb, item = operation.get("Verb"), operation.get(kind) or {}
        require(verb in ("set", "delete"), f"unknown {kind} verb {verb!r}")
        if kind == "KV":
            require(operation.get("Key"), "Must provide key")
        elif kind == "Node":
            validate_node(item.get("Node"), item.get("ID"))
        elif kind == "Service":
            item = validate_service(item)
        match kind, verb:
            case "KV", "set":
                value = base64.b64decode(operation.get("Value") or "")
                self.put_key(operation["Key"], value, {"flags": operation.get("Flags", 0)})
            case "KV", "delete":
                self.delete_keys(operation["Key"], {})
            case "Node", "set":
                self.set_node(item)
            case "Node", "delete":
                self.delete_node(item["Node"])
            case "Service", "set":
                self.set_service(operation.get("Node", ""), item)
            case "Service", "delete":
                self.delete_service(operation.get("Node", ""), item["ID"])
            case "Check", "set":
                self.set_check(item)
            case "Check", "delete":
                self.delete_check(item.get("Node", ""), item.get("CheckID", ""))
        return [{kind: {**item, "ModifyIndex": self.index}}] if verb == "set" else []

    def transact(self, operations):
        require(len(operations) <= TXN_OPERATIONS_MAX, "too many operations", 413)
        results, errors = [], []
        with self.atomically():
            for number, operation in enumerate(operations):
                try:
                    results += self.apply_operation(*next(iter(operation.items())))
                except Rejected as error:
                    errors.append({"OpIndex": number, "What": error.args[1]})
            require(not errors, {"Results": None, "Errors": errors}, 409)
        return {"Results": results, "Errors": None}

    # ---- keys and sessions ----

    def put_key(self, key, value, query):
        require(key, "Missing key name", 400)
        require(len(value) <= VALUE_MAX, "the value is too large", 413)
        old = self.keys.get(key, {"CreateIndex": self.index + 1, "LockIndex": 0, "Session": ""})
        entry = {**old, "Key": key, "Flags": int(query.get("flags", 0))}
        entry["Value"] = value.decode(errors="surrogateescape")
        if "cas" in query and int(query["cas"]) != old.get("ModifyIndex", 0):
            return False
        if session := query.get("acquire"):
            require(session in self.sessions, f"invalid session {session!r}")
            if old.get("Session") not in (None, "", session):
                return False
            entry.update(Session=session, LockIndex=old["LockIndex"] + 1)
        if session := query.get("release"):
            if old.get("Session") != session:
                return False
            entry["Session"] = ""
        self.keys[key] = {**entry, "ModifyIndex": self.advance()}
        return True

    def key_names(self, key, query):
        is_prefix = "recurse" in query or "keys" in query
        require(key or is_prefix, "Missing key name", 400)
        return sorted(n for n in self.keys if n == key or (is_prefix and n.startswith(key)))

    def delete_keys(self, key, query):
        for name in self.key_names(key, query):
            del self.keys[name]
        return bool(self.advance())

    def get_keys(self, key, query):
        names = self.key_names(key, query)
        require(names, "", 404)
        if "keys" in query:
            return names
        values = ((self.keys[n].get("Value") or "").encode(errors="surrogateescape") for n in names)
        encoded = (base64.b64encode(value).decode() for value in values)
        return [{**self.keys[n], "Value": v} for n, v in zip(names, encoded, strict=True)]

    def create_session(self, body):
        defaults = {"Node": "server-1", "NodeChecks": ["serfHealth"], "Behavior": "release"}
        session = {**defaults, **body, "ID": str(uuid.uuid4())}
        session.pop("LockDelay", None)  # not implemented
        older = session.pop("Checks", ["serfHealth"])  # the field that Consul had before 1.7
        if not older:
            session["NodeChecks"] = []
        elif older != ["serfHealth"] and session["NodeChecks"]:
            session["Checks"] = older
        require(session["Behavior"] in ("", "release", "delete"), "Invalid Behavior setting")
        ttl_s = nanoseconds(session.get("TTL") or "0") / 10**9
        require(ttl_s == 0 or 10 <= ttl_s <= 86400, "Invalid Session TTL")
        self.existing_node(session["Node"])
        for check_id in checks_of(session):
            check = self.check(session["Node"], check_id)
            require(check, f"Missing check '{check_id}' registration")
            require(check["Status"] != "critical", f"Check '{check_id}' is in critical state")
        index = self.advance()
        self.sessions[session["ID"]] = {**session, "CreateIndex": index, "ModifyIndex": index}
        return {"ID": session["ID"]}

    def destroy_session(self, session_id):
        session = self.sessions.pop(session_id, None)
        for key in [key for key, entry in self.keys.items() if entry.get("Session") == session_id]:
            self.keys[key] |= {"Session": "", "ModifyIndex": self.advance()}
            if session["Behavior"] == "delete":
                del self.keys[key]
        return bool(self.advance())

    def invalidate_sessions(self, node, check_id=None):
        for session in list(self.sessions.values()):
            if same(session["Node"], node) and check_id in (None, *checks_of(session)):
                self.destroy_session(session["ID"])


def checks_of(session):
    of_services = [check["ID"] for check in session.get("ServiceChecks") or []]
    return [*(session.get("Checks") or []), *(session.get("NodeChecks") or []), *of_services]
