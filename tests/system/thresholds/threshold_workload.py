"""The workload of the test_thresholds files: one writer and several concurrent readers.

The writer keeps a model. Every concurrent result must equal a version of the model that was
current during the request.
"""

import base64
import gzip
import json
import random
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass

from tests.support.feed_client import Subscriber, checksum

TXN_OPS = 128
EVENTS_MAX = 256
BLOB_BYTES = 450_000
PREFIXES = ("small/", "blob/", "bulk/", "held/")
SERVICE = "batch"


@dataclass
class Size:
    small_keys: int
    blobs: int  # number of large values, and of versions of the key "config"
    bulk_keys: int  # removed by one delete
    held_keys: int  # removed with one session
    instances: int  # removed with one node
    changes: int  # single writes
    rounds: int


# The workload beside a test that concentrates on other thresholds. Its deletes are still lazy.
BACKGROUND = Size(
    small_keys=1000, blobs=2, bulk_keys=2000, held_keys=1600, instances=400, changes=0, rounds=1
)


def digest(items):
    return len(items), sum(items.values())


def digest_keys(rows):
    return len(rows), sum(checksum(r["Key"], base64.b64decode(r["Value"] or "")) for r in rows)


def read_group(server, group, query=""):
    """Return the digest of the keys below a prefix, or of the instances of SERVICE."""
    if group == SERVICE:
        rows = server.get(f"/v1/health/service/{SERVICE}?{query}")
        ids = [row["Service"]["ID"] for row in rows]
        return len(ids), sum(checksum(name, b"") for name in ids)
    if query == "txn":
        results = server.put("/v1/txn", [{"KV": {"Verb": "get-tree", "Key": group}}])["Results"]
        return digest_keys([result["KV"] for result in results or []])
    headers = {"Accept-Encoding": "gzip"} if query == "gzip" else {}
    response = server.request("GET", f"/v1/kv/{group}?recurse&{query}", headers=headers)
    assert response.status in (200, 404), response.text[:500]
    if response.status == 404:
        return 0, 0
    packed = response.headers["Content-Encoding"] == "gzip"
    return digest_keys(json.loads(gzip.decompress(response.body) if packed else response.body))


def read_all(server):
    return {group: read_group(server, group) for group in (*PREFIXES, SERVICE)}


