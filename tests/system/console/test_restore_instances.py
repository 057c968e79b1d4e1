"""`services undo` restores all selected instances or none, and never their health status."""

import socket

import pytest

from tests.support.clock_shim import Clocks
from tests.support.harness import until
from tests.system.console.helpers import (
    LARGE_HISTORY,
    REGISTER,
    add_instance,
    set_node_check,
    status_of,
)

pytestmark = pytest.mark.ci

DEREGISTER = "/v1/x/deregister"


def undo(*ids, **fields):
    return {"Service": "web", **({"IDs": ids} if ids else {}), "Undo": True, **fields}


def instances(node):
    return sorted((row["Node"], row["ServiceID"]) for row in node.get("/v1/catalog/service/web"))


def statuses(node, name):
    return {check["CheckID"]: check["Status"] for check in node.get(f"/v1/health/node/{name}")}


def register_many(node, placements, **fields):
    """Register instances of web for pairs of a node name and an ID."""
    hosts = sorted({host for host, _ in placements})
    ops = [{"Node": {"Verb": "set", "Node": {"Node": h, "Address": "10.0.0.1"}}} for h in hosts]
    for host, instance in placements:
        service = {"Service": "web", "ID": instance, **fields}
        ops.append({"Service": {"Verb": "set", "Node": host, "Service": service}})
    batch = 10 if fields else 125
    for first in range(0, len(ops), batch):
        node.put("/v1/txn", ops[first : first + batch])


def test_an_id_is_restored_on_every_node(server):
    node = server()
    register_many(node, [("n0", "web-a"), *((f"n{number}", "web") for number in range(300))])
    before = instances(node)
    node.put(DEREGISTER, {"Service": "web", "IDs": ["web-a"]})
    node.put(DEREGISTER, {"Service": "web"})
    command = ("services", "undo", "web", "web-a", "web")
    assert node.output(*command).count("Restored instance: ") == 301
    assert instances(node) == before
    assert "already registered" in node.output(*command)
    assert node.get("/v1/x/events?service=web&limit=1")[0]["Undo"]


def test_instances_that_were_retired_earlier_are_restored_only_on_request(server, tmp_path):
    clocks = Clocks(tmp_path)
    node = server(env=clocks.env)
    register_many(node, [("retired", "web"), ("n1", "web"), ("n2", "web")])
    start = node.request("GET", "/v1/catalog/service/web").headers["X-Consul-Index"]
    for name, minute in (("retired", 0), ("n1", 30), ("n2", 35)):
        clocks.shift(wall_s=60 * minute)
        node.put("/v1/catalog/deregister", {"Node": name})

    node.put(DEREGISTER, undo("web"))
    assert instances(node) == [("n1", "web"), ("n2", "web")]
    node.put(DEREGISTER, undo("web", Since=start))
    assert instances(node) == [("n1", "web"), ("n2", "web"), ("retired", "web")]


def test_checks_that_were_deregistered_before_their_instance_are_restored(server):
    node = server()
    node.put(REGISTER, {"Name": "web", "ID": "checked"})
    for name in ("first", "second"):
        check = {"Name": name, "ServiceID": "checked", "TTL": "10m", "Status": "passing"}
        node.put("/v1/agent/check/register", check)
    node.put(REGISTER, {"Name": "web", "ID": "unchecked"})
    for enable in ("true", "false"):
        node.put(f"/v1/agent/service/maintenance/unchecked?enable={enable}")
    for name in ("first", "second"):
        node.put(f"/v1/agent/check/deregister/{name}")
    node.put(DEREGISTER, {"Service": "web"})

    node.put(DEREGISTER, undo("checked", "unchecked"))
    expected = {"serfHealth": "passing", "first": "critical", "second": "critical"}
    assert statuses(node, node.name) == expected


