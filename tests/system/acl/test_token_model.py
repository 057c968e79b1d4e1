"""After random changes of tokens, policies and roles, every decision equals that of a model.

The model has no caches. The pools of secrets, accessors and names are small, so they are reused.
Restores, rebuilds and promotions change only the objects that a datacenter owns.
"""

import copy
import random

import pytest

from tests.support.harness import MANAGEMENT_TOKEN, client_options, until
from tests.system.datacenters.federation import (
    KEY,
    is_known,
    lookup,
    objects,
    register,
    secondary,
    settings,
)

pytestmark = pytest.mark.ci

SECRETS = [f"5ec2e700-0000-4000-8000-00000000000{n}" for n in range(3)]
ACCESSORS = [f"acce5500-0000-4000-8000-00000000000{n}" for n in range(4)]
DNS_SECRET, QUERY_SECRET = SECRETS[:2]
NAMES = ["a", "b", "c"]
SERVICES = ["web", "db"]
PRECEDENCE = [None, "read", "write", "deny"]


class Model:
    """The ACL objects of the primary. Each change is also sent to one of its agents."""

    def __init__(self, rng, writers):
        self.rng, self.writers = rng, writers
        self.objects = {"token": {}, "policy": {}, "role": {}}
        self.rules = {}  # the access to each service and to the key of its name, by policy ID

    def send(self, method, path, body=None):
        print(method, path, body)  # pytest shows the changes after a failure
        return self.rng.choice(self.writers).call(method, f"/v1/acl/{path}", body)

    def links(self, kind):
        return [{"ID": key} for key in self.objects[kind] if self.rng.random() < 0.5]

    def unused(self, kind, field, pool):
        used = [each[field] for each in self.objects[kind].values()]
        return self.rng.choice([value for value in pool if value not in used] or [None])

    def store(self, kind, key, body):
        created = self.send("PUT", f"{kind}/{key}" if key else kind, body)
        key = created.get("ID") or created["AccessorID"]
        self.objects[kind][key] = body
        return key

    def delete(self, kind, key):
        self.send("DELETE", f"{kind}/{key}")
        for each in [*self.objects["token"].values(), *self.objects["role"].values()]:
            for field in each.keys() & {"Policies", "Roles"}:
                each[field] = [link for link in each[field] if link["ID"] != key]
        return self.objects[kind].pop(key)

    def free_identity(self):
        return {
            "AccessorID": self.unused("token", "AccessorID", ACCESSORS),
            "SecretID": self.unused("token", "SecretID", SECRETS),
        }

    def write(self, kind, key):
        """Create an object, or change the object key."""
        old = self.objects[kind].get(key)
        if kind == "token":
            links = {"Policies": self.links("policy"), "Roles": self.links("role")}
            self.store(kind, key, {**(old or self.free_identity()), **links})
            return
        name = self.unused(kind, "Name", NAMES) or old["Name"]
        if kind == "role":
            self.store(kind, key, {"Name": name, "Policies": self.links("policy")})
            return
        rules = {each: self.rng.choices(PRECEDENCE, [2, 3, 3, 1])[0] for each in SERVICES}
        text = 'node_prefix "" { policy = "read" }' + "".join(
            f' {resource} "{each}" {{ policy = "{access}" }}'
            for each, access in rules.items()
            for resource in ("service", "key")
            if access
        )
        datacenters = self.rng.choice([[], [], [], ["dc1"], ["dc2"]])
        body = {"Name": name, "Rules": text, "Datacenters": datacenters}
        self.rules[self.store(kind, key, body)] = rules

    def change(self):
        kind = self.rng.choice(["token", "token", "token", "policy", "role"])
        key = self.rng.choice([*self.objects[kind], None, None, None][: len(NAMES)])
        action = self.rng.choice(["write", "delete", "recreate"]) if key else "write"
        if action == "delete":
            self.delete(kind, key)
        elif action == "recreate" and kind == "token":
            self.store(kind, None, {**self.delete(kind, key), **self.free_identity()})
        else:
            self.write(kind, key)

    def fill(self):
        """Create new objects in an empty primary."""
        self.objects = {kind: {} for kind in self.objects}
        for kind in ("policy", "role", "token"):
            for _ in NAMES:
                self.write(kind, None)

    def token(self, secret):
        return next((t for t in self.objects["token"].values() if t["SecretID"] == secret), {})

    def access(self, secret, service, datacenter):
        token = self.token(secret)
        holders = [token, *(self.objects["role"][link["ID"]] for link in token.get("Roles", []))]
        granted = [
            self.rules[link["ID"]][service]
            for holder in holders
            for link in holder.get("Policies", [])
            if self.objects["policy"][link["ID"]]["Datacenters"] in ([], [datacenter])
        ]
        return max(granted, key=PRECEDENCE.index, default=None)


