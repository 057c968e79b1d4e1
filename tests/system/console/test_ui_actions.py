"""Keyboard navigation, maintenance and deregistration in the console."""

import json

import pytest

from tests.support.browser import TIMEOUT_S, element
from tests.support.harness import until

pytestmark = [pytest.mark.release, pytest.mark.long]


def unhealthy_nodes(server, service):
    entries = server.get(f"/v1/health/service/{service}")
    return [
        e["Node"]["Node"] for e in entries if any(c["Status"] != "passing" for c in e["Checks"])
    ]


def test_keyboard_navigation(shared_ui, browser):
    ui = shared_ui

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
    if ui.refuses("Maintenance"):
        return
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


def test_maintenance_sends_a_duration(ui, browser):
    ui.load("#/service/db?i=host-2/db-2")
    if ui.refuses("Maintenance", ".detail"):
        return
    browser.run("""{
        const send = window.fetch;
        window.fetch = (url, options) => {
            if (url.endsWith('/x/maintenance')) window.sent = JSON.parse(options.body);
            return send(url, options);
        };
    }""")
    ui.open_dialog("Maintenance", ".detail")
    ui.wait_text("3 → 2", "dialog")
    browser.type("new disk")
    ui.click("Start maintenance", "dialog")
    ui.wait_notice("Maintenance started for db-2")
    assert set(browser.run("Object.keys(window.sent)")) & {"Duration", "Until"} == {"Duration"}
    ui.server.put("/v1/x/maintenance", {"Service": "db"})


def test_one_of_several_maintenance_periods_is_ended(ui, browser):
    ui.load("#/service/db")
    if ui.refuses("Maintenance"):
        return
    start = {"Service": "db", "Enable": True}
    ui.server.put("/v1/x/maintenance", {**start, "IDs": ["db-2"], "Reason": "bad disk"})
    ui.wait_element("[data-maintenance]")
    browser.key("m")
    ui.wait_text("Existing maintenance continues: bad disk (1 instance", "dialog")
    browser.key("Escape")
    period = ui.server.put("/v1/x/maintenance", {**start, "Reason": "move"})["Period"]
    ui.wait_text("End maintenance", "[data-maintenance]")
    browser.key("m")
    ui.wait_text("Continues: bad disk", "dialog")
    for value, text in (("all", "Ends: bad disk"), (period, "0 → 2")):
        browser.run(element(f'dialog [value="{value}"]') + ".click()")
        ui.wait_text(text, "dialog")
    ui.click("End maintenance", "dialog footer")
    ui.wait_notice("Maintenance period ended")
    assert len(unhealthy_nodes(ui.server, "db")) == 1
    ui.assert_no_errors()


def test_deregistration_is_undone(ui):
    def instances():
        entries = ui.server.get("/v1/catalog/service/db")
        return sorted(
            (e["ServiceID"], e["Node"], e["ServicePort"], e["ServiceTags"]) for e in entries
        )

    before = instances()
    ui.load("#/service/db?i=db-2")
    if ui.refuses("Deregister", ".detail"):
        return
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
    if ui.refuses("Maintenance", ".detail"):
        return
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
