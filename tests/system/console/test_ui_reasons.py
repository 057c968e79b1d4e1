"""The console shows why a service, an instance or a route is missing."""

import pytest

from tests.system.console.helpers import add_instance

pytestmark = [pytest.mark.release, pytest.mark.long]


def test_missing_instances_and_routes_have_a_reason(ui):
    node = ui.server
    for number in (1, 2):
        add_instance(node, f"web-{number}", Meta={"route-beta": "/beta/* subset=v2"})
    node.put("/v1/catalog/deregister", {"Node": "n1", "ServiceID": "web-2"})
    ui.load("#/explain/web?i=n1/web-2")
    ui.wait_text("web-2", '[aria-label="Deregistered instances"]')
    ui.wait_text("This instance was deregistered", ".detail")
    ui.wait_text("no instance of web has the tag v2")
    ui.navigate("#/routes?url=/beta/x", "has the tag v2 of its subset. Gateways return 503")

    node.put("/v1/catalog/deregister?note=program+failed", {"Node": "n1", "ServiceID": "web-1"})
    ui.wait_text("the last instance of web was deregistered")
    ui.navigate("#/", "1 unhealthy service")
    ui.wait_text("web-1, was deregistered after a crash", ".needs")
    ui.navigate("#/service/web", "web-1, was deregistered after a crash")
