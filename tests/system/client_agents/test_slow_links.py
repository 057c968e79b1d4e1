"""A slow link or a paused process is not a failure."""

import signal
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

from tests.support.delayed_link import DelayedLink
from tests.support.harness import until
from tests.support.network import ip
from tests.support.slow_link import SlowLink
from tests.system.client_agents.members import health
from tests.system.datacenters.federation import secondary, settings

pytestmark = [pytest.mark.long, pytest.mark.parallel(3)]

KEYED = {"encrypt": "YWFhYWFhYWFhYWFhYWFhYQ=="}
SHOP = "/v1/health/service/shop"


def large_service(number, letter="a"):
    """Return an instance of about 30 kB."""
    meta = {f"key{i}": letter * 500 for i in range(60)}
    return {"Name": "shop", "ID": f"shop{number}", "Meta": meta}


def register(node, count, letter="a"):
    for number in range(count):
        node.put("/v1/agent/service/register", large_service(number, letter))


@pytest.mark.exclusive
@pytest.mark.parametrize("instances", [0, 100], ids=["idle", "updates"])
def test_paused_agent_keeps_its_connection(server, client_agent, instances):
    node = server()
    agent = client_agent(node)
    session = agent.put("/v1/session/create")["ID"]
    agent.get(SHOP)
    time.sleep(4)  # the pause begins shortly before a heartbeat
    agent.signal(signal.SIGSTOP)
    end = time.monotonic() + 13
    for letter in "abc":
        register(node, instances, letter)
    time.sleep(max(0, end - time.monotonic()))  # the pause
    agent.signal(signal.SIGCONT)
    assert len(agent.get(SHOP)) == instances
    assert node.get(f"/v1/session/info/{session}")
    assert not agent.logged("Lost the connection")


@pytest.mark.parametrize("config", [{}, KEYED], ids=["plain", "encrypted"])
@pytest.mark.parametrize("direction", ["download", "upload"])
def test_frame_can_take_longer_than_every_timeout(server, client_agent, direction, config):
    node = server(config={**config, "advertise_addr": "127.0.0.2"})
    with SlowLink(node) as link:
        agent = client_agent(node, config={**config, "retry_join": [link.address]})
        agent.get(SHOP)
        before = health(node, agent.name)
        link.bytes_per_s[direction] = 1300
        register(node if direction == "download" else agent, 1)
        assert agent.get(SHOP + "?consistent")
        until("the registration", lambda: node.get(SHOP))
        assert health(node, agent.name) == before
        assert not agent.logged("Lost the connection")


@pytest.mark.parametrize("method", ["GET", "PUT"])
def test_forwarded_values_do_not_fill_the_queue_of_a_router(network, method):
    """The queue holds 9 s of data. The relay keeps the sender's kernel from seeing it."""
    node = network.server()
    agent = network.client_agent(node)
    value = bytes(100_000)
    node.put("/v1/kv/large", value)
    for host in (node, agent):
        ip(["link set eth0 gso_max_segs 1"], network.inside(host))

    def transfer(_):
        body = value if method == "PUT" else None
        return agent.request(method, "/v1/kv/large?raw", body, timeout_s=120).status

    with closing(DelayedLink(node, 0.001)), ThreadPoolExecutor(8) as pool:
        for device in ("veth1", "relay1"):
            command = f"tc qdisc add dev {device} root tbf rate 256kbit burst 4000 limit 300000"
            subprocess.run(command.split(), check=True)
        assert set(pool.map(transfer, range(8))) == {200}
        assert not agent.logged("stopped making progress")
        assert not agent.logged("Lost the connection")


def test_large_policy_reaches_another_datacenter(server):
    config = settings("dc1", primary_datacenter="dc1", advertise_addr="127.0.0.2", **KEYED)
    first = server(acl=True, config=config)
    with SlowLink(first) as link:
        second = server(**secondary("dc2", first, **KEYED))
        link.bytes_per_s["download"] = 1500
        first.put("/v1/acl/policy", {"Name": "large", "Rules": "#" * 30000})
        path = "/v1/acl/policy/name/large"
        until("the policy", lambda: second.request("GET", path).status == 200)
        assert not second.logged("A server is unreachable")
