"""The console's Key/Value screen: creating, editing and reverting keys."""

import json
from urllib.parse import quote

import pytest

from tests.support.browser import element
from tests.system.console.helpers import index_of
from tests.system.console.ui import MARKUP, SAMPLE_JSON

pytestmark = [pytest.mark.release, pytest.mark.long]

EDITOR = element("textarea")
HTML = "<img src=x>&amp;"
FLAGS_MAX = 2**64 - 1


def key_path(key):
    return "/v1/kv/" + quote(key, safe="")


def value_of(server, key):
    response = server.request("GET", key_path(key) + "?raw")
    assert response.status == 200, key
    return response.body


def save_value(ui, text):
    ui.fill("textarea", text)
    ui.click("Review and save")
    ui.click("Save")
    ui.wait_notice("Saved.")


def open_key(ui, key, text):
    ui.load("#/keys/" + quote(key))
    ui.browser.wait(f"{EDITOR}?.value === {json.dumps(text)}")


def delete_key(ui, key):
    ui.wait_text("History")  # this column moves the buttons when it appears
    ui.click("Delete")
    ui.fill("dialog input", key)
    ui.click("Delete", "dialog footer")
    ui.wait_notice(f"Deleted {key}.")


def select_version(ui, position):
    """Select a version in the history. The newest version has position 1."""
    ui.browser.wait_idle()
    ui.browser.click(element(f".history li:nth-of-type({position}) button"))


def tokens_of(ui, within, kind):
    selector = json.dumps(f"{within} .syntax-{kind}")
    return ui.browser.run(f"[...document.querySelectorAll({selector})].map((e) => e.textContent)")


def test_key_is_edited_reverted_created_and_deleted(ui, browser):
    ui.server.put("/v1/kv/app/web.json?flags=7", SAMPLE_JSON)
    open_key(ui, "app/web.json", '{"workers": 3}\n')
    if ui.refuses("Review and save"):
        return
    ui.fill("textarea", '{"workers": 4}\n')
    browser.key("s", ctrl=True)
    ui.wait_text('{"workers": 3}', ".diff")
    browser.type("more work")
    browser.key("Enter", ctrl=True)
    ui.wait_notice("Saved.")
    assert value_of(ui.server, "app/web.json") == b'{"workers": 4}\r\n', "line endings are kept"
    assert ui.server.get("/v1/kv/app/web.json")[0]["Flags"] == 7
    ui.click("Undo", ".notes")
    ui.wait_notice("Reverted to the previous value.")
    assert value_of(ui.server, "app/web.json") == SAMPLE_JSON

    ui.navigate("#/keys/app/new", "This key does not exist.")
    save_value(ui, "x")
    assert value_of(ui.server, "app/new") == b"x"
    delete_key(ui, "app/new")
    assert ui.server.get("/v1/kv/app/?keys") == ["app/binary", "app/web.json"]
    ui.assert_no_errors()


def test_conflicting_edit_keeps_the_draft(ui, browser):
    ui.load("#/keys/app/web.json")
    if ui.refuses("Review and save"):
        return
    ui.fill("textarea", "mine")
    ui.server.put("/v1/kv/app/web.json", "theirs")
    browser.key("s", ctrl=True)
    browser.key("Enter", ctrl=True)
    ui.wait_text("while you were editing")
    assert value_of(ui.server, "app/web.json") == b"theirs"
    ui.click("Compare with my draft")
    ui.wait_text("theirs")
    ui.click("Save")
    ui.wait_notice("Saved.")
    assert value_of(ui.server, "app/web.json") == b"mine"
    ui.assert_no_errors()


@pytest.mark.parametrize(
    "name",
    ["a b?c#d%25é", "".join(filter(str.isprintable, MARKUP[:180]))],
    ids=["url-characters", "markup"],
)
def test_key_with_an_unusual_name_is_edited(ui, browser, name):
    ui.server.put(key_path(f"odd/{name}"), "one")
    ui.load("#/keys/odd/")
    ui.click(name, ".tree nav ul ul")
    browser.wait(f'{EDITOR}?.value === "one"')
    if ui.refuses("Review and save"):
        return
    save_value(ui, "two")
    assert value_of(ui.server, f"odd/{name}") == b"two"
    ui.assert_no_errors()


def test_folder_with_an_empty_name_is_opened(ui):
    ui.server.put(key_path("odd//x/"), "one")
    ui.load("#/keys/odd/")
    ui.click("/", ".tree nav ul ul")
    ui.wait_text("odd//", ".pane")
    ui.assert_no_errors()


