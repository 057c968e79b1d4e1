"""The API and the command of traffic splits, and what operators are told about them."""

import json
import re
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.harness import until
from tests.system.routes.split_weights import (
    KEY,
    SERVICE,
    SPLIT,
    document,
    register,
    render,
    set_split,
    weights,
)
from tests.system.routes.watcher import wait_state, watcher_factory
from tests.system.status.problems import wait_healthy, wait_problem


def with_canary(node):
    register(node, 8001, "stable")
    register(node, 9000, "canary")
    return node


def split(node, *args, **options):
    return " ".join(node.output("routes", "split", *args, **options).split())


def test_invalid_splits_are_refused_on_every_path(server):
    node = with_canary(server())
    nine = {f"t{i}": 12 if i else 4 for i in range(9)}
    twice = {"Splits": [{"Tag": "a", "Weight": 50}] * 2}
    for body, reason in [
        (document(stable=95, canary=6), "add up to 100, not to 101"),
        (document(stable=99.5, canary=0.5), "Weight of stable must be a whole number"),
        (document(stable=101, canary=-1), "Weight of stable must be a whole number"),
        (document(**nine), "at most 8 tags"),
        (document(**{"a;b": 100}), "a tag"),
        (twice, "listed twice"),
        ({"Splits": [{"Weight": 100}]}, "needs a string in Tag"),
        ({"Splits": []}, "not to 0"),
        ("stable=100", "expected JSON"),
    ]:
        for path in (f"{SPLIT}?force", f"/v1/kv/{KEY}"):
            response = node.request("PUT", path, body)
            assert (response.status, reason in response.text) == (400, True), response.text
    response = node.request(
        "PUT", "/v1/txn", [{"KV": {"Verb": "set", "Key": KEY, "Value": "e30="}}]
    )
    assert response.status == 409 and "Invalid split" in response.text
    assert node.request("GET", SPLIT).status == 404

    saved_by_an_editor = json.dumps(document(stable=100), indent=2).lower() + "\r\n"
    assert node.put(SPLIT, saved_by_an_editor.encode()) is True
    assert node.put(SPLIT, node.get(SPLIT)) is True
    assert node.get("/v1/routes/errors") == []

    assert node.put(f"/v1/routes/service/{SERVICE}/_split", "/pinned/*") is True
    assert "/pinned/" in render(node).text and len(weights(node)) == 2
    assert "holds a pinned route" in node.request("PUT", SPLIT, document(stable=100)).text


def test_envoy_without_its_clusters_does_not_confirm_a_split(server):
    node = with_canary(server(acl=True))
    set_split(node, stable=100, canary=0)
    rules = 'service_prefix "" { policy = "write" }'
    for name, more in (("denied", ""), ("allowed", 'node_prefix "" { policy = "read" }')):
        token, body = node.create_token(rules + more), {"node": {"id": name}}
        response = node.call("POST", "/v3/discovery:routes", body, token=token)
        body["version_info"] = response["version_info"]
        node.request("POST", "/v3/discovery:routes", body, token=token)
    assert [gateway["Name"] for gateway in node.get("/v1/routes/gateways")] == ["allowed"]


def test_command(server):
    node = with_canary(server())
    assert "has no split" in split(node, SERVICE, status=1)
    assert "5% of the tag canry" in split(node, SERVICE, "stable=95", "canry=5", status=1)
    assert "TAG=PERCENT" in split(node, SERVICE, "stable", status=1)
    assert "before the service" in split(node, SERVICE, "stable=100", "-force", status=1)
    shown = split(node, "-note=try v2", SERVICE, "stable=95%", "canary=5%")
    assert "orders stable 95% 95% 1 orders canary 5% 5% 1" in shown
    assert "no split of orders from before" in split(node, "-undo", SERVICE, status=1)

    index = json.loads(split(node, "-format=json", SERVICE))["ModifyIndex"]
    split(node, f"-cas={index}", SERVICE, "stable=0", "canary=100")
    assert "has changed" in split(node, f"-cas={index}", SERVICE, "stable=100", status=1)
    node.put("/v1/agent/service/deregister/8001")
    assert "95% of the tag stable" in split(node, "-undo", SERVICE, status=1)
    shown = split(node, "-undo", "-force", SERVICE)
    assert "stable 95% 0% 0 orders canary 5% 100% 1" in shown and "Warning for orders" in shown
    assert split(node) == shown

    split(node, "-delete", SERVICE)
    split(node, "-delete", SERVICE, status=1)
    history = split(node, "-history", SERVICE)
    assert history.count("stable=95 canary=5") == 2 and "try v2" in history
    assert "canary 5%" in split(node, "-undo", "-force", SERVICE)
    register(node, 9001, "stable", "canary")
    assert "1 passing instance has several tags" in split(node, SERVICE)


def test_a_repeated_rollback_stops_a_pipeline(server):
    node = with_canary(server())
    set_split(node, stable=50, canary=50)
    for note in ("first", "second", "third"):
        index = node.get(SPLIT)["ModifyIndex"]
        split(node, f"-note={note}", SERVICE, "stable=100", "canary=0")
        assert "has changed" in split(node, f"-cas={index}", SERVICE, "canary=100", status=1)
        assert note in split(node, "-history", SERVICE)
    assert "canary 50%" in split(node, "-undo", SERVICE)


