"""The settings of an agent apply to its responses, whichever process builds them."""

import socket
import threading
from types import SimpleNamespace

import dns.edns
import dns.flags
import dns.message
import dns.rrset
import pytest

from tests.support.harness import client_options, until
from tests.system.datacenters.federation import lookup, settings, wait_federated

OWN = {
    "domain": "own.test",
    "alt_domain": "alt.test",
    "translate_wan_addrs": True,
    "discovery_max_stale": "1h",
    "http_config": {"response_headers": {"X-Own": "yes"}},
    "dns_config": {
        "only_passing": True,
        "node_ttl": "11s",
        "service_ttl": {"db": "12s", "d*": "13s", **{f"other-{i}": "1s" for i in range(50)}},
        "a_record_limit": 4,
        "udp_answer_limit": 2,
        "enable_truncate": True,
        "disable_compression": True,
        "enable_additional_node_meta_txt": False,
        "soa": {"min_ttl": 14, "refresh": 15, "retry": 16, "expire": 17},
    },
}
QUESTIONS = [
    ("db.service", "A"),
    ("_db._tcp.service", "SRV"),
    ("missing.service", "A"),
    ("db-1.node", "A"),
    ("empty.node", "A"),
    ("primary.query", "A"),
    ("primary.query", "SRV"),
]


def populate(node):
    for n in range(1, 7):
        check = {"Name": "up", "ServiceID": "db", "Status": "passing" if n > 1 else "warning"}
        host = {"Node": f"db-{n}", "Address": f"10.0.0.{n}", "NodeMeta": {"rack": "7"}}
        node.put("/v1/catalog/register", {**host, "Service": {"Service": "db"}, "Check": check})
    empty = {"Node": "empty", "Address": "10.0.0.9", "NodeMeta": {"rack": "7"}}
    node.put("/v1/catalog/register", empty)
    external = {"Node": "cloud", "Address": "db.example.test", "NodeMeta": {"rack": "8"}}
    node.put("/v1/catalog/register", {**external, "Service": {"Service": "rds"}})
    for name, service in ("primary", "db"), ("hosted", "rds"):
        node.call("POST", "/v1/query", {"Name": name, "Service": {"Service": service}})


@pytest.fixture(scope="module")
def world(module_server):
    """Only the agents "own" and "dc2" have the settings."""
    dc1 = module_server(config=settings("dc1", serving_threads=1))
    dc2 = module_server(config=settings("dc2", dc1, serving_threads=1, **OWN))
    own = module_server(**client_options(dc1, config=OWN))
    plain = module_server(**client_options(dc1))
    wait_federated(dc1, dc2)
    populate(dc1)
    populate(dc2)
    return SimpleNamespace(dc1=dc1, dc2=dc2, own=own, plain=plain)


def shape(node, name, kind, tcp):
    """Return all of a response that does not depend on the datacenter or on chance."""
    response = node.query(name, kind, tcp=tcp)
    sections = [
        sorted((records.rdtype, records.ttl) for records in section for _ in records)
        for section in response.sections[1:]
    ]
    soa = [(r.refresh, r.retry, r.expire, r.minimum) for each in response.authority for r in each]
    return response.flags, sections, soa


@pytest.mark.parametrize("tcp", [False, True])
@pytest.mark.parametrize(("name", "kind"), QUESTIONS)
def test_dns_responses_are_those_of_a_server_with_the_same_settings(world, name, kind, tcp):
    default = shape(world.dc1, f"{name}.dc1.consul", kind, tcp)
    own = shape(world.dc2, f"{name}.dc2.own.test", kind, tcp)
    assert own != default
    for datacenter in "dc1", "dc2":
        for node in world.dc1, world.plain:
            assert shape(node, f"{name}.{datacenter}.consul", kind, tcp) == default
        for node in world.dc2, world.own:
            for domain in "own.test", "alt.test":
                assert shape(node, f"{name}.{datacenter}.{domain}", kind, tcp) == own


def test_names_and_compression_are_those_of_the_agent(world):
    assert lookup(world.own, "9.0.0.10.in-addr.arpa", "PTR")[1] == ["empty.node.dc1.own.test."]
    targets = lookup(world.own, "db.service.dc2.alt.test", "SRV", tcp=True)[1]
    assert targets == [f"1 1 0 db-{n}.node.dc2.alt.test." for n in range(2, 7)]
    assert lookup(world.own, "empty.node.consul")[0] == "REFUSED"
    nsid = {"use_edns": 0, "options": [dns.edns.GenericOption(dns.edns.NSID, b"")]}
    response = world.own.query("empty.node.dc2.own.test", **nsid)
    assert response.options[0].to_wire() == world.own.name.encode()
    with socket.socket(type=socket.SOCK_DGRAM) as client:
        client.settimeout(60)
        query = dns.message.make_query("empty.node.own.test", "A").to_wire()
        client.sendto(query, (world.own.host, world.own.dns_port))
        assert client.recv(512).count(b"\x05empty") == 2


