"""The instances that APISIX and Kong list, also for imported routes that discovery cannot serve."""

import pytest

from tests.system.routes.sample_services import register


@pytest.fixture(scope="module")
def node(module_server):
    server = module_server(config={"route_imports": True})
    for name, port in (("stable", 9001), ("canary", 9002)):
        tags = [
            f"traefik.http.routers.{name}.rule=Host(`{name}.test`)",
            f"traefik.http.services.{name}.loadbalancer.passhostheader=true",
        ]
        register(server, "shop", port, {}, ID=name, Tags=tags)
    return server


def test_apisix_lists_the_instances_of_each_route(node):
    routes = node.get("/v1/routes/render/apisix-json?endpoints=discovery")["routes"]
    ports = {r["hosts"][0]: [n["port"] for n in r["upstream"]["nodes"]] for r in routes}
    assert ports == {"stable.test": [9001], "canary.test": [9002]}


def test_kong_lists_the_instances_of_each_route(node):
    config = node.get("/v1/routes/render/kong?endpoints=discovery")
    targets = {u["name"]: [t["target"] for t in u["targets"]] for u in config["upstreams"]}
    by_host = {s["routes"][0]["hosts"][0]: targets[s["host"]] for s in config["services"]}
    assert by_host == {"stable.test": ["127.0.0.1:9001"], "canary.test": ["127.0.0.1:9002"]}


def test_instances_with_one_address_and_port_share_an_entry(server):
    node = server()
    for number, (port, weight) in enumerate([(9001, 9), (9002, 9), (9001, 2)]):
        weights = {"Passing": weight, "Warning": 1}
        register(node, "web", port, {"route-all": "/*"}, ID=f"web-{number}", Weights=weights)
    [route] = node.get("/v1/routes/render/apisix-json?endpoints=inline")["routes"]
    [upstream] = node.get("/v1/routes/render/kong?endpoints=inline")["upstreams"]
    for entries in (route["upstream"]["nodes"], upstream["targets"]):
        assert [entry["weight"] for entry in entries] == [11, 9]
