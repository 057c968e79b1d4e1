"""Features, and the choice of those that are in use during each event."""

import collections
import contextlib
import zlib
from collections.abc import Callable
from typing import NamedTuple

PART_OF_SERVICE = {"web": "hosts", "cart": "hosts"}
PART_OF_SERVICE |= {service: service for service in ("pay", "shop", "hello", "orders")}
GROUPS = ("Release", "Health", "Access")  # an event has one feature of each, started in this order
ROUNDS_PER_SEED = 2  # a run of one hour has each event at least this often
FEATURES = {}  # name -> Feature


class Feature(NamedTuple):
    function: Callable
    name: str
    group: str
    services: tuple  # those that can use it
    parts: tuple = ()  # of the site, besides that of the service
    early: bool = False  # the previous release has it, so it can be used before the finalization


def feature(group, services=tuple(PART_OF_SERVICE), **options):
    """Add a generator to FEATURES. It gets an Occurrence and a service, and yields for the event.

    It can yield a function with a step that should happen during the event.
    """

    def add(function):
        name, manager = function.__name__, contextlib.contextmanager(function)
        FEATURES[name] = Feature(manager, name, group, services, **options)
        return function

    return add


def shared_services(event, used):
    """Return the services in which an event and a feature meet. It is empty if they cannot."""
    if used.name in event.excludes:
        return []
    by_part = [s for s, part in PART_OF_SERVICE.items() if part in event.parts and s != "cart"]
    changed = [service for service in event.services or by_part if service in used.services]
    reaches_all = event.parts & {"servers", "gateway"} and not event.services
    return changed or (list(used.services) if reaches_all else [])


class Pairs:
    """Each event takes the features of a group in turn. The seed decides where it begins."""

    def __init__(self, features, seed):
        self.features, self.first_round = features, ROUNDS_PER_SEED * seed
        self.is_finalized = True
        self.rounds, self.counts = collections.Counter(), collections.Counter()

    def possible(self, event):
        return [each for each in self.features if shared_services(event, each)]

    def choose(self, event, random):
        """Return a feature of each group with its service. They prefer the same service."""
        uses, ranks = [], random.sample(list(PART_OF_SERVICE), len(PART_OF_SERVICE))
        key = event.name, self.is_finalized
        for group in GROUPS:
            options = [each for each in self.possible(event) if each.group == group]
            options = [each for each in options if each.early or self.is_finalized]
            if options:
                offset = zlib.crc32(f"{event.name} {group}".encode())
                chosen = options[(offset + self.first_round + self.rounds[key]) % len(options)]
                uses.append((chosen, min(shared_services(event, chosen), key=ranks.index)))
        self.rounds[key] += 1
        return uses

    def record(self, event, uses):
        self.counts.update((event.name, each.name) for each, _ in uses)

    def table(self, events):
        """Return how often each pair has run. A dot is a possible pair that has not."""
        numbers = range(1, len(self.features) + 1)
        lines = [f"{n:>3} {each.name}" for n, each in zip(numbers, self.features, strict=True)]
        lines.append(f"{'Pairs':<36}" + "".join(f"{n:>3}" for n in numbers))
        cells = []
        for event in sorted(events, key=lambda event: event.name):
            possible = self.possible(event)
            row = [
                self.counts[event.name, each.name] or "." * (each in possible)
                for each in self.features
            ]
            lines.append(f"{event.name:<36}" + "".join(f"{cell:>3}" for cell in row))
            cells += filter(None, row)
        lines.append(f"{len(cells) - cells.count('.')} of {len(cells)} possible pairs have run")
        return "\n".join(lines)
