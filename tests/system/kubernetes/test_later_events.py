"""The sync through the loss of a node that also has a server, and through an upgrade.

With -s, pytest prints the time of each takeover.
"""

import time

import pytest

from tests.support.harness import freeze, until
from tests.support.network import CLIENT
from tests.support.releases import switch
from tests.system.kubernetes.sync import (
    EXPECTED,
    TAKEOVER,
    Sync,
    pair,
    states,
    status,
    wait_for_instances,
)

pytestmark = pytest.mark.long


def roll_out(node, api, pod):
    api.set_pods("web", {pod: "10.1.1.1"})
    until(f"the pod {pod}", lambda: states(node) == {pod: "passing"})


@pytest.fixture
def servers(network):
    """It must precede the fixture api, which then listens in the new network namespace."""
    return network.cluster()


@pytest.mark.parametrize("role", ["leader", "follower"])
@pytest.mark.parametrize("failure", ["cut", "frozen"])
def test_takeover_when_a_server_is_lost_too(network, servers, api, role, failure):
    lost = servers.leader() if role == "leader" else servers.followers()[0]
    others = [each for each in servers if each is not lost]
    flags = [*api.flags, "-http-addr=" + ",".join(each.http_address for each in [lost, *others])]
    with pair(others[0], flags, flags) as (active, standby):
        until("the status", lambda: status(others[0]).get("Instances") == len(EXPECTED))
        active.kill()
        start = time.monotonic()
        if failure == "frozen":
            freeze(lost.process)
        else:
            network.isolate(lost)
            network.cut(lost, CLIENT)
        api.set_pods("web", {"new": "10.1.1.1"})
        standby.wait_logged("create shop.web.new")
        print(f"takeover with a {failure} {role}: {time.monotonic() - start:.1f} s")
        assert TAKEOVER in standby.log()
        until("the removal", lambda: states(others[0]) == {"new": "passing"})
    lost.kill()


def test_upgrade_and_rollback(server, api, binary, previous_binary):
    node = server(binary=previous_binary)
    with Sync(node, api.flags, program=previous_binary):
        wait_for_instances(node, EXPECTED)
    with Sync(node, [*api.flags, "-expire-after=5m"], program=binary) as new:
        until("the new status", lambda: status(node).get("ExpireAfter"))
        assert "update" not in new.log()
        roll_out(node, api, "old-server")
        switch(node, binary)
        roll_out(node, api, "new-server")
        switch(node, previous_binary)
        roll_out(node, api, "rolled-back-server")
        assert node.cli("kubernetes", "status").returncode == 0
    switch(node, binary)
    with Sync(node, api.flags, program=previous_binary):
        roll_out(node, api, "rolled-back-sync")
