"""The console with ACLs: login, permissions, policies, tokens and roles."""

import base64
import json
import subprocess
import time

import pytest

from tests.support.browser import TIMEOUT_S, element
from tests.support.harness import MANAGEMENT_TOKEN, until
from tests.system.console.helpers import create_policy, create_token, without_keys
from tests.system.console.ui import NO_LEADER

pytestmark = [pytest.mark.release, pytest.mark.long]

HTML = "<img src=x>&amp;"
GRANTS = {
    "ServiceIdentities": [{"ServiceName": "web", "Datacenters": ["dc1", "dc2"]}],
    "NodeIdentities": [{"NodeName": "host-1", "Datacenter": "dc1"}],
    "TemplatedPolicies": [
        {
            "TemplateName": "builtin/service",
            "TemplateVariables": {"Name": "payments", "name": "payments"},
        }
    ],
}
# The screen, the label and the resource of buttons that need a write permission.
WRITE_BUTTONS = [
    ("#/keys/other/a", "Delete", "key"),
    ("#/keys/other/new", "Review and save", "key"),
    ("#/keys/other/", "Revert", "key"),
    ("#/keys/own/", "Delete all", "key"),
    ("#/keys", "Invalidate", "session"),
    ("#/service/consul", "Maintenance", "service"),
    ("#/service/consul", "Deregister", "service"),
    ("#/access", "Create token", "acl"),
    ("#/access", "Edit", "acl"),
    ("#/access", "Clone", "acl"),
    ("#/access?tab=roles", "Create role", "acl"),
    ("#/access?policy=viewer", "Delete", "acl"),
    ("#/servers", "Save snapshot", "acl"),
    ("#/servers", "Join", "agent"),
]


@pytest.fixture
def ui(acl_ui):
    return acl_ui


def add_grant(ui, field, name, datacenters=""):
    """Add an item to a list of the token or role form."""
    ui.fill(f"[name={field}] input", name)
    if datacenters:
        ui.fill(f"[name={field}] .datacenters", datacenters)
    ui.browser.key("Enter")
    ui.wait_text(name, f"[name={field}] .chips")


def without_metadata(value):
    return without_keys(value, ("Hash", "ModifyIndex"))


def test_login_names_the_missing_rule_and_does_not_store_the_token(ui, browser):
    missing_rule = 'key_prefix "" { policy = "read" }'
    ui.log_in(ui.server.create_token('operator = "read"'))
    ui.navigate("#/keys", missing_rule)
    ui.submit_token("no-such-token", ".login input[type=password]")
    ui.wait_text("ACL not found")
    ui.submit_token(MANAGEMENT_TOKEN, ".login input[type=password]")
    ui.wait_text("No keys.")
    stored = browser.run("""[location.href, document.cookie, JSON.stringify(localStorage),
        JSON.stringify(sessionStorage), document.documentElement.outerHTML].join()""")
    assert MANAGEMENT_TOKEN not in stored
    ui.load("#/keys")
    ui.wait_text("This cluster requires a token.")
    assert [error for error in browser.errors() if MANAGEMENT_TOKEN in error] == []


def test_maintenance_dialog_warns_about_unreadable_instances(ui, browser):
    for node in ("shown", "hidden"):
        body = {"Node": node, "Address": "10.0.0.1", "Service": {"Service": "split", "Port": 1}}
        ui.server.put("/v1/catalog/register", body)
    rules = 'service "split" { policy = "write" } node "shown" { policy = "read" }'
    ui.log_in(ui.server.create_token(rules))
    ui.navigate("#/service/split", "shown")
    if ui.refuses("Maintenance"):
        return
    ui.wait_element("[data-maintenance]")
    browser.key("m")
    ui.wait_text("instances that your token cannot read", "dialog")


