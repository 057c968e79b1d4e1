"""Joining, listing, removing and authenticating datacenters."""

import pytest

from tests.support.harness import until
from tests.support.pki import Pki
from tests.support.ports import free_ports, free_subnet
from tests.system.datacenters.federation import (
    KEY,
    UNKNOWN,
    gauge,
    settings,
    wait_federated,
    wait_saved,
    wait_unreachable,
    wan_members,
)

pytestmark = pytest.mark.ci

OTHER_KEY = "YmJiYmJiYmJiYmJiYmJiYg=="
SERVER_KEY = "Y2NjY2NjY2NjY2NjY2NjYw=="
VERIFY = {"verify_incoming": True, "verify_server_hostname": True}


def join_error(node, peer):
    return node.output("join", "-wan", peer.server_address, status=1)


def join_output(node, peer):
    return node.request("PUT", f"/v1/agent/join/{peer.server_address}?wan=1").text


def test_members_are_saved_after_a_failed_write(server):
    first, second = server(config=settings("dc1")), server(config=settings("dc2"))
    path = first.data_dir / "wan-servers.bin"
    path.mkdir()
    first.output("join", "-wan", second.server_address)
    until("the file of the peer", (second.data_dir / path.name).is_file)
    wait_saved(second, first)
    wait_federated(first, second)
    first.wait_logged("Cannot save the servers of the other datacenters")
    path.rmdir()
    until("the file", path.is_file)
    wait_saved(first, second)


def test_one_join_connects_all_servers_and_survives_a_restart_of_all(cluster, server):
    first = cluster(config=settings("dc1"))
    second = server(config=settings("dc2"))
    third = server(config=settings("dc3", second))
    assert "Successfully joined" in first[1].output("join", "-wan", second.server_address)
    assert "dc2" in first[1].get("/v1/catalog/datacenters")
    wait_federated(*first, second, third)

    names = first[0].get("/v1/catalog/datacenters")
    assert names[0] == "dc1" and sorted(names) == ["dc1", "dc2", "dc3"]
    assert f"{third.name}.dc3" in first[2].output("members", "-wan")
    assert "using WAN coordinates" in first[0].output("rtt", "-wan", f"{third.name}.dc3")
    coordinates = {d["Datacenter"]: d for d in first[0].get("/v1/coordinate/datacenters")}
    assert [entry["Node"] for entry in coordinates["dc3"]["Coordinates"]] == [third.name]

    for each in [*first, second, third]:
        each.kill()
    first.start()
    second.start()
    wait_unreachable(second, "dc3")
    until("dc2", lambda: first[0].request("GET", "/v1/status/leader?dc=dc2").status == 200)


def wan_stats(node):
    stats = node.get("/v1/agent/self")["Stats"]
    pool = stats["serf_wan"]
    return int(stats["consul"]["known_datacenters"]), int(pool["members"]), int(pool["failed"])


def test_the_wan_pool_of_a_single_datacenter_has_all_its_servers(cluster, client_agent):
    servers = cluster(config=settings("dc1", autopilot={"cleanup_dead_servers": False}))
    wait_federated(*servers)
    node, (other, failed) = servers.leader(), servers.followers()
    for each in (node, client_agent(servers)):
        assert wan_members(each) == {f"{s.name}.dc1": True for s in servers}
        [datacenter] = each.get("/v1/coordinate/datacenters")
        assert {entry["Node"] for entry in datacenter["Coordinates"]} == {s.name for s in servers}
    assert "using WAN coordinates" in node.output("rtt", "-wan", f"{other.name.upper()}.dc1")
    assert "NODE.DATACENTER" in node.output("rtt", "-wan", other.name, status=1)

    failed.kill()
    until("the failure", lambda: wan_stats(node) == (1, 3, 1))
    assert "No node found" in node.output("force-leave", "-wan", failed.name, status=1)
    assert "without -wan" in node.output("force-leave", "-wan", f"{failed.name}.dc1", status=1)
    assert "No node found" in node.output("force-leave", f"{failed.name}.dc1", status=1)
    assert wan_stats(node) == (1, 3, 1) and len(node.get("/v1/status/peers")) == 3
    node.output("force-leave", failed.name)
    wait_federated(node, other)
    assert wan_stats(node) == (1, 2, 0)


