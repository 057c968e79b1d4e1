"""Lookups of a datacenter without a leader use the newest data that its servers have."""

import pytest

from tests.support.harness import until
from tests.system.cluster.histories import CONFIG, back_up, kill, restore, start
from tests.system.datacenters.federation import lookup, register, settings, wait_federated
from tests.system.datacenters.test_gateway_fallback import (
    fallback_to,
    listed,
    set_health,
    wait_listed,
)

pytestmark = [pytest.mark.elections, pytest.mark.ci]

WEB = "web.service.dc2.consul"
OLD, NEW = ["10.2.0.1"], ["10.2.0.1", "10.2.0.2"]
SLOW = {"raft_multiplier": 10}


def stale_addresses(node):
    """Return the addresses that DNS and HTTP list, each empty if its lookup fails."""
    response = node.request("GET", "/v1/catalog/service/web?dc=dc2&stale")
    entries = response.json() if response.status == 200 else []
    return [lookup(node, WEB)[1], sorted(entry["Address"] for entry in entries)]


def wait_stored(servers, addresses):
    until("the replication", lambda: all(lookup(node, WEB)[1] == addresses for node in servers))


def test_restored_servers_wait_for_the_election_of_newer_data(server, cluster):
    first = server(config=settings("dc1"))
    second = survivor, *restored = cluster(config=settings("dc2", first, **CONFIG))
    survivor.config["performance"] = SLOW  # its election takes longer than the others wait
    survivor.restart()
    wait_federated(first, *second)
    register(survivor, "web", OLD[0])
    wait_stored(second, OLD)
    kill(*restored)
    for node in restored:
        back_up(node)
    start(*restored)
    second.leader()
    register(survivor, "web", NEW[1])
    wait_stored(second, NEW)
    kill(*second)
    for node in restored:
        restore(node)
    start(*second)
    for node in second:
        node.wait_listening()

    def is_current_everywhere():
        results = [lookup(node, WEB) for node in (first, *second)]
        assert all(found == NEW or code in ("REFUSED", "SERVFAIL") for code, found in results)
        return all(found == NEW for _, found in results)

    until("the new instance", is_current_everywhere)


@pytest.mark.long
def test_server_uses_its_older_data_if_the_election_never_succeeds(network):
    servers = current, between, beyond, *lost = network.cluster(5, config=settings("dc2", **CONFIG))
    register(current, "web", OLD[0])
    wait_stored(servers, OLD)
    between.stop()
    beyond.stop()
    until("a leader", lambda: current.request("PUT", "/v1/kv/a").status == 200)
    register(current, "web", NEW[1])
    wait_stored([current], NEW)
    kill(current, *lost)
    network.cut(current, beyond)
    start(current, between, beyond)
    between.wait_logged("Not becoming leader", current.name)
    wait_stored([beyond], OLD)  # it reaches no quorum
    assert lookup(between, WEB) == ("REFUSED", [])
    wait_stored([between], OLD)


def test_lookups_leave_a_server_with_older_data(network):
    first = network.server(config=settings("dc1"))
    second = network.cluster(config=settings("dc2", first, **CONFIG))
    wait_federated(first, *second)
    leader, (outdated, current) = second.leader(), second.followers()
    register(leader, "web", OLD[0])
    wait_stored(second, OLD)
    network.cut(outdated, leader)
    network.cut(outdated, current)
    register(leader, "web", NEW[1])
    wait_stored([leader, current], NEW)
    kill(leader, current)
    until("the only remaining data", lambda: stale_addresses(first) == [OLD, OLD])
    start(current)
    until("the newer data", lambda: stale_addresses(first) == [NEW, NEW])


def test_gateways_get_no_fallback_from_a_server_that_has_not_caught_up(server, cluster):
    first = server(config=settings("dc1", **fallback_to("dc2")))
    second = cluster(config=settings("dc2", first, **CONFIG))
    leader, (outdated, current) = second.leader(), second.followers()
    set_health(first, "10.1.0.1", "critical")
    set_health(leader, OLD[0], "passing")
    wait_stored(second, OLD)
    outdated.stop()
    set_health(leader, NEW[1], "passing")
    wait_listed(first, NEW)
    kill(leader, current)
    outdated.config["performance"] = SLOW  # it waits 30 s for a leader
    start(outdated)
    first.wait_logged("Cannot read fallback instances", "has not caught up")
    assert listed(first) == NEW
