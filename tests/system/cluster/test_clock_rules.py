"""Durations follow the log clock. A step of the wall clock neither shortens nor extends them."""

import shutil
from datetime import UTC, datetime, timedelta

import pytest

from tests.support.clock_shim import Clocks, pass_time
from tests.support.harness import until
from tests.system.client_agents.registrations import register, services, wait_synced
from tests.system.kubernetes.heartbeats import running_sync, state
from tests.system.migration.consul_snapshots import snapshot_of
from tests.system.routes.watcher import publish
from tests.system.status.problems import problems, wait_problem

MINUTE_S, HOUR_S, DAY_S = 60, 3600, 86400
MAINTENANCE = "/v1/x/maintenance"
EXTERNAL = {"Node": "external", "Address": "192.0.2.1"}
STEPS_S = [2 * DAY_S, -2 * DAY_S]


@pytest.fixture
def clocks(tmp_path):
    return Clocks(tmp_path)


@pytest.fixture
def node(server, clocks):
    return server(env=clocks.env, config={"external_probe": False})


def maintain(node, name, **end):
    node.put("/v1/agent/service/register", {"Name": name, "Address": "192.0.2.1"})
    return node.request("PUT", MAINTENANCE, {"Service": name, "Enable": True, **end})


def is_passing(node, name):
    return bool(node.get(f"/v1/health/service/{name}?passing"))


def wait_for_the_leader_to_end_periods(node):
    assert maintain(node, "brief", Duration="1ms").status == 200
    node.put("/v1/agent/reload")  # runs the leader's tasks at once
    until("the end of a brief period", lambda: is_passing(node, "brief"))


def gateway_states(node):
    return {each["Name"]: each["State"] for each in node.get("/v1/routes/gateways")}


@pytest.mark.parametrize("step_s", STEPS_S)
def test_maintenance_lasts_for_its_duration(node, clocks, step_s):
    in_an_hour = (datetime.now(UTC) + timedelta(hours=1)).isoformat()
    maintain(node, "until", Until=in_an_hour)
    maintain(node, "before", Duration="1h")
    clocks.set_wall(step_s)
    maintain(node, "after", Duration="1h")
    names = ("until", "before", "after")
    pass_time(node, {node: clocks}, 50 * MINUTE_S)
    node.restart()
    wait_for_the_leader_to_end_periods(node)
    assert not any(is_passing(node, name) for name in names)
    pass_time(node, {node: clocks}, 11 * MINUTE_S)
    until("the end", lambda: all(is_passing(node, name) for name in names))


@pytest.mark.parametrize("step_s", STEPS_S)
def test_undo_resumes_only_a_period_with_time_left(node, clocks, step_s):
    maintain(node, "web", Duration="30m")
    clocks.set_wall(step_s)
    for minutes, status in ((20, 200), (11, 410)):
        since = node.request("PUT", MAINTENANCE, {"Service": "web"}).headers
        pass_time(node, {node: clocks}, minutes * MINUTE_S)
        undo = {"Service": "web", "Enable": True, "Undo": True}
        undo["Since"] = since["X-Rollcall-Undo-Index"]
        assert node.request("PUT", MAINTENANCE, undo).status == status


def test_deadline_of_another_cluster_is_ignored(node, clocks, server):
    pass_time(node, {node: clocks}, 2 * HOUR_S)  # this log clock is now ahead of the other one
    other = server()
    maintain(other, "web", Duration="1h")
    node.output("snapshot", "restore", "-", stdin=other.request("GET", "/v1/snapshot").body)
    wait_for_the_leader_to_end_periods(node)
    assert [check["Status"] for check in node.get("/v1/health/checks/web")] == ["critical"]


def register_with_definition(node, name, **fields):
    """Write the maintenance check of name back, with changed fields."""
    (check,) = node.get(f"/v1/health/checks/{name}")
    check["Definition"] |= fields
    node.put("/v1/catalog/register", {**EXTERNAL, "Check": check})


def test_changed_until_takes_precedence_over_the_deadline(node, clocks):
    for name, hours in (("shortened", -1), ("extended", 2)):
        node.put("/v1/catalog/register", {**EXTERNAL, "Service": {"Service": name}})
        node.put(MAINTENANCE, {"Service": name, "Enable": True, "Duration": "10m"})
        end = (datetime.now(UTC) + timedelta(hours=hours)).isoformat()
        register_with_definition(node, name, Until=end)
    until("the earlier end", lambda: is_passing(node, "shortened"))
    pass_time(node, {node: clocks}, 15 * MINUTE_S)
    wait_for_the_leader_to_end_periods(node)
    assert not is_passing(node, "extended")


def test_deadline_from_the_future_of_an_old_disk_is_ignored(node, clocks, tmp_path):
    wait_for_the_leader_to_end_periods(node)
    node.stop()
    shutil.copytree(node.data_dir, tmp_path / "old-disk")
    node.start()
    pass_time(node, {node: clocks}, 5 * HOUR_S)
    node.put("/v1/catalog/register", {**EXTERNAL, "Service": {"Service": "web"}})
    node.put(MAINTENANCE, {"Service": "web", "Enable": True, "Duration": "30m"})
    snapshot = node.request("GET", "/v1/snapshot").body
    node.stop()
    shutil.rmtree(node.data_dir)
    shutil.move(tmp_path / "old-disk", node.data_dir)
    node.start()
    node.output("snapshot", "restore", "-trust-health", "-", stdin=snapshot)
    wait_for_the_leader_to_end_periods(node)
    assert not is_passing(node, "web")
    clocks.set_wall(31 * MINUTE_S)
    node.restart()  # a running leader distrusts a step of its clock
    until("the end", lambda: is_passing(node, "web"))


