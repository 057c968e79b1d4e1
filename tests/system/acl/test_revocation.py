"""A revoked token stays revoked after a restore or a restart, and history shows an expiry."""

import uuid

import pytest

from tests.support.clock_shim import Clocks
from tests.support.harness import MANAGEMENT_TOKEN, until
from tests.system.acl import jwt_login
from tests.system.migration.consul_snapshots import CONSUL_TOKEN, snapshot_of

MANAGEMENT = [{"Name": "global-management"}]
SNAPSHOT = snapshot_of("acl").read_bytes()


@pytest.fixture(scope="module")
def key(tmp_path_factory):
    return jwt_login.generate_key(tmp_path_factory.mktemp("jwt") / "key")


def create(node, **fields):
    return node.put("/v1/acl/token", fields)


def revoke(node, token):
    node.delete(f"/v1/acl/token/{token['AccessorID']}")


def works(node, token):
    return node.request("GET", "/v1/acl/token/self", token=token["SecretID"]).status == 200


def save(node, query=""):
    return node.request("GET", f"/v1/snapshot{query}").body


def restore(node, archive, query=""):
    return node.put(f"/v1/snapshot?report{query}", archive)


def undo(node, report):
    return restore(node, None, f"&undo={report['Undo']['ID']}")


def log_in(node, key, method, count=1):
    """Create the auth method, and return the tokens of count logins."""
    jwt_login.create_method(node, method, {"JWTValidationPubKeys": [jwt_login.public_key(key)]})
    jwt_login.bind_service(node, method, "web")
    body = {"AuthMethod": method, "BearerToken": jwt_login.sign(key, {})}
    return [node.call("POST", "/v1/acl/login", body, token=None) for _ in range(count)]


@pytest.mark.parametrize(
    ("config", "query"), [({}, ""), ({}, "?history"), ({"history": {"max_size": 0}}, "")]
)
def test_restore_and_undo_omit_revoked_tokens(server, key, config, query):
    node = server(acl=True, config=config)
    deleted, (logged_out, kept) = create(node), log_in(node, key, "kept", 2)
    revoked = [deleted, logged_out, *log_in(node, key, "deleted")]
    archive = save(node, query)
    revoke(node, deleted)
    node.call("POST", "/v1/acl/logout", token=logged_out["SecretID"])
    node.delete("/v1/acl/auth-method/deleted")
    newer = create(node)
    node.restart()

    assert node.put("/v1/snapshot/dry-run", archive)["TokensLeftRevoked"]["Count"] == 3
    report = restore(node, archive)
    listed = {token["AccessorID"] for token in report["TokensLeftRevoked"]["Tokens"]}
    assert listed == {token["AccessorID"] for token in revoked}
    assert [token for token in (*revoked, newer, kept) if works(node, token)] == [kept]

    revoke(node, kept)
    undo(node, report)
    assert [token for token in (*revoked, newer, kept) if works(node, token)] == [newer]

    result = node.cli("snapshot", "restore", "-restore-revoked", "-", stdin=archive)
    assert b"Tokens restored (4)" in result.stdout and b"stay deleted" not in result.stdout
    assert restore(node, archive)["TokensLeftRevoked"]["Count"] == 0
    assert all(works(node, token) for token in revoked)


@pytest.mark.ci
def test_tokens_of_a_lazily_deleted_auth_method_stay_revoked(server, key):
    node = server(acl=True)
    tokens = log_in(node, key, "many", 1600)
    archive = save(node)
    node.delete("/v1/acl/auth-method/many")
    restore(node, archive)
    assert node.get("/v1/acl/tokens?authmethod=many") == []
    assert not works(node, tokens[0])


@pytest.mark.parametrize("config", [{}, {"history": {"max_size": 0}}])
def test_undo_of_a_restore_with_revoked_tokens_revokes_them_again(server, config):
    node = server(acl=True, config=config)
    token = create(node)
    archive = save(node)
    revoke(node, token)
    report = restore(node, archive, "&restore-revoked")
    node.put(f"/v1/acl/token/{token['AccessorID']}", {"Description": "updated"})
    restore(node, archive)
    assert works(node, token)
    undo(node, report)
    assert restore(node, archive)["TokensLeftRevoked"]["Count"] == 1
    assert not works(node, token)


def test_creating_the_secret_again_ends_its_revocation(server):
    node = server(acl=True)
    token = create(node)
    archive = save(node)
    revoke(node, token)
    create(node, SecretID=token["SecretID"])
    restore(node, archive)
    assert works(node, token)


def test_restore_keeps_the_successor_of_a_revoked_management_token(server):
    node = server(acl=True)
    initial, archive = node.get("/v1/acl/token/self"), save(node)
    node.token = create(node, Policies=MANAGEMENT)["SecretID"]
    other = create(node)
    revoke(node, initial)
    report = restore(node, archive)
    assert [t["AccessorID"] for t in report["TokensRemoved"]["Tokens"]] == [other["AccessorID"]]
    undo(node, report)
    assert works(node, other) and not works(node, {"SecretID": MANAGEMENT_TOKEN})