def test_reload_and_failover_use_the_current_settings(world, client_agent):
    service = {"Service": "spare", "Failover": {"Datacenters": ["dc2"]}}
    world.dc1.call("POST", "/v1/query", {"Name": "far", "Service": service})
    spare = {"Node": "spare", "Address": "10.0.1.1", "Service": {"Service": "spare"}}
    world.dc2.put("/v1/catalog/register", spare)
    agent = client_agent(world.dc1, name="reloaded", config={"domain": "third.test"})
    for ttl in 5, 6:
        many = {f"other-{i}": "1s" for i in range(1000)}  # they do not fit into a query
        agent.config["dns_config"] = {"service_ttl": {**many, "spare": f"{ttl}s", "*": "9s"}}
        agent.reload()
        assert agent.query("spare.service.dc2.third.test").answer[0].ttl == ttl
        agent.config["dns_config"] = {"service_ttl": {"spare": f"{ttl}s"}}
        agent.reload()
        assert agent.query("far.query.third.test").answer[0].ttl == ttl


@pytest.fixture
def recursor():
    """The address of a recursor that resolves every name to 192.0.2.1."""
    with socket.socket(type=socket.SOCK_DGRAM) as udp:
        udp.bind(("127.0.0.1", 0))

        def respond():
            while (received := udp.recvfrom(512))[0]:
                response = dns.message.make_response(dns.message.from_wire(received[0]))
                name = response.question[0].name
                response.answer.append(dns.rrset.from_text(name, 0, "IN", "A", "192.0.2.1"))
                udp.sendto(response.to_wire(), received[1])

        thread = threading.Thread(target=respond)
        thread.start()
        yield "{}:{}".format(*udp.getsockname())
        udp.sendto(b"", udp.getsockname())
        thread.join()


def test_recursors_of_the_agent_resolve_an_external_name(world, client_agent, recursor):
    agent = client_agent(world.dc1, name="recursing", config={"recursors": [recursor]})
    for name in "hosted.query", "cloud.node.dc2", "rds.service.dc2":
        for options in {}, {"use_edns": 0}:
            found = lookup(agent, f"{name}.consul", **options)
            assert found == ("NOERROR", ["192.0.2.1", "db.example.test."])
        assert agent.query(f"{name}.consul").flags & dns.flags.RA
        assert lookup(world.plain, f"{name}.consul")[1] == ["db.example.test."]
    assert '"rack=8"' in str(agent.query("cloud.node.dc2.consul").additional[0])


def test_recursors_of_a_server_apply_only_if_the_agent_has_none(server, client_agent, recursor):
    dc1 = server(config=settings("dc1", recursors=[recursor]))
    dc2 = server(config=settings("dc2", dc1))
    with socket.socket(type=socket.SOCK_DGRAM) as closed:
        closed.bind(("127.0.0.1", 0))
        unreachable = "{}:{}".format(*closed.getsockname())
    plain = client_agent(dc1, name="plain")
    own = client_agent(dc1, name="own", config={"recursors": [unreachable]})
    wait_federated(dc1, dc2)
    populate(dc1)
    populate(dc2)
    for name in "hosted.query", "cloud.node", "rds.service.dc2":
        assert lookup(plain, f"{name}.consul")[1] == ["192.0.2.1", "db.example.test."]
        assert lookup(own, f"{name}.consul")[1] == ["db.example.test."]
    assert lookup(plain, "db.example.test")[0] == "REFUSED"


@pytest.mark.ci
def test_staleness_limit_of_the_agent_applies_without_a_leader(cluster, client_agent):
    servers = cluster(size=2)
    strict = client_agent(servers[0], config={"dns_config": {"allow_stale": False}})
    lenient = client_agent(servers[0], config={"discovery_max_stale": "1h"})
    servers[0].put("/v1/catalog/register", {"Node": "empty", "Address": "10.0.0.9"})
    assert lookup(strict, "empty.node.consul")[1] == ["10.0.0.9"]
    for node in strict, lenient:
        until("a connection to one server", lambda node=node: node.logged("Synced node info"))
    follower = servers.followers()[0]
    servers.leader().kill()
    until("a failure", lambda: lookup(strict, "empty.node.consul")[0] == "SERVFAIL")
    until("a stale result", lambda: lookup(lenient, "empty.node.consul")[1] == ["10.0.0.9"])
    assert lenient.get("/v1/catalog/nodes") == follower.get("/v1/catalog/nodes?stale")


@pytest.mark.parametrize("path", ["health/service/db", "catalog/nodes", "health/state/any"])
def test_http_headers_and_consistency_are_those_of_the_agent(world, path):
    names = "X-Consul-Effective-Consistency", "X-Own", "X-Consul-Translate-Addresses"

    def headers(node, query):
        response = node.request("GET", f"/v1/{path}?{query}")
        return [response.headers.get_all(name) for name in names]

    for query in "dc=dc1", "dc=dc2":
        for node in world.own, world.dc2:
            assert headers(node, query) == [["stale"], ["yes"], ["true"]]
            assert headers(node, query + "&consistent")[0] == ["consistent"]
        for node in world.plain, world.dc1:
            assert headers(node, query) == [["leader"], None, None]


def test_query_times_of_the_agent_end_a_forwarded_watch(world, client_agent):
    config = {"default_query_time": "100ms", "max_query_time": "200ms"}
    agent = client_agent(world.dc1, name="impatient", config=config)
    index = agent.request("GET", "/v1/kv/idle").headers["X-Consul-Index"]
    for wait in "", "&wait=10m":  # otherwise the client's timeout expires
        assert agent.request("GET", f"/v1/kv/idle?index={index}{wait}").status == 404
