"""Permissions and responses of x/maintenance and x/deregister."""

from unittest.mock import ANY

import pytest

pytestmark = pytest.mark.ci

FILTERED = "X-Consul-Results-Filtered-By-ACLs"
WEB = 'service "web" { policy = "write" }'
WEB_ON_OPEN = WEB + ' node "open" { policy = "read" }'
ALL_OF_WEB = {"Service": "web", "Enable": True}
UNDO = {"Service": "web", "IDs": ["web-1"], "Undo": True}


def register(node, host, service, instance_id, check_id=None):
    body = {"Node": host, "Address": "10.0.0.1", "Service": {"Service": service, "ID": instance_id}}
    check = {"CheckID": check_id or instance_id, "ServiceID": instance_id, "Status": "passing"}
    node.put("/v1/catalog/register", {**body, "Check": check})


def passing(node):
    return sorted(row["Service"]["ID"] for row in node.get("/v1/health/service/web?passing"))


def registered(node):
    return sorted(row["ServiceID"] for row in node.get("/v1/catalog/service/web"))


def check_owners(node):
    return {check["CheckID"]: check["ServiceName"] for check in node.get("/v1/health/node/open")}


@pytest.fixture
def node(server):
    created = server(acl=True)
    register(created, "open", "web", "web-1")
    register(created, "closed", "web", "web-2")
    return created


@pytest.mark.parametrize(
    ("rules", "visible"), [(WEB, []), (WEB_ON_OPEN, ["web-1"])], ids=["no-node", "one-node"]
)
@pytest.mark.parametrize("action", ["maintenance", "deregister"])
def test_action_changes_all_instances_and_reports_visible_ones(node, action, rules, visible):
    token, path = node.create_token(rules), f"/v1/x/{action}"
    plan = node.request("PUT", f"{path}?dry-run", ALL_OF_WEB, token=token)
    response = node.request("PUT", path, ALL_OF_WEB, token=token)
    assert (response.status, passing(node)) == (200, [])

    assert (plan.json()["Changes"], plan.json()["HealthyNow"]) == (len(visible), len(visible))
    assert response.json() == ({"Removed": visible} if action == "deregister" else {"Period": ANY})
    assert plan.headers.get_all(FILTERED) == response.headers.get_all(FILTERED) == ["true"]


@pytest.mark.parametrize("action", ["maintenance", "deregister"])
def test_complete_responses_are_not_marked_as_filtered(node, action):
    path = f"/v1/x/{action}"
    plan = node.request("PUT", f"{path}?dry-run", ALL_OF_WEB)
    assert (plan.json()["Changes"], plan.headers[FILTERED]) == (2, None)
    for rules, instance_id, status in ((WEB_ON_OPEN, "web-1", 200), (WEB, "unknown", 404)):
        body = {**ALL_OF_WEB, "IDs": [instance_id]}
        response = node.request("PUT", path, body, token=node.create_token(rules))
        assert (response.status, response.headers[FILTERED]) == (status, None)
    assert passing(node) == ["web-2"]


def test_anonymous_dry_run_is_marked_as_filtered(node):
    node.put("/v1/acl/policy", {"Name": "web", "Rules": WEB})
    anonymous = "/v1/acl/token/00000000-0000-0000-0000-000000000002"
    node.put(anonymous, {"Policies": [{"Name": "web"}]})
    plan = node.request("PUT", "/v1/x/deregister?dry-run", ALL_OF_WEB, token=None)
    assert (plan.json()["Changes"], plan.headers.get_all(FILTERED)) == (0, ["true"])


def test_service_write_ends_and_resumes_maintenance(node):
    token = node.create_token(WEB)
    node.put("/v1/x/maintenance", ALL_OF_WEB)
    node.put("/v1/x/maintenance", {**ALL_OF_WEB, "Enable": False}, token=token)
    assert passing(node) == ["web-1", "web-2"]
    node.put("/v1/x/maintenance", {**ALL_OF_WEB, "Undo": True}, token=token)
    assert passing(node) == []


def test_undo_warns_about_instances_on_hidden_nodes(node):
    token = node.create_token(WEB_ON_OPEN)
    node.put("/v1/x/deregister", ALL_OF_WEB)
    body = {**UNDO, "IDs": ["web-1", "web-2"]}
    plan = node.request("PUT", "/v1/x/deregister?dry-run", body, token=token)
    assert plan.json()["Instances"] == [{"ID": "web-1", "Node": "open"}]
    assert plan.headers.get_all(FILTERED) == ["true"]
    result = node.cli("services", "undo", "web", "web-1", "web-2", token=token)
    assert (result.returncode, result.stdout) == (0, b"Restored instance: web-1\n")
    assert registered(node) == ["web-1"]
    assert b"node:read" in result.stderr
    result = node.cli("services", "undo", "web", "web-2", token=token)
    assert (result.returncode, b"node:read" in result.stderr) == (1, True)
    result = node.cli("services", "undo", "web", "web-2")
    assert (result.stderr, registered(node)) == (b"", ["web-1", "web-2"])


@pytest.mark.parametrize(("owner", "rule"), [("db", 'service "db"'), ("", 'node "open"')])
def test_undo_needs_write_permission_to_replace_a_check(node, owner, rule):
    node.put("/v1/x/deregister", ALL_OF_WEB)
    if owner:
        register(node, "open", owner, "db-1", check_id="web-1")
    else:
        check = {"CheckID": "web-1", "Status": "passing"}
        node.put("/v1/catalog/register", {"Node": "open", "Address": "10.0.0.1", "Check": check})
    response = node.request("PUT", "/v1/x/deregister", UNDO, token=node.create_token(WEB_ON_OPEN))
    assert check_owners(node) == {"web-1": owner}
    assert (response.status, '"db"' in response.text, registered(node)) == (403, False, [])

    token = node.create_token(f'{WEB_ON_OPEN} {rule} {{ policy = "write" }}')
    assert node.put("/v1/x/deregister", UNDO, token=token) == {"Restored": ["web-1"]}
    assert check_owners(node) == {"web-1": "web"}


def test_maintenance_needs_write_permission_to_replace_a_check(node):
    check_id = "_service_maintenance:web-1"
    register(node, "open", "db", "db-1", check_id)
    response = node.request("PUT", "/v1/x/maintenance", ALL_OF_WEB, token=node.create_token(WEB))
    assert (response.status, check_owners(node)[check_id]) == (403, "db")


@pytest.mark.parametrize("access", ["read", "write"])
def test_undo_restores_node_checks_only_with_node_write(node, access):
    host = {"Node": "open", "Address": "10.0.0.1"}
    node.put("/v1/catalog/register", {**host, "Check": {"CheckID": "disk", "Status": "critical"}})
    node.put("/v1/catalog/deregister", {"Node": "open"})
    node.put("/v1/catalog/register", host)
    token = node.create_token(f'{WEB} node "open" {{ policy = "{access}" }}')
    assert node.put("/v1/x/deregister", UNDO, token=token) == {"Restored": ["web-1"]}
    assert ("disk" in check_owners(node)) == (access == "write")