def test_binary_value_is_not_shown_as_text_and_is_restored_exactly(ui):
    ui.load("#/keys/app/binary")
    ui.wait_text("Binary value: 256 bytes.")
    if ui.refuses("Delete"):
        return
    delete_key(ui, "app/binary")
    ui.click("Undo", ".notes")
    ui.wait_notice("Restored app/binary.")
    assert value_of(ui.server, "app/binary") == bytes(range(256))


def test_key_and_folder_are_created_without_overwriting(ui, browser):
    def create(name, value=None):
        ui.click("Create key", ".head")
        ui.fill("[name=key]", name)
        if value:
            ui.fill("textarea", value)
        ui.click("Create", ".create-key footer")

    ui.load("#/keys")
    if ui.refuses("Create key"):
        return
    create("app/web.json", "{}")
    ui.wait_text("app/web.json already exists and was not changed.")
    assert value_of(ui.server, "app/web.json") == SAMPLE_JSON
    create("/absolute")
    ui.wait_text("must not start with a slash")

    create(f"{HTML}/")
    ui.wait_notice(f"Created folder {HTML}/.")
    create("a b?", HTML)
    ui.wait_notice(f"Created key {HTML}/a b?.")
    assert ui.server.get(key_path(HTML) + "?keys") == [f"{HTML}/", f"{HTML}/a b?"]
    assert value_of(ui.server, f"{HTML}/a b?") == HTML.encode()
    assert not browser.run(f"!!{element('main img')}")
    ui.assert_no_errors()


@pytest.mark.parametrize(
    ("key", "stored", "edited", "warning"),
    [
        ("a.json", f'{{\n"a": "{HTML}"\n}}', '{\n"a": "b",\n"c" 1\n}', "Invalid JSON on line 3"),
        ("a", f'x: 1\n"a": "{HTML}"\n', 'x: 1\n"a": "b"\n\tc: 1\n', "Invalid YAML on line 3"),
    ],
    ids=["json", "yaml"],
)
def test_value_is_highlighted_and_checked_in_the_editor_and_the_diff(
    ui, browser, key, stored, edited, warning
):
    ui.server.put(key_path(key), stored)
    open_key(ui, key, stored)
    assert '"a"' in tokens_of(ui, ".code", "name")
    assert tokens_of(ui, ".code", "string") == [f'"{HTML}"']
    assert browser.text(".syntax-warning") == ""
    if ui.refuses("Review and save"):
        return
    ui.fill("textarea", edited)
    ui.wait_text(warning)
    assert browser.run(f"{element('.code .invalid')}.dataset.line") == "3"
    ui.click("Review and save")
    ui.wait_text(warning, ".compare")
    assert tokens_of(ui, ".diff .gone", "string") == [f'"{HTML}"']
    assert tokens_of(ui, ".diff .added", "string")[0] == '"b"'
    ui.click("Save anyway")
    ui.wait_notice("Saved.")
    assert value_of(ui.server, key) == edited.encode()
    ui.assert_no_errors()


def test_highlighting_follows_scrolling_in_a_large_value(ui, browser):
    text = "".join(f"key{number}: {number}\n" for number in range(1, 4_001))
    ui.server.put("/v1/kv/large.yaml", text)
    ui.load("#/keys/large.yaml")
    ui.wait_element("textarea")
    browser.run(f"{EDITOR}.scrollTop = 20 * 1999")
    line = element('.code [data-line="2000"]')
    offset = f"{line}?.getBoundingClientRect().top - {EDITOR}.getBoundingClientRect().top"
    browser.wait(f"Math.round({offset}) === 11")  # the border and the padding
    assert browser.run(f"{line}.textContent") == "key2000: 2000"
    assert len(tokens_of(ui, ".code", "name")) < 200


def test_all_64_bits_of_the_flags_are_shown_and_kept(ui):
    def flags():
        return ui.server.get("/v1/kv/flags")[0]["Flags"]

    value = f'{{"big": {FLAGS_MAX}}}'
    ui.server.put(f"/v1/kv/flags?flags={FLAGS_MAX}", value)
    open_key(ui, "flags", value)
    ui.wait_text(f"Flags: {FLAGS_MAX}")
    if ui.refuses("Review and save"):
        return
    save_value(ui, "two")
    assert flags() == FLAGS_MAX
    ui.click("Undo", ".notes")
    ui.wait_text("undo", ".history")
    assert (flags(), value_of(ui.server, "flags")) == (FLAGS_MAX, value.encode())
    delete_key(ui, "flags")
    ui.click("Undo", ".notes")
    ui.wait_notice("Restored flags.")
    assert flags() == FLAGS_MAX


