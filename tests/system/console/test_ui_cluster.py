"""The cluster's state in the console: the banner, the Servers screen and the login."""

import json
import signal
from datetime import datetime
from urllib.parse import quote

import pytest

from tests.support.browser import TIMEOUT_S, element
from tests.support.harness import MANAGEMENT_TOKEN, until
from tests.support.releases import switch
from tests.system.console.helpers import timestamp
from tests.system.console.ui import NO_LEADER, UI_ENABLED, Console, register
from tests.system.migration.consul_stand_in import ConsulStandIn
from tests.system.migration.following import follow, take_over

pytestmark = [pytest.mark.release, pytest.mark.long]

STATUSES = {
    "healthy": ["Healthy"],
    "one_down": ["Healthy", "Healthy", "Unreachable"],
    "no_leader": ["No leader", "Unreachable", "Unreachable"],
}
# For each screen, a text that only its data contains.
SCREEN_DATA = {
    "#/": "the queue is full",
    "#/services": "mail",
    "#/service/web": "the disk is full",
    "#/explain/web": "2 of 3 instances",
    "#/nodes": "host-3",
    "#/node/host-1": "mail-1",
    "#/routes": "/web/{id}",
    "#/keys/app/": "web.json",
    "#/keys/app/binary": "256 bytes",
    "#/servers": "Last log index",
}


def wait_statuses(ui, statuses):
    """Wait until the table of servers has these statuses, in any order."""
    ui.browser.wait(f"""[...document.querySelectorAll('table[aria-label=Servers] tbody tr')]
        .map((row) => row.cells[1].innerText).sort().join() === {json.dumps(",".join(statuses))}""")


def unreachable(server):
    return [s for s in server.get("/v1/status/cluster")["Servers"] if not s["Reachable"]]


def row_button(name, label):
    """Return the expression for an enabled button in the row of a server."""
    return f"""[...document.querySelectorAll('.servers tbody tr')]
        .filter((row) => row.querySelector('b').innerText === {json.dumps(name)})
        .flatMap((row) => [...row.querySelectorAll('button:enabled')])
        .find((button) => button.innerText.startsWith({json.dumps(label)}))"""


def confirm(ui, name, label):
    ui.fill("dialog input", name)
    ui.click(label, "dialog footer")


def test_every_screen_shows_data_and_its_age(shared_ui, browser):
    ui = shared_ui
    missing = [server["Name"] for server in unreachable(ui.server)]
    assert all(missing) and len(missing) == STATUSES[ui.mode].count("Unreachable")
    ui.load()
    for screen, text in SCREEN_DATA.items():
        ui.navigate(screen, text)
        browser.wait_idle()
        if ui.no_leader:
            for part in ("No cluster leader.", *missing, "The data is from", " ago."):
                ui.wait_text(part, ".outage")
            assert browser.text(".live").endswith(" old"), screen
        else:
            ui.wait_live()
        assert not browser.run(f"!!{element('main .trouble')}"), screen
        ui.assert_no_errors()


def test_servers_are_listed_with_their_status(shared_ui, browser):
    ui = shared_ui
    ui.load()
    wait_statuses(ui, STATUSES[ui.mode])
    marked = browser.run(f"!!{element('.top nav .sign.critical')}")
    assert marked == (ui.mode != "healthy")
    browser.click(element('.top nav a[href="#/servers"]'))
    summaries = {
        "healthy": "The cluster has a single server",
        "one_down": "The cluster loses quorum if another server fails.",
        "no_leader": "This server reaches 1 of 3 voters, and a quorum requires 2.",
    }
    ui.wait_text(summaries[ui.mode])
    wait_statuses(ui, STATUSES[ui.mode])
    assert "{" not in browser.text("main")
    ui.wait_button("Join", "enabled")
    ui.assert_no_errors()


@pytest.fixture
def cluster_ui(open_console, cluster, browser, mode):
    """The Console of a follower, or of the only running server, in a cluster of three."""
    if mode != "healthy":
        return open_console()
    servers = cluster(config=UI_ENABLED)
    return Console(browser, servers.followers()[0], servers=servers)