def allowed(node, method, path, token):
    """Return the response's JSON, or None for a denial."""
    response = node.request(method, path, token=token)
    assert response.status in (200, 403), response.text
    return response.json() if response.status == 200 else None


def decisions(model, node):
    """Yield a description, the actual result and the expected result of each decision."""

    def may(secret, service, *levels):
        return model.access(secret, service, node.config["datacenter"]) in ("write", *levels)

    for secret in SECRETS:
        for name in SERVICES:
            reads = allowed(node, "GET", f"/v1/health/service/{name}", secret)
            yield f"{secret} reads {name}", bool(reads), may(secret, name, "read")
        writes = allowed(node, "PUT", "/v1/kv/web", secret)
        yield f"{secret} writes web", bool(writes), may(secret, "web")
        own = allowed(node, "GET", "/v1/acl/token/self", secret) or {}
        yield f"accessor of {secret}", own.get("AccessorID"), model.token(secret).get("AccessorID")
    executed = node.request("GET", "/v1/query/db/execute", token=None)
    found = executed.status != 403 and executed.json()["Nodes"]
    yield "the query", bool(found), may(QUERY_SECRET, "db", "read")
    for secret, name, kind in [(DNS_SECRET, "web", "service"), (QUERY_SECRET, "db", "query")]:
        records = lookup(node, f"{name}.{kind}.consul")[1]
        yield f"DNS for the {kind}", bool(records), may(secret, name, "read")


def differences(model, node):
    return [each for each in decisions(model, node) if each[1] != each[2]]


def add_services(node):
    for name in SERVICES:
        register(node, name, "10.1.0.1")
    query = {"Name": "db", "Service": {"Service": "db"}, "Token": QUERY_SECRET}
    node.call("POST", "/v1/query", query)


@pytest.mark.parametrize("rounds", [80, pytest.param(500, marks=pytest.mark.long)])
def test_every_decision_equals_the_model(cluster, server, seed, rounds):
    servers = cluster(acl=True, config=settings("dc1"))
    config = {"datacenter": "dc1", "acl": {"tokens": {"agent": MANAGEMENT_TOKEN}}}
    agent = server(**client_options(servers, config, acl=True))
    model = Model(random.Random(seed), [*servers, agent])
    model.fill()
    replica = server(**secondary("dc2", servers[0]))
    for node in (servers[0], replica):
        add_services(node)
    for node in (*servers, agent, replica):
        node.put("/v1/agent/token/dns", {"Token": DNS_SECRET})

    for _ in range(rounds):
        for node in servers:  # a change applies to them at once
            assert not differences(model, node), node.name
        for node in (agent, replica):
            until(f"{node.name} to equal the model", lambda n=node: not differences(model, n))
        for _ in range(model.rng.randint(1, 3)):
            model.change()


