"""A server does not keep a detected address that the other servers cannot use."""

from pathlib import Path

import pytest

from tests.support.harness import until
from tests.support.network import ip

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
