"""The console's pages for services, instances, nodes and sessions."""

import json
import math
import time
from urllib.parse import quote

import pytest

from tests.support.browser import element
from tests.support.harness import until
from tests.system.console.helpers import timestamp
from tests.system.console.ui import register

pytestmark = [pytest.mark.release, pytest.mark.long]

HTML = "<img src=x>&amp;"


def wait_rows(ui, names):
    """Wait until the links in the first column start with these names."""
    cells = "[...document.querySelectorAll('tbody [data-row]')]"
    shown = f"{cells}.map((e) => e.innerText.trim().split('\\n')[0]).join()"
    ui.browser.wait(f"{shown} === {json.dumps(','.join(names))}")


def create_session(server, name, node, **fields):
    body = {"Name": name, "Node": node, "NodeChecks": [], **fields}
    return server.put("/v1/session/create", body)["ID"]


def assert_text_only(ui):
    assert not ui.browser.run(f"!!{element('main img')}")
    ui.assert_no_errors()


def test_node_page_shows_checks_metadata_sessions_and_instances(ui, browser):
    node = {
        "Node": f"switch {HTML}",
        "Address": "10.0.0.7",
        "TaggedAddresses": {"wan": "192.0.2.7"},
        "NodeMeta": {"rack": HTML},
        "Check": {"Name": "ping", "Status": "critical", "Output": f"100% packet loss {HTML}"},
    }
    ui.server.put("/v1/catalog/register", node)
    create_session(ui.server, f"backup {HTML}", node["Node"])
    create_session(ui.server, "elsewhere", "host-2")

    ui.load("#/node/" + quote(node["Node"]))
    ui.wait_text(f"100% packet loss {HTML}", ".node-checks")
    ui.wait_text(f"rack\n{HTML}", ".node-metadata")
    ui.wait_text("192.0.2.7", ".node-metadata")
    ui.wait_text(f"backup {HTML}", ".node-sessions")
    ui.wait_text("No instances.")
    assert "elsewhere" not in browser.text("main")
    assert_text_only(ui)

    ui.navigate("#/dc1/nodes/host-1/health-checks", "No sessions.")
    ui.wait_text("the queue is full", ".node-checks")
    wait_rows(ui, ["mail-1", "web-1", "db-1"])


def test_instance_shows_all_tags_and_metadata(ui):
    fields = {
        "Tags": ["canary", HTML],
        "Meta": {"commit": "abc123def", "version": HTML},
        "TaggedAddresses": {"lan_ipv6": {"Address": "fd00::1", "Port": 81}},
    }
    register(ui.server, "host-3", "web", 4, "passing", **fields)
    ui.load("#/dc1/services/web/instances/host-3/web-4/metadata")
    for text in (f"canary\n{HTML}", "commit\nabc123def", f"version\n{HTML}", "[fd00::1]:81"):
        ui.wait_text(text, ".detail")
    assert_text_only(ui)
    ui.navigate("#/service/web?q=abc123def")
    wait_rows(ui, ["web-4"])


def test_status_changes_start_at_the_registration(ui, browser):
    check = {"CheckID": "disk", "Status": "passing", "Output": "the node's disk is healthy"}
    node = {"Node": "host-1", "Address": "10.0.0.1", "Check": check}
    ui.server.put("/v1/catalog/register", node)
    register(ui.server, "host-1", "late", 1, "passing")
    ui.load("#/service/late")
    ui.wait_text("registered", ".changes")
    assert browser.run("document.querySelectorAll('.changes li').length") == 1


def test_services_are_found_by_tag(ui, browser):
    register(ui.server, "host-2", "db", 2, "passing", Tags=[f"primary{HTML}"])
    ui.load("#/services")
    ui.fill("[data-filter]", "primary")
    wait_rows(ui, ["db"])
    ui.wait_text(f"primary{HTML}", ".tags")
    assert_text_only(ui)
    browser.key("Escape")
    browser.key("/")
    browser.type("primary")
    ui.wait_text("db", "#hits")


def test_all_sessions_are_listed_and_one_is_invalidated(ui, browser):
    holder = create_session(ui.server, "holder", "host-1", Behavior="delete", LockDelay="7s")
    create_session(ui.server, HTML, "host-2", TTL="1h")
    ui.server.put(f"/v1/kv/app/leader?acquire={holder}", "1")

    ui.load("#/keys/app/leader")
    ui.wait_text("holder", ".lock-holder")
    ui.navigate("#/keys")
    for text in ("2 rows", HTML, "host-2", "app/leader", "delete", "7s", "1h"):
        ui.wait_text(text, ".pane")
    assert_text_only(ui)
    ui.fill(".pane [data-filter]", "host-2")
    ui.wait_text("1 match", ".pane")
    if ui.refuses("Invalidate"):
        return
    ui.open_dialog("Invalidate", ".pane")
    browser.type(HTML)
    ui.click("Invalidate", "dialog footer")
    ui.wait_notice("Session invalidated.")
    assert [session["ID"] for session in ui.server.get("/v1/session/list")] == [holder]


def test_empty_consumer_list_states_its_scope(shared_ui):
    shared_ui.load("#/service/mail")
    if shared_ui.mode == "healthy":
        shared_ui.wait_text("No lookups seen on any server", ".related")
    else:
        shared_ui.wait_text("(no data from ", ".related")
        shared_ui.navigate("#/services", "Consumers may be missing")
    moment = math.ceil(time.time())  # the console rounds down, possibly to before the registration
    until("the next second", lambda: time.time() > moment)
    shared_ui.navigate(f"#/service/mail?at={quote(timestamp(moment))}")
    shared_ui.wait_text("Lookup data is not available for past times", ".related")


@pytest.mark.parametrize(
    ("path", "text"),
    [
        ("kv/app", "2 keys"),
        ("kv/app/create", "New key in app/"),
        ("kv/create", "New key"),
        ("services?filter=mail&sort=Name:asc", "1 match"),
    ],
)
def test_consul_url_keeps_its_folder_and_filter(shared_ui, path, text):
    shared_ui.load(f"#/dc1/{path}")
    shared_ui.wait_text(text)
