"""The console stores only what the user has typed or seen, in keys, policies and dialogs."""

import json
import time
from datetime import datetime, timedelta, timezone

import pytest

from tests.support.browser import element
from tests.system.console.helpers import create_policy, create_token
from tests.system.console.test_ui_keys import open_key, select_version, value_of

pytestmark = [pytest.mark.release, pytest.mark.long]

EDITOR = element("textarea")


@pytest.fixture(scope="module")
def mode():
    return "healthy"


def open_new_policy(ui, rules):
    ui.log_in()
    ui.navigate("#/access?tab=policies&create=1", "New policy")
    ui.fill("[name=Name]", "team")
    ui.fill("textarea", rules)


def test_enter_and_tab_insert_no_rule(acl_ui, browser):
    rule = 'key_prefix "team-a/" { policy = "write" }'
    open_new_policy(acl_ui, rule)
    for _ in range(2):
        browser.key("Enter")
        browser.wait_idle()
    browser.type("key")
    acl_ui.wait_text("keys by prefix", ".hints")
    browser.key("Enter")
    browser.wait_idle()
    browser.key("Tab")
    assert browser.run(f"{EDITOR}.value") == f"{rule}\n\nkey\n"
    acl_ui.assert_no_errors()


def test_suggestion_is_not_accepted_at_another_place(acl_ui, browser):
    rule = 'key "a" { policy = "read" }'
    open_new_policy(acl_ui, f"\n{rule}")
    browser.run(f"{EDITOR}.setSelectionRange(0, 0)")
    browser.type("key")
    acl_ui.wait_text("keys by prefix", ".hints")
    browser.key("ArrowDown")
    acl_ui.wait_element(".hints [aria-selected=true]")
    browser.run(f"{EDITOR}.setSelectionRange(99, 99)")
    browser.key("Enter")
    assert browser.run(f"{EDITOR}.value") == f"key\n{rule}\n"


def test_double_click_creates_one_policy_and_an_unknown_rule_is_reported(acl_ui, browser):
    open_new_policy(acl_ui, 'key_prefx "a/" { policy = "read" }')
    acl_ui.wait_button("Create", "enabled", ".detail")
    browser.run(f"((b) => {{ b.click(); b.click(); }})({element('.detail footer .main')})")
    acl_ui.wait_notice('Created policy team. Warning: the unknown rule type "key_prefx"')
    browser.wait_idle()
    assert "already exists" not in browser.text(".notes")


def test_save_keeps_the_ending_of_each_line(ui, browser):
    values = (b"a=1\r\nb=2\r\nc=3\n", b"a\rb\r\nc\r\n", b"\na\r\nb\r\n", b"a=1\r\nb=2\r\n")
    for number, value in enumerate(values):
        ui.server.put(f"/v1/kv/lines-{number}", value)
        open_key(ui, f"lines-{number}", value.decode().replace("\r\n", "\n").replace("\r", "\n"))
        ui.wait_text(f"{len(value)} bytes")
        browser.run(f"{EDITOR}.focus(); {EDITOR}.setSelectionRange(99, 99)")
        browser.type("Z")
        ui.click("Review and save")
        ui.click("Save")
        ui.wait_notice("Saved.")
        assert value_of(ui.server, f"lines-{number}") == value + b"Z"
    ui.server.put("/v1/kv/message", bytes.fromhex("0a03666f6f100d1800"))
    ui.navigate("#/keys/message", "Binary value: 9 bytes.")


def test_edited_lines_keep_mixed_endings_and_the_review_shows_them(ui):
    # The comparison of this many lines exceeds CELLS in diff.js.
    middle = "".join(f"{n}\r\n" if n % 3 else f"{n}\n" for n in range(2100))
    for key, before, after in (
        ("small", "a=1\r\nb=2\n", "a=3\r\nb=4\n"),
        ("large", f"a=1\r\n{middle}b=2\n", f"a=3\r\n{middle}b=4\n"),
    ):
        ui.server.put(f"/v1/kv/{key}", before.encode())
        open_key(ui, key, before.replace("\r", ""))
        ui.browser.run(f"""{EDITOR}.value = {json.dumps(after)};
            {EDITOR}.dispatchEvent(new Event('input'))""")
        ui.click("Review and save")
        ui.wait_text("a=3␍", ".diff .added")
        ui.click("Save")
        ui.wait_notice("Saved.")
        assert value_of(ui.server, key) == after.encode()


def test_draft_is_not_shown_to_the_next_login(acl_ui, browser):
    ui = acl_ui
    token = create_token(ui.server, "global-management")
    other = ui.server.create_token('key_prefix "" { policy = "write" }')
    ui.log_in(token["SecretID"])
    ui.navigate("#/keys?create=1", "New key")
    ui.fill("[name=key]", "password")
    ui.fill("textarea", "hunter2")
    ui.server.delete(f"/v1/acl/token/{token['AccessorID']}")
    ui.wait_text("Your token was deleted.")
    ui.submit_token(other)
    ui.wait_text("New key")
    assert browser.run(f"{element('[name=key]')}.value + {EDITOR}.value") == ""


