"""A random registry for the ACL property test, and the data that each token can read in it.

Every name and value is a unique marker, so a response can be searched for markers without knowing
its format. The last three letters of a marker say what it is.
"""

import base64
import itertools
import re

MARKER = re.compile(r"zq\d{4}[a-z]{3}|10\.1\d\d\.1\d\d\.1\d\d")
BASE64_MARKER = re.compile(r"enE[A-Za-z0-9+/]{9}")
SERVER_NAME = "zq0000nod"
STATUSES = ["passing", "passing", "warning", "critical"]


def markers_in(text):
    decoded = (base64.b64decode(m).decode("latin-1") for m in BASE64_MARKER.findall(text))
    return set(MARKER.findall(" ".join([text, *decoded])))


class Token:
    """A token and the markers that catalog/*, health/* and kv/* have shown to it."""

    def __init__(self, server, rules):
        self.server, self.rules = server, rules
        self.secret = server.create_token(rules)
        self.first_seen = {}  # marker: the index at which it became visible
        self.by_key = {}  # key: the markers that reading the key by name has shown
        self.catalog_tags = set()  # catalog/services shows the tags of instances on any node

    def read(self, path):
        response = self.server.request("GET", path, token=self.secret)
        return markers_in(response.text) if response.status == 200 else set()

    def record(self, markers, index):
        for marker in markers:
            self.first_seen.setdefault(marker, index)

    def observe_catalog(self, index):
        nodes = self.read("/v1/catalog/nodes")
        services = self.read("/v1/catalog/services")
        self.catalog_tags |= services
        self.record(nodes | {m for m in services if m.endswith("svc")}, index)
        self.record(self.read("/v1/health/state/any"), index)
        for node in (m for m in nodes if m.endswith("nod")):
            self.record(self.read(f"/v1/catalog/node/{node}"), index)

    def observe_key(self, key, index):
        self.by_key.setdefault(key, set()).update(self.read(f"/v1/kv/{key}"))
        for prefix in ("", key.split("/")[0] + "/", key):
            self.record(self.read(f"/v1/kv/{prefix}?recurse"), index)

    def visible(self, at=None):
        """Return the markers that were visible at any time up to the index at."""
        return {m for m, index in self.first_seen.items() if at is None or index <= at}


