"""A probe passes only while the process that owns its instance confirms it."""

import signal
import socket
import time

import pytest

from tests.support.harness import TIMEOUT_S, until
from tests.system.cli.running import instances, listed, maintenance_reasons, start, wait_listed
from tests.system.client_agents.registrations import REGISTER, pretend_reboot, wait_connected
from tests.system.health.probe_helpers import targets

__all__ = ["start"]  # a fixture

pytestmark = pytest.mark.ci

KEY, STAMP = "librollcall-registration", "1-2-3"
UNCONFIRMED = "has not confirmed it"
READS = ["/v1/agent/service/", "/v1/agent/health/service/id/"]
CONFIG = {"check_deregister_interval_min": "1s"}
ADDRESS = "127.0.0.77"  # an instance with it belongs to the cluster


class Instance:
    """An instance whose HTTP target responds with self.status."""

    def __init__(self, start_target, agent, observer, name, address="", stamp=STAMP, **check):
        self.agent, self.observer, self.name, self.status = agent, observer, name, 200
        self.target = start_target(self.respond, host=ADDRESS)
        check = {"HTTP": f"http://{self.target.address}/", "Interval": "1s", **check}
        self.body = {"Name": name, "Address": address, "Meta": {KEY: stamp}, "Check": check}
        self.register()
        self.wait("passing")

    def respond(self, connection, target):
        if connection.recv(65536):
            connection.sendall(f"HTTP/1.1 {self.status} X\r\nContent-Length: 0\r\n\r\n".encode())
            target.requests.append(self.status)

    def register(self):
        self.agent.put(REGISTER, self.body)

    def check(self):
        checks = self.observer.get(f"/v1/health/checks/{self.name}")
        return checks[0] if checks else {"Status": "missing", "Output": ""}

    def wait(self, status):
        until(f"{self.name} to be {status}", lambda: self.check()["Status"] == status)

    def fail_once(self):
        self.status = 500
        until(f"{self.name} to fail", lambda: self.check()["Status"] != "passing")
        self.status = 200

    def assert_unconfirmed(self):
        """Assert that the check stays critical after further successful probes."""
        until("the explanation", lambda: UNCONFIRMED in self.check()["Output"])
        count = len(self.target.requests)
        until("two more probes", lambda: len(self.target.requests) >= count + 2)
        assert self.check()["Status"] == "critical"

    def read(self, agent, path=READS[0], stamp=STAMP, **options):
        response = agent.request("GET", f"{path}{self.name}?owner={stamp}", **options)
        assert response.status in (200, 503), response.text

    def confirm(self, agent, path=READS[0]):
        def passes():
            self.read(agent, path)
            return self.check()["Status"] == "passing"

        until(f"{self.name} to pass", passes)


@pytest.fixture
def instance():
    with targets() as start_target:
        yield lambda *args, **options: Instance(start_target, *args, **options)


@pytest.mark.parametrize("home", ["owning server", "other server", "node-bound", "client agent"])
def test_recovery_needs_a_confirmation(cluster, client_agent, instance, home):
    servers = cluster(config=CONFIG)
    agent = client_agent(servers, config=CONFIG) if home == "client agent" else servers[0]
    reader = servers[1] if home == "other server" else agent
    address = ADDRESS if home.endswith("server") else ""
    web = instance(agent, servers[2], "web", address)
    killed = instance(agent, servers[2], "killed", address, DeregisterCriticalServiceAfter="2s")
    killed.fail_once()
    for path in READS:
        web.read(reader, path)  # it precedes the failure
        web.fail_once()
        web.read(reader, path, stamp="1-2-4")
        web.assert_unconfirmed()
        web.confirm(reader, path)
    web.fail_once()
    until("the explanation", lambda: UNCONFIRMED in web.check()["Output"])
    web.register()
    web.wait("passing")
    killed.wait("missing")


@pytest.mark.parametrize("home", ["server", "client agent"])
def test_instance_that_stays_for_maintenance_fails_at_once(server, client_agent, start, home):
    node = server()
    agent = node if home == "server" else client_agent(node)
    flags = ["-id=web-1", "-drain=0s", "-check-interval=1h"]
    run = start(agent, *flags)
    wait_listed(node)
    agent.cli("maint", "-enable", "-service=web-1")
    run.signal()
    assert run.wait() == 0
    until("the output", lambda: "the program has stopped" in str(instances(node)))
    agent.cli("maint", "-disable", "-service=web-1")
    until("the end of the maintenance", lambda: not maintenance_reasons(node))
    assert not listed(node)
    start(agent, *flags, port=run.port)
    wait_listed(node)


def test_confirmation_needs_write_access(server, instance):
    node = server(acl=True)
    web = instance(node, node, "web")
    web.fail_once()
    for path in READS:
        web.read(node, path, token=node.create_token('service "web" { policy = "read" }'))
    web.assert_unconfirmed()
    assert "its ACL token is refused" in web.check()["Output"]
    web.read(node, token=node.create_token('service "web" { policy = "write" }'))
    web.wait("passing")


