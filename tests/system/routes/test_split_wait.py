"""routes split -wait with gateways that lack the routes of some services."""

import pytest

from tests.system.routes.sample_services import register as register_routes
from tests.system.routes.split_weights import SERVICE, SPLIT, register, set_split
from tests.system.routes.test_withheld_routes import CASES, gateway_factory
from tests.system.routes.watcher import publish, wait_state

pytestmark = pytest.mark.ci

REPORT = "/v1/routes/gateways/edge"


@pytest.fixture
def node(server):
    created = server(acl=True)
    register(created, 8001, "v1")
    register(created, 9001, "v2")
    return created


@pytest.fixture
def start(node, tmp_path):
    yield from gateway_factory(node, tmp_path)


def split(node, *args, **options):
    return node.output("routes", "split", *args, **options)


@pytest.mark.parametrize(("kind", "flags", "state"), CASES.values(), ids=CASES)
def test_another_withheld_service_does_not_delay_a_split(node, start, kind, flags, state):
    publish(node, "/reports/*", "reports")
    gateway = start(kind, *flags)
    publish(node, "/bad", "reports")
    wait_state(node, "edge", state)
    assert "All gateways" in split(node, "-wait=30s", SERVICE, "v1=0", "v2=100")
    assert "9001" in gateway.text() and "8001" not in gateway.text()
    assert wait_state(node, "edge", state)["Applied"]["Except"] == ["reports"]
    if state == "refused":  # a split would end the hold of its own service
        late = split(node, "-wait=2s", "-force", "reports", "v1=100", status=1)
        assert "edge (refused)" in late

    publish(node, "/reports/*", "reports")
    assert wait_state(node, "edge", "current")["Applied"] is None


def test_a_route_that_an_admin_api_rejects_does_not_delay_a_split(node, start):
    gateway = start("sync")
    rule = {"Service": "reports", "APISIX": {"Plugins": {"no-such-plugin": {}}}}
    node.put("/v1/routes/policy", {"Rules": [rule]})
    publish(node, "/reports/*", "reports")
    wait_state(node, "edge", "refused")
    assert "All gateways" in split(node, "-wait=30s", SERVICE, "v1=0", "v2=100")
    assert "9001" in gateway.text() and "8001" not in gateway.text()


@pytest.mark.parametrize("service", ["reports", "Reports.eu", "reports-" + "x" * 70])
def test_a_rejected_route_of_the_canary_fails_the_wait(node, start, service):
    for port, tag, routes in ((7001, "v1", "/reports"), (7002, "v2", "/reports; /new label.a=b")):
        register_routes(node, service, port, {"route-x": routes}, ID=tag, Tags=[tag])
    split(node, service, "v1=100", "v2=0")
    rule = {"Label": "a:b", "APISIX": {"Plugins": {"no-such-plugin": {}}}}
    node.put("/v1/routes/policy", {"Rules": [rule]})
    start("sync")
    split(node, service, "v1=50", "v2=50")
    wait_state(node, "edge", "refused")
    assert "edge (refused)" in split(node, "-wait=1s", service, status=1)
    assert "All gateways" in split(node, "-wait=30s", SERVICE, "v1=0", "v2=100")


def test_reported_progress_through_a_client_agent(node, client_agent):
    agent = client_agent(node, acl=True)
    set_split(node, v1=0, v2=100)
    index = node.get(SPLIT)["ModifyIndex"]

    def report(applied, runs=1):
        body = {"Format": "kong", "Index": runs, "Refused": {"Index": index, "Error": "no"}}
        headers = {"X-Rollcall-Applied": applied} if applied else {}
        return agent.request("PUT", REPORT, body, headers=headers, token=node.token).status

    for applied, runs, status in [
        (f"{index}", 1, 0),
        (f"{index},billing,web", 1, 0),
        (f"{index},billing,Orders", 1, 1),
        (f"{index},orders", index, 1),
        (f"{index - 1}", 1, 1),
        (None, index, 1),
    ]:
        assert report(applied, runs) == 200
        split(agent, "-wait=1ms", SERVICE, token=node.token, status=status)
    for invalid in ("web", "12 web", "9" * 30, "1" + ",service" * 300):
        assert report(invalid) == 400
