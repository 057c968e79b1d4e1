"""The history of the watched objects and of their watchers, with times from one monotonic clock.

Each of two writers makes one change at a time, and repeats it until it knows the outcome. Its
changes therefore form a known sequence, and a position in that sequence is a *version*.

    TRANSACTIONS  changes keys, instances, checks and nodes. The index of each change is known.
    AGENT         registers and deregisters an instance at a client agent. The indexes are unknown.

A *state* maps the name of each key to the version that wrote it, and the ID of each instance to an
Instance. A View or a Feed selects the part of a state that one request shows.
"""

import base64
import math
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import NamedTuple

TRANSACTIONS, AGENT = "watched", "local"  # each is also the name of the writer's service
PREFIX = "watched/"
KEYS = [f"{PREFIX}{name}" for name in ("a", "b", "folder/c", "folder/d")]
FOLDER_KEY = KEYS[2]


class Instance(NamedTuple):
    version: int
    status: str | None = None
    address: str | None = None


@dataclass
class Change:
    state: dict  # after the change
    start: float  # of the first attempt
    acknowledged: float = math.inf  # by the servers
    index: int | None = None


@dataclass(frozen=True)
class View:
    """A blocking query. select(state) and parse(JSON) return the same dict for the same state."""

    path: str
    select: Callable
    parse: Callable
    writer: str = TRANSACTIONS

    @property
    def is_stale(self):
        return "stale" in self.path


@dataclass
class Response:
    node: str
    start: float
    end: float
    sent_index: int  # 0: the request did not block
    index: int
    state: dict
    marked_stale: bool = False

    def __str__(self):
        request = f"[{self.start:.3f} {self.end:.3f}] {self.node}?index={self.sent_index}"
        return f"{request} -> index {self.index}{' (stale)' * self.marked_stale}, {self.state}"


@dataclass(frozen=True)
class Feed:
    query: str
    select: Callable

    @property
    def is_stale(self):
        return "stale" in self.query


@dataclass
class Event:
    """The lines of a feed up to one that has an index. A heartbeat has no lines."""

    time: float
    index: int
    lines: list = field(default_factory=list)  # (name, value or None for a deletion)
    is_reset: bool = False
    history_was_discarded: bool = False  # at a reset: the stream's last index is not in the history


@dataclass
class Stream:
    """One connection to the feed."""

    node: str
    start: float
    from_index: int  # 0: a new subscription
    events: list = field(default_factory=list)


@dataclass
class Checkpoint:
    """An interval without faults or changes, in which the test waited for the watchers."""

    start: float
    end: float
    versions: dict  # for each writer


@dataclass
class WatchHistory:
    changes: dict = field(
        default_factory=lambda: {w: [Change({}, 0.0, 0.0, 0)] for w in (TRANSACTIONS, AGENT)}
    )
    queries: dict = field(default_factory=dict)  # a watcher's name -> (View, list of Response)
    feeds: dict = field(default_factory=dict)  # a subscriber's name -> (Feed, list of Stream)
    checkpoints: list = field(default_factory=list)
    errors: list = field(default_factory=list)  # responses that no fault explains


# Parts of a state


def keys(state):
    return {name: value for name, value in state.items() if name.startswith(PREFIX)}


def one_key(state):
    return {name: value for name, value in state.items() if name == FOLDER_KEY}


def key_names(state):
    return dict.fromkeys(keys(state))


def instances(state):
    return {name: value for name, value in state.items() if isinstance(value, Instance)}


def passing(state):
    return {name: value for name, value in instances(state).items() if value.status == "passing"}


def without_status(state):
    return {name: value._replace(status=None) for name, value in instances(state).items()}


def tags(state):
    return dict.fromkeys(str(value.version) for value in instances(state).values())


# The same parts of a response. An instance has its version as its only tag.


def key_version(entry):
    return int(base64.b64decode(entry["Value"]))


def parse_keys(entries):
    return {entry["Key"]: key_version(entry) for entry in entries}


def parse_health(entries):
    return {
        entry["Service"]["ID"]: Instance(
            int(*entry["Service"]["Tags"]),
            "+".join(check["Status"] for check in entry["Checks"]),
            entry["Node"]["Address"],
        )
        for entry in entries
    }


def parse_catalog(entries):
    return {e["ServiceID"]: Instance(int(*e["ServiceTags"]), None, e["Address"]) for e in entries}


def parse_services(services):
    return dict.fromkeys(services.get(TRANSACTIONS, []))


def parse_versions(entries):
    """The status of an agent's instance also depends on the faults, so it is left out."""
    return {name: Instance(value.version) for name, value in parse_health(entries).items()}


def parse_feed_line(line):
    """Return the name and the value of a watched object. The name is None for other objects."""
    if line["Kind"] == "key":
        return line["Key"], None if line.get("Gone") else key_version(line)
    if line.get("Service") != TRANSACTIONS:
        return None, None
    if line.get("Gone"):
        return line["ID"], None
    return line["ID"], Instance(int(*line["Tags"]), line["State"], line["Address"])


HEALTH = f"health/service/{TRANSACTIONS}"
VIEWS = [
    View(f"kv/{FOLDER_KEY}", one_key, parse_keys),
    View(f"kv/{PREFIX}?recurse", keys, parse_keys),
    View(f"kv/{PREFIX}?recurse&consistent", keys, parse_keys),
    View(f"kv/{PREFIX}?keys&stale", key_names, dict.fromkeys),
    View(HEALTH, instances, parse_health),
    View(f"{HEALTH}?passing", passing, parse_health),
    View(f"{HEALTH}?stale", instances, parse_health),
    View(f"{HEALTH}?cached", instances, parse_health),
    View(f"{HEALTH}?consistent", instances, parse_health),
    View(f"catalog/service/{TRANSACTIONS}", without_status, parse_catalog),
    View("catalog/services?cached", tags, parse_services),
]
AGENT_VIEW = View(f"health/service/{AGENT}", instances, parse_versions, AGENT)
FEEDS = [
    Feed(f"key={PREFIX}&service={TRANSACTIONS}", dict),
    Feed(f"key={PREFIX}&stale", keys),
    Feed("", instances),
]
