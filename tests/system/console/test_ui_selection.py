"""The console gives the command line's reasons for the last resort, a waiting route and a drain."""

import contextlib

import pytest

from tests.support.harness import until
from tests.support.probe_target import Target
from tests.system.console.helpers import REGISTER

pytestmark = [pytest.mark.release, pytest.mark.long]


@pytest.fixture(scope="module")
def mode():
    return "healthy"


def register(server, name, service_id, route, port=80, **fields):
    instance = {"Name": name, "ID": service_id, "Address": "127.0.0.1", "Port": port}
    server.put(REGISTER, {**instance, "Meta": {"route-a": route}, **fields})


def wait_passing(server, count):
    path = "/v1/health/service/shop?passing"
    until(f"{count} passing instances", lambda: len(server.get(path)) == count)


def test_last_resort_and_drain_are_explained(open_console, browser):
    ui = open_console()
    with contextlib.closing(Target()) as target:
        check = {"HTTP": target.url, "Interval": "1s"}
        for service_id in ("shop-1", "shop-2"):
            register(ui.server, "shop", service_id, "/shop/*", target.port, Check=check)
        wait_passing(ui.server, 2)
        target.default = 503
        wait_passing(ui.server, 0)

        ui.load()
        ui.wait_text("last resort in use: 503", ".needs")
        ui.navigate("#/routes?url=/shop/a", "use the last resort. 2 instances receive requests.")
        assert "503" not in browser.text(".verdict")

        reason = "last resort, because no instance passes: 503"
        assert reason in ui.server.output("explain", "-as=gateway", "shop")
        ui.navigate("#/explain/shop?as=gateway")
        ui.wait_text(reason, ".detail")
        assert "checks passing" not in browser.text(".sieve")

        ui.navigate("#/service/shop", "Last resort in use: 503")
        for action in ("Deregister", "Maintenance"):
            browser.key("Escape")
            ui.open_dialog(action, ".detail")
            ui.wait_text("Unhealthy instances still receive requests", "dialog")
            assert "do not change" not in browser.text("dialog")
        ui.fill("[name=reason]", "disk swap")
        ui.click("Start maintenance", "dialog footer")
        ui.wait_notice("Maintenance started for shop-1, until ")
        ui.navigate("#/explain/shop?as=gateway", "returns 1 of 2 instances")
        browser.wait(r"/disk swap \(until \d\d:\d\d\)/.test(document.body.innerText)")
    ui.assert_no_errors()


def test_waiting_route_is_labeled_and_explained(open_console):
    ui = open_console()
    register(ui.server, "shop", "shop", "GET /shop/*; GET /pay/*")
    register(ui.server, "billing", "billing", "/pay/* auth=required; POST /*")
    register(ui.server, "blog", "blog", "/shop/*")
    reason = "waits, because shop has an older claim"
    assert reason in ui.server.output("routes", "conflicts")
    ui.load("#/routes?url=PUT%20/shop/a")
    ui.wait_text(f"of blog does not match: /shop/* {reason}", ".verdict")
    ui.navigate("#/routes?url=POST%20/pay/a", f"of billing is closed: /pay/* {reason}")
    ui.wait_text("blog: waiting route a", ".issues")
    ui.navigate("#/service/blog", "/shop/* waiting")
    ui.navigate("#/explain/blog?as=gateway", "waits, because")
    ui.assert_no_errors()
