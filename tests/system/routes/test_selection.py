"""Which route serves a request, and which instances it uses."""

import re

import pytest

from tests.system.routes.import_cases import (
    CANARY,
    FABIO,
    IS_CANARY,
    SHOP,
    TRAEFIK,
    register_instances,
    router,
    service,
)
from tests.system.routes.sample_services import register
from tests.system.routes.watcher import deregister_all

NEVER_PASSED = {"TTL": "1h"}


@pytest.fixture(scope="module")
def importing(module_server):
    return module_server(config={"route_imports": True})


@pytest.fixture
def node(importing):
    yield importing
    deregister_all(importing)


def served_by(node, url):
    host, _, path = url.partition("/")
    found = node.get(f"/v1/routes/match?host={host}&path=/{path}")
    return "".join(sorted(instance["ID"] for instance in found["Instances"]))


def set_status(node, instance, verb):
    node.put(f"/v1/agent/check/{verb}/service:{instance}")


@pytest.mark.parametrize("case", TRAEFIK + FABIO, ids=lambda case: case.name)
def test_imported_route_selects_as_its_original_tool(node, case):
    register_instances(node, case, lambda _: 9)
    assert {url: served_by(node, url) for url in case.requests} == case.requests
    assert node.get("/v1/routes/conflicts") == []
    for error in node.get("/v1/routes/errors"):
        assert "takes effect when" in error["Error"] or "without its prio" in error["Error"]


def test_native_route_uses_all_instances(node):
    register(node, "shop", 9, {"route-x": "/*"}, ID="a")
    register(node, "shop", 9, {}, ID="b")
    assert served_by(node, "shop.test/") == "ab"


def test_upstream_keeps_its_name_while_it_has_all_instances_of_its_service(node):
    def upstreams():
        text = node.request("GET", "/v1/routes/render/nginx").text
        found = re.findall(r"(?ms)^upstream rollcall\.\.(\S+) \{(.*?)^\}", text)
        return {name: body.count("server 127.0.0.1:9") for name, body in found}

    register(node, "blue", 9, {}, ID="a", Tags=SHOP + service("shop"))
    assert upstreams() == {"blue": 1}
    register(node, "green", 9, {}, ID="b", Tags=SHOP + service("shop"))
    assert upstreams() == {"blue": 2, "green": 1}
    register(node, "green", 9, {}, ID="untagged")
    assert sorted(upstreams().values()) == [1, 2] and "green" not in upstreams()
    lossy = node.request("GET", "/v1/routes/render/nginx?endpoints=discovery").headers
    assert "subset" in lossy["X-Route-Lossy"]
    node.put("/v1/agent/service/deregister/untagged")
    assert upstreams() == {"blue": 2, "green": 1}


def test_cached_match_follows_the_health_of_a_second_service(node):
    for instance, name in {"a": "blue", "b": "green"}.items():
        register(node, name, 9, {}, ID=instance, Tags=["urlprefix-/"], Check=NEVER_PASSED)
    assert served_by(node, "shop.test/") == ""
    set_status(node, "b", "pass")
    assert served_by(node, "shop.test/") == "b"


def test_services_with_different_restrictions_share_no_instances(node):
    register(node, "blue", 9, {}, ID="a", Tags=["urlprefix-/"])
    register(node, "green", 9, {}, ID="b", Tags=["urlprefix-/ auth=staff"])
    assert served_by(node, "shop.test/") == "a"
    assert len(node.get("/v1/routes/conflicts")) == 1


def test_envoy_follows_the_instances_of_a_second_service(node):
    def endpoints():
        body = {"node": {"id": "edge"}, "resource_names": ["blue@rollcall"]}
        return node.call("POST", "/v3/discovery:endpoints", body)

    register(node, "blue", 9, {}, Tags=["urlprefix-/"])
    register(node, "green", 10, {}, ID="a", Tags=["urlprefix-/"])
    before = endpoints()
    register(node, "green", 11, {}, ID="b", Tags=["urlprefix-/"])
    assert endpoints()["version_info"] != before["version_info"]
    assert str(endpoints()).count("port_value") == 3


def test_canary_keeps_its_route_when_another_tag_changes(node):
    register(node, "shop", 9, {}, ID="a", Tags=SHOP)
    for build in ("build=1", "build=2"):
        register(node, "shop", 9, {}, ID="b", Tags=[*CANARY, *IS_CANARY, build])
        assert served_by(node, "canary.test/") == "b"


def test_order_of_traefik_does_not_open_a_protected_route(node):
    tags = router("all", "Host(`a-long-name.shop.test`)")
    tags += router("admin", "PathPrefix(`/admin`)", "middlewares=staff@file")
    register(node, "shop", 9, {}, Tags=tags)
    found = node.get("/v1/routes/match?host=a-long-name.shop.test&path=/admin")
    assert found["Route"]["Auth"] == "required"
    assert "route all" in [error["Where"] for error in node.get("/v1/routes/errors")]


@pytest.mark.parametrize("revision", ["0", "2"])
@pytest.mark.parametrize("others", [0, 70])  # a large service has an index
def test_route_changes_when_its_new_instance_first_passes(node, revision, others):
    def paths():
        return [route["Path"] for route in node.get("/v1/routes")]

    for number in range(others + 1):
        register(node, "orders", 9, {"route-api": "/v1/*"}, ID=f"old{number}")
    meta = {"route-api": "/v2/*", "routes-rev": revision}
    register(node, "orders", 9, meta, ID="new", Check=NEVER_PASSED)
    set_status(node, "new", "warn")
    assert paths() == ["/v1/"]
    assert [error["Where"] for error in node.get("/v1/routes/errors")] == ["route api"]
    set_status(node, "new", "pass")
    assert paths() == ["/v2/"]
    assert node.get("/v1/routes/errors") == []
    set_status(node, "new", "fail")
    register(node, "orders", 9, {"route-api": "/v2/*"}, ID="next", Check=NEVER_PASSED)
    assert paths() == ["/v2/"], "a later failure does not change the route back"


@pytest.mark.parametrize("routes", [{"route-api": "/*"}, {}])
def test_route_for_a_subset_waits_for_a_passing_instance(node, routes):
    register(node, "orders", 9, routes, ID="a")
    meta = {"route-next": "/* subset=v2 prio=1"}
    register(node, "orders", 9, meta, ID="b", Tags=["v2"], Check=NEVER_PASSED)
    assert served_by(node, "shop.test/") == ("a" if routes else "")
    node.put("/v1/agent/check/deregister/service:b")
    assert served_by(node, "shop.test/") == "b"


def test_more_specific_host_comes_first(node):
    hosts = {"a": "*.test", "b": "*.shop.test", "c": "login.shop.test", "d": "pay.shop.test,*.io"}
    for name, host in hosts.items():
        register(node, name, 9, {"route-x": f"/* host={host}"})
    expected = {"x.test/": "a", "x.shop.test/": "b", "login.shop.test/": "c", "pay.shop.test/": "d"}
    assert {url: served_by(node, url) for url in expected} == expected
    assert node.get("/v1/routes/conflicts") == []
