"""Port 8300 is never more open than the HTTP API."""

import contextlib

import pytest

from tests.support import releases
from tests.support.availability import CONNECTION_ERRORS, repeating, request_once
from tests.support.harness import until
from tests.support.pki import Pki
from tests.system.datacenters.federation import wait_federated, wait_saved, wan_members
from tests.system.tls.membership import has_leader, members, wait_formed

pytestmark = pytest.mark.ci

KEY = "YWFhYWFhYWFhYWFhYWFhYQ=="
LOOKUP = "/v1/health/service/web?passing&stale"
REMEDY = ("needs a key", "encrypt", "allow_unauthenticated_peers = true")
# The tests can still use the HTTP API of such a server, but another host cannot write.
CLOSED = {"http_config": {"allow_write_http_from": ["10.77.0.254/32"]}}
STRICT_ACLS = {"acl": True, "config": {"allow_unauthenticated_peers": None}}


def start_peer(network, kind, target, config=None):
    """Start a host that tries to become a client agent, a server or a datacenter of target."""
    addresses = [target.server_address]
    role = {
        "agent": {"server": None, "bootstrap_expect": None, "retry_join": addresses},
        "server": {"bootstrap_expect": None, "retry_join": addresses},
        "datacenter": {"datacenter": "dc2", "retry_join_wan": addresses},
    }[kind]
    peer = network.server(start=False, name=kind, config={**role, **(config or {})})
    peer.start(wait=False)
    return peer


def is_listed(node, peer):
    return peer.name in members(node) or f"{peer.name}.dc2" in wan_members(node)


def assert_refused(node, peer, *words):
    peer.wait_logged(*words)
    node.wait_logged(peer.host, *words)
    assert not is_listed(node, peer)


def assert_admitted(node, peer):
    until(f"{peer.name} to be a member", lambda: is_listed(node, peer))


@pytest.mark.parametrize("kind", ["agent", "server", "datacenter"])
def test_minimal_server_refuses_another_host(network, kind):
    node = network.server(start=False, config={"client_addr": None})
    node.start(wait=False)
    node.wait_logged("leader")
    peer = start_peer(network, kind, node)
    peer.wait_logged(*REMEDY)
    node.wait_logged(peer.host, *REMEDY)
    assert (node.data_dir / "raft/cluster").read_text().strip() not in peer.log()


@pytest.mark.parametrize("kind", ["agent", "server", "datacenter"])
def test_setting_admits_a_host_after_a_reload(network, kind):
    node = network.server(config=CLOSED)
    peer = start_peer(network, kind, node)
    assert_refused(node, peer, *REMEDY)
    node.config["allow_unauthenticated_peers"] = True
    node.reload()
    assert_admitted(node, peer)


@pytest.mark.parametrize(
    "options",
    [
        STRICT_ACLS,
        {"config": {"http_config": {"block_endpoints": ["/v1/snapshot"]}}},
        {"config": {**CLOSED, "encrypt": KEY, "encrypt_verify_incoming": False}},
        {"config": {**CLOSED, "encrypt_servers": KEY}},
    ],
    ids=["acls", "blocked-endpoint", "optional-key", "server-key-only"],
)
def test_restricted_http_api_closes_the_port(network, options):
    node = network.server(**options)
    assert_refused(node, start_peer(network, "agent", node), *REMEDY)


def test_refused_server_is_not_advised_to_bootstrap(network):
    node = network.server(config=CLOSED)
    peer = start_peer(network, "server", node, {"bootstrap_expect": 1})

    def reason():
        text = peer.request("GET", "/v1/status/ready").text
        return "has refused this server" in text and text

    assert "-bootstrap" not in until("the reason", reason)


def test_acls_of_the_cluster_close_the_port(network):
    """A server without the setting acl.enabled follows the cluster."""
    node = network.server(**STRICT_ACLS)
    node.config["acl"] = None
    node.restart()
    assert_refused(node, start_peer(network, "agent", node), *REMEDY)


def test_http_at_another_address_does_not_open_the_port(network):
    host = network.add_namespace()
    network.add_address(host, "172.17.0.1")
    node = network.server(host=host, start=False, config={"client_addr": "172.17.0.1"})
    node.start(wait=False)
    start_peer(network, "agent", node).wait_logged(*REMEDY)


