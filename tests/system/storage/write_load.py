"""Concurrent writers that record which of their writes a server has acknowledged."""

import base64
import contextlib
import random
import threading
from concurrent.futures import ThreadPoolExecutor

from tests.support.harness import until

WRITERS, KEYS_PER_WRITER = 4, 200
# Frequent checkpoints make kills and copies coincide with checkpoints and log truncation.
FREQUENT_CHECKPOINTS = {"raft_snapshot_threshold": 300}


@contextlib.contextmanager
def writers(node, write):
    """Call write(connection, writer, generator) repeatedly in each of WRITERS threads.

    A thread stops at the end of the block, or when write() returns False.
    """
    stopping = threading.Event()

    def run(writer):
        generator = random.Random(writer)
        with contextlib.closing(node.connect(timeout_s=30)) as connection:
            while not stopping.is_set() and write(connection, writer, generator):
                pass

    with ThreadPoolExecutor(WRITERS) as pool:
        threads = [pool.submit(run, writer) for writer in range(WRITERS)]
        try:
            yield
        finally:
            stopping.set()
    for thread in threads:
        thread.result()


def wait_for_writes(counters, count):
    """Wait until the writers have raised the sum of a dict's values by count."""

    def total():
        return sum(counters.copy().values())

    goal = total() + count
    until(f"{count} writes", lambda: total() >= goal, interval_s=0.005)


def put(connection, path, body):
    """Send a PUT request, and return whether the server acknowledged it."""
    connection.request("PUT", path, body)
    response = connection.getresponse()
    response.read()
    return response.status == 200


def stored_counters(node, prefix):
    """Return the keys below prefix, with their values as integers."""
    response = node.request("GET", f"/v1/kv/{prefix}?recurse")
    entries = response.json() if response.status == 200 else []
    return {entry["Key"]: int(base64.b64decode(entry["Value"])) for entry in entries}


@contextlib.contextmanager
def incrementing_counters(node):
    """Increment counters in the KV store. Yield a dict of their acknowledged values."""
    acknowledged = {}

    def increment(connection, writer, generator):
        key = f"copy/{writer}/{generator.randrange(KEYS_PER_WRITER)}"
        value = acknowledged.get(key, 0) + 1
        if put(connection, f"/v1/kv/{key}", str(value) + " " * generator.randrange(2000)):
            acknowledged[key] = value
        return True

    with writers(node, increment):
        yield acknowledged


def assert_has_counters(node, acknowledged):
    """Assert that no counter of incrementing_counters() is below its acknowledged value."""
    stored = stored_counters(node, "copy/")
    for key, value in acknowledged.items():
        assert stored.get(key, 0) >= value, f"{key} is {stored.get(key)}, but {value} was written"
