"""The removal of a server keeps the quorum unless it is forced, and names the server's backups."""

import pytest

from tests.support.harness import until

REMOVE = ("operator", "raft", "remove-peer")


def impact(node, server):
    return node.put(f"/v1/x/impact?server={server.name}", {})


@pytest.mark.ci
def test_removal_that_would_end_the_quorum_is_refused(cluster, tmp_path):
    servers = cluster(config={"snapshot_agent": {"local_storage": {"path": str(tmp_path)}}})
    leader, (failed, running) = servers.leader(), servers.followers()
    assert impact(leader, running)["Refusal"] == ""
    until("the schedule to be known", lambda: impact(leader, failed)["Backups"])
    failed.kill()
    for node in (leader, running):
        until("the failure to be noticed", lambda node=node: impact(node, running)["Refusal"])

    for target in (running, leader):
        refusal = f"Removing {target.name} would end the quorum"
        assert refusal in target.output("leave", status=1)
        assert refusal in running.output(*REMOVE, f"-address={target.server_address}", status=1)
        node_id = target.get("/v1/agent/self")["Config"]["NodeID"].upper()
        assert leader.request("DELETE", f"/v1/operator/raft/peer?id={node_id}").status == 409
    leader.put(f"/v1/agent/force-leave/{running.name}")
    assert leader.put("/v1/kv/key", "1") is True
    assert len(leader.get("/v1/status/peers")) == 3

    output = leader.output(*REMOVE, f"-address={failed.server_address}")
    assert f"The scheduled backups that {failed.name} saved" in output
    assert "would end the quorum" not in running.output("leave")
    assert running.wait_exit() == 0
    assert leader.put("/v1/kv/key", "2") is True


@pytest.mark.long
def test_forced_removal_ends_the_quorum(cluster):
    servers = cluster()
    leader, (failed, running) = servers.leader(), servers.followers()
    failed.kill()
    until("the failure to be noticed", lambda: impact(leader, running)["Refusal"])
    output = leader.cli(*REMOVE, "-force", f"-address={running.server_address}").stderr
    assert b"would end the quorum" in output and b"409" not in output
    assert running.server_address not in leader.get("/v1/status/peers")


def test_leave_names_the_snapshot_agents_of_its_host(server):
    node = server()
    for name, host in (("here", f"{node.name}.example.com"), ("other", f"{node.name}0")):
        report = {"Host": host, "Path": f"/{name}", "Interval": "1h", "File": "1.snap"}
        node.put(f"/v1/x/snapshot-agents/{name}", report)
    output = node.output("leave")
    assert "keeps its backups in /here, most recently 1.snap" in output and "/other" not in output
    assert node.wait_exit() == 0