def test_disabled_buttons_name_the_missing_permission(ui, browser):
    permitted = NO_LEADER if ui.no_leader else "enabled"
    resources = ("key", "service", "node", "session", "agent")
    rules = " ".join(f'{resource}_prefix "" {{ policy = "read" }}' for resource in resources)
    rules += ' acl = "read" operator = "read"'
    rules += ' key_prefix "own/" { policy = "write" } key "own/fixed" { policy = "read" }'
    create_policy(ui.server, "viewer", rules)
    session = ui.server.put("/v1/session/create", {"NodeChecks": []})["ID"]
    ui.server.put("/v1/kv/own/a", "1")
    ui.server.put(f"/v1/kv/other/a?acquire={session}", "1")

    ui.log_in(create_token(ui.server, "viewer")["SecretID"])
    for screen, label, resource in WRITE_BUTTONS:
        ui.navigate(screen)
        ui.wait_button(label, f"Requires {resource}:write permission")
    for key, read_only in (("other/a", "true"), ("own/a", json.dumps(ui.no_leader))):
        ui.navigate(f"#/keys/{key}")
        browser.wait(f"{element('textarea')}?.readOnly === {read_only}")
    ui.wait_button("Delete", permitted)

    ui.log_in()
    for screen, label, _ in WRITE_BUTTONS:
        ui.navigate(screen)
        # Saving a snapshot and joining a cluster need no leader.
        ui.wait_button(label, "enabled" if screen == "#/servers" else permitted)
    ui.assert_no_errors()


def test_policy_is_created_with_completion_edited_and_reverted(ui, browser):
    def stored_rules():
        return ui.server.get("/v1/acl/policy/name/team")["Rules"]

    rule = 'key_prefix "app/" { policy = "read" }'
    ui.log_in()
    ui.navigate("#/access?tab=policies", "global-management")
    if ui.refuses("Create policy"):
        return
    ui.click("Create policy")
    ui.wait_text("New policy")
    ui.fill("[name=Name]", "team")
    ui.fill(".code textarea", 'acl = "read"\nkey "a" { policy = }')
    ui.wait_element('.code .invalid[data-line="2"]')
    browser.run(f"{element('.code textarea')}.select()")
    browser.type("key_p")
    ui.wait_text("keys by prefix", ".hints")
    browser.key("ArrowDown")
    browser.key("Enter")
    browser.type("app/")
    assert browser.run(f"{element('.code textarea')}.value") == rule
    ui.wait_text("keys app/…", ".may")
    ui.click("Create", ".detail")
    ui.wait_notice("Created policy team.")
    assert stored_rules() == rule

    ui.wait_text("Review and save")
    ui.fill(".code textarea", 'key_prefix "app/" { policy = "write" }')
    ui.click("Review and save")
    ui.wait_text('policy = "read"', "dialog")
    ui.click("Save", "dialog footer")
    ui.wait_notice("Saved policy team.")
    assert "write" in stored_rules()
    ui.click("Undo", ".notes")
    until("the previous rules", lambda: "read" in stored_rules(), TIMEOUT_S)
    ui.assert_no_errors()


def test_token_is_created_tested_renamed_and_deleted(ui, browser):
    create_policy(ui.server, "readers", 'key_prefix "" { policy = "read" }')
    ui.log_in()
    ui.navigate("#/access", "Create token")
    ui.wait_text("Policies and roles")
    if ui.refuses("Create token"):
        return
    ui.open_dialog("Create token")
    for label in ("Create token", "Description", "Service identities", "Expiration TTL"):
        ui.wait_text(label, "dialog")
    browser.type("deploy pipeline")
    add_grant(ui, "Policies", "readers")
    ui.click("Create", "dialog")
    ui.wait_text("Clients authenticate with this secret ID", "dialog")
    secret = browser.text("dialog pre").strip()
    [token] = (t for t in ui.server.get("/v1/acl/tokens") if t["Description"] == "deploy pipeline")
    accessor = token["AccessorID"]
    assert [policy["Name"] for policy in token["Policies"]] == ["readers"]
    assert ui.server.get(f"/v1/acl/token/{accessor}")["SecretID"] == secret
    ui.click("Done", "dialog")

    ui.navigate(f"#/access/{accessor}?res=key&may=write&name=app/a", "Denied")
    ui.wait_text('key "app/a" { policy = "write" }')
    ui.open_dialog("Edit", ".detail")
    ui.fill("dialog input", "new name")
    ui.click("Save", "dialog")
    ui.wait_text("new name", ".detail")
    assert ui.server.get(f"/v1/acl/token/{accessor}")["SecretID"] == secret

    ui.click("Delete", ".detail")
    ui.fill("dialog input", "new name")
    ui.click("Delete", "dialog footer")
    ui.wait_notice("Deleted token new name.")
    ui.assert_no_errors()


