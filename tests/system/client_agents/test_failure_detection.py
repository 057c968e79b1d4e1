"""Real client agents and servers fail. `pytest -s` prints the measured times."""

import shutil
import signal
import time
import uuid

import pytest

from tests.support.harness import until
from tests.system.client_agents.members import (
    ALIVE,
    FAILED,
    LEFT,
    connected_server,
    health,
    measured,
    node_id,
    node_record,
    statuses,
    wait_health,
    wait_statuses,
)

pytestmark = [pytest.mark.long, pytest.mark.parallel(4)]

WEB = {"services": [{"name": "web", "port": 80}]}


def server_of(agent, servers):
    name = until(f"{agent.name} to connect", lambda: connected_server(agent))
    return next(each for each in servers if each.name == name)


def test_a_frozen_agent_fails_and_recovers(server, client_agent):
    node = server()
    agent = client_agent(node, name="host")
    session = agent.put("/v1/session/create")["ID"]
    with measured("freeze to critical"):
        agent.signal(signal.SIGSTOP)
        wait_health(node, "host", "critical")
    assert not node.get(f"/v1/session/info/{session}")
    with measured("thaw to passing"):
        agent.signal(signal.SIGCONT)
        wait_health(node, "host", "passing")


def test_sigterm_removes_the_node_unless_the_agent_restarts(server, client_agent):
    node = server()
    agent = client_agent(node, name="host", config=WEB)
    until("the service", lambda: node.get("/v1/health/service/web"))
    index = node.request("GET", "/v1/health/service/web").headers["X-Consul-Index"]
    with measured("restart"):
        agent.restart()
    watch = node.request("GET", f"/v1/health/service/web?index={index}&wait=4s")
    assert watch.headers["X-Consul-Index"] == index
    with measured("SIGTERM to removal"):
        agent.stop()
        watch = node.request("GET", f"/v1/health/service/web?index={index}&wait=50s")
    assert watch.json() == []
    assert statuses(node) == {"host": LEFT}


def test_a_clone_gets_a_new_id_or_is_refused(server, client_agent):
    node = server()
    original = client_agent(node, name="host", config=WEB)
    record, check = node_record(node, "host"), health(node, "host")
    clone = client_agent(node, name="clone", start=False)
    clone.data_dir.mkdir()
    shutil.copy(original.data_dir / "node-id", clone.data_dir)
    twin = {"node_name": "host", "node_id": record["ID"], "advertise_addr": "127.0.0.2"}
    twin = client_agent(node, config=twin, start=False)
    with measured("refusal of a clone"):
        clone.start(wait=False)
        twin.start(wait=False)
        twin.wait_logged("is in use by the running agent", "127.0.0.1")
    wait_health(node, "clone", "passing")
    assert node_record(node, "clone")["ID"] != record["ID"]
    assert (node_record(node, "host"), health(node, "host")) == (record, check)
    assert len(node.get("/v1/health/service/web")) == 1


def test_a_name_passes_to_another_agent_only_after_a_failure(server, client_agent):
    node = server()
    first = client_agent(node, name="host", config=WEB)
    record = node_record(node, "host")
    identity = str(uuid.uuid4())
    second = client_agent(node, config={"node_name": "host", "node_id": identity}, start=False)
    second.start(wait=False)
    second.wait_logged("node name", "is in use by the running agent", "127.0.0.1")
    assert node_record(node, "host") == record
    first.kill()
    until("the takeover", lambda: (node_record(node, "host") or {}).get("ID") == identity)
    assert node_record(node, "host")["CreateIndex"] > record["CreateIndex"]
    assert health(node, "host")["Status"] == "passing"
    assert not node.get("/v1/health/service/web")


@pytest.mark.parametrize("fault", ["kill", "stop", "freeze"])
@pytest.mark.parametrize("role", ["leader", "follower"])
def test_the_loss_of_a_server_affects_only_a_dead_agent(cluster, client_agent, role, fault):
    servers = cluster()
    live, dead = (client_agent(servers, name=name) for name in ("live", "dead"))
    lost = server_of(live, servers)
    leader = lost if role == "leader" else next(each for each in servers if each is not lost)
    if servers.leader() is not leader:
        servers.leader().call("POST", f"/v1/operator/raft/transfer-leader?id={node_id(leader)}")
    others = [each for each in servers if each is not lost]
    untouched = health(others[0], "live")
    with measured(f"{fault} of the {role} and a kill of an agent, to critical"):
        if fault == "freeze":
            lost.signal(signal.SIGSTOP)
        else:
            getattr(lost, fault)()
        dead.kill()
        observer = servers.leader(among=others)
        wait_health(observer, "dead", "critical")
    until("a new server", lambda: connected_server(live) not in (None, lost.name))
    time.sleep(5)  # the grace period of the lost server's agents ends
    assert health(observer, "live") == untouched
    with measured("kill to critical with a server down"):
        live.kill()
        wait_health(observer, "live", "critical")


def test_a_restart_of_all_servers_keeps_statuses_and_timeouts(cluster, client_agent):
    servers = cluster()
    client_agent(servers, name="live")
    dead = client_agent(servers, name="dead", config={"advertise_reconnect_timeout": "2s"})
    untouched = health(servers[0], "live")
    for each in (*servers, dead):
        each.kill()
    servers.start()
    with measured("restart of all servers to critical"):
        wait_statuses(servers[:1], {"live": ALIVE, "dead": FAILED})
    wait_statuses(servers, {"live": ALIVE})
    assert health(servers[0], "live") == untouched


