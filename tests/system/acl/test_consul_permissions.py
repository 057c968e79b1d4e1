"""Prepared queries and local tokens follow Consul's permission and validation rules."""

import uuid

import pytest

WEB = {"Service": {"Service": "web"}}


@pytest.fixture(scope="module")
def node(module_server):
    created = module_server(acl=True)
    created.put("/v1/catalog/register", {"Node": "n1", "Address": "10.0.0.1"})
    return created


@pytest.fixture
def session(node):
    return node.put("/v1/session/create", {"Node": "n1", "NodeChecks": []})["ID"]


def create_query(node, body, **options):
    return "/v1/query/" + node.call("POST", "/v1/query", {**WEB, **body}, **options)["ID"]


def listed(node, token):
    return ["/v1/query/" + query["ID"] for query in node.get("/v1/query", token=token)]


@pytest.mark.parametrize("rules", ["", 'query_prefix "" { policy = "write" }'])
def test_unnamed_query_is_protected_by_its_id(node, session, rules):
    token = node.create_token(rules)
    path = create_query(node, {"Session": session, "Token": token}, token=token)
    assert node.get(path, token=token)[0]["Token"] == "<hidden>"
    assert path not in listed(node, token)
    assert node.request("GET", f"{path}/explain", token=token).status == 403

    node.put(path, {"Session": session, "Service": {"Service": "db"}}, token=token)
    assert node.get(path, token=token)[0]["Service"]["Service"] == "db"
    node.delete(path, token=token)
    assert node.request("GET", path).status == 404


def test_adding_or_removing_a_name_requires_permission_for_it(node, session):
    token = node.create_token("")
    unnamed = create_query(node, {"Session": session})
    named = create_query(node, {"Name": "protected"})
    for path, body in (
        (unnamed, {"Name": "new"}),
        (unnamed, {"Template": {"Type": "name_prefix_match"}}),
        (named, {"Session": session}),
    ):
        assert node.request("PUT", path, {**WEB, **body}, token=token).status == 403


def test_unnamed_query_with_an_unknown_session_is_rejected(node):
    unknown = str(uuid.uuid4())
    response = node.request("POST", "/v1/query", {**WEB, "Session": unknown}, token=None)
    assert response.status == 500 and f'invalid session "{unknown}"' in response.text


def test_acl_write_reads_every_query_but_changes_no_named_one(node, session):
    token = node.create_token('acl = "write"')
    named = create_query(node, {"Name": "visible"})
    for path in (named, create_query(node, {"Session": session})):
        assert path in listed(node, token)
        assert node.get(path, token=token)[0]["Service"]["Service"] == "web"
        assert node.get(f"{path}/explain", token=token)["Query"]["Service"]["Service"] == "web"
    assert "X-Acl-Missing-Rule" not in node.request("GET", "/v1/query", token=token).headers
    assert node.request("DELETE", named, token=token).status == 403


def test_local_token_cannot_list_datacenters_in_a_service_identity(node):
    scoped = {"ServiceIdentities": [{"ServiceName": "web", "Datacenters": ["dc1"]}]}
    unscoped = {"ServiceIdentities": [{"ServiceName": "web"}]}
    local = node.put("/v1/acl/token", {**unscoped, "Local": True})
    for path in ("/v1/acl/token", f"/v1/acl/token/{local['AccessorID']}"):
        response = node.request("PUT", path, {**scoped, "Local": True})
        assert response.status == 500
        assert '"web" cannot specify a list of datacenters on a local token' in response.text
    assert node.put("/v1/acl/token", scoped)["ServiceIdentities"] == scoped["ServiceIdentities"]