@pytest.mark.parametrize("link", ["Policies", "Roles"])
def test_restore_that_would_lock_the_operator_out_is_refused(server, link):
    node = server(acl=True)
    node.put("/v1/acl/policy", {"Name": "admin", "Rules": 'acl = "write"'})
    node.put("/v1/acl/role", {"Name": "admin", "Policies": MANAGEMENT})
    admin = {link: [{"Name": "admin"}]}
    initial, first = node.get("/v1/acl/token/self"), create(node, **admin)
    node.token = first["SecretID"]
    with_initial = save(node)
    revoke(node, initial)
    restore(node, with_initial)
    without_initial = save(node)
    node.token = create(node, **admin)["SecretID"]
    revoke(node, first)
    for archive in (with_initial, without_initial):
        response = node.request("PUT", "/v1/snapshot", archive)
        assert response.status == 500 and "-restore-revoked" in response.text
    restore(node, without_initial, "&restore-revoked")
    assert works(node, first)


def test_restore_does_not_disable_the_acls_of_the_cluster(server):
    archive = save(server())
    node = server(acl=True)
    configured = node.config["acl"]
    node.config["acl"] = None
    node.restart()
    response = node.request("PUT", "/v1/snapshot", archive)
    assert response.status == 500 and "would disable ACLs" in response.text
    assert node.request("PUT", "/v1/kv/a", b"1", token=None).status == 403

    node.config["acl"] = configured
    node.restart()
    restore(node, archive)
    assert node.request("PUT", "/v1/kv/a", b"1", token=None).status == 403


def test_kept_management_token_works_with_a_snapshot_of_another_salt(server):
    node = server(acl=True)
    archive, initial = save(node), node.get("/v1/acl/token/self")
    successor = create(node, Policies=MANAGEMENT)
    node.token = successor["SecretID"]
    revoke(node, initial)
    other = server(acl=True)
    foreign = create(other, Policies=MANAGEMENT)
    restore(node, save(other))
    node.token = foreign["SecretID"]
    restore(node, archive)
    assert works(node, foreign)


@pytest.mark.parametrize("event", ["restart", "restore with another salt"])
def test_revoked_initial_token_is_not_created_again(server, event):
    initial = {"SecretID": str(uuid.uuid4())}
    node = server(acl=True)
    node.config["acl"]["tokens"]["initial_management"] = initial["SecretID"]
    node.restart()
    until("the token of the new secret", lambda: works(node, initial))
    revoke(node, node.get("/v1/acl/token/self", token=initial["SecretID"]))
    if event == "restart":
        node.restart()
    else:
        restore(node, save(server(acl=True)))
    node.wait_logged("Ignoring acl.tokens.initial_management")
    assert not works(node, initial)


def test_consul_snapshot_does_not_restore_a_revoked_token(server):
    node = server(acl=True)
    restore(node, SNAPSHOT)
    node.token = CONSUL_TOKEN
    token = next(t for t in node.get("/v1/acl/tokens") if t["Description"] == "gateway")
    revoke(node, token)
    assert restore(node, SNAPSHOT)["TokensLeftRevoked"]["Count"] == 1
    assert token["AccessorID"] not in str(node.get("/v1/acl/tokens"))


def acl_events(node):
    return [(e["Summary"], e.get("By")) for e in node.get("/v1/x/events?type=acl")]


def test_expiry_has_no_author(server, tmp_path):
    clocks = Clocks(tmp_path)
    node = server(acl=True, env=clocks.env)
    create(node, Description="short", ExpirationTTL="1m")
    revoke(node, create(node, Description="early", ExpirationTTL="1m"))
    clocks.shift(120, 120)

    def has_expired():
        node.put("/v1/kv/unrelated", "")
        return ("expired token short", None) in acl_events(node)

    until("the expiry", has_expired)
    assert ("deleted token early", "Initial Management Token") in acl_events(node)
    assert all(e["By"] for e in node.get("/v1/x/events?type=key"))


@pytest.mark.ci
def test_collected_binding_rules_do_not_name_another_client(server, key):
    node = server(acl=True)
    log_in(node, key, "many")
    rule = {"AuthMethod": "many", "BindType": "service", "BindName": "web"}
    for _ in range(1600):
        node.put("/v1/acl/binding-rule", rule)
    writer = node.create_token('key_prefix "" { policy = "write" }')
    node.delete("/v1/acl/auth-method/many")
    for _ in range(20):
        node.put("/v1/kv/unrelated", "", token=writer)
    authors = {by for text, by in acl_events(node) if text.startswith("deleted a binding rule")}
    assert authors - {"Initial Management Token"} == {None}
