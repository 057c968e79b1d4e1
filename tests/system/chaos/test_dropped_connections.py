"""The network drops one connection silently, in one direction, while all others work.

Without a deadline, TCP needs between 150 s and 16 minutes. `pytest -s` prints the recovery times.
"""

import contextlib
import random
import re
import signal
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support import firewall
from tests.support.firewall import INBOUND, OUTBOUND
from tests.support.gauges import blocked_queries
from tests.support.harness import freeze
from tests.support.slow_link import SlowLink
from tests.system.chaos.connections import COMMON, SCENARIOS, Site, lasting, requests, until
from tests.system.cli.background import background_command
from tests.system.client_agents.watches import Requests, assert_woken, watch_paths

pytestmark = [pytest.mark.ci, pytest.mark.release, pytest.mark.parallel(4)]

WARNING = "Replacing a connection that stopped making progress"
MANY = {"limits": {"http_max_conns_per_client": 5000}}
IN_CI = {("agent_reads", OUTBOUND), ("agent_dns", INBOUND), ("watch_command", INBOUND)}
CASES = [
    pytest.param(*case, marks=() if case in IN_CI else pytest.mark.long)
    for case in ((name, direction) for name in SCENARIOS for direction in (OUTBOUND, INBOUND))
]


@pytest.fixture
def site(network, server, cluster, tmp_path):
    with contextlib.ExitStack() as stack:
        yield Site(server, cluster, stack, tmp_path)


@pytest.mark.parametrize(("name", "direction"), CASES)
def test_connection_is_replaced(site, name, direction):
    dropped, works = SCENARIOS[name](site)
    assert dropped
    for connection in dropped:
        firewall.drop(connection, direction)
    start = time.monotonic()
    until("a successful request", works)
    succeeded = time.monotonic() - start
    until("the replacement", lambda: not any(map(firewall.is_open, dropped)) and works())
    replaced = time.monotonic() - start
    print(
        f"\n{name}, {direction}: success after {succeeded:.1f} s, replaced after {replaced:.1f} s"
    )


@pytest.mark.long
def test_failed_write_is_not_delivered_later(site):
    node, agent = site.agent()
    (connection,), _ = requests(node, agent, "PUT", "/v1/kv/earlier", "value")
    firewall.drop(connection, OUTBOUND)
    response = agent.request("PUT", "/v1/kv/lost", "value")
    assert response.status == 500 and "may have been applied" in response.text
    agent.wait_logged(WARNING, node.server_address, "purpose=writes")
    command = ["ss", "-Htna", f"sport = :{connection.local_port}"]
    until("the end of all retransmissions", lambda: not subprocess.check_output(command))


@pytest.mark.long
def test_reads_leave_a_connection_that_a_proxy_has_dropped(server, client_agent):
    node = server(config={**COMMON, "advertise_addr": "127.0.0.2"})
    with SlowLink(node) as link:
        agent = client_agent(node, config={**COMMON, "retry_join": [link.address]})
        (connection,), _ = requests(node, agent, "GET", "/v1/catalog/nodes")
        for _ in range(30):  # answered requests do not extend the deadline
            agent.get("/v1/catalog/nodes?padding=" + random.randbytes(4000).hex())
        with Requests(agent, watch_paths(node, 5)) as watches:
            until("the blocking queries", lambda: blocked_queries(node) == len(watches))
            link.dropped_ports.add(connection.local_port)
            assert_woken(agent, watches)
        assert agent.logged(WARNING, "purpose=reads")


@pytest.mark.long
def test_leader_leaves_a_connection_that_a_proxy_has_dropped(server):
    leader = server()
    config = {"bootstrap_expect": None, "advertise_addr": "127.0.0.2"}
    follower = server(config={**config, "retry_join": [leader.server_address]}, start=False)
    with SlowLink(follower) as link:
        follower.start()
        link.dropped_ports |= {c.local_port for c in lasting(leader.process, follower.server_port)}
        dropped = lasting(leader.process, follower.server_port)
        until("the replacement", lambda: not any(map(firewall.is_open, dropped)))
        leader.put("/v1/kv/key", "value")
        until("the key", lambda: follower.request("GET", "/v1/kv/key?stale").status == 200)


@pytest.mark.long
def test_pause_of_either_end_keeps_the_tunnels(site, client_agent):
    """A server and a caller stop reading for longer than the deadline.

    The pause can also end the control connection. Writes then fail after the hold timeout.
    """
    config = {**COMMON, "performance": {"rpc_hold_timeout": "60s"}}
    node = site.server(config=config)
    agent = client_agent(node, config=config)
    for number in range(40):
        node.put(f"/v1/kv/large/{number}", random.randbytes(400_000))
    snapshot = agent.request("GET", "/v1/snapshot").body
    watches = site.stack.enter_context(Requests(agent, watch_paths(node, 5)))
    until("the blocking queries", lambda: blocked_queries(node) == len(watches))
    download = site.stack.enter_context(contextlib.closing(agent.connect()))
    download.request("GET", "/v1/snapshot")
    paused = download.getresponse()
    assert agent.put("/v1/kv/large/0", bytes(400_000))
    freeze(node.process)
    with ThreadPoolExecutor() as pool:
        writes = [pool.submit(agent.request, "PUT", "/v1/kv/a", bytes(400_000)) for _ in range(20)]
        time.sleep(9.5)  # the pause
        node.signal(signal.SIGCONT)
    assert {write.result().status for write in writes} == {200}
    assert len(paused.read()) > len(snapshot) // 2
    assert_woken(agent, watches)
    assert not agent.logged(WARNING)