@pytest.mark.parametrize("kind", ["token", "role"])
def test_identities_and_templated_policies_are_added_and_removed(ui, browser, kind):
    def stored():
        [found] = (x for x in ui.server.get(f"/v1/acl/{kind}s") if x["Description"] == HTML)
        return found

    create_policy(ui.server, "readers", 'key_prefix "" { policy = "read" }')
    ui.log_in()
    ui.navigate(f"#/access?tab={kind}s")
    if ui.refuses(f"Create {kind}"):
        return
    ui.open_dialog(f"Create {kind}")
    if kind == "role":
        ui.fill("[name=Name]", "ops")
    ui.fill("[name=Description]", HTML)
    add_grant(ui, "ServiceIdentities", "web", "dc1, dc2")
    add_grant(ui, "NodeIdentities", "host-1")
    browser.run(f"""((select) => {{
        select.value = 'builtin/service';
        select.dispatchEvent(new Event('change'));
    }})({element("[name=TemplatedPolicies] select")})""")
    add_grant(ui, "TemplatedPolicies", "payments")
    ui.fill("[name=Policies] input", "readers")  # typed, but not added
    ui.click("Create", "dialog footer")
    if kind == "token":
        ui.click("Done", "dialog")
    for text in (HTML, "web (dc1 and dc2)", "host-1 (dc1)", "builtin/service payments", "readers"):
        ui.wait_text(text, ".detail")
    assert {field: stored()[field] for field in GRANTS} == GRANTS

    ui.open_dialog("Edit", ".detail")
    ui.click("\N{MULTIPLICATION SIGN}", "[name=NodeIdentities]")
    ui.click("\N{MULTIPLICATION SIGN}", "[name=TemplatedPolicies]")
    ui.click("Save", "dialog footer")
    ui.wait_notice(f"Saved {kind}")
    assert [field for field in GRANTS if field in stored()] == ["ServiceIdentities"]
    ui.assert_no_errors()


def test_token_summary_comes_from_the_authorizer(ui, browser):
    elsewhere = {"Name": "elsewhere", "Rules": 'key_prefix "" { policy = "write" }'}
    ui.server.put("/v1/acl/policy", {**elsewhere, "Datacenters": ["dc2"]})
    create_policy(ui.server, "json", json.dumps({"key": {HTML: {"policy": "write"}}}))
    create_policy(ui.server, "no-web", 'service "web" { policy = "deny" }')
    role = {"Name": "ops", "Policies": [{"Name": "json"}], **GRANTS}
    ui.server.put("/v1/acl/role", role)
    policies = [{"Name": "elsewhere"}, {"Name": "no-web"}]
    token = ui.server.put("/v1/acl/token", {"Policies": policies, "Roles": [{"Name": "ops"}]})

    ui.log_in()
    ui.navigate(f"#/access/{token['AccessorID']}", "Permissions in dc1")
    summary = dict(
        browser.run("""[...document.querySelectorAll('.may dt')]
        .map((e) => [e.innerText, e.nextElementSibling.innerText.split('\\n')])""")
    )
    assert sorted(summary["Write access"]) == [
        f"keys {HTML}",
        "nodes host-1",
        "services payments, payments-sidecar-proxy, web-sidecar-proxy",
    ]
    assert (summary["Denied"], summary["Default policy"]) == (["services web"], ["deny"])
    ui.wait_text("The policy elsewhere has no effect in dc1: it is limited to dc2.")
    ui.navigate("#/access?role=ops")
    ui.wait_text("nodes host-1", ".may")
    ui.assert_no_errors()


