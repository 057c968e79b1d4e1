"""Watchers that record their blocking queries and feeds, and the schedule of the writers.

A later change would hide a missed wake-up, and so would a timeout. A watcher therefore never
abandons a query, and the writers pause at each checkpoint until all watchers are up to date.
"""

import contextlib
import http.client
import json
import math
import random
import socket
import threading
import time
import traceback

from tests.support.feed_client import FeedRejected, Subscriber
from tests.support.harness import TIMEOUT_S, until
from tests.system.chaos import watch_checker
from tests.system.chaos.deployment import CONNECTION_ERRORS, HTTP_PORT, is_transient, request
from tests.system.chaos.watch_history import (
    AGENT_VIEW,
    FEEDS,
    FOLDER_KEY,
    TRANSACTIONS,
    VIEWS,
    Checkpoint,
    Event,
    Response,
    Stream,
    WatchHistory,
    parse_feed_line,
)
from tests.system.chaos.watch_writers import AgentWriter, TransactionWriter

WAIT = "10m"  # the maximum, and far longer than a checkpoint waits
RETRY_S = 0.1
CHANGE_PAUSE_S = 0.06
FINAL_CHANGES = 60


class Worker(threading.Thread):
    """Calls step() until stop(). An exception fails the run."""

    def __init__(self, name, history, seed):
        super().__init__(daemon=True, name=name)
        self.history, self.generator = history, random.Random(seed)
        self.stopping = threading.Event()

    def run(self):
        try:
            while not self.stopping.is_set():
                self.step()
        except Exception:
            self.history.errors.append(f"{self.name}: {traceback.format_exc()}")
        self.disconnect()

    def stop(self):
        self.stopping.set()

    def disconnect(self):
        pass

    def reject(self, node, status, body):
        if not is_transient(status, body):
            self.history.errors.append(f"{self.name}, {node.name}: {status} {body[:200]}")


class Pacer(Worker):
    """Lets a writer make the number of changes in `budget`. It holds `busy` during a change."""

    def __init__(self, writer, history, seed):
        super().__init__(type(writer).__name__, history, seed)
        self.writer, self.budget, self.busy = writer, 0, threading.Lock()
        self.made = 0

    def allow(self, count):
        self.budget = self.made + count

    def step(self):
        with self.busy:
            if self.made < self.budget:
                self.made += 1
                self.writer.change()
        self.stopping.wait(self.generator.expovariate(1 / CHANGE_PAUSE_S))


class Watcher(Worker):
    """Repeats a blocking query. It changes nodes after an error, and after some responses."""

    def __init__(self, view, place, nodes, history, seed):
        super().__init__(f"{view.path} at {place}", history, seed)
        self.view, self.nodes, self.responses = view, nodes, []
        self.node, self.connection, self.index = None, None, 0
        history.queries[self.name] = view, self.responses

    def is_current(self):
        state = self.history.changes[self.view.writer][-1].state
        return self.responses and self.responses[-1].state == self.view.select(state)

    def stop(self):
        super().stop()
        with contextlib.suppress(AttributeError, OSError):  # it is not connected
            self.connection.sock.shutdown(socket.SHUT_RDWR)

    def disconnect(self):
        if self.connection:
            self.connection.close()
        self.connection = None

    def step(self):
        try:
            succeeded = self.query()
        except CONNECTION_ERRORS:
            succeeded = False
        if not succeeded:
            self.disconnect()
            self.stopping.wait(RETRY_S)
        elif self.generator.random() < 0.1:
            self.disconnect()
            # Without an index, a node that lags responds at once instead of waiting to catch up.
            self.index = self.generator.choice([0, self.index])

    def query(self):
        if not self.connection:
            self.node = self.generator.choice(self.nodes)
            self.connection = http.client.HTTPConnection(self.node.host, HTTP_PORT)
            self.connection.connect()
        if self.stopping.is_set():  # stop() may have found no socket
            return False
        separator = "&" if "?" in self.view.path else "?"
        start, sent = time.monotonic(), self.index
        self.connection.request("GET", f"/v1/{self.view.path}{separator}index={sent}&wait={WAIT}")
        response = self.connection.getresponse()
        body, end = response.read(), time.monotonic()
        if response.status not in (200, 404):
            self.reject(self.node, response.status, body)
            return False
        self.index = int(response.headers["X-Consul-Index"])
        state = self.view.parse(json.loads(body)) if response.status == 200 else {}
        is_stale = response.headers["X-Consul-Effective-Consistency"] == "stale"
        self.responses.append(
            Response(self.node.name, start, end, sent, self.index, state, is_stale)
        )
        if self.index == sent:
            self.stopping.wait(RETRY_S)
        return True


class RecordingSubscriber(Subscriber):
    """Appends each complete change to `events`, instead of applying it."""

    timeout_s = 5  # then it changes nodes, as docs/reference/feed.md advises

    def __init__(self, query, index, events):
        super().__init__(None, query, index=index)
        self.events = events

    def item(self, line):
        return parse_feed_line(line)

    def commit(self, index):
        self.events.append(Event(time.monotonic(), index, self.pending, self.pending_reset))
        self.index, self.pending, self.pending_reset = index, [], False


