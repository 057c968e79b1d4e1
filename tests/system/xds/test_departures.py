"""Instances of equal weight share a locality. One that is no longer needed has a placeholder."""

import pytest

from tests.support import zones
from tests.support.xds_client import with_xds
from tests.system.xds.streams import deregister, has_ports, register, register_many

VACANCIES_MAX = 256
C_CORE = "gRPC C-core linux"


@pytest.fixture(scope="module")
def node(module_server):
    return module_server(config=with_xds())


def weighing(weight):
    return {"Weights": {"Passing": weight, "Warning": 1}}


def test_instances_of_equal_weight_share_a_locality(node, connect):
    register_many(node, 50, "equal")
    stream = connect(node).stream(user_agent=C_CORE)
    assert stream.wait("equal").localities == 1
    register(node, 51, "equal", **weighing(3))
    found = stream.wait("equal", has_ports(*range(1, 52)))
    assert found.localities == 2
    assert found.serving["10.0.0.1", 51] == pytest.approx(3 * found.serving["10.0.0.1", 1])


def test_a_locality_is_vacant_until_it_is_needed_again(node, connect):
    register(node, 1)
    register(node, 2, **weighing(2))
    connection = connect(node)  # its streams have the same thread
    stream = connection.stream(user_agent=C_CORE)
    assert stream.wait("orders").vacant == set()
    deregister(node, 2)
    assert stream.wait("orders", has_ports(1)).vacant == {"0/1"}
    assert connection.stream(user_agent="gRPC Node Pure JS").wait("orders").vacant == {"0/1"}
    assert connection.stream(user_agent="gRPC Go").wait("orders").vacant == set()
    deregister(node, 1)
    assert stream.wait("orders", lambda each: each.failure).vacant == {"0/1"}
    register(node, 1)
    register(node, 3, **weighing(5))
    assert stream.wait("orders", has_ports(1, 3)).vacant == set()


def test_each_priority_has_its_vacancies(node, connect):
    zones.register_all(node, "a1 b1", "zoned")
    zones.register(node, "b2", "zoned", **weighing(2))
    stream = connect(node).stream(zone="a", user_agent=C_CORE)
    assert stream.wait("zoned").localities == 3
    zones.register(node, "b2", "zoned")
    assert stream.wait("zoned", lambda each: each.localities == 2).vacant == {"0/1", "1/1"}


def test_the_vacancies_have_a_limit(node, connect):
    for port in range(1, VACANCIES_MAX + 10):
        register(node, port, "many", **weighing(port))
    register(node, 9000, "many", host="other")
    stream = connect(node).stream(user_agent=C_CORE)
    stream.wait("many")
    node.put("/v1/catalog/deregister", {"Node": "host"})
    assert len(stream.wait("many", has_ports(9000)).vacant) == VACANCIES_MAX
