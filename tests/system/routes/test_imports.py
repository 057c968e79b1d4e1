"""Routes from the metadata base_path, api_path and routes, and from applications' route tables."""

import pytest

from tests.system.routes.sample_services import register
from tests.system.routes.watcher import deregister_all


@pytest.fixture(scope="module")
def servers(module_server):
    return {flag: module_server(config={"route_imports": flag}) for flag in (True, False)}


@pytest.fixture
def importing(servers):
    yield servers[True]
    deregister_all(servers[True])


@pytest.fixture
def plain(servers):
    yield servers[False]
    deregister_all(servers[False])


def published(node):
    """Return each route as "PATH AUTH"."""
    return sorted(
        f"{route['Path']}{'*' * (route['Match'] == 'prefix')} {route['Auth']}"
        for route in node.get("/v1/routes")
    )


def base(path, auth="none"):
    return [f"{path} {auth}", f"{path}/* {auth}", f"{path}/health {auth}"]


# The metadata, the routes with route_imports, the routes without it, and a part of the error.
CASES = [
    ({"base_path": "/api/orders", "route_count": "12"}, base("/api/orders"), [], ""),
    ({"base_path": " /api/orders/\n"}, base("/api/orders"), [], ""),
    ({"base_path": "/b", "api_path": "/a"}, base("/a"), [], ""),
    ({"base_path": "/b", "api_path": ""}, [], [], ""),
    ({"base_path": "/a", "auth_required": "True"}, base("/a", "required"), [], ""),
    ({"base_path": "/a", "auth_required": "false"}, base("/a"), [], ""),
    ({"base_path": "/a", "auth_required": "/a/x,/a/y"}, base("/a", "required"), [], "true or"),
    ({"base_path": "/a", "rate_limit": "100/min"}, base("/a"), [], "rate_limit is ignored"),
    ({"base_path": "/"}, [], [], "would match all requests"),
    ({"base_path": "s3://bucket/data"}, [], [], "must begin with '/'"),
    ({"base_path": "/a,/b"}, [], [], "must be one path"),
    ({"base_path": "/a; /*"}, [], [], "must not contain ';'"),
    ({"base_path": "/a auth=none", "auth_required": "true"}, [], [], "must not contain"),
    ({"auth_required": "true", "rate_limit": "5"}, [], [], ""),
    ({"base_path": "/a", "routes": "/health,/a/x"}, base("/a"), [], ""),
    ({"base_path": "/a", "routes": "/a/health,POST /a/x"}, base("/a"), [], ""),
    ({"base_path": "/a", "routes": "/internal"}, base("/a"), [], ""),
    ({"base_path": "/a", "route-x": "/a/x auth=required"}, *[["/a/x required"]] * 2, ""),
    ({"routes": "/health,/a/x"}, [], [], "separate routes with ';'"),
    ({"route-x": "/health,/a/x"}, [], [], "separate routes with ';'"),
    ({"routes": "/a; /b/*"}, ["/a none", "/b/* none"], [], ""),
    ({"routes": "/refund", "auth_required": "true"}, ["/refund required"], [], ""),
    ({"routes": "GET /a; /b"}, *[["/a none", "/b none"]] * 2, ""),
    ({"routes": "GET /refund", "auth_required": "true"}, *[["/refund required"]] * 2, ""),
    ({"routes": "/open auth=none", "auth_required": "true"}, *[["/open none"]] * 2, ""),
    ({"routes": '[{"path": "/a"}]'}, *[["/a none"]] * 2, ""),
]


@pytest.mark.parametrize(("meta", "imported", "otherwise", "error"), CASES, ids=repr)
def test_metadata_becomes_routes(importing, plain, meta, imported, otherwise, error):
    reported = register(importing, "svc", 9, meta)
    assert error in reported if error else reported == ""
    assert published(importing) == imported
    register(plain, "svc", 9, meta)
    assert published(plain) == otherwise


def test_imports_are_invisible_without_the_setting(plain):
    register(plain, "svc", 9, {"base_path": "/a", "rate_limit": "many"})
    assert plain.request("GET", "/v1/routes/service/svc/base_path").status == 404
    assert plain.get("/v1/routes/errors") == []
    assert plain.get("/v1/x/list/routes")["Total"] == 0
    assert plain.get("/v1/routes/match?path=/a")["Route"] is None