def test_kv_undo_checks_the_instances_of_a_split(server):
    node = with_canary(server())
    set_split(node, stable=100, canary=0)
    earlier = f"-to={node.get(SPLIT)['ModifyIndex']}"
    set_split(node, stable=0, canary=100)
    node.put("/v1/kv/routes/_other", "1")
    assert f"change {KEY}" in node.output("kv", "undo", "-dry-run", KEY)
    node.put("/v1/agent/service/deregister/8001")
    assert "100% to the tag stable" in node.output("kv", "undo", KEY, status=1)
    node.output("kv", "undo", "-recurse", earlier, "routes/", status=1)
    output = node.output("kv", "undo", "-recurse", "-skip-blocked", earlier, "routes/")
    assert f"skip {KEY} (split_unmet)" in output and "delete routes/_other" in output
    assert weights(node) == {9000: 1}
    node.output("kv", "undo", "-force", KEY)
    assert node.get(SPLIT)["Splits"][0]["Weight"] == 100


def test_wait_fails_for_a_hidden_gateway_and_for_a_replaced_split(server):
    node = with_canary(server(acl=True))
    node.put("/v1/routes/gateways/edge", {"Format": "nginx", "Index": 1})
    set_split(node, stable=50, canary=50)
    token = node.create_token('service "orders" { policy = "read" }')
    assert "name of a gateway" in split(node, "-wait=30s", SERVICE, token=token, status=1)
    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(split, node, "-wait=30s", SERVICE, "canary=100", status=1)
        until("the change", lambda: weights(node) == {9000: 1})
        set_split(node, stable=100, canary=0)
        index = node.get(SPLIT)["ModifyIndex"]
        node.put("/v1/routes/gateways/edge", {"Format": "nginx", "Index": index})
        assert "changed the split to stable=100 canary=0" in waiting.result()


def test_permissions_through_a_client_agent(server, client_agent):
    node = with_canary(server(acl=True))
    agent = client_agent(node, acl=True)
    service = 'service "orders" { policy = "%s" }'
    key = 'key_prefix "routes/orders/" { policy = "write" }'
    writer = node.create_token(service % "write" + key)
    for rules in (service % "write", service % "read" + key):
        token = node.create_token(rules)
        assert "403" in split(agent, SERVICE, "stable=100", token=token, status=1)
    assert "nodes that the token can read" in split(agent, SERVICE, "stable=100", token=writer)
    assert node.request("DELETE", SPLIT, token=token).status == 403

    stranger = node.create_token('service "other" { policy = "read" }')
    assert node.request("GET", SPLIT, token=stranger).status == 403
    assert node.get("/v1/routes/splits", token=stranger) == []

    path = "/v1/routes/render/nginx?endpoints=discovery"
    for token in (writer, node.create_token(service % "read" + 'node "edge" { policy = "read" }')):
        response = node.request("GET", path, token=token)
        assert response.status == 403 and "node:read" in response.text
    gateway = node.create_token(service % "read" + 'node_prefix "" { policy = "read" }')
    text = agent.request("GET", path, token=gateway).text
    assert ":8001 " in text and ":9000 " not in text


def test_restore_and_its_undo_keep_the_current_splits(server, tmp_path):
    node = with_canary(server())
    for service in ("kept", "deleted", SERVICE):
        split(node, "-force", service, "stable=95", "canary=5")
    node.output("snapshot", "save", tmp_path / "backup")
    set_split(node, stable=100, canary=0)
    split(node, "-delete", "deleted")
    split(node, "-force", "added", "blue=100")
    report = node.output("snapshot", "restore", tmp_path / "backup")
    assert "Traffic splits changed (1):" in report and "Traffic splits kept (2):" in report
    assert "deleted: from no split to stable=95" in report
    assert "orders: keeps stable=100 canary=0 instead of stable=95 canary=5" in report
    assert "added: keeps blue=100 instead of no split" in report
    assert weights(node) == {8001: 1}

    split(node, "-force", "later", "blue=100")
    undo = re.search(r"-undo=[^\s']+", report.replace("'", ""))[0]
    assert "deleted: from stable=95 canary=5 to no" in node.output("snapshot", "restore", undo)
    services = {each["Service"] for each in node.get("/v1/routes/splits")}
    assert services == {"added", "kept", "later", SERVICE} and weights(node) == {8001: 1}


@pytest.mark.long
def test_status_reports_a_split_that_is_not_met(server):
    node = with_canary(server())
    set_split(node, stable=100, canary=0)
    node.put("/v1/agent/service/deregister/8001")
    cause = wait_problem(node, "split_outage", Subject=SERVICE)["Cause"]
    assert "`rollcall routes split orders stable=0 canary=100`" in cause
    assert "none of them receives" in node.output("explain", "-as=gateway", SERVICE)
    assert "0 of 1 instance" in node.output("explain", SERVICE)
    split(node, "-lookups=false", SERVICE)
    assert "applies only to gateways" in node.output("explain", SERVICE)
    set_split(node, stable=50, canary=50)
    assert "No instance passes in stable" in wait_problem(node, "split_unmet")["Cause"]
    set_split(node, stable=0, canary=100)
    wait_healthy(node)


@pytest.mark.long
def test_a_gateway_that_misses_a_split_is_named(server, tmp_path):
    node = with_canary(server())
    for start in watcher_factory(node, tmp_path):
        running, stopped = (start(n, target="nginx", service=None) for n in ("running", "stopped"))
        for name in ("running", "stopped"):
            wait_state(node, name, "current")
        assert "All gateways" in split(node, "-wait=30s", SERVICE, "stable=100", "canary=0")
        assert ":9000" not in running.text() + stopped.text()
        assert "All gateways" in split(node, "-wait=30s", "-delete", SERVICE)
        assert ":9000" in running.text()
        assert "All gateways" in split(node, "-wait=30s", SERVICE, "stable=50", "canary=50")
        stopped.process.kill()
        late = split(node, "-wait=14s", SERVICE, "stable=100", "canary=0", status=1)
        assert "stopped (" in late and "running (" not in late
        wait_state(node, "stopped", "outdated")
        assert "stopped (outdated)" in split(node, SERVICE)
