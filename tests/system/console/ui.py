"""The web console in a browser, and the sample data that its tests expect."""

import contextlib
import fcntl
import functools
import json
import os
import subprocess

import pytest

from tests.support.browser import element
from tests.support.harness import MANAGEMENT_TOKEN, ROOT

UI_ENABLED = {"ui_config": {"enabled": True}}
NO_LEADER = "This action requires a cluster leader"
SAMPLE_JSON = b'{"workers": 3}\r\n'
# This text must be displayed literally. It has markup, quotes, a bidirectional override, a control
# character and a long word.
MARKUP = (
    "<img src=x onerror=\"document.title='injected'\">\"'`${1}&amp;\u202e\u0007{{0}}<!--0-->"
    + "long" * 60
)
NPM_DIRECTORY = ROOT / "build/console"
# For each environment variable, the npm package and the file below node_modules.
NPM_TOOLS = {
    "AXE": ("axe-core@4.14.1", "axe-core/axe.min.js"),
    "ESLINT": ("eslint@9.39.5", ".bin/eslint"),
    "TSC": ("typescript@5.9.3", ".bin/tsc"),
}


class Console:
    """The console of one server, as a user operates it. `within` is a CSS selector.

    `servers` is the Cluster, for a test that needs the other servers.
    """

    def __init__(self, browser, server, mode="healthy", servers=None):
        self.browser, self.server, self.mode, self.servers = browser, server, mode, servers
        self.no_leader = mode == "no_leader"
        self.url = f"http://{server.http_address}/ui/"

    def load(self, route="#/"):
        """Load the page from scratch, and wait until it knows the state of the cluster."""
        self.browser.open("about:blank")
        self.browser.errors()
        self.browser.open(self.url + route)
        self.wait_element("main h1")
        if self.no_leader:
            self.wait_element(".outage")
        else:
            self.browser.wait(f"{element('.live')}.innerText !== ''")

    def wait_live(self):
        self.browser.wait(f"{element('.live')}.innerText === 'live' && !{element('.outage')}")

    def submit_token(self, secret, field="input[type=password]"):
        self.fill(field, secret)
        self.browser.key("Enter")

    def log_in(self, secret=MANAGEMENT_TOKEN):
        self.load("#/login")
        self.submit_token(secret)
        self.wait_text("You are logged in as")

    def wait_button(self, label, state, within="main"):
        """Wait until a button is "enabled", or is disabled with `state` as its tooltip."""
        self.browser.wait(f"""(() => {{
            const button = [...{element(within)}?.querySelectorAll('button') || []]
                .find((e) => e.innerText.trim().startsWith({json.dumps(label)}));
            const state = button && (button.disabled ? button.dataset.tip : 'enabled');
            return state === {json.dumps(state)};
        }})()""")

    def refuses(self, label, within="main"):
        """Return False if there is a leader. Otherwise check that the button says why it is off."""
        if self.no_leader:
            self.wait_button(label, NO_LEADER, within)
            self.assert_no_errors()
        return self.no_leader

    def navigate(self, route, text=None):
        """Go to a screen of the loaded page. Wait until it shows the text, or until it is idle."""
        self.browser.run(f"location.hash = {json.dumps(route)}")
        if text:
            self.wait_text(text)
        else:
            self.browser.wait_idle()

    def wait_element(self, selector):
        self.browser.wait(element(selector))

    def wait_text(self, text, within="main"):
        self.browser.wait(f"{element(within)}?.innerText.includes({json.dumps(text)})")

    def wait_notice(self, text):
        self.wait_text(text, ".notes")

    def click(self, label, within="body"):
        """Wait until the page is idle, and click the control whose label starts with this text."""
        self.browser.wait_idle()
        controls = f"{element(within)}?.querySelectorAll('button, a, summary, label') || []"
        matches = f"e.innerText.trim().startsWith({json.dumps(label)}) && !e.disabled"
        self.browser.click(f"[...{controls}].find((e) => {matches})")

    def open_dialog(self, label, within="body"):
        """Click until the dialog opens. On a busy machine, the layout may shift before a click."""
        for _ in range(5):
            self.click(label, within)
            with contextlib.suppress(AssertionError):
                self.browser.wait(element("dialog[open]"), timeout_s=3)
                return
        pytest.fail(f"{label} does not open a dialog")

    def fill(self, selector, text):
        self.browser.click(element(selector))
        self.browser.run(f"{element(selector)}.select()")
        self.browser.type(text)

    def hold_response(self, part):
        """Delay the next response whose "METHOD URL" contains this text until release_response."""
        self.browser.run(f"""((send) => {{
            window.release = null;
            window.fetch = async (url, options) => {{
                if (!`${{options.method}} ${{url}}`.includes({json.dumps(part)}))
                    return send(url, options);
                window.fetch = send;
                const response = await send(url, options);
                await response.clone().blob();
                return await new Promise((resolve) => (window.release = resolve)) ?? response;
            }};
        }})(window.fetch)""")

    def wait_held(self):
        self.browser.wait("!!window.release")

    def release_response(self, status=None):
        """Deliver the held response, or else a proxy's response with this status."""
        self.wait_held()
        response = f"new Response(null, {{ status: {status} }})" if status else ""
        self.browser.run(f"release({response})")
        self.browser.wait_idle()

    def assert_no_errors(self):
        errors = self.browser.errors()
        assert not errors, errors


