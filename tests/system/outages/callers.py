"""Callers that keep sending requests through the gateway and lookups through the resolver."""

import contextlib
from collections import Counter

from tests.support.availability import repeating
from tests.support.harness import until

PAUSE_S = 0.05  # between two rounds of a caller; each round has one request for each service


class Callers:
    """Counts the results by service. Each counter has one writing thread.

    A request must reach a program of its service, and a lookup must find an instance.
    """

    def __init__(self, site, routed, resolved):
        self.site, self.routed, self.resolved = site, routed, resolved
        self.requests, self.lookups = Counter(), Counter()  # by (service, result)
        self.request_rounds = self.lookup_rounds = 0

    def send_requests(self):
        for service in self.routed:
            self.requests[service, self.site.gateway.responder(service)] += 1
        self.request_rounds += 1

    def send_lookups(self):
        for service in self.resolved:
            found = self.site.resolver.look_up(service)
            result = found if isinstance(found, str) else "found" if found else "no instance"
            self.lookups[service, result] += 1
        self.lookup_rounds += 1

    def wait_rounds(self, count=60):
        """Wait for further rounds of both callers. The default spans several gateway updates."""
        requests, lookups = self.request_rounds + count, self.lookup_rounds + count
        until(
            f"{count} rounds of the callers",
            lambda: self.request_rounds >= requests and self.lookup_rounds >= lookups,
            timeout_s=180,
        )

    def failed_requests(self):
        return Counter(
            {
                (service, result): count
                for (service, result), count in dict(self.requests).items()
                if not result.startswith(f"{service} ")
            }
        )

    def failed_lookups(self):
        return Counter({key: n for key, n in dict(self.lookups).items() if key[1] != "found"})

    def summary(self):
        return (
            f"{self.failed_requests().total()} of {self.requests.total()} requests and "
            f"{self.failed_lookups().total()} of {self.lookups.total()} lookups failed"
        )


@contextlib.contextmanager
def calling(site, routed, resolved=(), pause_s=PAUSE_S):
    """Call the routed services and look up the resolved ones before, during and after the block."""
    callers = Callers(site, routed, resolved)
    try:
        with repeating(callers.send_requests, pause_s), repeating(callers.send_lookups, pause_s):
            callers.wait_rounds(5)
            yield callers
            callers.wait_rounds()
    finally:
        print(f"callers: {callers.summary()}")


@contextlib.contextmanager
def undisturbed(site, routed, resolved=(), **options):
    """Like calling(), and no request or lookup may fail."""
    with calling(site, routed, resolved, **options) as callers:
        yield callers
    failures = callers.failed_requests() + callers.failed_lookups()
    assert not failures, f"{callers.summary()}: {failures.most_common(5)}"
