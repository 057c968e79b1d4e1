"""The console with long lists, long names and names with special characters."""

import base64
import json
from urllib.parse import quote

import pytest

from tests.support.browser import element
from tests.system.console.ui import UI_ENABLED, register

pytestmark = [pytest.mark.release, pytest.mark.long]

NOMAD_ID = "_nomad-task-c9e9c616-612e-7696-a6ce-cc1b78e51061-group-web-web-http"
NOMAD_NODE = "ip-10-20-2-112.eu-central-1.compute.internal"
TRAEFIK_TAGS = [
    "traefik.http.routers.web.rule=Host(`web.shop.example.com`) && PathPrefix(`/api/v1`)",
    "traefik.http.routers.web.tls.certresolver=letsencrypt-production",
    "traefik.http.routers.web.middlewares=compress@file,security-headers@file",
]
NAMES = ["basket/v2", 'a %2F?#&+"\\é', "/lead//trail/"]


def add(server, node, service, identifier, **fields):
    check = {"CheckID": identifier, "ServiceID": identifier, "Status": "critical", "Output": node}
    instance = {"Service": service, "ID": identifier, "Port": 80, **fields}
    body = {"Node": node, "Address": "10.0.0.1", "Service": instance, "Check": check}
    server.put("/v1/catalog/register", body)


def write_all(server, operations):
    for start in range(0, len(operations), 60):
        server.put("/v1/txn", operations[start : start + 60])


@pytest.fixture(scope="module")
def mode():
    return "healthy"


@pytest.fixture(scope="module")
def shared_server(module_server):
    server = module_server(config=UI_ENABLED)
    add(server, NOMAD_NODE, "web", NOMAD_ID, Tags=TRAEFIK_TAGS, Meta={"zone": "eu-central-1a"})
    register(server, "host-1", "basket", 1, "passing")
    for name in NAMES:
        add(server, name, name, name, Meta={"route-a": f"/path{NAMES.index(name)}"})
    add(server, "a/b", "twin", "c")
    add(server, "a", "twin", "b/c")

    def set_key(key, value):
        return {"KV": {"Verb": "set", "Key": key, "Value": base64.b64encode(value).decode()}}

    def set_instance(number):
        meta = {"route-a": f"wrong{number} /path"} if number < 15 else {}
        service = {"Service": "many", "ID": f"many-{number}", "Meta": meta}
        return {"Service": {"Verb": "set", "Node": "host-1", "Service": service}}

    write_all(server, [set_key(f"hosts/{n:03}", b"old-host") for n in range(570)])
    write_all(server, [set_instance(number) for number in range(210)])
    for version in range(105):
        server.put("/v1/kv/busy", str(version))
    return server


def wait_count(browser, selector, number):
    browser.wait(f"document.querySelectorAll({json.dumps(selector)}).length === {number}")


@pytest.mark.parametrize(
    ("route", "items", "counts"),
    [
        ("keys?find=old-host", ".found li", [60, 560, 570]),
        ("keys/hosts/", ".tree ul ul li", [500, 570]),
        ("keys/busy", ".history li", [100, 105]),
        ("explain/many", ".sieve tbody tr", [200, 210]),
        ("routes", ".issues p:not(.cut)", [10, 15]),
    ],
)
def test_cut_list_offers_the_rest(shared_ui, browser, route, items, counts):
    shared_ui.load(f"#/{route}")
    for number in counts[:-1]:
        wait_count(browser, items, number)
        shared_ui.click("Show more")
    wait_count(browser, items, counts[-1])
    assert browser.text(".cut") == ""
    shared_ui.assert_no_errors()


def test_search_says_that_it_is_cut(shared_ui, browser):
    shared_ui.load()
    browser.key("/")
    browser.type("hosts/")
    shared_ui.wait_text("Only the best 7 keys are shown.", "dialog")
    browser.click(
        "[...document.querySelectorAll('#hits li')].find((e) => /All ma/.test(e.innerText))"
    )
    shared_ui.wait_text("First 60 matches")


@pytest.mark.parametrize("name", NAMES)
def test_links_keep_special_characters(shared_ui, browser, name):
    ui = shared_ui

    def follow(within):
        browser.wait_idle()
        links = f"[...document.querySelectorAll('{within} a')]"
        browser.click(f"{links}.find((a) => a.innerText.trim() === {json.dumps(name)})")

    def wait_instance():
        for selector in ("h1", ".detail h2", ".detail .output"):
            browser.wait(f"{element(selector)}?.innerText.trim() === {json.dumps(name)}")
        ui.wait_text("route-a", ".detail")

    for screen in ("services", "nodes", "routes"):
        ui.load(f"#/{screen}")
        follow(".list")
        wait_instance()
        follow(".list td:first-child")  # selects the instance, and keeps the screen
        wait_instance()
    ui.open_dialog("Deregister", ".detail")
    ui.wait_text("The service has no healthy instances.", "dialog")
    browser.key("Escape")
    ui.click("Explain", ".detail")
    ui.click("View health checks")
    wait_instance()
    encoded = quote(name, safe="")
    ui.load(f"dc1/services/{encoded}/instances/{encoded}/{encoded}/health-checks")
    wait_instance()
    ui.assert_no_errors()


def test_ambiguous_urls_never_open_another_object(shared_ui, browser):
    shared_ui.load("#/service/basket/v2")
    shared_ui.wait_text("basket/v2", "h1")
    shared_ui.navigate("#/service/twin?sort=ID")
    for row, identifier in ((2, "b/c"), (3, "c")):
        browser.wait_idle()
        browser.click(element(f'[aria-rowindex="{row}"] [data-row]'))
        browser.wait(f"{element('.detail h2')}.innerText === '{identifier}'")
    shared_ui.navigate("#/node/..", "A browser cannot address")


def test_instance_takes_two_lines_and_keeps_its_full_text(shared_ui, browser):
    for route in ("#/service/web", f"#/node/{NOMAD_NODE}"):
        shared_ui.load(route)
        for text in (NOMAD_ID, NOMAD_NODE, *TRAEFIK_TAGS):
            shared_ui.wait_text(text, ".detail")
        row = element("table[aria-label=instances] [aria-rowindex]")
        for width in (1024, 1280, 1440, 1920):
            browser.resize(width)
            browser.wait_idle()
            assert browser.run(f"{row}.offsetHeight") < 3 * 20, width  # a line has 20 px
        tips = browser.run(f"[...{row}.querySelectorAll('[data-tip]')].map((e) => e.dataset.tip)")
        assert {NOMAD_ID, "\n".join(TRAEFIK_TAGS)} <= set(tips)


def test_menu_labels_are_apart_and_visible(shared_ui, browser):
    shared_ui.load()
    browser.run("""((real) => {
        window.fetch = async (url, options) => url.includes('catalog/datacenters')
            ? Response.json(['dc1', 'dc2']) : real(url, options);
    })(fetch)""")
    shared_ui.wait_text("Datacenters", ".top nav")
    for width in (360, 390, 640, 900, 1100, 1200):
        browser.resize(width)
        browser.wait_idle()
        boxes = browser.run("""[...document.querySelectorAll('.top nav a')].map((link) => {
            const range = document.createRange();
            range.selectNodeContents(link);
            return range.getBoundingClientRect().toJSON();
        })""")
        assert browser.run("document.documentElement.scrollWidth") <= width
        assert all(box["left"] >= 0 and box["right"] <= width for box in boxes), width
        for left, right in zip(boxes, boxes[1:], strict=False):
            assert right["top"] > left["bottom"] or right["left"] - left["right"] >= 8, width
