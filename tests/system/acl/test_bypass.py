"""A token with few permissions cannot change or read other objects by indirect means."""

import contextlib
import http.client
import json
import socket
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.availability import wait_healthy
from tests.support.harness import until

pytestmark = pytest.mark.ci

REGISTER = "/v1/agent/service/register"
DEREGISTER = "/v1/agent/service/deregister"
REGISTER_CHECK = "/v1/agent/check/register"
CATALOG = "/v1/catalog/register"
READ_CATALOG = 'service_prefix "" { policy = "read" } node_prefix "" { policy = "read" }\n'
OWN_NODE = {"Node": "single", "Address": "127.0.0.1", "SkipNodeUpdate": True}


@pytest.fixture(scope="module")
def node(module_server):
    return module_server(name="single", acl=True)


@pytest.fixture(scope="module")
def servers(module_cluster):
    created = module_cluster(own_addresses=True, acl=True)
    wait_healthy(created)
    return created


def write_rule(resource, name):
    return f'{resource} "{name}" {{ policy = "write" }}\n'


def denied(server, path, body, token, method="PUT"):
    """Send a request that must be denied, and return the error text."""
    response = server.request(method, path, body, token=token)
    expected = 409 if path == "/v1/txn" else 403
    assert response.status == expected, (method, path, body, response.text)
    return response.text


def instances(server, service):
    return [(e["Node"], e["ServiceID"]) for e in server.get(f"/v1/catalog/service/{service}")]


@contextlib.contextmanager
def pipelining(server, path, body, token=""):
    """Send the same PUT in pipelined batches for as long as the block runs."""
    text = json.dumps(body)
    request = (
        f"PUT {path} HTTP/1.1\r\nHost: x\r\nX-Consul-Token: {token}\r\n"
        f"Content-Length: {len(text)}\r\n\r\n{text}"
    )
    done = threading.Event()

    def repeat():
        with socket.create_connection((server.host, server.http_port)) as connection:
            while not done.is_set():
                connection.sendall(request.encode() * 16)
                connection.recv(1 << 16)

    with ThreadPoolExecutor(1) as pool:
        sender = pool.submit(repeat)
        try:
            yield
        finally:
            done.set()
        sender.result()


def test_node_id_cannot_rename_another_node(node):
    node_id = "5b6a8b1c-1111-4222-8333-444444444444"
    other = {"Node": "other", "ID": node_id, "Address": "10.0.0.1", "Service": {"Service": "store"}}
    node.put(CATALOG, other)
    token = node.create_token(write_rule("node", "mine") + READ_CATALOG)
    body = {"Node": "mine", "ID": node_id, "Address": "10.0.0.2"}
    denied(node, CATALOG, body, token)
    denied(node, "/v1/txn", [{"Node": {"Verb": "set", "Node": body}}], token)
    assert instances(node, "store") == [("other", "store")]


def test_service_id_cannot_replace_another_service(node):
    node.put(CATALOG, {**OWN_NODE, "Service": {"Service": "listed", "ID": "x1"}})
    token = node.create_token(write_rule("service", "web") + READ_CATALOG)
    for service_id in ("x1", "consul"):
        service = {"ID": service_id, "Service": "web"}
        denied(node, REGISTER, {"ID": service_id, "Name": "web"}, token)
        denied(node, CATALOG, {**OWN_NODE, "Service": service}, token)
        operation = {"Verb": "set", "Node": node.name, "Service": service}
        denied(node, "/v1/txn", [{"Service": operation}], token)
    assert instances(node, "listed") == [(node.name, "x1")]
    assert instances(node, "consul") == [(node.name, "consul")]


def test_check_id_cannot_replace_another_check(node):
    node.put(REGISTER, {"Name": "db", "Check": {"CheckID": "alive", "TTL": "1h"}})
    node.put(REGISTER_CHECK, {"ID": "disk", "Name": "disk", "TTL": "1h"})
    token = node.create_token(write_rule("service", "web") + READ_CATALOG)
    node.put(REGISTER, {"Name": "web"}, token=token)
    for check_id in ("alive", "disk"):
        agent_check = {"ID": check_id, "Name": "x", "TTL": "1h", "ServiceID": "web"}
        denied(node, REGISTER_CHECK, agent_check, token)
        denied(node, REGISTER, {"Name": "web", "Check": {"CheckID": check_id, "TTL": "1h"}}, token)
        check = {"CheckID": check_id, "Name": "x", "Status": "passing", "ServiceID": "web"}
        denied(node, CATALOG, {**OWN_NODE, "Check": check}, token)
        denied(node, CATALOG, {**OWN_NODE, "Service": {"Service": "web"}, "Check": check}, token)
        operation = {"Verb": "set", "Check": {**check, "Node": node.name}}
        denied(node, "/v1/txn", [{"Check": operation}], token)
    owners = {c["CheckID"]: c["ServiceID"] for c in node.get(f"/v1/health/node/{node.name}")}
    assert (owners["alive"], owners["disk"]) == ("db", "")


