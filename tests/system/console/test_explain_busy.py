"""`explain` finds the deregistrations of a service however much other services change."""

import pytest

from tests.system.console.helpers import LARGE_HISTORY, add_instance

pytestmark = [pytest.mark.release, pytest.mark.long]


def test_deregistration_is_found_after_many_changes_to_other_services(server):
    node = server(config=LARGE_HISTORY)
    for service_id, service in (("web-1", "web"), ("web-2", "web"), ("old-1", "old")):
        add_instance(node, service_id, Service=service)
    for service_id in ("web-2", "old-1"):
        node.put("/v1/catalog/deregister", {"Node": "n1", "ServiceID": service_id})
    for port in range(1, 410):  # more changes than explain reads for one service
        services = [{"ID": f"other-{n}", "Service": "other", "Port": port} for n in range(128)]
        node.put(
            "/v1/txn", [{"Service": {"Verb": "set", "Node": "n1", "Service": s}} for s in services]
        )
    assert [gone["ID"] for gone in node.get("/v1/x/explain?service=web")["Gone"]] == ["web-2"]
    assert "Its last instance, old-1," in node.output("explain", "old", status=1)
