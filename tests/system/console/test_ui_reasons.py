"""The console shows why a service, an instance or a route is missing."""

import pytest

from tests.system.console.helpers import add_instance

pytestmark = [pytest.mark.release, pytest.mark.long]


def test_missing_instances_and_routes_have_a_reason(ui):
    node = ui.server
    routes = {"route-beta": "/beta/* subset=v2"}
    for number in (1, 2):
        add_instance(node, f"blog-{number}", Service="blog", Meta=routes)
    node.put("/v1/catalog/deregister", {"Node": "n1", "ServiceID": "blog-2"})
    ui.load("#/explain/blog?i=n1/blog-2")
    ui.wait_text("blog-2", '[aria-label="Deregistered instances"]')
    ui.wait_text("This instance was deregistered", ".detail")
    ui.wait_text("no instance of blog has the tag v2")
    ui.navigate("#/routes?url=/beta/x", "has the tag v2 of its subset. Gateways return 503")

    node.put("/v1/catalog/deregister?note=program+failed", {"Node": "n1", "ServiceID": "blog-1"})
    ui.wait_text("the last instance of blog was deregistered")
    ui.navigate("#/", "unhealthy service")
    ui.wait_text("blog-1, was deregistered after a crash", ".needs")
    ui.navigate("#/service/blog", "blog-1, was deregistered after a crash")
