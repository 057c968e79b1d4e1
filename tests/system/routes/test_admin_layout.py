"""With ?layout=admin, priorities keep the matching order and ignore unrelated routes."""

import itertools
import random

import pytest

from tests.system.routes.sample_services import register

RENDER = "/v1/routes/render/"
HOSTS = ["", "", "a.test", "b.test", "*.test", "a.test,b.test"]
PRIORITIES = [0] * 9 + [-1, 1, -1000000, 1000000]


def kong_routes(node, target):
    config = node.get(f"{RENDER}{target}?layout=admin")
    return {route["name"]: route for service in config["services"] for route in service["routes"]}


def kong_priorities(node, target="kong-expressions"):
    field = "regex_priority" if target == "kong" else "priority"
    return {name: route[field] for name, route in kong_routes(node, target).items()}


def random_route(rng):
    segments = [rng.choice(["a", "b", "{x}"]) for _ in range(rng.randint(1, 3))]
    prefix = "{x}" not in segments and rng.random() < 0.5
    host = rng.choice(HOSTS)
    options = f" host={host}" * bool(host) + f" prio={rng.choice(PRIORITIES)}"
    return "/" + "/".join(segments) + "/*" * prefix + options


@pytest.mark.parametrize("target", ["kong", "kong-expressions"])
def test_first_matching_route_has_the_highest_priority(server, seed, target):
    rng = random.Random(seed)
    node = server()
    for number in range(150):
        node.put(f"/v1/routes/service/s{number}/r", random_route(rng))  # no pinned route waits
    priorities = kong_priorities(node, target)
    paths = [p for n in (1, 2, 3, 4) for p in itertools.product("abc", repeat=n)]
    compared = 0
    for path, host in itertools.product(paths, ["a.test", "b.test", "c.test", "other"]):
        matching = node.get(f"/v1/routes?host={host}&path=/{'/'.join(path)}")
        values = [priorities[f"{route['Service']}.r"] for route in matching]
        assert values == sorted(set(values), reverse=True), (path, host)
        compared += len(values) > 1
    assert compared > 50


def test_new_service_changes_no_other_object(server):
    node = server()

    def add(number):
        routes = f"/s{number}/*; /s{number}/{{id}}/x auth=required; /* host=s{number}.test"
        register(node, f"s{number}", 9, {"route-r": routes})

    def objects():
        config = node.get(f"{RENDER}apisix-json?layout=admin&endpoints=inline")
        return [*config["routes"], *config["upstreams"], *kong_priorities(node).items()]

    for number in range(11, 40):
        add(number)
    before = objects()
    add(10)
    after = objects()
    assert [each for each in before if each not in after] == []
    # The protected route and its two rules for other spellings are two routes each in APISIX.
    assert len(after) == len(before) + 8 + 1 + 4


def test_traditional_kong_routes_depend_only_on_overlapping_routes(server):
    node = server()
    register(node, "a", 9, {"route-r": "/a/x/* auth=required", "route-s": "GET /a/* host=a.test"})
    register(node, "b", 9, {"route-r": "/b/x/*"})
    before = kong_routes(node, "kong")
    # a.r needs copies with the host, with methods, and with both. Its other spellings are a route
    # with the host, which needs a copy with methods.
    assert len(before) == 3 + 3 + 2
    register(node, "c", 9, {"route-r": "POST /c/* host=c.test prio=-1"})
    after = kong_routes(node, "kong")
    assert after == {**before, "c.r": after["c.r"]}
    register(node, "d", 9, {"route-r": "/b/* host=d.test"})
    assert kong_routes(node, "kong")["b.r..hosts"]["hosts"] == ["d.test"]


def test_protected_kong_route_is_replaced_when_another_route_changes_its_priority(server):
    node = server()
    register(node, "a", 9, {"route-r": "/a/x/* auth=required prio=1"})
    alone = kong_priorities(node, "kong")["a.r"]
    register(node, "b", 9, {"route-r": "/a/* prio=1"})
    assert kong_priorities(node, "kong") == {f"a.r..priority-{alone + 1}": alone + 1, "b.r": alone}


def test_long_chain_of_overlapping_kong_routes_keeps_its_order(server):
    node = server()
    register(node, "a", 9, {}, Routes=[f"{'/a' * n}/* prio=1" for n in range(1, 201)])
    routes = sorted(kong_routes(node, "kong").values(), key=lambda route: len(route["paths"][0]))
    values = [route["regex_priority"] for route in routes]
    assert len(values) == 200 and values == sorted(set(values)) and values[-1] < 1024


def test_extreme_priorities_fit_both_gateways(server):
    node = server()
    register(node, "a", 9, {"route-r": "/a prio=1000000 host=a.test; ~/b prio=-1000000"})
    assert all(0 <= value < 2**46 for value in kong_priorities(node).values())
    assert all(0 < value < 1024 for value in kong_priorities(node, "kong").values())
    routes = node.get(f"{RENDER}apisix-json?layout=admin")["routes"]
    assert [abs(route["priority"]) < 10**14 for route in routes] == [True, True]


@pytest.mark.parametrize("query", ["nginx?layout=admin", "kong?layout=file"])
def test_unsupported_layout_is_rejected(server, query):
    assert server().request("GET", RENDER + query).status == 400
