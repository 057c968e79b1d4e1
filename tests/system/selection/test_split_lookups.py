"""DNS and health queries at a server follow a traffic split that has the option Lookups."""

from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import dns.flags
import dns.rcode
import pytest

from tests.support.harness import until
from tests.support.zones import health, ids, register
from tests.system.selection.callers import (
    KEY,
    NAME,
    address_sets,
    document,
    fractions,
    records,
    responses,
    set_split,
    srv_weights,
)

HEADER = "X-Rollcall-Split"
PASSING = "/v1/health/service/web?passing"
LOOKUPS = 4000  # 3% and 7% are more than five standard deviations from 5%
ALL = "a1 a2 b1 c1"


def add(node, name, tag, port=80, **fields):
    """The service is called Web, because the key of its split is in lower case."""
    register(node, name, "Web", meta={}, Tags=[tag], Port=port, **fields)


@pytest.fixture(scope="module")
def shared(module_server):
    return module_server()


@pytest.fixture
def empty(shared):
    yield shared
    shared.delete("/v1/kv/routes/?recurse")
    for each in shared.get("/v1/catalog/service/web"):
        shared.put("/v1/catalog/deregister", {"Node": each["Node"]})


@pytest.fixture
def node(empty):
    for port, (name, tag) in enumerate({"a1": "v2", "a2": "v2", "b1": "v3", "c1": "v9"}.items(), 1):
        add(empty, name, tag, port)
    return empty


def resolved(node, name=NAME):
    return " ".join(sorted(set().union(*address_sets(node, 200, name))))


def test_each_address_response_has_one_group(node):
    set_split(node, v2=95, v3=5)
    shares = fractions(address_sets(node, LOOKUPS))
    assert set(shares) == {frozenset({"a1", "a2"}), frozenset({"b1"})}
    assert 0.03 < shares[frozenset({"b1"})] < 0.07


def test_address_response_gives_no_reason_for_a_second_draw(server):
    node = server(config={"dns_config": {"enable_truncate": True}})
    for number in range(1, 43):
        add(node, f"a{number}", "v2" if number <= 40 else "v3")
    set_split(node, v2=50, v3=50)
    for options, sizes in [({}, {2, 3}), ({"use_edns": 0, "payload": 4096}, {2, 8})]:
        found = list(responses(node, 600, **options))
        assert {len(records(each)) for each in found} == sizes
        assert not any(each.flags & dns.flags.TC for each in found)
    assert len({record for each in found for record in records(each)}) == 42
    set_split(node, v2=100, v3=0)
    assert node.query(NAME).flags & dns.flags.TC
    assert len(records(node.query(NAME, tcp=True))) == 40


def test_srv_weights_express_the_shares(node):
    set_split(node, v2=95, v3=5)
    assert fractions(srv_weights(node)) == pytest.approx({1: 0.475, 2: 0.475, 3: 0.05}, abs=1e-4)
    assert srv_weights(node, "_web._tcp.service.consul") == srv_weights(node)


@pytest.mark.parametrize("options", [{}, {"use_edns": 0, "payload": 1232, "want_dnssec": True}])
def test_srv_response_that_does_not_fit_has_one_group(empty, options):
    for number in range(30):
        add(empty, f"a{number}", "v2" if number < 20 else "v3", 2 if number < 20 else 3)
    set_split(empty, v2=80, v3=20)
    found = list(responses(empty, 300, "SRV", **options))
    ports = Counter(frozenset(record.port for record in records(each)) for each in found)
    assert fractions(ports) == pytest.approx({frozenset({2}): 0.8, frozenset({3}): 0.2}, abs=0.13)
    assert {bool(each.flags & dns.flags.TC) for each in found} == {bool(options)}
    for each in found:
        targets = {record.target for record in records(each)}
        assert {rrset.name for rrset in each.additional} <= targets
    assert len(records(empty.query(NAME, "SRV", tcp=True))) == 30


def test_health_query_omits_instances_without_a_share(node):
    set_split(node, v2=100, v3=0)
    response = node.request("GET", PASSING)
    assert (ids(response.json()), response.headers[HEADER]) == ("a1 a2", "v2=100 v3=0")
    assert {row["Service"]["Weights"]["Passing"] for row in response.json()} == {1}


def test_only_a_reader_of_the_service_gets_the_header(server):
    node = server(acl=True)
    nodes = 'node_prefix "" { policy = "read" }\n'
    stranger = node.create_token(nodes)
    reader = node.create_token(nodes + 'service "Web" { policy = "read" }')

    def seen(token):
        response = node.request("GET", PASSING, token=token)
        return ids(response.json()), response.headers[HEADER]

    set_split(node, v2=100, v3=0)
    for _ in range(2):  # the second responses can come from the cache
        assert (seen(node.token), seen(stranger)) == (("", "v2=100 v3=0"), ("", None))
    add(node, "a1", "v2")
    add(node, "b1", "v3")
    for _ in range(2):
        assert seen(reader) == ("a1", "v2=100 v3=0")
        assert seen(stranger) == seen("") == ("", None)


