"""Envoy discovery requests that are larger than the limit on request parameters."""

CLUSTERS = 300
ENDPOINTS = "/v3/discovery:endpoints"


def register_services(node, count):
    services = [
        {"Service": f"s{i}", "Port": 80, "Meta": {"route-a": f"/{i}"}} for i in range(count)
    ]
    node.put("/v1/catalog/register", {"Node": "host", "Address": "10.0.0.1"})
    operations = [{"Service": {"Verb": "set", "Node": "host", "Service": s}} for s in services]
    for start in range(0, count, 50):
        node.put("/v1/txn", operations[start : start + 50])


def test_endpoints_of_every_requested_cluster_are_returned(server):
    node = server()
    register_services(node, CLUSTERS)
    # Every third cluster is not requested, and the others use both forms of the name.
    names = [f"s{i}@rollcall" if i % 3 == 1 else f"s{i}" for i in range(CLUSTERS) if i % 3]
    unknown = [f"s{i}x@rollcall" for i in range(5000)] + ["", "@"]
    body = {"resource_names": unknown + names[::-1]}
    resources = node.call("POST", ENDPOINTS, body)["resources"]
    assert sorted(resource["cluster_name"] for resource in resources) == sorted(names)
    assert all(resource["endpoints"][0]["lb_endpoints"] for resource in resources)


def test_metadata_applies_after_many_resource_names(server):
    node = server()
    body = {"resource_names": [f"s{i}" for i in range(CLUSTERS)]}
    body["node"] = {"id": "edge", "metadata": {"rollcall": {"listen": ":12345"}}}
    (listener,) = node.call("POST", "/v3/discovery:listeners", body)["resources"]
    assert listener["address"]["socket_address"]["port_value"] == 12345


def test_too_many_metadata_entries_are_refused(server):
    node = server()

    def discover(entries):
        metadata = {"rollcall": {f"key{i}": "x" for i in range(entries)}}
        body = {"resource_names": ["web"], "node": {"id": "edge", "metadata": metadata}}
        return node.request("POST", ENDPOINTS, body)

    assert discover(59).status == 200
    response = discover(60)
    assert (response.status, "too many entries" in response.text) == (400, True)
