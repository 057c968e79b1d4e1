"""Three servers and ten hosts pass through each kind of failure. `pytest -s` prints the times."""

import contextlib
import os
import signal
import subprocess
import time

import pytest

from tests.support.clock_shim import Clocks
from tests.support.harness import until
from tests.support.mounts import enter_mount_namespace, tmpfs

pytestmark = [pytest.mark.long, pytest.mark.release, pytest.mark.exclusive]

HOSTS = 10
DETECTION_S = 6  # a node that is wrongly considered failed is critical after this time


@contextlib.contextmanager
def timed(description):
    begin = time.monotonic()
    yield
    print(f"{description}: {time.monotonic() - begin:.2f} s")


def register(agent, name, ttl="1h"):
    check = {"CheckID": name, "TTL": ttl, "Status": "passing"}
    return agent.request("PUT", "/v1/agent/service/register", {"Name": name, "Check": check})


def instances(node, service="web", query="passing"):
    """Return the nodes of a service's instances, or None if the request fails."""
    response = node.request("GET", f"/v1/health/service/{service}?{query}")
    return {entry["Node"]["Node"] for entry in response.json()} if response.status == 200 else None


def is_connected(agent):
    return agent.request("GET", "/v1/health/service/web?consistent").status == 200


class Datacenter:
    def __init__(self, network, tmp_path):
        self.network, self.clocks = network, Clocks(tmp_path)
        self.servers = network.cluster()
        self.agents = [network.client_agent(self.servers, start=False) for _ in range(HOSTS)]
        self.names = {agent.name for agent in self.agents}
        self.agents[0].env = self.clocks.env

    def start(self):
        for agent in self.agents:
            agent.start()
            assert register(agent, "web").status == 200
        for agent in self.agents:
            until("all instances", lambda a=agent: instances(a) == self.names)

    def wait_passing(self, names):
        server = next(server for server in self.servers if server.running)
        until(f"the instances {names}", lambda: instances(server) == names, interval_s=0.01)

    def wait_connected(self):
        until("all agents to connect", lambda: all(map(is_connected, self.agents)), interval_s=0.01)

    def server_of(self, agent):
        sockets = subprocess.check_output([*self.network.inside(agent), "ss", "-Htn"], text=True)
        return next(server for server in self.servers if server.server_address in sockets)

    @contextlib.contextmanager
    def no_status_changes(self):
        """Verify that no check of a host is modified while the block runs, or shortly after."""

        def indexes():
            response = self.agents[0].request("GET", "/v1/health/state/any")
            checks = response.json() if response.status == 200 else []
            ours = (check for check in checks if check["Node"] in self.names)
            return {(check["Node"], check["CheckID"]): check["ModifyIndex"] for check in ours}

        before = until("the checks", indexes)
        yield
        time.sleep(DETECTION_S)  # a false failure would be detected during this time
        assert until("the checks", indexes) == before


def fail_agent_processes(dc):
    agent = dc.agents[1]
    with timed("agent killed, until critical"):
        agent.kill()
        dc.wait_passing(dc.names - {agent.name})
    with timed("agent started again, until passing"):
        agent.start()
        dc.wait_passing(dc.names)
    with dc.no_status_changes(), timed("agent restarted with SIGTERM, without a change"):
        agent.restart()


def partition_a_host(dc):
    agent = dc.agents[2]
    with timed("host partitioned, until critical"):
        dc.network.isolate(agent)
        dc.wait_passing(dc.names - {agent.name})
    assert register(agent, "offline").status == 200
    assert instances(agent) == dc.names  # from the cache
    with timed("link restored, until all data is correct"):
        dc.network.heal()
        dc.wait_passing(dc.names)
        until("the new service", lambda: instances(dc.servers[0], "offline") == {agent.name})
    with timed("host cannot send, until critical"):
        for server in dc.servers:
            dc.network.drop(agent, server)
        dc.wait_passing(dc.names - {agent.name})
    dc.network.heal()
    dc.wait_passing(dc.names)


def freeze_a_host(dc):
    """A frozen host neither runs nor acknowledges packets."""
    agent, server = dc.agents[3], dc.servers[0]
    assert register(agent, "worker", ttl="3s").status == 200
    session = agent.put("/v1/session/create", {})["ID"]
    with timed("host frozen, until critical"):
        agent.signal(signal.SIGSTOP)
        dc.network.isolate(agent)
        dc.wait_passing(dc.names - {agent.name})
    assert server.get(f"/v1/session/info/{session}") == []
    with timed("host resumed, until passing"):
        dc.network.heal()
        agent.signal(signal.SIGCONT)
        assert agent.get("/v1/agent/checks")["worker"]["Status"] == "passing"
        dc.wait_passing(dc.names)
    agent.put("/v1/agent/service/deregister/worker")
    until("the deregistration", lambda: instances(server, "worker", "consistent") == set())


def fail_one_server(dc):
    with dc.no_status_changes():
        server = dc.server_of(dc.agents[4])
        role = "leader" if server is dc.servers.leader() else "follower"
        with timed(f"server killed ({role}), until all agents are connected"):
            server.kill()
            dc.wait_connected()
    server.start()
    with dc.no_status_changes():
        server = dc.server_of(dc.agents[4])
        role = "leader" if server is dc.servers.leader() else "follower"
        with timed(f"server silent ({role}), until all agents are connected"):
            dc.network.isolate(server)
            dc.wait_connected()
    dc.network.heal()
    server.wait_ready()


def fail_all_servers(dc):
    agent = dc.agents[5]
    with dc.no_status_changes():
        with timed("all servers killed, until the agent reports no leader"):
            for server in dc.servers:
                server.kill()
            response = agent.request("GET", "/v1/health/service/web")
            assert response.headers["X-Consul-Knownleader"] == "false"
        assert instances(agent) == dc.names
        with timed("forwarded write without servers, until 500"):
            assert agent.request("PUT", "/v1/kv/key", "value").status == 500
        with timed("servers started, until all agents are connected"):
            dc.servers.start()
            dc.wait_connected()


def shift_the_clock(dc):
    with dc.no_status_changes():
        for seconds in (86400, -86400):
            dc.clocks.shift(wall_s=seconds)
            time.sleep(1)  # the time for which the clock is wrong
            assert is_connected(dc.agents[0])


def fill_the_disk(dc):
    agent = dc.agents[6]
    disk = os.statvfs(agent.data_dir)
    ballast = agent.data_dir / "ballast"
    with ballast.open("wb") as file:
        os.posix_fallocate(file.fileno(), 0, disk.f_bavail * disk.f_frsize)
    large = {"Name": "large", "Tags": ["x" * 10000]}  # exceeds the last block of the local state
    assert agent.request("PUT", "/v1/agent/service/register", large).status == 507
    agent.put("/v1/agent/check/fail/web")
    dc.wait_passing(dc.names - {agent.name})
    until("the change in the cache", lambda: instances(agent) == dc.names - {agent.name})
    ballast.unlink()
    until("a registration", lambda: register(agent, "more").status == 200)


def test_cluster_recovers_from_each_failure(network, tmp_path):
    if not enter_mount_namespace():
        pytest.skip("cannot create a mount namespace")
    dc = Datacenter(network, tmp_path)
    with tmpfs(dc.agents[6].data_dir, 256):
        dc.start()
        fail_agent_processes(dc)
        partition_a_host(dc)
        freeze_a_host(dc)
        fail_one_server(dc)
        fail_all_servers(dc)
        shift_the_clock(dc)
        fill_the_disk(dc)
