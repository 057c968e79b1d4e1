"""ACL administration through the CLI: bootstrap, tokens, error hints, auditing and snapshots."""

import contextlib
import re
import subprocess
import time

import pytest

from tests.support.harness import until
from tests.system.acl import jwt_login
from tests.system.acl.acl_secrets import (
    call,
    cli_json,
    create_token,
    login_accessors,
    request,
    start_bootstrapped,
    start_without_tokens,
    stop_and_check_files,
    track,
)
from tests.system.status.problems import problems, wait_problem, wait_resolved

pytestmark = pytest.mark.ci

ANONYMOUS = "/v1/acl/token/00000000-0000-0000-0000-000000000002"


@pytest.fixture(scope="module")
def node(module_server):
    server = start_bootstrapped(module_server)
    yield server
    stop_and_check_files(server)


def rule(resource, access="read"):
    return f'{resource}_prefix "" {{ policy = "{access}" }}'


def test_bootstrap_works_once_and_again_after_a_reset(server):
    node = start_without_tokens(server)
    assert "Permission denied" in node.output("kv", "put", "a", "x", status=1)
    first = cli_json(node, "acl", "bootstrap")
    track(first["SecretID"])
    index = re.search(r"reset index: (\d+)\)", node.output("acl", "bootstrap", status=1))[1]
    (node.data_dir / "acl-bootstrap-reset").write_text(index)
    second = cli_json(node, "acl", "bootstrap")
    track(second["SecretID"])
    assert first["AccessorID"] != second["AccessorID"]
    node.output("acl", "bootstrap", status=1)
    node.output("kv", "put", "a", "x", token=first["SecretID"])
    stop_and_check_files(node)


def test_create_update_and_delete_policies_roles_and_tokens(node):
    node.output("kv", "put", "a", "x")
    node.output("acl", "policy", "create", "-name", "keys", "-rules", rule("key"))
    node.output("acl", "role", "create", "-name", "reader", "-policy-name", "keys")
    token = cli_json(node, "acl", "token", "create", "-role-name", "reader", "-description", "one")
    accessor, secret = token["AccessorID"], track(token["SecretID"])
    assert node.output("kv", "get", "a", token=secret) == "x\n"
    assert "key:write" in node.output("kv", "put", "a", "y", token=secret, status=1)
    node.output("acl", "policy", "update", "-name", "keys", "-rules", rule("key", "write"))
    node.output("kv", "put", "a", "y", token=secret)

    # This mistake puts the secret in the path, from where it must not reach the audit log.
    node.output("acl", "token", "read", "-id", secret, status=1)
    shown = node.output("acl", "token", "read", "-id", accessor)
    assert "Description:      one" in shown and "reader" in shown and secret in shown
    node.output("acl", "token", "update", "-id", accessor, "-description", "two")
    assert "two" in node.output("acl", "token", "read", "-self", token=secret)
    assert "deleted successfully" in node.output("acl", "token", "delete", "-id", accessor)
    assert "ACL not found" in node.output("kv", "get", "a", token=secret, status=1)
    assert "keys" in node.output("acl", "policy", "list")


def test_zero_values_of_typed_clients_mean_no_expiration(node):
    zeros = {"ExpirationTime": "0001-01-01T00:00:00Z", "ExpirationTTL": "0s", "Policies": None}
    assert "ExpirationTime" not in create_token(node, **zeros)


def test_info_shows_that_acls_are_enabled(node):
    assert "\tacl = enabled\n" in node.output("info")


@pytest.mark.parametrize(
    ("command", "missing"),
    [
        ("catalog services", rule("service")),
        ("catalog nodes", rule("node")),
        ("catalog nodes -service=web", f'{rule("node")} service "web" {{ policy = "read" }}'),
        ("members", rule("node")),
        ("kv get -recurse", rule("key")),
        ("kv get -keys a", 'key_prefix "a" { policy = "read" }'),
        ("rtt a b", rule("node")),
        ("routes list", rule("service")),
        ("routes match /web", rule("service")),
        ("routes conflicts", rule("service")),
        ("routes render nginx", rule("service")),
    ],
)
def test_list_that_is_empty_because_of_acls_names_the_missing_rule(node, command, missing):
    node.output("services", "register", "-name", "web", "-route", "GET /web")
    call(node, "PUT", "/v1/kv/a", "x")
    status = 2 if command == "members" else 1
    for token in (None, create_token(node)["SecretID"]):
        assert missing in node.output(*command.split(), token=token, status=status)
    node.output(*command.split(), status=1 if command.startswith("rtt") else 0)  # no coordinates


