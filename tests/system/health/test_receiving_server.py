"""A client can use the server that received its registration as if the instance had moved."""

import json

import pytest

from tests.support.harness import until

pytestmark = pytest.mark.ci

ADDRESS = "127.0.8.1"


def probed(node):
    """Return a check that passes, also when a move starts a probe."""
    return {"TCP": f"{node.host}:{node.http_port}", "Interval": "100000h", "Status": "passing"}


def register(node, name, check, **options):
    body = {"Name": name, "Address": ADDRESS, "Check": check}
    node.put("/v1/agent/service/register", body, **options)


def owner_of(node, name):
    return node.get(f"/v1/catalog/service/{name}?consistent")[0]["Node"]


def test_only_the_latest_receiver_lists_the_instance(cluster):
    """A reconciler deregisters every listed instance that it has not registered itself."""
    servers = cluster()

    def listing_servers():
        lists = "/v1/agent/services", "/v1/agent/checks"
        return [[node for node in servers if node.get(path)] for path in lists]

    for node in *servers, servers[0]:
        register(node, "web", probed(servers[0]))
        until("one server's lists", lambda node=node: listing_servers() == [[node], [node]])
        assert owner_of(node, "web") == servers[0].name


def test_received_instances_with_equal_ids_repeat_no_key(cluster):
    *owners, receiver = cluster()
    for number, owner in enumerate(owners, 1):
        check = {**probed(owner), "CheckID": "port"}
        body = {"Name": "web", "Address": f"127.0.8.{number}", "Check": check}
        for node in owner, receiver:
            node.put("/v1/agent/service/register", body)
    instances = receiver.get("/v1/catalog/service/web?consistent")
    assert {instance["Node"] for instance in instances} == {owner.name for owner in owners}
    for path, key in ("services", "web"), ("checks", "port"):
        text = receiver.request("GET", f"/v1/agent/{path}").text
        assert [name for name, _ in json.loads(text, object_pairs_hook=list)] == [key]


def test_a_session_that_needs_the_receiving_server_moves_the_instance(cluster):
    owner, receiver, _ = cluster(acl=True)
    names = ["plain", "token", "node", "first", "second"]
    for name in names:
        register(owner, name, probed(owner))
        register(receiver, name, probed(owner))
    receiver.put("/v1/agent/check/register", {"Name": "disk", "TTL": "1h", "Status": "passing"})
    token = receiver.create_token(
        f'session "{receiver.name}" {{ policy = "write" }} service_prefix "" {{ policy = "read" }}'
    )

    def create(services, node_checks=None, **options):
        checks = [{"ID": f"service:{name}"} for name in services]
        body = {"ServiceChecks": checks, "NodeChecks": node_checks}
        receiver.put("/v1/session/create", body, **options)

    create(["plain"])
    create(["token"], token=token)
    create(["node"], ["disk"])
    create(["first", "second", "node"])
    owners = {name: owner_of(receiver, name) for name in names}
    assert owners == {**dict.fromkeys(names, receiver.name), "plain": owner.name}


def test_a_failing_script_returns_to_the_server_that_receives_it(cluster):
    first, second, _ = cluster(config={"enable_script_checks": True})
    script = {"Args": ["false"], "Interval": "100000h"}
    for name, status in ("failing", "critical"), ("passing", "passing"), ("changed", "passing"):
        register(first, name, {**script, "Status": status})
        register(second, name, {**script, "Args": ["true"]} if name == "changed" else script)
    assert owner_of(second, "failing") == second.name
    assert owner_of(second, "changed") == second.name
    assert owner_of(second, "passing") == first.name
