"""Maintenance and deregistration through /v1/x/: dry runs, expiry and undo."""

from datetime import UTC, datetime, timedelta

import pytest

from tests.support.harness import until
from tests.system.console.helpers import (
    HISTORY,
    REGISTER,
    add_instance,
    status_of,
    without_indexes,
    without_keys,
)

pytestmark = pytest.mark.ci

MAINTENANCE, DEREGISTER = "/v1/x/maintenance", "/v1/x/deregister"


def from_now(seconds):
    return (datetime.now(UTC) + timedelta(seconds=seconds)).isoformat()


def healthy(server):
    return [entry["Service"]["ID"] for entry in server.get("/v1/health/service/web?passing")]


def test_maintenance_previews_its_impact_and_expires_after_a_restart(server):
    node = server()

    def maintenance(query="", **fields):
        return node.put(MAINTENANCE + query, {"Service": "web", **fields})

    for number in range(3):
        add_instance(node, f"web-{number}", node=f"n{number + 1}", Meta={"route-w": "/w/*"})
    node.put(REGISTER, {"Name": "web", "ID": "web-3", "Port": 80})
    timed = {"Enable": True, "Reason": "disk", "Until": from_now(4)}
    preview = maintenance("?dry-run", **timed)
    assert (preview["Changes"], preview["HealthyNow"], preview["HealthyAfter"]) == (4, 4, 0)
    assert (preview["Routes"], preview["Risky"]) == (1, True)
    assert len(healthy(node)) == 4
    maintenance(**timed)
    assert healthy(node) == []
    node.kill()
    node.start()
    until("maintenance to expire", lambda: len(healthy(node)) == 4, 30)

    maintenance(IDs=["web-1", "web-3"], Enable=True, Reason="")
    assert healthy(node) == ["web-0", "web-2"]
    preview = maintenance("?dry-run", IDs=["web-1"], Enable=False)
    assert (preview["Changes"], preview["HealthyAfter"], preview["Risky"]) == (1, 3, False)
    assert "web-3" in node.output("maint")  # the agent API sees the same maintenance check
    node.output("maint", "-disable", "-service=web-3")

    maintenance(IDs=["web-0"], Enable=True, Reason="new fan", Until=from_now(900))
    maintenance(Enable=False)
    assert len(healthy(node)) == 4
    maintenance(IDs=["web-0"], Enable=True, Undo=True)
    checks = [c for c in node.get("/v1/health/checks/web") if c["Type"] == "maintenance"]
    assert [(c["ServiceID"], c["Notes"], "Until" in c["Definition"]) for c in checks] == [
        ("web-0", "new fan", True)
    ]

    for body, status in (
        ({"Service": ""}, 400),
        ({"Service": "web", "Until": "soon"}, 400),
        ({"Service": "web", "Enable": True, "Until": from_now(-9)}, 400),
        ({"Service": "web", "IDs": ["none"]}, 404),
    ):
        assert status_of(node, "PUT", MAINTENANCE, body) == status, body


def test_undoing_a_deregistration_keeps_later_registrations(server):
    node = server(config=HISTORY)
    for number in range(3):
        fields = {"Tags": ["t", str(number)], "Meta": {"k": "v"}}
        add_instance(node, f"web-{number}", node=f"n{number + 1}", status="warning", **fields)
    before = node.get("/v1/health/service/web")
    preview = node.put(f"{DEREGISTER}?dry-run", {"Service": "web", "IDs": ["web-1"]})
    assert (preview["Changes"], preview["HealthyNow"], preview["HealthyAfter"]) == (1, 3, 2)
    removed = node.put(DEREGISTER, {"Service": "web"})["Removed"]
    assert sorted(removed) == ["web-0", "web-1", "web-2"]
    assert node.get("/v1/health/service/web") == []

    add_instance(node, "web-2", node="n3", Tags=["new"])
    restored = node.put(DEREGISTER, {"Service": "web", "IDs": removed, "Undo": True})["Restored"]
    assert sorted(restored) == ["web-0", "web-1"]
    after = node.get("/v1/health/service/web")
    results = ("Status", "Output")
    assert without_keys(without_indexes(after[:2]), results) == without_keys(
        without_indexes(before[:2]), results
    )
    assert [row["Checks"][0]["Status"] for row in after] == ["critical", "critical", "passing"]
    assert after[2]["Service"]["Tags"] == ["new"]


def test_follower_acts_on_all_instances_and_maintenance_expires_after_failover(cluster):
    servers = cluster(own_addresses=True)
    for number, each in enumerate(servers):
        each.put(REGISTER, {"Name": "web", "ID": f"web-{number}", "Port": 80})
    leader = servers.leader()
    first, second = (each for each in servers if each is not leader)
    body = {"Service": "web", "Enable": True, "Reason": "all", "Until": from_now(5)}
    first.put(MAINTENANCE, body)
    assert healthy(second) == []
    leader.kill()

    def two_are_healthy():
        response = first.request("GET", "/v1/health/service/web?passing")
        return response.status == 200 and len(response.json()) == 2

    until("maintenance to expire", two_are_healthy)
    assert len(second.put(DEREGISTER, {"Service": "web"})["Removed"]) == 3
    assert healthy(first) == []
