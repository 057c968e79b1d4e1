"""The console without client agents: the causes on the Overview, and the list of hosts."""

import pytest

from tests.support.browser import element
from tests.support.clock_shim import Clocks
from tests.system.console.incidents import (
    BYSTANDERS,
    Platform,
    fail_database,
    fail_zone_before_database,
    fail_zone_with_database,
    shop,
)
from tests.system.console.ui import UI_ENABLED, Console, register

pytestmark = [pytest.mark.release, pytest.mark.long]


@pytest.fixture(scope="module")
def mode():
    return "healthy"


@pytest.fixture
def ui(open_console):
    return open_console()


def texts(browser, selector):
    return browser.run(f"[...document.querySelectorAll('{selector}')].map((e) => e.innerText)")


def test_database_outage_is_one_dependency_tree(ui, browser):
    fail_database(shop(ui.server))
    ui.load()
    ui.wait_text("db failed first")
    ui.wait_text("2 dependent services failed afterward")
    assert texts(browser, ".needs .who a") == ["db", "orders", "checkout"]
    assert texts(browser, ".needs .after .who a") == ["orders", "checkout"]
    assert "Zone" not in browser.text("main")


def test_zone_outage_keeps_the_dependency_tree_and_links_to_its_instances(ui, browser):
    fail_zone_with_database(shop(ui.server, db_zones="a"))
    ui.load()
    ui.wait_text("Zone a", ".failure-groups")
    assert texts(browser, ".needs .who a") == ["db", "orders", "checkout"]
    browser.click(element(".failure-groups .who a"))
    ui.wait_text("6 instances", ".tools")
    expected = {f"{service}-a" for service in ("db", "orders", "checkout", *BYSTANDERS)}
    assert set(texts(browser, ".list .who .one-line")) == expected
    ui.click("orders-a", ".list")
    ui.wait_text("no database", ".detail")
    ui.assert_no_errors()


def test_database_that_fails_last_in_its_zone_is_the_root(ui, browser):
    fail_zone_before_database(shop(ui.server, db_zones="a"))
    ui.load()
    ui.wait_text("is the likely cause for 1 dependent service")
    ui.wait_text("no database", ".needs .after")
    assert texts(browser, ".needs .who a") == ["db", "orders"]
    assert "visible instances" not in browser.text("main")


@pytest.mark.usefixtures("open_console")
def test_open_overview_lists_a_service_after_its_grace_period(server, browser, tmp_path):
    clocks = Clocks(tmp_path)
    ui = Console(browser, server(config=UI_ENABLED, env=clocks.env))
    Platform(ui.server).add("web")
    ui.server.put("/v1/agent/check/fail/service:web-a")
    ui.load()
    ui.wait_text("Not listed yet: web.")
    clocks.shift(31, 31)
    ui.wait_text("1 unhealthy service", "h1")
    assert "Not listed yet" not in browser.text("main")


@pytest.mark.usefixtures("open_console")
def test_service_with_only_a_warning_is_not_counted_as_unhealthy(server, browser):
    ui = Console(browser, server(config=UI_ENABLED))
    register(ui.server, "host-1", "mail", 1, "warning")
    ui.load()
    ui.wait_text("1 service with a warning", "h1")
    assert "unhealthy" not in browser.text("h1") + browser.run("document.title")
    register(ui.server, "host-2", "web", 1, "critical")
    ui.wait_text("1 unhealthy service, 1 service with a warning", "h1")
    browser.wait("document.title.startsWith('1 unhealthy')")


def test_large_outage_keeps_the_rows_short(ui, browser):
    platform = Platform(ui.server)
    for number in range(20):
        platform.add(f"service{number}", "ab")
        platform.fail(f"service{number}", "a")
    platform.add("unique", "a")
    platform.fail("unique", "a")
    for number in range(100):
        status = "passing" if number else "warning"
        register(ui.server, "host-1", "large", number, status, Meta={"zone": "b"})
    ui.load()
    ui.wait_text("and 15 more services", ".failure-groups")
    chips = texts(browser, ".chips li")
    assert (len(chips), chips[0]) == (7, "unique 0/1")
    ui.wait_text("100 of 100", ".needs")
    assert browser.run(f"""(() => {{
        const count = {element(".needs .of")};
        return count.offsetHeight < 25 && count.offsetWidth < count.parentNode.offsetWidth;
    }})()""")


