"""The route commands show which route serves a request, and explain a missing one."""

import http.server
import json
import threading

import pytest

from tests.system.routes.sample_services import register
from tests.system.routes.watcher import deregister_all

REJECTED = 'a route of orders was rejected (instance orders, Meta route-a): "GTE" is not a valid'


@pytest.fixture(scope="module")
def registry(module_server):
    return module_server(acl=True)


@pytest.fixture
def node(registry):
    yield registry
    deregister_all(registry)
    registry.call("DELETE", "/v1/kv/routes/?recurse")


def listed_ids(output):
    return [line.split()[1] for line in output.decode().splitlines()[1:]]


@pytest.mark.parametrize(
    ("old", "new", "path", "order"),
    [
        ("GET /orders", {"route-a": "GET /orders auht=required"}, "/orders", ["a.closed", "a"]),
        ("/o/cart/*", {"route-b": "/o/** auth=required"}, "/o/cart/1", ["b.closed", "a"]),
        ("/o/*", {"route-b": "~/o/[0-9]+ auth=required"}, "/o/1", ["b", "a"]),
        # These closed routes leave the requests to the valid route.
        ("/o auth=required", {"route-a": "/o auth=required timout=3s"}, "/o", ["a", "a.closed"]),
        ("/o/in", {"route-a": "/o/in", "route-b": "/o/* auht=yes"}, "/o/in", ["a", "b.closed"]),
    ],
)
def test_list_starts_with_the_route_that_matches(node, old, new, path, order):
    register(node, "orders", 1, {"route-a": old}, ID="old")
    register(node, "orders", 2, new, ID="new")
    assert listed_ids(node.cli("routes", "list").stdout) == order
    for listing in ("/v1/routes", "/v1/routes/service/orders"):
        assert [route["ID"] for route in node.get(listing)] == order
    assert [row["ID"] for row in node.get("/v1/x/list/routes")["Rows"]] == order
    assert node.get(f"/v1/routes/match?path={path}")["Route"]["ID"] == order[0]
    assert json.loads(node.cli("routes", "list", "-format=json").stdout) == node.get("/v1/routes")


@pytest.mark.parametrize(
    "command", [["list"], ["list", "-format=json"], ["list", "-service=Orders"], ["match", "/o"]]
)
def test_rejected_route_changes_only_standard_error(node, command):
    before = node.cli("routes", *command)
    register(node, "orders", 1, {"route-a": "GTE /o"})
    after = node.cli("routes", *command)
    assert (after.returncode, after.stdout, before.stderr) == (0, before.stdout, b"")
    assert REJECTED in after.stderr.decode()


def test_warning_omits_other_services_and_hidden_ones(node):
    register(node, "orders", 1, {"route-a": "GTE /o"})
    assert node.cli("routes", "list", "-service=shop").stderr == b""
    token = node.create_token('service "shop" { policy = "read" }')
    for command in (["list", "-service=shop"], ["match", "/o"]):
        assert "orders" not in node.output("routes", *command, token=token)


def test_warning_is_short_and_explains_a_closed_route(node):
    register(node, "orders", 1, {f"route-{name}": "GTE /o" for name in "abcde"})
    register(node, "shop", 1, {"route-a": "/admin auht=required"})
    lines = node.cli("routes", "list").stderr.decode().splitlines()
    assert len(lines) == 4 and "3 of 6 route errors" in lines[-1]
    [line] = node.cli("routes", "match", "/admin").stderr.decode().splitlines()
    assert 'unknown field "auht"' in line


@pytest.mark.parametrize("status", [403, 404])
def test_list_works_without_the_errors(node, status):
    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_response(status if "errors" in self.path else 200)
            self.send_header("Content-Length", "2")
            self.end_headers()
            self.wfile.write(b"[]")

    with http.server.HTTPServer(("127.0.0.1", 0), Handler) as stub:
        threading.Thread(target=stub.serve_forever, args=(0.01,), daemon=True).start()
        try:
            output = node.output("routes", "list", f"-http-addr=127.0.0.1:{stub.server_port}")
        finally:
            stub.shutdown()
    assert output == "No routes match the query.\n"


@pytest.mark.parametrize(
    ("arguments", "option"),
    [(["nginx", "-out=x.conf"], "-out"), (["-out=x.conf", "nginx", "-watch"], "-watch")],
)
def test_render_refuses_an_option_after_the_format(node, tmp_path, arguments, option):
    output = node.output("routes", "render", *arguments, status=1, cwd=tmp_path)
    assert output == f"Options must come before the format: move {option} before nginx\n"
    assert not (tmp_path / "x.conf").exists()


def test_metadata_routes_with_a_suffix_is_read_like_routes(node):
    meta = {"routes-orders": "GET /o", "routes-bare": "/bare", "auth_required": "true"}
    register(node, "orders", 1, meta)
    [route] = node.get("/v1/routes")
    assert (route["Path"], route["Auth"]) == ("/o", "required")
    assert route["ID"] != "orders"
    assert [error["Where"] for error in node.get("/v1/routes/errors")] == ["Meta routes-bare"]


def test_closed_route_is_listed_after_its_pinned_replacement(node):
    register(node, "orders", 1, {"route-a": "/o auht=required"})
    node.put("/v1/routes/service/orders/a", "/o")
    assert node.get("/v1/routes/match?path=/o")["Route"]["ID"] == "a"
    assert [route["ID"] for route in node.get("/v1/routes")] == ["a", "a.closed"]


def test_explain_names_rejected_and_closed_routes(node):
    def explain(service, **options):
        return " ".join(node.output("explain", service, **options).split())

    register(node, "orders", 1, {"route-a": "GTE /o"})
    register(node, "shop", 1, {"route-a": "/admin auht=required"})
    register(node, "blog", 1, {"route-a": "/blog"})
    assert 'A route was rejected (instance orders, Meta route-a): "GTE"' in explain("orders")
    assert "closed" not in explain("orders") and "route" not in explain("blog")
    assert "The route a.closed is closed: gateways deny requests for /admin" in explain("shop")
    token = node.create_token('service "orders" { policy = "read" }')
    assert "GTE" not in node.request("GET", "/v1/x/explain?service=orders", token=token).text
    rules = 'service "blog" { policy = "read" } node_prefix "" { policy = "read" }'
    assert "Warning" not in explain("blog", token=node.create_token(rules))


def test_match_names_the_split(node):
    register(node, "orders", 1, {"route-a": "/o; /v2 subset=v2"}, ID="one", Tags=["v1"])
    register(node, "orders", 2, {}, ID="two", Tags=["v2"])
    node.output("routes", "split", "orders", "v1=100", "v2=0")
    output = node.output("routes", "match", "/o")
    assert "split of orders is v1=100 v2=0" in output and "two" not in output
    assert "split" not in node.output("routes", "match", "/v2")
    node.put("/v1/agent/service/deregister/one")
    register(node, "orders", 2, {"route-a": "/o"}, ID="two", Tags=["v2"])
    assert "no healthy instance with a share" in node.output("routes", "match", "/o")