def test_undo_directly_after_the_removal_of_a_large_node_restores_everything(server):
    node = server(config=LARGE_HISTORY)
    ids = [f"web-{number}" for number in range(3000)]
    register_many(node, [("n1", instance) for instance in ids])
    add_instance(node, "web-999")
    node.put("/v1/catalog/deregister", {"Node": "n1"})
    assert sorted(node.put(DEREGISTER, undo(*ids))["Restored"]) == sorted(ids)
    assert (len(instances(node)), statuses(node, "n1")) == (3000, {"c-web-999": "critical"})


def test_actions_larger_than_one_command_succeed_or_name_their_limit(server):
    node = server(config=LARGE_HISTORY)
    meta = {f"k{number}": "v" * 500 for number in range(64)}
    register_many(node, [("n1", f"web-{number}") for number in range(200)], Meta=meta)
    removed = node.put(DEREGISTER, {"Service": "web"})["Removed"]
    assert len(node.put(DEREGISTER, undo(*removed))["Restored"]) == 200

    enable = {"Service": "web", "Enable": True}
    response = node.request("PUT", "/v1/x/maintenance", {**enable, "Reason": "r" * 400_000})
    assert (response.status, "64 MiB" in response.text, statuses(node, "n1")) == (400, True, {})
    node.put("/v1/x/maintenance", {**enable, "Reason": "r" * 40_000})
    assert len(statuses(node, "n1")) == 200


def test_restored_checks_are_critical_and_probed_at_once(server):
    node = server()
    with socket.create_server(("127.0.0.1", 0)) as listener:
        target = f"127.0.0.1:{listener.getsockname()[1]}"
        checks = [
            {"CheckID": "ttl", "TTL": "10m", "Status": "passing"},
            {"CheckID": "tcp", "TCP": target, "Interval": "24h", "Status": "passing"},
        ]
        node.put(REGISTER, {"Name": "web", "Port": 80, "Checks": checks})
        node.put("/v1/agent/service/maintenance/web?enable=true&reason=fan")
        node.put("/v1/agent/service/deregister/web")
        node.put(DEREGISTER, undo("web"))
        until("the first probe", lambda: statuses(node, node.name)["tcp"] == "passing")
    assert statuses(node, node.name)["ttl"] == "critical"
    assert "Reason: fan" in node.output("maint")


def test_node_checks_are_restored_as_critical_unless_the_node_has_other_instances(server):
    node = server()
    for name in ("n1", "n2"):
        add_instance(node, "web", node=name)
        set_node_check(node, name, "10.0.0.1", "disk", "passing")
        node.put("/v1/catalog/deregister", {"Node": name, "ServiceID": "web"})
        node.put("/v1/catalog/deregister", {"Node": name})
    add_instance(node, "other", node="n2")
    node.put(DEREGISTER, undo("web"))
    assert statuses(node, "n1") == {"c-web": "critical", "disk": "critical"}
    assert statuses(node, "n2") == {"c-web": "critical", "c-other": "passing"}


def reuse_id(node):
    add_instance(node, "web-2", node="n2", Service="db")


def rename_node(node):
    host = {"ID": "11111111-2222-3333-4444-555555555555", "Address": "10.0.0.2"}
    for name in ("n2", "renamed"):
        node.put("/v1/catalog/register", {**host, "Node": name})


@pytest.mark.parametrize(
    ("obstacle", "ids", "status"),
    [(None, ["typo"], 410), (reuse_id, [], 409), (rename_node, [], 409)],
)
def test_one_instance_that_cannot_be_restored_refuses_the_undo(server, obstacle, ids, status):
    node = server()
    for number in (2, 1):
        add_instance(node, f"web-{number}", node=f"n{number}")
        node.put(DEREGISTER, {"Service": "web"})
    if obstacle:
        obstacle(node)
    for query in ("?dry-run", ""):
        assert status_of(node, "PUT", DEREGISTER + query, undo("web-1", "web-2", *ids)) == status
    assert instances(node) == []


