"""An open console passes through an outage: healthy, one server down, no leader, and healthy."""

import signal

import pytest

from tests.system.console.ui import NO_LEADER, UI_ENABLED, Console, with_sample_data

pytestmark = [pytest.mark.release, pytest.mark.long]


def check_outage(ui, others, fail, recover):
    """Fail the other servers one by one while a dialog is open, and then recover them."""
    ui.load("#/service/db?i=db-2")
    ui.open_dialog("Deregister", ".detail")
    ui.wait_text("3 → 2", "dialog")
    fail(others[0])
    ui.wait_element(".top nav .sign.critical")
    ui.wait_live()

    fail(others[1])
    for server in others:
        ui.wait_text(server.name, ".outage")
    ui.click("Deregister", "dialog footer")
    ui.wait_notice(f"{NO_LEADER}. Nothing was changed.")
    ui.navigate("#/services", "mail")

    recover()
    ui.wait_live()
    ui.navigate("#/service/db")
    ui.wait_button("Deregister", "enabled")
    assert len(ui.server.get("/v1/catalog/service/db")) == 3
    ui.assert_no_errors()


def test_leader_loses_its_frozen_followers(cluster, start_browser):
    servers = cluster(config=UI_ENABLED)
    leader, followers = with_sample_data(servers.leader()), servers.followers()

    def resume():
        for follower in followers:
            follower.signal(signal.SIGCONT)

    ui = Console(start_browser(), leader)
    check_outage(ui, followers, lambda server: server.signal(signal.SIGSTOP), resume)
    ui.navigate("#/", "Quorum lost for")


def test_follower_is_cut_off(network, start_browser):
    servers = network.cluster(config=UI_ENABLED)
    leader, (follower, other) = with_sample_data(servers.leader()), servers.followers()

    def fail(server):
        if server is other:
            network.isolate(other)
        else:  # the other two servers form a quorum again
            network.heal()
            network.isolate(follower)

    check_outage(Console(start_browser(), follower), [other, leader], fail, network.heal)
