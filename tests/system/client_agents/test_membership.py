"""Client agents join, fail and leave, and the servers list them."""

import json
import uuid

import pytest

from tests.support.harness import until
from tests.system.client_agents.members import (
    ALIVE,
    FAILED,
    LEFT,
    health,
    measured,
    node_id,
    node_record,
    statuses,
    wait_health,
    wait_statuses,
)

pytestmark = pytest.mark.parallel(2)


def gauge(server, name):
    text = server.request("GET", "/v1/agent/metrics?format=prometheus").text
    return float(next(line for line in text.splitlines() if line.startswith(name)).split()[-1])


def test_members_lists_an_agent_as_consul_does(server, client_agent):
    node = server()
    agent = client_agent(node, name="host", config={"advertise_reconnect_timeout": "90m"})
    member = next(each for each in agent.get("/v1/agent/members") if each["Name"] == "host")
    assert (member["Addr"], member["Port"], member["Status"]) == ("127.0.0.1", 8301, ALIVE)
    assert member["Tags"].pop("build")
    assert f"Rollcall v{member['Tags'].pop('rollcall')}" in agent.output("version")
    assert member["Tags"] == {
        "dc": "dc1",
        "id": node_id(agent),
        "rc_tm": "1h30m0s",
        "role": "node",
        "segment": "",
        "vsn": "2",
        "vsn_max": "3",
        "vsn_min": "2",
    }
    check = health(node, "host")
    assert (check["Name"], check["Output"]) == ("Serf Health Status", "Agent alive and reachable")
    assert check["Definition"] == health(node, node.name)["Definition"]
    matches = node.get("/v1/agent/members?filter=Tags.role==node")
    assert [each["Name"] for each in matches] == ["host"]
    row = next(line for line in node.output("members").splitlines() if line.startswith("host"))
    assert row.split()[2:4] == ["alive", "client"]


def test_a_killed_agent_fails_and_force_leave_removes_only_it(cluster, client_agent):
    servers = cluster()
    follower = servers.followers()[0]
    dead, live = (client_agent(servers, name=name) for name in ("dead", "live"))
    untouched = health(follower, "live")
    with measured("kill to critical"):
        dead.kill()
        wait_health(follower, "dead", "critical")
    assert health(follower, "dead")["Output"] == "Agent not live or unreachable"
    wait_statuses(servers, {"dead": FAILED, "live": ALIVE})
    until("the gauge", lambda: gauge(follower, "rollcall_members_failed_clients") == 1)
    assert gauge(follower, "consul_members_clients") == 1
    follower.put("/v1/agent/force-leave/live?prune")
    live.put("/v1/agent/force-leave/dead")
    wait_statuses(servers, {"dead": LEFT, "live": ALIVE})
    assert node_record(follower, "dead") is None
    follower.put("/v1/agent/force-leave/dead?prune")
    wait_statuses(servers, {"live": ALIVE})
    assert follower.request("PUT", "/v1/agent/force-leave/dead").status == 500
    assert health(follower, "live") == untouched


def test_an_agent_that_leaves_is_listed_as_left_until_it_returns(server, client_agent):
    node = server()
    agent = client_agent(node, name="host")
    with measured("leave"):
        agent.put("/v1/agent/leave")
    assert node_record(node, "host") is None
    assert statuses(node) == {"host": LEFT}
    assert agent.wait_exit() == 0
    agent.start()
    assert [each["Status"] for each in node.get("/v1/agent/members")] == [ALIVE, ALIVE]


def test_the_leader_repairs_the_node_of_a_connected_agent(server, client_agent):
    node = server()
    client_agent(node, name="host", config={"node_meta": {"rack": "7"}})
    original = node_record(node, "host")

    def repaired():
        record = node_record(node, "host") or {}
        same = all(record.get(key) == original[key] for key in ("ID", "Address", "Meta"))
        return same and health(node, "host").get("Status") == "passing"

    for path, body in (
        ("register", {"Address": "10.1.2.3"}),
        ("deregister", {"CheckID": "serfHealth"}),
        ("deregister", {}),
    ):
        node.put(f"/v1/catalog/{path}", {"Node": "host", **body})
        with measured(f"repair after {path} {body}"):
            until("the repair", repaired)


