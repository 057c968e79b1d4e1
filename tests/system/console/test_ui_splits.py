"""Traffic splits in the console: the service's page, the dialog and the Routes screen."""

import json
from pathlib import Path

import pytest

from tests.support.browser import element
from tests.support.harness import until
from tests.system.console.test_ui_screens import AXE_VIOLATIONS
from tests.system.console.ui import npm_tool, register

pytestmark = [pytest.mark.release, pytest.mark.long]

PATH = "/v1/routes/split/shop"
KEY = "routes/shop/_split"
ROUTES = {"route-a": "/shop/*", "route-b": "/preview/* subset=canary"}


def add_instance(server, number, tag, status="passing"):
    register(server, f"host-{number}", "Shop", number, status, Tags=[tag], Meta=ROUTES)


def add_shop(server, **shares):
    """Register two stable instances and a canary. The name's case differs from that of the key."""
    for number, tag in enumerate(("stable", "stable", "canary"), 1):
        add_instance(server, number, tag)
    if shares:
        set_split(server, **shares)


def set_split(server, **shares):
    groups = [{"Tag": tag, "Weight": weight} for tag, weight in shares.items()]
    server.put(f"{PATH}?force", {"Splits": groups})


def stored(server):
    response = server.request("GET", PATH)
    if response.status == 404:
        return None
    return {group["Tag"]: group["Weight"] for group in json.loads(response.text)["Splits"]}


def open_shop(ui):
    """Open the dialog. Return False if there is no leader, and the button says so."""
    ui.load("#/service/Shop")
    if ui.refuses("Split traffic"):
        return False
    ui.open_dialog("Split traffic", "main")
    return True


@pytest.mark.parametrize("lookups", [True, False])
@pytest.mark.parametrize("action", ["Maintenance", "Deregister"])
def test_last_instance_with_a_share_needs_a_typed_confirmation(ui, browser, action, lookups):
    add_instance(ui.server, 1, "stable")
    add_instance(ui.server, 2, "canary")
    groups = [{"Tag": "stable", "Weight": 100}, {"Tag": "canary", "Weight": 0}]
    ui.server.put(PATH, {"Splits": groups, "Lookups": lookups})
    ui.load("#/service/Shop?i=host-1/Shop-1")
    if ui.refuses(action, ".detail"):
        return
    ui.open_dialog(action, ".detail")
    callers = "lookups and the route a" if lookups else "the route a"
    ui.wait_text(f"No healthy instance will remain for {callers} of Shop.", "dialog")
    ui.wait_text("0% of the traffic split (stable=100 canary=0)", "dialog")
    assert "will use the remaining" not in browser.run(f"{element('dialog')}.innerText")
    button = element("dialog button.main")
    assert browser.run(f"{button}.disabled")
    ui.fill("dialog input[spellcheck=false]", "Shop")
    browser.wait(f"!{button}.disabled")
    ui.assert_no_errors()


def test_first_split_has_no_undo_and_a_rollback_has_one(ui, browser):
    add_shop(ui.server)
    if not open_shop(ui):
        return
    suggested = "[...document.querySelectorAll('#split-tags option')].map((e) => e.value).sort()"
    browser.wait(f"{suggested}.join() === 'canary,stable'")
    for name, text in (("tag-0", "stable"), ("tag-1", "canary"), ("share-1", "5")):
        ui.fill(f"[name={name}]", text)
    ui.wait_text("Total: 105% (must be 100%)", "dialog")
    assert browser.run(f"{element('dialog footer .main')}.disabled")
    ui.fill("[name=share-0]", "95")
    ui.fill("[name=note]", "release 2 & 3")
    ui.click("Save", "dialog")
    ui.wait_notice("set to stable 95%, canary 5%")
    assert "Undo" not in browser.text(".notes")
    assert ui.server.get(f"/v1/x/kv-history/{KEY}")[0]["Note"] == "release 2 & 3"

    ui.wait_text("canary\t5%\t5%\t1", ".service-split")
    ui.open_dialog("Split traffic", "main")
    ui.click("Send all", "dialog")
    ui.click("Save", "dialog")
    ui.wait_notice("set to stable 100%, canary 0%")
    assert stored(ui.server) == {"stable": 100, "canary": 0}
    ui.click("Undo", ".notes")
    until("the undo", lambda: stored(ui.server) == {"stable": 95, "canary": 5})
    ui.assert_no_errors()


def test_conflict_keeps_the_input_and_an_undo_keeps_a_later_change(ui):
    add_shop(ui.server, stable=95, canary=5)
    if not open_shop(ui):
        return
    ui.click("Send all", "dialog")
    set_split(ui.server, stable=50, canary=50)
    ui.click("Save", "dialog")
    ui.wait_text("another client set the split to stable 50%, canary 50%", "dialog")
    assert stored(ui.server) == {"stable": 50, "canary": 50}
    ui.click("Save", "dialog")
    ui.wait_notice("set to stable 100%, canary 0%")
    set_split(ui.server, stable=99, canary=1)
    ui.click("Undo", ".notes")
    ui.wait_text("another client set the split to stable 99%, canary 1%", "dialog")
    assert stored(ui.server) == {"stable": 99, "canary": 1}


