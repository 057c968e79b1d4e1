"""A confirmation runs beside the owning server's probe, and adds few requests."""

import contextlib
import socket
import threading
import time

import pytest

from tests.support.gauges import metric
from tests.support.harness import until
from tests.support.probe_target import HANG, Target
from tests.system.health.probe_helpers import targets
from tests.system.health.test_confirmed_failures import (
    assert_never_unhealthy,
    owners,
    register,
    status_of,
    wait_for_members,
)

pytestmark = pytest.mark.ci

OK = b"HTTP/1.0 200 OK\r\n\r\n"


def probes(server):
    return metric(server, "rollcall_check_probe_count")


def delayed(delay_s):
    """Return a handler that responds after delay_s, or never if that is None."""

    def handle(connection, target):
        target.requests.append(connection.recv(65536))
        if delay_s is None:
            connection.recv(1)
        else:
            time.sleep(delay_s)  # the target's response time
            connection.sendall(OK)

    return handle


@pytest.fixture
def servers(cluster):
    created = cluster()
    wait_for_members(created)
    return created


def test_other_servers_start_before_the_timeout_and_decide_nothing_alone(servers):
    release = threading.Event()

    def handle(connection, target):
        target.requests.append(connection.recv(65536))
        if connection is first.setdefault("connection", connection):
            release.wait()
            connection.sendall(OK)
        else:
            connection.sendall(b"HTTP/1.0 503 Busy\r\n\r\n")
            with contextlib.suppress(OSError):
                connection.shutdown(socket.SHUT_WR)
                connection.recv(1)
            finished.append(connection)

    first, finished = {}, []
    with targets() as target:
        web = target(handle)
        check = {"HTTP": f"http://{web.address}/", "Interval": "1s", "Timeout": "1h"}
        register(servers[0], "web-1", "192.0.2.1", {**check, "Status": "passing"})
        until("the failures of both other servers", lambda: len(finished) >= 2)
        web.handler = delayed(0)
        release.set()
        until("further probes", lambda: probes(servers[0]) >= 2)
    assert "to=critical" not in "".join(server.log() for server in servers)


@pytest.mark.long
def test_a_slow_target_gets_only_the_requests_of_its_owner(servers):
    """Its first response takes longer than half of the timeout, and the others are faster."""
    with targets() as target:
        web = target(delayed(4.5))
        check = {"HTTP": f"http://{web.address}/", "Interval": "1s", "Timeout": "8s"}
        register(servers[0], "web-1", "192.0.2.1", check)
        until("the first request", lambda: web.requests)
        web.handler = delayed(4.1)
        until("two probes", lambda: probes(servers[0]) >= 2)
        assert len(web.requests) <= probes(servers[0]) + 1


def test_a_target_beyond_its_timeout_gets_few_requests_from_other_servers(servers):
    with targets() as target:
        web = target(delayed(None))
        check = {"HTTP": f"http://{web.address}/", "Interval": "1s", "Timeout": "100ms"}
        register(servers[0], "web-1", "192.0.2.1", check)
        until("six probes", lambda: probes(servers[0]) >= 6)
        n_requests = len(web.requests)
        n_probes = probes(servers[0]) + 1
        assert n_requests <= n_probes + 2 * (n_probes // 5 + 1)


@pytest.mark.long
def test_an_acknowledged_request_is_no_proof_of_a_failure(network):
    """Only the owning server gets no response, as behind a path that drops large packets."""
    servers = network.cluster(3)
    wait_for_members(servers)
    with contextlib.closing(Target(network.add_host())) as web:
        check = {"HTTP": web.url, "Interval": "1s", "Timeout": "4s", "Status": "passing"}
        register(servers[0], "web-1", web.address, check)
        until("two probes", lambda: probes(servers[0]) >= 2)
        web.behaviors = {servers[0].host: HANG}
        until("the move", lambda: owners(servers[1])["web-1"] != servers[0].name)
        assert_never_unhealthy(servers)
        web.default = HANG
        until("the real failure", lambda: status_of(servers[1], "web-1") == {"critical"})