def test_a_restarted_agent_can_change_its_name_or_address(server, client_agent):
    node = server()
    agent = client_agent(node, name="host")
    identity = node_id(agent)
    agent.kill()
    agent.config["advertise_addr"] = "127.0.0.2"
    with measured("new address"):
        agent.start()
        until("the address", lambda: node_record(node, "host")["Address"] == "127.0.0.2")
    agent.kill()
    agent.name = agent.config["node_name"] = "renamed"
    with measured("new name"):
        agent.start()
    wait_statuses([node], {"renamed": ALIVE})
    assert node_record(node, "renamed")["ID"] == identity


def test_an_agent_cannot_claim_a_server_or_the_id_of_an_external_node(server, client_agent):
    node = server()
    external = str(uuid.uuid4())
    node.put("/v1/catalog/register", {"Node": "db", "ID": external, "Address": "10.0.0.9"})
    before = node.get("/v1/catalog/nodes")
    for config, message in (
        ({"node_name": node.name.upper()}, "belongs to a server"),
        ({"node_id": node_id(node)}, "belongs to a server"),
        ({"node_id": external}, "belongs to another node"),
    ):
        agent = client_agent(node, config=config, start=False)
        agent.start(wait=False)
        agent.wait_logged(message)
        agent.kill()
    assert node.get("/v1/catalog/nodes") == before


def test_acls_limit_the_node_record_and_the_list(server, client_agent):
    node = server(acl=True)
    node.put("/v1/catalog/register", {"Node": "db", "Address": "10.0.0.9"})
    meta = {"node_meta": {"rack": "7"}}
    client_agent(node, name="plain", acl=True, config=meta)
    assert not (node_record(node, "plain")["Meta"] or {}).get("rack")
    agent = client_agent(node, name="db", acl=True, config=meta, start=False)
    agent.start(wait=False)
    agent.wait_logged("node:write")
    assert node_record(node, "db")["Address"] == "10.0.0.9"
    agent.kill()
    token = node.create_token('node "db" { policy = "write" }')
    agent.config["acl"]["tokens"] = {"agent": token}
    agent.start()
    wait_health(node, "db", "passing")
    assert node_record(node, "db")["Meta"]["rack"] == "7"
    assert statuses(node, token=token) == {"db": ALIVE}
    nodes_only = node.create_token('node_prefix "" { policy = "read" }')
    assert statuses(node, token=nodes_only) == {"db": ALIVE, "plain": ALIVE}
    assert node.request("PUT", "/v1/agent/force-leave/db", token=token).status == 403
    assert "plain" not in json.dumps(node.get("/v1/agent/members", token=None))


def test_a_node_id_alone_does_not_permit_a_change_of_its_node(server, client_agent):
    node = server(acl=True)
    external = {"Node": "db", "ID": "8f2a6d0e-6f6b-4c55-9d0a-1f6f2f1a7c01", "Address": "10.0.0.9"}
    node.put("/v1/catalog/register", external)
    failed = client_agent(node, name="web", acl=True)
    failed_id = node_record(node, "web")["ID"]
    failed.kill()
    wait_health(node, "web", "critical")
    own_name = {"tokens": {"agent": node.create_token('node "mine" { policy = "write" }')}}
    for claim in (
        {"node_name": "db", "node_id": external["ID"]},
        {"node_name": "web", "node_id": failed_id, "advertise_addr": "10.0.0.66"},
        {"node_name": "mine", "node_id": failed_id, "acl": own_name},
    ):
        agent = client_agent(node, acl=True, config=claim, start=False)
        agent.start(wait=False)
        advice = "another node_id" if claim["node_name"] == "mine" else "-from-consul"
        agent.wait_logged("belongs to another node", advice)
    assert node_record(node, "db")["Address"] == "10.0.0.9"
    assert node_record(node, "web")["Address"] == failed.host