def test_ignored_path_list_is_reported_once(plain):
    register(plain, "svc", 9, {"routes": "/a; /b"})
    [error] = plain.get("/v1/routes/errors")
    assert error["Service"] == "svc"
    assert "route_imports" in error["Error"]


def test_changed_metadata_changes_the_routes(importing):
    register(importing, "svc", 9, {"base_path": "/a"})
    register(importing, "svc", 9, {"base_path": "/a", "auth_required": "true"})
    assert published(importing) == base("/a", "required")
    assert importing.get("/v1/routes/match?path=/a/health")["Path"] == "/health"
    register(importing, "svc", 9, {})
    assert published(importing) == []


def test_rate_limit_reaches_apisix_and_kong_and_is_reported_elsewhere(importing):
    register(importing, "svc", 9, {"base_path": "/a", "rate_limit": "7"})
    routes = importing.get("/v1/routes/render/apisix-json")["routes"]
    limits = {r["uri"]: r["plugins"].get("limit-count", {}).get("count") for r in routes}
    assert limits == {"/a": 7, "/a/*": 7, "/a/health": None}
    kong = importing.request("GET", "/v1/routes/render/kong")
    assert kong.text.count('{"name":"rate-limiting","config":{"minute":7}}') == 2
    nginx = importing.request("GET", "/v1/routes/render/nginx")
    assert "rate_limit" in nginx.headers["X-Route-Lossy"]


def test_base_path_yields_to_an_equal_route_also_in_a_held_configuration(importing):
    register(importing, "z", 9, {"route-z": "/shared/* auth=required"})
    register(importing, "a", 9, {"base_path": "/shared", "rate_limit": "7"})
    assert importing.get("/v1/routes/match?path=/shared/x")["Route"]["Service"] == "z"
    held = [{"Service": "a", "Routes": importing.get("/v1/routes/service/a")}]
    path = "/v1/routes/render/apisix-json"
    assert importing.call("POST", path, held) == importing.get(path)


def test_route_table_of_an_application_is_accepted(plain):
    table = [
        {"path": "/a/{id}", "methods": ["GET"], "auth_required": True, "description": "Reads é"},
        {"path": "/health", "methods": ["GET"], "auth_required": False, "description": ""},
        {"path": "/ws/{id}", "methods": ["WS"], "auth_required": True},
    ]
    assert register(plain, "svc", 9, {}, Routes=table) == ""
    assert published(plain) == ["/a/{id} required", "/health none", "/ws/{id} required"]
    stream = plain.get("/v1/routes/match?path=/ws/1")["Route"]
    assert (stream["Methods"], stream["Websocket"]) == (["GET"], True)


def conflicts(node):
    return [
        [group["Serves"]["Service"], *(route["Service"] for route in group["Hidden"])]
        for group in node.get("/v1/routes/conflicts")
    ]


def test_identical_routes_are_one_conflict(plain):
    names = [f"s{number:03}" for number in range(100)]
    for name in names:
        plain.put(f"/v1/routes/service/{name}/health", "GET /health")
    assert conflicts(plain) == [names]
    plain.delete("/v1/kv/routes/?recurse")


def test_partial_overlaps_are_separate_conflicts(plain):
    for name, methods in {"a": "GET", "b": "GET,POST", "c": "POST", "d": "POST"}.items():
        plain.put(f"/v1/routes/service/{name}/x", f"{methods} /x")
    assert conflicts(plain) == [["a", "b"], ["b", "c", "d"]]
    plain.delete("/v1/kv/routes/?recurse")


@pytest.mark.parametrize(
    ("tag", "is_allowed"),
    [
        ("urlprefix-/chat/", True),
        ("traefik.http.routers.chat.rule=PathPrefix(`/chat/`)", True),
        ("route:/chat/* ws", True),
        ("route:/chat/*", False),
    ],
)
def test_fabio_and_traefik_routes_allow_websockets(importing, tag, is_allowed):
    register(importing, "chat", 9001, {}, Tags=[tag])
    for name, setting in (("envoy", '"upgrade_configs"'), ("apisix-json", '"enable_websocket"')):
        text = importing.request("GET", f"/v1/routes/render/{name}").text
        assert "/chat/" in text and (setting in text) == is_allowed, name