class Model:
    """Writes to the server, and records the digests of the state after each write."""

    def __init__(self, server, seed):
        self.server, self.random = server, random.Random(seed)
        self.versions = [dict.fromkeys((*PREFIXES, SERVICE), (0, 0))]
        self.applied = 0  # the newest version that the server has acknowledged
        self.config_versions = []  # (index, checksum) of each value of the key "config"
        self.history_discarded = False

    def write(self, changes, method, path, body=None):
        self.versions.append({**self.versions[-1], **changes})
        self.server.call(method, path, body)
        self.applied = len(self.versions) - 1

    def add(self, group, items, operations):
        """Add new items to a group in one transaction."""
        count, total = self.versions[-1][group]
        total += sum(checksum(name, value) for name, value in items)
        self.write({group: (count + len(items), total)}, "PUT", "/v1/txn", operations)

    def add_keys(self, prefix, count, **fields):
        """Add small keys. One in 500 has a name that is too long for an LMDB key."""
        batch = self.random.getrandbits(32)
        for first in range(0, count, TXN_OPS):
            items = [
                (
                    f"{prefix}{batch:x}/{i}" + ("x" * 600 if i % 500 == 1 else ""),
                    self.random.randbytes(self.random.randrange(40)),
                )
                for i in range(first, min(first + TXN_OPS, count))
            ]
            operations = [
                {"KV": {"Verb": "set", "Key": k, "Value": base64.b64encode(v).decode(), **fields}}
                for k, v in items
            ]
            self.add(prefix, items, operations)

    def add_blobs(self, count):
        for i in range(count):
            name, value = f"blob/{i}", self.random.randbytes(BLOB_BYTES)
            total = self.versions[-1]["blob/"][1] + checksum(name, value)
            self.write({"blob/": (i + 1, total)}, "PUT", f"/v1/kv/{name}", value)

    def add_config_versions(self, count):
        for _ in range(count):
            value = self.random.randbytes(BLOB_BYTES)
            self.server.put("/v1/kv/config", value)
            index = self.server.request("GET", "/v1/kv/config?raw").headers["X-Consul-Index"]
            self.config_versions.append((int(index), checksum("config", value)))

    def populate(self, size):
        self.add_config_versions(size.blobs)
        self.add_blobs(size.blobs)
        self.add_keys("small/", size.small_keys)

    def add_events(self, count):
        with ThreadPoolExecutor(16) as pool:
            list(pool.map(lambda i: self.server.put("/v1/event/fire/e", str(i)), range(count)))
        assert len(self.server.get("/v1/event/list")) == EVENTS_MAX

    def add_instances(self, count):
        self.server.put("/v1/catalog/register", {"Node": "host", "Address": "127.0.0.2"})
        for first in range(0, count, TXN_OPS):
            ids = [f"{SERVICE}-{i}" for i in range(first, min(first + TXN_OPS, count))]
            services = [{"ID": name, "Service": SERVICE} for name in ids]
            operations = [
                {"Service": {"Verb": "set", "Node": "host", "Service": s}} for s in services
            ]
            self.add(SERVICE, [(name, b"") for name in ids], operations)

    def fill_and_delete(self, size):
        """Create many rows, and remove them with each kind of large delete."""
        self.add_keys("bulk/", size.bulk_keys)
        self.add_instances(size.instances)
        # A session on a server's node would end when a snapshot is restored to another server.
        self.server.put("/v1/catalog/register", {"Node": "holder", "Address": "127.0.0.3"})
        options = {"Node": "holder", "Behavior": "delete", "NodeChecks": []}
        session = self.server.put("/v1/session/create", options)
        self.add_keys("held/", size.held_keys, Verb="lock", Session=session["ID"])
        deletes = [
            ({"bulk/": (0, 0)}, "DELETE", "/v1/kv/bulk/?recurse"),
            ({"held/": (0, 0)}, "PUT", f"/v1/session/destroy/{session['ID']}"),
            ({SERVICE: (0, 0)}, "PUT", "/v1/catalog/deregister", {"Node": "host"}),
        ]
        self.random.shuffle(deletes)
        for delete in deletes:
            self.write(*delete)

    def save_and_restore(self, history):
        """Save a snapshot, change the state, and restore the snapshot."""
        archive, saved = save(self.server, history), self.versions[-1]
        self.add_keys("small/", 300)
        self.history_discarded |= not history
        self.write(saved, "PUT", "/v1/snapshot", archive)

    def observe(self, request):
        """Return the result of request(), and the versions that were current while it ran."""
        first = self.applied
        result = request()
        return result, self.versions[first:]


def save(server, history):
    response = server.request("GET", "/v1/snapshot" + ("?history" if history else ""))
    assert response.status == 200, response.text[:500]
    return response.body


def check_old_config(server, index, expected, may_be_gone=lambda: False):
    response = server.request("GET", f"/v1/kv/config?raw&at={index}")
    if response.status != 410 or not may_be_gone():
        assert response.status == 200, response.text[:500]
        assert checksum("config", response.body) == expected, f"config at index {index}"


