"""An agent that starts or stops refuses queries, so that resolvers use their next server."""

import contextlib
import os
import socket

import dns.edns
import dns.flags
import dns.message
import dns.query
import dns.rcode
import pytest

from tests.support.harness import TIMEOUT_S, client_options, until
from tests.support.pki import Pki
from tests.support.ports import free_ports
from tests.system.datacenters.federation import start_unready
from tests.system.dns.helpers import register
from tests.system.tls.helpers import connect_tls

WEB = "web.service.consul"


def assert_not_ready(response):
    assert response.rcode() == dns.rcode.REFUSED
    assert [option.code for option in response.options] == [dns.edns.EDECode.NOT_READY]


def first_response(node):
    """Repeat a query while the port is closed, and return the first response."""

    def attempt():
        with socket.socket(type=socket.SOCK_DGRAM) as sock:
            sock.settimeout(TIMEOUT_S)
            sock.connect((node.host, node.dns_port))
            sock.send(dns.message.make_query(WEB, "A", use_edns=0).to_wire())
            with contextlib.suppress(ConnectionRefusedError):
                return [dns.message.from_wire(sock.recv(512))]
        return None

    return until("a DNS response", attempt, interval_s=0.005)[0]


@contextlib.contextmanager
def stalled_restart(node):
    """Restart the node. During the block it cannot open its store, because a file does not load."""
    node.stop()
    path = node.data_dir / "serf" / "local.keyring"
    content = path.read_bytes()
    path.unlink()
    os.mkfifo(path)
    node.start(wait=False)
    yield
    with path.open("wb") as pipe:
        path.unlink()
        path.write_bytes(content)
        pipe.write(content)


@pytest.mark.parametrize("address", ["127.0.0.1", "0.0.0.0"])
def test_a_slow_start_refuses_until_it_has_the_result(server, address):
    node = server(config={"encrypt": "A" * 43 + "=", "addresses": {"dns": address}})
    register(node, "host", "10.0.0.1", {"Service": "web"})
    with stalled_restart(node):
        assert_not_ready(first_response(node))
        host = "127.0.0.2" if address == "0.0.0.0" else address  # the response must come from it
        plain = dns.query.udp(dns.message.make_query(WEB, "A"), host, TIMEOUT_S, node.dns_port)
        assert plain.rcode() == dns.rcode.REFUSED and plain.edns == -1
        with pytest.raises(ConnectionRefusedError):
            node.query(WEB, tcp=True)

    def is_served():
        response = node.query(WEB, use_edns=0)
        if not response.answer:
            assert_not_ready(response)
        return response.answer

    until("the instance", is_served, interval_s=0)
    assert node.query(WEB, tcp=True).answer


def test_a_slow_start_refuses_tls_connections(server, binary, tmp_path):
    (tmp_path / "pki").mkdir()
    pki, port = Pki(binary, tmp_path / "pki"), free_ports(1)[0]
    tls = {"https": pki.stanza(pki.server)}
    node = server(config={"encrypt": "A" * 43 + "=", "ports": {"dns_tls": port}, "tls": tls})
    register(node, "host", "10.0.0.1", {"Service": "web"})

    def query():
        message = dns.message.make_query(WEB, "A", use_edns=0)
        with connect_tls(port, pki.context()) as connection:
            dns.query.send_tcp(connection, message)
            return dns.query.receive_tcp(connection)[0]

    def is_served():
        with contextlib.suppress(ConnectionRefusedError):
            response = query()
            if not response.answer:
                assert_not_ready(response)
            return response.answer
        return False

    with stalled_restart(node):
        assert_not_ready(first_response(node))
        with pytest.raises(ConnectionRefusedError):
            query()
    until("the instance", is_served, interval_s=0.005)


@pytest.mark.ci
def test_a_restart_without_a_quorum_serves_the_stored_data(cluster):
    servers = cluster()
    register(servers[0], "host", "10.0.0.1", {"Service": "web"})
    node = servers.followers()[0]
    until("the replication", lambda: node.query(WEB).answer)
    for each in servers:
        if each is not node:
            each.kill()
    node.stop()
    node.start(wait=False)
    assert_not_ready(first_response(node))
    until("the stored instance", lambda: first_response(node).answer)


def test_agents_without_a_leader_refuse(server):
    node = start_unready(server, config={"bootstrap_expect": 3})
    assert_not_ready(first_response(node))
    agent = start_unready(server, **client_options(node))
    assert_not_ready(first_response(agent))
    for each in (node, agent):
        each.wait_listening()
        each.request("GET", "/v1/status/leader")  # it responds when the serving threads run
        for name in (WEB, "web.query.consul", "host.node.consul"):
            for tcp in (False, True):
                assert_not_ready(each.query(name, tcp=tcp, use_edns=0))
        assert each.query(WEB, want_dnssec=True).ednsflags == dns.flags.DO  # RFC 3225


@pytest.mark.parametrize("kind", [socket.SOCK_DGRAM, socket.SOCK_STREAM], ids=["udp", "tcp"])
def test_a_port_conflict_stops_the_start_before_the_store_opens(server, kind):
    node = server()
    node.stop()
    node.wipe()
    with socket.socket(type=kind) as other:
        other.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
        other.bind((node.host, node.dns_port))
        if kind == socket.SOCK_STREAM:
            other.listen()
        node.start(wait=False)
        assert node.wait_exit() == os.EX_TEMPFAIL
    assert node.logged(f"cannot listen on {node.host}:{node.dns_port} (DNS): Address already")
    assert not list(node.data_dir.rglob("*.mdb"))


def test_a_stop_refuses_the_queries_that_wait(server):
    with (
        socket.socket(type=socket.SOCK_DGRAM) as recursor,
        socket.socket(type=socket.SOCK_DGRAM) as client,
    ):
        port = free_ports(1)[0]
        recursor.bind(("127.0.0.1", port))
        config = {"recursors": [f"127.0.0.1:{port}"], "dns_config": {"recursor_timeout": "60s"}}
        node = server(config=config)
        for each in (recursor, client):
            each.settimeout(TIMEOUT_S)
        query = dns.message.make_query("www.example.test", "A", use_edns=0)
        client.sendto(query.to_wire(), (node.host, node.dns_port))
        recursor.recv(512)
        node.stop()
        assert_not_ready(dns.message.from_wire(client.recv(512)))
