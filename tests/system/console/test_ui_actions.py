"""Actions in the console, by mouse and by keyboard."""

import json
from urllib.parse import quote

import pytest

from tests.support.browser import TIMEOUT_S, element
from tests.support.harness import until
from tests.system.console.ui import MARKUP, SAMPLE_JSON, UI_ENABLED, Console

pytestmark = [pytest.mark.release, pytest.mark.long]

EDITOR = element("textarea")


def key_path(key):
    return "/v1/kv/" + quote(key, safe="")


def value_of(server, key):
    response = server.request("GET", key_path(key) + "?raw")
    assert response.status == 200, key
    return response.body


def unhealthy_nodes(server, service):
    entries = server.get(f"/v1/health/service/{service}")
    return [
        e["Node"]["Node"] for e in entries if any(c["Status"] != "passing" for c in e["Checks"])
    ]


def save_value(ui, text):
    ui.fill("textarea", text)
    ui.click("Review and save")
    ui.click("Save")
    ui.wait_notice("Saved.")


def test_keyboard_navigation(ui, browser):
    def wait_route(route):
        browser.wait(f"decodeURIComponent(location.hash) === {json.dumps(route)}")

    ui.load()
    ui.wait_element(".needs [data-row]")
    browser.key("j")
    browser.key("Enter")
    ui.wait_text("the queue is full", ".detail")
    for keys, route in (
        ("e", "#/explain/mail"),
        ("u", "#/service/mail"),
        ("u", "#/services"),
        ("gk", "#/keys"),
        ("gn", "#/nodes"),
        ("gr", "#/routes"),
        ("ga", "#/access"),
        ("gv", "#/servers"),
        ("go", "#/"),
        ("gs", "#/services"),
    ):
        for key in keys:
            browser.key(key)
        wait_route(route)

    browser.wait_idle()
    browser.key("f")
    browser.type("db")
    wait_route("#/services?q=db")
    browser.wait('document.querySelectorAll("tbody tr[aria-rowindex]").length === 1')
    browser.key("Escape")

    browser.key("/")
    browser.type("web")
    ui.wait_text("web", "dialog")
    browser.key("Enter")
    wait_route("#/service/web")

    browser.key("?")
    ui.wait_text("Status icons", "dialog")
    browser.key("Escape")
    browser.wait(f"!{element('dialog')}")

    unfocusable = browser.run("""
        [...document.querySelectorAll('a, button:enabled, input:enabled, [tabindex="0"]')]
        .filter((e) => e.checkVisibility())
        .filter((e) => { e.focus(); return document.activeElement !== e; })
        .map((e) => e.outerHTML.slice(0, 80))""")
    assert unfocusable == []
    ui.assert_no_errors()


def test_maintenance_is_previewed_confirmed_and_undone(ui, browser):
    ui.load("#/service/db")
    ui.wait_element("[data-maintenance]")
    browser.key("m")
    ui.wait_text("3 → 0", "dialog")
    browser.type("new disks")
    assert browser.run(f"{element('dialog .main')}.disabled"), "an outage needs a confirmation"
    ui.fill("dialog .preview + .field input", "db")
    ui.click("Start maintenance", "dialog")
    ui.wait_notice("Maintenance started for all instances of db")
    assert len(unhealthy_nodes(ui.server, "db")) == 3
    ui.wait_text("new disks")
    ui.click("Undo", ".notes")
    until("maintenance to stop", lambda: not unhealthy_nodes(ui.server, "db"), TIMEOUT_S)
    ui.assert_no_errors()


def test_deregistration_is_undone(ui):
    def instances():
        entries = ui.server.get("/v1/catalog/service/db")
        return sorted(
            (e["ServiceID"], e["Node"], e["ServicePort"], e["ServiceTags"]) for e in entries
        )

    before = instances()
    ui.load("#/service/db?i=db-2")
    ui.open_dialog("Deregister", ".detail")
    ui.wait_text("3 → 2", "dialog")
    ui.click("Deregister", "dialog footer")
    ui.wait_notice("Deregistered db-2.")
    assert len(instances()) == 2
    ui.click("Undo", ".notes")
    until("the instance to be restored", lambda: instances() == before, TIMEOUT_S)
    ui.assert_no_errors()


def test_action_spares_an_instance_with_the_same_id_on_another_node(ui, browser):
    service = {"Service": "twin", "ID": "twin", "Port": 1}
    for node in ("host-1", "host-2"):
        body = {"Node": node, "Address": "10.0.0.1", "SkipNodeUpdate": True, "Service": service}
        ui.server.put("/v1/catalog/register", body)
    ui.load("#/service/twin?i=host-2/twin")
    ui.open_dialog("Maintenance", ".detail")
    ui.wait_text("2 → 1", "dialog")
    browser.type("new disk")
    ui.click("Start maintenance", "dialog")
    ui.wait_notice("Maintenance started for twin")
    assert unhealthy_nodes(ui.server, "twin") == ["host-2"]
    ui.open_dialog("Deregister", ".detail")
    ui.click("Deregister", "dialog footer")
    ui.wait_notice("Deregistered twin.")
    assert [entry["Node"] for entry in ui.server.get("/v1/catalog/service/twin")] == ["host-1"]
    ui.assert_no_errors()


