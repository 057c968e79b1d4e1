"""A server does not keep a detected address that the other servers cannot use, and is not
passing at an address that its host has lost."""

import subprocess
import time
from pathlib import Path

import pytest

from tests.support.harness import until
from tests.support.network import ip
from tests.system.client_agents.members import health, wait_health

pytestmark = pytest.mark.ci

LONG = pytest.mark.long
DETECTED = {"bind_addr": None, "client_addr": "0.0.0.0"}
RESTART = "Restarting with a new one"
LOWEST_IPV4 = '{{ GetAllInterfaces | include "type" "IPv4" | sort "address" | attr "address" }}'
BRIDGE = [
    "link add docker0 type bridge",
    "address add 172.17.0.1/16 dev docker0",
    "link set docker0 up",
]
# The commands that create the early address, and the settings that select it.
EARLY = {
    "ipv6": (["address add fd00::12/64 dev eth0 nodad"], {}),
    "bridge": (BRIDGE, {}),
    "template": (BRIDGE, {"bind_addr": "{{ GetPrivateIP }}"}),
    "loopback": ([], {"bind_addr": LOWEST_IPV4}),
}


def create(network):
    servers = network.cluster(start=False, config=DETECTED)
    for node in servers:
        node.config.update(bootstrap_expect=3, retry_join=[s.server_address for s in servers])
    return servers


def start_before_the_lease(network, node, early):
    if early == "ipv6" and not Path("/proc/net/if_inet6").exists():
        pytest.skip("no IPv6")
    commands, settings = EARLY[early]
    node.config.update(settings)
    ip([f"address del {node.host}/24 dev eth0", *commands], network.inside(node))
    node.log_path.write_text("")
    node.start(wait=False)
    node.wait_logged("Cannot connect to a server")
    lease = [f"address add {node.host}/24 dev eth0", "route add default dev eth0"]
    ip(lease, network.inside(node))


def wait_complete(servers):
    def is_complete(node):
        nodes = node.request("GET", "/v1/catalog/nodes?stale")
        return (
            nodes.status == 200
            and {n["Address"] for n in nodes.json()} == {s.host for s in servers}
            and set(node.get("/v1/status/peers")) == {s.server_address for s in servers}
            and node.request("PUT", "/v1/kv/key", "value").status == 200
        )

    until("the final addresses", lambda: all(is_complete(node) for node in servers))


@pytest.mark.parametrize(
    ("early", "start"),
    [
        pytest.param(early, start, marks=[] if (early, start) == ("ipv6", "restart") else LONG)
        for early in EARLY
        for start in ("first", "restart")
    ],
)
def test_early_address_is_replaced(network, early, start):
    servers = create(network)
    if start == "restart":
        servers.start()
        servers[0].stop()
    else:
        for node in servers[1:]:
            node.start(wait=False)
    start_before_the_lease(network, servers[0], early)
    servers[0].wait_logged(RESTART, f"new={servers[0].host}")
    wait_complete(servers)
    assert [len(node.logged(RESTART)) for node in servers] == [1, 0, 0]


@LONG
@pytest.mark.parametrize("start", ["first", "restart"])
def test_all_servers_start_with_the_same_bridge_address(network, start):
    servers = create(network)
    for node in servers:
        node.config["ports"]["server"] = 8300
        node.config["retry_join"] = [s.host for s in servers]
    if start == "restart":
        servers.start()
        for node in servers:
            node.kill()
    for node in servers:
        start_before_the_lease(network, node, "bridge")
    for node in servers:
        node.wait_logged(RESTART)
    wait_complete(servers)


@LONG
def test_ipv6_cluster_ignores_an_ipv4_bridge(network):
    if not Path("/proc/net/if_inet6").exists():
        pytest.skip("no IPv6")
    servers = create(network)
    join = [f"[fd00::{i}]:{node.server_port}" for i, node in enumerate(servers, 1)]
    for i, node in enumerate(servers, 1):
        only_ipv6 = [
            f"address del {node.host}/24 dev eth0",
            f"address add fd00::{i}/64 dev eth0 nodad",
        ]
        ip(only_ipv6 + (BRIDGE if i == 1 else []), network.inside(node))
        node.config["retry_join"] = join
        node.start(wait=False)
    servers[0].wait_logged(RESTART, "new=fd00::1")
    until("a leader", lambda: any(node.logged("leadership acquired") for node in servers))


@LONG
def test_configured_address_is_kept_and_reported(network):
    servers = create(network)
    servers.start()
    wrong = servers[0]
    wrong.stop()
    ip(BRIDGE, network.inside(servers[1]))  # a later address changes nothing either
    wrong.config["bind_addr"] = "127.0.0.1"
    wrong.start(wait=False)
    [line, *_] = wrong.wait_logged("No cluster leader, writes")
    assert "does not connect to this server" in line
    assert " reachable" not in line
    wrong.wait_logged("does not connect to this server's advertised address", "127.0.0.1")
    servers[1].wait_logged("unreachable at its advertised address", "127.0.0.1")
    assert not any(node.logged(RESTART) for node in servers)


@LONG
def test_whole_cluster_moves(network):
    servers = create(network)
    servers.start()
    for node in servers:
        node.kill()
    for i, node in enumerate(servers):
        network.readdress(node, f"10.77.0.5{i}")
        node.host = f"10.77.0.5{i}"
    servers.start()
    wait_complete(servers)
    assert not any(node.logged(RESTART) for node in servers)