def test_leadership_is_transferred(cluster_ui, browser):
    ui, name = cluster_ui, cluster_ui.server.name
    ui.load("#/servers")
    if ui.refuses("Make leader"):
        return
    browser.wait_idle()
    browser.click(row_button(name, "Make leader"))
    confirm(ui, name, "Transfer leadership")
    ui.wait_notice(f"Transferred leadership to {name}.")
    ui.wait_text(f"{name} leader, this server")


def test_removal_that_would_end_the_quorum_is_refused(cluster_ui, browser):
    ui = cluster_ui
    ui.load("#/servers")
    if ui.refuses("Remove"):
        return
    if ui.mode == "healthy":
        [other] = (server for server in ui.servers.followers() if server is not ui.server)
        other.kill()
    wait_statuses(ui, STATUSES["one_down"])
    leader = ui.server.get("/v1/status/leader")
    servers = ui.server.get("/v1/status/cluster")["Servers"]
    [name] = (s["Name"] for s in servers if s["Reachable"] and s["Address"] != leader)
    browser.wait_idle()
    browser.click(row_button(name, "Remove"))
    ui.wait_text(f"Removing {name} would end the quorum", "dialog")
    assert not browser.run(f"!!{element('dialog button.main')}")
    ui.assert_no_errors()


def test_server_is_removed(cluster_ui, browser):
    ui = cluster_ui
    ui.load("#/servers")
    if ui.refuses("Remove"):
        return
    leader = ui.server.get("/v1/status/leader")
    servers = ui.server.get("/v1/status/cluster")["Servers"]
    [target] = (s for s in servers if not s["Self"] and s["Address"] != leader)
    assert target["Reachable"] == (ui.mode == "healthy")
    browser.wait_idle()
    browser.click(row_button(target["Name"], "Remove"))
    ui.wait_text("The remaining servers keep quorum.", "dialog")
    confirm(ui, target["Name"], "Remove")
    ui.wait_notice(f"Removed {target['Name']} from the cluster.")
    if ui.mode == "one_down":  # a running server joins again
        wait_statuses(ui, ["Healthy", "Healthy"])
        ui.wait_text("1 missing voter", "header")
        ui.navigate("#/datacenters", "2 of 3")
        ui.wait_text("Needs attention")


def test_snapshot_is_saved_and_restored(ui, browser, tmp_path):
    downloads = tmp_path / "downloads"
    downloads.mkdir()
    browser.send("Browser.setDownloadBehavior", behavior="allow", downloadPath=str(downloads))
    ui.load("#/servers")
    ui.click("Save snapshot")
    [archive] = until("the download", lambda: list(downloads.glob("*.tgz")), TIMEOUT_S)
    if ui.no_leader:
        ui.wait_notice("It may lack the latest changes.")
        ui.server.output("snapshot", "inspect", archive)
        assert browser.run(f"{element('label.button.off')}.dataset.tip") == NO_LEADER
        return
    ui.server.put("/v1/kv/later", "x")
    browser.send("DOM.enable")
    root = browser.send("DOM.getDocument")["root"]["nodeId"]
    field = browser.send("DOM.querySelector", nodeId=root, selector="input[type=file]")["nodeId"]
    browser.send("DOM.setFileInputFiles", files=[str(archive)], nodeId=field)
    confirm(ui, "restore", "Restore")
    ui.wait_notice("Snapshot restored.")
    assert "later" not in ui.server.get("/v1/kv/?keys")
    ui.assert_no_errors()


def test_page_keeps_its_data_while_its_server_restarts(ui, browser):
    editor = element("textarea")
    ui.load("#/keys/app/web.json")
    ui.wait_element("textarea")
    ui.server.kill()
    ui.wait_text("The server is not responding.", ".outage")
    assert browser.run(f"{editor}.value").startswith('{"workers"')
    ui.server.start(wait=not ui.no_leader)
    browser.wait('!document.body.innerText.includes("is not responding")')
    if ui.no_leader:
        ui.wait_text("The data is from before the server was last started", ".outage")
    assert browser.run(f"{editor}.value").startswith('{"workers"')
    ui.server.put("/v1/kv/app/web.json", b'{"workers": 9}\r\n')
    browser.wait(f'{editor}.value.includes("9")')
    assert [e for e in browser.errors() if "Error" in e and "ERR_CONNECTION" not in e] == []


