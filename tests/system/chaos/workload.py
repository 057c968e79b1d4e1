"""Clients that put load on the cluster and record their operations for the checker.

Each client is a thread with one keep-alive connection. After an error, it picks a random server.
A key is used for one generation, about 200 operations, so that its history stays short."""

import base64
import http.client
import itertools
import json
import random
import threading
import time
import traceback

from tests.system.chaos.deployment import CONNECTION_ERRORS, HTTP_PORT, is_transient
from tests.system.chaos.history import CONSISTENT, DEFAULT, FAIL, OK, STALE, UNKNOWN

GENERATION, REGISTERS, LOCKS = 1600, 4, 2
TTL_S, RENEW_S = 10, 3
HOLDER_TTL_S = 2
CLIENT_NODE = "chaos-clients"  # the node of the sessions; no fault can fail a check of it
REFUSED = (b"No cluster leader", b"invalid session", b"rate limit exceeded")


def query(mode):
    return "" if mode == DEFAULT else mode


class Counter:
    """One number for all clients: operations begun."""

    def __init__(self):
        self._numbers = itertools.count()
        self.last = 0

    def next(self):
        self.last = next(self._numbers)
        return self.last


class Client(threading.Thread):
    """One client of one epoch."""

    def __init__(self, name, hosts, history, counter, prefix, seed, pause_s):
        super().__init__(daemon=True, name=name)
        self.hosts, self.history, self.counter, self.prefix = hosts, history, counter, prefix
        self.rnd, self.pause_s = random.Random(seed), pause_s
        self.host = self.rnd.choice(hosts)
        self.timeout_s = self.rnd.choice([1.0, 3.0, 12.0])
        self.http, self.conn, self.conns = None, None, 0
        self.seen = {}  # register -> the last ModifyIndex read
        self.session, self.ttl, self.renewed, self.held = None, False, 0.0, set()
        self.left = []  # sessions without TTL that were given up, not destroyed
        self.odd = {}  # answers that are neither yes nor a known no -> count
        self.errors = []  # responses that no fault explains; each fails the run
        self.over = threading.Event()

    def run(self):
        try:
            while not self.over.is_set():
                self.step()
                self.over.wait(self.rnd.expovariate(1 / self.pause_s))
        except Exception:  # a client that ends early must fail the run
            self.errors.append(traceback.format_exc())
        self.hang_up()

    def step(self):
        p = self.rnd.random()
        if p < 0.55:
            self.register()
        elif p < 0.78:
            self.set()
        else:
            self.lock()

    # ---- the connection ----

    def hang_up(self):
        if self.http is not None:
            self.http.close()
            self.http = None

    def connect(self):
        """A connection, new if need be; False when nobody answers."""
        if self.http is None:
            self.conns += 1
            self.conn = f"{self.name}/{self.conns}@{self.host}"
            self.http = http.client.HTTPConnection(self.host, HTTP_PORT, timeout=self.timeout_s)
            try:
                self.http.connect()
            except CONNECTION_ERRORS:
                self.move()
                return False
        return True

    def move(self):
        self.hang_up()
        self.host = self.rnd.choice(self.hosts)

    def send(self, op, method, path, body=None):
        """Return (state, status, body, index). op.start excludes the time to connect."""
        if self.rnd.random() < 0.005:
            self.move()
        if not self.connect():
            return FAIL, 0, b"", None
        op.start, op.conn = time.monotonic(), self.conn
        try:
            self.http.request(method, "/v1/" + path, body)
            r = self.http.getresponse()
            text, index = r.read(), r.headers.get("X-Consul-Index")
        except ConnectionRefusedError:  # the request was not sent
            self.move()
            return FAIL, 0, b"", None
        except CONNECTION_ERRORS:
            self.move()
            return UNKNOWN, 0, b"", None
        may_be_absent = method == "GET" or path.startswith("session/renew/")
        if r.status == 200 or r.status == 404 and may_be_absent:
            return OK, r.status, text, int(index) if index else None
        if r.status == 503 or any(t in text for t in REFUSED):
            state = FAIL
        else:
            state = UNKNOWN
            what = f"{r.status} {text[:60].decode(errors='replace').strip()}"
            self.odd[what] = self.odd.get(what, 0) + 1
            if not is_transient(r.status, text):
                self.errors.append(f"{method} /v1/{path}: {what}")
        self.move()
        return state, r.status, text, None

    def ask(self, kind, key, arg, method, path, body=None, read=None):
        """One operation from begin to done; returns it. `read` makes the result of the answer."""
        op = self.history.begin(self.name, kind, key, arg)
        state, status, text, index = self.send(op, method, path, body)
        result = None
        if state == OK:
            try:
                result = read(status, text) if read else text.strip() == b"true"
            except ValueError as e:
                result, state = None, UNKNOWN
                self.errors.append(f"{method} /v1/{path}: unreadable response: {e}")
        self.history.done(op, state, result, index)
        return op

    # ---- what clients do ----

    def generation(self):
        return self.counter.next() // GENERATION

    def register(self):
        key = f"{self.prefix}r/{self.generation()}/{self.rnd.randrange(REGISTERS)}"
        p = self.rnd.random()
        value = f"{self.name}.{self.counter.last}.{self.rnd.randrange(1 << 30)}"
        if p < 0.45:
            self.read(key, self.rnd.choices([CONSISTENT, DEFAULT, STALE], [4, 1, 1])[0])
        elif p < 0.65:
            self.look_elsewhere(
                self.ask("write", key, value, "PUT", f"kv/{key}", self.padded(value))
            )
        elif p < 0.69:
            self.ask("delete", key, None, "DELETE", f"kv/{key}")
        else:
            index = self.seen.get(key, 0)
            self.look_elsewhere(
                self.ask(
                    "cas", key, (index, value), "PUT", f"kv/{key}?cas={index}", self.padded(value)
                )
            )

    def look_elsewhere(self, op):
        """What one server has acknowledged, the next must show at once."""
        if op.state == OK and self.rnd.random() < 0.15:
            self.move()
            self.read(op.key, CONSISTENT)

    def padded(self, value):
        """Bodies of different sizes; the value is in front of the first blank."""
        pad = self.rnd.choice([0, 0, 0, 100, 1000, 8000])
        return f"{value} {'x' * pad}".encode()

    def read(self, key, mode):
        def entry(status, text):
            if status == 404:
                return None, 0
            e = json.loads(text)[0]
            return base64.b64decode(e["Value"] or "").split(b" ")[0].decode(), e["ModifyIndex"]

        op = self.ask("read", key, mode, "GET", f"kv/{key}?{query(mode)}", read=entry)
        if op.state == OK:
            self.seen[key] = op.result[1]
        return op

    def set(self):
        name = f"{self.prefix}s/{self.generation()}"
        if self.rnd.random() < 0.85:
            element = f"{self.name}.{self.counter.last}"
            self.ask("add", element, name, "PUT", f"kv/{name}/{element}", b"")
        else:
            self.list(name, self.rnd.choice([CONSISTENT, CONSISTENT, STALE]))

    def list(self, name, mode):
        def names(status, text):
            return [] if status == 404 else [k.rsplit("/", 1)[1] for k in json.loads(text)]

        return self.ask("list", name, mode, "GET", f"kv/{name}/?keys&{query(mode)}", read=names)

    def lock(self):
        key = f"{self.prefix}l/{self.generation()}/{self.rnd.randrange(LOCKS)}"
        if self.session is None:
            self.open_session()
            return
        if self.ttl and time.monotonic() > self.renewed + RENEW_S:
            self.renew()
            return
        p = self.rnd.random()
        if p < 0.03:
            self.close_session()
        elif p < 0.2:
            self.holder(key, self.rnd.choice([CONSISTENT, CONSISTENT, STALE]))
        elif self.held:
            held = self.held.pop()
            self.ask("release", held, self.session, "PUT", f"kv/{held}?release={self.session}")
        elif self.ask(
            "acquire", key, self.session, "PUT", f"kv/{key}?acquire={self.session}"
        ).result:
            self.held.add(key)

    def holder(self, key, mode):
        def session(status, text):
            return None if status == 404 else json.loads(text)[0].get("Session") or None

        return self.ask("holder", key, mode, "GET", f"kv/{key}?{query(mode)}", read=session)

    # ---- sessions ----

    def open_session(self, ttl_s=None):
        """A new session; one whose id did not reach us holds nothing."""
        ttl = ttl_s or (TTL_S if self.rnd.random() < 0.5 else None)
        body = {
            "Node": CLIENT_NODE,
            "Checks": [],
            "NodeChecks": [],
            "LockDelay": "0s",
            "Behavior": "release",
            **({"TTL": f"{ttl}s"} if ttl else {}),
        }
        op = self.history.begin(self.name, "renew", "new session")
        state, _, text, _ = self.send(op, "PUT", "session/create", json.dumps(body))
        if state == OK:
            self.session, self.ttl, self.held = json.loads(text)["ID"], ttl, set()
            op.key, self.renewed = self.session, op.start
            if ttl:
                self.history.ttl[self.session] = ttl
        self.history.done(op, state, True if state == OK else None)

    def renew(self):
        op = self.ask(
            "renew",
            self.session,
            None,
            "PUT",
            f"session/renew/{self.session}",
            read=lambda status, text: status == 200,
        )
        if op.state == OK and not op.result:
            op.state, self.session = FAIL, None  # it had run out
        elif op.state == OK:
            self.renewed = op.start

    def close_session(self):
        """Destroy it, or, if it runs out by itself, leave it alone."""
        if not self.ttl or self.rnd.random() < 0.5:
            op = self.ask("destroy", self.session, None, "PUT", f"session/destroy/{self.session}")
            if op.state != OK and not self.ttl:
                self.left.append(self.session)
        self.session = None


