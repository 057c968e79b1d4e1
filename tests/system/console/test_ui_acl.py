"""The console with ACLs: login, permissions, policies, tokens and roles."""

import base64
import json
import subprocess
import time

import pytest

from tests.support.browser import TIMEOUT_S, element
from tests.support.harness import MANAGEMENT_TOKEN, until
from tests.system.console.helpers import create_policy, create_token
from tests.system.console.ui import UI_ENABLED, Console

pytestmark = [pytest.mark.release, pytest.mark.long]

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
    ("#/access?policy=viewer", "Delete", "acl"),
    ("#/servers", "Save snapshot", "acl"),
    ("#/servers", "Join", "agent"),
]


@pytest.fixture
def ui(server, browser):
    """The Console of an empty server with ACLs."""
    return Console(browser, server(config=UI_ENABLED, acl=True))


def submit_token(ui, secret, field="input[type=password]"):
    ui.fill(field, secret)
    ui.browser.key("Enter")


def log_in(ui, secret=MANAGEMENT_TOKEN):
    ui.load("#/login")
    submit_token(ui, secret)
    ui.wait_text("You are logged in as")


def test_login_names_the_missing_rule_and_does_not_store_the_token(ui, browser):
    missing_rule = 'key_prefix "" { policy = "read" }'
    ui.load("#/keys")
    ui.wait_text(missing_rule)
    submit_token(ui, "no-such-token", ".login input[type=password]")
    ui.wait_text("ACL not found")
    submit_token(ui, MANAGEMENT_TOKEN, ".login input[type=password]")
    ui.wait_text("No keys.")
    stored = browser.run("""[location.href, document.cookie, JSON.stringify(localStorage),
        JSON.stringify(sessionStorage), document.documentElement.outerHTML].join()""")
    assert MANAGEMENT_TOKEN not in stored
    browser.send("Page.reload")
    ui.wait_text(missing_rule)
    assert [error for error in browser.errors() if MANAGEMENT_TOKEN in error] == []


def test_maintenance_dialog_warns_about_unreadable_instances(ui, browser):
    for node in ("shown", "hidden"):
        body = {"Node": node, "Address": "10.0.0.1", "Service": {"Service": "split", "Port": 1}}
        ui.server.put("/v1/catalog/register", body)
    rules = 'service "split" { policy = "write" } node "shown" { policy = "read" }'
    log_in(ui, ui.server.create_token(rules))
    ui.navigate("#/service/split", "shown")
    ui.wait_element("[data-maintenance]")
    browser.key("m")
    ui.wait_text("instances that your token cannot read", "dialog")


def test_disabled_buttons_name_the_missing_permission(ui, browser):
    def wait_button(label, state):
        browser.wait(f"""(() => {{
            const button = [...document.querySelectorAll('main button')]
                .find((e) => e.innerText.startsWith({json.dumps(label)}));
            const state = button && (button.disabled ? button.dataset.tip : 'enabled');
            return state === {json.dumps(state)};
        }})()""")

    resources = ("key", "service", "node", "session", "agent")
    rules = " ".join(f'{resource}_prefix "" {{ policy = "read" }}' for resource in resources)
    rules += ' acl = "read" operator = "read"'
    rules += ' key_prefix "own/" { policy = "write" } key "own/fixed" { policy = "read" }'
    create_policy(ui.server, "viewer", rules)
    session = ui.server.put("/v1/session/create", {"NodeChecks": []})["ID"]
    ui.server.put("/v1/kv/own/a", "1")
    ui.server.put(f"/v1/kv/other/a?acquire={session}", "1")

    log_in(ui, create_token(ui.server, "viewer")["SecretID"])
    for screen, label, resource in WRITE_BUTTONS:
        ui.navigate(screen)
        wait_button(label, f"Requires {resource}:write permission")
    for key, read_only in (("other/a", "true"), ("own/a", "false")):
        ui.navigate(f"#/keys/{key}")
        browser.wait(f"{element('textarea')}?.readOnly === {read_only}")
    wait_button("Delete", "enabled")

    log_in(ui)
    for screen, label, _ in WRITE_BUTTONS:
        ui.navigate(screen)
        wait_button(label, "enabled")
    ui.assert_no_errors()