def test_lookups_that_choose_instances_ignore_the_split(node):
    set_split(node, v2=100, v3=0)
    node.call("POST", "/v1/query", {"Name": "all-web", "Service": {"Service": "web"}})
    register(node, "d1", "alias", meta={}, Address=NAME)
    for query, expected in {
        "": ALL,
        "passing=false": ALL,
        "passing&tag=v3": "b1",
        "passing&filter=Service.Port+!%3D+0": ALL,
    }.items():
        response = node.request("GET", f"/v1/health/service/web?{query}")
        assert (ids(response.json()), response.headers[HEADER]) == (expected, None), query
    assert resolved(node, f"v3.{NAME}") == "b1"
    assert resolved(node, "all-web.query.consul") == ALL
    assert len(node.get("/v1/query/all-web/execute")["Nodes"]) == 4
    assert len(records(node.query("alias.service.consul", tcp=True))) == 1 + 4
    assert len(node.get("/v1/catalog/service/web")) == 4


def test_split_without_the_option_changes_no_lookup(node):
    before = node.request("GET", PASSING)
    set_split(node, lookups=False, v2=100, v3=0)
    after = node.request("GET", PASSING)
    assert (after.text, after.headers[HEADER]) == (before.text, None)
    assert after.headers["X-Consul-Index"] == before.headers["X-Consul-Index"]
    assert srv_weights(node) == {1: 1, 2: 1, 3: 1, 4: 1}


def test_empty_groups_pass_their_share_on(node):
    set_split(node, v1=50, v2=50, v3=0)
    assert (health(node), resolved(node)) == ("a1 a2", "a1 a2")
    add(node, "a1", "v2", status="critical")
    add(node, "a2", "v2", status="critical")
    assert (health(node), resolved(node)) == ("c1", "c1")
    add(node, "c1", "v9", status="critical")
    assert (health(node), node.query(NAME).rcode()) == ("", dns.rcode.NXDOMAIN)


def test_balance_uses_warnings_only_if_no_passing_instance_has_a_share(node):
    set_split(node, v2=100, v3=0)
    add(node, "a1", "v2", status="warning")
    add(node, "a2", "v2", status="critical")
    assert health(node, "passing&balance") == "c1"
    add(node, "c1", "v9", status="critical")
    assert (health(node, "passing&balance"), health(node)) == ("a1", "")


@pytest.mark.parametrize("percentages", [{"v2": 100}, {"v2": 100, "v3": 0}])
def test_other_address_family_gives_no_share_and_no_nxdomain(empty, percentages):
    add(empty, "a1", "v2")
    add(empty, "b1", "v3", Address="fd00::3")
    set_split(empty, **percentages)
    response = empty.query(NAME, "AAAA")
    assert (response.rcode(), response.answer) == (dns.rcode.NOERROR, [])


def test_zone_rule_keeps_the_addresses_of_an_alias_for_other_types(server):
    node = server(config={"zone_subnets": {"127.0.0.0/8": "a"}})
    register(node, "a1")
    register(node, "d1", "alias", meta={}, Address=NAME)
    for kind in ("A", "TXT", "MX"):
        found = records(node.query("alias.service.consul", kind))
        assert [str(each) for each in found] == [f"{NAME}.", "10.0.97.1"], kind


def test_group_of_host_names_keeps_its_share(empty):
    add(empty, "a1", "v2", Address="one.example.org")
    add(empty, "a2", "v2", Address="two.example.org")
    add(empty, "b1", "v3")
    set_split(empty, v2=95, v3=5)
    found = Counter(" ".join(map(str, records(each))) for each in responses(empty, LOOKUPS))
    assert set(found) == {"one.example.org.", "two.example.org.", "10.0.98.1"}
    assert 0.03 < fractions(found)["10.0.98.1"] < 0.07


def test_shared_address_belongs_to_each_of_its_groups(node):
    add(node, "b2", "v3", Address="10.0.97.1")
    set_split(node, v2=50, v3=50)
    assert set(address_sets(node, 200)) == {frozenset({"a1", "a2"}), frozenset({"a1", "b1"})}


def test_named_port_applies_before_the_split(node):
    add(node, "b1", "v3", 0, Ports=[{"Name": "admin", "Port": 9, "Default": True}])
    set_split(node, v2=95, v3=5)
    assert set(srv_weights(node, "web.service.admin.port.consul")) == {9}


def delete_with_many_keys(node):
    """So many keys are deleted with a range tombstone."""
    for start in range(0, 3000, 100):
        keys = (f"routes/web/_notes/{number}/" for number in range(start, start + 100))
        node.put("/v1/txn", [{"KV": {"Verb": "set", "Key": key}} for key in keys])
    node.delete("/v1/kv/routes/?recurse")


REMOVALS = {
    "delete": lambda node: node.delete(KEY),
    "recursive delete": lambda node: node.delete("/v1/kv/routes/?recurse"),
    "large recursive delete": delete_with_many_keys,
    "option": lambda node: node.put(KEY, document(lookups=False, v2=100)),
}


@pytest.mark.parametrize("removal", REMOVALS)
def test_lookups_and_blocking_queries_follow_the_key(node, removal):
    def follows(change, expected):
        index = node.request("GET", PASSING).headers["X-Consul-Index"]
        with ThreadPoolExecutor() as pool:
            blocked = pool.submit(health, node, f"passing&index={index}&wait=10m")
            change()
            assert blocked.result() == expected
        until("DNS", lambda: resolved(node) == expected)

    assert resolved(node) == ALL
    follows(lambda: set_split(node, v2=100), "a1 a2")
    snapshot = node.request("GET", "/v1/snapshot").body
    follows(lambda: REMOVALS[removal](node), ALL)
    if removal == "delete":
        follows(lambda: node.put("/v1/snapshot", snapshot), "a1 a2")