def test_revert_shows_the_new_value_after_a_conflict(ui):
    for value in ("first", "newer"):
        ui.server.put("/v1/kv/mode", value)
    open_key(ui, "mode", "newer")
    select_version(ui, 2)
    ui.open_dialog("Revert to this value")
    ui.wait_text("newer", "dialog .gone")
    ui.server.put("/v1/kv/mode", "newest")
    ui.click("Revert", "dialog footer")
    ui.click("Preview again", "dialog footer")
    ui.wait_text("newest", "dialog .gone")
    ui.click("Revert", "dialog footer")
    ui.wait_notice("Restored 1 key.")
    assert value_of(ui.server, "mode") == b"first"


def test_session_with_a_line_break_in_its_name_is_invalidated(ui):
    body = {"Name": "sh -c\nsleep  5 ", "NodeChecks": [], "LockDelay": "7s"}
    session = ui.server.put("/v1/session/create", body)["ID"]
    ui.server.put(f"/v1/kv/lock?acquire={session}")
    for route in ("#/keys/lock", "#/keys"):
        ui.load(route)
        ui.open_dialog("Invalidate")
        ui.wait_text("lock delay of 7s", "dialog")
    ui.fill("dialog input", "sh -c sleep 5")
    ui.click("Invalidate", "dialog footer")
    ui.wait_notice("Session invalidated.")
    assert ui.server.get("/v1/session/list") == []


@pytest.mark.parametrize(("label", "within"), [("Undo", ".notes"), ("Restore the", ".pane")])
def test_deleted_folder_is_restored_as_it_was(ui, label, within):
    def contents():
        return {entry["Key"]: entry["Value"] for entry in ui.server.get("/v1/kv/app/?recurse")}

    session = ui.server.put("/v1/session/create", {"NodeChecks": []})["ID"]
    ui.server.put("/v1/kv/app/web.json", "edited")
    ui.server.put(f"/v1/kv/app/new-flag?acquire={session}", "on")
    before = contents()
    ui.load("#/keys/app/")
    ui.wait_element(".pane .inline input:invalid")  # no default time competes with the undo
    ui.open_dialog("Delete all")
    ui.wait_text("1 key is locked", "dialog")
    ui.fill("dialog input", "app/")
    ui.click("Delete all", "dialog footer")
    ui.click(label, within)
    ui.click("Revert", "dialog footer")
    ui.wait_notice("Restored 3 keys.")
    assert contents() == before
    ui.assert_no_errors()


@pytest.mark.parametrize(("label", "within"), [("Undo", ".notes"), ("Restore the", ".pane")])
def test_undo_of_a_folder_ignores_the_deletions_of_other_clients(ui, label, within):
    ui.server.put("/v1/kv/app/earlier", "1")
    ui.load("#/keys/app/")
    ui.open_dialog("Delete all")
    ui.server.delete("/v1/kv/app/earlier")
    ui.fill("dialog input", "app/")
    ui.hold_response("DELETE ")
    ui.click("Delete all", "dialog footer")
    ui.wait_held()
    for key in ("later", "created"):
        ui.server.put(f"/v1/kv/app/{key}", "1")
    ui.server.delete("/v1/kv/app/later")
    ui.release_response()
    ui.wait_text("1 key", ".pane")
    ui.click(label, within)
    ui.wait_text("also reverts later changes", "dialog")
    ui.click("Revert", "dialog footer")
    ui.wait_notice("Restored 2 keys. Deleted 1 key.")
    assert ui.server.get("/v1/kv/app/?keys") == ["app/binary", "app/web.json"]


def test_late_dialog_does_not_open_in_another_datacenter(ui, browser):
    ui.load("#/keys/app/")
    ui.hold_response("x/list/sessions")
    ui.click("Delete all")
    ui.wait_held()
    ui.navigate("#/keys/app/?dc=dc2")
    ui.release_response()
    assert not browser.run(f"!!{element('dialog')}")


def test_blank_name_is_not_confirmed_by_an_empty_field(ui, browser):
    ui.server.put("/v1/kv/%20", "1")
    open_key(ui, " ", "1")
    ui.open_dialog("Delete")
    ui.wait_text("Type yes to confirm", "dialog")
    assert browser.run(f"{element('dialog .main')}.disabled")


def test_folder_key_and_open_folder_are_selected(ui, browser):
    ui.server.put("/v1/kv/app/", "of the folder")
    ui.load("#/keys/app/web.json")
    ui.click("app/", ".tree nav")
    ui.wait_text("3 keys", ".pane")
    ui.click("(folder key)", ".tree nav")
    browser.wait(f"{EDITOR}?.value === 'of the folder'")


