"""Limits on stale data, in DNS and in the HTTP API."""

import json
import socket
from concurrent.futures import ThreadPoolExecutor

import dns.message
import dns.query
import dns.rcode
import pytest

from tests.support.harness import TIMEOUT_S, until

pytestmark = pytest.mark.long

WEB = {"Name": "web", "ID": "web-1", "Address": "127.0.0.51"}
PIPELINED = 300  # more than the read buffer of a connection holds
TRANSPORTS = (dns.query.udp, dns.query.tcp)
QUESTIONS = {
    ("web.service.consul", "A"): "NOERROR",
    ("web.service.consul", "SRV"): "NOERROR",
    ("prepared.query.consul", "A"): "NOERROR",
    ("missing.service.consul", "A"): "NXDOMAIN",
    ("51.0.0.127.in-addr.arpa", "PTR"): "NOERROR",
}


def resolve(server, name="web.service.consul", kind="A", send=dns.query.udp):
    response = send(dns.message.make_query(name, kind), server.host, TIMEOUT_S, server.dns_port)
    return dns.rcode.to_text(response.rcode())


def rcodes(server):
    """Return the response codes of QUESTIONS, which must be equal over both transports."""
    udp, tcp = ({q: resolve(server, *q, send) for q in QUESTIONS} for send in TRANSPORTS)
    return udp if udp == tcp else None


def last_contact_ms(server):
    return int(server.request("GET", "/v1/catalog/services?stale").headers["X-Consul-LastContact"])


@pytest.fixture
def recursor():
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as listener:
        listener.bind(("127.0.0.1", 0))
        listener.settimeout(TIMEOUT_S)
        yield listener


@pytest.mark.parametrize("dns_config", [{"allow_stale": False}, {"max_stale": "1ns"}])
def test_a_follower_confirms_dns_responses_with_the_leader(cluster, recursor, dns_config):
    address = f"127.0.0.1:{recursor.getsockname()[1]}"
    servers = cluster(config={"dns_config": dns_config, "recursors": [address]})
    leader, follower = servers.leader(), servers.followers()[0]
    for n in range(20):
        name, send = f"s{n}.service.consul", TRANSPORTS[n % 2]
        assert resolve(follower, name, send=send) == "NXDOMAIN"
        leader.put("/v1/agent/service/register", {**WEB, "Name": f"s{n}", "ID": f"s{n}"})
        assert resolve(follower, name, send=send) == "NOERROR"

    with socket.create_connection((follower.host, follower.dns_port), TIMEOUT_S) as connection:
        query = dns.message.make_query("s0.service.consul", "A").to_wire()
        connection.sendall((len(query).to_bytes(2, "big") + query) * PIPELINED)
        connection.shutdown(socket.SHUT_WR)
        for _ in range(PIPELINED):
            assert dns.query.receive_tcp(connection)[0].rcode() == dns.rcode.NOERROR

    for other in servers:
        if other is not follower:
            other.kill()
    assert resolve(follower, "s0.service.consul") == "SERVFAIL"
    with ThreadPoolExecutor(1) as pool:
        result = pool.submit(resolve, follower, "example.org")
        query, sender = recursor.recvfrom(4096)
        recursor.sendto(dns.message.make_response(dns.message.from_wire(query)).to_wire(), sender)
        assert result.result() == "NOERROR"
    follower.stop()  # with a request to the leader still pending


def test_a_partitioned_former_leader_reports_its_stale_data(network):
    config = {"performance": {"rpc_hold_timeout": "3s"}, "serving_threads": 1}
    servers = network.cluster(3, config=config)
    lone = servers.leader()
    lone.config["dns_config"] = {"max_stale": "2s"}
    (lone.directory / "agent.json").write_text(json.dumps(lone.config))
    lone.put("/v1/agent/reload")
    lone.put("/v1/agent/service/register", WEB)
    lone.call("POST", "/v1/query", {"Name": "prepared", "Service": {"Service": "web"}})
    assert rcodes(lone) == QUESTIONS
    limited = "/v1/catalog/services?max_stale=2s"
    index = lone.request("GET", limited).headers["X-Consul-Index"]

    network.isolate(lone)
    # The query begins on a current server and ends on a stale one, which has its response cached.
    assert lone.request("GET", f"{limited}&index={index}&wait=5s").status == 500
    assert last_contact_ms(lone) > 2000
    assert rcodes(lone) == dict.fromkeys(QUESTIONS, "SERVFAIL")
    assert resolve(lone, "example.org") == "REFUSED"  # not ours, and there is no recursor
    assert lone.request("GET", limited).status == 500

    network.heal()
    until("responses", lambda: rcodes(lone) == QUESTIONS)
    until("a recent last contact", lambda: last_contact_ms(lone) < 2000)


def test_a_server_that_starts_without_a_leader_has_data_of_unknown_age(cluster):
    servers = cluster()
    servers[0].put("/v1/agent/service/register", WEB)
    until("replication", lambda: resolve(servers[2]) == "NOERROR")
    for each in servers:
        each.kill()
    lone = servers[2]
    lone.start(wait=False)
    until("stale reads", lambda: lone.request("GET", "/v1/catalog/services?stale").status == 200)
    assert resolve(lone) == "NOERROR"
    assert last_contact_ms(lone) > 24 * 3600 * 1000

    lone.config["dns_config"] = {"max_stale": "24h"}
    lone.kill()
    lone.start(wait=False)
    until("stale reads", lambda: lone.request("GET", "/v1/catalog/services?stale").status == 200)
    assert resolve(lone) == "SERVFAIL"