def test_list_that_is_really_empty_prints_nothing(node):
    call(node, "PUT", "/v1/kv/a", "x")
    node.output("kv", "delete", "-recurse", "")
    assert node.output("kv", "get", "-recurse") == ""


def test_gateway_keeps_its_routes_when_it_loses_read_access(node):
    def set_rules(rules):
        call(node, "PUT", f"/v1/acl/policy/{policy}", {"Name": "gateway", "Rules": rules})

    def reload_count():
        return reloads.read_text().count("\n")

    node.output("services", "register", "-name", "web", "-route", "GET /web")
    readable = f"{rule('service')} {rule('node')}"
    policy = call(node, "PUT", "/v1/acl/policy", {"Name": "gateway", "Rules": readable})["ID"]
    out, reloads, log = (node.directory / name for name in ("routes.conf", "reloads", "watch.log"))
    command = [
        "routes",
        "render",
        "-watch",
        f"-out={out}",
        "nginx",
        "sh",
        "-c",
        f"echo >>{reloads}",
    ]
    call(node, "PUT", ANONYMOUS, {"Policies": [{"ID": policy}]})
    with log.open("w") as errors:
        watcher = subprocess.Popen([node.binary, *command], env=node.cli_env(None), stderr=errors)
    try:
        until("the first configuration", reload_count, 30)
        before = out.read_text()
        assert "/web" in before
        set_rules(rule("key"))
        until("the error message", lambda: rule("service") in log.read_text(), 30)
        assert f"{out} is unchanged" in log.read_text()
        assert (out.read_text(), reload_count()) == (before, 1)
        set_rules(readable)
        node.output("services", "register", "-name", "web", "-route", "GET /other")
        until("the next configuration", lambda: reload_count() > 1, 30)
    finally:
        watcher.kill()
        watcher.wait()
        call(node, "PUT", ANONYMOUS, {"Policies": []})


def test_audit_log_is_complete_and_has_no_secret(server, tmp_path):
    node = start_bootstrapped(server)
    node.output("kv", "put", "a", "x", token=None, status=1)
    key = jwt_login.generate_key(tmp_path / "key")
    jwt_login.create_method(node, "ci", {"JWTValidationPubKeys": [jwt_login.public_key(key)]})
    jwt_login.bind_service(node, "ci", "web")
    jwt_login.check_login(node, "ci", jwt_login.sign(key, {}), True)
    registration = {"Node": "far", "Address": "::9", "Service": {"Service": "pay"}}
    call(node, "PUT", "/v1/catalog/register", registration)
    operations = [{"KV": {"Verb": "delete", "Key": "gone"}}, {"KV": {"Verb": "set", "Key": "b"}}]
    call(node, "PUT", "/v1/txn", operations)
    request(node, "PUT", "/v1/catalog/deregister", {"Node": "far"}, token=None)
    request(node, "PUT", f"/v1/acl/token/{node.token}/clone", {}, token=None)  # not an accessor

    entries = stop_and_check_files(node)
    by_path = {entry["path"]: entry for entry in entries}
    assert by_path["/v1/kv/a"]["status"] == 403
    assert by_path["/v1/acl/bootstrap"]["address"] == "127.0.0.1"
    assert login_accessors(entries)
    assert by_path["/v1/catalog/register"]["changed"] == [{"node": "far", "service": "pay"}]
    assert by_path["/v1/txn"]["changed"] == [{"key": "gone", "deleted": True}, {"key": "b"}]
    assert "node:write" in by_path["/v1/catalog/deregister"]["reason"]
    node.start()
    node.output("kv", "put", "a", "z")
    # The key that encrypts the secrets survives the restart.
    assert node.token in [token.get("SecretID") for token in cli_json(node, "acl", "token", "list")]