@pytest.mark.long
def test_read_waits_for_a_paused_server(site):
    """The read starts when the PING is already late, and no other tunnel can be opened."""
    node, agent = site.agent()
    with Requests(agent, watch_paths(node, 3)):
        until("the blocking queries", lambda: blocked_queries(node) == 3)
        freeze(node.process)
        with Requests(agent, ["/v1/catalog/nodes"]) as first:
            time.sleep(4.5)  # the first part of the pause
            with Requests(agent, ["/v1/catalog/nodes"]) as second:
                time.sleep(9)  # longer than the hold timeout
                node.signal(signal.SIGCONT)
                assert [status for status, _ in first.responses() + second.responses()] == [200] * 2


@pytest.mark.long
@pytest.mark.parametrize("direction", ["download", "upload"])
def test_slow_proxy_keeps_the_tunnel_for_reads(server, client_agent, direction):
    node = server(config={**COMMON, "advertise_addr": "127.0.0.2"})
    with SlowLink(node) as link:
        agent = client_agent(node, config={**COMMON, **MANY, "retry_join": [link.address]})
        node.put("/v1/kv/large", value := random.randbytes(30_000))
        paths = watch_paths(node, 1500 if direction == "upload" else 1)
        agent.get("/v1/catalog/nodes")
        link.bytes_per_s[direction] = 6000 if direction == "upload" else 2000
        with Requests(agent, paths):
            until("the blocking queries", lambda: blocked_queries(node) == len(paths))
            assert agent.request("GET", "/v1/kv/large?raw").body == value
        assert not agent.logged(WARNING)


@pytest.mark.long
def test_slow_upload_keeps_the_tunnel_for_reads(network):
    """The PING waits behind the requests. They enter the agent before its link is slowed down."""
    node = network.server(config=COMMON)
    agent = network.client_agent(node, config={**COMMON, **MANY})
    paths = watch_paths(node, 2500)
    agent.get("/v1/catalog/nodes")
    freeze(agent.process)
    with Requests(agent, paths):
        for command in (
            "ip link set eth0 gso_max_segs 1",
            "tc qdisc add dev eth0 root tbf rate 128kbit burst 4000 limit 6000",
        ):
            subprocess.run([*network.inside(agent), *command.split()], check=True)
        agent.signal(signal.SIGCONT)
        until("the blocking queries", lambda: blocked_queries(node) == len(paths))
    assert not agent.logged(WARNING)


@pytest.mark.long
def test_lock_survives_an_outage_that_is_shorter_than_its_lease(site):
    node = site.server()
    holder = site.stack.enter_context(background_command(node, "lock", "job", "sleep 600"))
    earlier = lasting(holder, node.http_port)
    until("a new query", lambda: firewall.connections(holder, node.http_port).keys() - earlier)
    with firewall.outage(node.http_port):
        time.sleep(11)  # longer than the deadline of the query's connection
    time.sleep(8)  # the lease would have ended
    assert holder.poll() is None


def traffic(network, host):
    """Return the packets and the bytes that a host has sent and received."""
    table = subprocess.check_output([*network.inside(host), "cat", "/proc/net/dev"], text=True)
    numbers = [int(each) for each in re.search(r"eth0:(.*)", table)[1].split()]
    return numbers[1] + numbers[9], numbers[0] + numbers[8]


@pytest.mark.long
@pytest.mark.parametrize("queries", [0, 5])
def test_idle_traffic_stays_near_that_of_the_previous_release(network, previous_binary, queries):
    with contextlib.ExitStack() as stack:
        agents = []
        for options in ({"binary": previous_binary}, {}):
            node = network.server(config=COMMON, **options)
            agents.append(network.client_agent(node, config=COMMON, **options))
            paths = watch_paths(node, queries) if queries else []
            stack.enter_context(Requests(agents[-1], paths))
            until("the blocking queries", lambda node=node: blocked_queries(node) == queries)
            node.disconnect()
            agents[-1].disconnect()
        time.sleep(3)  # the traffic of the start ends
        before = [traffic(network, agent) for agent in agents]
        time.sleep(60)  # a multiple of all intervals
        after = [traffic(network, agent) for agent in agents]
    for position, unit in enumerate(["packets", "bytes"]):
        previous, current = (b[position] - a[position] for a, b in zip(before, after, strict=True))
        print(f"\n{queries} blocking queries: {previous} {unit} before, {current} now")
        assert current <= 1.5 * previous