def test_a_server_without_a_wan_port_has_no_wan_pool(server):
    node = server(config=settings("dc1", ports={"serf_wan": -1}))
    assert wan_members(node) == {} and node.get("/v1/coordinate/datacenters") == []
    assert "serf_wan" not in node.get("/v1/agent/self")["Stats"]


def test_a_custom_wan_port_accepts_joins_if_it_is_free(server):
    [port] = free_ports(1)
    first = server(config=settings("dc1", ports={"serf_wan": port}))
    second = server(config=settings("dc2", retry_join_wan=[f"127.0.0.1:{port}"]))
    wait_federated(first, second)
    assert wan_stats(first) == (2, 2, 0)

    third = server(config=settings("dc3", ports={"serf_wan": port}))
    assert third.logged("not at ports.serf_wan")
    third.output("join", "-wan", first.server_address)


def test_a_server_that_leaves_its_cluster_is_removed_everywhere(cluster, server):
    first = cluster(config=settings("dc1"))
    second = server(config=settings("dc2", first[0]))
    wait_federated(*first, second)
    first[2].output("leave")
    first[2].wait_exit()
    wait_federated(first[0], first[1], second)


def test_force_leave_removes_a_datacenter_from_all_servers(cluster, server):
    first = cluster(size=2, config=settings("dc1"))
    second = server(config=settings("dc2", first[0]))
    wait_federated(*first, second)
    name = f"{second.name}.dc2"
    assert "is alive" in first[0].output("force-leave", "-wan", name, status=1)

    second.stop()
    for each in first:
        assert second.server_address in wait_unreachable(each, "dc2")
    assert wan_members(first[0])[name] is False
    assert gauge(first[0], "wan.unreachable_datacenters") == 1
    first[0].output("force-leave", "-wan", name)
    until("the removal", lambda: first[1].get("/v1/catalog/datacenters") == ["dc1"])
    assert first[1].request("GET", "/v1/kv/a?dc=dc2").text == UNKNOWN
    assert gauge(first[1], "wan.unreachable_datacenters") == 0


def test_advertise_addr_wan_is_the_address_for_other_datacenters(server):
    config = settings("dc1", bind_addr="0.0.0.0", advertise_addr="127.0.0.1")
    first = server(config={**config, "advertise_addr_wan": "127.0.0.7"})
    second = server(config=settings("dc2", first))
    wait_federated(first, second)
    addresses = {m["Name"]: m["Addr"] for m in second.get("/v1/agent/members?wan=1")}
    assert addresses[f"{first.name}.dc1"] == "127.0.0.7"
    node = second.get(f"/v1/catalog/node/{first.name}?dc=dc1")["Node"]
    assert (node["Address"], node["TaggedAddresses"]["wan"]) == ("127.0.0.1", "127.0.0.7")


def test_a_datacenter_name_belongs_to_one_cluster(server):
    first, namesake = server(config=settings("dc1")), server(config=settings("dc1"))
    assert 'two clusters have the datacenter name "dc1"' in join_error(namesake, first)
    second = server(config=settings("dc2", first))
    wait_federated(first, second)
    assert 'two clusters have the datacenter name "dc1"' in join_error(namesake, second)


def test_a_join_reports_a_refusal_instead_of_a_closed_port(server):
    subnet = free_subnet()
    first = server(host=f"{subnet}1", config=settings("dc1"))
    namesake = server(host=f"{subnet}2", start=False, config=settings("dc1"))
    # A join without a port tries the server port of the caller, and then its serf port.
    namesake.config["ports"]["server"] = first.config["ports"]["server"]
    namesake.start()
    assert "two clusters" in namesake.output("join", "-wan", f"{subnet}1", status=1)


def test_a_failed_datacenter_keeps_its_name_until_it_is_removed(server):
    first = server(config=settings("dc1"))
    second, namesake = server(config=settings("dc2", first)), server(config=settings("dc2"))
    wait_federated(first, second)
    second.stop()
    wait_unreachable(first, "dc2")
    assert "force-leave -wan" in join_error(namesake, first)
    first.restart()
    assert "force-leave -wan" in join_error(namesake, first)
    first.output("force-leave", "-wan", f"{second.name}.dc2")
    namesake.output("join", "-wan", first.server_address)
    wait_federated(first, namesake)


