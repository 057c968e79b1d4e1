"""A random workload of key changes, and the check that an undo is exact or changes nothing."""

import base64
import random
from collections import Counter

PREFIXES = ("app/", "app/a", "app/a/", "app/b/", "app/big/", "app/big/1", "")
LONG_KEY = "app/b/" + "l" * 450  # keys above 440 bytes are stored in hashed buckets
KEYS = (
    *(f"app/{folder}/{number}" for folder in "ab" for number in range(4)),
    *(f"{LONG_KEY}{number}" for number in range(3)),
    "app/a",
    "app/big/1",
    "app/big/150",
    "other",
)


def put_keys(server, keys, value):
    """Write the same value to all keys, in transactions."""
    encoded = base64.b64encode(value).decode()
    writes = [{"KV": {"Verb": "set", "Key": key, "Value": encoded}} for key in keys]
    batch = max(1, min(125, 300_000 // (len(value) + 1)))
    for first in range(0, len(writes), batch):
        server.put("/v1/txn", writes[first : first + batch])


def entries(server, prefix="", at=None):
    """Return the entries under a prefix by key, now or at an index."""
    response = server.request("GET", f"/v1/kv/{prefix}?recurse" + (f"&at={at}" if at else ""))
    assert response.status in (200, 404), response.text
    return {entry["Key"]: entry for entry in response.json()} if response.status == 200 else {}


def latest_index(server):
    """Return the index of a new write outside the keys under test."""
    server.put("/v1/catalog/register", {"Node": "clock", "Address": "10.0.0.1"})
    return server.put("/v1/x/kv-undo/none?dry-run&to=-0s")["Index"]


def content(entry):
    return entry and (entry["Value"], entry["Flags"], entry.get("Purged", False))


class Workload:
    """Applies random changes and undos to one server. counts has the outcomes of the undos."""

    def __init__(self, server, seed, large_size):
        self.server, self.random, self.large_size = server, random.Random(seed), large_size
        self.sessions = []
        self.first_index = latest_index(server)
        self.counts = Counter()

    def value(self):
        return self.random.choice((b"", b"1", b"2", b"x" * 900 + self.random.randbytes(4)))

    def write(self):
        key = self.random.choice(KEYS)
        self.server.put(f"/v1/kv/{key}?flags={self.random.choice((0, 0, 7))}", self.value())

    def delete(self):
        self.server.delete(f"/v1/kv/{self.random.choice(KEYS)}")

    def fill(self):
        size = self.random.randrange(self.large_size // 2, self.large_size)
        put_keys(self.server, [f"app/big/{number}" for number in range(size)], self.value()[:2])

    def delete_prefix(self):
        self.server.delete(f"/v1/kv/{self.random.choice(PREFIXES)}?recurse")

    def lock(self):
        behavior = self.random.choice(("release", "delete"))
        body = {"Behavior": behavior, "LockDelay": "0s"}
        self.sessions.append(self.server.put("/v1/session/create", body)["ID"])
        key = self.random.choice(KEYS)
        self.server.put(f"/v1/kv/{key}?acquire={self.sessions[-1]}", self.value())

    def end_session(self):
        if self.sessions:
            self.server.put(f"/v1/session/destroy/{self.sessions.pop(0)}")

    def purge(self):
        key = self.random.choice(KEYS)
        if self.random.random() < 0.5:
            self.server.delete(f"/v1/kv/{key}")
        self.server.delete(f"/v1/x/kv-history/{key}")

    def check_undo(self):
        """Undo to a random index, directly after a change that may still await collection."""
        prefix, recurse = self.random.choice(PREFIXES), self.random.random() < 0.8
        name = prefix if recurse else self.random.choice(KEYS)
        option = self.random.choice(("", "", "", "force", "skip-blocked", "force=false"))
        last = latest_index(self.server)
        span = self.random.choice((10, 100, last))
        index = self.random.randint(max(self.first_index, last - span), last)
        before = entries(self.server)
        if self.random.random() < 0.4:
            deleted = self.random.choice(PREFIXES)
            self.server.delete(f"/v1/kv/{deleted}?recurse")
            before = {key: entry for key, entry in before.items() if not key.startswith(deleted)}
        path = f"/v1/x/kv-undo/{name}?to={index}&recurse={recurse}&{option}"
        response = self.server.request("PUT", path)
        after, target = entries(self.server), entries(self.server, at=index)

        def is_blocked(key):
            is_locked = "Session" in before.get(key, {}) and option != "force"
            return is_locked or target.get(key, {}).get("Purged")

        selected = {k for k in {*before, *target} if k == name or (recurse and k.startswith(name))}
        differing = {k for k in selected if content(before.get(k)) != content(target.get(k))}
        blocked = set(filter(is_blocked, differing))
        if blocked and option != "skip-blocked":
            assert (response.status, after == before) == (409, True), (path, response.text[:300])
            self.counts["refused"] += 1
            return
        assert response.status == 200, (path, response.text)
        result, changed = response.json(), differing - blocked
        assert {key["Key"] for key in result["Keys"]} == changed, path
        assert {key["Key"] for key in result.get("Skipped", [])} == blocked, path
        for key in {*before, *after, *changed}:
            if key in changed:
                assert content(after.get(key)) == content(target.get(key)), (path, key)
            else:
                assert after.get(key) == before.get(key), (path, key)
        self.counts["succeeded"] += 1
        self.counts["in several steps"] += result["Steps"] > 1
        self.counts["with skipped keys"] += bool(blocked)
        self.counts["keys changed"] += len(changed)

    def run(self, undos):
        weights = {
            self.write: 30,
            self.delete: 6,
            self.fill: 3,
            self.delete_prefix: 3,
            self.lock: 6,
            self.end_session: 4,
            self.purge: 2,
        }
        for _ in range(undos):
            count = self.random.randrange(8)
            for change in self.random.choices(list(weights), list(weights.values()), k=count):
                change()
            self.check_undo()
        return dict(self.counts)
