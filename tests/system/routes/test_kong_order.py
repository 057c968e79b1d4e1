"""Kong's traditional router gets the variants of a route that keep the order of the routes."""


def test_a_route_without_valid_hosts_does_not_disable_variants(server):
    node = server()
    routes = {
        "omitted": {"Path": "/x", "Hosts": ["1.2"], "Priority": 2},  # Kong rejects this host
        "first": {"Path": "/a/*", "Priority": 1},
        "later": {"Path": "/a/b", "Hosts": ["a.example"]},
    }
    for name, route in routes.items():
        node.put(f"/v1/routes/service/web/{name}", route)
    response = node.request("GET", "/v1/routes/render/kong")
    assert response.headers["X-Route-Lossy"] == "hosts"
    written = [(r["name"], r.get("hosts")) for r in response.json()["services"][0]["routes"]]
    assert ("web.first..1", ["a.example"]) in written
