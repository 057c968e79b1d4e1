"""Zone-aware health queries, DNS and prepared queries, and the sources of a caller's zone."""

import json
from concurrent.futures import ThreadPoolExecutor

import dns.edns
import dns.message
import dns.query
import pytest

from tests.support.harness import TIMEOUT_S, until
from tests.support.zones import ZONE_AWARE, health, id_of, ids, register, register_all

ALL = "a1 a2 b1 b2 c1 c2"
SUBNETS = {
    "127.0.1.0/24": "b",
    "127.0.1.128/25": "c",
    "127.0.9.0/24": "",
    "fd00:1::/32": "c",
}
IN_A, IN_B, IN_C, NO_ZONE = "127.0.0.1", "127.0.1.1", "127.0.1.129", "127.0.9.1"
CONFIG = {"locality": {"region": "eu", "zone": "a"}, "zone_subnets": SUBNETS}


@pytest.fixture(scope="module")
def node(module_server):
    """A server in zone a. Tests that change instances use a service of their own."""
    started = module_server(config={**CONFIG, "serving_threads": 1, "log_level": "debug"})
    register_all(started, ALL)
    return started


def ask_dns(node, name, kind="A", source=IN_A, subnet=None):
    options = [dns.edns.ECSOption.from_text(subnet)] if subnet else []
    question = dns.message.make_query(name, kind, use_edns=0, payload=4096, options=options)
    return dns.query.udp(question, node.host, TIMEOUT_S, node.dns_port, source)


def resolve(node, name="web.service.consul", kind="A", **options):
    """Return the sorted IDs of the instances in a DNS response."""
    response = ask_dns(node, name, kind, **options)
    section = response.additional if kind == "SRV" else response.answer
    records = [record for rrset in section if rrset.rdtype == 1 for record in rrset]
    return " ".join(sorted(id_of(record.address) for record in records))


def execute(node, name, query="", **options):
    rows = node.get(f"/v1/query/{name}/execute?{query}", **options)["Nodes"]
    return " ".join(sorted(ids(rows).split()))


def test_locality_setting_is_the_locality_of_the_node(node):
    own = node.get(f"/v1/catalog/node/{node.name}")["Node"]
    assert own["Locality"] == {"Region": "eu", "Zone": "a"}


def test_client_agent_follows_the_subnets_of_its_server(server, client_agent):
    node = server()
    register_all(node, ALL)
    node.call("POST", "/v1/query", {"Name": "web", "Service": {"Service": "web"}})
    own = {"advertise_addr": IN_B, "zone_subnets": {"127.0.1.7/32": "a"}, "serving_threads": 1}
    agent = client_agent(node, config=own)
    for subnets, expected in [
        ({}, {"127.0.0.1": ALL, IN_C: ALL}),
        (SUBNETS, {"127.0.0.1": "b1 b2", IN_C: "c1 c2", NO_ZONE: ALL, "127.0.1.7": "a1 a2"}),
        ({"127.0.1.0/25": "c"}, {"127.0.0.1": "c1 c2", IN_C: ALL}),
    ]:
        node.config["zone_subnets"] = subnets
        node.restart()
        until(
            "the agent",
            lambda: agent.request("GET", "/v1/health/service/web?consistent").status == 200,
        )
        for source, instances in expected.items():
            assert health(agent, source=source) == instances
            assert resolve(agent, source=source) == instances
            assert execute(agent, "web", source=source) == instances
            assert resolve(agent, "web.query.consul", source=source) == instances


def test_each_caller_receives_its_own_zone_also_from_the_caches(node):
    node.call("POST", "/v1/query", {"Name": "near-web", "Service": {"Service": "web"}})
    expected = {IN_A: "a1 a2", IN_B: "b1 b2", IN_C: "c1 c2", NO_ZONE: ALL}
    for source in [*expected, *reversed(expected)]:
        results = [
            health(node, source=source),
            health(node, "passing&cached", source=source),
            health(node, headers={"X-Forwarded-For": source}),
            execute(node, "near-web", source=source),
            resolve(node, source=source),
            resolve(node, kind="SRV", source=source),
            resolve(node, "near-web.query.consul", source=source),
        ]
        assert results == [expected[source]] * len(results), source


