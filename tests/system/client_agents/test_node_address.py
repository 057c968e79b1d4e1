"""A client agent keeps its address while the host has it, and is not passing at a lost one.

The agent reaches its server through eth0. Most tests advertise an address of eth1, so that the
connection survives its loss.
"""

import signal
import time
from pathlib import Path

import pytest

from tests.support.harness import until
from tests.support.network import ip
from tests.system.client_agents.members import connected_server, health, node_record, wait_health

pytestmark = pytest.mark.ci

LONG = pytest.mark.long
OLD, NEW, BRIDGE = "10.88.0.5", "10.88.0.6", "172.17.0.1"
ADD_OLD, DELETE_OLD = (f"address {verb} {OLD}/24 dev eth1" for verb in ("add", "del"))
ADD_NEW = f"address add {NEW}/24 dev eth1"
# Like GetPrivateIP, it prefers the largest network, and therefore the bridge.
TEMPLATE = '{{ GetPrivateInterfaces | exclude "name" "eth0" | sort "size" | attr "address" }}'
LOST = "The host does not have the node's address"
CHANGED = "The node's address has changed"
NOTICE_S = 1.5  # the agent examines a change of the interfaces within this time


def interface(name, address):
    return [
        f"link add {name} type veth peer name {name}p",
        f"link set {name}p up",
        f"link set {name} up",
        f"address add {address} dev {name}",
    ]


DOCKER = interface("docker0", f"{BRIDGE}/16")


def start_agent(network, leader, config, address=f"{OLD}/24", **options):
    agent = network.client_agent(leader, config=config, start=False, **options)
    ip(interface("eth1", address), network.inside(agent))
    agent.start()
    return agent


def wait_address(leader, agent, address):
    until(address, lambda: (node_record(leader, agent.name) or {}).get("Address") == address)
    wait_health(leader, agent.name, "passing")


def wait_unready(agent, text):
    def has_reason():
        response = agent.request("GET", "/v1/status/ready")
        return response.status == 503 and text in response.json()["Reason"]

    until(f"the reason {text!r}", has_reason)


def test_address_stays_until_its_interface_has_another(network):
    leader = network.server()
    agent = start_agent(network, leader, {"bind_addr": TEMPLATE})
    ip(DOCKER, network.inside(agent))
    agent.config["node_meta"] = {"hello": "again"}
    agent.reload()
    until("the reload", lambda: "hello" in node_record(leader, agent.name)["Meta"])
    leader.restart()
    until("the connection", lambda: connected_server(agent))
    assert node_record(leader, agent.name)["Address"] == OLD

    ip([DELETE_OLD, ADD_NEW], network.inside(agent))
    wait_address(leader, agent, NEW)
    assert set(node_record(leader, agent.name)["TaggedAddresses"].values()) == {NEW}
    until("agent/self", lambda: agent.get("/v1/agent/self")["Member"]["Addr"] == NEW)
    assert len(agent.logged(CHANGED)) == len(agent.logged(f"old={OLD} new={NEW} reason=")) == 1
    leader.wait_logged("[WARN]", f"node={agent.name} old={OLD} new={NEW}")

    agent.restart()
    wait_address(leader, agent, BRIDGE)
    assert agent.logged("[WARN]", "previous run", f"old={NEW} new={BRIDGE}")


@pytest.mark.parametrize(
    ("config", "loss", "repair"),
    [
        pytest.param({"bind_addr": TEMPLATE}, DELETE_OLD, ADD_OLD, id="template"),
        pytest.param({"bind_addr": OLD}, DELETE_OLD, ADD_OLD, id="bind", marks=LONG),
        pytest.param({"advertise_addr": OLD}, DELETE_OLD, ADD_OLD, id="advertise", marks=LONG),
        pytest.param(
            {"bind_addr": TEMPLATE}, "link set eth1 down", "link set eth1 up", id="down", marks=LONG
        ),
    ],
)
def test_node_is_critical_while_its_address_is_lost(network, config, loss, repair):
    leader = network.server()
    agent = start_agent(network, leader, config)
    ip([*DOCKER, loss], network.inside(agent))
    wait_health(leader, agent.name, "critical")
    wait_unready(agent, OLD)
    assert len(agent.logged("[ERROR]", LOST, f"address={OLD} interface=eth1")) == 1
    ip([repair], network.inside(agent))
    wait_health(leader, agent.name, "passing")
    until("readiness", lambda: agent.request("GET", "/v1/status/ready").status == 200)
    assert node_record(leader, agent.name)["Address"] == OLD
    assert not agent.logged(CHANGED)


