"""The console asks for a login when it has no usable token, and then shows the requested page."""

import pytest

from tests.support.browser import element
from tests.support.harness import MANAGEMENT_TOKEN
from tests.support.pki import Pki
from tests.system.console.helpers import create_policy
from tests.system.console.ui import UI_ENABLED, Console, register
from tests.system.tls.helpers import https_config, https_port

pytestmark = [pytest.mark.release, pytest.mark.long]

ANONYMOUS = "00000000-0000-0000-0000-000000000002"
MANAGEMENT = {"Policies": [{"Name": "global-management"}]}
only_healthy = pytest.mark.parametrize("mode", ["healthy"], indirect=True)


@pytest.fixture
def ui(acl_ui):
    register(acl_ui.server, "host-1", "web", 1, "passing")
    acl_ui.server.put("/v1/kv/app/mode", "fast")
    return acl_ui


def allow_anonymous(server, rules):
    create_policy(server, "anonymous", rules)
    server.put(f"/v1/acl/token/{ANONYMOUS}", {"Policies": [{"Name": "anonymous"}]})


def test_first_screen_is_the_login_and_the_requested_page_follows(ui, browser):
    for route, text in (("#/", "All services"), ("#/services?q=web", "1 match")):
        ui.load(route)
        assert browser.text("h1") == "Log in"
        assert not browser.run(f"!!{element('main .trouble')}")
        ui.submit_token(MANAGEMENT_TOKEN)
        ui.wait_text(text)
        assert browser.run("location.hash") == route
    ui.assert_no_errors()


@only_healthy
@pytest.mark.parametrize(
    ("rules", "route", "text"),
    [
        ('key_prefix "app/" { policy = "read" }', "#/keys/app/", "mode"),
        ('node "host-1" { policy = "read" }', "#/nodes", "host-1"),
        ('operator = "read"', "#/servers", "Healthy"),
    ],
    ids=["key", "node", "operator"],
)
def test_anonymous_token_that_reads_something_gets_the_console(ui, browser, rules, route, text):
    allow_anonymous(ui.server, rules)
    ui.load(route)
    ui.wait_text(text)
    ui.click("Log in", ".top")
    ui.wait_text("Log in", "h1")
    ui.submit_token(MANAGEMENT_TOKEN)
    ui.wait_text(text)
    assert browser.run("location.hash") == route
    ui.assert_no_errors()


@only_healthy
def test_deleted_token_leads_to_the_login_and_discards_the_draft(ui, browser):
    token = ui.server.put("/v1/acl/token", MANAGEMENT)
    ui.log_in(token["SecretID"])
    ui.navigate("#/keys/app/mode")
    ui.fill("textarea", "unsaved")
    ui.open_dialog("Search")  # a dialog must not cover the login
    ui.server.delete(f"/v1/acl/token/{token['AccessorID']}")
    ui.wait_text("Your token was deleted. Log in again to continue.")
    assert "Continue without a token" not in browser.text("main")
    ui.submit_token(token["SecretID"])
    ui.wait_text("its token was deleted or has expired")
    ui.submit_token(MANAGEMENT_TOKEN)
    browser.wait(f"{element('textarea')}?.value === ''")
    ui.assert_no_errors()


@only_healthy
def test_remembered_token_that_was_deleted_leads_to_the_login(ui):
    allow_anonymous(ui.server, 'node "host-1" { policy = "read" }')
    token = ui.server.put("/v1/acl/token", MANAGEMENT)
    ui.load("#/login")
    ui.click("Remember for this tab", ".login")
    ui.submit_token(token["SecretID"])
    ui.wait_text("You are logged in")
    assert token["SecretID"] in ui.browser.run("JSON.stringify(sessionStorage)")
    ui.browser.open(f"http://{ui.server.http_address}/v1/status/leader")
    ui.browser.wait('location.pathname === "/v1/status/leader"')  # the console has stopped
    ui.server.delete(f"/v1/acl/token/{token['AccessorID']}")
    ui.load("#/nodes")
    ui.wait_text("Your token was deleted.")
    ui.click("Continue without a token")
    ui.wait_text("host-1", ".list")


@only_healthy
def test_expired_token_leads_to_the_login(ui, browser):
    token = ui.server.put("/v1/acl/token", {**MANAGEMENT, "ExpirationTTL": "1m"})  # the minimum
    ui.log_in(token["SecretID"])
    ui.navigate("#/service/web", "1 of 1 instance healthy")
    browser.wait(f"{element('h1')}.innerText === 'Log in'", timeout_s=80)
    ui.wait_text("Your token expired on ")
    ui.submit_token(MANAGEMENT_TOKEN)
    ui.wait_text("1 of 1 instance healthy")


def test_servers_screen_needs_no_login(ui, browser):
    """The outage banner links to it, and a JWT login is impossible without a leader."""
    ui.load("#/servers")
    assert browser.text("h1") == "Servers"
    ui.wait_text("this server", "main")
    ui.assert_no_errors()


@only_healthy
@pytest.mark.usefixtures("open_console")
def test_login_and_a_suggested_rule_over_https(server, browser, release_binary, tmp_path):
    pki = Pki(release_binary, tmp_path / "pki")
    node = server(acl=True, config={**UI_ENABLED, **https_config(pki.stanza(pki.server))})
    node.put("/v1/kv/app/mode", "fast")
    ui = Console(browser, node)
    ui.url = f"https://127.0.0.1:{https_port(node)}/ui/"
    browser.send("Security.setIgnoreCertificateErrors", ignore=True)  # it lacks the test's CA
    rules, suggestion = 'node_prefix "" { policy = "read" }', 'key "app/mode" { policy = "read" }'

    ui.load("#/keys/app/mode")
    assert browser.text("h1") == "Log in"
    ui.submit_token(node.create_token(rules))
    ui.wait_text(suggestion)
    ui.load("#/keys/app/mode")
    ui.submit_token(node.create_token(f"{rules} {suggestion}"))
    ui.wait_text("fast")
    ui.wait_live()