def test_zone_parameter_takes_precedence(node):
    for zone, expected in (("c", "c1 c2"), ("", ALL), ("unknown", ALL), ("C", ALL)):
        assert health(node, f"passing&zone={zone}", source=IN_B) == expected
    assert health(node, headers={"X-Forwarded-For": "fd00:1::7"}) == "c1 c2"


def test_query_without_passing_orders_the_instances(node):
    assert health(node, "", source=IN_B) == "b1 b2 a1 a2 c1 c2"
    assert health(node, "zone=c") == "c1 c2 a1 a2 b1 b2"
    assert len(node.get("/v1/catalog/service/web", source=IN_B)) == 6


def test_near_sorts_within_the_preferred_zone(node):
    register_all(node, "a1 b1 b2", "near")
    for name, position in (("a1", 0.0), ("b2", 0.01), ("b1", 0.02)):
        coordinate = {"Vec": [position] + [0] * 7, "Error": 0.1, "Adjustment": 0, "Height": 1e-5}
        node.put("/v1/coordinate/update", {"Node": f"near-{name}", "Coord": coordinate})
    until("the coordinates", lambda: health(node, "near=near-a1&zone=", "near") == "a1 b2 b1")
    assert health(node, "near=near-a1&zone=b", "near") == "b2 b1 a1"
    assert health(node, "near=near-a1&zone=b&passing", "near") == "b2 b1"


@pytest.mark.parametrize(
    ("subnet", "expected"),
    [
        ("127.0.1.129/32", "c1 c2"),
        ("127.0.1.0/24", "b1 b2"),
        ("fd00:1:2::/56", "c1 c2"),
        ("127.0.1.0/16", "b1 b2"),  # too short for the map, so the source address applies
        ("0.0.0.0/0", "b1 b2"),
    ],
)
def test_edns_client_subnet_selects_the_zone(node, subnet, expected):
    assert resolve(node, source=IN_B, subnet=subnet) == expected
    (option,) = ask_dns(node, "web.service.consul", subnet=subnet).options
    assert option.scopelen == option.srclen


def test_service_that_does_not_opt_in_is_the_same_for_all_callers(node):
    for name in ("a1", "b1"):
        register(node, name, "plain", meta={"zone": name[0]})
    for source in (IN_A, IN_B):
        assert health(node, "passing", "plain", source=source) == "a1 b1"
        assert health(node, "zone=b", "plain", source=source) == "a1 b1"
        assert resolve(node, "plain.service.consul", source=source) == "a1 b1"
    (option,) = ask_dns(node, "plain.service.consul", subnet="127.0.1.0/24").options
    assert option.scopelen == 0


def test_setting_applies_while_all_instances_agree(node):
    def results():
        return {health(node, service="mixed"), resolve(node, "mixed.service.consul")}

    register(node, "a1", "mixed")
    register(node, "b1", "mixed", meta={"zone": "b"})
    assert results() == {"a1 b1"}
    assert "It is missing on b1" in node.output("explain", "mixed")
    register(node, "b1", "mixed")
    assert results() == {"a1"}
    register(node, "a1", "mixed", meta={"zone": "a", "zone-aware": "false"})
    assert results() == {"a1 b1"}


def test_zone_of_an_instance_comes_from_the_first_source_that_is_set(node):
    sources = [
        ("Locality", {"zone": "own"}),
        ("host", {"Locality": {"Zone": "node"}, "NodeMeta": {"zone": "node-meta"}}),
        ("meta", {"zone": "meta", **ZONE_AWARE}),
    ]
    register(node, "z1", "source")
    for skipped, zone in enumerate(("own", "node", "meta", "node-meta")):
        options = {"meta": ZONE_AWARE, "host": {"NodeMeta": {"zone": "node-meta"}}}
        register(node, "x1", "source", **{**options, **dict(sources[skipped:])})
        assert health(node, f"passing&zone={zone}", "source") == "x1"


