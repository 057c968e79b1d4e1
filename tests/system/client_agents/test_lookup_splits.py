"""A split for lookups applies at client agents, although none of their tokens can read its key."""

from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

import pytest

from tests.support.harness import client_options, until
from tests.system.client_agents.lookup_splits import (
    ADDRESSES,
    KEY,
    LOOKUP,
    READ_CATALOG,
    SPLIT,
    look_up,
    register,
    register_all,
    resolve,
    result_of,
    set_split,
    wait_resolved_to,
)

ALL = set(ADDRESSES)
ROLLED_BACK = ({"v1"}, "v1=100 v2=0")
CANARY = ({"v1", "v2"}, "v1=95 v2=5")
MODES = ["", "&stale", "&consistent", "&cached", "&near=_agent", "&near=_agent&cached"]


def start_agent(start, servers, name, rules):
    """Start an agent whose own token has these rules. Its callers can read only the catalog."""
    leader = servers[0]
    own = leader.create_token(f'{rules}node "{name}" {{ policy = "write" }}')
    config = {"acl": {"tokens": {"agent": own}}, "performance": {"rpc_hold_timeout": "1s"}}
    if rules:
        config["acl"]["tokens"]["dns"] = own
    agent = start(**client_options(servers, config, acl=True, name=name))
    agent.token = leader.create_token(READ_CATALOG)
    until("a tunnel", lambda: agent.request("GET", f"/v1/kv/{KEY}").status == 403)
    return agent


@pytest.fixture(scope="module")
def shared(module_server):
    leader = module_server(acl=True)
    return SimpleNamespace(
        leader=leader,
        agent=start_agent(module_server, [leader], "caching", READ_CATALOG),
        forwarding=start_agent(module_server, [leader], "forwarding", ""),
    )


@pytest.fixture
def site(shared):
    """The agent has cached the service with a rolled back split."""
    register_all(shared.leader)
    set_split(shared.leader, 100, 0)
    assert look_up(shared.agent) == ROLLED_BACK
    assert resolve(shared.agent) == {"v1"}
    return shared


def assert_agent_follows(agent, change, expected):
    """A blocking query returns the change. Cached responses and DNS have it by then."""
    index = agent.request("GET", LOOKUP).headers["X-Consul-Index"]
    with ThreadPoolExecutor(1) as pool:
        waiting = pool.submit(agent.request, "GET", f"{LOOKUP}&index={index}&wait=5m")
        change()
        assert result_of(waiting.result()) == expected
    assert look_up(agent) == expected
    wait_resolved_to(agent, expected[0])


@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize("entry", ["agent", "forwarding"])
def test_every_mode_has_the_header(site, entry, mode):
    agent = getattr(site, entry)
    for _ in range(2):  # the second response can come from a response cache
        assert look_up(agent, mode) == ROLLED_BACK
    set_split(site.leader, 95, 5)
    until("the new split", lambda: look_up(agent, mode) == CANARY)


def test_lookups_that_choose_instances_are_unchanged(site):
    assert look_up(site.agent, "&tag=v2") == ({"v2"}, None)
    assert result_of(site.agent.request("GET", "/v1/health/service/Web")) == (ALL, None)
    assert resolve(site.agent, "v2.web.service.consul") == {"v2"}


def test_each_dns_response_has_one_group(site):
    set_split(site.leader, 50, 50)
    wait_resolved_to(site.agent, {"v2"})
    assert {frozenset(resolve(site.agent)) for _ in range(64)} == {
        frozenset({"v1"}),
        frozenset({"v2"}),
    }


def test_groups_without_instances(site):
    leader, agent, split = site.leader, site.agent, "v1=95 v2=5"
    set_split(leader, 95, 5)
    assert look_up(agent) == CANARY
    assert_agent_follows(agent, lambda: register(leader, "v1", "critical"), ({"v2"}, split))
    assert_agent_follows(agent, lambda: register(leader, "v2", "critical"), ({"untagged"}, split))
    assert_agent_follows(agent, lambda: register(leader, "untagged", "critical"), (set(), split))


def delete_among_many_keys(leader):
    """Delete so many keys that the servers collect them later."""
    operations = [{"KV": {"Verb": "set", "Key": f"a/{n}"}} for n in range(2048)]
    for start in range(0, len(operations), 64):
        leader.put("/v1/txn", operations[start : start + 64])
    leader.delete("/v1/kv/?recurse")


# The API refuses an invalid split, so test_cache_splits.c has that case.
ENDINGS = {
    "delete": lambda leader: leader.delete(SPLIT),
    "option off": lambda leader: set_split(leader, 100, 0, lookups=False),
    "recursive delete": lambda leader: leader.delete("/v1/kv/routes/?recurse"),
    "lazy delete": delete_among_many_keys,
}


@pytest.mark.parametrize("ending", ENDINGS)
def test_the_agent_drops_a_split_that_ends(site, ending):
    assert_agent_follows(site.agent, lambda: ENDINGS[ending](site.leader), (ALL, None))


def test_the_agent_follows_an_undo(site):
    leader, agent = site.leader, site.agent
    assert_agent_follows(agent, lambda: set_split(leader, 0, 100), ({"v2"}, "v1=0 v2=100"))
    assert_agent_follows(agent, lambda: leader.output("kv", "undo", KEY), ROLLED_BACK)


@pytest.mark.ci
def test_the_agent_follows_a_restore(site, tmp_path):
    leader, agent, archive = site.leader, site.agent, str(tmp_path / "backup.snap")
    leader.output("snapshot", "save", archive)
    assert_agent_follows(agent, lambda: leader.delete(SPLIT), (ALL, None))
    assert_agent_follows(agent, lambda: leader.output("snapshot", "restore", archive), ROLLED_BACK)


@pytest.mark.ci
def test_the_last_split_outlives_the_servers_and_a_restart(server):
    leader = server(acl=True)
    agent = start_agent(server, [leader], "caching", READ_CATALOG)
    register_all(leader)
    set_split(leader, 100, 0)
    forwarded = "&near=_agent&cached"
    assert look_up(agent) == look_up(agent, forwarded) == ROLLED_BACK
    leader.kill()

    def is_stale():
        return agent.request("GET", LOOKUP).headers.get("X-Consul-Knownleader") == "false"

    until("a stale response", is_stale)
    assert look_up(agent) == look_up(agent, forwarded) == ROLLED_BACK
    agent.stop()
    agent.start(wait=False)
    until("a stale response", is_stale)
    assert look_up(agent) == ROLLED_BACK
    assert resolve(agent) == {"v1"}


@pytest.mark.ci
def test_followers_and_their_agents_have_the_header(cluster, server):
    servers = cluster(acl=True)
    leader, follower = servers.leader(), servers.followers()[0]
    agent = start_agent(server, [follower], "caching", READ_CATALOG)
    register_all(leader)
    set_split(leader, 100, 0)
    for node in (follower, agent):
        for mode in MODES:
            assert look_up(node, mode, token=agent.token) == ROLLED_BACK, (node.name, mode)
