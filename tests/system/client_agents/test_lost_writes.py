"""An agent follows servers that have lost writes which it has already seen."""

import shutil
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.harness import MANAGEMENT_TOKEN, until
from tests.system.client_agents.members import connected_server
from tests.system.client_agents.registrations import register, services, wait_status, wait_synced

pytestmark = pytest.mark.ci

LOOKUPS = [
    f"/v1/{path}/db?stale" for path in ("health/service", "catalog/service", "health/checks")
]


@pytest.fixture(params=["current", "previous"])
def program(request, binary, previous_binary):
    return binary if request.param == "current" else previous_binary


def register_remote(node, name, port):
    check = {"Name": name, "ServiceID": name, "Output": str(port)}
    service = {"Service": name, "Port": port}
    body = {"Node": name, "Address": "10.0.0.9", "Service": service, "Check": check}
    node.put("/v1/catalog/register", body)


def voters(node):
    return sum(each["Voter"] for each in node.get("/v1/operator/raft/configuration")["Servers"])


def advance_index(node):
    for number in range(100):
        node.put("/v1/kv/counter", str(number))


def assert_lookups_wake(node, agent, change):
    paths = [
        f"{path}&wait=10m&index={agent.request('GET', path).headers['X-Consul-Index']}"
        for path in LOOKUPS
    ]
    with ThreadPoolExecutor() as pool:
        results = pool.map(agent.get, paths)
        change()
        assert all(results)
    until("equal results", lambda: all(agent.get(path) == node.get(path) for path in LOOKUPS))


def test_server_returns_to_an_older_data_directory(server, client_agent, tmp_path, program):
    node = server(acl=True)
    config = {"acl": {"tokens": {"agent": MANAGEMENT_TOKEN}}}
    agent = client_agent(node, acl=True, config=config, binary=program)
    register_remote(node, "db", 1)
    wait_synced(agent)
    node.stop()
    shutil.copytree(node.data_dir, tmp_path / "copy")
    node.start()
    wait_synced(agent)
    advance_index(node)
    register_remote(node, "db", 2)
    register_remote(node, "lost", 1)
    token = node.create_token('service "lost" { policy = "read" } node "lost" { policy = "read" }')
    lost = "/v1/health/service/lost"
    assert agent.get(lost, token=token)

    def restore():
        node.kill()
        node.wipe()
        shutil.copytree(tmp_path / "copy", node.data_dir, dirs_exist_ok=True)
        node.start()

    # Only stale reads follow, because any other request would refresh the agent's indexes.
    assert_lookups_wake(node, agent, restore)
    wait_synced(agent)
    assert agent.get(lost + "?stale") == []
    assert agent.request("GET", lost + "?stale", token=token).status == 403
    assert_lookups_wake(node, agent, lambda: register_remote(node, "db", 3))


def test_quorum_recovery(cluster, client_agent, program):
    servers = cluster(config={"autopilot": {"server_stabilization_time": "100ms"}})
    agent = client_agent(servers, binary=program)
    register(agent, "kept")
    register(agent, "removed")
    survivor = servers.followers()[0]
    others = [each for each in servers if each is not survivor]
    until("the services", lambda: len(services(survivor, agent)) == 2)
    survivor.kill()
    advance_index(servers.leader(others))
    register(agent, "added")
    agent.put("/v1/agent/service/deregister/removed")
    agent.put("/v1/agent/check/fail/service:kept")
    wait_synced(agent)
    for each in others:
        each.kill()
    survivor.output("operator", "recover", f"-data-dir={survivor.data_dir}", "-yes")
    survivor.start()
    until("the services", lambda: set(services(survivor, agent)) == {"kept", "added"})
    wait_status(survivor, agent, "service:kept", "critical")
    wait_status(survivor, agent, "serfHealth", "passing")

    for each in others:
        each.wipe()
        each.start()
    until("three voters", lambda: all(voters(each) == 3 for each in servers))
    survivor.stop()
    until("another server", lambda: connected_server(agent) in [each.name for each in others])
