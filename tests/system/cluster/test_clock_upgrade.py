"""Timed maintenance and gateway reports in a cluster with the previous release."""

from datetime import UTC, datetime, timedelta

import pytest

from tests.packaging.debian.mixed_cluster import make_leader
from tests.support.harness import until
from tests.support.releases import finalize, switch
from tests.system.cluster.histories import compare_state_hashes

pytestmark = pytest.mark.ci

REPORT = {"Format": "nginx", "Index": 1, "Waiting": {"Index": 2}}


def maintain(node, name, **end):
    instance = {"Node": "external", "Address": "192.0.2.1", "Service": {"Service": name}}
    node.put("/v1/catalog/register", instance)
    node.put("/v1/x/maintenance", {"Service": name, "Enable": True, **end})


def periods(node):
    """Return, for each service in maintenance, whether it has a deadline on the log clock."""
    checks = node.get("/v1/health/state/critical?consistent")
    return {
        check["ServiceName"]: "Deadline" in check["Definition"]
        for check in checks
        if check["Type"] == "maintenance"
    }


def report_has_indexes(node):
    for _ in range(2):
        node.put("/v1/routes/gateways/edge", REPORT)
    assert [each["State"] for each in node.get("/v1/routes/gateways?consistent")] == ["waiting"]
    return "WaitingIndex" in node.get("/v1/kv/rollcall/gateways/edge?raw&consistent")


def test_deadlines_wait_for_the_finalization(cluster, binary, binary_0_3):
    servers = cluster(binary=binary_0_3, config={"external_probe": False})
    old, new, _ = servers

    def switch_to(program, *nodes):
        for node in nodes:
            switch(node, program)
            servers.leader()

    maintain(old, "old", Until=(datetime.now(UTC) + timedelta(hours=1)).isoformat())
    switch_to(binary, new)
    maintain(new, "mixed", Duration="1h")
    expected = {"old": False, "mixed": False}
    for leader in (old, new):
        make_leader(servers, leader)
        maintain(new, "brief", Duration="1ms")
        until("the end of a brief period", lambda: periods(old) == expected)
        assert not report_has_indexes(new)
    compare_state_hashes(servers)

    switch_to(binary, old, servers[2])
    maintain(new, "upgraded", Duration="1h")
    expected["upgraded"] = False
    switch_to(binary_0_3, old)
    assert periods(old) == expected and not report_has_indexes(old)
    compare_state_hashes(servers)

    switch_to(binary, old)
    finalize(new)
    until("the new reports", lambda: report_has_indexes(new))
    maintain(new, "finalized", Duration="1h")
    assert periods(old) == {**expected, "finalized": True}
    compare_state_hashes(servers)
