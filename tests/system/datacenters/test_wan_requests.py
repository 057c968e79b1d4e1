"""?dc=, DNS names of other datacenters, address translation and the failover of prepared queries.

dc1 has a server that translates addresses and two client agents, of which one translates.
"""

import base64
import json
import random
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

import pytest

from tests.support.harness import ROOT, client_options, until
from tests.system.datacenters.federation import (
    UNKNOWN,
    lookup,
    register,
    settings,
    wait_federated,
)

WAN = {"wan": "203.0.113.2", "wan_ipv4": "203.0.113.2"}


@pytest.fixture(scope="module")
def world(module_server):
    dc1 = module_server(config=settings("dc1", translate_wan_addrs=True))
    dc2 = module_server(config=settings("dc2", dc1))
    dc3 = module_server(config=settings("dc3", dc1))
    agent = module_server(**client_options(dc1))
    translator = module_server(**client_options(dc1, config={"translate_wan_addrs": True}))
    wait_federated(dc1, dc2, dc3)
    register(dc1, "web", "10.1.0.1")
    register(dc2, "web", "10.2.0.1")
    register(dc3, "only-3", "10.3.0.1", Tags=["blue"])
    register(dc2, "edge", "10.2.0.2", tagged=WAN)
    tagged = {name: {"Address": "203.0.113.3", "Port": 8443} for name in WAN}
    register(dc2, "api", "10.2.0.3", Address="10.2.0.4", TaggedAddresses=tagged)
    return SimpleNamespace(dc1=dc1, dc2=dc2, dc3=dc3, agent=agent, translator=translator)


@pytest.fixture(params=["dc1", "agent"])
def entry(world, request):
    return getattr(world, request.param)


def test_writes_reach_only_the_named_datacenter(world, entry):
    key = f"/v1/kv/{entry.name}"
    assert entry.put(f"{key}?dc=dc2", b"remote") is True
    assert world.dc2.request("GET", f"{key}?raw").body == b"remote"
    assert entry.request("GET", key).status == 404
    operation = {"KV": {"Verb": "get", "Key": entry.name}}
    result = entry.put("/v1/txn?dc=dc2", [operation])["Results"][0]["KV"]
    assert base64.b64decode(result["Value"]) == b"remote"

    session = entry.put("/v1/session/create?dc=dc2", {"TTL": "60s"})["ID"]
    assert entry.put(f"{key}?dc=dc2&acquire={session}", b"locked") is True
    assert entry.put(f"/v1/session/renew/{session}?dc=dc2")[0]["ID"] == session

    node = {"datacenter": "dc3", "Node": f"from-{entry.name}", "Address": "10.3.0.9"}
    entry.put("/v1/catalog/register", node)
    assert world.dc3.get(f"/v1/catalog/node/{node['Node']}")["Node"]["Datacenter"] == "dc3"
    entry.put("/v1/catalog/deregister", node)
    assert world.dc3.get(f"/v1/catalog/node/{node['Node']}") is None


def test_usage_counts_all_datacenters(entry):
    text = entry.output("operator", "usage", "instances", "-all-datacenters")
    assert "dc1 Billable Service Instances: 1" in text
    assert "dc3 Billable Service Instances: 1" in text


def test_every_read_with_dc_equals_that_of_the_other_datacenter(world):
    document = json.loads((ROOT / "docs/openapi.json").read_text())
    changing = ("/v1/x/feed", "/v1/snapshot", "/v1/operator/autopilot/", "/v1/status/cluster")
    paths = [
        path.split("{")[0] + ("web" if "{" in path else "")
        for path, item in document["paths"].items()
        if {"$ref": "#/components/parameters/dc"} in item.get("get", {}).get("parameters", [])
        and not path.startswith(changing)
    ]
    assert len(paths) > 40

    def is_equal(path):
        direct = world.dc2.request("GET", path)
        forwarded = world.agent.request("GET", f"{path}?dc=dc2")
        has_times = path.startswith("/v1/x/")
        return forwarded.status == direct.status and (has_times or forwarded.text == direct.text)

    for path in paths:
        until(f"equal responses for {path}", lambda path=path: is_equal(path), timeout_s=30)


