"""The console's History screen."""

import base64
import time

import pytest

from tests.support.browser import TIMEOUT_S, element
from tests.support.harness import until
from tests.system.console.helpers import NO_HISTORY, create_policy, create_token
from tests.system.console.ui import MARKUP, register

pytestmark = [pytest.mark.release, pytest.mark.long]

EVENTS = "[...document.querySelectorAll('.history-events .who')].map((e) => e.innerText.trim())"


def events(ui):
    ui.browser.wait_idle()
    return ui.browser.run(EVENTS)


def choose(ui, label, value):
    ui.browser.run(f"""((menu) => {{
        menu.value = '{value}';
        menu.dispatchEvent(new Event('change'));
    }})({element(f'select[aria-label="{label}"]')})""")


def test_events_are_filtered_and_linked(acl_ui, browser):
    ui = acl_ui
    alice = create_token(ui.server, "global-management", description="alice")["SecretID"]
    register(ui.server, "host-1", "web", 1, "passing")
    register(ui.server, "host-1", "web", 1, "critical", MARKUP)
    create_policy(ui.server, "readers", "")
    ui.server.put("/v1/kv/app/limit?note=more+traffic", "5", token=alice)
    ui.log_in()
    browser.key("g")
    browser.key("h")
    for text in ("more traffic", "alice"):
        ui.wait_text(text, ".history-events")
    ui.wait_text("<img src=x", ".history-events")
    assert not browser.run(f"!!{element('main img')}")

    choose(ui, "Kind", "health,flapping")
    assert [text for text in events(ui) if "web" in text] == ["Instance web-1 of web failed"]
    ui.click("Clear")
    ui.fill("[name=name]", "web")
    browser.key("Enter")
    assert events(ui) == ["Instance web-1 of web failed", "Instance web-1 of web registered"]
    ui.click("web-1", ".history-events")
    ui.wait_text("web-1", ".detail h2")

    ui.navigate("#/history")
    browser.click(element('.history-events td:nth-child(4) a[href$="by=alice"]'))
    assert events(ui) == ["Created app/limit"]
    for field, expected in (("from", ["Created app/limit"]), ("to", [])):
        browser.run(f"""((input) => {{
            input.value = '2020-01-01T10:00';
            input.dispatchEvent(new Event('input'));
        }})({element(f"[name={field}]")})""")
        ui.click("Apply")
        assert events(ui) == expected
    ui.navigate("#/history?kind=acl")
    ui.click("Created policy readers")
    ui.wait_text("readers", ".detail h2")
    ui.assert_no_errors()


def test_pages_list_each_event_once(ui):
    # The keys of a transaction have the same time, and the second one crosses the end of a page.
    keys = [f"paged/{number:03}" for number in range(180)]
    value = base64.b64encode(b"1").decode()
    for start in range(0, len(keys), 60):
        writes = [{"KV": {"Verb": "set", "Key": k, "Value": value}} for k in keys[start:][:60]]
        ui.server.put("/v1/txn", writes)
        time.sleep(0.01)  # each transaction needs its own millisecond
    ui.load("#/history?object=key&name=paged/")
    listed = events(ui)
    for _ in range(2):
        ui.click("Older events")
        listed += events(ui)
    assert "Older events" not in ui.browser.text("main")
    assert sorted(listed) == [f"Created {key}" for key in keys]


def test_changes_are_undone(ui):
    def undo(route, label, preview, verb):
        ui.navigate(f"#/history?{route}")
        ui.open_dialog(label, ".history-events")
        ui.wait_text(preview, "dialog")
        ui.wait_text("Datacenter: dc1", "dialog")
        ui.click(verb, "dialog footer")

    def wait_healthy(number):
        path = "/v1/health/service/db?passing"
        until("the change of db", lambda: len(ui.server.get(path)) == number, TIMEOUT_S)

    ui.server.delete("/v1/kv/app/?recurse")
    ui.server.put("/v1/x/deregister", {"Service": "web", "IDs": ["web-2"]})
    drain = {"Service": "db", "IDs": ["db-1"], "Enable": True, "Reason": "bad disk"}
    ui.server.put("/v1/x/maintenance", drain)
    ui.load("#/history")
    if ui.refuses("Revert"):
        return
    undo("kind=key", "Revert", "Changes to 2 keys", "Revert")
    ui.wait_notice("Restored 2 keys.")
    undo("kind=deregistered", "Restore", "web-2 on host-2", "Restore")
    ui.wait_notice("Restored web-2.")
    assert len(ui.server.get("/v1/catalog/service/web")) == 3
    undo("name=db", "End", "Ends: bad disk", "End maintenance")
    wait_healthy(3)
    undo("name=db", "Resume", "3 → 2", "Resume maintenance")
    wait_healthy(2)
    ui.assert_no_errors()


def test_disabled_history_is_reported(open_console):
    ui = open_console(config=NO_HISTORY)
    ui.load("#/history")
    ui.wait_text("History is disabled on this server")


def test_retention_and_a_cut_search_are_reported(shared_ui, browser):
    # A server needs 50,000 changes to cut a search, so the test supplies the headers.
    shared_ui.load()
    browser.run("""((real) => {
        window.fetch = async (url, options) => {
            if (!url.includes('x/events?by=')) return real(url, options);
            const name = url.includes('to=') ? 'X-Rollcall-Since' : 'X-Rollcall-Cut';
            return Response.json([], { headers: { [name]: '2020-03-15T12:00:00.5Z' } });
        };
    })(fetch)""")
    shared_ui.navigate("#/history?by=alice", "The search stopped at")
    assert "No events" not in browser.text("main")
    assert "History is disabled" not in browser.text("main")
    shared_ui.click("Older events")
    shared_ui.wait_text("Earlier changes are not retained.")
    assert "before=2020-03-15T12:00:00.500Z" in browser.run("location.hash")
