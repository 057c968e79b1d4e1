"""Many agents on the agent listener. `pytest -s` prints the measurements.

LIGHT_AGENTS_COUNT sets the number of agents, and LIGHT_AGENTS_IDLE_SECONDS the duration of the idle
measurement. LIGHT_AGENTS_ENCRYPT=1 encrypts the connections, which needs much more CPU time.
The goals apply to 5,000 agents. That number needs an idle machine, because one process must
reconnect all agents of a failed server within the grace period.
"""

import base64
import os
import re
import signal
import time
from pathlib import Path

import pytest

from tests.support.harness import until
from tests.system.client_agents.light_agents import LightAgents, metric

pytestmark = [pytest.mark.long, pytest.mark.release]

COUNT = int(os.environ.get("LIGHT_AGENTS_COUNT", "600"))
IDLE_S = int(os.environ.get("LIGHT_AGENTS_IDLE_SECONDS", "10"))
KEY = base64.b64encode(bytes(32)).decode() if os.environ.get("LIGHT_AGENTS_ENCRYPT") else ""
CONNECT_TIMEOUT_S = 300


def cpu_seconds(server):
    fields = Path(f"/proc/{server.process.pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def resident_mib(server):
    status = Path(f"/proc/{server.process.pid}/status").read_text()
    return int(re.search(r"VmRSS:\s+(\d+)", status)[1]) / 1024


def applied_index(server):
    return server.request("GET", "/v1/health/state/any?filter=Node==none").headers["X-Consul-Index"]


def test_idle_agents_cause_no_writes(server):
    node = server(config={"encrypt": KEY or None})
    started = time.monotonic()
    with LightAgents([node], count=COUNT, services=2, key=KEY) as agents:
        agents.wait("ready", timeout_s=CONNECT_TIMEOUT_S)
        print(f"{COUNT} agents were ready after {time.monotonic() - started:.1f} s")
        index, cpu_before = applied_index(node), cpu_seconds(node)
        time.sleep(IDLE_S)  # the duration of the measurement
        share = (cpu_seconds(node) - cpu_before) / IDLE_S
        print(f"idle server: {share:.2%} of a core, {resident_mib(node):.0f} MiB")
        assert resident_mib(node) <= max(200, 200 * COUNT / 5000)
        assert applied_index(node) == index
        assert metric(node, "connected") == COUNT
        assert len(agents.lines("ready")) == 1
        node.stop()


@pytest.mark.parametrize("role", ["leader", "follower"])
def test_no_agent_becomes_critical_when_a_server_fails(cluster, role):
    servers = cluster(config={"encrypt": KEY or None})
    with LightAgents(servers, count=COUNT, services=1, key=KEY) as agents:
        agents.wait("ready", timeout_s=CONNECT_TIMEOUT_S)
        victim = servers.leader() if role == "leader" else servers.followers()[0]
        witness = next(server for server in servers if server is not victim)

        def health():
            checks = witness.get("/v1/health/state/any")
            return {
                check["Node"]: (check["Status"], check["ModifyIndex"])
                for check in checks
                if check["CheckID"] == "serfHealth" and check["Node"].startswith("light-")
            }

        before = health()
        assert [status for status, _ in before.values()] == ["passing"] * COUNT
        assert metric(victim, "connected") > 0
        times_ready, killed = len(agents.lines("ready")), time.monotonic()
        victim.kill()
        agents.wait("ready", times=times_ready + 1)
        print(f"{COUNT} agents were connected {time.monotonic() - killed:.1f} s after the crash")
        time.sleep(15)  # longer than every grace period of the leader
        servers.leader()
        assert health() == before


def test_a_silent_agent_fails_but_a_stalled_server_blames_no_agent(server):
    node = server()

    def serf_health(name):
        [check] = node.get(f"/v1/health/node/{name}")
        return check

    with LightAgents([node]) as agent:
        agent.wait("ready")
        before = serf_health("light-0")
        node.signal(signal.SIGSTOP)
        time.sleep(17)  # the duration of the stall
        node.signal(signal.SIGCONT)
        with LightAgents([node], prefix="silent", mode="no-heartbeat"):
            node.wait_logged("stopped sending heartbeats", "node=silent-0")
        until("the silent agent to fail", lambda: serf_health("silent-0")["Status"] == "critical")
        assert serf_health("light-0") == before
        assert not node.logged("stopped sending heartbeats", "node=light-0")


def test_an_agent_has_a_limit_of_tunnels(server):
    node = server()
    with LightAgents([node], mode="many-tunnels") as agent:
        assert "after 4096: " in agent.wait("tunnel refused")
        assert node.get("/v1/status/leader")


def test_a_server_rejects_agents_beyond_its_limit(server):
    node = server(prefix=("prlimit", "--nofile=1024"))
    with LightAgents([node], count=800) as agents:
        limit = int(re.search(r"limit of (\d+) client agents", agents.wait("refused"))[1])
        until("the other agents", lambda: metric(node, "connected") == limit)
        assert 256 <= limit <= 768


def test_a_server_without_a_leader_welcomes_a_known_agent(cluster):
    servers = cluster()
    survivor = servers.followers()[0]
    with LightAgents([survivor], services=1) as agent:
        agent.wait("ready")
    for other in servers:
        if other is not survivor:
            other.kill()
    until("the loss of the leader", lambda: not survivor.get("/v1/status/leader"))
    with LightAgents([survivor]) as agent:
        agent.wait("ready")
        survivor.stop()
        assert "the server is stopping" in agent.wait("refused")