def test_token_edit_keeps_hidden_fields_and_concurrent_changes(ui):
    create_policy(ui.server, "late", 'acl = "read"')
    body = {"Name": "legacy", "Description": "old", "Local": True, "ExpirationTTL": "1h", **GRANTS}
    body["ServiceIdentities"] = [{"ServiceName": "web"}]  # a local token cannot list datacenters
    token = ui.server.put("/v1/acl/token", body)
    path = f"/v1/acl/token/{token['AccessorID']}"
    ui.log_in()
    ui.navigate(f"#/access/{token['AccessorID']}", "builtin/service payments")
    if ui.refuses("Edit", ".detail"):
        return
    ui.open_dialog("Edit", ".detail")
    ui.fill("[name=Description]", HTML)
    concurrent = ui.server.put(path, {**token, "Policies": [{"Name": "late"}]})
    ui.click("Save", "dialog footer")
    ui.wait_notice(f"Saved token {HTML}.")
    expected = {**concurrent, "Description": HTML}
    assert without_metadata(ui.server.get(path)) == without_metadata(expected)


def test_token_secret_is_copied_and_the_token_is_cloned_and_used(ui, browser):
    token = ui.server.put("/v1/acl/token", {"Description": HTML, **GRANTS})
    reader = ui.server.create_token('acl = "read"')
    page = f"#/access/{token['AccessorID']}"
    ui.log_in(reader)
    ui.navigate(page, "Hidden: requires acl:write permission")

    ui.log_in()
    ui.navigate(page, "Secret ID")
    permissions = ["clipboardReadWrite", "clipboardSanitizedWrite"]
    browser.send("Browser.grantPermissions", permissions=permissions)
    ui.click("Copy", ".secret-actions")
    browser.wait(f"navigator.clipboard.readText().then((text) => text === '{token['SecretID']}')")
    assert token["SecretID"] not in browser.run("document.documentElement.outerHTML")
    ui.click("Show", ".secret-actions")
    ui.wait_text(token["SecretID"])
    if ui.refuses("Clone", ".detail"):
        return

    ui.open_dialog("Clone", ".detail")
    ui.click("Clone", "dialog footer")
    ui.wait_element("dialog pre")
    clone = ui.server.get("/v1/acl/token/self", token=browser.text("dialog pre").strip())
    assert clone["AccessorID"] != token["AccessorID"]
    assert clone["Description"] == f"Clone of {HTML}"
    assert {field: clone[field] for field in GRANTS} == GRANTS
    ui.click("Done", "dialog")
    ui.open_dialog("Use", ".detail")
    ui.click("Use token", "dialog")
    ui.wait_notice(f"You are logged in as Clone of {HTML}.")
    ui.assert_no_errors()


def test_policy_name_description_and_datacenters_are_edited(ui, browser):
    policy = create_policy(ui.server, "team", 'key "a" { policy = "read" }')
    path = f"/v1/acl/policy/{policy['ID']}"
    create_token(ui.server, "team", description=HTML)
    ui.log_in()
    ui.navigate(f"#/dc1/acls/policies/{policy['ID']}")
    ui.wait_text(HTML, ".detail .facts")
    ui.wait_text("keys a", ".may")
    if ui.refuses("Review and save"):
        return
    for field, text in (("Name", "crew"), ("Description", HTML), ("Datacenters", "dc2, dc3")):
        ui.fill(f"[name={field}]", text)
    ui.open_dialog("Review and save")
    ui.wait_text("all → dc2, dc3", "dialog")
    ui.wait_text("1 token uses this policy", "dialog")
    ui.click("Save", "dialog footer")
    ui.wait_text("The policy crew has no effect in dc1")
    edits = {"Name": "crew", "Description": HTML, "Datacenters": ["dc2", "dc3"]}
    assert without_metadata(ui.server.get(path)) == without_metadata({**policy, **edits})
    ui.click("Undo", ".notes")
    ui.wait_notice("Reverted the policy.")
    assert without_metadata(ui.server.get(path)) == without_metadata(policy)
    ui.assert_no_errors()