def test_cluster_owned_instance_keeps_its_zone_on_a_server_in_another_zone(node):
    def warnings(name, meta):
        body = {"Name": "owned", "ID": name, "Address": f"10.0.0.{name[1]}", "Meta": meta}
        response = node.request("PUT", "/v1/agent/service/register", body)
        return response.headers.get("X-Definition-Warnings", "")

    assert warnings("b1", {"zone": "b", **ZONE_AWARE}) == ""
    assert "uses the zone of its owning server" in warnings("a2", ZONE_AWARE)
    assert health(node, "passing&zone=b", "owned") == "b1"
    assert health(node, "passing&zone=a", "owned") == "a2"
    assert 'Meta zone-aware "yes" has no effect' in warnings("a2", {"zone-aware": "yes"})


def test_rule_uses_the_instances_that_the_query_selects(node):
    register_all(node, "a1 b1", "tagged", Tags=["v1"])
    register_all(node, "b2 c1", "tagged", Tags=["v2"])
    assert health(node, "passing&tag=v1", "tagged") == "a1"
    assert health(node, "passing&tag=v2", "tagged") == "b2 c1"
    assert health(node, "passing&filter=v2+in+Service.Tags", "tagged") == "b2 c1"
    assert resolve(node, "v1.tagged.service.consul") == "a1"
    assert resolve(node, "v2.tagged.service.consul") == "b2 c1"


def test_dns_uses_other_zones_for_an_address_family_that_the_zone_lacks(node):
    register(node, "a1", "family", Address="fd00::a")
    register(node, "b1", "family")
    register(node, "b2", "family", Address="fd00::b")
    assert resolve(node, "family.service.consul") == "b1"
    (rrset,) = ask_dns(node, "family.service.consul", "AAAA").answer
    assert [record.address for record in rrset] == ["fd00::a"]


def test_dns_alias_of_a_zone_aware_service_follows_the_caller(node):
    register(node, "x1", "alias", meta={}, Address="web.service.consul")
    assert resolve(node, "alias.service.consul", source=IN_B) == "b1 b2"
    assert resolve(node, "alias.service.consul", source=IN_C) == "c1 c2"


def test_instance_with_a_warning_counts_with_its_warning_weight(node):
    node.call("POST", "/v1/query", {"Name": "warned", "Service": {"Service": "warned"}})
    register(node, "b1", "warned", Weights={"Passing": 9, "Warning": 1})
    for weight, expected in ((3, "a1"), (2, "a1 b1")):
        register(node, "a1", "warned", status="warning", Weights={"Passing": 9, "Warning": weight})
        assert resolve(node, "warned.service.consul") == expected
        assert execute(node, "warned") == expected
        assert health(node, service="warned") == "b1"


def test_zone_that_is_warming_up_is_not_preferred_yet(node):
    register(node, "b1", "warm")
    register(node, "a1", "warm", meta={"zone": "a", "warmup": "1h", **ZONE_AWARE})
    assert health(node, service="warm") == "a1 b1"
    assert resolve(node, "warm.service.consul") == "a1 b1"


def test_blocking_queries_wake_with_the_result_of_their_own_zone(node):
    register_all(node, ALL + " a3 b3 c3", "watched")
    register(node, "a2", "watched", status="critical")
    path = "/v1/health/service/watched?passing"
    before = node.request("GET", path)
    assert ids(before.json()) == "a1 a3"
    index = before.headers["X-Consul-Index"]

    def blocked():
        return len(node.logged("Blocking query started waiting", f"index={index}"))

    with ThreadPoolExecutor(3) as pool:
        waiting = [
            pool.submit(node.get, f"{path}&index={index}", source=source)
            for source in (IN_A, IN_B, IN_C)
        ]
        until("three blocked queries", lambda: blocked() == 3)
        register(node, "a3", "watched", status="critical")
        results = [ids(future.result()) for future in waiting]
    assert results == ["a1 b1 b2 b3 c1 c2 c3", "b1 b2 b3", "c1 c2 c3"]
    assert health(node, f"passing&at={index}", "watched") == "a1 a3"


