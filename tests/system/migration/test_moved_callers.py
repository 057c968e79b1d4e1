"""Callers on a moved host can use what Consul has confirmed, and cannot starve the mirror."""

import json
import uuid
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.harness import until
from tests.system.migration.consul_snapshots import CONSUL_TOKEN
from tests.system.migration.following import (
    CURRENT,
    RECENT,
    STAND_IN,
    agent_acls,
    follow,
    have_responses,
    take_over,
    watch_path,
    watches,
)

pytestmark = pytest.mark.consuls(*RECENT)

WEB = {"ServiceIdentities": [{"ServiceName": "web"}]}
REGISTER = "/v1/agent/service/register"
CONNECTIONS = 60


@pytest.fixture
def consul(start_consul):
    started = start_consul(host=False)
    started.limit_connections(CONNECTIONS)
    return started


@pytest.fixture
def node(server, consul):
    started = server(acl=True, config={"serving_threads": 3})
    follow([started], consul)
    return started


@pytest.fixture
def agent(node, consul, client_agent):
    started = client_agent(node, **agent_acls(consul))
    started.token = CONSUL_TOKEN
    return started


def test_objects_from_consul_work_at_once(node, consul, agent):
    for number, caller in enumerate([agent, node]):
        token = consul.put("/v1/acl/token", WEB)
        caller.put(REGISTER, {"Name": "web"}, token=token["SecretID"])
        denied = caller.request("PUT", REGISTER, {"Name": "db"}, token=token["SecretID"])
        assert denied.status == 403 and "Permission denied" in denied.text
        rules = {"ServiceIdentities": [{"ServiceName": "db"}]}
        consul.put(f"/v1/acl/token/{token['AccessorID']}", rules)
        caller.put(REGISTER, {"Name": "db"}, token=token["SecretID"])
        assert caller.get(
            "/v1/health/service/db", token=consul.put("/v1/acl/token", WEB)["SecretID"]
        )
        consul.call("POST", "/v1/query", {"Name": f"q{number}", "Service": {"Service": "db"}})
        assert caller.get(f"/v1/query/q{number}/execute")["Nodes"]


def test_changes_through_rollcall_apply_when_they_are_confirmed(agent):
    token = agent.put("/v1/acl/token", WEB)
    assert agent.get("/v1/catalog/nodes", token=token["SecretID"])
    agent.delete(f"/v1/acl/token/{token['AccessorID']}")
    assert agent.request("GET", "/v1/catalog/nodes", token=token["SecretID"]).status == 403
    agent.put(REGISTER, {"Name": "web"})
    agent.call("POST", "/v1/query", {"Name": "new", "Service": {"Service": "web"}})
    assert agent.get("/v1/query/new/execute")["Nodes"]
    assert agent.request("GET", "/v1/query/missing/execute").status == 404


@pytest.mark.consuls(STAND_IN)
def test_unknown_tokens_cause_no_request_to_consul(node, consul, agent):
    def status(caller):
        return caller.request("PUT", REGISTER, {"Name": "web"}, token=str(uuid.uuid4())).status

    with ThreadPoolExecutor(40) as pool:
        assert set(pool.map(status, [node, agent] * 20)) == {403}
    assert {secret for _, _, secret in consul.requests} <= {CONSUL_TOKEN, None}


def test_more_watches_than_connections(node, consul, agent):
    keys = [f"config/{number}" for number in range(CONNECTIONS)]
    for key in keys:
        consul.put(f"/v1/kv/{key}", "old")
    token = agent.put("/v1/acl/token", WEB)
    paths = [watch_path(consul, key) for key in keys]
    with watches(agent, paths) as first, watches(node, paths) as second:
        assert agent.get(f"{paths[0]}&wait=1s")[0]["Value"] == "b2xk"
        assert node.request("GET", paths[0], token=token["SecretID"]).status == 403
        with ThreadPoolExecutor(CONNECTIONS) as pool:
            assert all(pool.map(lambda n: agent.put(f"/v1/kv/other/{n}", "1"), range(CONNECTIONS)))
        consul.delete(f"/v1/acl/token/{token['AccessorID']}")
        until(
            "the revocation",
            lambda: node.request("GET", "/v1/catalog/nodes", token=token["SecretID"]).status == 403,
        )
        assert have_responses(first + second) == 0
        for key in keys[::2]:
            consul.put(f"/v1/kv/{key}", "new")
        for connection in first[::2] + second[::2]:
            assert json.load(connection.getresponse())[0]["Value"] == "bmV3"
        assert have_responses(first[1::2] + second[1::2]) == 0


@pytest.mark.ci
def test_watches_of_a_missing_key_ignore_other_keys(node, consul):
    def missing_key_path(key):
        return f"/v1/kv/{key}?index={consul.request('GET', '/v1/kv/new').headers['X-Consul-Index']}"

    def wait_for_polls():
        assert node.request("GET", f"{missing_key_path('never')}&wait=1500ms").status == 404

    consul.put("/v1/kv/old", "1")
    paths = [missing_key_path("new"), watch_path(consul, "old")] * CONNECTIONS
    with watches(node, paths) as connections:
        wait_for_polls()
        consul.put("/v1/kv/other", "1")
        wait_for_polls()
        assert have_responses(connections) == 0
        consul.put("/v1/kv/new", "1")
        consul.delete("/v1/kv/old")
        assert [each.getresponse().status for each in connections] == [200, 404] * CONNECTIONS


@pytest.mark.consuls(CURRENT)
def test_a_polled_watch_of_events_uses_its_own_token(node, consul):
    path = "/v1/event/list?index=1"
    node.token = consul.put("/v1/acl/token", WEB)["SecretID"]
    with watches(node, [path] * 2 * CONNECTIONS) as without_permission:
        node.get(f"{path}&wait=1s")
        node.token = CONSUL_TOKEN
        with watches(node, [path] * 3) as connections:
            node.get(f"{path}&wait=1s")
            consul.put("/v1/event/fire/deploy")
            for connection in connections:
                assert json.load(connection.getresponse())[0]["Name"] == "deploy"
        node.get("/v1/kv/orders/limit?index=1000000&wait=1s")
        assert have_responses(without_permission) == 0


@pytest.mark.consuls(STAND_IN)
def test_a_watch_outlasts_an_election_in_consul(node, consul):
    path, errors = watch_path(consul, "orders/limit"), [(500, "No cluster leader")]
    consul.before_request = lambda _, target: target in path and errors and errors.pop()
    with watches(node, [path]) as [connection]:
        until("the error", lambda: not errors)
        node.get(f"{path}&wait=100ms")
        consul.put("/v1/kv/orders/limit", "new")
        assert json.load(connection.getresponse())[0]["Value"] == "bmV3"


def test_abandoned_watches_leave_connections_for_the_mirror(node, consul):
    path = watch_path(consul, "orders/limit")
    for _ in range(5):
        with watches(node, [path] * CONNECTIONS):
            node.get(f"{path}&wait=100ms")
    token = consul.put("/v1/acl/token", WEB)["SecretID"]
    assert node.get("/v1/catalog/nodes", token=token)
    assert node.request("GET", f"{path}&wait=soon").status == 400


@pytest.mark.ci
def test_polled_watches_end_with_a_take_over_or_a_stop(node, consul):
    paths = [watch_path(consul, "orders/limit")] * CONNECTIONS
    with watches(node, paths) as connections:
        node.get(f"{paths[0]}&wait=100ms")
        node.restart()
        assert {connection.getresponse().status for connection in connections} == {500}
    with watches(node, paths) as connections:
        take_over(node, consul)
        assert {connection.getresponse().status for connection in connections} == {200}
