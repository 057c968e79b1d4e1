"""`routes match` and `explain` say why a request reaches no instance."""

import pytest

from tests.system.console.helpers import add_instance

ROUTES = {
    "route-beta": "/beta/* subset=v2",
    "route-admin": "/admin/* port=admin",
    "route-orders": "/orders/*",
    "route-exact": "/exact",
    "route-blog": "/blog/* timout=3s",
}


@pytest.fixture(scope="module")
def node(module_server):
    node = module_server()
    add_instance(node, "web-1", Tags=["v1"], Meta=ROUTES)
    return node


@pytest.mark.parametrize(
    ("path", "reason"),
    [
        ("/beta/x", "no instance of web has the tag v2"),
        ("/admin/x", "has the port admin"),
        ("/orders", "trailing slash"),
        ("/exact/", "trailing slash"),
        ("/Orders/1", "case-sensitive"),
    ],
)
def test_match_has_the_reason(node, path, reason):
    assert reason.encode() in node.cli("routes", "match", path).stdout


def test_the_api_names_a_rejected_route(node):
    reason = node.get("/v1/routes/match?path=/blog/x")["Reason"]
    assert reason.startswith("A route of web for /blog was rejected (instance web-1, Meta route-b")


def test_match_has_no_unrelated_reason(node):
    for path in ("/other", "/orders/1"):
        match = node.get(f"/v1/routes/match?path={path}")
        assert "Reason" not in match and not match["Nearly"]


def test_explain_names_an_empty_route(node):
    assert "has no instance" in node.output("explain", "-as=gateway", "web")
