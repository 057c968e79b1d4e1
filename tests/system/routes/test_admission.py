"""A gateway gets an instance only if the routes protect what the instance publishes."""

import random

import pytest

from tests.support.harness import until
from tests.support.releases import finalize, switch
from tests.system.routes.release_fleet import Fleet
from tests.system.routes.release_model import TAGS, random_versions
from tests.system.routes.sample_services import register

NGINX = "/v1/routes/render/nginx"
DISCOVERY = NGINX + "?endpoints=discovery"
OPEN = {"route-all": "/*"}
PROTECTED = {**OPEN, "route-admin": "/admin/* auth=required"}


def test_instance_without_all_of_its_guards_is_withheld_and_reported(server):
    node = server()
    many = [f"/{{a}}/p{i} auth=required" for i in range(40)]
    register(node, "shop", 9001, {}, ID="v1", Routes=many)
    register(node, "shop", 9002, {}, ID="v2", Routes=[f"/o{i}/{{b}} prio=9" for i in range(40)])
    response = node.request("GET", NGINX)
    assert (":9001" in response.text, ":9002" in response.text) == (False, True)
    assert "withheld" in response.headers["X-Route-Lossy"]
    assert "lack a protection" in str(node.get("/v1/x/explain?service=shop&as=gateway"))

    node.put("/v1/agent/service/deregister/v2")
    assert ":9001" in node.request("GET", NGINX).text
    earlier = node.request("GET", f"{NGINX}?at={response.headers['X-Consul-Index']}").text
    assert (":9001" in earlier, ":9002" in earlier) == (False, True)


def test_discovery_finds_no_instance_with_a_protected_route(server):
    node = server()
    register(node, "shop", 9001, OPEN, ID="v1")
    assert "server service.open.routes.consul" in node.request("GET", DISCOVERY).text

    def ports(name):
        return sorted(record.port for each in node.query(name, "SRV").answer for record in each)

    name = "_shop._tcp.service.open.routes.consul"
    assert ports(name) == [9001]
    register(node, "shop", 9002, PROTECTED, ID="v2")
    until("the new instance", lambda: ports("shop.service.consul") == [9001, 9002])
    assert ports(name) == ports("_shop._tcp.open.routes.consul") == [9001]
    config = node.request("GET", DISCOVERY).text
    assert ":9001" in config and ":9002" in config and ".consul" not in config


def test_protected_service_needs_a_token_that_reads_nodes(server):
    node = server(acl=True)
    register(node, "shop", 9001, PROTECTED)
    token = node.create_token('service_prefix "" { policy = "read" }')
    response = node.request("GET", DISCOVERY, token=token)
    assert (response.status, "shop has a protected route" in response.text) == (403, True)


@pytest.mark.ci
def test_guards_are_those_of_the_previous_release_until_the_finalization(
    cluster, binary, previous_binary, seed
):
    servers = cluster(binary=previous_binary)
    old, new, third = servers
    switch(new, binary)
    servers.leader()

    def stored(node):
        return [node.get(f"/v1/routes{path}?consistent") for path in ("", "/errors")]

    for number in range(4):
        rng = random.Random(f"{seed} {number}")
        first = 8000 + 100 * number
        ports = {tag: range(first + 10 * i, first + 10 * i + 2) for i, tag in enumerate(TAGS)}
        fleet = Fleet(old, rng, random_versions(rng, subsets=number % 2), ports, f"shop{number}")
        for _ in range(25):
            fleet.step()
            assert stored(new) == stored(old), fleet.describe()

    def needs_login():
        return new.get("/v1/routes/match?path=/f/admin/x&consistent")["Route"]["Auth"] == "required"

    register(old, "web", 9001, {**PROTECTED, "route-files": "/f/* strip=/f prio=9"})
    assert not needs_login()
    for node in (old, third):
        switch(node, binary)
        servers.leader()
    finalize(new)
    until("the guard", needs_login)
