"""Controls a program of callers/. README.md describes the protocol."""

import collections
import contextlib
import itertools
import json
import os
import subprocess
import threading
import time
from concurrent.futures import Future
from dataclasses import dataclass

from tests.interop.grpc.clients import DEBIAN, command_of
from tests.support.harness import TIMEOUT_S, until

OK, DEADLINE_EXCEEDED, UNAVAILABLE = 0, 4, 14
ORDERS = "xds:///orders"
LOAD_INTERVAL_S = 0.005
LOAD_CONCURRENCY_MAX = 64


@dataclass(frozen=True)
class Result:
    status: int
    text: str  # the name of the backend, or the error message
    started: float
    ended: float

    @property
    def backend(self):
        """The name of the backend, or None if the call has failed."""
        return self.text if self.status == OK else None


class Caller:
    def __init__(self, client, bootstrap, log_path, env=None, prefix=()):
        self.client, self.log_path = client, log_path
        # A proxy of the machine must not receive the calls.
        inherited = {k: v for k, v in os.environ.items() if not k.lower().endswith("_proxy")}
        if client == DEBIAN:
            # While no call is waiting, this version reads its xDS stream only every 5 s.
            inherited["GRPC_CLIENT_CHANNEL_BACKUP_POLL_INTERVAL_MS"] = "100"
        path = log_path.with_suffix(".json")
        path.write_text(json.dumps(bootstrap))
        with log_path.open("wb") as log:
            self.process = subprocess.Popen(
                [*prefix, *command_of(client)],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=log,
                env={**inherited, "GRPC_XDS_BOOTSTRAP": str(path), **(env or {})},
            )
        self.version = self.process.stdout.readline().decode().strip()
        assert self.version, log_path.read_text()
        self.ids, self.pending = itertools.count(), {}
        self.reader = threading.Thread(target=self.read_results)
        self.reader.start()

    def read_results(self):
        for line in self.process.stdout:
            call_id, status, text = line.decode().rstrip("\n").split(" ", 2)
            future, started = self.pending.pop(int(call_id))
            future.set_result(Result(int(status), text, started, time.monotonic()))
        while self.pending:
            self.pending.popitem()[1][0].set_exception(EOFError("the caller has exited"))

    def stop(self):
        self.process.kill()
        self.process.wait()
        self.reader.join()

    def close(self):
        self.stop()
        print(f"--- {self.client} {self.version}\n{self.log_path.read_text()[-3000:]}")

    def start(self, target=ORDERS, method="Name", timeout_s=TIMEOUT_S, wait_for_ready=False):
        """Start a call, and return the Future of its Result."""
        call_id, future = next(self.ids), Future()
        self.pending[call_id] = future, time.monotonic()
        line = f"{call_id} {target} {method} {int(timeout_s * 1000)} {int(wait_for_ready)}\n"
        os.write(self.process.stdin.fileno(), line.encode())
        return future

    def call(self, target=ORDERS, **options):
        return self.start(target, **options).result(2 * TIMEOUT_S)

    def wait_pending(self):
        """Wait for the calls that have been started so far."""
        for future, _ in self.pending.copy().values():
            future.result(2 * TIMEOUT_S)

    def count(self, calls, target=ORDERS):
        """Return the number of calls that reach each backend. The key None counts the failures."""
        counts = collections.Counter()
        for done in range(0, calls, 50):
            batch = [self.start(target) for _ in range(min(50, calls - done))]
            counts.update(future.result(2 * TIMEOUT_S).backend for future in batch)
        return counts

    def wait_reaches(self, backends, target=ORDERS, calls=100):
        """Wait until a series of calls reaches exactly these backends. None stands for failures."""
        counts = {}

        def reaches():
            counts.clear()
            counts.update(self.count(calls, target))
            return set(counts) == set(backends)

        try:
            until(f"{target} to reach {backends}", reaches)
        except AssertionError as error:
            error.add_note(f"the last calls reached {counts}; one more: {self.call(target)}")
            raise

    @contextlib.contextmanager
    def load(self, target=ORDERS):
        """Make 200 calls a second. Yield a list, which has their Results after the block."""
        futures, results, stop = [], [], threading.Event()

        def run():
            while not stop.wait(LOAD_INTERVAL_S):
                if len(self.pending) < LOAD_CONCURRENCY_MAX:
                    futures.append(self.start(target))

        thread = threading.Thread(target=run)
        thread.start()
        try:
            yield results
        finally:
            stop.set()
            thread.join()
        results.extend(future.result(2 * TIMEOUT_S) for future in futures)
        slowest_ms = max(result.ended - result.started for result in results) * 1000
        print(
            f"load: {self.client} {self.version}: {len(results)} calls,",
            f"{len(failures(results))} failed, the slowest took {slowest_ms:.0f} ms",
        )


def failures(results):
    return [result for result in results if result.status != OK]