def test_deny_rules_ignore_the_case_of_names(node):
    node.put(CATALOG, {"Node": "vault", "Address": "10.0.0.3", "Service": {"Service": "pay"}})
    token = node.create_token(
        "".join(
            write_rule(f"{resource}_prefix", "") + f'{resource} "{name}" {{ policy = "deny" }}\n'
            for resource, name in (("service", "pay"), ("node", "vault"), ("session", "vault"))
        )
    )
    body = {"Node": "another", "Address": "10.0.0.4", "Service": {"Service": "Pay"}}
    denied(node, CATALOG, body, token)
    denied(node, REGISTER, {"Name": "PAY"}, token)
    denied(node, "/v1/catalog/deregister", {"Node": "VAULT"}, token)
    denied(node, "/v1/session/create", {"Node": "Vault", "NodeChecks": []}, token)
    assert instances(node, "pay") == [("vault", "pay")]


@pytest.mark.parametrize("verb", ["get", "get-tree"])
def test_transaction_does_not_reveal_whether_a_key_exists(node, verb):
    node.put("/v1/kv/hidden/present", "x")
    token = node.create_token(write_rule("key_prefix", "mine/"))
    present, absent = (
        node.request("PUT", "/v1/txn", [{"KV": {"Verb": verb, "Key": key}}], token=token)
        for key in ("hidden/present", "hidden/absent")
    )
    assert (present.status, present.text) == (absent.status, absent.text)


def test_routes_omit_instances_on_unreadable_nodes(node):
    """The checks of such a node are unreadable too, so its instances cannot be backends."""
    service = {"Service": "shop", "Address": "10.0.0.6", "Port": 80}
    check = {"CheckID": "shop", "Status": "passing", "ServiceID": "shop"}
    node.put(CATALOG, {"Node": "edge", "Address": "10.0.0.5", "Service": service, "Check": check})
    node.put("/v1/routes/service/shop/r", "GET /shop")
    token = node.create_token('service_prefix "" { policy = "read" }')
    match = "/v1/routes/match?path=/shop"
    assert [instance["Node"] for instance in node.get(match)["Instances"]] == ["edge"]
    assert node.get(match, token=token)["Instances"] == []
    assert "10.0.0.6" not in node.request("GET", "/v1/routes/render/nginx", token=token).text


def test_alias_check_needs_read_access_to_its_target(node):
    node.put(REGISTER, {"Name": "bank", "Check": {"CheckID": "bank", "TTL": "1h"}})
    token = node.create_token(write_rule("service", "app"))
    node.put(REGISTER, {"Name": "app"}, token=token)
    own_alias = {"Name": "mirror", "AliasService": "app", "ServiceID": "app"}
    node.put(REGISTER_CHECK, own_alias, token=token)
    for alias in (
        {"AliasService": "bank"},
        {"AliasNode": node.name},
        {"AliasNode": node.name, "AliasService": "bank"},
        {"AliasService": "not-yet-registered"},
    ):
        denied(node, REGISTER_CHECK, {**alias, "Name": "alias", "ServiceID": "app"}, token)
        denied(node, REGISTER, {"Name": "app", "Check": alias}, token)


def test_check_cannot_attach_to_a_service_during_its_registration(node):
    """A request that is authorized before the service exists must not be applied afterwards."""
    with pipelining(node, REGISTER_CHECK, {"Name": "foreign", "ServiceID": "new", "TTL": "1h"}):
        for _ in range(50):
            node.put(REGISTER, {"Name": "new"})
            assert node.get("/v1/health/checks/new") == []
            node.put(f"{DEREGISTER}/new")


def register_or_lose_race(server, name, token):
    """Register a service. Unless the request is denied, the service must then be in the catalog."""
    response = server.request("PUT", REGISTER, {"Name": name}, token=token)
    assert response.status in (200, 403), response.text
    assert response.status == 403 or instances(server, name)


def test_concurrent_registration_cannot_replace_a_service(node):
    rival, owner = (node.create_token(write_rule("service", name)) for name in ("rival", "late"))
    with pipelining(node, REGISTER, {"Name": "rival", "ID": "late"}, rival):
        for _ in range(100):
            register_or_lose_race(node, "late", owner)
            node.put(f"{DEREGISTER}/late")


def test_replacing_an_own_check_does_not_permit_replacing_a_service(node):
    rival, owner = (node.create_token(write_rule("service", name)) for name in ("mover", "prompt"))
    body = {"Name": "mover", "Check": {"CheckID": "moved", "TTL": "1h"}}
    with (
        pipelining(node, REGISTER, body, rival),
        pipelining(node, REGISTER, {**body, "ID": "prompt"}, rival),
    ):
        for _ in range(100):
            register_or_lose_race(node, "prompt", owner)
            node.request("PUT", f"{DEREGISTER}/prompt")


