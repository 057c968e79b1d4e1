"""The gateways and versions under test, and functions that the tests of this folder share."""

from dataclasses import dataclass

import pytest

from tests.interop.gateways import (
    apisix,
    apisix_sync,
    caddy,
    envoy,
    haproxy,
    kong,
    kong_fields,
    nginx,
    registry,
    traefik,
)
from tests.interop.gateways.play import plain
from tests.interop.gateways.table import Request
from tests.support.harness import TIMEOUT_S, until

DRIVERS = [apisix, apisix_sync, caddy, envoy, haproxy, kong, kong_fields, nginx, registry, traefik]


@dataclass(frozen=True)
class Variant:
    """One version of a gateway: Debian's, or the program that an environment variable names."""

    driver: type
    label: str
    program: str | None

    def __str__(self):
        return self.label

    @property
    def from_debian(self):
        return not self.label.isupper()

    def require(self):
        if self.program is None:
            pytest.skip("not installed")


VARIANTS = [
    Variant(module.Driver, label, program)
    for module in DRIVERS
    for label, program in module.Driver.versions()
]
REAL_VARIANTS = [variant for variant in VARIANTS if variant.driver is not registry.Driver]


def get(path):
    return Request("", "GET", "a.test", path, ())


def expect(gateway, request, expected, headers=None, timeout_s=TIMEOUT_S):
    """Wait until the request has the expected result: a status, or "SERVICE PATH"."""
    results = [None]

    def matches():
        results.append(plain(gateway.port, request, headers or {}))
        return results[-1] == expected

    try:
        until(f"{expected!r} for {request.method} {request.host}{request.path}", matches, timeout_s)
    except AssertionError as error:
        error.add_note(f"last result: {results[-1]!r}")
        raise
