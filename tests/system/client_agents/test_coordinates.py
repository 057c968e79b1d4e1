"""Network coordinates: servers and client agents measure them, and write them only on a change."""

import time

import pytest

from tests.system.client_agents.coordinates import (
    CONFIRMATION_S,
    ENABLED,
    estimate_ms,
    measured,
    wait_measured,
)

pytestmark = pytest.mark.ci


def coordinates_index(server):
    return server.request("GET", "/v1/coordinate/nodes").headers["X-Consul-Index"]


def test_the_first_agent_starts_the_measurements(cluster, client_agent):
    servers = cluster()
    client_agent(servers, config={"disable_coordinates": True})
    time.sleep(1)  # no coordinate may be written during this time
    assert measured(servers[0]) == set()

    agent = client_agent(servers, config=ENABLED)
    wait_measured(agent, [*servers, agent])
    assert estimate_ms(agent, servers[0]) > 0


def test_a_node_that_is_created_again_gets_its_coordinate_again(server, client_agent):
    leader = server()
    agent = client_agent(leader, config=ENABLED)
    wait_measured(leader, [leader, agent])
    before = coordinates_index(leader)
    leader.put("/v1/catalog/deregister", {"Node": agent.name})
    assert coordinates_index(leader) != before
    wait_measured(leader, [leader, agent])


def test_an_agent_needs_write_permission_on_its_node(server, client_agent):
    leader = server(acl=True)
    agent = client_agent(leader, acl=True, config=ENABLED)
    agent.wait_logged("Coordinate update blocked by ACLs", agent.name)
    assert measured(leader) == {leader.name}

    token = leader.create_token(f'node "{agent.name}" {{ policy = "write" }}')
    agent.put("/v1/agent/token/agent", {"Token": token})
    wait_measured(leader, [leader, agent])


@pytest.mark.long
def test_servers_that_disable_coordinates_store_none(server, client_agent):
    leader = server(config={"disable_coordinates": True})
    client_agent(leader, config=ENABLED)
    time.sleep(4)  # no coordinate may be written during this time
    assert measured(leader) == set()


@pytest.mark.long
def test_servers_without_agents_keep_a_coordinate_that_a_user_has_set(cluster):
    servers = cluster()
    coordinate = {"Vec": [0.5, *[0] * 7], "Error": 1, "Adjustment": 0, "Height": 0.25}
    servers[0].put("/v1/coordinate/update", {"Node": servers[0].name, "Coord": coordinate})
    servers[0].restart()
    time.sleep(4)  # no coordinate may be written during this time
    assert [entry["Coord"] for entry in servers[0].get("/v1/coordinate/nodes")] == [coordinate]


@pytest.mark.long
def test_an_idle_cluster_with_a_failed_server_writes_each_coordinate_once(cluster, client_agent):
    servers = cluster()
    failed = servers.followers()[0]
    failed.kill()
    alive = [each for each in servers if each is not failed]
    agents = [client_agent(alive, config=ENABLED) for _ in range(3)]
    wait_measured(agents[0], alive + agents)
    before = coordinates_index(agents[0])
    agents[1].restart()
    time.sleep(CONFIRMATION_S)  # no coordinate may be written during this time
    assert coordinates_index(agents[0]) == before

    failed.start()
    wait_measured(agents[0], servers + agents)