def test_undo_of_a_save_spares_a_later_write(ui):
    ui.load("#/keys/app/web.json")
    if ui.refuses("Review and save"):
        return
    save_value(ui, "mine")
    ui.server.put("/v1/kv/app/web.json", "theirs")
    ui.click("Undo", ".notes")
    ui.wait_notice("Not reverted: another client modified the key.")
    assert value_of(ui.server, "app/web.json") == b"theirs"


def test_reader_sees_versions_without_earlier_values(acl_ui, browser):
    acl_ui.server.put("/v1/kv/secret", "leaked")
    acl_ui.server.put("/v1/kv/secret", "rotated")
    acl_ui.log_in(acl_ui.server.create_token('key_prefix "" { policy = "read" }'))
    acl_ui.navigate("#/keys/secret", "History")
    select_version(acl_ui, 2)
    acl_ui.wait_text("Earlier values need write permission", ".compare")
    assert "leaked" not in browser.text() and "deleted" not in browser.text(".history")


def test_version_is_restored_exactly_unless_it_was_purged(ui, browser):
    ui.server.put("/v1/kv/secret", "leaked")
    ui.server.put("/v1/kv/secret?flags=5", b"\xff\x00")
    ui.server.delete("/v1/x/kv-history/secret")
    ui.server.put("/v1/kv/secret", "rotated")
    open_key(ui, "secret", "rotated")
    ui.wait_text("purged", ".history")
    select_version(ui, 3)
    ui.wait_text("Purged.", ".compare")
    assert "Revert" not in browser.text(".compare")
    assert "leaked" not in browser.text()

    select_version(ui, 2)
    if ui.refuses("Revert to this value"):
        return
    ui.open_dialog("Revert to this value")
    ui.click("Revert", "dialog footer")
    ui.wait_notice("Restored 1 key.")
    assert value_of(ui.server, "secret") == b"\xff\x00"
    assert ui.server.get("/v1/kv/secret")[0]["Flags"] == 5
    ui.assert_no_errors()


def test_folder_revert_lists_and_skips_locked_and_purged_keys(ui):
    def preview():
        ui.open_dialog("Revert", ".pane")
        ui.wait_text("folder/lock locked by a session", "dialog")
        ui.wait_text("folder/secret the earlier value was purged", "dialog")

    for name in ("a", "secret"):
        ui.server.put(f"/v1/kv/folder/{name}", "old")
    target = index_of(ui.server, "/v1/kv/folder/secret")
    for name in ("a", HTML, "secret"):
        ui.server.put(key_path(f"folder/{name}"), "new")
    ui.server.delete("/v1/x/kv-history/folder/secret")
    session = ui.server.put("/v1/session/create", {"NodeChecks": []})["ID"]
    ui.server.put(f"/v1/kv/folder/lock?acquire={session}", "holder")

    ui.load("#/keys/folder/")
    ui.wait_text("4 keys", ".pane")
    if ui.refuses("Revert", ".pane"):
        return
    ui.fill(".pane .inline input", str(target))
    preview()
    ui.wait_text(f"folder/{HTML} delete", "dialog")
    ui.click("Revert", "dialog footer")
    ui.wait_notice("Restored 1 key. Deleted 1 key. Skipped 2 keys.")
    assert value_of(ui.server, "folder/a") == b"old"
    assert value_of(ui.server, "folder/lock") == b"holder"

    preview()
    ui.click("Also revert locked keys", "dialog")
    ui.wait_text("folder/lock delete", "dialog")
    ui.click("Revert", "dialog footer")
    ui.wait_notice("Deleted 1 key. Skipped 1 key.")
    assert ui.server.get("/v1/kv/folder/?keys") == ["folder/a", "folder/secret"]
    assert value_of(ui.server, "folder/secret") == b"new"
    ui.assert_no_errors()


def test_deleted_folder_is_restored_in_several_transactions(ui):
    if not ui.no_leader:
        for batch in range(20):
            keys = (f"many/{batch}-{number}" for number in range(64))
            ui.server.put("/v1/txn", [{"KV": {"Verb": "set", "Key": key}} for key in keys])
    target = index_of(ui.server, "/v1/kv/?keys")
    ui.load("#/keys/many/")
    if ui.refuses("Delete all"):
        return
    ui.open_dialog("Delete all")
    ui.fill("dialog input", "many/")
    ui.click("Delete all", "dialog footer")
    ui.wait_notice("Deleted all keys under many/.")
    ui.fill(".pane .inline input", str(target))
    ui.open_dialog("Revert", ".pane")
    ui.wait_text("transactions", "dialog")
    ui.click("Revert", "dialog footer")
    ui.wait_notice("Restored 1,280 keys.")
    assert len(ui.server.get("/v1/kv/many/?keys")) == 1280
