"""The route of a target has the clusters of its split, and the timeout and retries of its calls."""

import pytest

from tests.support.harness import client_options
from tests.support.xds_client import with_xds
from tests.system.xds.streams import deregister, has_ports, register


@pytest.fixture(scope="module")
def node(module_server):
    return module_server(config=with_xds())


@pytest.fixture(scope="module")
def agent(node, module_server):
    return module_server(**client_options(node, config=with_xds()))


def register_canary(node, service):
    register(node, 1, service, Tags=["v1"])
    register(node, 2, service, Tags=["v2"])
    node.output("routes", "split", "-lookups", service, "v2=5", "v1=95")


def ports_by_priority(assignment):
    return [sorted(port for _, port in tier) for tier in assignment.priorities]


def test_the_first_route_has_a_cluster_for_each_share(node, agent, connect):
    register_canary(node, "first")
    for each in (node, agent):
        stream = connect(each).stream()
        weights = stream.wait_route("first").weights
        assert weights == pytest.approx({"first": 95e6, "first?split=1": 5e6}, abs=1)
        assert ports_by_priority(stream.wait("first")) == [[1], [2]]
        assert ports_by_priority(stream.wait("first?split=1")) == [[2], [1]]
        assert list(stream.wait_route("v2.first").weights) == ["v2.first"]


@pytest.mark.parametrize(("client", "retains"), [("gRPC Go", False), ("gRPC C-core", True)])
def test_a_cluster_that_loses_its_share_serves_the_largest_group(node, connect, client, retains):
    name = f"rollback-{int(retains)}"
    second = f"{name}?split=1"
    register_canary(node, name)
    stream = connect(node).stream(user_agent=client)
    stream.follow(name, has_ports(1, 2))
    node.output("routes", "split", "-lookups", name, "v1=100", "v2=0")
    route = stream.wait_route(name, lambda route: list(route.weights) == [name])
    assert route.unreachable == [second] * retains
    assert ports_by_priority(stream.wait(second, has_ports(1))) == [[1]]


@pytest.mark.parametrize(
    ("metas", "timeout_ms", "retries"),
    [
        ([{}], 0, ()),
        ([{"grpc-timeout": "1.5s", "grpc-retries": "4"}], 1500, (4, "unavailable")),
        ([{"grpc-timeout": "2s"}, {"grpc-timeout": "1m"}], 60000, ()),
        ([{"grpc-retries": "3"}, {"grpc-retries": "1"}], 0, (1, "unavailable")),
        ([{"grpc-timeout": "2s", "grpc-retries": "3"}, {}], 0, ()),
        ([{"grpc-timeout": "2", "grpc-retries": "5"}], 0, ()),
        ([{"grpc-retries": "1", "grpc-retry-on": "aborted"}], 0, ()),
        (
            [
                {"grpc-retries": "2", "grpc-retry-on": "internal, cancelled,unavailable"},
                {"grpc-retries": "2", "grpc-retry-on": "unavailable,internal"},
            ],
            0,
            (2, "unavailable,internal"),
        ),
    ],
)
def test_the_most_cautious_policy_applies(node, connect, metas, timeout_ms, retries):
    for port, meta in enumerate(metas, 1):
        register(node, port, "policy", Meta=meta)
    route = connect(node).stream().wait_route("policy")
    node.put("/v1/catalog/deregister", {"Node": "host", "ServiceID": "policy-2"})
    assert (route.timeout_ms, route.retries) == (timeout_ms, retries)


def test_a_policy_reaches_open_streams_once_all_instances_have_it(node, agent, connect):
    register(node, 1, "rollout")
    register(node, 2, "rollout", Meta={"grpc-timeout": "3s"})
    stream = connect(agent).stream()
    assert stream.wait_route("rollout").timeout_ms == 0
    deregister(node, 1, "rollout")
    stream.wait_route("rollout", lambda route: route.timeout_ms == 3000)


def test_an_instance_without_a_share_does_not_change_the_policy(node, connect):
    register(node, 1, "dark", Tags=["v1"], Meta={"grpc-timeout": "3s"})
    register(node, 2, "dark", Tags=["v2"])
    node.output("routes", "split", "-lookups", "dark", "v1=100", "v2=0")
    stream = connect(node).stream()
    assert stream.wait_route("dark").timeout_ms == 3000
    node.output("routes", "split", "-lookups", "dark", "v1=95", "v2=5")
    stream.wait_route("dark", lambda route: route.timeout_ms == 0)


@pytest.mark.parametrize("key", ["grpc-timeout", "grpc-retries", "grpc-retry-on"])
def test_an_invalid_value_causes_a_warning(node, key):
    body = {"Name": "advised", "Meta": {key: "often"}}
    response = node.request("PUT", "/v1/agent/service/register", body)
    assert response.status == 200
    assert f"Meta {key} " in str(response.headers)