class State:
    """Builds the state by random changes, and lets each token observe the result of each."""

    def __init__(self, server, rng):
        self.server, self.rng = server, rng
        self.counter = itertools.count(1)
        self.nodes = [self.marker("nod") for _ in range(4)]
        self.services = [self.marker("svc") for _ in range(4)]
        self.folders = [self.marker("dir") + "/" for _ in range(3)]
        self.keys = [folder + self.marker("key") for folder in self.folders for _ in range(2)]
        self.ids, self.tags, self.sessions = [], [], []
        self.addresses, self.queries = [], []
        self.instances = {}  # (node, ID): service
        self.routes = {}  # marker: service
        self.indexes = []
        self.tokens = []

    def marker(self, kind):
        return f"zq{next(self.counter):04}{kind}"

    def address(self):
        n = next(self.counter)
        self.addresses.append(f"10.100.{100 + n // 100}.{100 + n % 100}")
        return self.addresses[-1]

    def random_rules(self):
        """Return rules that allow some, but not all, of the nodes, services and keys."""
        rules = ['key_prefix "rollcall/" { policy = "deny" }']  # gateway reports name services
        rules.append('key_prefix "routes/" { policy = "deny" }')  # so do the keys of splits
        rules.append('event_prefix "" { policy = "write" }')
        for kinds, names, levels in (
            (["service", "query"], self.services, ["read", "write"]),
            (["node", "session"], [SERVER_NAME, *self.nodes], ["read", "write"]),
            (["key_prefix"], self.folders, ["read", "list", "write"]),
        ):
            allowed = self.rng.sample(names, self.rng.randint(2, len(names) - 1))
            by_default = self.rng.choice(["deny", *levels])
            for kind in kinds:
                prefix_kind = kind.removesuffix("_prefix") + "_prefix"
                rules.append(f'{prefix_kind} "" {{ policy = "{by_default}" }}')
            for name in names:
                level = self.rng.choice(levels) if name in allowed else "deny"
                rules += [f'{kind} "{name}" {{ policy = "{level}" }}' for kind in kinds]
        level = self.rng.choice(["deny", "read", "write"])
        rules.append(f'key "{self.rng.choice(self.keys)}" {{ policy = "{level}" }}')
        return "\n".join(rules)

    def add_token(self, rules):
        self.tokens.append(Token(self.server, rules))
        return self.tokens[-1]

    def index(self):
        return int(self.server.request("GET", "/v1/x/change?dir=-1").headers["X-Consul-Index"])

    def write(self, path, body=None, method="PUT", key=None):
        self.server.call(method, path, body)
        self.indexes.append(self.index())
        for token in self.tokens:
            if key:
                token.observe_key(key, self.indexes[-1])
            else:
                token.observe_catalog(self.indexes[-1])

    def check(self, check_id, **fields):
        return {
            "CheckID": check_id,
            "Name": self.marker("chn"),
            "Status": self.rng.choice(STATUSES),
            "Notes": self.marker("not"),
            **fields,
        }

    def register_node(self, node):
        body = {"Node": node, "Address": self.address(), "NodeMeta": {"zone": self.marker("zon")}}
        body["Check"] = self.check(self.marker("chk"), Output=self.marker("out"))
        self.write("/v1/catalog/register", body)

    def register(self, node, service, instance_id=None, with_check=True):
        instance_id = instance_id or self.marker("ins")
        if instance_id not in self.ids:
            self.ids.append(instance_id)
        route = self.marker("rte")
        self.routes[route] = service
        self.tags.append(self.marker("tag"))
        meta = {"owner": self.marker("own"), "notes": self.marker("run"), "route-a": f"/{route}"}
        if self.rng.random() < 0.5:
            meta["version"] = self.marker("ver")
        if self.rng.random() < 0.3:
            meta["route-b"] = self.marker("bad")  # listed by routes/errors
        fields = {"ID": instance_id, "Port": 80, "Tags": [self.tags[-1]], "Meta": meta}
        if self.rng.random() < 0.8:
            fields["Address"] = self.address()
        check_id = instance_id.replace("ins", "chk")
        self.instances[node, instance_id] = service
        if node == SERVER_NAME:
            check = {"Check": self.check(check_id, TTL="1h")} if with_check else {}
            self.write("/v1/agent/service/register", {"Name": service, **fields, **check})
            return
        body = {"Node": node, "SkipNodeUpdate": True, "Service": {"Service": service, **fields}}
        if with_check:
            body["Check"] = self.check(check_id, ServiceID=instance_id, Output=self.marker("out"))
        self.write("/v1/catalog/register", body)

    def deregister(self, node, instance_id):
        del self.instances[node, instance_id]
        if node == SERVER_NAME:
            self.write(f"/v1/agent/service/deregister/{instance_id}")
        else:
            self.write("/v1/catalog/deregister", {"Node": node, "ServiceID": instance_id})

    def put_key(self, key):
        self.write(f"/v1/kv/{key}?note=changed", self.marker("val"), key=key)

    def pick(self):
        """Return the node, ID and service of a random instance."""
        (node, instance_id), service = self.rng.choice(sorted(self.instances.items()))
        return node, instance_id, service

    # ---- changes ----

    def add_instance(self):
        self.register(self.rng.choice(self.nodes), self.rng.choice(self.services))

    def update_instance(self):
        node, instance_id, service = self.pick()
        self.register(node, service, instance_id)

    def reuse_id(self):
        """Register another service under an existing ID. The old check may stay behind."""
        node, instance_id, service = self.pick()
        other = self.rng.choice([s for s in self.services if s != service])
        self.register(node, other, instance_id, with_check=self.rng.random() < 0.5)

    def move_instance(self):
        node, instance_id, service = self.pick()
        self.deregister(node, instance_id)
        self.register(self.rng.choice(self.nodes), service, instance_id)

    def remove_instance(self):
        self.deregister(*self.pick()[:2])

    def start_maintenance(self):
        node, instance_id, service = self.pick()
        body = {"Service": service, "Node": node, "IDs": [instance_id], "Enable": True}
        self.write("/v1/x/maintenance", {**body, "Reason": self.marker("why")})

    def replace_node(self):
        node = self.rng.choice(self.nodes)
        self.instances = {at: s for at, s in self.instances.items() if at[0] != node}
        self.write("/v1/catalog/deregister", {"Node": node})
        self.register_node(node)
        for service in self.rng.sample(self.services, 2):
            self.register(node, service)

    def change_key(self):
        self.put_key(self.rng.choice(self.keys))

    def delete_key(self):
        key = self.rng.choice(self.keys)
        self.write(f"/v1/kv/{key}?note=deleted", method="DELETE", key=key)

    def build(self):
        for node in self.nodes:
            self.register_node(node)
        for service in self.services:
            for node in [SERVER_NAME, *self.rng.sample(self.nodes, 3)]:
                self.register(node, service)
        for key in self.keys:
            self.put_key(key)
        changes = [self.reuse_id] * 8 + [self.replace_node]
        changes += [self.add_instance, self.update_instance, self.move_instance] * 2
        changes += [self.remove_instance, self.start_maintenance] * 2
        changes += [self.change_key, self.delete_key] * 2
        self.rng.shuffle(changes)
        for change in changes:
            change()
        self.add_dependent_objects()

    def add_dependent_objects(self):
        """Add the objects that refer to nodes, services and keys by name."""
        for node, key in zip(self.nodes, self.rng.sample(self.keys, len(self.nodes)), strict=True):
            session = self.server.put("/v1/session/create", {"Node": node, "NodeChecks": []})["ID"]
            self.sessions.append(session)
            self.write(f"/v1/kv/{key}?acquire={session}", self.marker("val"), key=key)
            self.server.put("/v1/coordinate/update", {"Node": node, "Coord": {"Vec": [0] * 8}})
        for service in self.services:
            query = {"Name": service, "Service": {"Service": service}}
            self.queries.append(self.server.call("POST", "/v1/query", query)["ID"])
            self.server.put(f"/v1/routes/gateways/{service}", {"Format": "nginx", "Index": 10**6})
        for service in self.services[:2]:  # the instances have none of these tags
            split = {"Splits": [{"Tag": "a", "Weight": 100}, {"Tag": "b", "Weight": 0}]}
            self.server.put(f"/v1/routes/split/{service}?force", split)
            self.server.put(f"/v1/routes/preview/{service}/p.example.org?force", {"Tag": "b"})
        self.indexes.append(self.index())
