"""Commands stop on SIGTERM and SIGINT as PID 1, where these signals have no default action."""

import os
import signal
import socket
import subprocess

import pytest

from tests.support.harness import TIMEOUT_S, until
from tests.support.machine import child_of

pytestmark = [pytest.mark.ci, pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])]

UNSHARE = ["unshare", *(["--map-root-user"] if os.geteuid() else []), "--pid", "--kill-child"]
COMMANDS = [
    "debug",
    "feed",
    "lock prefix true",
    "monitor",
    "ready",
    "routes render -watch -out=routes.conf nginx",
    "routes sync apisix -admin-url=http://{address} -admin-key-file=key",
    "routes sync kong -admin-url=http://{address}",
    "snapshot agent",
    "watch -type=nodes true",
]


@pytest.fixture(scope="module")
def node(module_server):
    if subprocess.run([*UNSHARE, "true"], check=False).returncode != 0:
        pytest.skip("cannot create a PID namespace")
    return module_server()


def assert_stops(node, command, directory, number, wait_started, address):
    env = {**node.cli_env(), "CONSUL_HTTP_ADDR": address}
    with subprocess.Popen([*UNSHARE, node.binary, *command], env=env, cwd=directory) as process:
        try:
            started = wait_started()  # keeps an accepted connection open
            os.kill(child_of(process.pid), number)
            assert process.wait(30) in (0, 128 + number), started
        finally:
            process.kill()


@pytest.mark.parametrize("command", COMMANDS)
def test_command_stops_during_a_request(node, tmp_path, command, number):
    (tmp_path / "key").write_text("key")
    with socket.create_server(("127.0.0.1", 0)) as silent:
        silent.settimeout(TIMEOUT_S)
        address = f"127.0.0.1:{silent.getsockname()[1]}"
        words = command.format(address=address).split()
        assert_stops(node, words, tmp_path, number, silent.accept, address)
    assert not list(tmp_path.glob("consul-*.snap*"))


def test_snapshot_agent_stops_between_snapshots(node, tmp_path, number):
    def wait_saved():
        return until("a snapshot", lambda: list(tmp_path.glob("*.snap")))

    assert_stops(node, ["snapshot", "agent"], tmp_path, number, wait_saved, node.http_address)