class Federation:
    """Two datacenters, of which dc2 has a client agent. Each of the EVENTS is a method."""

    EVENTS = (
        "rebuild_primary",
        "restore_secondary",
        "promote",
        "rebuild_secondary",
        "restore_primary",
    )

    def __init__(self, server, rng):
        tokens = {"replication": MANAGEMENT_TOKEN, "agent": MANAGEMENT_TOKEN, "dns": DNS_SECRET}
        acl = {"tokens": {"initial_management": MANAGEMENT_TOKEN, **tokens}}
        self.primary = server(acl=True, config=settings("dc1", acl=acl, encrypt=KEY))
        self.model = Model(rng, [self.primary])
        self.model.fill()
        self.secondary = server(**secondary("dc2", self.primary, acl=acl, encrypt=KEY))
        self.primary.config.update(settings("dc1", self.secondary))
        config = {"datacenter": "dc2", "acl": {"tokens": tokens}, "encrypt": KEY}
        self.agent = server(**client_options(self.secondary, config, acl=True))
        self.servers = {"dc1": self.primary, "dc2": self.secondary}
        self.local = {node: {} for node in self.servers.values()}  # accessors, by secret
        self.local_secrets, self.snapshots = [], {}
        for node in self.servers.values():
            add_services(node)

    def change_local_tokens(self):
        for node, tokens in self.local.items():
            created = node.put("/v1/acl/token", {"Local": True})
            tokens[created["SecretID"]] = created["AccessorID"]
            self.local_secrets.append(created["SecretID"])
            if self.model.rng.random() < 0.5:
                node.delete(f"/v1/acl/token/{tokens.pop(self.model.rng.choice([*tokens]))}")

    def differences(self, node):
        local = self.local[self.servers[node.config["datacenter"]]]
        wrong = [each for each in self.local_secrets if is_known(node, each) != (each in local)]
        return wrong + differences(self.model, node)

    def settle(self):
        until("the replication", lambda: objects(self.secondary) == objects(self.primary))
        for node in (self.primary, self.secondary):
            assert not self.differences(node), node.name
        until("the agent to equal the model", lambda: not self.differences(self.agent))

    def save(self):
        for node, local in self.local.items():
            state = copy.deepcopy((local, self.model.objects, self.model.rules))
            self.snapshots[node] = (node.request("GET", "/v1/snapshot").body, *state)

    def restore(self, node):
        """Return the global objects and their rules at the time of the snapshot."""
        snapshot, *state = self.snapshots[node]
        node.put("/v1/snapshot?restore-revoked", snapshot)
        self.local[node], *saved = copy.deepcopy(state)
        return saved

    def rebuild(self, node):
        nodes = [node, self.agent] if node is self.servers["dc2"] else [node]
        for each in reversed(nodes):
            each.stop()
            each.wipe()
        for each in nodes:
            each.start()
        self.local[node] = {}

    def restore_secondary(self):
        self.restore(self.secondary)
        assert not self.differences(self.secondary)  # at once

    def restore_primary(self):
        self.model.objects, self.model.rules = self.restore(self.primary)

    def rebuild_secondary(self):
        self.rebuild(self.secondary)
        self.restore_secondary()

    def rebuild_primary(self):
        """The primary gets a new salt, and new objects with the same secrets."""
        self.rebuild(self.primary)
        self.model.fill()
        add_services(self.primary)

    def promote(self):
        """The former primary returns as a secondary, after it has missed a change."""
        self.primary, self.secondary = self.secondary, self.primary
        self.model.writers = [self.primary]
        for node in self.servers.values():
            node.stop()
            node.config["primary_datacenter"] = self.primary.config["datacenter"]
        self.primary.start()
        self.model.change()
        self.secondary.start()


@pytest.mark.parametrize("repeats", [1, pytest.param(5, marks=pytest.mark.long)])
def test_restores_rebuilds_and_promotions_keep_every_decision(server, seed, repeats):
    rng = random.Random(seed)
    federation = Federation(server, rng)
    events = [*Federation.EVENTS]
    for _ in range(repeats - 1):
        events += rng.sample(Federation.EVENTS, len(Federation.EVENTS))
    for number, event in enumerate(events):
        for step in range(2):
            federation.model.change()
            federation.change_local_tokens()
            federation.settle()
            if step == 0 and number % 3 == 0:
                federation.save()
        print(event)
        getattr(federation, event)()
        federation.settle()
