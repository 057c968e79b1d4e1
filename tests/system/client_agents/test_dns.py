"""DNS on a client agent returns the records that a server returns."""

import socket
import threading

import dns.message
import dns.rcode
import dns.reversename
import dns.rrset
import pytest

from tests.support.firewall import connections
from tests.support.harness import until

READ_ALL = 'service_prefix "" { policy = "read" } node_prefix "" { policy = "read" }'
QUESTIONS = [
    ("web.service.consul", "A"),
    ("web.service.consul", "SRV"),
    ("v1.web.service.dc1.consul", "A"),
    ("_web._v1.service.consul", "SRV"),
    ("alias.service.consul", "A"),
    ("missing.service.consul", "A"),
    ("host-1.node.consul", "A"),
    ("empty.node.consul", "ANY"),
    ("missing.node.consul", "A"),
    ("nearby.query.consul", "SRV"),
    ("9.0.0.10.in-addr.arpa", "PTR"),
    ("0a000001.addr.dc1.consul", "A"),
    ("consul", "NS"),
    ("example.com", "A"),
]


def populate(server):
    for n in range(1, 7):
        service = {"Service": "web", "Tags": ["v1"] if n == 1 else [], "Port": 80}
        node = {"Node": f"host-{n}", "Address": f"10.0.0.{n}"}
        server.put("/v1/catalog/register", {**node, "Service": service})
    server.put("/v1/catalog/register", {"Node": "empty", "Address": "10.0.0.9"})
    alias = {"Service": "alias", "Address": "v1.web.service.consul"}
    server.put("/v1/catalog/register", {"Node": "other", "Address": "10.0.0.8", "Service": alias})
    server.call("POST", "/v1/query", {"Name": "nearby", "Service": {"Service": "web"}})


def summary(response):
    records = (record for section in response.answer for record in section)
    return dns.rcode.to_text(response.rcode()), sorted(map(str, records))


def lookup(node, name, kind="A"):
    return summary(node.query(name, kind, tcp=True))


@pytest.mark.parametrize("encrypt", [None, "A" * 43 + "="], ids=["plain", "encrypted"])
def test_agent_and_server_agree(server, client_agent, encrypt):
    node = server(config={"encrypt": encrypt})
    populate(node)
    agent = client_agent(node, config={"encrypt": encrypt})
    for name, kind in QUESTIONS:
        assert lookup(agent, name, kind) == lookup(node, name, kind), (name, kind)
    for name in ("web.service.consul", "nearby.query.consul"):  # the limit of UDP applies
        assert len(summary(agent.query(name))[1]) == len(summary(node.query(name))[1]) == 3

    node.put("/v1/catalog/deregister", {"Node": "host-1"})
    until("the removal", lambda: len(lookup(agent, "web.service.consul")[1]) == 5)
    assert lookup(agent, "host-1.node.consul")[0] == "NXDOMAIN"


def test_cached_names_resolve_without_servers_and_others_fail(server, client_agent):
    node = server(config={"ports": {"dns": -1}})
    populate(node)
    agent = client_agent(node)
    before = lookup(agent, "web.service.consul", "SRV")
    assert lookup(agent, "empty.node.consul") == ("NOERROR", ["10.0.0.9"])
    node.kill()
    assert lookup(agent, "web.service.consul", "SRV") == before
    assert lookup(agent, "host-2.node.dc1.consul") == ("NOERROR", ["10.0.0.2"])
    for name in ("alias.service.consul", "empty.node.consul", "nearby.query.consul"):
        assert lookup(agent, name) == ("SERVFAIL", [])
    node.start()
    until("a new tunnel", lambda: lookup(agent, "empty.node.consul")[0] == "NOERROR")


def test_use_cache_repeats_the_last_response_without_servers(server, client_agent):
    node = server()
    populate(node)
    agent = client_agent(node, config={"dns_config": {"use_cache": True}})
    names = ("nearby.query.consul", "empty.node.consul", "new.node.consul")
    assert [lookup(agent, name)[0] for name in names] == ["NOERROR", "NOERROR", "NXDOMAIN"]
    node.put("/v1/catalog/deregister", {"Node": "empty"})
    node.put("/v1/catalog/register", {"Node": "new", "Address": "10.0.0.7"})
    last = [lookup(agent, name) for name in names]
    assert [code for code, _ in last] == ["NOERROR", "NXDOMAIN", "NOERROR"]
    node.kill()
    assert [lookup(agent, name) for name in names] == last
    mixed = agent.query("NeW.node.consul", tcp=True)
    assert mixed.answer and str(mixed.question[0].name) == "NeW.node.consul."
    assert lookup(agent, "nearby.query.consul", "SRV") == ("SERVFAIL", [])


def test_token_of_the_agent_applies_and_not_that_of_the_server(server, client_agent):
    node = server(acl=True)
    populate(node)
    node.put("/v1/agent/token/dns", {"Token": node.create_token(READ_ALL)})
    agent = client_agent(node, acl=True)
    for name in ("web.service.consul", "empty.node.consul"):
        assert lookup(node, name)[1]
        assert lookup(agent, name) == ("REFUSED", [])

    one_host = 'service "web" { policy = "read" } node "host-3" { policy = "read" }'
    for rules, count in ((one_host, 1), (READ_ALL, 6)):
        agent.put("/v1/agent/token/dns", {"Token": node.create_token(rules)})
        assert len(lookup(agent, "web.service.consul")[1]) == count
    assert lookup(agent, "empty.node.consul") == ("NOERROR", ["10.0.0.9"])


