"""A gateway receives only its own member of a pinned route's Plugins."""

TRACING, CORS = [{"name": "correlation-id"}], [{"name": "cors"}]
CASES = [  # Plugins, and the plugins for Kong and for APISIX
    ({"Kong": TRACING, "APISIX": {"cors": {}}}, TRACING, {"cors": {}}),
    ({"kong": TRACING, "Kong": CORS}, TRACING, None),
    ({"Kong": CORS, "kong": TRACING}, TRACING, None),
    ({"apisix": {"cors": {}}, "other": CORS}, None, {"cors": {}}),
]


def test_member_is_found_by_its_name_in_any_case(server):
    node = server()
    for plugins, for_kong, for_apisix in CASES:
        node.put("/v1/routes/service/web/a", {"Path": "/a", "Plugins": plugins})
        kong = node.request("GET", "/v1/routes/render/kong").json()
        apisix = node.request("GET", "/v1/routes/render/apisix-json").json()
        assert (kong["services"][0]["routes"][0].get("plugins") or None) == for_kong, plugins
        assert (apisix["routes"][0].get("plugins") or None) == for_apisix, plugins


def test_kong_gets_no_field_that_must_be_unique(server):
    node = server()
    unique = {"instance_name": "shared", "id": "3f1c2b9e-5d1a-4c57-9f0e-0a6b7c8d9e10"}
    plugin = {"name": "cors", "config": {"id": 1}}
    node.put("/v1/routes/service/web/a", {"Path": "/a", "Plugins": {"kong": [plugin | unique]}})
    for name in ("kong", "kong-expressions"):
        [service] = node.get(f"/v1/routes/render/{name}")["services"]
        assert service["routes"][0]["plugins"] == [plugin]
