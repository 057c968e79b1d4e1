"""Reads that visit only the nodes of ?node-meta= return the matching part of the full result."""

import pytest

pytestmark = pytest.mark.ci

FILTERED = "X-Consul-Results-Filtered-By-ACLs"
SERVICES = {"n1": ["web", "Db"], "n2": ["api", "WEB"], "n3": ["db", "mail"], "other": ["cron"]}


@pytest.fixture(scope="module")
def node(module_server):
    started = module_server(acl=True)
    for name, services in SERVICES.items():
        for service, status in zip(services, ("passing", "critical"), strict=False):
            body = {
                "Node": name,
                "Address": "10.0.0.1",
                "NodeMeta": {"rack": "b" if name == "other" else "a"},
                "Service": {"ID": service, "Service": service, "Tags": [name]},
                "Check": {"CheckID": service, "Name": "c", "ServiceID": service, "Status": status},
            }
            started.put("/v1/catalog/register", body)
    return started


def test_services_are_merged_across_nodes_and_sorted_without_case(node):
    found = node.get("/v1/catalog/services?node-meta=rack:a")
    expected = {"api": ["n2"], "Db": ["n1", "n3"], "mail": ["n3"], "web": ["n1", "n2"]}
    assert list(found.items()) == list(expected.items())


@pytest.mark.parametrize("state", ["any", "passing", "critical"])
def test_checks_equal_those_of_the_full_list(node, state):
    expected = [c for c in node.get(f"/v1/health/state/{state}") if c["Node"] in ("n1", "n2", "n3")]
    assert expected and node.get(f"/v1/health/state/{state}?node-meta=rack:a") == expected


@pytest.mark.parametrize("path", ["catalog/services", "health/state/any", "health/state/passing"])
def test_only_a_selected_hidden_node_is_reported(node, path):
    rules = 'service_prefix "" { policy = "read" } node_prefix "n" { policy = "read" }'
    token = node.create_token(rules)
    visible, hidden = (
        node.request("GET", f"/v1/{path}?node-meta=rack:{rack}", token=token) for rack in "ab"
    )
    assert visible.json() and FILTERED not in visible.headers
    assert not hidden.json() and FILTERED in hidden.headers