@pytest.mark.parametrize("discards", [False, True], ids=["outputs", "discarded outputs"])
@pytest.mark.parametrize("has_agent", [False, True], ids=["server", "client agent"])
def test_explanation_is_stored_at_once(server, client_agent, instance, has_agent, discards):
    config = {"check_update_interval": "1h", "discard_check_output": discards}
    node = server(config=config)
    agent = client_agent(node, config=config) if has_agent else node
    web = instance(agent, node, "web")
    web.fail_once()
    web.assert_unconfirmed()
    index = web.check()["ModifyIndex"]
    web.assert_unconfirmed()
    assert web.check()["ModifyIndex"] == index

    web.status = 500
    web.read(agent)  # the next probe fails, although the process runs
    until("the end of the explanation", lambda: UNCONFIRMED not in web.check()["Output"])


def test_failure_that_was_never_stored_needs_no_confirmation(cluster, instance):
    servers = cluster()
    leader, followers = servers.leader(), servers.followers()
    web = instance(leader, leader, "web")
    for follower in followers:
        follower.kill()
    until("the loss of quorum", lambda: leader.get("/v1/status/leader") == "")
    web.status = 500
    leader.wait_logged("Check status changed", "from=passing to=critical")
    web.status = 200
    count = len(web.target.requests)
    until("three more probes", lambda: len(web.target.requests) >= count + 3)
    assert leader.get("/v1/agent/checks")["service:web"]["Status"] == "passing"
    for follower in followers:
        follower.start(wait=False)
    servers.leader()
    web.wait("passing")


def test_disconnected_agent_accepts_a_confirmation(server, client_agent, instance):
    node = server(acl=True)
    agent = client_agent(node, acl=True, config={"acl": {"tokens": {"agent": node.token}}})
    agent.token = node.token
    web = instance(agent, node, "web")
    node.kill()
    wait_connected(agent, connected=False)
    web.check = lambda: agent.get("/v1/agent/checks")["service:web"]
    web.fail_once()
    web.assert_unconfirmed()
    web.confirm(agent)


def test_stamps_of_other_programs_need_no_confirmation(server, instance):
    node = server()
    for number, stamp in enumerate(["", "1-2", "1-2-" + "3" * 60]):
        web = instance(node, node, f"web-{number}", stamp=stamp)
        web.fail_once()
        web.wait("passing")


def test_restart_and_move_keep_the_requirement(cluster, instance):
    servers = cluster()
    web = instance(servers[0], servers[2], "web", ADDRESS)
    bound = instance(servers[0], servers[2], "bound")
    for each in (web, bound):
        each.fail_once()
    servers[0].kill()
    servers.leader()
    until("the move", lambda: web.check()["Node"] != servers[0].name)
    web.assert_unconfirmed()
    web.confirm(servers[1])
    servers[0].start()
    bound.assert_unconfirmed()
    bound.confirm(servers[0])


def test_service_that_a_reboot_restores_needs_a_confirmation(server, client_agent, instance):
    node = server()
    agent = client_agent(node)
    web = instance(agent, node, "web")
    agent.stop()
    pretend_reboot(agent)
    agent.start()
    wait_connected(agent)
    web.assert_unconfirmed()
    web.confirm(agent)


@pytest.mark.parametrize("has_agent", [False, True], ids=["server", "client agent"])
def test_killed_command_ignores_another_program(server, client_agent, start, has_agent):
    node = server(config=CONFIG)
    agent = client_agent(node, config=CONFIG) if has_agent else node
    run = start(agent, "-check-interval=1s", "-deregister-after=3s")
    wait_listed(node)
    run.kill()
    until("the failure", lambda: not listed(node))
    with socket.create_server(("", run.port)):
        until("the removal", lambda: not instances(node))


@pytest.mark.long
@pytest.mark.parametrize("has_agent", [False, True], ids=["server", "client agent"])
def test_command_confirms_a_program_that_starts_slowly(server, client_agent, start, has_agent):
    node = server()
    run = start(client_agent(node) if has_agent else node, options=["late"])
    until("the registration", lambda: instances(node))
    time.sleep(13)  # the registration no longer counts as a confirmation
    assert run.signals() == []
    run.signal(signal.SIGUSR1)
    wait_listed(node)


@pytest.mark.long
def test_silence_fails_a_check_unless_the_registry_may_cause_it(
    cluster, server, client_agent, instance
):
    servers, unreachable, stopped = cluster(), server(), server()
    offline = client_agent(stopped)
    kept = [
        instance(unreachable, unreachable, "cut-off"),
        instance(unreachable, unreachable, "cut-off-too", ADDRESS),
    ]
    reduced = cluster()
    kept.append(instance(reduced.leader(), reduced.leader(), "knows-one-server", ADDRESS))
    only_server = reduced.followers()[0]
    kept[-1].read(reduced.leader())
    only_server.kill()
    kept.append(instance(offline, stopped, "offline"))
    kept[-1].check = lambda: offline.get("/v1/agent/checks")["service:offline"]
    stopped.kill()
    running = instance(servers[0], servers[2], "running", ADDRESS)
    silent = [
        instance(servers[0], servers[2], "handed-back", ADDRESS, stamp="0"),
        instance(client_agent(servers), servers[2], "killed"),
    ]

    def have_failed():
        running.read(servers[1])
        assert {each.check()["Status"] for each in (*kept, running)} == {"passing"}
        return all(UNCONFIRMED in each.check()["Output"] for each in silent)

    until("the failures", have_failed, timeout_s=55 + TIMEOUT_S)
