"""Open streams follow zones, warm-up, splits, node health and restores, also at a client agent."""

import pytest

from tests.support import zones
from tests.support.clock_shim import Clocks, pass_time
from tests.support.harness import client_options
from tests.support.xds_client import with_xds
from tests.system.client_agents import lookup_splits
from tests.system.xds.streams import assert_ends, deregister, has_ports, register


@pytest.fixture(scope="module")
def clocks(tmp_path_factory):
    return Clocks(tmp_path_factory.mktemp("clocks"))


@pytest.fixture(scope="module")
def node(module_server, clocks):
    return module_server(config=with_xds({"zone_subnets": {"127.0.1.0/24": "b"}}), env=clocks.env)


@pytest.fixture(scope="module")
def agents(node, module_server):
    return [node, module_server(**client_options(node, config=with_xds()))]


def tiers(assignment):
    """Return the IDs of zones.register() for each priority."""
    ids = [sorted(zones.id_of(host) for host, _ in tier) for tier in assignment.priorities]
    return [" ".join(tier) for tier in ids]


def has_percentages(*expected):
    def matches(assignment):
        weights = [weight for _, weight in sorted(assignment.serving.items())]
        return tuple(round(100 * weight / sum(weights)) for weight in weights) == expected

    return matches


def test_the_zone_of_the_bootstrap_file_or_of_the_address_comes_first(node, agents, connect):
    zones.register_all(node, "a1 a2 b1 b2", "zoned")
    in_a = []
    for agent in agents:
        local, in_subnet = connect(agent), connect(agent, source="127.0.1.1")
        in_a.append(in_subnet.stream(zone="a"))
        assert tiers(in_a[-1].wait("zoned")) == ["a1 a2", "b1 b2"]
        assert tiers(in_subnet.stream().wait("zoned")) == ["b1 b2", "a1 a2"]
        assert tiers(local.stream().wait("zoned")) == ["a1 a2 b1 b2"]
        assert tiers(local.stream(zone="z").wait("zoned")) == ["a1 a2 b1 b2"]
    zones.register_all(node, "a1 a2", "zoned", status="critical")
    for stream in in_a:
        stream.wait("zoned", lambda assignment: tiers(assignment) == ["b1 b2"])


@pytest.mark.ci
def test_new_subnets_end_only_the_streams_whose_zone_changes(server, client_agent, connect):
    node = server()
    agent = client_agent(node, config=with_xds())
    zones.register_all(node, "a1 b1", "moved")
    connection = connect(agent, source="127.0.2.1")
    moved, named = connection.stream(), connection.stream(zone="b")
    moved.wait("moved")
    named.wait("moved")
    agent.reload()
    node.config["zone_subnets"] = {"127.0.2.0/24": "a"}
    node.restart()
    assert_ends(moved, 14, "The zone of this address has changed")
    assert tiers(connection.stream().wait("moved")) == ["a1", "b1"]
    zones.register(node, "b2", "moved")
    named.wait("moved", lambda assignment: tiers(assignment) == ["b1 b2", "a1"])


def test_callers_in_more_than_64_zones_get_all_instances(node, connect):
    for number in range(70):
        zones.register(node, f"a{number}", "spread", meta={"zone": f"z{number}"} | zones.ZONE_AWARE)
    connection = connect(node)
    sizes = [len(connection.stream(zone=f"z{n}").wait("spread").serving) for n in range(70)]
    assert sizes == [1] * 64 + [70] * 6


def test_warmup_splits_and_node_health_reach_open_streams(node, agents, clocks, connect):
    streams = [connect(agent).stream() for agent in agents]

    def expect(name, *percentages):
        for stream in streams:
            stream.follow(name, has_percentages(*percentages))

    register(node, 1, "warm")
    register(node, 2, "warm", Meta={"warmup": "1h"})
    expect("warm", 83, 17)
    pass_time(node, {node: clocks}, 1000)
    expect("warm", 71, 29)
    pass_time(node, {node: clocks}, 3000)
    expect("warm", 50, 50)

    lookup_splits.register_all(node)
    expect("web", 33, 33, 33)
    lookup_splits.set_split(node, 95, 5)
    expect("web", 95, 5)
    lookup_splits.set_split(node, 100, 0)
    expect("web", 100)
    expect("v2.web", 100)
    lookup_splits.set_split(node, 95, 5, lookups=False)
    expect("web", 33, 33, 33)

    check = {"CheckID": "disk", "Name": "disk", "Status": "warning"}
    node.put("/v1/catalog/register", {"Node": "host-v2", "SkipNodeUpdate": True, "Check": check})
    expect("web", 50, 50)
    expect("v2.web")


def test_a_restore_reaches_open_streams_without_an_empty_assignment(server, client_agent, connect):
    leader = server(config=with_xds())
    register(leader, 1)
    agent = client_agent(leader, config=with_xds())
    snapshot = leader.request("GET", "/v1/snapshot").body  # a restore keeps later registrations
    register(leader, 2)
    deregister(leader, 1)
    streams = [connect(each).stream() for each in (leader, agent)]
    for stream in streams:
        stream.wait("orders", has_ports(2))
    assert leader.request("PUT", "/v1/snapshot?trust-health", snapshot).status == 200
    for stream in streams:
        stream.receive()
        assert stream.assignments["orders"].ports == [1, 2]
    register(leader, 3)
    for stream in streams:
        stream.wait("orders", has_ports(1, 2, 3))


def test_a_target_can_have_the_suffix_of_a_dns_name(node, connect):
    register(node, 1, "suffixed", Tags=["v1"])
    register(node, 2, "suffixed")
    stream = connect(node).stream()
    assert stream.wait("suffixed.service.consul:9001").ports == [1, 2]
    assert stream.wait("v1.suffixed.Service.CONSUL.").ports == [1]
    assert "'suffixed.service.consul'" in stream.wait("_.suffixed.service.consul").failure