def test_zone_row_of_a_filtered_view_states_its_scope(acl_ui, browser):
    platform = Platform(acl_ui.server)
    for service in ("basket", "ledger", *BYSTANDERS):
        platform.add(service)
    rules = 'node_prefix "" { policy = "read" }'
    for service in ("basket", "ledger"):
        platform.fail(service, "b")
        rules += f' service "{service}" {{ policy = "read" }}'
    acl_ui.log_in(acl_ui.server.create_token(rules))
    acl_ui.navigate("#/", "Zone b (visible instances)")
    acl_ui.wait_text("The rest of the zone may be healthy.", ".failure-groups")


def test_denied_screens_suggest_the_rule_for_their_request(acl_ui, browser):
    acl_ui.log_in(acl_ui.server.create_token('service_prefix "" { policy = "read" }'))
    for route, resource in (
        ("#/nodes", 'node_prefix ""'),
        ("#/keys/app/a", 'key "app/a"'),
        ("#/nodes?tab=hosts", 'node_prefix ""'),
        ("#/keys/app/", 'key_prefix "app/"'),
        ("#/services", 'node_prefix ""'),
    ):
        rule = f'{resource} {{ policy = "read" }}'
        acl_ui.navigate(route, rule)
        browser.wait_idle()
        assert texts(browser, ".trouble pre") == [rule]


def test_failed_host_links_to_its_instances(ui):
    platform = Platform(ui.server)
    platform.add("web", "a", "10.0.0.70")
    for service in BYSTANDERS:
        platform.add(service, "a", "10.0.0.7")
        platform.fail(service, "a")
    ui.load()
    ui.click("10.0.0.7", ".failure-groups")
    ui.wait_text("3 instances", ".tools")
    ui.assert_no_errors()


def test_nodes_screen_lists_the_hosts_and_does_not_blame_the_server(ui, browser):
    platform = Platform(ui.server)
    platform.add("web", "a", "10.0.0.1")
    platform.add("db", "a", "fd00::2")
    platform.fail("db", "a", "disk+full")
    ui.load("#/nodes")
    ui.wait_text("db: disk full", ".list")
    assert texts(browser, ".list .who > span:last-child") == ["fd00::2", "10.0.0.1"]
    ui.click("Hide passing hosts")
    ui.wait_text("1 host", ".tools")
    browser.click(element(".list a[data-row]"))
    ui.wait_text("Host fd00::2", "h1")
    ui.wait_text("disk full", ".detail")

    ui.navigate("#/nodes")
    ui.click("Catalog nodes", ".tabs")
    ui.wait_text(ui.server.name, ".list")
    assert "disk full" not in browser.text("main")
    assert not browser.run(f"!!{element('main .bad, main .sign.critical')}")
    browser.click(element(".list a[data-row]"))
    ui.wait_text("do not mean that this server has failed")
    ui.assert_no_errors()


def test_nodes_come_first_if_they_outnumber_the_hosts(ui):
    Platform(ui.server).add("web", "a", "10.0.0.9")
    for number in (1, 2):
        register(ui.server, f"host-{number}", "mail", number, "critical", "queue full")
    ui.load("#/nodes")
    ui.wait_text("mail: queue full", 'table[aria-label="nodes"]')


def test_long_list_of_hosts_is_paged(ui, browser):
    platform = Platform(ui.server)
    for number in range(250):
        platform.add(f"job{number}", "a", f"10.0.1.{number}")
    ui.load("#/nodes?tab=hosts&h.sort=Address")
    ui.wait_text("250 hosts", ".tools")
    assert len(texts(browser, "tr[aria-rowindex]")) < 100
    browser.wait("scrollTo(0, 1e6) || document.body.innerText.includes('10.0.1.249')")


def test_summary_does_not_say_healthy_since(ui, browser):
    platform = Platform(ui.server)
    for service, zones in {"db": "abc", "web": "a", "email": ""}.items():
        platform.add(service)
        platform.fail(service, zones)
    ui.load()
    for service, summary in {
        "db": "0 of 3 instances healthy. Failing since ",
        "web": "2 of 3 instances healthy. An instance has been failing since ",
        "email": "3 of 3 instances healthy. An instance has had a warning since ",
    }.items():
        ui.navigate(f"#/service/{service}", summary)
        assert "healthy since" not in browser.text("main")
