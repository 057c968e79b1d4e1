"""Durability of files, address space limits and slow starts.

These tests use the program without sanitizers, which allow neither a preloaded library nor an
address space limit.
"""

import base64
import os
import re
import shutil
import socket
import subprocess
from pathlib import Path

import pytest

from tests.support.harness import TIMEOUT_S, until
from tests.support.shims import compile_shim

ROOT = Path(__file__).resolve().parents[3]
MIB = 1 << 20
GIB = 1 << 30
KEYS = [base64.b64encode(bytes([n]) * 32).decode() for n in range(2)]


@pytest.fixture(scope="module")
def shim(tmp_path_factory):
    return compile_shim("storage_shim", tmp_path_factory.mktemp("shim"))


class Disk:
    """The environment that preloads storage_shim.c, and the files that it uses."""

    def __init__(self, shim, directory):
        self.trace, self.fail, self.stall = (directory / n for n in ("trace", "fail", "stall"))
        self.directory = directory
        self.env = {
            "LD_PRELOAD": str(shim),
            "SHIM_TRACE": str(self.trace),
            "SHIM_FAIL": str(self.fail),
            "SHIM_STALL": str(self.stall),
        }
        self.trace.touch()

    def problems(self, *paths):
        """List the renames, new directories and given paths that a power failure could undo."""
        synced, pending, problems = set(), set(), []
        for line in self.trace.read_text().split("\n")[:-1]:
            call, path, source = line.split("\t")
            path = self.directory / path
            if call == "sync":
                synced.add(path)
                pending = {name for name in pending if name.parent != path}
            elif call == "rename" and self.directory / source not in synced:
                problems.append(f"{source} was renamed before it was synced")
            if call == "rename":
                synced.discard(self.directory / source)
                synced.add(path)
            if call != "sync" or path.is_file():
                pending.add(path)
        problems += [f"{path} was never synced" for path in paths if path not in synced]
        # A later sync of the log's files does not need another sync of their directory.
        pending = {name for name in pending if name in paths or name.parent.name != "raft"}
        return problems + [f"the directory of {name} was not synced" for name in pending]


@pytest.fixture
def disk(shim, tmp_path):
    return Disk(shim, tmp_path.resolve())


def test_server_files_are_durable_when_a_change_is_acknowledged(server, release_binary, disk):
    config = {"encrypt": KEYS[0], "acl": {"enable_token_persistence": True}}
    s = server(binary=release_binary, env=disk.env, acl=True, config=config)
    data = s.data_dir.resolve()
    keyring = data / "serf/local.keyring"
    until("a durable first start", lambda: not disk.problems(data / "node-id", keyring))
    for method, path, body, file in [
        ("POST", "/v1/operator/keyring", {"Key": KEYS[1]}, keyring),
        ("PUT", "/v1/operator/keyring", {"Key": KEYS[1]}, keyring),
        ("PUT", "/v1/agent/token/dns", {"Token": s.token}, data / "acl-tokens.json"),
    ]:
        disk.fail.touch()
        assert s.request(method, path, body).status >= 400
        disk.fail.unlink()
        disk.trace.write_text("")
        s.call(method, path, body)
        assert disk.problems(file) == []


@pytest.mark.parametrize(
    ("command", "written"),
    [
        ("tls ca create", "consul-agent-ca-key.pem"),
        ("snapshot save backup.snap", "backup.snap"),
        ("snapshot agent -interval=0 -local-path=backups", "backups/*.snap"),
        ("routes render -out=routes.conf -check=true nginx", "routes.conf"),
        ("debug -capture=agent -output=debug", "debug.tar.gz"),
        ("debug -capture=agent -output=d -archive=false", "d/*"),
        ("-autocomplete-install", ".bashrc"),
    ],
)
def test_commands_sync_their_files_and_report_a_failure(
    server, release_binary, disk, command, written
):
    s = server(binary=release_binary)

    def run(name):
        disk.directory = disk.trace.parent / name
        disk.directory.mkdir()
        (disk.directory / ".bashrc").touch()
        return subprocess.run(
            [release_binary, *command.split()],
            cwd=disk.directory,
            env={**s.cli_env(), **disk.env, "HOME": str(disk.directory)},
            capture_output=True,
            timeout=TIMEOUT_S,
            check=False,
        )

    result = run("good")
    assert result.returncode == 0, result.stderr
    files = list(disk.directory.glob(written))
    assert files
    assert disk.problems(*files) == []
    disk.fail.touch()
    assert run("bad").returncode == 1


def test_a_slow_start_extends_the_systemd_timeout(server, release_binary, disk):
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        name = f"rollcall-test-{os.getpid()}"
        manager.bind(f"\0{name}")
        manager.settimeout(TIMEOUT_S)
        disk.stall.touch()
        env = {**disk.env, "NOTIFY_SOCKET": f"@{name}"}
        s = server(binary=release_binary, env=env, start=False)
        s.start(wait=False)
        assert re.fullmatch(rb"EXTEND_TIMEOUT_USEC=\d{8,}", manager.recv(100))
        disk.stall.unlink()
        until("READY=1", lambda: manager.recv(100) == b"READY=1")
        s.stop()
        assert manager.recv(100) == b"STOPPING=1"


@pytest.mark.parametrize(
    "path", ["deploy/kubernetes/rollcall.yaml", "deploy/helm/rollcall/templates/servers.yaml"]
)
def test_kubernetes_allows_an_hour_for_the_start(path):
    probe = re.search(r"( +)startupProbe:\n((?:\1 .*\n)+)", (ROOT / path).read_text())
    assert probe
    settings = dict(re.findall(r"(\w+): (\d+)\n", probe[2]))
    assert int(settings["periodSeconds"]) * int(settings["failureThreshold"]) >= 3600


def address_space(size):
    return ("prlimit", f"--as={size}")


def test_too_little_address_space_is_a_permanent_error(server, release_binary):
    s = server(binary=release_binary, prefix=address_space(2 * GIB), start=False)
    s.start(wait=False)
    assert s.wait_exit() == 1
    assert "needs at least 3 GiB" in s.log()


@pytest.mark.parametrize("limit_gib", [16, 100])
def test_a_backup_starts_under_an_address_space_limit(server, release_binary, limit_gib):
    s = server(binary=release_binary)
    s.put("/v1/kv/kept", "yes")
    s.stop()
    s.config["data_dir"] = str(shutil.copytree(s.data_dir, s.directory / "copy"))
    s.prefix = address_space(limit_gib * GIB)
    s.start()
    assert s.request("GET", "/v1/kv/kept?raw").text == "yes"
    assert "Verifying the state because the file was copied" in s.log()


@pytest.mark.ci
def test_the_smallest_address_space_limits_the_state_and_fits_a_transfer(server, release_binary):
    options = {"binary": release_binary, "prefix": address_space(3 * GIB)}
    leader = server(**options)
    assert f"limits.state_max_size={216 * MIB} " in leader.log()
    value = b"x" * (MIB // 2)
    for n in range(600):
        response = leader.request("PUT", f"/v1/kv/large/{n}", value)
        if response.status != 200:
            break
    assert response.status == 507
    assert "limits.state_max_size" in response.text

    join = {"bootstrap_expect": 0, "retry_join": [f"127.0.0.1:{leader.server_port}"]}
    follower = server(config=join, **options)
    until("the transfer", lambda: "Installed the state received from another" in follower.log())
    until("the keys", lambda: follower.request("GET", "/v1/kv/large/0?raw&stale").body == value)