def register(server, node, service, number, status, output="", **fields):
    service_id = f"{service}-{number}"
    body = {
        "Node": node,
        "Address": f"10.0.0.{node[-1]}",
        "NodeMeta": {"zone": "a"},
        "SkipNodeUpdate": False,
        "Service": {
            "Service": service,
            "ID": service_id,
            "Port": 8000 + number,
            "Tags": ["v1"],
            **fields,
        },
        "Check": {
            "CheckID": service_id,
            "Name": "Ready for requests",
            "Status": status,
            "Output": output,
            "ServiceID": service_id,
        },
    }
    server.put("/v1/catalog/register", body)


def with_sample_data(server):
    """Add two keys and the services web (2 of 3 healthy), db (3 of 3) and mail (0 of 1)."""
    for number in (1, 2, 3):
        health = ("critical", "HTTP 503: the disk is full") if number == 1 else ("passing", "")
        register(
            server, f"host-{number}", "web", number, *health, Meta={"route-a": "GET /web/{id}"}
        )
        register(server, f"host-{number}", "db", number, "passing")
    register(server, "host-1", "mail", 1, "critical", "the queue is full")
    server.put("/v1/kv/app/web.json", SAMPLE_JSON)
    server.put("/v1/kv/app/binary", bytes(range(256)))
    return server


@functools.cache
def install_npm_tools():
    """Install all NPM_TOOLS, and return whether it worked. Test files may run concurrently."""
    NPM_DIRECTORY.mkdir(parents=True, exist_ok=True)
    packages = [package for package, _ in NPM_TOOLS.values()]
    with (NPM_DIRECTORY / "installed").open("a+") as stamp:
        fcntl.flock(stamp, fcntl.LOCK_EX)
        stamp.seek(0)
        if stamp.read().split() == packages:
            return True
        command = ["npm", "install", "--no-audit", "--no-fund", "--no-save", "--fetch-retries=1"]
        command += ["--prefix", NPM_DIRECTORY, *packages]
        try:
            subprocess.run(command, check=True, capture_output=True, timeout=120)
        except (OSError, subprocess.SubprocessError):
            return False
        stamp.truncate(0)
        stamp.write(" ".join(packages))
    return True


def npm_tool(variable):
    """Return the path in the environment variable, or else that of the tool from npm."""
    if path := os.environ.get(variable):
        return path
    if not install_npm_tools():
        pytest.skip(f"npm install failed, and ${variable} is not set")
    return NPM_DIRECTORY / "node_modules" / NPM_TOOLS[variable][1]
