"""Both updaters report a split at once, although they limit the rate of other reports."""

import itertools
import time

import pytest

from tests.support.harness import until
from tests.system.routes.sample_services import register
from tests.system.routes.test_withheld_routes import gateway_factory
from tests.system.routes.watcher import publish

pytestmark = pytest.mark.ci


@pytest.fixture
def node(server):
    return server()


@pytest.fixture
def start(node, tmp_path):
    yield from gateway_factory(node, tmp_path)


@pytest.mark.parametrize("kind", ["file", "sync"])
def test_split_is_reported_before_the_next_update(node, start, kind):
    ports, reports = itertools.count(7100), set()

    def change_instance():
        """Wait until the gateway has the change, and return the index in its report."""
        port = next(ports)
        publish(node, "/churn", "churn", port)
        gateway.wait_text(str(port))
        (report,) = node.get("/v1/routes/gateways")
        reports.add(report["Seen"])
        return report["Index"]

    for port, tag in ((7001, "v1"), (7002, "v2")):
        register(node, "web", port, {"route-x": "/web"}, ID=tag, Tags=[tag])
    begin = time.monotonic()
    gateway = start(kind)
    for _ in range(7):
        change_instance()
    assert len(reports) <= 1 + 3 + (time.monotonic() - begin) / 10  # a slow machine has more

    for change in (("web", "v1=100", "v2=0"), ("-delete", "web")):
        node.output("routes", "split", *change)
        index = int(node.request("GET", "/v1/routes/render/nginx").headers["X-Consul-Index"])
        until("the split", lambda c=change: ("7002" in gateway.text()) == ("-delete" in c))
        assert change_instance() >= index