def test_frozen_server_is_reported(shared_ui):
    ui = shared_ui
    ui.load("#/service/web")
    ui.wait_text("the disk is full")
    ui.server.signal(signal.SIGSTOP)
    try:
        ui.wait_text("The server is not responding.", ".outage")
        ui.wait_button("Deregister", "The server is not responding")
        ui.wait_text("the disk is full")
    finally:
        ui.server.signal(signal.SIGCONT)
    if not ui.refuses("Deregister"):
        ui.wait_live()


def test_data_from_a_server_without_a_leader_is_not_called_live(shared_ui, browser):
    # Behind a load balancer, the cluster status and the data can come from different servers.
    shared_ui.load()
    browser.run("""((real) => {
        window.fetch = async (url, options) => {
            const response = await real(url, options);
            if (!url.includes('x/list/nodes')) return response;
            const headers = new Headers(response.headers);
            headers.set('X-Consul-Lastcontact', '600000');
            return new Response(await response.text(), { headers });
        };
    })(fetch)""")
    shared_ui.navigate("#/nodes", "host-3")
    cause = "No cluster leader." if shared_ui.no_leader else "a server without a leader"
    shared_ui.wait_text(cause, ".outage")
    assert browser.text(".live").endswith(" old")


def test_replacement_server_is_not_counted_twice(shared_ui, browser):
    shared_ui.load()
    browser.run("""((real) => {
        const Servers = [true, true, false].map((Voter) => ({ Voter, Reachable: true }));
        window.fetch = async (url, options) => url.includes('status/cluster?dc')
            ? Response.json({ Contact: 'ok', MissingVoters: 1, Servers }) : real(url, options);
    })(fetch)""")
    shared_ui.navigate("#/datacenters", "Needs attention")
    assert "of 4" not in browser.text("table")


def test_overview_shows_the_events_of_the_cluster(cluster_ui):
    ui = cluster_ui
    register(ui.server, "host-1", "web", 1, "passing")
    ui.server.put("/v1/snapshot", ui.server.request("GET", "/v1/snapshot").body)
    ui.server.call("POST", "/v1/operator/raft/transfer-leader")
    until(
        "the election in history",
        lambda: any(event["Type"] == "leader" for event in ui.server.get("/v1/x/events")),
    )
    ui.load()
    ui.wait_text("Snapshot restored", ".events")
    ui.wait_text("elected leader", ".events")
    if ui.mode != "healthy":
        [dead] = (s["Node"] for s in ui.server.get("/v1/health/state/critical"))
        ui.wait_text(f"Node {dead} is unreachable", ".events")


def test_consumers_of_other_servers_are_shown_or_reported_as_missing(cluster_ui, browser):
    ui = cluster_ui
    register(ui.server, "host-1", "mail", 1, "critical")
    other = next(s for s in ui.servers if s.running and s.name != ui.server.name)
    # A server does not count lookups of a service that it does not have yet.
    until("the registration", lambda: "mail" in other.get("/v1/catalog/services?stale"))
    other.get("/v1/health/service/mail", source="127.0.0.77")
    ui.load()
    if not ui.no_leader:
        ui.wait_text("127.0.0.77", ".needs")
    for server in unreachable(ui.server):
        ui.wait_text(server["Name"], ".scope")
    assert browser.run(f"!{element('.scope')}") == (ui.mode == "healthy")
    moment = ui.server.get("/v1/x/events?service=mail")[0]["Time"]
    ui.navigate(f"#/?at={quote(timestamp(datetime.fromisoformat(moment).timestamp() + 1))}")
    ui.wait_text("Consumers are not available for past times.")


