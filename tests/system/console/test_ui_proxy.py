"""The console behind nginx and a client agent: path prefixes, and responses that are not data."""

import contextlib
import re
import socket
import subprocess
from urllib.parse import quote

import pytest

from tests.support.balancer import NGINX, find_balancer
from tests.support.browser import element
from tests.support.harness import MANAGEMENT_TOKEN, ROOT, until
from tests.support.ports import free_ports
from tests.system.console.helpers import run_in_shell
from tests.system.console.ui import UI_ENABLED, Console, register

pytestmark = [pytest.mark.release, pytest.mark.long]

GUIDE = ROOT / "docs/guides/console.md"
# The response that nginx gives while a file with this name exists, and the console's explanation.
FAULTS = {
    "gateway": ("502", "A proxy returned 502."),
    "plain": ('503 "no available server"', "no available server."),
    "timeout": ("504", "A proxy returned 504."),
    "redirect": ("302 /login", "A proxy redirected the request."),
    "denied": ('401 "{}"', "A proxy returned 401."),
    "missing": ("404", "A proxy returned 404."),
}
SERVER_BLOCK = """server {{
listen 127.0.0.1:{port};
if (-f {dir}/page) {{ rewrite ^ /login last; }}
location /login {{ default_type text/html; return 200 "<h1>Log in</h1>"; }}
location /rollcall/v1/x/list/ {{
    if (-f {dir}/lists) {{ return 504; }}
    proxy_pass http://{address}/v1/x/list/;
}}
location /plain/ {{ proxy_pass http://{address}/; }}
{faults}
{documented}
}}
"""


@pytest.fixture(scope="module")
def mode():
    return "healthy"


@pytest.fixture
def behind_nginx(tmp_path):
    """A function that puts a Console behind nginx, with the guide's location block."""
    with contextlib.ExitStack() as cleanup:

        def start(ui, path="/ui/"):
            [port], address = free_ports(1), ui.server.http_address
            [block] = re.findall(r"^```nginx\n(.*?)^```$", GUIDE.read_text(), re.M | re.S)
            faults = (f"if (-f {tmp_path}/{n}) {{ return {r}; }}" for n, (r, _) in FAULTS.items())
            text = SERVER_BLOCK.format(
                port=port,
                dir=tmp_path,
                address=address,
                faults="\n".join(faults),
                documented=block.replace("10.0.0.10:8500", address),
            )
            config = tmp_path / "nginx.conf"
            config.write_text(NGINX.format(dir=tmp_path, text=text))
            command = [find_balancer("nginx"), "-e", "stderr", "-c", config]
            cleanup.callback(cleanup.enter_context(subprocess.Popen(command)).kill)
            until("nginx", lambda: socket.create_connection(("127.0.0.1", port)).close() or True)
            ui.url = f"http://127.0.0.1:{port}/rollcall{path}"
            return f"http://127.0.0.1:{port}"

        yield start


@pytest.mark.parametrize("path", ["/ui/", "/tools/console/"])
def test_console_works_below_a_path_prefix(open_console, behind_nginx, browser, path):
    ui = open_console(acl=True, config={"ui_config": {"enabled": True, "content_path": path}})
    ui.url = f"http://{ui.server.http_address}{path}"
    ui.log_in()  # without a proxy
    origin = behind_nginx(ui, path)
    for prefix in ("/rollcall", "/plain"):
        for start, route in (
            ("/", ""),
            (path[:-1], ""),
            (f"{path}dc1/services?filter=web", "#/dc1/services?filter=web"),
        ):
            browser.open("about:blank")
            browser.open(origin + prefix + start)
            ui.wait_text("live", ".live")
            assert browser.run("location.href") == origin + prefix + path + route

    ui.log_in()
    ui.navigate("#/", f"{origin}/rollcall/v1/agent/service/register")
    run_in_shell(ui.server, browser.text("main pre").replace("TOKEN", MANAGEMENT_TOKEN))
    ui.navigate("#/explain/web", f"{origin}/rollcall/v1/health/service/web")
    ui.server.put(f"/v1/kv/{quote('a//b c%', safe='')}", "exact")
    ui.navigate("#/keys/a//b%20c%25")
    browser.wait(f"{element('textarea')}?.value === 'exact'")

    register(ui.server, "host-1", "basket/v2", 1, "passing")
    ui.load("dc1/services/basket%2Fv2/instances")
    ui.submit_token(MANAGEMENT_TOKEN)
    ui.wait_text("basket/v2-1", ".detail")
    ui.assert_no_errors()


def test_proxy_errors_keep_the_data_and_mark_it_as_old(ui, behind_nginx, browser, tmp_path):
    behind_nginx(ui)
    ui.load()
    ui.wait_text("the queue is full")
    causes = {name: cause for name, (_, cause) in FAULTS.items()}
    for name, cause in {**causes, "page": "A proxy returned a web page"}.items():
        (tmp_path / name).touch()
        ui.wait_text(f"The server is not responding. {cause}", ".outage")
        assert browser.text(".live").endswith(" old"), name
        assert "the queue is full" in browser.text("main"), name
        assert re.match(r"Disconnected · \d unhealthy", browser.run("document.title")), name
        (tmp_path / name).unlink()
        ui.wait_live()

    ui.navigate("#/services", "mail")
    (tmp_path / "lists").touch()
    ui.server.put("/v1/catalog/deregister", {"Node": "host-1", "ServiceID": "db-1"})
    ui.wait_text("Some data could not be refreshed. A proxy returned 504. The data is", ".outage")
    assert "mail" in browser.text("main")
    ui.navigate("#/nodes")
    ui.wait_text("incomplete", ".live")
    (tmp_path / "lists").unlink()
    ui.wait_text("host-3")
    ui.wait_live()

    ui.navigate("#/service/web", "web-3")
    ui.server.kill()
    ui.wait_text("A proxy returned 502.", ".outage")
    # The URL of the table has the start of its time range, which moves every ten seconds.
    ui.navigate("#/service/web?span=6h")
    assert "web-3" in browser.text(".list")
    ui.navigate("#/servers", "The state of the cluster is unknown.")
    ui.wait_text("Was ", ".servers")
    ui.assert_no_errors()


def test_disconnected_client_agent_is_not_live(ui, client_agent, browser):
    agent = Console(browser, client_agent(ui.server, config=UI_ENABLED))
    agent.load("#/services")
    agent.wait_text("mail")
    ui.server.kill()
    agent.wait_text("The server is not responding. No known Consul servers", ".outage")
    assert browser.text(".live").endswith(" old")
    assert "mail" in browser.text("main")
    ui.server.start()
    agent.wait_live()