def test_blocking_query_that_times_out_keeps_its_zone(node):
    index = node.request("GET", "/v1/health/service/web?passing").headers["X-Consul-Index"]
    for source, expected in ((IN_B, "b1 b2"), (IN_C, "c1 c2")):
        headers = {"X-Forwarded-For": source}
        assert health(node, f"passing&stale&index={index}&wait=20ms", headers=headers) == expected


@pytest.mark.parametrize("interface", ["http", "dns", "gateway"])
def test_explain_names_the_zone_as_the_reason(node, interface):
    shown = node.output("explain", "-format=json", f"-as={interface}", "-zone=b", "web")
    result = json.loads(shown)
    assert [row["ID"] for row in result["Instances"] if row["In"]] == ["b1", "b2"]
    omitted = result["Instances"][0]
    assert result["Stages"][omitted["Stage"]]["Else"] == "other zone"
    assert omitted["Why"].startswith('the instance is in zone "a"')
    assert omitted["Fix"].startswith("No action is needed")
    assert 'a caller in zone "b"' in result["Note"]


def test_explain_and_dig_show_when_all_zones_are_used(node):
    assert "has 0% of the healthy weight" in node.output("explain", "-zone=d", "web")
    assert "the caller has no zone" in node.output("explain", "-zone=", "web")
    shown = node.output("dig", "-zone=b", "web.service.consul")
    assert "answers: 2" in shown
    assert 'a client in zone "b"' in shown


def test_rule_uses_only_the_instances_that_the_token_can_read(server):
    node = server(acl=True, config=CONFIG)
    register_all(node, ALL)
    service = 'service "web" { policy = "read" }'
    everything = node.create_token(service + ' node_prefix "" { policy = "read" }')
    only_c = node.create_token(service + ' node_prefix "web-c" { policy = "read" }')
    for _ in range(2):
        assert health(node, token=everything, source=IN_B) == "b1 b2"
        assert health(node, token=everything, source=IN_A) == "a1 a2"
        assert health(node, token=only_c, source=IN_B) == "c1 c2"
        assert health(node, token=None, source=IN_B) == ""


def test_files_set_the_zones_of_the_agent_and_its_services(server, tmp_path):
    definitions = tmp_path / "services.hcl"
    definitions.write_text(
        """
        services { name = "web" id = "here" meta { zone-aware = "true" } }
        services {
          name = "web" id = "there" meta { zone-aware = "true" }
          locality { region = "eu" zone = "b" }
        }
        """
    )
    node = server(config={"node_meta": {"zone": "a"}}, args=[f"-config-file={definitions}"])
    until("both instances", lambda: health(node, "zone=") == "here there")
    assert health(node) == "here"
    assert health(node, "passing&zone=b") == "there"


@pytest.mark.parametrize("through_agent", [False, True])
def test_reload_changes_the_zone_of_the_callers(server, client_agent, through_agent):
    node = first = server(config={"node_meta": {"zone": "a"}})
    register_all(first, ALL)
    if through_agent:
        node = client_agent([first], config={"node_meta": {"zone": "a"}})
    for zone, expected in (("a", "a1 a2"), ("b", "b1 b2"), (None, ALL), ("c", "c1 c2")):
        node.config["node_meta"] = {"zone": zone} if zone else {}
        node.write_config()
        node.put("/v1/agent/reload")
        for _ in range(3):  # an agent forwards the first lookups, and then has the service
            assert (health(node), resolve(node)) == (expected, expected)


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({"zone_subnets": {"10.0.0.0": "a"}}, 'zone_subnets: "10.0.0.0" is not a valid CIDR'),
        ({"zone_subnets": {"10.0.0.0/8": "a", "10.1.0.0/8": "b"}}, "are the same subnet"),
        ({"zone_subnets": {"10.0.0.0/8": ["a", "b"]}}, "zone_subnets"),
        ({"locality": {"zome": "a"}}, "locality.zome"),
        ({"service": {"name": "web", "locality": {"zome": "a"}}}, "locality.zome"),
    ],
)
def test_invalid_setting_is_named(node, tmp_path, settings, message):
    path = tmp_path / "agent.json"
    path.write_text(json.dumps({"data_dir": str(tmp_path), "server": True, **settings}))
    assert message in node.output("validate", str(path), status=1)
