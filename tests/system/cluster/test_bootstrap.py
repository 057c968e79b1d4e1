"""Bootstrapping with join addresses that do not respond, duplicate names and lost data."""

import shutil
import socket

import pytest

from tests.support.harness import until
from tests.support.ports import free_ports
from tests.system.status.problems import wait_healthy, wait_problem

pytestmark = pytest.mark.ci

WAITING = "No cluster leader, writes are unavailable"  # logged after 10 s without a leader


def unused_address():
    return f"127.0.0.1:{free_ports(1)[0]}"


def test_server_waits_for_a_join_address_and_names_the_override(server):
    first = server(start=False, config={"retry_join": [unused_address()]})
    first.start(wait=False)
    first.wait_logged(WAITING, "every retry_join address", "-bootstrap")
    assert first.get("/v1/status/leader") == ""
    for command in ("ready", "status"):
        text = " ".join(first.output(command, status=1).split())
        assert "every retry_join address" in text and "-bootstrap" in text
    first.args = ["-bootstrap"]
    first.restart()
    first.put("/v1/kv/key", "value")


def test_server_that_lists_only_itself_bootstraps(server):
    first = server(start=False)
    first.config |= {"retry_join": [first.server_address], "bootstrap_strict": False}
    first.start()
    first.put("/v1/kv/key", "value")


@pytest.mark.long
def test_server_keeps_waiting_when_a_cluster_may_exist(server):
    later = server(start=False)
    early = server(start=False, config={"retry_join": [later.server_address]})
    other_datacenter = server(config={"datacenter": "other"})
    rejected = server(start=False, config={"retry_join": [other_datacenter.server_address]})
    with socket.create_server(("127.0.0.1", 0)) as hanging:
        address = f"127.0.0.1:{hanging.getsockname()[1]}"
        ignored = server(start=False, config={"retry_join": [address]})
        waiting = [early, rejected, ignored]
        for each in waiting:
            each.start(wait=False)
        for each in waiting:
            until("30 s without a leader", lambda each=each: each.log().count(WAITING) >= 3, 120)
            assert each.get("/v1/status/leader") == ""
    later.start()
    later.put("/v1/kv/key", "value")
    until("the data of the cluster", lambda: early.request("GET", "/v1/kv/key").status == 200)


def test_servers_without_bootstrap_expect_count_but_read_replicas_do_not(server):
    first, absent = server(start=False, config={"bootstrap_expect": 3}), server(start=False)
    join = {"bootstrap_expect": None, "retry_join": [first.server_address]}
    replica = server(start=False, config=join | {"bootstrap_expect": 3, "read_replica": True})
    second, third = server(start=False, config=join), server(start=False, config=join)
    first.config["retry_join"] = [absent.server_address]  # it might have a cluster's data
    for each in (first, replica, second, third):
        each.start(wait=False)
    first.wait_logged(WAITING, "3 servers to agree", "every retry_join address")
    del first.config["retry_join"]
    first.restart()
    third.wait_ready()
    third.put("/v1/kv/key", "value")

    def voters():
        members = first.get("/v1/operator/raft/configuration")["Servers"]
        return {member["Address"]: member["Voter"] for member in members}

    expected = {
        each.server_address: each is not replica for each in (first, replica, second, third)
    }
    until("three voters and the replica", lambda: voters() == expected)


def test_server_joins_the_cluster_at_one_of_its_addresses(server):
    first = server()
    first.put("/v1/kv/key", "value")
    second = server(config={"retry_join": [unused_address(), first.server_address]})
    assert second.request("GET", "/v1/kv/key?raw").text == "value"


@pytest.mark.long
def test_servers_with_the_same_name_do_not_bootstrap(cluster):
    servers = cluster(start=False)
    addresses = [each.server_address for each in servers]
    for each, name in zip(servers, ["localhost", "LocalHost", "node3"], strict=True):
        each.config.update(node_name=name, bootstrap_expect=3, retry_join=addresses)
        each.start(wait=False)
    for each in servers:
        each.wait_logged("unique node names; another server has the same name as")
        each.wait_listening()
        assert each.get("/v1/status/leader") == ""
    assert servers[0].wait_logged("Two servers have the same name")
    for each in servers[:2]:
        wait_problem(each, "duplicate_name", Severity="critical")
    assert "its own node_name" in servers[0].output("status", status=1)

    servers[1].stop()
    servers[1].config["node_name"] = "node2"
    servers[1].start()
    until("three nodes", lambda: len(servers[1].get("/v1/catalog/nodes")) == 3)
    wait_healthy(*servers)


def test_joining_server_with_a_used_name_accepts_no_registration(server):
    first = server()
    join = {"node_name": first.name, "bootstrap_expect": 0, "retry_join": [first.server_address]}
    second = server(start=False, config=join)
    second.start(wait=False)
    until("a leader", lambda: second.get("/v1/status/leader"))
    for path, body in [
        ("service/register", {"Name": "web"}),
        ("check/register", {"Name": "disk", "TTL": "1m"}),
        ("maintenance?enable=true", None),
    ]:
        response = second.request("PUT", f"/v1/agent/{path}", body)
        assert response.status == 503 and "same node name" in response.text
    assert second.wait_exit() == 1
    assert first.get("/v1/catalog/service/web") == []


@pytest.mark.long
def test_survivor_reports_peers_that_returned_without_data(cluster):
    servers = cluster()
    for each in servers:
        each.kill()
    for each in servers[1:]:
        shutil.rmtree(each.data_dir)
    for each in servers:
        each.start(wait=False)
        each.wait_listening()
    servers[0].wait_logged("returned without data")
    report = next(line for line in servers[0].log().splitlines() if "returned without" in line)
    assert "1 of 3 voters have their data" in report and "operator recover" in report
    assert "is reachable" not in report
    assert [each.get("/v1/status/leader") for each in servers] == ["", "", ""]
