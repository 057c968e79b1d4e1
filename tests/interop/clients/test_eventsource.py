"""The npm package eventsource follows the change feed through outages, also behind nginx."""

import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest

from tests.interop.clients.process import FAST_RAFT, Process, request
from tests.support.harness import ROOT, until
from tests.support.ports import free_ports

pytestmark = [pytest.mark.release, pytest.mark.long]

FEED = "/v1/x/feed?key="
EVENT_STREAM = {"Accept": "text/event-stream"}
NGINX_CONFIG = """
daemon off; master_process off; pid nginx.pid; error_log stderr;
events {}
http {
    access_log off;
    client_body_temp_path .; proxy_temp_path .; fastcgi_temp_path .;
    uwsgi_temp_path .; scgi_temp_path .;
    proxy_http_version 1.1;
    upstream rollcall { server %s; }
    server { listen 127.0.0.1:%d; %s }
}
"""


@pytest.fixture
def start(tmp_path):
    """Return a function that starts a program for the duration of the test."""
    processes = []

    def start_process(program, *args, **options):
        path = shutil.which(program) or pytest.skip(f"not installed: {program}")
        processes.append(Process([path, *args], tmp_path / f"{program}.log", **options))
        processes[-1].start()
        return processes[-1]

    yield start_process
    for process in processes:
        process.close()


@pytest.fixture
def subscribe(start):
    """Return a function that starts a subscriber, and returns the path of its output."""
    subprocess.run([ROOT / "tests/interop/e2e/install"], check=True)
    env = {**os.environ, "NODE_PATH": str(ROOT / "build/e2e/node_modules")}
    script = Path(__file__).with_name("eventsource.js")
    return lambda address: start("node", script, f"http://{address}{FEED}", env=env).log_path


def wait_for(output, text, count=1):
    def has_text():
        lines = output.read_text()
        assert "closed" not in lines
        return lines.count(text) >= count

    until(text, has_text)


def test_subscriber_behind_nginx_resumes_after_a_restart(server, start, subscribe, tmp_path):
    node, [port] = server(), free_ports(1)
    page = (ROOT / "docs/reference/feed.md").read_text()
    locations = re.search(r"```nginx\n(.*?)```", page, re.DOTALL)[1]
    (tmp_path / "nginx.conf").write_text(NGINX_CONFIG % (node.http_address, port, locations))
    start("nginx", "-p", tmp_path, "-c", "nginx.conf", "-e", "stderr")
    until("nginx", lambda: request(port, "GET", "/"))
    node.put("/v1/kv/before", b"1")
    output = subscribe(f"127.0.0.1:{port}")
    wait_for(output, '"Key":"before"')

    node.stop()
    wait_for(output, "reconnecting", count=2)  # the second follows the response of nginx
    assert request(port, "GET", FEED)[0] == 503, "other clients need the status"
    node.start()
    node.put("/v1/kv/after", b"1")
    wait_for(output, '"Key":"after"')
    assert output.read_text().count('"Reset"') == 1


def test_subscriber_waits_for_a_leader(cluster, subscribe):
    node, *others = cluster(config=FAST_RAFT)
    for other in others:
        other.kill()
    until("the loss of the leader", lambda: node.get("/v1/status/leader") == "")
    output = subscribe(node.http_address)
    response = node.request("GET", FEED, headers=EVENT_STREAM)
    assert (response.status, response.text) == (200, ": 500 No cluster leader\nretry: 3000\n")
    assert node.request("GET", f"{FEED}&as=events").status == 500
    from_balancer = EVENT_STREAM | {"X-Require-Leader": "true"}
    assert node.request("GET", FEED, headers=from_balancer).status == 503
    wait_for(output, "reconnecting after the end of the stream")

    others[0].start()
    node.put("/v1/kv/after", b"1")
    wait_for(output, '"Key":"after"')


def test_permanent_errors_keep_their_status(server):
    node = server(acl=True)
    assert node.request("GET", FEED, headers=EVENT_STREAM, token="unknown").status == 403
    assert node.request("GET", f"{FEED}&from=x", headers=EVENT_STREAM).status == 400
    assert node.request("GET", f"{FEED}&dc=other", headers=EVENT_STREAM).status == 500


def test_rate_limit_ends_the_stream_instead_of_closing_the_client(server):
    node = server()
    node.config["limits"] = {"request_limits": {"mode": "enforcing", "read_rate": 0.01}}
    node.reload()
    until("the rate limit", lambda: node.request("GET", "/v1/kv/a").status == 429)
    response = node.request("GET", FEED, headers=EVENT_STREAM)
    assert response.status == 200
    assert response.headers["Content-Type"] == "text/event-stream"
    assert response.text.startswith(": 429 rate limit exceeded")
