"""With ?layout=admin, priorities keep the matching order and ignore unrelated routes."""

import itertools
import random

import pytest

from tests.system.routes.sample_services import register

RENDER = "/v1/routes/render/"
HOSTS = ["", "", "a.test", "b.test", "*.test", "a.test,b.test"]


def kong_priorities(node):
    config = node.get(f"{RENDER}kong-expressions?layout=admin")
    return {r["name"]: r["priority"] for s in config["services"] for r in s["routes"]}


def random_route(rng):
    segments = [rng.choice(["a", "b", "{x}"]) for _ in range(rng.randint(1, 3))]
    prefix = "{x}" not in segments and rng.random() < 0.5
    host = rng.choice(HOSTS)
    options = f" host={host}" * bool(host) + rng.choice(["", "", "", " prio=-1", " prio=1"])
    return "/" + "/".join(segments) + "/*" * prefix + options


def test_first_matching_route_has_the_highest_priority(server, seed):
    rng = random.Random(seed)
    node = server()
    for number in range(150):
        register(node, f"s{number}", 9, {"route-r": random_route(rng)})
    priorities = kong_priorities(node)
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
    assert len(after) == len(before) + 4 + 1 + 3


def test_extreme_priorities_fit_both_gateways(server):
    node = server()
    register(node, "a", 9, {"route-r": "/a prio=1000000 host=a.test; ~/b prio=-1000000"})
    assert all(0 <= value < 2**46 for value in kong_priorities(node).values())
    routes = node.get(f"{RENDER}apisix-json?layout=admin")["routes"]
    assert [abs(route["priority"]) < 10**14 for route in routes] == [True, True]


@pytest.mark.parametrize("query", ["nginx?layout=admin", "kong?layout=file"])
def test_unsupported_layout_is_rejected(server, query):
    assert server().request("GET", RENDER + query).status == 400