def test_unknown_address_goes_to_the_recursor_of_the_agent(server, client_agent):
    node = server()
    populate(node)
    with socket.socket(type=socket.SOCK_DGRAM) as recursor:
        recursor.bind(("127.0.0.1", 0))
        recursor.settimeout(60)

        def respond():
            data, sender = recursor.recvfrom(512)
            response = dns.message.make_response(dns.message.from_wire(data))
            name = response.question[0].name
            response.answer.append(dns.rrset.from_text(name, 5, "IN", "PTR", "outside."))
            recursor.sendto(response.to_wire(), sender)

        thread = threading.Thread(target=respond)
        thread.start()
        agent = client_agent(node, config={"recursors": [f"127.0.0.1:{recursor.getsockname()[1]}"]})
        known, unknown = map(dns.reversename.from_address, ("10.0.0.9", "192.0.2.1"))
        assert summary(agent.query(known, "PTR"))[1] == ["empty.node.dc1.consul."]
        assert summary(agent.query(unknown, "PTR"))[1] == ["outside."]
        thread.join()


def one_host_rules(number):
    return f'service_prefix "" {{ policy = "read" }} node "host-{number}" {{ policy = "read" }}'


def test_forwarded_lookups_follow_tokens_and_changes(server, client_agent):
    node = server(acl=True, config={"serving_threads": 1})
    populate(node)
    agent = client_agent(node, acl=True)

    def hosts():
        return "".join(address[-1] for address in lookup(agent, "nearby.query.consul")[1])

    for rules, expected in (READ_ALL, "123456"), (one_host_rules(1), "1"), (one_host_rules(2), "2"):
        secret = node.create_token(rules)
        agent.put("/v1/agent/token/dns", {"Token": secret})
        assert hosts() == hosts() == expected
    token = node.get("/v1/acl/token/self", token=secret)
    policy = token["Policies"][0]
    node.put(f"/v1/acl/policy/{policy['ID']}", {**policy, "Rules": READ_ALL})
    assert hosts() == "123456"
    node.put("/v1/catalog/deregister", {"Node": "host-1"})
    assert hosts() == "23456"
    node.delete(f"/v1/acl/token/{token['AccessorID']}")
    assert hosts() == ""


def test_reload_with_the_same_token_needs_no_new_connection(server, client_agent):
    """A new handshake can fail, for example on a host whose clock is wrong."""
    node = server(acl=True)
    populate(node)
    tokens = {"tokens": {"dns": node.create_token(READ_ALL)}}
    agent = client_agent(node, acl=True, config={"acl": tokens, "serving_threads": 1})
    port = node.server_address.rpartition(":")[2]

    def forward():
        assert lookup(agent, "nearby.query.consul")[1]
        return set(connections(agent.process, port))

    before = forward()
    agent.reload()
    assert before and before <= forward()


def register_alias(node, service, query):
    instance = {"ID": query, "Service": service, "Address": f"{query}.query.consul"}
    node.put("/v1/catalog/register", {"Node": "host-6", "Address": "10.0.0.6", "Service": instance})


def test_alias_of_a_prepared_query_has_its_addresses(server, client_agent):
    node = server(config={"serving_threads": 1})
    populate(node)
    agent = client_agent(node)
    register_alias(node, "db", "primary")

    def expect(*addresses):
        for each in node, agent:
            assert lookup(each, "db.service.consul")[1] == [*addresses, "primary.query.consul."]

    expect()
    query = {"Name": "primary", "Service": {"Service": "web", "Tags": ["v1"]}}
    path = "/v1/query/" + node.call("POST", "/v1/query", query)["ID"]
    expect("10.0.0.1")
    node.put("/v1/catalog/deregister", {"Node": "host-1"})
    expect()
    node.put(path, {**query, "Service": {"Service": "db"}})  # a loop
    assert set(lookup(agent, "db.service.consul")[1]) <= {"10.0.0.6", "primary.query.consul."}


def test_each_query_behind_an_alias_uses_its_own_token(server):
    node = server(acl=True)
    populate(node)

    def create_query(name, service, host):
        token = node.create_token(one_host_rules(host)) if host else ""
        query = {"Name": name, "Token": token, "Service": {"Service": service}}
        node.call("POST", "/v1/query", query)

    create_query("outer", "db", 6)
    hosts = {f"inner-{i}": i % 5 for i in range(15)}  # more tokens than a reader keeps compiled
    for name, host in hosts.items():
        create_query(name, "web", host)
        register_alias(node, "db", name)
    response = node.query("outer.query.consul", "SRV", tcp=True)
    assert len(summary(response)[1]) == len(hosts)
    found = {str(each.name): list(map(str, each)) for each in response.additional}
    assert found == {f"{name}.query.consul.": [f"10.0.0.{n}"] for name, n in hosts.items() if n}
