"""A write is authorized for the object that it finally changes.

Two requests arrive in one HTTP/2 record. The server applies them in order, but authorizes the
second before the first is on disk.
"""

import contextlib
import json
import uuid

import pytest
from h2.events import ResponseReceived

from tests.support import http2
from tests.support.harness import MANAGEMENT_TOKEN
from tests.support.pki import Pki
from tests.system.acl import jwt_login
from tests.system.tls.helpers import https_config, https_port

HOST = {"Node": "rack", "Address": "10.1.0.1"}
NODE_ID = "0de10000-0000-4000-8000-000000000000"
BLOG = {"ID": "slot", "Service": "blog"}
CHECK = {"Node": "rack", "CheckID": "ready", "Name": "ready", "ServiceID": "slot"}
NEW_CHECK = {**CHECK, "CheckID": "new"}


def writer_of(*names):
    return 'node_prefix "" { policy = "read" }' + "".join(
        f' {kind} "{name}" {{ policy = "write" }}'
        for name in names
        for kind in ("service", "query", "node", "key_prefix")
    )


@pytest.fixture(scope="module")
def pki(binary, tmp_path_factory):
    return Pki(binary, tmp_path_factory.mktemp("pki"))


@pytest.fixture(scope="module")
def node(module_server, pki):
    return module_server(acl=True, config=https_config(pki.stanza(pki.server)))


@pytest.fixture(scope="module")
def race(node, pki):
    """Send first as the operator and second with a token for blog. Return the second status."""
    blog = node.create_token(writer_of("blog"))

    def send(first, second, token=blog):
        statuses, streams = {}, []
        with contextlib.closing(http2.Client(https_port(node), pki.context())) as client:
            for (line, body), secret in [(first, MANAGEMENT_TOKEN), (second, token)]:
                method, path = line.split()
                target = f"/v1/{path}{'&' if '?' in path else '?'}token={secret}"
                streams.append(client.request(method, target, body and json.dumps(body).encode()))
            client.flush()
            for event in client.events():
                if isinstance(event, ResponseReceived):
                    statuses[event.stream_id] = int(dict(event.headers)[b":status"])
                if len(statuses) == len(streams):
                    break
        assert statuses[streams[0]] == 200
        return statuses[streams[1]]

    return send


def call(node, request):
    method, path = request[0].split()
    return node.call(method, f"/v1/{path}", request[1])


def in_catalog(name):
    service = {"ID": "slot", "Service": name}
    return "PUT catalog/register", {**HOST, "Service": service, "Check": CHECK}


def at_agent(name):
    check = {"CheckID": "ready", "TTL": "1h"}
    return "PUT agent/service/register", {"ID": "slot", "Name": name, "Check": check}


def txn(kind, verb, record, **more):
    return "PUT txn", [{kind: {"Verb": verb, kind: record, **more}}]


@pytest.fixture(autouse=True)
def empty_catalog(node):
    node.put("/v1/catalog/deregister", {"Node": "rack"})
    node.request("PUT", "/v1/agent/service/deregister/slot")


@pytest.mark.parametrize(
    ("register", "write"),
    [
        (in_catalog, ("PUT catalog/deregister", {"Node": "rack", "ServiceID": "slot"})),
        (in_catalog, ("PUT catalog/deregister", {"Node": "rack", "CheckID": "ready"})),
        (in_catalog, ("PUT catalog/register", {**HOST, "Check": NEW_CHECK})),
        (in_catalog, ("PUT catalog/register", {**HOST, "Check": {**CHECK, "Status": "passing"}})),
        (in_catalog, txn("Service", "delete", BLOG, Node="rack")),
        (in_catalog, txn("Check", "delete", CHECK)),
        (in_catalog, txn("Check", "set", NEW_CHECK)),
        (in_catalog, ("PUT x/deregister", {"Service": "blog"})),
        (in_catalog, ("PUT x/maintenance", {"Service": "blog", "Enable": True})),
        (at_agent, ("PUT agent/service/deregister/slot", None)),
        (at_agent, ("PUT agent/check/deregister/ready", None)),
        (at_agent, ("PUT agent/check/register", {"Name": "new", "ServiceID": "slot", "TTL": "1h"})),
        (at_agent, ("PUT agent/service/maintenance/slot?enable=true", None)),
        (at_agent, ("PUT x/deregister", {"Service": "blog"})),
    ],
)
def test_the_next_holder_of_an_id_is_unchanged(node, race, register, write):
    call(node, register("blog"))
    statuses = {"PUT txn": [409], "PUT x": [403, 404, 409]}.get(write[0].split("/")[0], [403])
    assert race(register("billing"), write) in statuses
    checks = node.get("/v1/health/checks/billing")
    assert [(check["CheckID"], check["Status"]) for check in checks] == [("ready", "critical")]


