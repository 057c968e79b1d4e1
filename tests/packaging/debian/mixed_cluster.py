"""Checks that two builds or versions work in one cluster.

Each build leads and follows the other, sends it log entries and snapshots, and opens its data
directory.
"""

import functools

from tests.support.harness import until
from tests.support.releases import finalize

LARGE_VALUE = "x" * 400_000
HASH_INTERVAL = 1024  # log entries between two comparisons of the state hash
STAYING_HOST, LEAVING_HOST = "10.0.0.8", "10.0.0.7"

wait = functools.partial(until, timeout_s=40)


def get_or_empty(node, path):
    response = node.request("GET", path)
    return (response.json() or []) if response.status == 200 else []


def knows_leader(node):
    return get_or_empty(node, "/v1/status/leader")


def write(node, key, value):
    assert node.put(f"/v1/kv/{key}", value) is True, key


def make_leader(servers, node):
    old = servers.leader()
    if old is not node:
        command = ["operator", "raft", "transfer-leader", "-id"]
        command.append(node.get("/v1/agent/self")["Config"]["NodeID"])
        wait("the leadership transfer", lambda: b"Success" in old.cli(*command).stdout)
    wait(f"{node.name} to lead", lambda: servers.leader() is node)


def wait_same_keys(servers):
    def replicas():
        return {node.request("GET", "/v1/kv/?recurse&stale").body for node in servers}

    wait("the same keys on all servers", lambda: len(replicas()) == 1)


def local_routes(node):
    """Return the routes and the route errors that this server has derived."""
    routes, errors = (
        get_or_empty(node, "/v1/routes?stale"),
        get_or_empty(node, "/v1/routes/errors?stale"),
    )
    return (
        [(each["Service"], each["ID"], each["Path"], each["ModifyIndex"]) for each in routes],
        [(e["Service"], e["Where"], e["Error"]) for e in errors if "Gateway" not in e],
    )


def wait_same_routes(servers):
    def agree():
        first, *others = map(local_routes, servers)
        return len(first[0]) == 2 * len(servers) and all(other == first for other in others)

    wait("the same routes on all servers", agree)


def as_host(node, host, action, body=None, status=200):
    headers = {"X-Forwarded-For": host}
    response = node.request("PUT", f"/v1/agent/service/{action}", body, headers=headers)
    assert response.status == status, f"{action} on {node.name}: {response.status} {response.text}"


def addresses(node, name):
    return [entry["ServiceAddress"] for entry in node.get(f"/v1/catalog/service/{name}")]


def share_service_id(node, name):
    """Register an ID from two hosts, and deregister it from one."""
    for host in (STAYING_HOST, LEAVING_HOST):
        as_host(node, host, "register", {"Name": name, "Address": host, "Port": 80})
    assert len(addresses(node, name)) == 2, node.name
    as_host(node, LEAVING_HOST, f"deregister/{name}")


def check_repeated_deregistration(node, name):
    assert addresses(node, name) == [STAYING_HOST], node.name
    as_host(node, LEAVING_HOST, f"deregister/{name}", status=404)
    assert addresses(node, name) == [STAYING_HOST], node.name


def restart_as(servers, node, binary):
    node.stop()
    node.binary = str(binary)
    node.start(wait=False)
    wait(f"{node.name} to start", lambda: knows_leader(node))
    servers.leader()
    health = "/v1/operator/autopilot/health"
    wait("a healthy cluster", lambda: node.request("GET", health).status == 200)


def check_each_server_leads(servers):
    meta = {"route-tls": "/tls scheme=https tls_name=web.test verify=none", "route-x": "/x ws"}
    for number, leader in enumerate(servers):
        make_leader(servers, leader)
        for node in servers:
            write(node, f"led/{leader.name}/{node.name}", str(number))
        service = {"Name": f"web-{leader.name}", "Port": 1, "Meta": meta}
        leader.put("/v1/agent/service/register", service)
        wait_same_keys(servers)
    wait_same_routes(servers)


def check_shared_ids(servers):
    for leader in servers[:2]:
        make_leader(servers, leader)
        share_service_id(leader, f"shared-{leader.name}")
        for node in servers:
            check_repeated_deregistration(node, f"shared-{leader.name}")


def check_state_hashes(servers):
    """Write for a whole interval of the state hash. A server whose hash differs exits."""
    leader = servers[0]
    make_leader(servers, leader)
    for number in range(HASH_INTERVAL + 64):
        sender = LEAVING_HOST if number % 2 else STAYING_HOST  # the host itself, or a registrar
        name = f"churn-{number % 64}"
        as_host(leader, sender, "register", {"Name": name, "Address": LEAVING_HOST})
        as_host(leader, sender, f"deregister/{name}")
    write(leader, "hashed", "1")
    wait_same_keys(servers)
    assert all(node.running for node in servers), "a server has exited"
    assert not any(node.logged("state hash") for node in servers)


def check_snapshot_transfer(servers, leader, receiver):
    def receiver_votes():
        peers = leader.cli("operator", "raft", "list-peers").stdout.splitlines()[1:]
        return sum(line.split()[4] == b"true" for line in peers) == 3 and knows_leader(receiver)

    make_leader(servers, leader)
    receiver.kill()
    receiver.wipe()
    for number in range(60):  # more than the leader keeps in its log
        write(leader, f"big/{number % 4}", LARGE_VALUE + str(number))
    receiver.start(wait=False)
    wait(f"{receiver.name} to become a voter", receiver_votes)
    wait_same_keys(servers)


def check_mixed_cluster(cluster, this, other):
    """cluster is the fixture. this and other are the paths of the programs."""
    servers = cluster(own_addresses=True, binary=other)
    first, second, _ = servers
    restart_as(servers, first, this)
    check_each_server_leads(servers)
    check_shared_ids(servers)
    check_state_hashes(servers)
    check_snapshot_transfer(servers, second, first)
    check_snapshot_transfer(servers, first, second)

    # Each server switches to the other program.
    for node in servers:
        restart_as(servers, node, other if node is first else this)
        write(node, f"after/{node.name}", "1")
    wait_same_keys(servers)
    wait_same_routes(servers)

    # After the finalization, the routes remain, and deregistered IDs survive restarts.
    restart_as(servers, first, this)
    finalize(first)
    wait_same_routes(servers)
    share_service_id(first, "upgraded")
    for node in servers:
        restart_as(servers, node, this)
        check_repeated_deregistration(node, "upgraded")