def test_missing_permission_is_not_shown_as_missing_data(ui, browser):
    for name in ("open", "secret"):
        body = {"Node": name, "Address": "10.0.0.1", "Service": {"Service": name}}
        ui.server.put("/v1/catalog/register", body)
        ui.server.put(f"/v1/kv/{name}/a", "1")
    ui.server.put("/v1/session/create", {"Node": "open", "NodeChecks": []})
    rules = 'service "open" { policy = "read" } node "open" { policy = "read" }'
    ui.log_in(ui.server.create_token(rules + ' key_prefix "open/" { policy = "read" }'))
    for route, text in (
        ("#/keys", "session:read, so no entries are shown"),
        ("#/node/open", "session:read, so no entries are shown"),
        ("#/keys?find=secret", "may lack permission"),
        ("#/keys/secret/", "may lack permission"),
        ("#/keys/secret/a", "Permission denied"),
        ("#/service/secret", "lacks permission"),
        ("#/node/secret", "may lack permission"),
        ("#/services?q=secret", "entries may be missing"),
        ("#/nodes?q=secret", "entries may be missing"),
        ("#/service/open?i=secret/open", "may lack permission"),
    ):
        ui.navigate(route)
        ui.wait_text(text)
        assert "No sessions" not in browser.text("main"), route

    ui.load("#/services?q=open")  # The reload logs out.
    ui.wait_text("Log in")
    assert "No results" not in browser.text("main")
    ui.assert_no_errors()


def openssl(*args, stdin=b""):
    return subprocess.run(["openssl", *args], input=stdin, capture_output=True, check=True).stdout


def sign_jwt(key, claims):
    def encode(data):
        return base64.urlsafe_b64encode(data).rstrip(b"=")

    message = b".".join(encode(json.dumps(part).encode()) for part in ({"alg": "RS256"}, claims))
    signature = openssl("dgst", "-sha256", "-sign", key, stdin=message)
    return (message + b"." + encode(signature)).decode()


def create_auth_method(server, key):
    """Create the method "ci" with a new key file, and a binding rule."""
    openssl("genrsa", "-out", key, "2048")
    config = {
        "JWTValidationPubKeys": [openssl("rsa", "-in", key, "-pubout").decode()],
        "BoundIssuer": "ci",
        "BoundAudiences": ["us"],
    }
    method = {"Name": "ci", "Type": "jwt", "MaxTokenTTL": "1h", "Config": config}
    server.put("/v1/acl/auth-method", {**method, "Description": HTML})
    binding = {"AuthMethod": "ci", "BindType": "service", "BindName": "web"}
    server.put("/v1/acl/binding-rule", {**binding, "Description": f"rule {HTML}"})


def test_consul_urls_open_auth_methods_binding_rules_and_other_objects(ui, browser, tmp_path):
    create_auth_method(ui.server, tmp_path / "key.pem")
    role = ui.server.put("/v1/acl/role", {"Name": "ops", "Description": "on call"})
    token = create_token(ui.server, description="deployer")
    ui.log_in()
    for path, within, text in (
        ("auth-methods", ".list", HTML),
        ("auth-methods/ci/auth-method", ".detail", '"BoundIssuer": "ci"'),
        ("auth-methods/ci/binding-rules", ".binding-rules", f"rule {HTML}"),
        ("roles", ".list", "on call"),
        (f"roles/{role['ID']}", ".detail", "on call"),
        ("policies?filter=read-only", ".list", "1 match"),
        ("policies/create", ".detail", "New policy"),
        (f"tokens/{token['AccessorID']}", ".detail", "deployer"),
        ("tokens/create", "dialog", "Create token"),
    ):
        ui.navigate(f"#/dc1/acls/{path}")
        ui.wait_text(text, within)
        assert not browser.run(f"!!{element('main img')}")
    ui.assert_no_errors()


def test_jwt_login_and_logout(ui, browser, tmp_path):
    key = tmp_path / "key.pem"
    create_auth_method(ui.server, key)
    jwt = sign_jwt(key, {"iss": "ci", "aud": "us", "exp": int(time.time()) + 600})

    ui.load("#/login")
    ui.fill("form:not(.login) input", "ci")
    ui.fill("form:not(.login) textarea", jwt)
    if ui.refuses("Log in", "form:not(.login)"):
        return
    ui.click("Log in", "form:not(.login)")
    browser.wait(f'{element(".person")}.innerText !== "Log in"')
    assert len(ui.server.get("/v1/acl/tokens?authmethod=ci")) == 1
    ui.navigate("#/login", "You are logged in")
    ui.click("Log out", "main")
    ui.wait_notice("You are logged out.")
    assert ui.server.get("/v1/acl/tokens?authmethod=ci") == []
    ui.assert_no_errors()
