"""Constant load on a gateway, with a verdict on each response."""

import http.client
import itertools
import threading
from collections import Counter
from dataclasses import dataclass

from tests.interop.gateways.release_programs import now

CLIENTS = 3
PAUSE_S = 0.005  # between the requests of one client


@dataclass(frozen=True)
class Probe:
    method: str
    path: str
    host: str
    is_anonymous: bool


def send(gateway, probe):
    """Return the status and the header Served. The status of a broken connection is its error."""
    headers = {"Host": probe.host, **({} if probe.is_anonymous else gateway.credentials)}
    connection = http.client.HTTPConnection("127.0.0.1", gateway.port, timeout=10)
    try:
        body = "x" if probe.method == "POST" else None
        connection.request(probe.method, probe.path, body, headers)
        response = connection.getresponse()
        response.read()
    except (OSError, http.client.HTTPException) as error:
        return repr(error), ""
    finally:
        connection.close()
    return response.status, response.headers.get("Served", "").partition(" ")[0]


class JudgedLoad:
    """Repeats the probes. judge(probe, status, served) returns "failed", "exposed" or None."""

    def __init__(self, gateway, probes, judge):
        self.gateway, self.judge = gateway, judge
        self.probes = itertools.cycle(probes)
        self.counts, self.faults = Counter(), []
        self.lock, self.stopped = threading.Lock(), threading.Event()
        self.threads = [threading.Thread(target=self.run) for _ in range(CLIENTS)]

    def run(self):
        while not self.stopped.wait(PAUSE_S):
            with self.lock:
                probe = next(self.probes)
            status, served = send(self.gateway, probe)
            fault = self.judge(probe, status, served)
            with self.lock:
                self.counts.update(["requests", served or status])
                if fault:
                    self.faults.append((now(), fault, probe, status, served))

    def __enter__(self):
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, *_):
        self.stopped.set()
        for thread in self.threads:
            thread.join()