class Holder(Client):
    """A client that keeps one session with a short TTL, and a lock, for as long as it can."""

    def __init__(self, *args):
        super().__init__(*args)
        self.timeout_s = HOLDER_TTL_S / 4  # it leaves a stalled server in time to renew

    def step(self):
        key = f"{self.prefix}l/held/{self.counter.last // GENERATION}"
        if self.session is None:
            self.open_session(HOLDER_TTL_S)
        elif time.monotonic() > self.renewed + HOLDER_TTL_S / 8:
            self.renew()
        elif key in self.held:
            self.holder(key, CONSISTENT)
        elif self.ask(
            "acquire", key, self.session, "PUT", f"kv/{key}?acquire={self.session}"
        ).result:
            self.held.add(key)


def read_all_keys(client):
    """Add a read of every key to the history, once all clients have stopped. Return failures."""
    ops = list(client.history.ops)
    client.timeout_s = 12.0
    client.hang_up()
    for key in sorted({op.key for op in ops if op.kind in ("write", "cas")}):
        client.read(key, CONSISTENT)
    for name in sorted({op.arg for op in ops if op.kind == "add"}):
        client.list(name, CONSISTENT)
    for key in sorted({op.key for op in ops if op.kind == "acquire"}):
        client.holder(key, CONSISTENT)
    unread = [op for op in client.history.ops[len(ops) :] if op.state != OK]
    client.hang_up()
    return unread