class FeedWatcher(Worker):
    """Follows the feed. It resumes at a random node after an error, and after some changes."""

    def __init__(self, feed, place, nodes, history, seed):
        super().__init__(f"x/feed?{feed.query} at {place}", history, seed)
        self.feed, self.nodes, self.streams, self.index = feed, nodes, [], 0
        history.feeds[self.name] = feed, self.streams

    def is_current(self):
        # An empty stream proves nothing, because it can start at the index of the last change.
        events = self.streams[-1].events if self.streams else []
        return events and events[-1].index >= self.last_change_index()

    def last_change_index(self):
        return watch_checker.last_change_index(self.history.changes[TRANSACTIONS], self.feed)

    def resume_index(self):
        """Return the last index, 0, or an index at or just before a recent change.

        A node can still lack the latest changes, and reads older ones from its history.
        """
        choice = self.generator.random()
        if choice < 0.05 or not self.index:
            return 0
        recent = self.history.changes[TRANSACTIONS][-self.generator.choice([2, 20, 60]) :]
        index = self.generator.choice(recent).index
        return index - self.generator.randrange(2) if choice < 0.55 and index else self.index

    def step(self):
        node = self.generator.choice(self.nodes)
        stream = Stream(node.name, time.monotonic(), self.resume_index())
        subscriber = RecordingSubscriber(self.feed.query, stream.from_index, stream.events)
        try:
            subscriber.connect(node)
            self.streams.append(stream)
            self.follow(subscriber)
        except FeedRejected as error:
            self.reject(node, *error.args)
        except (EOFError, *CONNECTION_ERRORS):
            pass
        finally:
            subscriber.close()
        self.stopping.wait(self.generator.uniform(0, 2 * RETRY_S))  # it misses some changes

    def follow(self, subscriber):
        remaining = self.generator.choice([2, 5, 10, 30])
        while not self.stopping.is_set() and remaining:
            previous = subscriber.index
            self.index = subscriber.read_change()
            event = subscriber.events[-1]
            remaining -= bool(event.lines)
            if event.is_reset and previous:
                event.history_was_discarded = self.history_lacks(previous)

    def history_lacks(self, index):
        """Return whether the servers have discarded the history at an index."""

        def status():
            host = self.generator.choice(self.nodes).host
            code, _, _ = request(host, "GET", f"/v1/kv/{FOLDER_KEY}?at={index}", timeout_s=1.0)
            return code if code in (200, 404, 410) else None

        return until(f"a read at index {index}", status) == 410


class Watches:
    """A context manager that runs the writers and watchers of one epoch."""

    def __init__(self, deployment, seed):
        self.history, self.generator = WatchHistory(), random.Random(seed)
        servers, (owner, *other_agents) = deployment.servers, deployment.agents
        places = {"servers": servers, "agents": deployment.agents}
        # Only the agent that has a registration shows it before the servers do.
        agent_places = {"servers": servers, "its agent": [owner], "other agents": other_agents}

        def create(kind, *arguments):
            return kind(*arguments, self.history, self.generator.getrandbits(62))

        writers = [
            TransactionWriter(self.history, deployment.nodes, self.generator.getrandbits(62)),
            AgentWriter(self.history, owner, self.generator.getrandbits(62)),
        ]
        self.pacers = [create(Pacer, writer) for writer in writers]
        self.watchers = [
            *(create(Watcher, view, *place) for view in VIEWS for place in places.items()),
            *(create(Watcher, AGENT_VIEW, *place) for place in agent_places.items()),
            *(create(FeedWatcher, feed, *place) for feed in FEEDS for place in places.items()),
        ]

    def __enter__(self):
        for worker in (*self.pacers, *self.watchers):
            worker.start()
        return self

    def __exit__(self, failure, *_):
        for worker in (*self.pacers, *self.watchers):
            worker.stop()
        if not failure:  # otherwise a node can be frozen, and the threads end when it is killed
            for worker in (*self.pacers, *self.watchers):
                worker.join()

    @contextlib.contextmanager
    def changing(self):
        """Let the writers run. Some stop early, so that their last change falls into a fault."""
        for pacer in self.pacers:
            pacer.allow(self.generator.choice([math.inf, self.generator.randint(3, 40)]))
        try:
            yield
        finally:
            for pacer in self.pacers:
                pacer.allow(0)

    def finish_changes(self):
        for pacer in self.pacers:
            with pacer.busy:
                assert pacer.is_alive(), "\n".join(self.history.errors)

    def checkpoint(self):
        """Wait until every watcher has the current state. Call it while there is no fault."""
        self.finish_changes()
        start, behind = time.monotonic(), self.watchers
        while behind := [watcher for watcher in behind if not watcher.is_current()]:
            if time.monotonic() > start + TIMEOUT_S:
                break
            time.sleep(0.005)  # polls for the condition
        versions = {writer: len(changes) - 1 for writer, changes in self.history.changes.items()}
        self.history.checkpoints.append(Checkpoint(start, time.monotonic(), versions))
        if behind:
            problems = watch_checker.check(self.history)
            report = [f"{name}: {item}" for name, items in problems.items() for item in items[:5]]
            names = ", ".join(watcher.name for watcher in behind)
            raise AssertionError("\n".join([f"these watchers lack a change: {names}", *report]))

    def change_step_by_step(self):
        """Make single changes, each followed by a checkpoint. Call it while there is no fault."""
        self.checkpoint()
        for _ in range(FINAL_CHANGES):
            for pacer in self.pacers:
                pacer.writer.change()
            self.checkpoint()