@pytest.mark.parametrize(
    "end",
    [
        {"Duration": "soon"},
        {"Duration": "0s"},
        {"Duration": "-1m"},
        {"Duration": "2540400h"},
        {"Duration": "1m", "Period": "agent"},
        {"Duration": "1m", "Until": "2099-01-01T00:00:00Z"},
    ],
)
def test_invalid_duration_is_rejected(node, end):
    response = maintain(node, "web", **end)
    assert response.status == 400 and "Invalid Duration" in response.text


def test_idle_leader_advances_the_log_clock(node, clocks):
    def raft_index():
        return int(node.get("/v1/agent/self")["Stats"]["raft"]["applied_index"])

    maintain(node, "web", Duration="15m")
    for minutes in (7, 14):
        before = raft_index()
        clocks.shift(suspended_s=minutes * MINUTE_S)
        until("an entry", lambda before=before: raft_index() > before)
    node.restart()
    pass_time(node, {node: clocks}, 2 * MINUTE_S)
    until("the end", lambda: is_passing(node, "web"))


@pytest.mark.parametrize("step_s", STEPS_S)
def test_gateway_reports_age_with_the_log_clock(node, clocks, step_s):
    node.put("/v1/routes/gateways/behind", {"Format": "nginx", "Index": 1})
    node.put("/v1/routes/gateways/held", {"Format": "nginx", "Index": 1, "Waiting": {"Index": 2}})
    publish(node, "/new")
    clocks.set_wall(step_s)
    node.put("/v1/kv/key", "value")
    assert gateway_states(node) == {"behind": "current", "held": "waiting"}
    pass_time(node, {node: clocks}, 10 * MINUTE_S)
    assert gateway_states(node) == {"behind": "outdated", "held": "waiting"}
    node.put("/v1/routes/gateways/held?release")  # it is not a report of the gateway
    pass_time(node, {node: clocks}, 7 * MINUTE_S)
    node.restart()
    assert gateway_states(node) == {"behind": "silent", "held": "silent"}
    pass_time(node, {node: clocks}, 27 * HOUR_S)
    assert gateway_states(node) == {}


@pytest.mark.parametrize("step_s", STEPS_S)
def test_free_lock_of_a_sync_ages_with_the_log_clock(node, clocks, step_s):
    running_sync(node, "old").release()
    pass_time(node, {node: clocks}, MINUTE_S)
    running_sync(node, "recent").release()
    clocks.set_wall(step_s)
    node.restart()  # the heartbeats now get a new timeout, so only the lock decides
    assert [state(node, name)["State"] for name in ("old", "recent")] == ["outdated", "current"]


@pytest.mark.parametrize("step_s", STEPS_S)
def test_grace_period_of_imported_checks(node, clocks, step_s):
    def node_status():
        checks = node.get("/v1/health/node/host-a")
        return next(check["Status"] for check in checks if check["CheckID"] == "serfHealth")

    node.output("snapshot", "restore", "-", stdin=snapshot_of("agents").read_bytes())
    clocks.set_wall(step_s)
    pass_time(node, {node: clocks}, 10 * MINUTE_S)
    node.restart()  # the start runs the leader's tasks
    assert node_status() == "passing"
    snapshot = node.request("GET", "/v1/snapshot").body
    node.output("snapshot", "restore", "-kv-only", "-", stdin=snapshot)  # the period continues
    pass_time(node, {node: clocks}, 7 * MINUTE_S)
    until("the end of the grace period", lambda: node_status() == "critical")


@pytest.mark.ci
@pytest.mark.parametrize("step_s", STEPS_S)
def test_undo_period_of_an_agents_instance(node, clocks, client_agent, step_s):
    agent = client_agent(node)
    for name in ("early", "late"):
        register(agent, name)
        until(name, lambda name=name: name in services(node, agent))
        node.put("/v1/x/deregister", {"Service": name})
    clocks.set_wall(step_s)
    for name, hours, status in (("early", 20, 200), ("late", 5, 409)):
        pass_time(node, {node: clocks}, hours * HOUR_S)
        undo = {"Service": name, "IDs": [name], "Undo": True}
        assert node.request("PUT", "/v1/x/deregister", undo).status == status


@pytest.mark.ci
@pytest.mark.parametrize("step_s", STEPS_S)
def test_returning_agent_gets_back_only_periods_with_time_left(node, clocks, client_agent, step_s):
    agent = client_agent(node)
    for name, duration in (("short", "10m"), ("long", "1h")):
        register(agent, name)
        wait_synced(agent)
        node.put(MAINTENANCE, {"Service": name, "Enable": True, "Duration": duration})
    wait_synced(agent)
    agent.put("/v1/agent/leave")
    agent.wait_exit()
    until("the removal", lambda: not node.get(f"/v1/health/node/{agent.name}"))
    clocks.set_wall(step_s)
    pass_time(node, {node: clocks}, 15 * MINUTE_S)
    agent.start()
    wait_synced(agent)
    wait_for_the_leader_to_end_periods(node)
    assert (is_passing(node, "short"), is_passing(node, "long")) == (True, False)


@pytest.mark.ci
@pytest.mark.parametrize("step_s", STEPS_S)
def test_status_reports_a_gateway_that_has_waited_for_an_hour(node, clocks, step_s):
    def report(*names):
        for name in names:
            body = {"Format": "nginx", "Index": 1, "Waiting": {"Index": 2}}
            node.put(f"/v1/routes/gateways/{name}", body)

    report("long")
    for _ in range(7):  # they report often enough not to become silent
        pass_time(node, {node: clocks}, 10 * MINUTE_S)
        report("long")
    report("brief")
    clocks.set_wall(step_s)
    wait_problem(node, "gateway_outdated", Subject="long")
    assert "brief" not in [each["Subject"] for each in problems(node)]
