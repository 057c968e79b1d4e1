"""The mirror, the status and the take-over follow the agent that runs on a host now."""

import pytest

from tests.support.harness import until
from tests.system.migration.consul_snapshots import SAMPLES
from tests.system.migration.following import (
    RECENT,
    STAND_IN,
    STATUS,
    follow,
    nodes_with,
    register,
    take_over,
)

pytestmark = pytest.mark.consuls(*RECENT)


@pytest.fixture
def consul(start_consul):
    return start_consul(acl=False)


@pytest.fixture
def node(server, consul):
    started = server()
    follow([started], consul)
    return started


@pytest.fixture
def agent(node, consul, client_agent):
    """The Rollcall agent of host-a, which has moved and has the service `newer`."""
    started = client_agent(node, name="host-a", config={"leave_on_terminate": False}, start=False)
    move(node, consul, started)
    return started


def hosts(node):
    counts = node.get(STATUS)["Hosts"]
    return counts["Moved"], counts["RemainingNames"]


def move(node, consul, agent):
    node.output("follow", "move-host", "host-a")
    agent.args = [f"-from-consul={consul.stop_agent('host-a')}"]
    agent.start()
    until("the claim", lambda: hosts(node) == (1, []))
    agent.put("/v1/agent/service/register", {"Name": "newer"})
    until("the export", lambda: nodes_with(consul, "newer") == ["host-a-rollcall"])


@pytest.mark.parametrize(
    "end",
    [
        pytest.param("kill", marks=pytest.mark.ci),
        pytest.param("stop", marks=pytest.mark.ci),
        "leave",
    ],
)
def test_a_host_that_runs_consul_again_is_mirrored(node, consul, agent, end):
    if end == "leave":
        agent.output("leave")
        agent.wait_exit()
    else:
        getattr(agent, end)()
    consul.start_agent("host-a")
    until("the status", lambda: hosts(node) == (0, ["host-a"]))
    until("the mirror", lambda: nodes_with(node, "batch", "?passing") == ["host-a"])
    until("the removal", lambda: nodes_with(node, "newer") == nodes_with(consul, "newer") == [])
    assert "still have services on 1 host" in take_over(node, consul, status=1)
    move(node, consul, agent)
    assert nodes_with(node, "batch") == ["host-a"]


@pytest.mark.ci
def test_a_failed_host_stays_a_member_while_consul_has_no_agent_there(node, consul, agent):
    agent.kill()
    until("the failure", lambda: nodes_with(node, "newer", "?passing") == [])
    register(consul, "db", "p")
    until("the next comparison", lambda: nodes_with(node, "p"))
    assert hosts(node) == (1, []) and nodes_with(node, "newer") == ["host-a"]


@pytest.mark.ci
@pytest.mark.consuls(STAND_IN)
def test_a_failed_host_stays_a_member_until_consul_can_have_noticed_the_move(
    node, consul, client_agent
):
    node.output("follow", "move-host", "host-a")
    agent = client_agent(node, name="host-a", args=[f"-from-consul={SAMPLES}/acl/host-a/data"])
    agent.put("/v1/agent/service/register", {"Name": "newer"})
    until("the export", lambda: nodes_with(consul, "newer") == ["host-a-rollcall"])
    agent.kill()
    until("the failure", lambda: nodes_with(node, "newer", "?passing") == [])
    for service in ("p", "q"):
        register(consul, "db", service)
        until("the next comparison", lambda service=service: nodes_with(node, service))
    assert hosts(node) == (1, []) and nodes_with(node, "newer") == ["host-a"]


@pytest.mark.consuls(STAND_IN)
def test_two_running_agents_prevent_the_take_over(node, consul, agent):
    consul.start_agent("host-a")
    assert "running agent on the host host-a" in take_over(node, consul, status=1)
    assert nodes_with(node, "newer", "?passing") == ["host-a"] and agent.running


@pytest.mark.ci
@pytest.mark.consuls(STAND_IN)
def test_status_names_a_consul_agent_without_services(node, consul):
    consul.stop_agent("host-a")
    alive = {"CheckID": "serfHealth", "Name": "Serf Health Status", "Status": "passing"}
    consul.put("/v1/catalog/register", {"Node": "edge", "Address": "192.0.2.7", "Check": alive})
    register(consul, "external", "db")
    until("the mirror", lambda: hosts(node) == (0, []) and nodes_with(node, "db"))
    assert node.get(STATUS)["Hosts"]["WithoutServicesNames"] == ["edge"]
    output = node.output("follow", "status")
    assert "edge" in output and "outdated data" in output

    consul.put("/v1/catalog/deregister", {"Node": "edge"})
    until("the next step", lambda: "outdated data" not in node.output("follow", "status"))