@pytest.mark.parametrize("has_same_name", [False, True])
def test_a_new_server_learns_which_cluster_has_a_name(cluster, server, has_same_name):
    real = server(config=settings("dc1"))
    second = cluster(config=settings("dc2", real))
    third = server(config=settings("dc3", second[0]))
    others = [*second, third]
    wait_federated(real, *others)
    real.put("/v1/kv/cluster", b"real")
    real.stop()
    duplicate = server(start=False, config=settings("dc1", *others))
    if has_same_name:
        duplicate.name = duplicate.config["node_name"] = real.name
    duplicate.start()
    for replaced in (second[2], third):
        replaced.kill()
        replaced.wipe()
        replaced.config["retry_join_wan"].append(duplicate.server_address)
        replaced.start()
        until("the refusal", lambda node=replaced: "two clusters" in join_output(duplicate, node))
    for each in others:
        wait_unreachable(each, "dc1")
    real.start()
    wait_federated(real, *others)
    for each in others:
        assert each.request("GET", "/v1/kv/cluster?raw&dc=dc1").text == "real"


def test_a_removal_reaches_a_server_that_was_down(server):
    first = server(config=settings("dc1"))
    second, third = (server(config=settings(name, first)) for name in ("dc2", "dc3"))
    wait_federated(first, second, third)
    for each in (third, second):
        each.stop()
        wait_unreachable(first, each.config["datacenter"])
    first.output("force-leave", "-wan", f"{second.name}.dc2")
    first.restart()
    third.start()
    wait_federated(first, third)
    second.start()
    wait_federated(first, second, third)


def test_join_errors_name_the_cause(server, client_agent):
    first = server(config=settings("dc1"))
    closed = server(config=settings("dc2", ports={"serf_wan": -1}))
    assert "ports.serf_wan" in join_error(first, closed)
    assert "ports.serf_wan" in join_error(closed, first)
    assert "only a server" in join_error(client_agent(first), closed)
    closed.stop()
    assert "refused" in join_error(first, closed)


@pytest.mark.parametrize(
    ("own", "other", "error"),
    [
        ({"encrypt": KEY}, {"encrypt": OTHER_KEY}, "encryption keys differ"),
        ({"encrypt": KEY}, {}, "only one of the two servers has a cluster encryption key"),
        ({"encrypt": KEY, "encrypt_servers": SERVER_KEY}, {"encrypt": KEY}, "keys differ"),
    ],
)
def test_a_datacenter_needs_the_keys_of_a_server(server, own, other, error):
    first = server(config=settings("dc1", **own))
    stranger = server(config=settings("dc3", **other))
    assert error in join_error(stranger, first)
    assert error in join_error(first, stranger)
    second = server(config=settings("dc2", first, **own))
    wait_federated(first, second)
    assert first.put("/v1/kv/a?dc=dc2", b"1") is True


def test_a_certificate_must_name_the_datacenter_of_its_server(server, release_binary, tmp_path):
    pki = Pki(release_binary, tmp_path)

    def start(name, pair):
        return server(config=settings(name, tls={"internal_rpc": pki.stanza(pair, **VERIFY)}))

    first = start("dc1", pki.server)
    second = start("dc2", pki.issue("-server", "-dc=dc2"))
    second.output("join", "-wan", first.server_address)
    wait_federated(first, second)
    assert first.put("/v1/kv/a?dc=dc2", b"1") is True

    # It has a certificate of the CA, but for dc2, and does not verify names itself.
    tls = {"internal_rpc": pki.stanza(pki.issue("-server", "-dc=dc2"), verify_outgoing=True)}
    impostor = server(config=settings("dc3", tls=tls))
    assert "server.dc3.consul" in join_error(impostor, first)
    assert "server.dc3.consul" in join_error(first, impostor)
    assert "uses TLS" in join_error(server(config=settings("dc4")), first)
    assert first.get("/v1/catalog/datacenters") == ["dc1", "dc2"]


def test_reload_applies_the_name_check(server, release_binary, tmp_path):
    pki = Pki(release_binary, tmp_path)

    def start(name):
        stanza = pki.stanza(pki.server, verify_incoming=True, verify_outgoing=True)
        return server(config=settings(name, tls={"internal_rpc": stanza}))

    def set_name_check(value):
        first.config["tls"]["internal_rpc"]["verify_server_hostname"] = value
        first.reload()

    first, misnamed = start("dc1"), start("dc2")
    set_name_check(True)
    assert "server.dc2.consul" in join_error(misnamed, first)
    assert "server.dc2.consul" in join_error(first, misnamed)
    set_name_check(False)
    first.output("join", "-wan", misnamed.server_address)
    wait_federated(first, misnamed)
