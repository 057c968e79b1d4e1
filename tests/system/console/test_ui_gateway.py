"""The Routes screen, compared with the responses of a running nginx."""

import contextlib
import http.client
import json
import socket
import subprocess

import pytest

from tests.support.balancer import NGINX, find_balancer
from tests.support.harness import until
from tests.support.ports import free_ports
from tests.support.probe_target import Target
from tests.system.routes.sample_services import register
from tests.system.routes.watcher import wait_state, watcher_factory

pytestmark = [pytest.mark.release, pytest.mark.long]

# Each service responds with its own status, which shows where nginx has sent a request.
STATUSES = {"shop": 200, "orders": 201, "late": 202}
PATHS = ("/shop/a", "/shop/orders/1", "/exact", "/exact/", "/Shop/a", "/other", "/down/a")


@pytest.fixture(scope="module")
def mode():
    return "healthy"


def status_of(port, path):
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=30)) as client:
        client.request("GET", path)
        return client.getresponse().status


def verdict_of(ui, path):
    ui.navigate(f"#/routes?url={path}")
    return ui.browser.text(".verdict")


def predicted_statuses(verdict):
    if "No route matches" in verdict:
        return [404]
    if "502 in nginx" in verdict:
        return [502]
    return [status for name, status in STATUSES.items() if f"is sent to {name} " in verdict]


def wait_gateways_column(ui, path, text):
    ui.browser.wait(f"""[...document.querySelectorAll('tbody tr')]
        .find((row) => row.querySelector('.path')?.innerText === {json.dumps(path)})
        ?.querySelector('.has')?.innerText.trim() === {json.dumps(text)}""")


def test_column_and_verdicts_match_nginx(open_console, tmp_path):
    ui, [port] = open_console(), free_ports(1)
    config = tmp_path / "nginx.conf"
    # A reload needs the master process.
    text = NGINX.format(dir=tmp_path, text=f"include {tmp_path}/edge/*.conf;\n")
    config.write_text(text.replace("master_process off;", ""))
    with contextlib.ExitStack() as cleanup:
        ports = {}
        for name, status in STATUSES.items():
            target = cleanup.enter_context(contextlib.closing(Target()))
            target.default, ports[name] = status, target.port
        register(ui.server, "shop", ports["shop"], {"route-a": "/shop/*; /exact"})
        register(ui.server, "orders", ports["orders"], {"route-a": "/shop/orders/{id}"})
        register(ui.server, "down", ports["shop"], {"route-a": "/down/*"}, Check={"TTL": "1h"})
        command = [find_balancer("nginx"), "-e", "stderr", "-c", config]
        nginx = cleanup.enter_context(subprocess.Popen(command))
        cleanup.callback(nginx.terminate)
        until("nginx", (tmp_path / "pid").exists)
        watchers = cleanup.enter_context(contextlib.closing(watcher_factory(ui.server, tmp_path)))
        # The reload fails while the file "broken" exists.
        reload = ["sh", "-c", f"test ! -e {tmp_path}/broken && kill -HUP {nginx.pid}"]
        listen = f"-listen=127.0.0.1:{port}"
        next(watchers)("edge", listen, target="nginx", service=None, command=reload)
        wait_state(ui.server, "edge", "current")
        until("the port", lambda: socket.create_connection(("127.0.0.1", port)).close() or True)

        ui.load("#/routes")
        wait_gateways_column(ui, "/shop/*", "1 of 1")
        for path in PATHS:
            verdict = verdict_of(ui, path)
            assert status_of(port, path) in predicted_statuses(verdict), (path, verdict)

        (tmp_path / "broken").touch()
        register(ui.server, "late", ports["late"], {"route-a": "/late/*"})
        wait_gateways_column(ui, "/late/*", "0 of 1")
        assert status_of(port, "/late/a") == 404
        assert "Not applied on edge" in verdict_of(ui, "/late/a")
        (tmp_path / "broken").unlink()
        wait_gateways_column(ui, "/late/*", "1 of 1")
        ui.wait_text("Applied on all gateways.", ".verdict")
        until("the new route", lambda: status_of(port, "/late/a") == STATUSES["late"])
    ui.assert_no_errors()