def test_blocking_queries_wake_with_the_other_datacenters_index(world, entry):
    key = f"/v1/kv/watched-{entry.name}"
    world.dc2.put(key, b"1")
    index = entry.request("GET", f"{key}?dc=dc2").headers["X-Consul-Index"]
    with ThreadPoolExecutor(20) as pool:
        path = f"{key}?dc=dc2&raw&index={index}&wait=50s"
        waiting = [pool.submit(entry.request, "GET", path) for _ in range(20)]
        assert entry.request("GET", f"{key}?dc=dc2&raw&index={index}&wait=200ms").body == b"1"
        assert not any(query.done() for query in waiting)
        world.dc2.put(key, b"2")
        assert {query.result().body for query in waiting} == {b"2"}


def test_a_snapshot_of_another_datacenter_is_saved_and_restored(server, client_agent, tmp_path):
    first = server(config=settings("dc1"))
    second = server(config=settings("dc2", first))
    agent = client_agent(first)
    wait_federated(first, second)
    values = [random.randbytes(400_000) for _ in range(4)]
    for n, value in enumerate(values):
        first.put(f"/v1/kv/{n}?dc=dc2", value)
    agent.output("snapshot", "save", "-datacenter=dc2", str(tmp_path / "dc2.snap"))
    second.delete("/v1/kv/?recurse")
    agent.output("snapshot", "restore", "-datacenter=dc2", str(tmp_path / "dc2.snap"))
    assert [second.request("GET", f"/v1/kv/{n}?raw").body for n in range(4)] == values
    assert first.request("GET", "/v1/kv/0").status == 404


def test_an_unknown_datacenter_is_an_error(entry):
    for method, path, body in [
        ("GET", "/v1/health/service/web?dc=dc9", None),
        ("PUT", "/v1/kv/a?dc=dc9", b"1"),
        ("PUT", "/v1/catalog/register", {"Datacenter": "dc9", "Node": "n", "Address": "10.0.0.1"}),
    ]:
        response = entry.request(method, path, body)
        assert (response.status, response.text) == (500, UNKNOWN)
    assert lookup(entry, "web.service.dc9.consul") == ("NXDOMAIN", [])


@pytest.mark.parametrize("tcp", [False, True])
def test_dns_names_of_another_datacenter(entry, tcp):
    for name in ["web.service.dc2", "web.service.dc2.dc", "host-10-2-0-1.node.dc2"]:
        assert lookup(entry, f"{name}.consul", tcp=tcp) == ("NOERROR", ["10.2.0.1"])
    srv = lookup(entry, "_only-3._blue.service.dc3.consul", "SRV", tcp=tcp)
    assert srv == ("NOERROR", ["1 1 80 host-10-3-0-1.node.dc3.consul."])
    assert lookup(entry, "web.service.consul", tcp=tcp) == ("NOERROR", ["10.1.0.1"])
    assert lookup(entry, "missing.service.dc2.consul", tcp=tcp) == ("NXDOMAIN", [])
    # A resolver with QNAME minimization asks for the names above the service first.
    assert lookup(entry, "dc2.consul", tcp=tcp, want_dnssec=True) == ("NOERROR", [])


def test_a_name_resolves_as_soon_as_its_datacenter_has_joined(server):
    first, second = server(config=settings("dc1")), server(config=settings("dc2"))
    assert lookup(first, "consul.service.dc2.consul")[0] == "NXDOMAIN"
    first.output("join", "-wan", second.server_address)
    wait_federated(first, second)
    assert lookup(first, "consul.service.dc2.consul") == ("NOERROR", ["127.0.0.1"])


@pytest.mark.parametrize("name", ["dc1", "translator", "agent", "dc3", "dc2"])
def test_the_agent_of_the_caller_decides_on_address_translation(world, name):
    node = getattr(world, name)
    translates = name in ("dc1", "translator")
    host = "203.0.113.2" if translates else "10.2.0.2"
    instance = ("203.0.113.3", 8443) if translates else ("10.2.0.4", 80)
    assert node.get("/v1/health/service/edge?dc=dc2")[0]["Node"]["Address"] == host
    assert node.get("/v1/catalog/node/host-10-2-0-2?dc=dc2")["Node"]["Address"] == host
    assert host in [each["Address"] for each in node.get("/v1/catalog/nodes?dc=dc2")]
    service = node.get("/v1/health/service/api?dc=dc2")[0]["Service"]
    assert (service["Address"], service["Port"]) == instance
    service = node.get("/v1/catalog/service/api?dc=dc2")[0]
    assert (service["ServiceAddress"], service["ServicePort"]) == instance
    assert lookup(node, "edge.service.dc2.consul") == ("NOERROR", [host])
    assert lookup(node, "host-10-2-0-2.node.dc2.consul") == ("NOERROR", [host])
    assert lookup(node, "api.service.dc2.consul") == ("NOERROR", [instance[0]])
    assert lookup(node, "api.service.dc2.consul", "SRV")[1][0].split()[2] == str(instance[1])