def test_revert_names_the_typed_time(ui):
    time.sleep(1.1)  # the target must follow the start of the history
    ui.load("#/keys/app/")
    ui.fill(".pane .inline input", "-1s")
    ui.open_dialog("Revert", ".pane")
    ui.wait_text("Target: -1s (last change before it:", "dialog")


def test_invalid_ttl_and_oversized_value_are_explained(acl_ui, browser):
    ui = acl_ui
    ui.log_in()
    ui.navigate("#/access")
    ui.open_dialog("Create token")
    ui.fill('[name="Expiration TTL"]', "soon")
    ui.click("Create", "dialog footer")
    ui.wait_text("“soon” is invalid", "dialog")
    ui.fill('[name="Expiration TTL"]', "0.5d")
    ui.click("Create", "dialog footer")
    ui.click("Done", "dialog")
    ui.wait_text("12 h", ".detail")
    message = browser.run("""import('/ui/server.js')
        .then((m) => m.request('PUT', 'kv/large', 'x'.repeat(600000)))
        .then((response) => response.error.Message)""")
    assert "too large" in message and "http" not in message


def test_history_lists_created_tokens(acl_ui):
    create_token(acl_ui.server, description="deploy job")
    acl_ui.log_in()
    acl_ui.navigate("#/history?kind=acl", "Created token deploy job")


def test_member_with_only_keys_is_not_asked_for_more_rules(acl_ui, browser):
    ui = acl_ui
    create_policy(ui.server, "team", 'key_prefix "team/" { policy = "write" }')
    ui.server.put("/v1/kv/team/a", "1")
    ui.log_in(create_token(ui.server, "team")["SecretID"])
    for route, text in (
        ("#/", "You can read keys in Key/Value."),
        ("#/history", "Created team/a"),
        ("#/keys", "lacks session:read, so"),
    ):
        ui.navigate(route, text)
        assert not browser.run(f"!!{element('main .trouble')}"), route


def select_snapshot(browser, archive):
    browser.send("DOM.enable")
    root = browser.send("DOM.getDocument")["root"]["nodeId"]
    field = browser.send("DOM.querySelector", nodeId=root, selector="input[type=file]")["nodeId"]
    browser.send("DOM.setFileInputFiles", files=[str(archive)], nodeId=field)


def test_restore_dialog_does_not_replace_another_dialog(ui, browser, tmp_path):
    archive = tmp_path / "backup.tgz"
    archive.write_bytes(ui.server.request("GET", "/v1/snapshot").body)
    ui.load("#/servers")
    ui.wait_text("Restore snapshot")
    ui.hold_response("snapshot/dry-run")
    select_snapshot(browser, archive)
    ui.wait_held()
    ui.open_dialog("Search")
    ui.release_response()
    ui.wait_notice("backup.tgz was not restored")
    ui.wait_element("dialog.search")


def test_restore_dialog_shows_the_dry_run(acl_ui, browser, tmp_path):
    ui, archive = acl_ui, tmp_path / "backup.tgz"
    archive.write_bytes(ui.server.request("GET", "/v1/snapshot").body)
    later = create_token(ui.server, description="created later")
    ui.log_in()
    ui.navigate("#/servers", "Restore snapshot")
    select_snapshot(browser, archive)
    ui.wait_text("Their later changes are lost.", "dialog")
    ui.wait_text("Tokens to remove: 1", "dialog")
    ui.wait_text(f"created later ({later['AccessorID']})", "dialog")
    assert later["AccessorID"] in json.dumps(ui.server.get("/v1/acl/tokens"))


@pytest.mark.parametrize("layout", ["%H:%M:%S.%f", "%Y-%m-%d %H:%M:%S.%f"])
def test_folder_revert_reads_a_time_in_the_browsers_zone(ui, browser, layout):
    ui.server.put("/v1/kv/folder/a", "old")
    browser.send("Emulation.setTimezoneOverride", timezoneId="Asia/Kolkata")
    try:
        ui.load("#/keys/folder/")
        target = datetime.now(timezone(timedelta(hours=5, minutes=30)))
        ui.fill(".pane .inline input", target.strftime(layout))
        ui.server.put("/v1/kv/folder/a", "new")
        ui.open_dialog("Revert", ".pane")
        ui.wait_text("GMT+5:30", "dialog")
        ui.click("Revert", "dialog footer")
        ui.wait_notice("Restored 1 key.")
    finally:
        browser.send("Emulation.setTimezoneOverride", timezoneId="")
    assert ui.server.request("GET", "/v1/kv/folder/a?raw").text == "old"
    ui.assert_no_errors()
