"""Starting, joining, reloading and stopping a client agent."""

import shutil
import signal
import subprocess

import pytest

from tests.support.harness import until
from tests.support.ports import free_ports

WEB = {"name": "web", "port": 80, "check": {"ttl": "10m", "status": "passing"}}


def stats(agent):
    return agent.get("/v1/agent/self")["Stats"]["rollcall"]


def services_of(server, node):
    found = server.get(f"/v1/catalog/node/{node.name}")
    return set(found["Services"]) if found else None


def start_without_servers(client_agent, **config):
    agent = client_agent([], config=config, start=False)
    agent.start(wait=False)
    until("the agent to respond", lambda: stats(agent))
    return agent


def test_agent_describes_itself_as_a_client(server, client_agent):
    leader = server()
    agent = client_agent(leader, config={"node_meta": {"rack": "r1"}})
    own = agent.get("/v1/agent/self")
    assert own["Config"]["Server"] is False and own["DebugConfig"]["ServerMode"] is False
    assert own["Member"]["Name"] == agent.name and own["Member"]["Tags"]["role"] == "node"
    assert own["Meta"]["rack"] == "r1" and "raft" not in own["Stats"]
    assert own["Stats"]["consul"]["known_servers"] == "1"
    assert f"connected_server = {leader.name}" in agent.output("info")
    assert agent.logged("Server: false") and not (agent.data_dir / "raft").exists()
    until("readiness", lambda: agent.cli("ready").returncode == 0)
    metrics = agent.request("GET", "/v1/agent/metrics?format=prometheus").text
    assert "rollcall_client_disconnected_seconds 0\n" in metrics
    assert "consul_raft_last_index" not in metrics


def test_join_is_remembered_until_the_agent_leaves(server, client_agent):
    leader = server()
    agent = start_without_servers(client_agent, service=WEB)
    assert set(agent.get("/v1/agent/services")) == {"web"}
    assert "rollcall join" in agent.output("ready", status=1)
    assert "Failed to join" in agent.output("join", f"127.0.0.1:{free_ports(1)[0]}", status=1)
    agent.output("join", f"localhost:{leader.server_port}")
    agent.output("join", leader.server_address)
    until("the service", lambda: services_of(leader, agent) == {"web"})

    agent.restart()
    agent.output("leave")
    assert agent.wait_exit() == 0
    assert services_of(leader, agent) is None
    assert not (agent.data_dir / "known-servers.bin").exists()


def test_join_reports_another_datacenter(server, client_agent):
    leader = server()
    agent = start_without_servers(client_agent, datacenter="west")
    assert "datacenter" in agent.output("join", leader.server_address, status=1)


def test_reload_changes_definitions_metadata_and_watches(server, client_agent, tmp_path):
    leader = server()
    agent = client_agent(leader, config={"service": WEB})
    until("the service", lambda: services_of(leader, agent) == {"web"})
    seen = tmp_path / "seen"
    agent.config.update(service={"name": "db"}, node_meta={"rack": "r2"})
    agent.reload()
    until("the new service", lambda: services_of(leader, agent) == {"db"})
    path = f"/v1/catalog/node/{agent.name}"
    until("the metadata", lambda: leader.get(path)["Node"]["Meta"].get("rack") == "r2")

    handler = ["sh", "-c", f"cat > {seen}"]
    agent.config["watches"] = [{"type": "service", "service": "db", "args": handler}]
    agent.restart()
    until("the watch", lambda: seen.exists() and '"db"' in seen.read_text())


@pytest.mark.parametrize("server_first", [True, False])
def test_data_directory_of_the_other_role_is_refused(server, client_agent, server_first):
    leader = server()
    agent = client_agent(leader)
    owner, flags = (leader, []) if server_first else (agent, ["-server", "-bootstrap"])
    owner.stop()

    def files():
        paths = owner.data_dir.rglob("*")
        return {path: (path.stat().st_size, path.stat().st_mtime_ns) for path in paths}

    before = files()
    command = [owner.binary, "agent", f"-data-dir={owner.data_dir}", "-bind=127.0.0.1", *flags]
    command += [f"-{name}-port={port}" for name, port in owner.config["ports"].items()]
    result = subprocess.run(command, capture_output=True, text=True, timeout=30, check=False)
    role = "a server" if server_first else "a client agent"
    assert result.returncode == 1 and f"belongs to {role}" in result.stderr
    assert files() == before


def test_damaged_cache_and_server_list_are_discarded(server, client_agent):
    leader = server()
    agent = client_agent(leader)
    agent.put("/v1/agent/service/register", {"Name": "web"})
    agent.stop()
    for path in [*(agent.data_dir / "state").iterdir(), agent.data_dir / "known-servers.bin"]:
        path.write_bytes(b"damaged" * 1000)
    agent.start()
    assert set(agent.get("/v1/agent/services")) == {"web"}


@pytest.mark.long
@pytest.mark.parametrize(
    ("number", "config", "leaves"),
    [
        (signal.SIGTERM, {}, True),
        (signal.SIGINT, {}, True),
        (signal.SIGTERM, {"leave_on_terminate": False}, False),
        (signal.SIGINT, {"skip_leave_on_interrupt": True}, False),
    ],
)
def test_signals_follow_the_defaults_of_consul(server, client_agent, number, config, leaves):
    leader = server()
    agent = client_agent(leader, config=config)
    agent.signal(number)
    assert agent.wait_exit() == 0

    def health():
        return [check["Status"] for check in leader.get(f"/v1/health/node/{agent.name}")]

    until("the leader's decision", lambda: health() == ([] if leaves else ["critical"]))


@pytest.mark.long
def test_clone_gets_a_new_id_unless_it_is_configured(server, client_agent):
    leader = server()
    original = client_agent(leader)
    original_id = original.get("/v1/agent/self")["Config"]["NodeID"]
    fixed = client_agent(leader, config={"node_id": original_id}, start=False)
    fixed.start(wait=False)
    clone = client_agent(leader, config={"service": WEB}, start=False)
    shutil.copytree(original.data_dir, clone.data_dir)
    clone.start()

    until("the clone's service", lambda: services_of(leader, clone) == {"web"})
    new_id = (clone.data_dir / "node-id").read_text().strip()
    fixed.wait_logged("[ERROR]", "Failed to join the server")
    nodes = {node["Node"]: node["ID"] for node in leader.get("/v1/catalog/nodes")}
    assert nodes[original.name] == original_id != new_id == nodes[clone.name]
    assert fixed.name not in nodes and not original.logged("Lost the connection")
