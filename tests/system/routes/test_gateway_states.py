"""The state of a gateway compares the index in its report with that of the routes."""

import time

import pytest

from tests.support.clock_shim import Clocks, pass_time
from tests.support.harness import until
from tests.system.console.helpers import NO_HISTORY
from tests.system.routes.watcher import publish, wait_state, watcher_factory
from tests.system.status.problems import wait_healthy, wait_problem

GRACE_S = 15


def states(node, path="/v1/routes/gateways"):
    return {each["Name"]: each["State"] for each in node.get(path)}


def report(node, name, index, each_index=True):
    headers = {"X-Rollcall-Each-Index": "true"} if each_index else {}
    node.put(f"/v1/routes/gateways/{name}", {"Format": "nginx", "Index": index}, headers=headers)


def test_states_without_history(server, tmp_path):
    clocks = Clocks(tmp_path)
    node = server(config=NO_HISTORY, env=clocks.env)
    report(node, "before-any-route", 0)
    pass_time(node, {node: clocks}, 240)
    assert states(node) == {"before-any-route": "current"}
    publish(node, "/new")
    index = int(node.request("GET", "/v1/routes/render/nginx").headers["X-Consul-Index"])
    report(node, "gone", index)
    pass_time(node, {node: clocks}, 600)
    # Another program need not report an index that leaves its configuration unchanged.
    report(node, "previous-stopped", 2, each_index=False)
    pass_time(node, {node: clocks}, 160)
    report(node, "previous-idle", 2, each_index=False)
    for name, runs in {"before-any-route": 0, "idle": index, "behind": 2}.items():
        report(node, name, runs)
    pass_time(node, {node: clocks}, 240)
    expected = {"idle": "current", "behind": "outdated", "gone": "silent"}
    expected["before-any-route"] = "outdated"
    expected |= {"previous-idle": "current", "previous-stopped": "outdated"}
    assert states(node) == states(node, "/v1/x/gateways") == expected
    explained = node.cli("explain", "-as=gateway", "-gateway=behind", "kept").stdout.decode()
    assert "behind has not applied the latest routes" in explained


def test_reports_are_no_events(server):
    node = server()
    node.put("/v1/routes/gateways/edge-1", {"Format": "nginx", "Index": 1})
    node.put("/v1/kv/rollcall/kubernetes/prod/status", "{}")
    node.put("/v1/kv/rollcall/own-setting", "1")
    events = node.request("GET", "/v1/x/events").text
    assert "own-setting" in events and "edge-1" not in events and "kubernetes" not in events
    assert "edge-1" in node.request("GET", "/v1/x/events?key=rollcall/gateways/").text


@pytest.fixture
def watch(server, client_agent, tmp_path):
    node = server()
    for start in watcher_factory(client_agent(node), tmp_path):
        yield node, start


@pytest.mark.ci
def test_only_a_stopped_gateway_becomes_outdated(watch):
    node, start = watch
    publish(node, "/kept")
    stopped = start("stopped", service=None)
    start("running", service=None)
    start("unaffected")  # its configuration has only the routes of another service
    for name in ("stopped", "running", "unaffected"):
        wait_state(node, name, "current")
    stopped.process.kill()
    publish(node, "/new", service="other")
    time.sleep(GRACE_S)  # the states may differ only after this time
    expected = {"stopped": "outdated", "running": "current", "unaffected": "current"}
    until("the states", lambda: states(node) == expected)
    publish(node, "/newer", service="third")  # a further change does not restart the time
    assert states(node) == expected
    publish(node, "/newest", service="other")  # nor does a change of the same route
    assert states(node) == expected


@pytest.mark.ci
def test_a_stopped_gateway_that_lists_instances_misses_their_changes(watch):
    node, start = watch
    publish(node, "/kept")
    watchers = [
        start("stopped", target="nginx"),
        start("discovering", "-endpoints=discovery", target="nginx"),
    ]
    start("running", target="nginx")
    start("other", target="nginx", service="other")
    for name in ("stopped", "discovering", "running", "other"):
        wait_state(node, name, "current")
    for watcher in watchers:
        watcher.process.kill()
    node.put("/v1/agent/service/maintenance/kept?enable=true")
    time.sleep(GRACE_S)  # the states may differ only after this time
    expected = dict.fromkeys(("discovering", "running", "other"), "current")
    until("the states", lambda: states(node) == expected | {"stopped": "outdated"})
    assert "instances" in wait_problem(node, "gateway_outdated", Subject="stopped")["Cause"]
    node.put("/v1/agent/service/maintenance/kept?enable=false")  # it does not restart the time
    assert states(node) == expected | {"stopped": "outdated"}
    start("stopped", target="nginx")
    wait_healthy(node)


@pytest.mark.ci
def test_a_hold_does_not_hide_a_stopped_gateway(watch):
    node, start = watch
    publish(node, "/kept")
    publish(node, "/old", service="held")
    names = ("stopped", "running")
    stopped, _ = (start(name, "-share=30%", target="nginx", service=None) for name in names)
    for name in names:
        wait_state(node, name, "current")
    publish(node, "/new", service="held")
    for name in names:
        wait_state(node, name, "waiting")
    stopped.process.kill()
    node.put("/v1/agent/service/maintenance/kept?enable=true")
    time.sleep(GRACE_S)  # the states may differ only after this time
    until("the states", lambda: states(node) == {"stopped": "outdated", "running": "waiting"})
    wait_problem(node, "gateway_outdated", Subject="stopped")
    node.output("routes", "release", "stopped")
    assert states(node)["stopped"] == "outdated"
    start("stopped", "-share=30%", target="nginx", service=None)
    wait_state(node, "stopped", "current")