@pytest.mark.parametrize("kind", ["agent", "server", "datacenter"])
@pytest.mark.parametrize(
    "config", [{"client_addr": "0.0.0.0"}, {**CLOSED, "encrypt": KEY}], ids=["open-http", "key"]
)
def test_host_is_admitted(network, kind, config):
    node = network.server(config=config)
    assert_admitted(node, start_peer(network, kind, node, config))


def test_required_certificates_need_no_key(network, release_binary, tmp_path):
    pki = Pki(release_binary, tmp_path)
    tls = {"internal_rpc": pki.stanza(pki.server, verify_incoming=True, verify_outgoing=True)}
    config = {**CLOSED, "tls": tls}
    node = network.server(config=config)
    for kind in ("agent", "server"):
        assert_admitted(node, start_peer(network, kind, node, config))


def test_agent_on_the_same_host_needs_no_key(network):
    node = network.server(config=CLOSED)
    assert_admitted(node, network.client_agent(node, host=node.host))


def test_closed_server_does_not_replicate_to_a_host_that_it_has_dialed(network):
    node = network.server(config=CLOSED)
    peer = network.server(start=False, config={"bootstrap_expect": None})
    peer.start(wait=False)
    peer.wait_listening()
    response = node.request("PUT", f"/v1/agent/join/{peer.server_address}")
    assert response.status == 500
    assert "needs a key" in response.text
    assert not has_leader(peer)
    assert not is_listed(node, peer)


@pytest.mark.parametrize("kind", ["agent", "server", "datacenter"])
def test_allowed_cidrs_apply_despite_a_key(network, kind):
    setting = "serf_wan_allowed_cidrs" if kind == "datacenter" else "serf_lan_allowed_cidrs"
    node = network.server(config={"encrypt": KEY, setting: ["10.77.0.1/32"]})
    peer = start_peer(network, kind, node, {"encrypt": KEY})
    assert_refused(node, peer, "is outside " + setting)
    node.config[setting] = ["192.0.2.0/24", "10.77.0.0/30"]
    node.restart()
    assert_admitted(node, peer)


def test_invalid_cidr_prevents_the_start(server):
    node = server(start=False, config={"serf_lan_allowed_cidrs": ["10.0.0.0"]})
    node.start(wait=False)
    assert node.wait_exit() == 1
    assert node.logged("serf_lan_allowed_cidrs", "10.0.0.0", "CIDR")


def test_single_server_has_an_unpredictable_cluster_id(server):
    node = server(config={"node_id": "6f1c0d52-8a4e-4c7b-9d13-2b5e7a90c4f8"})
    first = (node.data_dir / "raft/cluster").read_text()
    node.stop()
    node.wipe()
    node.start()
    assert (node.data_dir / "raft/cluster").read_text() != first


def look_up(nodes):
    """Require the instance in the first successful response, like a client with failover."""
    for node in nodes:
        with contextlib.suppress(*CONNECTION_ERRORS):
            response = request_once(node, "GET", LOOKUP)
            if response.status == 200:
                assert len(response.json()) == 1, f"{node.name} omits the instance"
                return
    pytest.fail("no node has responded to a lookup")


def test_keyless_cluster_keeps_its_members_in_an_upgrade(network, binary, previous_binary):
    old = {"binary": previous_binary, "config": {**CLOSED, "datacenter": "dc1"}}
    servers = network.cluster(**old)
    agent = network.client_agent(list(servers), **old)
    remote = network.server(binary=previous_binary, config={**CLOSED, "datacenter": "dc2"})
    remote.put(f"/v1/agent/join/{servers[0].server_address}?wan=1")
    wait_federated(*servers, remote)
    for node in servers:
        wait_saved(node, remote)
        wait_saved(remote, node)
    everyone = [*servers, agent, remote]
    servers[0].put("/v1/agent/service/register", {"Name": "web", "Address": "10.0.0.9"})
    until("the instance", lambda: agent.get(LOOKUP))

    with repeating(lambda: look_up([agent, *servers]), 0.02):
        for program in (binary, previous_binary, binary):
            for node in everyone:
                releases.switch(node, program)
                wait_formed([*servers, agent])
                wait_federated(*servers, remote)

    # An agent leaves when its host shuts down, and must be able to return.
    agent.stop()
    until("the node's removal", lambda: servers[0].get(f"/v1/catalog/node/{agent.name}") is None)
    agent.start()
    assert not any(node.logged("needs a key") for node in everyone)
    assert_refused(servers[0], start_peer(network, "agent", servers[0]), *REMEDY)