def test_node_is_critical_while_its_ipv6_address_is_a_duplicate(network):
    address = "fd88::5"
    entry = f"{address}/64 dev eth0"
    leader = network.server()
    agent = network.client_agent(leader, config={"advertise_addr": address}, start=False)
    host, other_host = network.inside(agent), network.inside(leader)
    ip([f"address add {entry} nodad"], host)
    agent.start()
    wait_address(leader, agent, address)
    ip([f"address add {entry} nodad"], other_host)
    ip([f"address del {entry}", f"address add {entry}"], host)
    wait_health(leader, agent.name, "critical")
    agent.wait_logged("[ERROR]", "failed duplicate address detection", f"address={address}")
    ip([f"address del {entry}"], other_host)
    ip([f"address del {entry}", f"address add {entry} nodad"], host)
    wait_address(leader, agent, address)


@LONG
def test_flap_has_no_lasting_effect(network):
    leader = network.server(config={"agent_failure_timeout": "1m"})
    agent = start_agent(network, leader, {"bind_addr": TEMPLATE})
    session = agent.put("/v1/session/create")["ID"]
    before = health(leader, agent.name)
    ip([*DOCKER, "address add 10.99.0.1/24 dev eth1"], network.inside(agent))
    time.sleep(NOTICE_S)  # the agent learns that the alias is not a replacement
    ip([DELETE_OLD], network.inside(agent))
    agent.wait_logged(LOST)
    ip([ADD_OLD], network.inside(agent))
    until("the connection", lambda: connected_server(agent))
    assert not agent.logged(CHANGED)
    assert health(leader, agent.name) == before
    assert leader.get(f"/v1/session/info/{session}")

    ip([DELETE_OLD], network.inside(agent))
    wait_address(leader, agent, "10.99.0.1")
    ip([ADD_OLD], network.inside(agent))
    wait_address(leader, agent, OLD)


@LONG
def test_node_does_not_move_to_a_floating_address(network):
    leader = network.server()
    floating = "address add 10.88.0.222/32 dev eth1"
    early, late, moving = (start_agent(network, leader, {"bind_addr": TEMPLATE}) for _ in range(3))
    for agent in (early, moving):
        ip([floating], network.inside(agent))
    time.sleep(NOTICE_S)  # the agents learn that they already had the address
    ip([DELETE_OLD], network.inside(early))
    ip([DELETE_OLD, floating], network.inside(late))
    ip([DELETE_OLD, ADD_NEW], network.inside(moving))
    wait_address(leader, moving, NEW)
    time.sleep(10 + 2 * NOTICE_S)  # the agents consider aliases after 10 s
    for agent in (early, late):
        wait_health(leader, agent.name, "critical")
        ip([ADD_OLD], network.inside(agent))
        wait_address(leader, agent, OLD)
        assert not agent.logged(CHANGED)


@pytest.mark.parametrize("setting", ["advertise_addr", pytest.param("bind_addr", marks=LONG)])
def test_address_stays_lost_after_a_restart(network, setting):
    leader = network.server()
    agent = start_agent(network, leader, {setting: OLD, "leave_on_terminate": False})
    record = agent.data_dir / "host-address"
    until("the record", record.exists)
    agent.stop()
    ip(["link del eth1"], network.inside(agent))
    agent.start(wait=False)
    agent.wait_logged("[ERROR]", LOST, "NAT", f"file={record}")
    wait_unready(agent, OLD)
    wait_health(leader, agent.name, "critical")
    record.unlink()
    agent.restart()
    wait_address(leader, agent, OLD)