def test_dry_run_previews_the_undo_and_since_limits_it(server):
    node = server()
    register_many(node, [("n1", "web"), ("n2", "web"), ("n3", "web")])
    add_instance(node, "web", node="n3")
    node.put(DEREGISTER, {"Service": "web", "Node": "n1"})
    since = node.request("PUT", DEREGISTER, {"Service": "web"}).headers["X-Rollcall-Undo-Index"]
    preview = node.put(f"{DEREGISTER}?dry-run", undo("web"))
    assert (preview["Changes"], preview["HealthyNow"], preview["HealthyAfter"]) == (3, 0, 2)
    output = node.output("services", "undo", "-dry-run", "-node=n1", "web", "web")
    assert (output, instances(node)) == ("Would restore instance: web on node n1\n", [])
    node.output("services", "undo", f"-since={since}", "web")
    assert instances(node) == [("n2", "web"), ("n3", "web")]


def test_undo_resumes_only_maintenance_that_history_has(server):
    node = server()
    for instance in ("web-1", "web-2"):
        add_instance(node, instance)
    resume = undo(Enable=True)
    assert status_of(node, "PUT", "/v1/x/maintenance", resume) == 410
    node.put("/v1/x/maintenance", {"Service": "web", "IDs": ["web-1"], "Enable": True})
    node.put("/v1/x/maintenance", {"Service": "web", "Enable": False})
    assert node.put("/v1/x/maintenance?dry-run", resume)["HealthyAfter"] == 1
    node.put("/v1/x/maintenance", resume)

    # Undoing the start of maintenance keeps the maintenance that is older than the action.
    started = node.request("PUT", "/v1/x/maintenance", {"Service": "web", "Enable": True})
    since = started.headers["X-Rollcall-Undo-Index"]
    node.put("/v1/x/maintenance", undo(Enable=False, Since=since))
    assert [row["Service"]["ID"] for row in node.get("/v1/health/service/web?passing")] == ["web-2"]


def test_writes_reject_unknown_parameters_and_respect_false(server):
    node = server()
    add_instance(node, "web-1")
    body = {"Service": "web"}
    for query in ("dryrun", "dry_run=true", "dry-run=maybe"):
        assert status_of(node, "PUT", f"{DEREGISTER}?{query}", body) == 400
    assert "Removed" in node.put(f"{DEREGISTER}?dry-run=false&dc=dc1&pretty&note=n&token=", body)

    own = ("/v1/x/", "/v1/routes/service/", "/v1/routes/gateways/", "/v1/snapshot/")
    for path, operations in node.get("/v1/openapi.json")["paths"].items():
        if not path.startswith(own) or path == "/v1/x/permissions":  # its PUT writes nothing
            continue
        for method in {"put", "delete"} & set(operations):
            url = path.replace("{", "").replace("}", "")
            response = node.request(method.upper(), f"{url}?typo")
            assert response.text.startswith('Unknown query parameter "typo"'), (method, path)


def test_maint_lists_the_whole_cluster_and_undo_replaces_a_removed_server(cluster):
    first, second, third = servers = cluster()
    first.put(REGISTER, {"Name": "web", "ID": "web-1", "Port": 80})
    first.output("maint", "-enable", "-service=web-1", "-reason=fan")
    third.output("maint", "-enable", "-reason=disk")
    listed = second.output("maint")
    assert f"ID:     web-1\n  Reason: fan\n  Node:   {first.name}\n" in listed
    assert f"Name:   {third.name}\n  Reason: disk\n" in listed

    third.put(REGISTER, {"Name": "web", "ID": "web-2", "Address": "10.0.0.2", "Port": 80})
    third.put("/v1/agent/service/deregister/web-2")
    third.output("leave")
    third.wait_exit()
    servers.leader()
    until("the node's removal", lambda: second.get(f"/v1/catalog/node/{third.name}") is None)
    second.put(DEREGISTER, undo("web-2"))
    assert (second.name, "web-2") in instances(second)
