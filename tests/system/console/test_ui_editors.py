"""The console's editors: concurrent changes, drafts, downloads and the cost of typing."""

import json

import pytest

from tests.support.browser import TIMEOUT_S, element
from tests.support.harness import until
from tests.system.console.helpers import create_policy

pytestmark = [pytest.mark.release, pytest.mark.long]

RULES = ".code textarea"
MINE, THEIRS = 'acl = "read"', 'operator = "read"'


def wait_value(browser, selector, text):
    browser.wait(f"{element(selector)}?.value === {json.dumps(text)}")


@pytest.mark.parametrize("kind", ["token", "role"])
def test_edit_does_not_restore_a_revoked_policy(acl_ui, kind):
    ui = acl_ui
    for name in ("reports", "metrics", "old"):
        create_policy(ui.server, name, "")
    links = [{"Name": name} for name in ("global-management", "reports", "old")]
    stored = ui.server.put(f"/v1/acl/{kind}", {"Name": "ops", "Policies": links})
    identifier = stored.get("AccessorID") or stored["ID"]
    path = f"/v1/acl/{kind}/{identifier}"

    def policies():
        return sorted(policy["Name"] for policy in ui.server.get(path)["Policies"])

    ui.log_in()
    ui.navigate(f"#/access/{identifier}" if kind == "token" else "#/access?role=ops", "reports")
    if ui.refuses("Edit", ".detail"):
        return
    ui.open_dialog("Edit", ".detail")
    ui.browser.click(element('[aria-label="Remove old"]'))
    ui.fill("[name=Policies] input", "metrics")
    ui.server.put(path, {**stored, "Policies": links[1:], "Description": "theirs"})
    ui.click("Save", "dialog footer")
    ui.wait_text("Policies: removed global-management", ".conflict")
    assert policies() == ["old", "reports"]
    ui.click("Save", "dialog footer")
    ui.wait_notice(f"Saved {kind}")
    assert policies() == ["metrics", "reports"]
    assert ui.server.get(path)["Description"] == "theirs"
    ui.assert_no_errors()


def test_policy_draft_survives_navigation_and_concurrent_changes(acl_ui, browser):
    ui = acl_ui
    policy = create_policy(ui.server, "team", "")
    path = f"/v1/acl/policy/{policy['ID']}"
    ui.log_in()
    ui.navigate("#/access?policy=team", "Review and save")
    if ui.refuses("Review and save"):
        return
    ui.fill(RULES, MINE)
    ui.navigate("#/nodes")
    ui.navigate("#/access?policy=team")
    wait_value(browser, RULES, MINE)

    ui.open_dialog("Review and save")
    ui.server.put(path, {**policy, "Rules": THEIRS})
    ui.click("Save", "dialog footer")
    ui.wait_notice("Not saved: another client modified this policy.")
    ui.wait_text("modified the rules of this policy", ".conflict")
    assert ui.server.get(path)["Rules"] == THEIRS
    ui.open_dialog("Compare with my draft")
    ui.wait_text(THEIRS, ".diff .gone")
    ui.click("Save", "dialog footer")
    ui.wait_notice("Saved policy team.")
    assert ui.server.get(path)["Rules"] == MINE

    ui.server.put(path, {**policy, "Rules": THEIRS + "\n"})
    ui.click("Undo", ".notes")
    browser.wait(f"{element('.notes')}.lastElementChild.innerText.startsWith('Not saved')")
    assert ui.server.get(path)["Rules"] == THEIRS + "\n"

    wait_value(browser, RULES, THEIRS + "\n")  # otherwise MINE would not be a change
    ui.fill(RULES, MINE)
    ui.server.delete(path)
    ui.click("Use my draft for a new policy")
    ui.wait_text("New policy")
    ui.navigate("#/nodes")
    ui.navigate("#/access?tab=policies&create=1")
    wait_value(browser, RULES, MINE)
    ui.click("Create", ".detail")
    ui.wait_notice("Created policy team.")
    ui.assert_no_errors()


def test_new_key_survives_navigation_until_it_is_canceled(ui, browser):
    ui.load("#/keys/app/?create=1")
    ui.fill("[name=key]", "draft")
    ui.fill("textarea", "text")
    ui.navigate("#/nodes", "host-1")
    ui.navigate("#/keys/app/?create=1")
    wait_value(browser, "[name=key]", "draft")
    wait_value(browser, "textarea", "text")
    ui.click("Cancel")
    ui.navigate("#/nodes", "host-1")
    ui.navigate("#/keys/app/?create=1")
    wait_value(browser, "[name=key]", "")


@pytest.mark.parametrize("action", ["Maintenance", "Deregister"])
def test_action_stops_if_its_preview_has_changed(ui, browser, action):
    def healthy():
        return [entry["Service"]["ID"] for entry in ui.server.get("/v1/health/service/db?passing")]

    ui.load("#/service/db?i=host-2/db-2")
    if ui.refuses(action, ".detail"):
        return
    ui.open_dialog(action, ".detail")
    ui.wait_text("3 → 2", "dialog")
    ui.wait_text("Datacenter: dc1", "dialog")
    if action == "Maintenance":
        browser.type("my reason")
    ui.server.put("/v1/x/deregister", {"Service": "db", "IDs": ["db-1", "db-3"]})
    browser.click(element("dialog .main"))
    ui.wait_text("Nothing was changed", ".conflict")
    ui.wait_text("1 → 0", "dialog")
    assert healthy() == ["db-2"]
    ui.fill("dialog .preview + .field input", "db")
    browser.wait(f"!{element('dialog .main')}.disabled")
    browser.click(element("dialog .main"))
    until("the action", lambda: not healthy(), TIMEOUT_S)
    if action == "Maintenance":
        ui.wait_text("my reason")
    ui.assert_no_errors()


def test_binary_value_is_downloaded(shared_ui, browser, tmp_path):
    browser.send("Browser.setDownloadBehavior", behavior="allow", downloadPath=str(tmp_path))
    shared_ui.load("#/keys/app/binary")
    shared_ui.click("Download")
    file = tmp_path / "binary"
    until("the download", lambda: file.exists() and file.read_bytes() == bytes(range(256)))


def test_typing_compares_no_versions(ui, browser):
    def comparisons():
        scripts = browser.send("Profiler.takePreciseCoverage")["result"]
        functions = [f for s in scripts if s["url"].endswith("/diff.js") for f in s["functions"]]
        return sum(f["ranges"][0]["count"] for f in functions if f["functionName"] == "compare")

    def type_slowly():
        for character in "abc":
            browser.type(character)
            browser.wait_idle()

    for version in range(4):
        ui.server.put("/v1/kv/edited", f"version {version}")
    ui.load("#/nodes")
    browser.send("Profiler.enable")
    browser.send("Profiler.startPreciseCoverage", callCount=True)
    try:
        ui.navigate("#/keys/edited")
        ui.wait_element(".tally")
        assert comparisons() == 4
        browser.click(element("textarea"))
        type_slowly()
        assert comparisons() == 0
        if not ui.refuses("Review and save"):
            browser.key("s", ctrl=True)
            ui.wait_element(".diff")
            type_slowly()
            assert comparisons() == 1
    finally:
        browser.send("Profiler.disable")
