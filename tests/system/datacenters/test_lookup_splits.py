"""A lookup in another datacenter follows the split of that datacenter."""

import dns.rdatatype
import pytest

from tests.system.client_agents.lookup_splits import (
    ADDRESSES,
    KEY,
    READ_CATALOG,
    SPLIT,
    look_up,
    register_all,
    resolve,
    set_split,
    wait_resolved_to,
)
from tests.system.datacenters.federation import secondary, settings, wait_federated, wait_known
from tests.system.dns.helpers import register
from tests.system.dns.recursor import QUERIED_NAMES, running_recursor

pytestmark = pytest.mark.ci

REMOTE = "web.service.dc2.consul"


def test_the_named_datacenter_decides(server, client_agent):
    dc1 = server(acl=True, config=settings("dc1"))
    dc2 = server(**secondary("dc2", dc1))
    wait_federated(dc1, dc2)
    reader = dc1.create_token(READ_CATALOG)
    wait_known(dc2, reader)
    dc1.put("/v1/agent/token/dns", {"Token": reader})
    tokens = {"agent": dc1.token, "dns": reader}
    agent = client_agent(dc1, acl=True, config={"acl": {"tokens": tokens}})
    register_all(dc1)
    register_all(dc2)
    set_split(dc1, 100, 0)
    set_split(dc2, 0, 100)
    assert dc2.request("GET", f"/v1/kv/{KEY}", token=reader).status == 403

    for node in (dc1, agent):
        assert look_up(node, "&dc=dc1", token=reader) == ({"v1"}, "v1=100 v2=0")
        assert resolve(node, "web.service.dc1.consul") == {"v1"}
        for mode in ("", "&stale", "&consistent", "&cached"):
            assert look_up(node, f"&dc=dc2{mode}", token=reader) == ({"v2"}, "v1=0 v2=100")
        assert resolve(node, REMOTE) == {"v2"}

    dc2.delete(SPLIT)
    for node in (dc1, agent):
        assert look_up(node, "&dc=dc2", token=reader) == (set(ADDRESSES), None)
        wait_resolved_to(node, set(ADDRESSES), REMOTE)
        assert resolve(node) == {"v1"}


def test_the_translated_address_decides_the_family(server):
    dc1 = server(config=settings("dc1", translate_wan_addrs=True))
    dc2 = server(config=settings("dc2", dc1))
    wait_federated(dc1, dc2)
    for tag, address in ADDRESSES.items():
        tagged = {"wan": {"Address": f"2001:db8::{address[-1]}"}}
        instance = {"Name": "Web", "ID": tag, "Tags": [tag], "Address": address}
        dc2.put("/v1/agent/service/register", instance | {"TaggedAddresses": tagged})
    set_split(dc2, 0, 100)
    found = dc1.query(REMOTE, "AAAA").answer
    assert [record.address for each in found for record in each] == ["2001:db8::2"]


def test_forwarded_query_keeps_its_group_while_the_recursor_responds(server, client_agent):
    """The query that makes an agent resolve the canary's host name must return the canary."""
    with running_recursor() as recursor:
        dc1 = server(config=settings("dc1", recursors=[recursor]))
        dc2 = server(config=settings("dc2", dc1))
        plain = client_agent(dc1, name="plain")
        recursing = client_agent(dc1, name="recursing", config={"recursors": [recursor]})
        wait_federated(dc1, dc2)
        register(dc2, "stable", "10.0.0.1", {"Service": "web", "Tags": ["v1"]})
        canary = {"Service": "web", "Tags": ["v2"]}
        register(dc2, "canary", "10.0.0.2", canary)
        set_split(dc2, 50, 50)
        for n, node in enumerate([dc1, plain, recursing] * 20):
            host = f"remote{n}.example.test."
            register(dc2, "canary", "10.0.0.2", {**canary, "Address": host})
            responses = (node.query(REMOTE, tcp=n % 2 == 1) for _ in range(1000))
            response = next(each for each in responses if host in QUERIED_NAMES)
            assert response.answer[0].rdtype == dns.rdatatype.CNAME, node.name