def test_servers_move_one_at_a_time_and_back_at_once(network):
    servers = create(network)
    servers.start()
    original = [node.host for node in servers]
    for i, node in enumerate(servers):
        node.stop()
        network.readdress(node, f"10.77.0.5{i}")
        node.host = f"10.77.0.5{i}"
        node.start(wait=False)
        wait_complete(servers)
        for other in servers[i + 1 :]:
            file, address = other.data_dir / "raft/addresses", node.server_address
            until("the saved address", lambda f=file, a=address: f.exists() and a in f.read_text())
    for node in servers:
        node.kill()
    for node, host in zip(servers, original, strict=True):
        ip([f"address del {node.host}/24 dev eth0"], network.inside(host))
        ip([f"address add {host}/24 dev eth0"], network.inside(host))
        node.host, node.config["retry_join"] = host, []
        node.start(wait=False)
    wait_complete(servers)


@LONG
def test_damaged_address_file_is_ignored(network):
    servers = create(network)
    servers.start()
    servers[0].stop()
    (servers[0].data_dir / "raft/addresses").write_bytes(b"1 x\n\n\0\xff \n" + b"9" * 5000)
    servers[0].start()
    wait_complete(servers)


@LONG
def test_reloaded_server_reports_its_address_instead_of_restarting(network):
    servers = create(network)
    servers.start()
    servers[0].stop()
    start_before_the_lease(network, servers[0], "bridge")
    servers[0].wait_listening()
    servers[0].request("PUT", "/v1/agent/reload")
    servers[0].wait_logged("Set bind_addr and restart this server")
    assert not servers[0].logged(RESTART)


LOST = "The host does not have the node's address"


def unready_reason(node):
    return node.request("GET", "/v1/status/ready").json().get("Reason", "")


def add_private_interface(network, node, address):
    commands = ["link add eth1 type veth peer name eth1p", "link set eth1p up", "link set eth1 up"]
    ip([*commands, f"address add {address}/24 dev eth1"], network.inside(node))


@LONG
def test_single_server_follows_only_its_own_interface(network):
    template = '{{ GetPrivateInterfaces | exclude "name" "eth0" | sort "size" | attr "address" }}'
    node = network.server(config={"bind_addr": template}, start=False)
    add_private_interface(network, node, "10.88.0.5")
    node.start()
    ip([*BRIDGE, "address del 10.88.0.5/24 dev eth1"], network.inside(node))
    wait_health(node, node.name, "critical")
    assert "10.88.0.5" in unready_reason(node)
    assert len(node.logged("[ERROR]", LOST)) == 1
    ip(["address add 10.88.0.5/24 dev eth1"], network.inside(node))
    wait_health(node, node.name, "passing")
    assert not unready_reason(node)

    commands = ["address del 10.88.0.5/24 dev eth1", "address add 10.88.0.6/24 dev eth1"]
    ip(commands, network.inside(node))
    node.wait_logged(RESTART, "old=10.88.0.5 new=10.88.0.6")
    node.wait_logged("differs from the catalog", "old=10.88.0.5 new=10.88.0.6")
    wait_health(node, node.name, "passing")
    socket_list = subprocess.check_output([*network.inside(node), "ss", "-Hltn"], text=True)
    assert f"10.88.0.6:{node.server_port}" in socket_list


@LONG
def test_server_does_not_move_to_a_floating_address(network):
    servers = create(network)
    servers.start()
    lost = servers.followers()[0]
    commands = [
        "address add 10.77.0.222/32 dev eth0",
        f"address del {lost.host}/24 dev eth0",
        "route replace 10.77.0.0/24 dev eth0",
    ]
    ip(commands, network.inside(lost))
    lost.wait_logged(LOST)
    time.sleep(20)  # the server considers an alias after 10 s, and checks for it every 5 s
    assert not lost.logged(RESTART)
    ip([f"address add {lost.host}/24 dev eth0"], network.inside(lost))
    lost.disconnect()
    wait_complete(servers)


@LONG
def test_address_of_a_server_stays_lost_after_a_restart(network):
    node = network.server(
        config={"bind_addr": "0.0.0.0", "advertise_addr": "10.88.0.5"}, start=False
    )
    add_private_interface(network, node, "10.88.0.5")
    node.start()
    until("the record", (node.data_dir / "host-address").exists)
    ip(["link del eth1"], network.inside(node))
    wait_health(node, node.name, "critical")
    before = health(node, node.name)
    node.restart()
    node.wait_logged("[ERROR]", LOST, "earlier run")
    until("the reason", lambda: "10.88.0.5" in unready_reason(node))
    assert health(node, node.name) == before
    add_private_interface(network, node, "10.88.0.5")
    wait_health(node, node.name, "passing")


@LONG
@pytest.mark.parametrize("role", ["leader", "follower"])
def test_server_that_sends_from_another_address_is_critical(network, role):
    servers = create(network)
    for node in servers:
        node.config["advertise_addr"] = node.host
    servers.start()
    until(
        "a settled cluster", lambda: servers[0].request("GET", "/v1/status/settled").status == 200
    )
    lost = servers.leader() if role == "leader" else servers.followers()[0]
    others = [node for node in servers if node is not lost]
    address = lost.host
    network.readdress(lost, "10.77.0.50")
    lost.disconnect()
    lost.host = "10.77.0.50"
    until("the reason", lambda: address in unready_reason(lost))
    leader = servers.leader(among=others)
    wait_health(leader, lost.name, "critical")
    time.sleep(10)  # the server reconnects from its new address meanwhile
    assert health(leader, lost.name)["Status"] == "critical"
    ip([f"address add {address}/24 dev eth0"], network.inside(address))
    wait_health(leader, lost.name, "passing")


@LONG
def test_running_server_follows_a_new_lease(network):
    servers = create(network)
    servers.start()
    moved = servers.followers()[0]
    ip(BRIDGE, network.inside(moved))
    network.readdress(moved, "10.77.0.50")
    moved.disconnect()
    moved.host = "10.77.0.50"
    wait_complete(servers)
    assert len(moved.logged(RESTART)) == 1
