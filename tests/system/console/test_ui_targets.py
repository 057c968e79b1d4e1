"""An action of the console applies to the chosen instance, node or host, and reports the truth."""

import json
import re
import time
from datetime import datetime

import pytest

from tests.support.browser import element
from tests.support.harness import until
from tests.system.console.helpers import REGISTER
from tests.system.console.ui import register

pytestmark = [pytest.mark.release, pytest.mark.long]

HOST = "10.0.1.17"


@pytest.fixture(scope="module")
def mode():
    return "healthy"


def passing(server, service):
    return sorted(e["Service"]["ID"] for e in server.get(f"/v1/health/service/{service}?passing"))


def search(ui, text):
    """Search, and return the kind, the name and the detail of each hit."""
    ui.open_dialog("Search")
    ui.browser.type(text)
    ui.browser.wait_idle()
    return ui.browser.run("""[...document.querySelectorAll('#hits li')]
        .map((hit) => ['.kind', '.name', '.about'].map((s) => hit.querySelector(s).innerText))""")


def add_shared(server):
    """Register an instance with the same ID on three nodes."""
    for number in (1, 2, 3):
        service = {"Service": "shared", "Address": f"10.35.0.{number}", "Port": 80}
        body = {"Node": f"host-{number}", "Address": f"10.0.0.{number}", "Service": service}
        server.put("/v1/catalog/register", body)


def add_cluster_owned(server, name, service_id, address, port=80):
    server.put(REGISTER, {"Name": name, "ID": service_id, "Address": address, "Port": port})


def test_search_hit_opens_the_instance_of_its_node(ui, browser):
    add_shared(ui.server)
    ui.load()
    assert search(ui, "10.35.0.3:80") == [["instance", "shared", "10.35.0.3:80"]]
    browser.key("Enter")
    ui.open_dialog("Deregister", ".detail")
    ui.wait_text("Node: host-3, address: 10.35.0.3:80", "dialog")
    ui.click("Deregister", "dialog footer")
    ui.wait_notice("Deregistered shared.")
    assert [e["Node"] for e in ui.server.get("/v1/catalog/service/shared")] == ["host-1", "host-2"]


def test_exact_address_ranks_first_and_is_readable_on_a_phone(ui, browser):
    long_id = "api-with-a-long-identifier-that-fills-the-line-0123456789"
    for number in range(10):
        add_cluster_owned(ui.server, "near", f"n{number}", f"{HOST}{number}")
    add_cluster_owned(ui.server, "api", long_id, HOST, 31080)
    browser.resize(390)
    ui.load()
    hits = search(ui, HOST)
    assert (hits[0][:2], hits[1]) == (["host", HOST], ["instance", long_id, f"{HOST}:31080"])
    assert browser.run(
        f"((e) => e.clientWidth > 0 && e.scrollWidth <= e.clientWidth)({element('#hit1 .about')})"
    )
    browser.key("Enter")
    ui.wait_text(f"Host {HOST}", "h1")
    ui.navigate(f"#/nodes?tab=hosts&h.q={HOST}:31080", HOST)
    ui.navigate(f"#/services?q={HOST}:31080", "1 match")
    ui.wait_text("api", "tbody")


def test_selection_stays_when_rows_are_reordered(ui, browser):
    ui.load("#/service/db")
    ui.wait_text("db-1", ".detail h2")
    register(ui.server, "host-3", "db", 3, "critical")
    ui.wait_text("db-3", "tbody tr[aria-rowindex]")
    browser.wait_idle()
    assert browser.text(".detail h2") == "db-1"


def test_default_selection_follows_the_filter_and_a_deregistration(ui):
    ui.load("#/service/db")
    ui.wait_text("db-1", ".detail h2")
    ui.fill("[data-filter]", "db-3")
    ui.wait_text("db-3", ".detail h2")
    ui.navigate("#/service/db")
    ui.wait_text("db-1", ".detail h2")
    ui.server.put("/v1/catalog/deregister", {"Node": "host-1", "ServiceID": "db-1"})
    ui.wait_text("db-2", ".detail h2")