def test_login_uses_the_local_tokens(acl_ui, browser):
    ui = acl_ui
    ui.server.put("/v1/kv/visible", "x")
    deleted = ui.server.put("/v1/acl/token", {"Description": "deleted"})
    ui.server.delete(f"/v1/acl/token/{deleted['AccessorID']}")
    ui.load("#/login")
    for server in unreachable(ui.server) if ui.no_leader else []:
        ui.wait_text(server["Address"], ".outage")
        assert server["Name"] not in browser.text(".outage"), "names require a permission"
    ui.submit_token(deleted["SecretID"])
    ui.wait_text("ACL not found")
    ui.submit_token(MANAGEMENT_TOKEN)
    ui.wait_text("You are logged in as")
    for server in unreachable(ui.server) if ui.no_leader else []:
        ui.wait_text(server["Name"], ".outage")
    ui.navigate("#/keys", "visible")
    ui.navigate("#/access", "Anonymous Token")
    ui.assert_no_errors()


def test_login_is_remembered_for_the_tab_on_request(acl_ui, browser):
    def stored():
        return browser.run(
            """[location.href, document.cookie, JSON.stringify(localStorage),
            document.documentElement.outerHTML].join().includes(SECRET) ? 'elsewhere'
            : JSON.stringify(sessionStorage).includes(SECRET)""".replace("SECRET", repr(secret))
        )

    def log_in_and_reload(remember):
        if remember:
            ui.click("Remember for this tab", ".login")
        ui.submit_token(secret)
        ui.wait_text("You are logged in as alice")
        assert stored() is remember
        ui.load("#/login")

    ui = acl_ui
    token = ui.server.put("/v1/acl/token", {"Description": "alice"})
    secret = token["SecretID"]
    ui.load("#/login")
    log_in_and_reload(remember=False)
    ui.wait_text("Token secret ID")

    log_in_and_reload(remember=True)
    ui.wait_text("You are logged in as alice")
    ui.click("Log out", "main")
    ui.wait_text("Token secret ID")
    assert stored() is False

    log_in_and_reload(remember=True)
    ui.server.delete(f"/v1/acl/token/{token['AccessorID']}")
    ui.load("#/login")
    ui.wait_text("Token secret ID")
    assert stored() is False
    ui.assert_no_errors()


@pytest.mark.parametrize("mode", ["healthy"], indirect=True)
def test_a_migration_shows_its_progress_and_errors(acl_ui, browser, tmp_path):
    ui = acl_ui
    with ConsulStandIn(tmp_path / "fence") as consul:
        follow([ui.server], consul)
        ui.load("#/servers")
        ui.wait_text("Rollcall follows Consul", ".banner.migration")
        ui.wait_text("operator", "#migration")  # the missing permission
        ui.log_in()
        ui.navigate("#/servers", "Still on Consul")
        for text in ("Go to Consul", "Lag", "Differences", "0 of 1", "host-a"):
            ui.wait_text(text, "#migration")
        with consul.change():
            del consul.nodes["host-a"]
        take_over(ui.server, consul)
        ui.wait_text("Go to Rollcall", "#migration")
        consul.fence_path.unlink()
        ui.wait_text("Consul accepts writes", ".banner.migration")
        ui.server.output("follow", "stop")
    browser.wait(f"!{element('.banner.migration')} && !{element('#migration')}")


def test_an_upgrade_is_finalized(server, client_agent, module_browser, binary, previous_binary):
    browser = module_browser
    node = server(binary=previous_binary, config=UI_ENABLED)
    switch(node, binary)
    client_agent(node, name="agent")
    release = node.get("/v1/status/cluster")["Servers"][0]["Release"]
    ui = Console(browser, node)
    ui.load("#/servers")
    ui.wait_text("The upgrade is not finalized", ".banner.upgrade")
    revision = node.get("/v1/agent/self")["Config"]["Revision"]
    ui.wait_text(f"{release} {revision}", "table.servers")
    for text in ("Possible", "In 71 h 59 min", f"1 on {release}", "Waiting features"):
        ui.wait_text(text, "#upgrade")
    ui.open_dialog("Finalize", "#upgrade")
    confirm(ui, "finalize", "Finalize")
    ui.wait_text("Not possible", "#upgrade")
    browser.wait(f"!{element('.banner.upgrade')}")
    ui.assert_no_errors()