def test_denial_does_not_reveal_the_name_of_a_prepared_query(node):
    query = node.call("POST", "/v1/query", {"Name": "plans", "Service": {"Service": "db"}})
    path, token = f"/v1/query/{query['ID']}", node.create_token(READ_CATALOG)
    update = {"Name": "q2", "Service": {"Service": "x"}}
    for method, body in (("GET", None), ("DELETE", None), ("PUT", update)):
        assert "plans" not in denied(node, path, body, token, method)
    assert "plans" not in denied(node, f"{path}/explain", None, token, "GET")


def test_stream_closes_when_its_token_is_deleted(node):
    token = node.put("/v1/acl/token", {"Policies": [{"Name": "builtin/global-read-only"}]})
    headers = {"X-Consul-Token": token["SecretID"]}
    with contextlib.closing(node.connect(timeout_s=30)) as connection:
        connection.request("GET", "/v1/agent/monitor", headers=headers)
        stream = connection.getresponse()
        assert stream.status == 200
        node.delete(f"/v1/acl/token/{token['AccessorID']}")
        with contextlib.suppress(http.client.IncompleteRead):
            stream.read()  # times out if the stream stays open


def test_secret_of_the_default_token_is_hidden_from_anonymous_callers(node):
    secret = node.create_token(write_rule("key_prefix", "open/"))
    node.put("/v1/agent/token/default", {"Token": secret})
    try:
        assert secret not in json.dumps(node.get("/v1/acl/token/self", token=None))
        assert secret in json.dumps(node.get("/v1/acl/token/self", token=secret))
    finally:
        node.put("/v1/agent/token/default", {"Token": ""})


def test_equal_ids_on_two_servers_resolve_to_the_permitted_service(servers):
    a, _, c = servers
    web, db = (a.create_token(write_rule("service", n) + READ_CATALOG) for n in ("web", "db"))
    body = {"ID": "same", "Port": 1, "Check": {"CheckID": "beat", "TTL": "1h"}}
    a.put(REGISTER, {**body, "Name": "web", "Address": "10.8.0.1"}, token=web)
    c.put(REGISTER, {**body, "Name": "db", "Address": "10.8.0.2"}, token=db)
    until(
        "both services on all servers",
        lambda: all(instances(each, "web") and instances(each, "db") for each in servers),
        30,
    )
    for each in servers:
        each.put("/v1/agent/check/pass/beat", token=db)
        each.put("/v1/agent/check/pass/beat", token=web)
        assert each.get("/v1/agent/service/same", token=db)["Service"] == "db"
    a.put(f"{DEREGISTER}/same", token=db)
    assert (instances(a, "db"), instances(a, "web")) == ([], [(a.name, "same")])
    c.put(f"{DEREGISTER}/same", token=web)


def test_moving_an_instance_between_servers_needs_write_access_to_it(servers):
    a, b, c = servers
    token = a.create_token(write_rule("service", "app") + READ_CATALOG)
    remote = {"ID": "i1", "Name": "sql", "Address": "10.7.0.1", "Port": 5432}
    c.put(REGISTER, remote)
    until("the instance on all servers", lambda: instances(a, "sql") and instances(b, "sql"), 30)
    denied(b, REGISTER, {**remote, "Name": "app"}, token)

    # A permitted instance with the same ID, on a server that sorts first, makes no difference.
    a.put(REGISTER, {**remote, "Name": "app", "Address": "10.7.0.2"}, token=token)
    until("the permitted instance", lambda: instances(b, "app"), 30)
    denied(b, REGISTER, {**remote, "Name": "app"}, token)
    assert instances(a, "sql") == [(c.name, "i1")]

    # This instance has the address of its owning server.
    local = {"ID": "own", "Name": "sql2", "Address": a.host, "Port": 5433}
    a.put(REGISTER, local)
    until("the local instance", lambda: instances(b, "sql2"), 30)
    denied(b, REGISTER, {**local, "Name": "app"}, token)
    assert instances(b, "sql2") == [(a.name, "own")]


def test_deleted_token_is_denied_by_every_server_at_once(servers):
    first, *others = servers
    first.put("/v1/kv/r", "x")
    for _ in range(100):
        token = first.put("/v1/acl/token", {"Policies": [{"Name": "global-management"}]})
        secret = token["SecretID"]
        for each in others:
            assert each.request("GET", "/v1/kv/r?raw", token=secret).status == 200
        first.delete(f"/v1/acl/token/{token['AccessorID']}")
        for each in others:
            denied(each, "/v1/kv/r?raw", None, secret, "GET")
            denied(each, "/v1/kv/w", "x", secret)