def test_undo_of_a_deletion_needs_force_for_a_tag_without_instances(ui, browser):
    add_shop(ui.server, stable=90, next=10)
    if not open_shop(ui):
        return
    ui.click("Delete…", "dialog")
    ui.wait_text("including those with 0%", "dialog")
    assert stored(ui.server)
    ui.click("Delete the split", "dialog")
    ui.click("Undo", ".notes")
    ui.wait_text("the 10% of the tag next", "dialog")
    assert stored(ui.server) is None

    ui.fill("[name=tag-1]", "later")
    browser.wait(f"!{element('dialog .banner')}")
    ui.click("Save", "dialog")
    ui.wait_text("the 10% of the tag later", "dialog")
    browser.run(Path(npm_tool("AXE")).read_text() + "; 0")
    assert not browser.run(AXE_VIOLATIONS)
    ui.click("Force the change", "dialog")
    ui.wait_text("No instance passes in later (10%)", ".service-split")
    assert stored(ui.server) == {"stable": 90, "later": 10}


def test_screens_show_the_effective_shares(ui, browser):
    add_shop(ui.server, stable=0, canary=100)
    ui.load("#/routes?url=/shop/1")
    ui.wait_text("(stable 0%, canary 100%), 1 instance receives requests", ".verdict")
    add_instance(ui.server, 3, "canary", "critical")
    ui.wait_text("No healthy instance has a share", ".verdict")
    ui.wait_text("canary 100% (effective: 0%)", ".split-list")
    ui.wait_text("leaves the service without a usable instance", ".split-list")
    ui.navigate("#/routes?url=/preview/1", "by the route /preview/*")
    assert "split" not in browser.text(".verdict")
    ui.navigate("#/explain/Shop?as=gateway&i=host-1/Shop-1", "the split gives the tag stable 0%")
    ui.navigate("#/service/db", "3 of 3 instances")
    assert "Traffic split" not in browser.text("main")
    ui.assert_no_errors()


def test_split_for_lookups_needs_no_route_and_keeps_its_option(ui, browser):
    for number, tag in enumerate(("stable", "canary"), 1):
        register(ui.server, f"host-{number}", "Shop", number, "passing", Tags=[tag])
    if not open_shop(ui):
        return
    for name, text in (("tag-0", "stable"), ("tag-1", "canary")):
        ui.fill(f"[name={name}]", text)
    ui.click("Save", "dialog")
    ui.wait_text("Applies to gateways, DNS and health queries", ".service-split")
    ui.wait_text("canary\t0%\t0%\t1", ".service-split")
    ui.wait_text("2 of 2 instances")
    assert "route" not in browser.text(".service-split")

    ui.open_dialog("Split traffic", "main")
    ui.click("Delete…", "dialog")
    ui.click("Delete the split", "dialog")
    ui.wait_notice("deleted")
    ui.click("Undo", ".notes")
    until("the undo", lambda: stored(ui.server))
    assert ui.server.get(PATH)["Lookups"]
    ui.navigate("#/explain/Shop?as=dns", "the split gives the tag canary 0%")
    ui.wait_text(ui.server.get("/v1/x/explain?service=Shop&as=dns")["Note"])
    ui.assert_no_errors()


def test_dialog_changes_the_option_only_on_request(ui, browser):
    add_shop(ui.server, stable=95, canary=5)
    if not open_shop(ui):
        return
    ui.server.put(PATH, {"Lookups": True})
    ui.click("Send all", "dialog")
    ui.click("Save", "dialog")
    ui.wait_text("another client", "dialog")
    ui.click("Save", "dialog")
    ui.wait_text("canary\t0%\t0%\t1", ".service-split")
    assert ui.server.get(PATH)["Lookups"]

    ui.load("#/service/Shop")
    ui.open_dialog("Split traffic", "main")
    browser.click(element("[name=lookups]"))
    ui.click("Save", "dialog")
    ui.wait_text("Applies to gateways only", ".service-split")
    ui.wait_notice("set to")
    ui.click("Undo", ".notes")
    until("the undo", lambda: ui.server.get(PATH)["Lookups"])
    ui.server.put(PATH, {"Lookups": False})
    ui.navigate("#/routes", "(gateways only)")
    ui.assert_no_errors()


@pytest.mark.parametrize(
    ("lookups", "text"),
    [(False, "This deletes a traffic split"), (True, "lookups would return instances with 0%")],
    ids=["gateways", "lookups"],
)
def test_revert_of_the_first_split_warns_or_skips_it(ui, lookups, text):
    add_shop(ui.server)
    ui.server.put(PATH, {"Splits": [{"Tag": "stable", "Weight": 100}], "Lookups": lookups})
    ui.load(f"#/history?object=key&name={KEY}")
    if ui.refuses("Revert"):
        return
    ui.open_dialog("Revert", "main")
    ui.wait_text(text, "dialog")


def test_button_names_the_missing_permission(acl_ui):
    ui = acl_ui
    add_shop(ui.server, stable=95, canary=5)
    rules = 'service_prefix "" { policy = "write" } node_prefix "" { policy = "read" }'
    ui.server.put("/v1/acl/policy", {"Name": "services", "Rules": rules})
    token = ui.server.put("/v1/acl/token", {"Policies": [{"Name": "services"}]})
    ui.log_in(token["SecretID"])
    ui.navigate("#/service/Shop", "canary\t5%\t5%\t1")
    if not ui.refuses("Split traffic"):
        ui.wait_button("Split traffic", "Requires key:write permission")