FAILOVERS = {
    "local": ("web", {"NearestN": 2}, "dc1", 0, ["10.1.0.1"]),
    "listed": ("only-3", {"Datacenters": ["dc9", "dc2", "dc3"]}, "dc3", 2, ["10.3.0.1"]),
    "targets": ("only-3", {"Targets": [{"Datacenter": "dc3"}]}, "dc3", 1, ["10.3.0.1"]),
    "nowhere": ("missing", {"Datacenters": ["dc3", "dc2", "dc3"]}, "dc2", 2, []),
    "none": ("only-3", {}, "dc1", 0, []),
}


@pytest.mark.parametrize("case", FAILOVERS)
def test_prepared_queries_fail_over(entry, case):
    service, failover, datacenter, failovers, addresses = FAILOVERS[case]
    name = f"{case}-{entry.name}"
    query = {"Name": name, "Service": {"Service": service, "Failover": failover}}
    entry.call("POST", "/v1/query", query)
    result = entry.get(f"/v1/query/{name}/execute")
    assert (result["Datacenter"], result["Failovers"]) == (datacenter, failovers)
    assert [each["Node"]["Address"] for each in result["Nodes"]] == addresses
    for _ in range(2):  # the second lookup finds a cached plan
        expected = ("NOERROR" if addresses else "NXDOMAIN", addresses)
        assert lookup(entry, f"{name}.query.dc1.consul") == expected


def test_a_template_fails_over_with_its_filters_and_translation(world):
    service = {"Service": "${match(1)}", "Tags": ["${match(2)}"], "Failover": {"NearestN": 2}}
    template = {"Type": "name_prefix_match", "Regexp": "^geo_(.+?)(?:_(.+))?$"}
    template["RemoveEmptyTags"] = True
    world.dc1.call("POST", "/v1/query", {"Name": "geo_", "Template": template, "Service": service})
    assert lookup(world.agent, "geo_only-3_blue.query.consul") == ("NOERROR", ["10.3.0.1"])
    assert lookup(world.agent, "geo_only-3_red.query.consul") == ("NXDOMAIN", [])
    assert lookup(world.translator, "geo_edge.query.consul") == ("NOERROR", ["203.0.113.2"])
    assert lookup(world.agent, "geo_edge.query.consul") == ("NOERROR", ["10.2.0.2"])
    for node, address in [(world.translator, "203.0.113.2"), (world.agent, "10.2.0.2")]:
        result = node.get("/v1/query/geo_edge/execute?pretty")
        assert result["Nodes"][0]["Node"]["Address"] == address
    # The query belongs to dc1, and fails over from there to the datacenter of the caller.
    assert world.dc3.get("/v1/query/geo_only-3/execute?dc=dc1")["Datacenter"] == "dc3"
    assert lookup(world.dc3, "geo_only-3.query.dc1.consul") == ("NOERROR", ["10.3.0.1"])


def test_a_caller_cannot_send_a_query_definition(entry):
    response = entry.request("GET", "/v1/query/any/execute?definition=AAAA")
    assert response.status == 403
    assert entry.request("GET", "/v1/query/any/execute?definition=AAAA&dc=dc2").status == 403


@pytest.mark.parametrize("datacenter", ["dc1", "dc2"])
def test_kv_get_reads_an_earlier_value(world, entry, datacenter):
    key, owner = f"earlier-{entry.name}", getattr(world, datacenter)
    owner.put(f"/v1/kv/{key}", b"old")
    index = owner.get(f"/v1/kv/{key}")[0]["ModifyIndex"]
    owner.put(f"/v1/kv/{key}", b"new")
    assert entry.output("kv", "get", f"-datacenter={datacenter}", f"-at={index}", key) == "old\n"
