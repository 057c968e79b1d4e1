"""The gateways that poll keep their routes when an empty cluster replaces theirs."""

import pytest

from tests.interop.gateways.variants import VARIANTS, expect, get
from tests.support.harness import until
from tests.system.routes.watcher import publish

pytestmark = [pytest.mark.extra, pytest.mark.release]

# The log's text for a refused poll, and a number of polls that includes each kind of request.
REFUSALS = {"envoy": ("REST update for", 12), "traefik": ("503", 2)}
POLLING = [variant for variant in VARIANTS if variant.driver.name in REFUSALS]


@pytest.mark.parametrize("variant", POLLING, ids=str)
def test_gateway_outlasts_an_empty_cluster(gateway, server, backend, tmp_path):
    node = server()
    gateway.ca_file = "/etc/ssl/certs/ca-certificates.crt"
    gateway.start(node, tmp_path / "gateway")
    expect(gateway, get("/a"), 404)
    publish(node, "/a", "web", backend("web").port)
    expect(gateway, get("/a"), "web /a")

    node.kill()
    node.wipe()
    node.start()
    log = tmp_path / "gateway" / f"{gateway.name}.log"
    log.write_text("")
    message, count = REFUSALS[gateway.name]
    until("refused polls", lambda: log.read_text().count(message) >= count)
    expect(gateway, get("/a"), "web /a")

    node.put("/v1/routes/service/other/b", {"Path": "/b"})
    node.delete("/v1/routes/service/other/b")
    expect(gateway, get("/a"), 404)