def test_policy_is_created_with_completion_edited_and_reverted(ui, browser):
    def stored_rules():
        return ui.server.get("/v1/acl/policy/name/team")["Rules"]

    rule = 'key_prefix "app/" { policy = "read" }'
    log_in(ui)
    ui.navigate("#/access?make=1", "New policy")
    ui.fill(".detail input", "team")
    browser.click(element(".code textarea"))
    browser.type("key_p")
    ui.wait_text("keys by prefix", ".hints")
    browser.key("Enter")
    browser.type("app/")
    assert browser.run(f"{element('.code textarea')}.value") == rule
    ui.wait_text("keys app/…", ".may")
    ui.click("Create", ".detail")
    ui.wait_notice("Created policy team.")
    assert stored_rules() == rule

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
    log_in(ui)
    ui.navigate("#/access", "Create token")
    ui.wait_text("Policies and roles")
    ui.open_dialog("Create token")
    for label in ("Create token", "Description", "Service identities", "Expiration TTL"):
        ui.wait_text(label, "dialog")
    browser.type("deploy pipeline")
    ui.fill("#in-all-Policies", "readers")
    browser.key("Enter")
    ui.wait_text("readers", "dialog .chips")
    ui.click("Create", "dialog")
    ui.wait_text("The console does not show it again", "dialog")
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


def test_role_is_created(ui, browser):
    create_policy(ui.server, "readers", 'key_prefix "" { policy = "read" }')
    log_in(ui)
    ui.navigate("#/access?role=%20", "Create role")
    ui.click("Create role")
    ui.wait_text("Create role", "dialog")
    browser.type("ops")
    ui.fill("#in-all-Policies", "readers")
    browser.key("Enter")
    ui.click("Create", "dialog")
    ui.wait_notice("Created role ops.")
    assert ui.server.get("/v1/acl/role/name/ops")["Policies"][0]["Name"] == "readers"
    ui.assert_no_errors()


def openssl(*args, stdin=b""):
    return subprocess.run(["openssl", *args], input=stdin, capture_output=True, check=True).stdout


def sign_jwt(key, claims):
    def encode(data):
        return base64.urlsafe_b64encode(data).rstrip(b"=")

    message = b".".join(encode(json.dumps(part).encode()) for part in ({"alg": "RS256"}, claims))
    signature = openssl("dgst", "-sha256", "-sign", key, stdin=message)
    return (message + b"." + encode(signature)).decode()


def test_jwt_login_and_logout(ui, browser, tmp_path):
    key = tmp_path / "key.pem"
    openssl("genrsa", "-out", key, "2048")
    config = {
        "JWTValidationPubKeys": [openssl("rsa", "-in", key, "-pubout").decode()],
        "BoundIssuer": "ci",
        "BoundAudiences": ["us"],
    }
    method = {"Name": "ci", "Type": "jwt", "MaxTokenTTL": "1h", "Config": config}
    ui.server.put("/v1/acl/auth-method", method)
    binding = {"AuthMethod": "ci", "BindType": "service", "BindName": "web"}
    ui.server.put("/v1/acl/binding-rule", binding)
    jwt = sign_jwt(key, {"iss": "ci", "aud": "us", "exp": int(time.time()) + 600})

    ui.load("#/login")
    ui.fill("form:not(.login) input", "ci")
    ui.fill("form:not(.login) textarea", jwt)
    ui.click("Log in", "form:not(.login)")
    browser.wait(f'{element(".person")}.innerText !== "Log in"')
    assert len(ui.server.get("/v1/acl/tokens?authmethod=ci")) == 1
    ui.navigate("#/login", "You are logged in")
    ui.click("Log out", "main")
    ui.wait_notice("You are logged out.")
    assert ui.server.get("/v1/acl/tokens?authmethod=ci") == []
    ui.assert_no_errors()