def test_key_is_edited_reverted_created_and_deleted(ui, browser):
    ui.server.put("/v1/kv/app/web.json?flags=7", SAMPLE_JSON)
    ui.load("#/keys/app/web.json")
    ui.fill("textarea", '{"workers": 4}\n')
    browser.key("s", ctrl=True)
    ui.wait_text('{"workers": 3}')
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
    ui.wait_text("History")  # this column moves the buttons when it appears
    ui.click("Delete")
    ui.fill("dialog input", "app/new")
    ui.click("Delete", "dialog footer")
    ui.wait_notice("Deleted app/new.")
    assert ui.server.get("/v1/kv/app/?keys") == ["app/binary", "app/web.json"]
    ui.assert_no_errors()


def test_conflicting_edit_keeps_the_draft(ui, browser):
    ui.load("#/keys/app/web.json")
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


def test_folder_is_reverted_after_a_preview(ui):
    ui.server.put("/v1/kv/folder/a", "old")
    moment = ui.server.get("/v1/x/kv-history/folder/a")[0]["Time"]
    ui.server.put("/v1/kv/folder/a", "new")
    ui.server.put("/v1/kv/folder/b", "new")
    ui.load("#/keys/folder/")
    ui.fill(".pane div.inline input", moment)
    ui.open_dialog("Revert", ".pane")
    ui.wait_text("folder/b", "dialog")
    ui.click("Revert", "dialog")
    ui.wait_notice("Reverted 2 keys.")
    assert value_of(ui.server, "folder/a") == b"old"
    assert ui.server.get("/v1/kv/folder/?keys") == ["folder/a"]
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
    save_value(ui, "two")
    assert value_of(ui.server, f"odd/{name}") == b"two"
    ui.assert_no_errors()


def test_folder_with_an_empty_name_is_opened(ui):
    ui.server.put(key_path("odd//x/"), "one")
    ui.load("#/keys/odd/")
    ui.click("/", ".tree nav ul ul")
    ui.wait_text("odd//", ".pane")
    ui.assert_no_errors()


def test_binary_value_is_not_shown_as_text(ui):
    ui.load("#/keys/app/binary")
    ui.wait_text("Binary value: 256 bytes.")


def test_snapshot_is_saved_and_restored(ui, browser, tmp_path):
    downloads = tmp_path / "downloads"
    downloads.mkdir()
    browser.send("Browser.setDownloadBehavior", behavior="allow", downloadPath=str(downloads))
    ui.load("#/servers")
    ui.click("Save snapshot")
    [archive] = until("the download", lambda: list(downloads.glob("*.tgz")), TIMEOUT_S)
    ui.server.put("/v1/kv/later", "x")
    browser.send("DOM.enable")
    root = browser.send("DOM.getDocument")["root"]["nodeId"]
    field = browser.send("DOM.querySelector", nodeId=root, selector="input[type=file]")["nodeId"]
    browser.send("DOM.setFileInputFiles", files=[str(archive)], nodeId=field)
    ui.fill("dialog input", "restore")
    ui.click("Restore", "dialog footer")
    ui.wait_notice("Snapshot restored.")
    assert "later" not in ui.server.get("/v1/kv/?keys")
    ui.assert_no_errors()


def test_leadership_is_transferred(cluster, browser):
    servers = cluster(size=2, own_addresses=True, config=UI_ENABLED)
    leader, [follower] = servers.leader(), servers.followers()
    ui = Console(browser, leader)
    ui.load("#/servers")
    ui.open_dialog("Make leader")
    ui.fill("dialog input", follower.name)
    ui.click("Transfer leadership", "dialog footer")
    ui.wait_notice(f"Transferred leadership to {follower.name}.")
    until(
        "the new leader",
        lambda: leader.get("/v1/status/leader") == follower.server_address,
        TIMEOUT_S,
    )


def test_page_keeps_its_data_during_an_outage_and_reconnects(ui, browser):
    ui.load("#/keys/app/web.json")
    ui.wait_element("textarea")
    ui.server.kill()
    ui.wait_text("The server is not responding.", "body")
    assert browser.run(f"{EDITOR}.value").startswith('{"workers"')
    ui.server.start()
    browser.wait('!document.body.innerText.includes("is not responding")')
    ui.server.put("/v1/kv/app/web.json", b'{"workers": 9}\r\n')
    browser.wait(f'{EDITOR}.value.includes("9")')
    assert [e for e in browser.errors() if "Error" in e and "ERR_CONNECTION" not in e] == []
