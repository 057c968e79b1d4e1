"""HAProxy and nginx, as in docs/guides/load-balancers.md, in front of a degraded cluster."""

import contextlib
import http.client
import re
import shutil
import subprocess
from pathlib import Path

import pytest

from tests.support.harness import TIMEOUT_S, until
from tests.support.network import CLIENT
from tests.system.cluster.test_stalls import stopped
from tests.system.health.heartbeats import PASS, check_of, readiness, register, repeat, wait_settled

pytestmark = pytest.mark.long

PAGE = Path(__file__).resolve().parents[3] / "docs/guides/load-balancers.md"
PORTS = {"haproxy": 8500, "nginx": 8501}
NGINX = """daemon off; master_process off; user root; pid {dir}/pid; events {{}}
http {{
access_log off; client_body_temp_path {dir}/body; proxy_temp_path {dir}/proxy;
fastcgi_temp_path {dir}/fastcgi; uwsgi_temp_path {dir}/uwsgi; scgi_temp_path {dir}/scgi;
{text}}}
"""


def documented_config(name, servers):
    (text,) = re.findall(rf"^```{name}\n(.*?)^```$", PAGE.read_text(), re.MULTILINE | re.DOTALL)
    addresses = {n + 1: f"{node.host}:{node.http_port}" for n, node in enumerate(servers)}
    addresses[10] = f"{CLIENT}:{PORTS[name]}"
    return re.sub(r"10\.0\.0\.(\d+):8500", lambda match: addresses[int(match[1])], text)


def send(name, method, path):
    """Send a request through a balancer, and return the status and the body."""
    connection = http.client.HTTPConnection(CLIENT, PORTS[name], timeout=TIMEOUT_S)
    with contextlib.closing(connection):
        connection.request(method, path)
        response = connection.getresponse()
        return response.status, response.read()


@contextlib.contextmanager
def balancer(name, servers, directory):
    program = shutil.which(name) or shutil.which(name, path="/usr/sbin")
    if not program:
        pytest.skip(f"{name} is not installed")
    text = documented_config(name, servers)
    config = directory / f"{name}.conf"
    config.write_text(NGINX.format(dir=directory, text=text) if name == "nginx" else text)
    flags = ["-e", "stderr", "-c"] if name == "nginx" else ["-db", "-f"]
    with subprocess.Popen([program, *flags, config]) as process:
        try:
            until(name, lambda: send(name, "GET", "/v1/status/leader")[0] == 200)
            yield
        finally:
            process.kill()


def all_succeed(method, path):
    """Return whether both balancers succeed often enough to have used each server twice."""
    return all(send(name, method, path)[0] == 200 for name in PORTS for _ in range(6))


@pytest.fixture
def servers(network, tmp_path):
    created = network.cluster()
    wait_settled(created)
    with balancer("haproxy", created, tmp_path), balancer("nginx", created, tmp_path):
        yield created


@pytest.mark.parametrize("fault", ["partitioned", "frozen"])
def test_no_heartbeat_fails_when_the_leader_fails(network, servers, fault):
    leader, (follower, _) = servers.leader(), servers.followers()
    register(leader, "web", 30)
    session = leader.put("/v1/session/create", {"TTL": "30s", "NodeChecks": []})["ID"]

    def heartbeats():
        for name in PORTS:
            for path in (PASS + "web", f"/v1/session/renew/{session}"):
                status, body = send(name, "PUT", path)
                assert status == 200, f"{name}: {path}: {status} {body!r}"

    heartbeats()
    with stopped(leader) if fault == "frozen" else contextlib.nullcontext():
        if fault == "partitioned":
            network.isolate(leader)
        repeat(6, heartbeats)
        check = check_of(follower, "web")
        assert check["Status"] == "passing" and check["Node"] != leader.name


def test_servers_without_a_leader_are_used_only_as_a_fallback(network, servers):
    lone, other = servers.followers()
    network.isolate(lone)
    until("the partition to be noticed", lambda: readiness(lone)[2] == 503)
    until("the balancers to avoid the server", lambda: all_succeed("PUT", "/v1/kv/a"))
    assert all_succeed("GET", "/v1/kv/a?stale")  # the partitioned server lacks this key

    network.isolate(other)
    until("no leader", lambda: all(readiness(node)[1:] == [503, 503] for node in servers))
    until("stale reads", lambda: all_succeed("GET", "/v1/catalog/nodes?stale"))
    for name in PORTS:
        until(
            "a refused heartbeat",
            lambda name=name: send(name, "PUT", PASS + "web") == (500, b"No cluster leader"),
        )
