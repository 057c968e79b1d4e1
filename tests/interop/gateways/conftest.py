from pathlib import Path

import pytest

from tests.interop.gateways.services import Service, stop_services


@pytest.fixture
def gateway(variant, server):
    """The driver for the test's parameter `variant`. The test starts it.

    It depends on `server` so that it stops first, while its directory still exists.
    """
    variant.require()
    created = variant.driver(variant.program)
    yield created
    created.stop()
    print(created.log())


@pytest.fixture
def connection_migration(network):
    """Set the kernel parameter that Caddy's page requires, in a private network namespace."""
    parameter = Path("/proc/sys/net/ipv4/tcp_migrate_req")
    before = parameter.read_text()
    parameter.write_text("1")
    yield
    parameter.write_text(before)


def backend_factory():
    services = []

    def create(name, certificate=None):
        services.append(Service(name, certificate))
        return services[-1]

    yield create
    stop_services(services)


@pytest.fixture
def backend():
    """A function that starts a Service."""
    yield from backend_factory()


@pytest.fixture(scope="module")
def module_backend():
    """Like `backend`, for services that the tests of one file share."""
    yield from backend_factory()