def test_audit_log_without_a_path_ignores_the_log_level(server, tmp_path):
    copy = tmp_path / "copy.log"
    node = server(config={"audit": {"enabled": True}, "log_level": "warn", "log_file": str(copy)})
    node.put("/v1/kv/before-reload", "1")
    node.config["log_level"] = "error"
    node.write_config()
    node.put("/v1/agent/reload")
    node.put("/v1/kv/after-reload", "1")
    node.stop()
    for text in (node.log(), "".join(path.read_text() for path in tmp_path.glob("copy*.log"))):
        assert "/v1/kv/before-reload" in text and "/v1/kv/after-reload" in text
        assert all("audit:" in line for line in text.splitlines() if "[INFO]" in line)


def test_audit_log_escapes_control_characters(server):
    node = start_bootstrapped(server)
    key = "a\x7f\u009b2J\u202e"
    call(node, "PUT", "/v1/txn", [{"KV": {"Verb": "set", "Key": key}}])
    assert [{"key": key}] in [entry.get("changed") for entry in stop_and_check_files(node)]
    assert r"a\u007f\u009b2J\u202e" in (node.directory / "audit").read_text()


def test_unwritable_audit_log_is_a_problem(server):
    node = start_bootstrapped(server)
    path = node.directory / "audit"

    def block():
        path.unlink(missing_ok=True)
        with contextlib.suppress(FileExistsError):  # a late line has created the file again
            path.mkdir()
        return path.is_dir()

    until("a directory in place of the log", block)
    call(node, "PUT", "/v1/kv/during", "x")
    assert str(path) in wait_problem(node, "audit_failing", Severity="warning")["Cause"]
    assert "audit log cannot be written" in node.output("status", status=1)
    path.rmdir()
    wait_resolved(node, "audit_failing")
    assert "/v1/kv/during" in path.read_text()

    until("a directory in place of the log", block)

    def drops_lines():
        for _ in range(100):
            call(node, "PUT", "/v1/kv/" + "k" * 1000, "x")
        return any("were dropped" in each["Cause"] for each in problems(node))

    until("the report of dropped lines", drops_lines)
    path.rmdir()


def test_snapshot_restores_tokens_in_another_cluster(node, server, tmp_path):
    archive = tmp_path / "archive"
    node.output("kv", "put", "a", "z")
    node.output("snapshot", "save", archive)
    other = server(acl=True)
    configured_secret = other.token
    other.output("snapshot", "restore", archive)
    other.token = node.token
    assert other.output("kv", "get", "a") == "z\n"

    # The archive lacks the key that encrypts the secrets. They work, but the list omits them.
    assert node.token in [token.get("SecretID") for token in cli_json(node, "acl", "token", "list")]
    listed = {t["AccessorID"]: t.get("SecretID") for t in cli_json(other, "acl", "token", "list")}
    own = cli_json(other, "acl", "token", "read", "-self")
    assert own["SecretID"] == node.token
    assert listed[own["AccessorID"]] is None
    assert "<hidden>" not in listed.values()

    def configured_token():
        response = request(other, "GET", "/v1/acl/token/self", token=configured_secret)
        return response.status == 200 and response.json()

    # The initial management token is created again after a restore, but not after a deletion.
    accessor = until("the initial management token", configured_token, 30)["AccessorID"]
    other.output("acl", "token", "delete", "-accessor-id", accessor)
    other.output("services", "register", "-name", "web")  # triggers the reconciler
    time.sleep(1)  # the token must not return during this time
    assert not configured_token()


def test_reload_applies_the_default_token_of_the_file(server):
    node = start_bootstrapped(server)
    node.output("kv", "put", "a", "x")
    node.output("kv", "get", "a", token=None, status=1)
    node.config["acl"]["tokens"] = {"default": node.token}
    node.write_config()
    node.output("reload")
    node.output("kv", "get", "a", token=None)
    node.output("acl", "set-agent-token", "default", "anonymous")
    node.output("kv", "get", "a", token=None, status=1)
    node.output("reload")  # the file has not changed
    node.output("kv", "get", "a", token=None, status=1)