def test_host_with_a_dns_name_cannot_be_drained(ui):
    add_cluster_owned(ui.server, "api", "api-1", "api.example")
    ui.load("#/host/api.example")
    reason = "Only a host with an IP address can be put into maintenance."
    ui.wait_button("Maintenance", f"{reason} Select its instances instead.", ".head")


def test_page_does_not_start_with_the_state_of_an_earlier_visit(ui, browser):
    ui.load("#/service/mail")
    ui.wait_text("the queue is full")
    ui.navigate("#/nodes")
    register(ui.server, "host-1", "mail", 1, "passing")
    time.sleep(3.5)  # OUTDATED_MS in server.js
    browser.run("window.fetch = () => new Promise(() => {}); location.hash = '#/service/mail'")
    ui.wait_text("mail", "h1")
    assert "the queue is full" not in browser.text("main")


@pytest.mark.parametrize("kind", ["host", "node"])
def test_whole_host_is_drained_for_any_duration(ui, browser, kind):
    name, service, spared = (HOST, "api", ["api-2"]) if kind == "host" else ("host-1", "db", None)
    for args in (("api", "api-1", HOST), ("api", "api-2", "10.0.1.9"), ("mail2", "m", HOST, 25)):
        add_cluster_owned(ui.server, *args)
    register(ui.server, "host-1", "mail", 1, "passing")
    before = passing(ui.server, service)
    ui.load(f"#/{kind}/{name}")
    ui.open_dialog("Maintenance", ".head")
    ui.wait_text("No healthy instance will remain", "dialog")
    ui.fill("[name=reason]", "  ")
    assert not browser.run(f"{element('dialog form')}.checkValidity()")
    ui.fill("[name=reason]", "kernel upgrade")
    ui.fill("[name=duration]", "soon")
    ui.wait_text("Enter a number with the unit", "dialog")
    ui.fill("[name=duration]", "30m")
    ui.fill("dialog .preview + .field input", name)
    earliest = time.time() + 1800
    ui.click("Start maintenance", "dialog footer")
    ui.wait_notice(f"Maintenance started for {kind} {name}, until")
    assert passing(ui.server, service) == (spared or ["db-2", "db-3"])
    periods = ui.server.get(f"/v1/x/maintenance?{kind}={name}")["Periods"]
    [end] = [datetime.fromisoformat(p["Until"]) for p in periods if not p["ID"]]
    assert earliest - 1 <= end.timestamp() <= time.time() + 1800
    shown = f"until {end.astimezone():%H:%M}"
    ui.wait_text(shown, ".head")
    ui.wait_text(f"kernel upgrade ({shown})", ".detail")
    ui.navigate(f"#/history?name={service}", f"put into maintenance {shown}")

    ui.navigate(f"#/{kind}/{name}")
    ui.open_dialog("End maintenance", ".head")
    ui.click("End maintenance", "dialog footer")
    ui.wait_notice(f"Maintenance ended for {kind} {name}.")
    assert passing(ui.server, service) == before
    ui.assert_no_errors()


def test_end_is_disabled_if_it_would_end_nothing(ui, browser):
    drain = {"Service": "db", "IDs": ["db-2"]}
    ui.server.put("/v1/x/maintenance", {**drain, "Enable": True})
    ui.server.put("/v1/x/maintenance", drain)
    ui.load("#/history?name=db")
    ui.open_dialog("End", ".history-events")
    ui.wait_text("the maintenance is already over", "dialog")
    assert browser.run(f"{element('dialog .main')}.disabled")

    ui.server.put("/v1/x/maintenance", {"Node": "host-1", "Period": "node", "Enable": True})
    ui.load("#/service/db?i=host-1/db-1")
    ui.open_dialog("End maintenance", ".detail")
    ui.wait_text("This maintenance belongs to the node.", "dialog")
    assert browser.run(f"{element('dialog .main')}.disabled")
    ui.click("Open host-1", "dialog")
    ui.wait_button("End maintenance", "enabled", ".head")


def test_first_result_of_a_check_is_no_incident(ui):
    for service in ("web", "mail"):
        register(ui.server, "host-1", service, 1, "passing")
    for name in ("newsvc", "mail"):
        ui.server.put(REGISTER, {"Name": name, "Check": {"CheckID": name, "TTL": "1h"}})
    for name in ("mail", "newsvc"):
        ui.server.put(f"/v1/agent/check/pass/{name}")
    until("the results", lambda: not ui.server.get("/v1/health/state/critical"))
    ui.load()
    ui.wait_text("The most recent incident affected mail")


