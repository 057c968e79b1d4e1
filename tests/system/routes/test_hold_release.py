"""An operator's release of a hold, while several copies of an updater overwrite one report."""

import itertools

import pytest

from tests.support.harness import until
from tests.support.releases import finalize, switch

HELD = {"Format": "apisix", "Index": 2, "Waiting": {"Index": 4, "Error": "a large change"}}
APPLIED = {"Format": "apisix", "Index": 4}
EARLIER = {**HELD, "Waiting": {"Index": 3}}
LATER = {**APPLIED, "Waiting": {"Index": 5}}
REMOVALS = {**HELD, "Index": 0}


def advance(node):
    """The reports need indexes that the cluster has reached."""
    for number in range(5):
        node.put("/v1/kv/a", str(number))
    return node


def report(node, *reports, name="edge"):
    """Send the reports, and return the gateway as its updaters then read it."""
    for each in reports:
        node.put(f"/v1/routes/gateways/{name}", each)
    [listed] = [each for each in node.get("/v1/routes/gateways?consistent") if each["Name"] == name]
    return listed


def released(node, *reports, name="edge"):
    return report(node, *reports, name=name)["Released"]


def release(node, held, name="edge"):
    report(node, held, name=name)
    node.put(f"/v1/routes/gateways/{name}?release")


def keys(node):
    listed = node.get("/v1/kv/rollcall/gateways/?keys&consistent")
    return [key.removeprefix("rollcall/gateways/") for key in listed]


@pytest.fixture
def node(server):
    return advance(server())


def test_copies_that_report_in_any_order_cannot_undo_a_release(node):
    for number, reports in enumerate(itertools.product((HELD, EARLIER, APPLIED), repeat=3)):
        name = f"edge-{number}"
        release(node, HELD, name)
        for each in reports:
            assert released(node, each, name=name) == (4 if "Waiting" in each else None), reports


def test_only_an_operator_releases_a_hold(node):
    assert released(node, APPLIED, {**HELD, "Released": 4}) is None
    report(node, APPLIED)
    assert node.request("PUT", "/v1/routes/gateways/edge?release").status == 404
    assert keys(node) == ["edge"]


def test_release_does_not_apply_to_a_later_hold(node):
    release(node, HELD)
    assert released(node, LATER) == 4
    assert released(node, APPLIED, LATER) is None
    assert released(node, APPLIED, REMOVALS) is None


def test_each_hold_of_removals_needs_its_own_release(node):
    for _ in range(2):
        assert released(node, APPLIED, REMOVALS) is None
        release(node, REMOVALS)
        assert released(node, {**EARLIER, "Index": 0}, REMOVALS) == 4


def test_second_release_does_not_lower_the_index(node):
    release(node, HELD)
    release(node, EARLIER)
    assert released(node, APPLIED, HELD) == 4


@pytest.mark.parametrize("value", ['{"Index":1000000,"HoldIndex":999999}', "{", "[]", ""])
def test_foreign_or_invalid_key_releases_nothing(node, value):
    report(node, HELD)
    node.put("/v1/kv/rollcall/gateways/edge%23release", value)
    assert released(node, HELD) is None


def test_release_is_deleted_with_its_report(node):
    release(node, HELD)
    report(node, APPLIED, name="other")
    assert keys(node) == ["edge", "edge#release", "other"]
    node.output("kv", "delete", "rollcall/gateways/edge")
    assert released(node, HELD) is None
    assert keys(node) == ["edge", "other"]


def test_release_survives_a_restore(node):
    release(node, REMOVALS)
    snapshot = node.request("GET", "/v1/snapshot").body
    report(node, APPLIED)
    assert node.request("PUT", "/v1/snapshot", snapshot).status == 200
    assert released(node, REMOVALS) == 4


@pytest.mark.ci
def test_release_during_an_upgrade(cluster, binary, previous_binary):
    servers = cluster(binary=previous_binary)
    old, new, third = servers
    advance(old)
    switch(new, binary)
    servers.leader()
    for number, (first, second) in enumerate(itertools.product((old, new), repeat=2)):
        name = f"edge-{number}"
        release(first, HELD, name)
        assert released(second, name=name) == released(second, HELD, name=name) == 4
        report(first, APPLIED, name=name)
        assert released(second, HELD, name=name) == released(first, name=name) == 4
        assert released(second, APPLIED, LATER, name=name) is None
    assert not [key for key in keys(old) if "#" in key]

    release(new, HELD)
    for node in (old, third):
        switch(node, binary)
        servers.leader()
    finalize(new)
    until("the new version", lambda: "HoldIndex" in stored_after_a_report(new))
    assert released(new, HELD) == 4
    assert released(new, APPLIED, LATER) is None
    release(new, LATER)
    assert released(old, APPLIED, LATER) == 5


def stored_after_a_report(node):
    report(node, HELD)
    return node.get("/v1/kv/rollcall/gateways/edge?raw&consistent")
