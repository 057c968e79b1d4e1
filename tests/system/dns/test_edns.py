"""EDNS flags and response codes, and CNAME targets that need a recursor."""

import dns.edns
import dns.flags
import dns.rcode
import dns.rdatatype
import pytest

from tests.system.dns.helpers import register
from tests.system.dns.recursor import (
    CHAIN,
    COOKIE_NAME,
    LARGE_ADDRESSES,
    LARGE_NAME,
    QUERIED_NAMES,
    RECORDS,
    running_recursor,
)


@pytest.fixture(scope="module")
def node(module_server):
    with running_recursor() as recursor:
        node = module_server(config={"recursors": [recursor]})
        for name, address in (("large", LARGE_NAME), ("chain", CHAIN[0])):
            register(node, name, "10.0.0.1", {"Service": name, "Address": address})
        yield node


def addresses(response):
    records = [record for rrset in response.answer for record in rrset]
    return {record.address for record in records if record.rdtype == dns.rdatatype.A}


@pytest.mark.parametrize("do_bit", [False, True])
@pytest.mark.parametrize("name", ["consul.service.consul", "none.service.consul", "refused.test"])
def test_do_bit_is_copied(node, name, do_bit):
    response = node.query(name, use_edns=0, want_dnssec=do_bit)
    assert (response.edns, bool(response.ednsflags & dns.flags.DO)) == (0, do_bit)


@pytest.mark.parametrize("tcp", [False, True])
@pytest.mark.parametrize("name", ["consul.service.consul", "www.example.test"])
def test_unknown_edns_version_gets_badvers(node, name, tcp):
    response = node.query(name, tcp=tcp, use_edns=1, want_dnssec=True)
    assert (response.rcode(), response.edns, response.answer) == (dns.rcode.BADVERS, 0, [])


def test_bad_cookie_reaches_the_client(node):
    cookie = dns.edns.GenericOption(dns.edns.OptionType.COOKIE, b"12345678")
    assert node.query(COOKIE_NAME, use_edns=0, options=[cookie]).rcode() == dns.rcode.BADCOOKIE


def test_large_cname_target_has_addresses_over_udp(node):
    found = addresses(node.query("large.service.consul"))
    assert found and found <= set(LARGE_ADDRESSES)


def test_long_cname_chain_is_truncated_and_complete_over_tcp(node):
    assert node.query("chain.service.consul").flags & dns.flags.TC
    assert addresses(node.query("chain.service.consul", tcp=True)) == {RECORDS["A"]}


def test_resolver_gets_no_addresses_for_another_type(node):
    response = node.query("large.service.consul", "MX", want_dnssec=True)
    assert [rrset.rdtype for rrset in response.answer] == [dns.rdatatype.CNAME]


def test_query_keeps_its_split_group_while_the_recursor_responds(node):
    register(node, "v2", "10.0.0.2", {"Service": "web", "Tags": ["v2"]})
    splits = [{"Tag": "v2", "Weight": 50}, {"Tag": "v3", "Weight": 50}]
    node.put("/v1/kv/routes/web/_split", {"Splits": splits, "Lookups": True})
    for n in range(20):
        host = f"canary{n}.example.test."
        register(node, "v3", "10.0.0.3", {"Service": "web", "Tags": ["v3"], "Address": host})
        responses = (node.query("web.service.consul") for _ in range(1000))
        response = next(each for each in responses if host in QUERIED_NAMES)
        assert response.answer[0].rdtype == dns.rdatatype.CNAME
