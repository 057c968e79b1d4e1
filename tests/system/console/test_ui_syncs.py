"""The console warns about an outdated Kubernetes sync, and lists the problems of the cluster."""

import pytest

from tests.system.kubernetes.heartbeats import running_sync

pytestmark = [pytest.mark.release, pytest.mark.long]

WARNING = "The sync of Kubernetes cluster west is outdated"
REASON = "Cannot list <b>Pods</b>"


def test_warning_appears_and_disappears(open_console):
    ui = open_console()
    sync = running_sync(ui.server, "west", OutdatedSince="2027-01-01", OutdatedReason=REASON)
    for route in ("#/service/web", "#/explain/web"):
        ui.load(route)
        ui.wait_text(WARNING, ".outdated-syncs")
        ui.wait_text(f"its pods. {REASON}. Last heartbeat: ", ".outdated-syncs")
    if not ui.no_leader:
        sync.write_status()
        ui.browser.wait("!document.querySelector('.outdated-syncs')")
    ui.assert_no_errors()


def test_the_overview_lists_the_problems_of_the_cluster(open_console):
    ui = open_console()
    ui.load("#/")
    syncs = [
        running_sync(ui.server, f"east-{n}", OutdatedSince="2027-01-01", OutdatedReason=REASON)
        for n in range(5)
    ]
    ui.wait_text(f"cluster east-0 are out of date: {REASON}", ".problems")
    ui.wait_text("Show 2 more", ".problems")
    ui.wait_text("rollcall kubernetes sync", ".problems code")
    if not ui.no_leader:
        for sync in syncs:
            sync.write_status()
        ui.browser.wait("!document.body.innerText.includes('east-0 are out of date')")
    ui.assert_no_errors()
