"""Regression tests for writes that must wake a blocking query."""

import pytest

from tests.system.consistency.blocking_queries import Queries
from tests.system.consistency.workload import WAKE_S, Write

NODE_ID = "40e4a748-2192-161a-0510-9bf59fe950b5"


def register(node, **fields):
    return Write("PUT", "/v1/catalog/register", {"Node": node, "Address": "10.0.0.1", **fields})


def instance(name, port=1, node="s1", env="dev", service_id=None):
    service = {"ID": service_id or name, "Service": name, "Port": port}
    return register(node, NodeMeta={"env": env}, Service=service)


def key(name, value):
    return Write("PUT", f"/v1/kv/config/application/{name}", value)


# The initial writes, the path of the blocking query, and the write that must wake it.
CASES = {
    "service-added-to-a-matching-node": (
        [
            instance("exporter", service_id="e1"),
            instance("other", node="s2", env="prod", service_id="x2"),
        ],
        "/v1/catalog/services?node-meta=env:prod",
        instance("exporter", node="s2", env="prod", service_id="e2"),
    ),
    "node-meta-starts-to-match": (
        [instance("exporter", service_id="e1")],
        "/v1/health/state/any?node-meta=env:prod",
        register("s1", NodeMeta={"env": "prod"}),
    ),
    "port-change-wakes-the-service-list": (
        [instance("pay")],
        "/v1/catalog/services",
        instance("pay", port=2),
    ),
    "port-change-wakes-a-port-filter": (
        [instance("pay")],
        "/v1/catalog/services?filter=ServicePort==1",
        instance("pay", port=2),
    ),
    "sibling-key-wakes-an-empty-prefix": (
        [key("a", "1"), key("b", "1")],
        "/v1/kv/config/orders/?recurse",
        key("a", "2"),
    ),
    "registration-wakes-a-node-that-is-named-by-its-id": (
        [instance("pay")],
        f"/v1/catalog/node/{NODE_ID}",
        register("s2", ID=NODE_ID),
    ),
    "first-instance-wakes-an-absent-service": (
        [instance("pay")],
        "/v1/health/service/absent",
        instance("absent"),
    ),
}


@pytest.mark.parametrize("case", CASES)
def test_write_wakes_the_blocking_query(server, case):
    setup, path, trigger = CASES[case]
    node = server()
    for write in setup:
        assert write.send(node).status == 200
    with Queries(node, [path]) as queries:
        queries.block()
        assert trigger.send(node).status == 200
        assert not queries.still_blocked({path}, WAKE_S)


def test_query_for_an_absent_service_waits_while_other_services_change(server):
    node = server()
    paths = {"/v1/health/service/absent", "/v1/catalog/service/absent"}
    with Queries(node, paths) as queries:
        queries.block()
        queries.wait_until_blocked(node)
        removal = Write("PUT", "/v1/catalog/deregister", {"Node": "s1", "ServiceID": "other"})
        for write in (instance("other"), removal, instance("absent")):
            assert write.send(node).status == 200
        assert not queries.still_blocked(paths, WAKE_S)
        assert all(b'"absent"' in result.body for result in queries.results.values())
