"""Operator requests directly after a leadership transfer, and without a quorum."""

from tests.system.health.heartbeats import wait_settled

CONFIGURATION = "/v1/operator/raft/configuration"


def raft_leaders(node):
    return [peer["ID"] for peer in node.get(CONFIGURATION)["Servers"] if peer["Leader"]]


def autopilot_leaders(node):
    return [node.get("/v1/operator/autopilot/state")["Leader"]]


def test_requests_follow_a_transfer_without_a_pause(cluster):
    servers = cluster()
    wait_settled(servers)
    ids = {peer["Node"]: peer["ID"] for peer in servers[0].get(CONFIGURATION)["Servers"]}
    nodes = [servers.leader(), *servers.followers()]

    def change(node, method, path, target):
        response = node.request(method, f"/v1/operator/raft/{path}?id={ids[target.name]}")
        assert response.status == 200, response.text

    def transfer(through):
        """Afterwards the new leader is first in `nodes`, and the old leader is last."""
        change(nodes[through], "POST", "transfer-leader", nodes[1])
        nodes.append(nodes.pop(0))

    for position in (0, 1, 2) * 2:
        for read in (raft_leaders, autopilot_leaders):
            transfer(0)
            assert read(nodes[position]) == [ids[nodes[0].name]]
        transfer(0)
        transfer(position)

    leader, follower, old_leader = nodes
    change(follower, "DELETE", "peer", old_leader)
    names = {peer["Node"] for peer in follower.get(CONFIGURATION)["Servers"]}
    assert names == {leader.name, follower.name}


def test_only_consistent_reads_need_a_quorum(cluster):
    servers = cluster(config={"performance": {"rpc_hold_timeout": "1s", "raft_multiplier": 3}})
    wait_settled(servers)
    leader, (survivor, other) = servers.leader(), servers.followers()
    assert len(survivor.get(CONFIGURATION + "?consistent")["Servers"]) == 3
    other.kill()
    leader.kill()
    response = survivor.request("GET", CONFIGURATION + "?consistent")
    assert (response.status, response.text) == (500, "No cluster leader")
    for mode in ("", "?stale"):
        assert len(survivor.get(CONFIGURATION + mode)["Servers"]) == 3