def test_agents_that_left_are_listed_after_a_leader_change(cluster, client_agent):
    servers = cluster()
    client_agent(servers, name="live")
    agent = client_agent(servers, name="host")
    agent.put("/v1/agent/leave")
    assert agent.wait_exit() == 0
    wait_statuses(servers, {"host": LEFT, "live": ALIVE})
    leader = servers.leader()
    leader.kill()
    servers.leader()
    leader.start()
    wait_statuses(servers, {"host": LEFT, "live": ALIVE})


def test_a_restore_keeps_live_agents_and_removes_the_others(server, client_agent):
    node = server()
    old = client_agent(node, name="old", config={**WEB, "advertise_reconnect_timeout": "1s"})
    live = client_agent(node, name="live")
    until("the service", lambda: node.get("/v1/health/service/web"))
    snapshot = node.request("GET", "/v1/snapshot").body
    old.put("/v1/agent/leave")
    assert old.wait_exit() == 0
    live.put("/v1/agent/service/register", {"Name": "api"})
    client_agent(node, name="new", config=WEB)
    until("the service", lambda: node.get("/v1/health/service/web"))
    untouched = {name: health(node, name) for name in ("live", "new")}
    assert node.request("PUT", "/v1/snapshot", snapshot).status == 200
    assert statuses(node) == {"old": FAILED, "live": ALIVE, "new": ALIVE}
    passing = node.get("/v1/health/service/web?passing")
    assert [each["Node"]["Node"] for each in passing] == ["new"]
    wait_health(node, "old", None)
    assert {name: health(node, name) for name in untouched} == untouched
    assert len(node.get("/v1/health/service/api")) == 1
    assert "api" in live.get("/v1/agent/services")


def test_a_silent_host_fails_and_a_cut_off_server_causes_no_failure(network):
    servers = network.cluster()
    live, silent = (network.client_agent(servers, name=name) for name in ("live", "silent"))
    with measured("one-way partition to critical"):
        for each in servers:
            network.drop(silent, each)
        wait_health(servers[0], "silent", "critical")
    with measured("end of the partition to passing"):
        network.heal()
        wait_health(servers[0], "silent", "passing")
    untouched = health(servers[0], "live")
    lost = server_of(live, servers)
    others = [each for each in servers if each is not lost]
    for each in others:
        network.cut(lost, each)
    silent.kill()
    wait_health(servers.leader(among=others), "silent", "critical")
    until("a new server", lambda: connected_server(live) not in (None, lost.name))
    time.sleep(11)  # the grace period of the lost server's agents ends
    assert health(others[0], "live") == untouched


@pytest.mark.parametrize("direction", ["to the server", "to the agent"])
def test_a_link_that_fails_in_one_direction_causes_no_failure(network, direction):
    servers = network.cluster()
    agent = network.client_agent(servers, name="live")
    wait_health(servers[0], "live", "passing")
    untouched = health(servers[0], "live")
    lost = server_of(agent, servers)
    network.drop(*((agent, lost) if direction == "to the server" else (lost, agent)))
    until("a new server", lambda: connected_server(agent) not in (None, lost.name))
    time.sleep(3)  # the grace period of a silent agent ends
    assert health(servers[0], "live") == untouched


def test_a_server_without_a_leader_admits_an_agent_provisionally(cluster, client_agent):
    servers = cluster()
    client_agent(servers, name="host")
    survivor, *stopped = servers
    for each in stopped:
        each.kill()
    until("the loss of the leader", lambda: survivor.get("/v1/status/leader") == "")
    config = {"node_id": node_record(survivor, "host?stale")["ID"]}
    new = client_agent(survivor, name="new", config=WEB, start=False)
    clone = client_agent(survivor, name="clone", config=config, start=False)
    new.start(wait=False)
    clone.start(wait=False)
    until(
        "a forwarded request", lambda: new.request("GET", "/v1/catalog/nodes?stale").status == 200
    )
    clone.wait_logged("there is no cluster leader to decide that")
    stopped[0].start()
    until("the service", lambda: survivor.get("/v1/health/service/web?passing"))
    clone.wait_logged("is in use by the running agent")
    assert statuses(survivor) == {"host": ALIVE, "new": ALIVE}


def test_agents_register_again_after_a_restore_into_a_new_cluster(server, client_agent):
    node = server()
    agent = client_agent(node, name="host", config=WEB)
    until("the service", lambda: node.get("/v1/health/service/web"))
    snapshot = node.request("GET", "/v1/snapshot").body
    agent.put("/v1/agent/service/register", {"Name": "api"})
    agent.signal(signal.SIGSTOP)
    node.kill()
    node.wipe()
    node.start()
    assert node.request("PUT", "/v1/snapshot", snapshot).status == 200
    assert statuses(node) == {"host": FAILED}
    agent.signal(signal.SIGCONT)
    for service in ("web", "api"):
        until(service, lambda name=service: node.get(f"/v1/health/service/{name}?passing"))
