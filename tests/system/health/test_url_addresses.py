"""An Address that is a URL is returned as registered, and everything else uses its host."""

import pytest

from tests.support.harness import until
from tests.support.xds_client import XdsConnection, with_xds
from tests.system.health.probe_helpers import http1, register, result, targets

REGISTER = "/v1/agent/service/register"
FORMATS = ["nginx", "haproxy", "caddy", "traefik", "kong", "apisix-json", "prometheus-sd"]


@pytest.fixture(scope="module")
def node(module_server):
    return module_server(config=with_xds())


def addresses(node, name):
    return {e["ServiceID"]: e["ServiceAddress"] for e in node.get(f"/v1/catalog/service/{name}")}


def test_dns_xds_and_gateways_use_the_host(node):
    usable = {"127.0.1.1": "http://127.0.1.1", "127.0.1.2": "https://u:marker@127.0.1.2:1/marker"}
    unusable = ["http://a;marker/", 'http://"marker\n', "010.000.001.002", "0x7f.1"]
    registered = {f"i{n}": address for n, address in enumerate([*usable.values(), *unusable])}
    for instance, address in registered.items():
        body = {"Name": "shop", "ID": instance, "Address": address, "Port": 80}
        node.put(
            REGISTER,
            body
            | {"Tags": ["ok"] * (address in usable.values()), "Meta": {"route-a": "GET /shop"}},
        )
    assert addresses(node, "shop") == registered
    assert {record.address for record in node.query("ok.shop.service.consul").answer[0]} == {
        *usable
    }
    with XdsConnection(node) as connection:
        assert {host for host, _ in connection.stream().wait("shop").serving} == {*usable}
    for name in FORMATS:
        text = node.request("GET", f"/v1/routes/render/{name}?endpoints=inline").text
        assert all(host in text for host in usable), text
        assert not any(part in text for part in ["marker", *unusable]), text


def test_hosts_that_share_an_id_keep_their_instances(node):
    for host in ["127.0.1.7", "127.0.1.8"] * 2:
        body = {"Name": "web", "Address": f"http://{host}", "Port": 80, "Check": {"TTL": "1h"}}
        node.put(REGISTER, body, source=host)
    both = {"web": "http://127.0.1.7", "web@127.0.1.8": "http://127.0.1.8"}
    assert addresses(node, "web") == both
    node.put("/v1/agent/check/pass/service:web", source="127.0.1.8")
    (passing,) = node.get("/v1/health/service/web?passing")
    assert passing["Service"]["ID"] == "web@127.0.1.8"
    assert node.request("PUT", "/v1/agent/service/deregister/web@127.0.1.8:80").status == 404
    node.put("/v1/agent/service/deregister/web", source="127.0.1.8")
    assert addresses(node, "web") == {"web": "http://127.0.1.7"}


def test_an_instance_moves_to_the_agent_of_its_host(node, client_agent):
    body = {"Name": "moved", "Address": "http://127.0.1.9", "Port": 80}
    node.put(REGISTER, body, source="127.0.1.9")
    agent = client_agent(node, name="host-9", host="127.0.1.9")
    agent.put(REGISTER, body)
    path = "/v1/catalog/service/moved"
    until("one instance", lambda: [entry["Node"] for entry in node.get(path)] == ["host-9"])


@pytest.mark.parametrize(
    ("kind", "target"),
    [
        ("HTTP", "http://:{}/"),
        ("HTTP", "http://[::]:{}/"),
        ("TCP", "[::]:{}"),
        ("HTTP", "http://::ffff:127.0.0.1:{}/"),
    ],
)
def test_check_targets_that_mean_this_machine(node, kind, target):
    with targets() as start:
        port = start(http1({"/": b"HTTP/1.1 200 OK\r\n\r\n"})).port
        register(node, f"check-{port}", {kind: target.format(port)})
        assert result(node, f"check-{port}")[0] == "passing"