def test_one_instance_of_a_merged_event_is_restored(ui, browser):
    add_shared(ui.server)
    for node in ("host-1", "host-2"):
        ui.server.put("/v1/catalog/deregister", {"Node": node, "ServiceID": "shared"})
    for number in (1, 2):
        body = {"Node": f"host-{number}", "ServiceID": f"db-{number}"}
        ui.server.put("/v1/catalog/deregister", body)
    ui.load("#/history?object=instance&name=db-2&kind=deregistered")
    ui.wait_text("Instance db-2 of db deregistered")
    for service, members, label in (
        ("db", "db-2, db-1", "db-2 on host-2"),
        ("shared", "node host-2, node host-1", "shared on host-2"),
    ):
        ui.navigate(f"#/history?name={service}&kind=deregistered", members)
        ui.open_dialog("Restore", ".history-events")
        ui.wait_text("Select the instances", "dialog")
        assert browser.run(f"{element('dialog .main')}.disabled")
        ui.click(label, "dialog")
        ui.click("Restore", "dialog footer")
        ui.wait_notice(f"Restored {label.split()[0]}.")
        nodes = [e["Node"] for e in ui.server.get(f"/v1/catalog/service/{service}")]
        assert nodes == ["host-2", "host-3"]
    ui.assert_no_errors()


def open_merged_restore(ui):
    """Open Restore for the deregistration of db-1 and db-2, of which db-2 has returned."""
    for number in (1, 2):
        body = {"Node": f"host-{number}", "ServiceID": f"db-{number}"}
        ui.server.put("/v1/catalog/deregister", body)
    register(ui.server, "host-2", "db", 2, "passing")
    ui.load("#/history?name=db&kind=deregistered")
    ui.open_dialog("Restore", ".history-events")
    ui.wait_text("db-1 on host-1", "dialog")


def test_restore_selects_nothing_and_notices_another_instance(ui, browser):
    open_merged_restore(ui)
    assert browser.run(f"{element('dialog .main')}.disabled")
    ui.click("db-1 on host-1", "dialog")
    register(ui.server, "host-1", "db", 1, "passing")
    register(ui.server, "host-3", "db", 1, "passing")
    ui.server.put("/v1/catalog/deregister", {"Node": "host-3", "ServiceID": "db-1"})
    ui.click("Restore", "dialog footer")
    ui.wait_text("Nothing was changed", "dialog")
    ui.wait_text("db-1 on host-3", "dialog")
    assert browser.run(f"{element('dialog .main')}.disabled")
    assert len(ui.server.get("/v1/catalog/service/db")) == 3


def test_restore_with_an_unknown_result_does_not_deny_it(ui, browser):
    open_merged_restore(ui)
    ui.click("db-1 on host-1", "dialog")
    ui.hold_response("x/deregister?dry-run")
    ui.click("Restore", "dialog footer")
    ui.wait_held()
    browser.run("window.releasePreview = release")
    ui.hold_response("x/deregister")
    browser.run("releasePreview()")
    ui.release_response(504)
    ui.wait_notice("may or may not have been applied")
    assert "No instance was restored" not in browser.text(".notes")
    assert len(ui.server.get("/v1/catalog/service/db")) == 3


def test_history_of_a_service_has_its_splits(ui, browser):
    split = {"Splits": [{"Tag": "v1", "Weight": 100}]}
    ui.server.put("/v1/routes/split/web?note=rollback", json.dumps(split))
    ui.load("#/history?name=web")
    ui.wait_text("routes/web/_split", ".history-events")
    assert re.search(r"rollback.*of web registered", browser.text(".history-events"), re.S)


def test_split_for_gateways_says_that_lookups_ignore_it(ui):
    split = {"Splits": [{"Tag": "v1", "Weight": 100}], "Lookups": False}
    ui.server.put("/v1/routes/split/web", split)
    ui.load("#/service/web")
    ui.wait_text("Consumers that use DNS, health queries or xDS ignore it", ".service-split")
