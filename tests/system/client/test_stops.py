"""A C service drains, keeps an operator's maintenance, and passes only while its loop runs."""

import pytest

from tests.support.harness import TIMEOUT_S, until
from tests.system.cli.running import WRITE_RULE, instances, listed, maintenance_reasons
from tests.system.client.overlap import LONG_TTL_MS, Service

pytestmark = pytest.mark.ci


@pytest.fixture(params=["server", "client agent"])
def service(request, server, client_agent, program):
    """A Service with the least token. Its attribute `server` serves the lookups."""
    node = server(acl=True)
    config = {"acl": {"tokens": {"agent": node.token}}}
    entry = node if request.param == "server" else client_agent([node], acl=True, config=config)
    created = Service(program, entry, {"CONSUL_HTTP_TOKEN": node.create_token(WRITE_RULE)})
    created.server = node
    return created


def start_listed(service, ttl_ms=LONG_TTL_MS):
    process = service.start(ttl_ms)
    until("the instance in lookups", lambda: listed(service.server))
    return process


def test_drain_ends_after_lookups_omit_the_instance(service):
    process = start_listed(service)
    service.report(process, "drain 300")
    service.wait_logged(process, "drained: 0")
    assert instances(service.server)
    assert not listed(service.server)
    service.report(process, "the TTL check is still updated")
    service.wait_check("passing", "the TTL check is still updated")
    service.stop(process)
    until("the deregistration", lambda: not instances(service.server))


@pytest.mark.parametrize("is_killed", [False, True])
def test_successor_ends_the_drain(service, is_killed):
    old = start_listed(service)
    service.report(old, "drain 0")
    service.wait_logged(old, "drained: 0")
    if is_killed:
        old.kill()
    start_listed(service)
    if not is_killed:
        service.stop(old)
    assert listed(service.server)


def test_drain_leaves_a_successor_in_lookups(service):
    old, _ = start_listed(service), start_listed(service)
    service.report(old, "drain 0")
    service.wait_logged(old, "drained: 0")
    assert listed(service.server)


def test_drain_without_a_registry_ends_with_the_reason(server, program):
    service = Service(program, server())
    process = service.start(LONG_TTL_MS)
    service.node.kill()
    service.report(process, "drain 0")
    service.wait_logged(process, "drained: -9 the registry did not confirm the removal of web-1")
    assert "refused" in process.log_path.read_text().partition("drained")[2]


@pytest.mark.parametrize("drains", [False, True])
def test_restart_keeps_an_operators_maintenance(service, drains):
    process = start_listed(service)
    service.server.cli("maint", "-enable", "-service=web-1", "-reason=bad disk")
    if drains:
        service.report(process, "drain 0")
    service.stop(process)
    service.wait_check("critical", "the program has stopped")
    service.start(LONG_TTL_MS)
    service.wait_check("passing", "")
    assert maintenance_reasons(service.server) == ["bad disk"]
    service.server.cli("maint", "-disable", "-service=web-1")
    until("the instance in lookups", lambda: listed(service.server))


def test_predecessor_takes_back_an_instance_that_stays_for_maintenance(server, program):
    service = Service(program, server(), {"CHECK_URL": "http://127.0.0.1:1/"})
    service.start(0)
    owner = service.owner()
    new = service.start(0)
    service.node.cli("maint", "-enable", "-service=web-1", "-reason=bad release")
    service.stop(new)
    until("the first process's registration", lambda: service.owner() == owner)
    assert maintenance_reasons(service.node) == ["bad release"]


def test_hung_loop_fails_the_check_until_it_continues(server, program):
    service = Service(program, server())
    process = service.start(3000)
    service.report(process, "loop")
    service.wait_logged(process, "passes its checks")
    service.report(process, "hang")
    service.wait_check("critical", "the program has stopped calling rollcall_heartbeat()")
    service.report(process, "loop")
    service.wait_check("passing", "")


def test_heartbeat_without_a_ttl_names_the_field(server, program):
    service = Service(program, server(), {"CHECK_URL": "http://127.0.0.1:1/"})
    process = service.start(0)
    service.report(process, "loop")
    assert process.wait(TIMEOUT_S) == 1
    assert "web-1 has no TTL check; set ttl_ms" in process.log_path.read_text()
