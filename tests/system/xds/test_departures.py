"""A departed address stays in the assignment as a vacancy: its locality with a placeholder."""

import pytest

from tests.support import zones
from tests.support.xds_client import with_xds
from tests.system.xds.streams import (
    READ_ORDERS,
    deregister,
    has_ports,
    pending,
    register,
    register_many,
    resume,
)

DEPARTURES_MAX = 256
HISTORY_CHANGES_MAX = 2048
C_CORE = "gRPC C-core linux"


@pytest.fixture(scope="module")
def node(module_server):
    return module_server(config=with_xds())


def localities(*ports):
    return {f"10.0.0.1:{port}" for port in ports}


def test_an_address_is_vacant_until_it_returns(node, connect):
    register_many(node, 2)
    connection = connect(node)  # its streams have the same thread
    stream = connection.stream(user_agent=C_CORE)
    assert stream.wait("orders").vacant == set()
    deregister(node, 1)
    assert stream.wait("orders", has_ports(2)).vacant == localities(1)
    deregister(node, 2)
    assert stream.wait("orders", lambda each: each.failure).vacant == localities(1, 2)
    register(node, 1)
    assert stream.wait("orders", has_ports(1)).vacant == localities(2)
    # A client that comes from another agent may hold the address too.
    assert connection.stream(user_agent="gRPC Node Pure JS").wait("orders").vacant == localities(2)
    assert connection.stream(user_agent="gRPC Go").wait("orders").vacant == set()


def test_an_address_does_not_get_the_placeholder_of_its_predecessor(node, connect):
    register(node, 1, "moving")
    register(node, 2, "moving")
    stream = connect(node).stream(user_agent=C_CORE)
    stream.wait("moving")
    deregister(node, 1, "moving")
    (first,) = stream.wait("moving", has_ports(2)).placeholders
    register(node, 1, "moving")
    deregister(node, 2, "moving")
    (second,) = stream.wait("moving", has_ports(1)).placeholders
    assert first != second


def test_an_unhealthy_instance_is_vacant_and_causes_no_response(node, connect):
    def register_critical(port):
        check = {"Name": f"c{port}", "Status": "critical", "ServiceID": f"sick-{port}"}
        instance = {"Service": "sick", "ID": f"sick-{port}", "Port": port}
        body = {"Node": "host", "Address": "10.0.0.1", "Service": instance, "Check": check}
        node.put("/v1/catalog/register", body)

    register(node, 1, "sick")
    register_critical(2)
    stream = connect(node).stream(user_agent=C_CORE)
    assert stream.wait("sick").vacant == localities(2)
    register_critical(3)
    assert connect(node).stream(user_agent=C_CORE).wait("sick").vacant == localities(2, 3)
    assert pending(stream) == []


def test_an_instance_without_a_share_of_the_split_is_vacant(node, connect):
    register(node, 1, "split", Tags=["v1"])
    register(node, 2, "split", Tags=["v2"])
    stream = connect(node).stream(user_agent=C_CORE)
    stream.wait("split", has_ports(1, 2))
    node.output("routes", "split", "-lookups", "split", "v1=100", "v2=0")
    assert stream.wait("split", has_ports(1)).vacant == localities(2)


def test_an_address_is_vacant_in_each_priority(node, connect):
    zones.register_all(node, "a1 b1 b2", "zoned")
    stream = connect(node).stream(zone="a", user_agent=C_CORE)
    assert stream.wait("zoned").vacant == set()
    zones.register(node, "b2", "zoned", Port=81)
    moved = stream.wait("zoned", lambda each: ("10.0.98.2", 81) in each.priorities[1])
    assert moved.vacant == {"10.0.98.2:80", "10.0.98.2:80/1"}


def test_the_limit_keeps_the_newest_departures(node, connect):
    register_many(node, DEPARTURES_MAX + 10, "many")
    register(node, 9000, "many", host="other")
    stream = connect(node).stream(user_agent=C_CORE)
    stream.wait("many")
    node.put("/v1/catalog/deregister", {"Node": "host"})
    assert len(stream.wait("many", has_ports(9000)).vacant) == DEPARTURES_MAX
    node.put("/v1/catalog/deregister", {"Node": "other"})
    vacant = stream.wait("many", lambda each: each.failure).vacant
    assert len(vacant) == DEPARTURES_MAX
    assert localities(9000) < vacant


def test_a_resumed_stream_gets_the_departures_that_preceded_its_source(node, connect):
    for port, tag in ((1, "v1"), (2, "v1"), (3, "v2"), (4, "v1")):
        register(node, port, "resumed", Tags=[tag])
    register(node, 5, "resumed", host="removed", Tags=["v1"])
    deregister(node, 1, "resumed")
    deregister(node, 3, "resumed")
    register(node, 4, "resumed", Tags=["v2"])
    node.put("/v1/catalog/deregister", {"Node": "removed"})
    connection = connect(node)
    assert connection.stream(user_agent=C_CORE).wait("resumed").vacant == set()
    stream = resume(connection, ["resumed", "v1.resumed"], user_agent=C_CORE)
    assert stream.wait("resumed").vacant == localities(1, 3, 5)
    assert stream.wait("v1.resumed").vacant == localities(1, 4, 5)


def test_the_history_reveals_no_address_of_a_hidden_node(server, connect):
    node = server(acl=True, config=with_xds())
    for port, host in ((1, "host"), (2, "host"), (3, "hidden")):
        register(node, port, host=host)
    deregister(node, 2)
    node.put("/v1/catalog/deregister", {"Node": "hidden", "ServiceID": "orders-3"})
    token = node.create_token(READ_ORDERS + 'node "host" { policy = "read" }')
    stream = resume(connect(node), ["orders"], user_agent=C_CORE, token=token)
    assert stream.wait("orders").vacant == localities(2)


def test_hidden_changes_count_for_the_limit_of_the_history(server, connect):
    node = server(acl=True, config=with_xds())
    register_many(node, 2)
    deregister(node, 2)
    register(node, 3, host="hidden")
    token = node.create_token(READ_ORDERS + 'node "host" { policy = "read" }')
    for port in range(1, HISTORY_CHANGES_MAX // 128 + 1):
        instances = [{"Service": "orders", "ID": str(n), "Port": port} for n in range(128)]
        writes = [{"Verb": "set", "Node": "hidden", "Service": each} for each in instances]
        node.put("/v1/txn", [{"Service": write} for write in writes])
    stream = resume(connect(node), ["orders"], user_agent=C_CORE, token=token)
    assert stream.wait("orders").vacant == set()
