"""Splits for lookups, and client agents of the previous release, which ignore them."""

import pytest

from tests.support.harness import until
from tests.support.releases import switch
from tests.system.client_agents.lookup_splits import (
    ADDRESSES,
    KEY,
    LOOKUP,
    SPLIT,
    document,
    look_up,
    register_all,
    result_of,
    set_split,
    wait_resolved_to,
)
from tests.system.status.problems import problems, wait_problem, wait_resolved

pytestmark = pytest.mark.ci

UNSPLIT = (set(ADDRESSES), None)
ROLLED_BACK = ({"v1"}, "v1=100 v2=0")


def wait_listed(node, agent):
    path = f"/v1/health/node/{agent.name}"
    until("the agent's node", lambda: {check["Status"] for check in node.get(path)} == {"passing"})


def test_an_upgraded_agent_learns_the_split(server, client_agent, binary, binary_0_3):
    leader = server()
    agent = client_agent(leader, binary=binary_0_3)
    register_all(leader)
    set_split(leader, 100, 0)
    before = agent.request("GET", LOOKUP)
    assert result_of(before) == UNSPLIT

    switch(agent, binary)
    wait_resolved_to(agent, {"v1"})
    assert look_up(agent, "&consistent") == ROLLED_BACK
    # A client that has watched the service since before the upgrade receives the split too.
    assert look_up(agent, f"&index={before.headers['X-Consul-Index']}&wait=5m") == ROLLED_BACK


@pytest.mark.parametrize("has_servers", [True, False])
def test_a_split_does_not_return_after_the_previous_release(
    server, client_agent, binary, binary_0_3, has_servers
):
    leader = server()
    agent = client_agent(leader)
    register_all(leader)
    set_split(leader, 100, 0)
    assert look_up(agent) == ROLLED_BACK
    agent.stop()
    (agent.data_dir / "local-state.bin").unlink(missing_ok=True)  # the old release rejects it
    agent.binary = str(binary_0_3)
    agent.start()
    leader.delete(SPLIT)
    assert look_up(agent, "&consistent") == UNSPLIT

    agent.stop()
    if not has_servers:
        leader.kill()
    agent.binary = str(binary)
    agent.start(wait=has_servers)
    assert until("a response", lambda: look_up(agent)) == UNSPLIT


def test_an_old_agent_blocks_the_option_at_every_server(
    cluster, client_agent, binary, binary_0_3
):
    servers = cluster(acl=True)
    leader = servers.leader()
    tokens = {"acl": {"tokens": {"agent": leader.token}}}
    client_agent(servers, acl=True, config=tokens, name="current")
    old = client_agent(servers, acl=True, config=tokens, name="old", binary=binary_0_3)
    register_all(leader)
    wait_listed(leader, old)
    for node in servers:
        response = node.request("PUT", SPLIT, document(95, 5))
        assert response.status == 409 and "1 client agent (old)" in response.text
    hidden = leader.create_token(
        'service "Web" { policy = "write" }\nkey_prefix "routes/" { policy = "write" }\n'
        'node_prefix "host-" { policy = "read" }'
    )
    response = leader.request("PUT", SPLIT, document(95, 5), token=hidden)
    assert response.status == 409 and "1 client agent ignore" in response.text

    split = ("routes", "split")
    leader.output(*split, "Web", "v1=95", "v2=5")
    assert "-force" in leader.output(*split, "-lookups", "Web", "v1=95", "v2=5", status=1)
    leader.output(*split, "-lookups", "-force", "Web", "v1=95", "v2=5")
    leader.output(*split, "Web", "v1=100", "v2=0")
    assert look_up(leader) == ROLLED_BACK

    leader.delete(SPLIT)
    switch(old, binary)
    wait_listed(leader, old)
    until("the option", lambda: leader.request("PUT", SPLIT, document(95, 5)).status == 200)


def test_each_command_warns_of_an_old_agent(server, client_agent, binary, binary_0_3):
    leader = server()
    register_all(leader)
    assert leader.put(SPLIT, document(95, 5))
    assert leader.get(SPLIT)["Warnings"] == leader.get("/v1/routes/splits")[0]["Warnings"]
    index = leader.request("GET", SPLIT).headers["X-Consul-Index"]
    old = client_agent(leader, name="old", binary=binary_0_3)
    wait_listed(leader, old)

    warning = "Lookups at 1 client agent (old) ignore splits"
    assert warning in leader.request("GET", f"{SPLIT}?index={index}&wait=5m").text
    for args in ([], ["Web"], ["-wait=30s", "Web", "v1=100", "v2=0"], ["-undo", "Web"]):
        shown = leader.output("routes", "split", *args)
        assert warning in shown and "lookups follow" not in shown
    assert warning in leader.output("kv", "undo", KEY)
    assert warning in leader.output(
        "routes", "split", "-complete", "-wait=1ms", "Web", "v1", status=1
    )

    switch(old, binary)
    until("no warning", lambda: warning not in leader.request("GET", SPLIT).text)


def test_an_old_agent_that_connects_later_is_reported(
    server, client_agent, binary, binary_0_3
):
    leader = server()
    client_agent(leader, name="current")
    register_all(leader)
    assert leader.put(SPLIT, document(95, 5))
    old = client_agent(leader, name="old", binary=binary_0_3)
    problem = wait_problem(leader, "split_ignored", Subject="old")
    assert "client agent old" in problem["Cause"] and "Upgrade" in problem["NextStep"]
    assert [each["Condition"] for each in problems(leader)].count("split_ignored") == 1

    set_split(leader, 95, 5, lookups=False)
    wait_resolved(leader, "split_ignored")
    set_split(leader, 95, 5)
    wait_problem(leader, "split_ignored", Subject="old")
    switch(old, binary)
    wait_listed(leader, old)
    wait_resolved(leader, "split_ignored")