@LONG
def test_node_is_critical_while_its_interface_has_lost_the_carrier(network):
    leader = network.server()
    config = {"advertise_addr": OLD, "leave_on_terminate": False}
    lost, flapping = (start_agent(network, leader, config) for _ in range(2))
    bridged, unplugged = (network.client_agent(leader, config=config, start=False) for _ in "ab")
    port = ["link add port type veth peer name portp", "link set portp up"]
    bridge = ["link add eth1 type bridge", "link set port master eth1 up", "link set eth1 up"]
    ip([*port, *bridge, ADD_OLD], network.inside(bridged))
    ip([*interface("eth1", f"{OLD}/24"), "link set eth1p down"], network.inside(unplugged))
    time.sleep(NOTICE_S)  # the kernel delays changes of the carrier by up to 1 s
    bridged.start()
    unplugged.start()
    ip(["link del port"], network.inside(bridged))
    ip(["link set eth1p down"], network.inside(flapping))
    time.sleep(3 * NOTICE_S)  # longer than an address may be missing
    ip(["link set eth1p up"], network.inside(flapping))

    ip(["link set eth1p down"], network.inside(lost))
    lost.wait_logged("[ERROR]", "has no carrier", f"address={OLD}")
    wait_health(leader, lost.name, "critical")
    lost.stop()
    lost.start(wait=False)
    wait_unready(lost, OLD)
    ip(["link set eth1p up"], network.inside(lost))
    wait_address(leader, lost, OLD)
    for agent in (flapping, bridged, unplugged):
        assert health(leader, agent.name)["Status"] == "passing"
        assert not agent.logged("[ERROR]", "agent.address")


@pytest.mark.parametrize("setting", ["advertise_addr", "bind_addr"])
def test_address_may_be_behind_nat(network, setting):
    leader = network.server()
    agent = network.client_agent(leader, config={setting: "192.0.2.1"})
    wait_address(leader, agent, "192.0.2.1")
    assert agent.logged(f"{setting} is not an address of this host")


def test_bind_addr_of_an_earlier_lease_is_lost(network):
    leader = network.server()
    agent = network.client_agent(leader, config={"bind_addr": OLD}, start=False)
    ip(interface("eth1", f"{NEW}/24"), network.inside(agent))
    agent.start(wait=False)
    agent.wait_logged(LOST)
    wait_unready(agent, OLD)
    assert node_record(leader, agent.name) is None
    ip([ADD_OLD], network.inside(agent))
    wait_address(leader, agent, OLD)


def test_address_of_a_dummy_interface_needs_no_link(network):
    leader = network.server()
    agent = network.client_agent(leader, config={"advertise_addr": OLD}, start=False)
    # These are the flags of a dummy interface, which not every kernel has.
    dummy = ["link add eth1 type veth peer name eth1p", "link set eth1 arp off", ADD_OLD]
    ip(dummy, network.inside(agent))
    agent.start(wait=False)
    wait_address(leader, agent, OLD)


@LONG
def test_loss_is_noticed_among_very_many_addresses(network):
    leader = network.server()
    agent = start_agent(network, leader, {"bind_addr": OLD})
    aliases = [f"address add 10.99.{i // 250}.{i % 250}/32 dev lo" for i in range(1100)]
    ip([*aliases, DELETE_OLD], network.inside(agent))
    wait_health(leader, agent.name, "critical")
    ip([ADD_OLD], network.inside(agent))
    wait_health(leader, agent.name, "passing")


def test_address_change_requires_node_write(network):
    leader = network.server(acl=True)
    agent = start_agent(network, leader, {"bind_addr": TEMPLATE}, acl=True)
    ip([DELETE_OLD, ADD_NEW], network.inside(agent))
    wait_unready(agent, "node:write")
    wait_health(leader, agent.name, "critical")
    assert node_record(leader, agent.name)["Address"] == OLD
    token = leader.create_token(f'node "{agent.name}" {{ policy = "write" }}')
    agent.config["acl"]["tokens"] = {"agent": token}
    agent.write_config()
    agent.signal(signal.SIGHUP)
    wait_address(leader, agent, NEW)