class Readers:
    """The concurrent clients. Each runs until the writer has finished, and at least once."""

    def __init__(self, model, seed, pause_s):
        self.model, self.server, self.seed, self.pause_s = model, model.server, seed, pause_s
        self.finished, self.final_index = threading.Event(), 0

    def repeat(self, pause_s):
        yield
        while not self.finished.wait(pause_s):
            yield

    def large_reads(self):
        rng = random.Random(self.seed)
        for _ in self.repeat(self.pause_s):
            group = rng.choice(("small/", "bulk/", "bulk/", "held/", SERVICE))
            query = rng.choice(("", "stale", "consistent", "pretty", "gzip", "txn"))
            result, versions = self.model.observe(
                lambda group=group, query=query: read_group(self.server, group, query)
            )
            assert result in [version[group] for version in versions], f"{group}?{query}"

    def history_reads(self):
        rng = random.Random(self.seed)
        for _ in self.repeat(self.pause_s):
            index, expected = rng.choice(self.model.config_versions)
            check_old_config(self.server, index, expected, lambda: self.model.history_discarded)
            # These run across pending deletes, where the test covers only memory safety.
            path = rng.choice(("x/events", "x/kv-history/config", "x/overview", "x/tape"))
            self.server.get(f"/v1/{path}")

    def feed(self, group):
        query = f"service={group}" if group == SERVICE else f"key={group}"
        # The group was empty at this index, so the subscriber resumes without any items.
        resume = f"from={self.model.config_versions[-1][0]}"
        subscriber, position = Subscriber(self.server, f"{query}&{resume}"), 0
        while True:
            finished = self.finished.is_set()
            index = subscriber.read_change()
            seen = digest(subscriber.items)
            expected = [version[group] for version in self.model.versions]
            assert seen in expected[position:], (group, index, seen, subscriber.resets)
            position = expected.index(seen, position)
            if finished and index >= self.final_index:
                break
        subscriber.close()
        assert seen == expected[-1]

    def snapshots(self, spare):
        """Save snapshots, and verify each by restoring it to another server."""
        for number, _ in enumerate(self.repeat(10 * self.pause_s)):
            history = number % 2 == 0
            archive, versions = self.model.observe(lambda h=history: save(self.server, h))
            has_history = history and not self.model.history_discarded
            # A restore keeps the instances, sessions and locks that the previous snapshot brought.
            spare.put("/v1/catalog/deregister", {"Node": "host"})
            for session in spare.get("/v1/session/list"):
                spare.put(f"/v1/session/destroy/{session['ID']}")
            spare.put("/v1/snapshot", archive)
            restored = read_all(spare)
            assert restored in versions, (number, restored, versions[0], versions[-1])
            if has_history:
                check_old_config(spare, *self.model.config_versions[0])

    def finish(self):
        try:
            self.server.put("/v1/kv/finished")
            self.final_index = self.server.get("/v1/kv/finished")[0]["ModifyIndex"]
        finally:
            self.finished.set()


@contextmanager
def concurrent_readers(model, spare, seed, pause_s=0.1):
    """Run all readers during the block. Afterwards, the server's state must equal the model."""
    readers = Readers(model, seed, pause_s)
    with ThreadPoolExecutor(8) as pool:
        running = [
            pool.submit(readers.large_reads),
            pool.submit(readers.history_reads),
            pool.submit(readers.snapshots, spare),
            *(pool.submit(readers.feed, group) for group in ("bulk/", "held/", SERVICE)),
        ]
        try:
            yield
        finally:
            readers.finish()
        for reader in running:
            reader.result()
    assert read_all(model.server) == model.versions[-1]


@contextmanager
def background_workload(main, spare, seed):
    """Run the readers and a thread of large deletes during the block, then a restore.

    The block may change anything outside the model. The restore keeps its changes and history.
    """
    model = Model(main, seed)
    model.populate(BACKGROUND)
    with concurrent_readers(model, spare, seed, pause_s=0.5):
        with ThreadPoolExecutor(1) as pool:
            deletes = pool.submit(model.fill_and_delete, BACKGROUND)
            yield
            deletes.result()
        model.save_and_restore(history=True)


def gauge(server, name):
    return next(g["Value"] for g in server.get("/v1/agent/metrics")["Gauges"] if g["Name"] == name)
