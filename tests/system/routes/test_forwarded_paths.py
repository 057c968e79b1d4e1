"""No route reaches a protected path without its protection, whatever it strips or rewrites."""

import itertools
import random

import pytest

from tests.system.routes.sample_services import register

ADMIN = "/admin/* auth=required"
API = "/api/* strip=/api auth=required"
# The routes of one instance, its protected requests, and its open ones.
CASES = {
    "strip": (
        ["GET /v1/orders/{id} scopes=read", "/files/* strip=/files"],
        ["/files/v1/orders/7", "/files/V1/orders/7/"],
        ["/files/a", "/files/v1/orders/7/items"],
    ),
    "rewrite": ([ADMIN, "/u/* rewrite=/admin strip=/u", "/x"], ["/u/a"], ["/x"]),
    "the protected route is rewritten": (["/a/* rewrite=/in auth=true", "/*"], ["/in/a/x"], ["/x"]),
    "a prefix without a slash": (
        [ADMIN, "/files* strip=/files"],
        ["/files/admin/x", "/filesadmin/x", "/files/admin"],
        ["/files/a", "/filesa"],
    ),
    "parameters": ([ADMIN, "/f/{a}/{b} strip=/f"], ["/f/admin/x"], ["/f/a/x"]),
    "an expression": (["~/a/[0-9]+ auth=true", "/f/* strip=/f"], ["/f/a/1"], ["/f/a/x"]),
    "an open part": ([API, "/health", "/docs/*"], [], ["/health", "/docs/a"]),
    "an open alias": ([API, "/public/* strip=/public"], ["/public/x"], []),
    "another port": ([ADMIN, "/files/* strip=/files port=files"], [], ["/files/admin/x"]),
}


@pytest.fixture(scope="module")
def node(module_server):
    return module_server()


def publish(node, lines):
    register(node, "shop", 9, {f"route-r{chr(97 + i)}": line for i, line in enumerate(lines)})


def match(node, path):
    return node.get(f"/v1/routes/match?path={path}")


def is_protected(node, path):
    return match(node, path)["Route"]["Auth"] == "required"


@pytest.mark.parametrize("case", CASES)
def test_forwarded_path_keeps_its_protection(node, case):
    lines, protected, open_paths = CASES[case]
    publish(node, lines)
    assert [path for path in protected + open_paths if is_protected(node, path)] == protected
    is_alias = case in ("rewrite", "an open alias")  # nothing remains of the open route
    assert ("pin the route" in str(node.get("/v1/routes/errors"))) == is_alias


def test_a_pin_is_protected_and_can_open_an_alias(server):
    node = server()
    publish(node, ["/files/* strip=/files"])
    node.put("/v1/routes/service/shop/admin", ADMIN)
    assert is_protected(node, "/files/admin/x")
    assert match(node, "/files/admin/x")["Path"] == "/admin/x"
    node.put("/v1/routes/service/shop/ra", "/files/* strip=/files")
    assert not is_protected(node, "/files/admin/x")


FRONTS = ("", "/a", "/b", "/a/b")
PROTECTED_ENDS = ("/*", "/a/*", "/a", "/a/{id}", "/{id}/b", "/b*")
REQUESTS = [
    "/" + "/".join(segments)
    for length in (1, 2, 3)
    for segments in itertools.product(("a", "b", "ab"), repeat=length)
]


def test_broad_open_route_never_forwards_to_a_protected_path(node, seed):
    """The open route forwards to /*, so no protected route exempts it."""
    rng = random.Random(seed)
    for _ in range(20):
        rewrite, front = rng.choice(FRONTS), rng.choice(FRONTS[1:])
        end = rng.choice(PROTECTED_ENDS)
        publish(node, [f"{rewrite}{end} auth=required"])
        forwarded = {path: match(node, path)["Route"] is not None for path in REQUESTS}
        lines = [f"/p{end} strip=/p auth=required" + f" rewrite={rewrite}" * bool(rewrite)]
        lines += [f"{front}{rng.choice(('/*', '*'))} strip={front}"]
        publish(node, lines)
        for path in REQUESTS:
            result = match(node, path)
            if result["Route"] and forwarded.get(result["Path"]):
                assert result["Route"]["Auth"] == "required", f"{lines} {path}"