@LONG
def test_ipv6_address_is_replaced(network):
    if not Path("/proc/net/if_inet6").exists():
        pytest.skip("no IPv6")
    leader = network.server()
    config = {"bind_addr": '{{ GetInterfaceIP "eth1" }}'}
    agent = start_agent(network, leader, config, address="fd00::5/64 nodad")
    ip(["address del fd00::5/64 dev eth1"], network.inside(agent))
    wait_health(leader, agent.name, "critical")
    ip(["address add fd00::6/64 dev eth1 nodad"], network.inside(agent))
    wait_address(leader, agent, "fd00::6")


@LONG
def test_default_address_follows_its_interface(network):
    leader = network.server()
    agent = network.client_agent(leader, config={"bind_addr": None})
    ip(DOCKER, network.inside(agent))
    network.readdress(agent, "10.77.0.50")
    wait_address(leader, agent, "10.77.0.50")


@LONG
@pytest.mark.parametrize("bind_addr", [None, "{{ GetPrivateIP }}"])
def test_address_from_before_the_lease_is_corrected(network, bind_addr):
    leader = network.server()
    config = {"bind_addr": bind_addr, "client_addr": "0.0.0.0"}
    agent = network.client_agent(leader, config=config, start=False)
    ip([f"address del {agent.host}/24 dev eth0", *DOCKER], network.inside(agent))
    agent.start(wait=False)
    agent.wait_logged("Failed to connect to the server")
    lease = [f"address add {agent.host}/24 dev eth0", "route add default dev eth0"]
    ip(lease, network.inside(agent))
    wait_address(leader, agent, agent.host)
    assert agent.logged(CHANGED, f"old={BRIDGE} new={agent.host}")


@LONG
@pytest.mark.parametrize("bind_addr", [None, '{{ GetInterfaceIP "eth0|wan0" }}'])
def test_address_follows_a_new_lease_on_another_interface(network, bind_addr):
    leader = network.server()
    agent = network.client_agent(leader, config={"bind_addr": bind_addr})
    rename = ["link set eth0 down", "link set eth0 name wan0", "link set wan0 up"]
    lease = [f"address del {agent.host}/24 dev wan0", "address add 10.77.0.50/24 dev wan0"]
    ip([*DOCKER, *rename, *lease], network.inside(agent))
    wait_address(leader, agent, "10.77.0.50")


@LONG
def test_address_that_is_lost_before_the_first_connection_is_replaced(network):
    leader = network.server()
    config = {"bind_addr": None, "client_addr": "0.0.0.0"}
    agent = network.client_agent(leader, config=config, start=False)
    ip([f"address del {agent.host}/24 dev eth0", *DOCKER], network.inside(agent))
    agent.start(wait=False)
    agent.wait_logged("Failed to connect to the server")
    ip(["link del docker0"], network.inside(agent))
    agent.wait_logged(LOST)
    ip([f"address add {agent.host}/24 dev eth0"], network.inside(agent))
    wait_address(leader, agent, agent.host)


@LONG
def test_node_moves_neither_to_a_fallback_nor_to_a_new_bridge(network):
    leader = network.server()
    config = {"bind_addr": '{{ GetPrivateInterfaces | sort "size" | attr "address" }}'}
    agents = [start_agent(network, leader, config, address=f"{OLD}/20") for _ in range(2)]
    ip(["link del eth1"], network.inside(agents[0]))  # the template now selects eth0
    ip(["link del eth1", *DOCKER], network.inside(agents[1]))
    time.sleep(10 + 2 * NOTICE_S)  # the agents consider other interfaces after 10 s
    for agent in agents:
        wait_health(leader, agent.name, "critical")
        assert not agent.logged(CHANGED)