def test_a_permitted_replacement_does_not_reach_a_third_service(node, race):
    call(node, in_catalog("shop"))
    token = node.create_token(writer_of("blog", "shop"))
    assert race(in_catalog("billing"), in_catalog("blog"), token) == 403


def test_a_token_for_both_holders_is_not_denied(node, race):
    call(node, at_agent("blog"))
    token = node.create_token(writer_of("blog", "billing"))
    assert race(at_agent("billing"), ("PUT agent/service/deregister/slot", None), token) == 200
    assert node.get("/v1/agent/services") == {}
    call(node, in_catalog("blog"))
    assert race(in_catalog("billing"), txn("Service", "delete", BLOG, Node="rack"), token) == 200


def test_a_service_token_does_not_revert_a_change_of_the_node(node, race):
    call(node, in_catalog("blog"))
    move = ("PUT catalog/register", {**HOST, "Address": "10.1.0.2"})
    assert race(move, in_catalog("blog")) == 403


def test_the_next_holder_of_a_node_id_is_not_renamed(race):
    first = {**HOST, "ID": NODE_ID}
    second = {**first, "Node": "blog"}
    assert race(("PUT catalog/register", first), ("PUT catalog/register", second)) == 403


@pytest.mark.parametrize("method", ["PUT", "DELETE"])
def test_a_renamed_query_is_unchanged(node, race, method):
    query = {"Name": "blog", "Service": {"Service": "web"}}
    path = "query/" + node.call("POST", "/v1/query", query)["ID"]
    rename = (f"PUT {path}", {**query, "Name": "billing"})
    status = race(rename, (f"{method} {path}", query))
    node.request("DELETE", f"/v1/{path}")
    assert status == 403


def test_a_write_in_several_steps_stops_when_its_token_is_deleted(node, race):
    for n in range(3):
        node.put("/v1/agent/service/register", {"ID": f"shop-{n}", "Name": "shop"})
    token = node.create_token(writer_of("shop"))
    accessor = node.get("/v1/acl/token/self", token=token)["AccessorID"]
    deletion = (f"DELETE acl/token/{accessor}", None)
    status = race(deletion, ("PUT x/deregister", {"Service": "shop"}), token)
    left = len(node.get("/v1/catalog/service/shop"))
    node.request("PUT", "/v1/x/deregister", {"Service": "shop"})
    assert status == 403 and left >= 2


def test_a_login_does_not_outlive_its_auth_method(node, race, tmp_path):
    key = jwt_login.generate_key(tmp_path / "key")
    jwt_login.create_method(node, "ci", {"JWTValidationPubKeys": [jwt_login.public_key(key)]})
    jwt_login.bind_service(node, "ci", "blog")
    login = ("POST acl/login", {"AuthMethod": "ci", "BearerToken": jwt_login.sign(key, {})})
    call(node, login)
    assert race(("DELETE acl/auth-method/ci", None), login) == 403


def test_a_secret_with_a_new_accessor_can_be_revoked(node):
    token = {"SecretID": str(uuid.uuid4()), "Policies": [{"Name": "global-management"}]}
    for _ in range(2):
        accessor = node.put("/v1/acl/token", token)["AccessorID"]
        node.put("/v1/kv/a", b"1", token=token["SecretID"])
        node.delete(f"/v1/acl/token/{accessor}")
    assert node.request("PUT", "/v1/kv/a", b"1", token=token["SecretID"]).status == 403


def test_a_query_does_not_run_with_the_next_holder_of_an_accessor(node):
    token = node.put("/v1/acl/token", {})
    query = {"Name": "servers", "Service": {"Service": "consul"}, "Token": token["SecretID"]}
    node.call("POST", "/v1/query", query)
    node.delete(f"/v1/acl/token/{token['AccessorID']}")
    for field, status in [("AccessorID", 403), ("SecretID", 200)]:
        policies = [{"Name": "global-management"}]
        node.put("/v1/acl/token", {field: token[field], "Policies": policies})
        response = node.request("GET", "/v1/query/servers/execute", token=None)
        assert response.status == status
    assert len(response.json()["Nodes"]) == 1
