"""Proxy, Connect and Locality have Consul's types, however they reach the catalog."""

import json

import pytest

from tests.support.harness import until
from tests.system.datacenters.federation import settings
from tests.system.migration.consul_snapshots import REGISTER, extended, record

AGENT, CATALOG = "/v1/agent/service/register", "/v1/catalog/register"
NODE = {"Node": "ext", "Address": "127.0.0.9"}
EMPTY_PROXY = {"Mode": "", "MeshGateway": {}, "Expose": {}}
WRONG = {
    "Locality": {"Locality": "north"},
    "Locality.Zone": {"Locality": {"zone": 1}},
    "Connect": {"Connect": True},
    "Connect.Native": {"Connect": {"Native": "true"}},
    "Connect.SidecarService": {"Connect": {"sidecar_service": 1}},
    "Proxy.LocalServicePort": {"Proxy": {"local_service_port": 2**63}},
    "Proxy.Upstreams": {"Proxy": {"Upstreams": {"DestinationName": "db"}}},
    "Proxy.Upstreams[1].LocalBindPort": {"Proxy": {"Upstreams": [{}, {"LocalBindPort": 80.0}]}},
    "Proxy.Expose.Paths.Path": {"Proxy": {"Expose": {"Paths": [{"Path": ["/"]}]}}},
    "Proxy.Config": {"Proxy": {"Config": {"a": json.loads("[" * 70 + "]" * 70)}}},
}


@pytest.fixture(scope="module")
def node(module_server):
    return module_server()


def assert_rejected(node, path, body, field):
    response = node.request("PUT", path, body)
    assert response.status == 400 and f"{field} " in response.text, response.text


@pytest.mark.ci
def test_nested_value_passes_through_an_agent_and_a_failover(server, client_agent):
    local = server(config=settings("dc2"))
    agent = client_agent(server(config=settings("dc1", local)))
    proxy = {"Config": {"a": json.loads("[" * 60 + "]" * 60)}}
    agent.put(AGENT, {"Name": "deep", "Proxy": proxy})
    query = {"Name": "deep", "Service": {"Service": "deep", "Failover": {"Datacenters": ["dc1"]}}}
    local.call("POST", "/v1/query", query)
    until("the remote instance", lambda: local.get("/v1/query/deep/execute")["Nodes"])


def test_requests_with_a_wrong_type_are_rejected(node, client_agent):
    for target in (node, client_agent(node, name="client")):
        for field, members in WRONG.items():
            service = {"Service": "bad", **members}
            operation = {"Verb": "set", "Node": node.name, "Service": service}
            assert_rejected(target, AGENT, {"Name": "bad", **members}, field)
            assert_rejected(target, CATALOG, {**NODE, "Service": service}, field)
            assert_rejected(target, "/v1/txn", [{"Service": operation}], field)
    bad_node = {**NODE, "Locality": {"Region": []}}
    assert_rejected(node, CATALOG, bad_node, "Locality.Region")
    assert_rejected(node, "/v1/txn", [{"Node": {"Verb": "set", "Node": bad_node}}], "Region")
    check = {"Name": "c", "Definition": {"OutputMaxSize": -1}}
    assert_rejected(node, CATALOG, {**NODE, "Check": check}, "OutputMaxSize")


def test_other_spellings_are_returned_with_consuls_names(node):
    proxy = {"LocalServicePort": 1, "local_service_port": 2, "mesh_gateway": {"mode": "local"}}
    proxy |= {"config": {"a_b": [1]}, "Expose": None, "Up\u017ftreams": 1}
    connect = {"native": True, "sidecar_service": {"Token": "secret"}}
    node.put(AGENT, {"Name": "web", "Proxy": proxy, "Connect": connect, "Locality": {"ZONE": "a"}})
    shown = node.get("/v1/agent/service/web")
    expected = {"LocalServicePort": 1, "MeshGateway": {"Mode": "local"}, "Config": {"a_b": [1]}}
    assert shown["Proxy"] == EMPTY_PROXY | expected
    assert (shown["Connect"], shown["Locality"]) == ({"Native": True}, {"Zone": "a"})


def test_files_are_converted_or_rejected(node, tmp_path):
    def register(text, status):
        (tmp_path / "s.hcl").write_text(f'service {{\n name = "file"\n {text}\n}}')
        return node.output("services", "register", "s.hcl", status=status, cwd=tmp_path)

    output = register("locality { zone = 1 }", 1)
    assert "line 3" in output and "service.locality.zone" in output
    output = register('proxy { upstreams { local_bind_port = "80" } }', 1)
    assert "service.proxy.upstreams.local_bind_port" in output
    register("proxy { upstreams { local_bind_port = 80.0 }, config = [{ a = 1 }] }", 0)
    text = node.request("GET", "/v1/agent/service/file").text
    assert '"Upstreams":[{"LocalBindPort":80}],"Config":{"a":1}' in text


def test_a_snapshot_with_a_wrong_type_is_rejected(node):
    archive = extended("plain", record(REGISTER, {**NODE, "Locality": {"Zone": 1}}))
    assert "Locality.Zone" in node.output("snapshot", "restore", "-", stdin=archive, status=1)
