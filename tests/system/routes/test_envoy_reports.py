"""The report of a polling Envoy follows from the routes and the clusters that it has confirmed."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.harness import until
from tests.system.console.helpers import NO_HISTORY
from tests.system.routes.envoy_model import Envoy
from tests.system.routes.test_envoy_order import BLUE, GREEN, OTHER, give_all_to, start
from tests.system.status.problems import wait_problem


def report(node):
    [only] = node.get("/v1/routes/gateways")
    return only


def split_index(node):
    return node.get("/v1/routes/split/web")["ModifyIndex"]


def test_split_is_confirmed_by_the_poll_after_the_one_that_applies_it(server):
    node = server()
    for port, color in ((BLUE, "blue"), (GREEN, "green")):
        body = {"Name": "web", "ID": color, "Tags": [color], "Address": "127.0.0.1", "Port": port}
        node.put("/v1/agent/service/register", {**body, "Meta": {"route-a": "/*"}})
    envoy = Envoy(node)
    for port, color in ((BLUE, "blue"), (GREEN, "green")):
        give_all_to(node, color, ("blue", "green"))
        for kind in ("routes", "routes", "clusters") if port == BLUE else ("clusters",):
            envoy.poll(kind)
            assert report(node)["Index"] < split_index(node)
        assert envoy.send("/")[0] == [port]
        envoy.poll("clusters")
        assert report(node)["Index"] >= split_index(node)


def test_split_with_other_restrictions_is_confirmed_only_with_its_routes(server):
    node, versions = server(), ("open", "admin")
    start(node, "open", BLUE)
    start(node, "admin", GREEN)
    give_all_to(node, "open", versions)
    envoy = Envoy(node)
    give_all_to(node, "admin", versions)
    for kind in ("clusters", "clusters", "routes"):
        envoy.poll(kind)
        assert report(node)["Index"] < split_index(node)
    envoy.poll("routes")
    assert report(node)["Index"] >= split_index(node)


def test_concurrent_confirmations_are_both_stored(server):
    node = server()
    start(node, "open", BLUE)
    envoy = Envoy(node)
    with ThreadPoolExecutor(2) as pool:
        for number in range(20):
            node.put("/v1/routes/service/web/other", {"Path": f"/{number}"})
            envoy.poll("clusters")
            envoy.poll("routes")
            list(pool.map(envoy.poll, ("clusters", "routes")))
            assert report(node)["Index"] >= node.get("/v1/routes/service/web/other")["ModifyIndex"]


def test_changes_of_instances_do_not_cause_a_report_each(server):
    node = server()
    start(node, "open", BLUE)
    envoy = Envoy(node)
    indexes = set()
    for action in ("fail", "pass") * 10:
        node.put(f"/v1/agent/check/{action}/{BLUE}")
        envoy.settle()
        indexes.add(report(node)["Index"])
    assert len(indexes) < 10


@pytest.mark.parametrize("kind", ["routes", "clusters"])
def test_envoy_that_rejects_a_resource_is_outdated(server, kind):
    node = server(config=NO_HISTORY)  # every change is then due at once
    start(node, "open", BLUE)
    envoy = Envoy(node)
    assert report(node)["State"] == "current"
    envoy.rejects.add(kind)
    node.put("/v1/routes/service/web/other", {"Path": "/other"})
    envoy.settle()
    assert report(node)["State"] == "outdated"
    envoy.rejects.clear()
    envoy.settle()
    assert report(node)["State"] == "current"


def test_restarted_envoy_without_routes_is_not_current(server):
    node = server(config=NO_HISTORY)
    start(node, "open", BLUE)
    envoy = Envoy(node)
    envoy.versions.clear()
    for _ in range(3):  # its listener was rejected, so it polls no routes
        envoy.poll("clusters")
    assert (report(node)["State"], report(node)["Index"]) == ("outdated", 0)
    envoy.settle()
    assert report(node)["State"] == "current"


@pytest.mark.long
def test_envoy_that_misses_changes_raises_a_condition_and_keeps_its_instances(server):
    def states():
        for each in envoys.values():
            if each is not envoys["stopped"]:
                each.settle()
        return {each["Name"]: each["State"] for each in node.get("/v1/routes/gateways")}

    node = server()
    start(node, "open", BLUE)
    envoys = {name: Envoy(node, name) for name in ("working", "stopped", "clusters", "routes")}
    for kind in ("clusters", "routes"):
        envoys[kind].rejects.add(kind)
    start(node, "open", OTHER)
    expected = {"working": "current", "routes": "current", "stopped": "outdated"}
    until("the missed instance", lambda: states() == {**expected, "clusters": "outdated"})
    for name in ("stopped", "clusters"):
        wait_problem(node, "gateway_outdated", Subject=name)
    start(node, "admin", GREEN)
    until(
        "the end of the retention",
        lambda: states() and "-recent" not in envoys["routes"].versions["clusters"],
        90,
    )
    assert states()["routes"] == "outdated"
    assert envoys["routes"].send("/admin/x")[0] == [BLUE, OTHER]
