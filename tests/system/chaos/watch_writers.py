"""The writers of the watched objects. watch_history.py describes their sequences of changes."""

import base64
import json
import random
import time

from tests.support.harness import TIMEOUT_S, until
from tests.system.chaos.deployment import is_transient, request
from tests.system.chaos.watch_history import (
    AGENT,
    KEYS,
    PREFIX,
    TRANSACTIONS,
    Change,
    Instance,
    key_version,
)

# It is outside the watched prefix, where it would hide a deletion that does not raise the index.
VERSION_KEY = "watched-version"
INSTANCE_NODES = {"i1": "watched-1", "i2": "watched-1", "i3": "watched-2"}


class Transaction:
    """Random operations, and the state that results from them."""

    def __init__(self, state, version, generator):
        self.state, self.version, self.generator = dict(state), version, generator
        self.operations = []
        deletions = [self.delete_key, self.delete_tree, self.delete_instance, self.delete_node]
        updates = [self.set_key, self.set_instance, self.set_status, self.set_address]
        # A deletion comes first, so that an update can create the same object again.
        while self.state == state:
            if generator.random() < 0.35:
                generator.choice(deletions)()
            count = generator.choice([0, 1, 1, 1, 2, 3]) if self.state != state else 1
            for update in generator.choices(updates, [4, 3, 2, 1], k=count):
                update()

    def add(self, kind, verb, **fields):
        self.operations.append({kind: {"Verb": verb, **fields}})

    def choose(self, names):
        """Return one of the names that exist, or None."""
        return self.generator.choice([name for name in names if name in self.state] or [None])

    def instances_beside(self, name):
        node = INSTANCE_NODES[name]
        return [other for other in self.state if INSTANCE_NODES.get(other) == node]

    def set_key(self):
        key = self.generator.choice(KEYS)
        self.add("KV", "set", Key=key, Value=encode(self.version))
        self.state[key] = self.version

    def delete_key(self):
        if key := self.choose(KEYS):
            self.add("KV", "delete", Key=key)
            del self.state[key]

    def delete_tree(self):
        prefix = self.generator.choice([PREFIX, f"{PREFIX}folder/"])
        self.add("KV", "delete-tree", Key=prefix)
        self.state = {k: value for k, value in self.state.items() if not k.startswith(prefix)}

    def write_node(self, name):
        """Give the node of an instance a new address, and return it."""
        address = f"127.1.{self.version // 250 % 250}.{self.version % 250 + 1}"
        self.add("Node", "set", Node={"Node": INSTANCE_NODES[name], "Address": address})
        for other in self.instances_beside(name):
            self.state[other] = self.state[other]._replace(address=address)
        return address

    def write_check(self, name, status):
        check = {"Node": INSTANCE_NODES[name], "CheckID": name, "Name": name, "ServiceID": name}
        self.add("Check", "set", Check=check | {"Status": status})
        self.state[name] = self.state[name]._replace(status=status)

    def set_instance(self):
        name = self.generator.choice(list(INSTANCE_NODES))
        neighbors = self.instances_beside(name)
        address = self.state[neighbors[0]].address if neighbors else self.write_node(name)
        service = {"ID": name, "Service": TRANSACTIONS, "Tags": [str(self.version)]}
        self.add("Service", "set", Node=INSTANCE_NODES[name], Service=service)
        old = self.state.get(name)
        self.state[name] = Instance(self.version, old and old.status, address)
        if not old:
            self.write_check(name, "passing")

    def set_status(self):
        if name := self.choose(INSTANCE_NODES):
            is_passing = self.state[name].status == "passing"
            self.write_check(name, "critical" if is_passing else "passing")

    def set_address(self):
        if name := self.choose(INSTANCE_NODES):
            self.write_node(name)

    def delete_instance(self):
        if name := self.choose(INSTANCE_NODES):
            service = {"ID": name, "Service": TRANSACTIONS}
            self.add("Service", "delete", Node=INSTANCE_NODES[name], Service=service)
            del self.state[name]

    def delete_node(self):
        if name := self.choose(INSTANCE_NODES):
            self.add("Node", "delete", Node={"Node": INSTANCE_NODES[name]})
            for other in self.instances_beside(name):
                del self.state[other]


def encode(version):
    return base64.b64encode(str(version).encode()).decode()


class TransactionWriter:
    """Sends transactions to random servers and agents.

    Each has a check-and-set of VERSION_KEY, so it applies once however often it is sent, and that
    key's ModifyIndex is the index of the change.
    """

    def __init__(self, history, nodes, seed):
        self.changes, self.errors, self.nodes = history.changes[TRANSACTIONS], history.errors, nodes
        self.generator, self.routing = random.Random(seed), random.Random(seed + 1)

    def change(self):
        version, previous = len(self.changes), self.changes[-1]
        transaction = Transaction(previous.state, version, self.generator)
        guard = {"Verb": "cas", "Key": VERSION_KEY, "Index": previous.index}
        body = json.dumps([{"KV": guard | {"Value": encode(version)}}, *transaction.operations])
        change = Change(transaction.state, time.monotonic())
        self.changes.append(change)
        change.index = until(f"transaction {version}", lambda: self.attempt(version, body))
        change.acknowledged = time.monotonic()

    def attempt(self, version, body):
        """Return the index of the transaction, or None if its outcome is not known yet."""
        host = self.routing.choice(self.nodes).host
        status, text, _ = request(host, "PUT", "/v1/txn", body, timeout_s=1.0)
        if status == 200:
            return json.loads(text)["Results"][0]["KV"]["ModifyIndex"]
        if status == 409:
            conflict = text
            status, text, _ = request(host, "GET", f"/v1/kv/{VERSION_KEY}?consistent")
            if status == 200:
                [entry] = json.loads(text)
                assert key_version(entry) == version, f"{body} was rejected: {conflict}"
                return entry["ModifyIndex"]
        if not is_transient(status, text):
            self.errors.append(f"transaction {version} at {host}: {status} {text[:200]}")
        return None


class AgentWriter:
    """Registers and deregisters an instance at one client agent."""

    def __init__(self, history, agent, seed):
        self.changes, self.errors, self.agent = history.changes[AGENT], history.errors, agent
        self.generator = random.Random(seed)

    def change(self):
        version = len(self.changes)
        if self.changes[-1].state and self.generator.random() < 0.25:
            state, path, body = {}, f"deregister/{AGENT}", None
        else:
            state, path = {AGENT: Instance(version)}, "register"
            body = json.dumps({"Name": AGENT, "Tags": [str(version)]})
        self.changes.append(Change(state, time.monotonic()))
        until(f"change {version} at {self.agent.name}", lambda: self.attempt(path, body))

    def attempt(self, path, body):
        # The timeout outlasts every fault. An abandoned request could overtake the next one.
        path = f"/v1/agent/service/{path}"
        status, text, _ = request(self.agent.host, "PUT", path, body, TIMEOUT_S)
        if status == 200 or status == 404 and not body:  # 404: an earlier attempt has succeeded
            return True
        if not is_transient(status, text):
            self.errors.append(f"{path} at {self.agent.name}: {status} {text[:200]}")
        return False
