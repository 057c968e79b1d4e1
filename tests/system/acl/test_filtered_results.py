"""A response reports ACL filtering only if the request has selected a hidden record."""

import uuid

import pytest

HEADER = "X-Consul-Results-Filtered-By-ACLs"
on_each_host = pytest.mark.parametrize(("host", "filtered"), [("open", False), ("closed", True)])


@pytest.fixture(scope="module")
def node(module_server):
    node = module_server(acl=True)
    for host in ("open", "closed"):
        service = {"Service": "web", "Tags": [host]}
        body = {"Node": host, "Address": "127.0.9.1", "NodeMeta": {"k": host}, "Service": service}
        body["Check"] = {"Name": "up", "ServiceID": "web", "Status": "passing"}
        node.put("/v1/catalog/register", body)
        node.call("POST", "/v1/query", {"Name": host, "Service": service})
    return node


@pytest.fixture(scope="module")
def token(node):
    return node.create_token('service "web" { policy = "read" } node "open" { policy = "read" }')


@on_each_host
@pytest.mark.parametrize(
    "path",
    [
        "health/service/web?tag=",
        "health/service/web?node-meta=k:",
        "health/checks/web?node-meta=k:",
        "health/state/any?node-meta=k:",
        "catalog/service/web?tag=",
        "catalog/service/web?node-meta=k:",
        "catalog/services?node-meta=k:",
        "catalog/nodes?node-meta=k:",
    ],
)
def test_header_follows_tags_and_node_metadata(node, token, path, host, filtered):
    assert (HEADER in node.request("GET", f"/v1/{path}{host}", token=token).headers) == filtered


def test_header_does_not_reveal_whether_a_filter_matches_a_hidden_record(node, token):
    path = "/v1/health/service/web?filter=Node.Node==open"
    assert HEADER in node.request("GET", path, token=token).headers


def test_header_of_agent_services_ignores_the_servers_own_entry(node, token):
    assert HEADER not in node.request("GET", "/v1/agent/services", token=token).headers
    node.put("/v1/agent/service/register", {"Name": "db"})
    assert HEADER in node.request("GET", "/v1/agent/services", token=token).headers


@on_each_host
def test_bodies_report_filtering_except_to_the_anonymous_token(node, token, host, filtered):
    operations = [{"Node": {"Verb": "get", "Node": {"Node": host}}}]
    for request in (("PUT", "/v1/txn", operations), ("GET", f"/v1/query/{host}/execute")):
        assert node.call(*request, token=token)["ResultsFilteredByACLs"] is filtered
        assert node.call(*request, token=None)["ResultsFilteredByACLs"] is False


def test_a_denied_query_name_takes_precedence_over_other_errors(node, token):
    missing = ("PUT", f"/v1/query/{uuid.uuid4()}", {"Name": "q", "Service": {"Service": "web"}})
    for request in (missing, ("POST", "/v1/query", {"Name": "no-service"})):
        assert node.request(*request, token=token).status == 403
        assert node.request(*request).status == 500


def test_a_denied_transaction_also_names_the_check_of_a_denied_instance(node, token):
    service = {"Verb": "set", "Node": "open", "Service": {"ID": "new", "Service": "db"}}
    check = {"Verb": "set", "Check": {"Node": "open", "Name": "new", "ServiceID": "new"}}
    response = node.request("PUT", "/v1/txn", [{"Service": service}, {"Check": check}], token=token)
    assert [error["OpIndex"] for error in response.json()["Errors"]] == [0, 1]


def test_filtering_reveals_neither_keys_nor_node_metadata(node, token):
    operations = [{"KV": {"Verb": "get-tree", "Key": "missing/"}}]
    assert node.put("/v1/txn", operations, token=token)["ResultsFilteredByACLs"]
    assert node.get("/v1/catalog/services?node-meta=k:closed", token=token) == {}


def test_cas_of_a_check_needs_its_node(node):
    check = {"Verb": "cas", "Check": {"Node": "missing", "CheckID": "up", "Name": "up"}}
    assert node.request("PUT", "/v1/txn", [{"Check": check}]).status == 409
