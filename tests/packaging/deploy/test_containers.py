"""Commands, variables, volumes and health checks that were written for Consul's image work."""

import json
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.packaging.deploy.container import UNSHARE, Container
from tests.packaging.deploy.shipped import default_command
from tests.support.machine import IS_ROOT

pytestmark = [pytest.mark.release, pytest.mark.long]

MIB = 1 << 20
LEADER = "http://localhost:8500/v1/status/leader"
SINGLE_SERVER = "agent -server -ui -bootstrap-expect=1 -client=0.0.0.0"
ACL = {"acl": {"enabled": True, "default_policy": "deny", "tokens": {"master": "t-1"}}}
SLOW_UPLOADS = r"""
import socket, sys
connections = []
for _ in range(640):
    connection = socket.create_connection(("127.0.0.1", 8500))
    connection.settimeout(5)
    connection.sendall(b"PUT /v1/txn HTTP/1.1\r\nHost: a\r\nContent-Length: 524288\r\n\r\n")
    try:
        connection.sendall(b"[" + bytes(520000))
    except OSError:
        pass  # the server may close the connection
    connections.append(connection)
print("sent", flush=True)
sys.stdin.read()
"""


def service(name, command, health_check="consul members", data="", **options):
    """Describe a Compose service. data is a path that must exist while the service is running."""
    return pytest.param(command, health_check, data, options, id=name)


COMPOSE_SERVICES = [
    service("single-server", SINGLE_SERVER, data="/var/lib/rollcall/raft"),
    service("program-name-in-command", "consul agent -dev -client=0.0.0.0", f"curl -f {LEADER}"),
    service(
        "bootstrap-with-dev",
        "agent -server -bootstrap -dev -bind=0.0.0.0 -client 0.0.0.0 -node consul",
        "curl -f http://localhost:8500/v1/agent/checks",
    ),
    service(
        "data-and-config-volumes",
        "agent -server -bind=0.0.0.0 -client 0.0.0.0 -bootstrap-expect=1 -ui",
        "consul operator raft list-peers",
        data="/consul/data/raft",
        volumes={"/consul/data": {}, "/consul/config": {"config.json": '{"datacenter": "east"}'}},
    ),
    service(
        "data-volume-and-flag",
        f"{SINGLE_SERVER} -data-dir=/consul/data",
        "consul info",
        data="/consul/data/raft",
        volumes={"/consul/data": {}},
    ),
    service(
        "interface-variables",
        "agent -server -bootstrap-expect=1 -ui",
        "curl -sf -H 'X-Consul-Token: t-1' http://10.8.0.2:8500/v1/agent/self",
        env={
            "CONSUL_BIND_INTERFACE": "eth0",
            "CONSUL_CLIENT_INTERFACE": "eth0",
            "CONSUL_LOCAL_CONFIG": json.dumps(ACL),
        },
    ),
    service(
        "bind-flag-and-variable",
        "agent -server -bootstrap-expect=1 -bind=0.0.0.0 -client=0.0.0.0 -datacenter=dc1",
        f"wget -q -O- {LEADER}",
        env={"CONSUL_BIND_INTERFACE": "eth0"},
    ),
    service(
        "shell-health-check",
        "agent -dev -client=0.0.0.0",
        f"sh -c 'consul members && wget --spider -q {LEADER}'",
    ),
    service(
        "unnamed-user-and-read-only-root",
        SINGLE_SERVER,
        user="1234:1234",
        mode="4r",
        volumes={"/consul/data": {}},
        env={"CONSUL_LOCAL_CONFIG": '{"log_json": true}'},
    ),
    service("dns-port-53", f"{SINGLE_SERVER} -dns-port=53"),
    service(
        "ipv6-only", SINGLE_SERVER, "curl -f http://[fd00:8::2]:8500/v1/status/leader", mode="6"
    ),
]


@pytest.fixture
def container(binary, tmp_path):
    """A function that starts the test's Container."""
    if not IS_ROOT or subprocess.run([*UNSHARE, "true"], check=False).returncode != 0:
        pytest.skip("containers need root and namespaces")
    started = []

    def start(command, **options):
        started.append(Container(binary, tmp_path, command, **options))
        return started[-1]

    yield start
    for each in started:
        each.close()
        print(each.log()[-3000:])
    shutil.rmtree(tmp_path, ignore_errors=True)


@pytest.mark.parametrize(("command", "health_check", "data", "options"), COMPOSE_SERVICES)
def test_compose_service_works_unchanged(container, command, health_check, data, options):
    running = container(command, **options)
    running.wait_healthy(health_check)
    if data:
        assert running.run(f"test -e {data}").returncode == 0
    assert "Running as root" not in running.log()


@pytest.mark.parametrize(
    ("config_dir", "data_dir"),
    [("/etc/rollcall.d", "/tmp/data"), ("/consul/config", "/var/lib/rollcall")],
)
@pytest.mark.parametrize("image", ["full", "minimal"])
def test_files_override_the_default_command(container, image, config_dir, data_dir):
    command = default_command(image)
    if image == "minimal":
        command.append("-config-dir=/consul/config")
    settings = json.dumps({"data_dir": "/tmp/data", "client_addr": "127.0.0.1"})
    running = container(" ".join(command), volumes={config_dir: {"own.json": settings}})
    running.wait_healthy("consul kv put a b")
    assert running.run(f"test -e {data_dir}/raft").returncode == 0
    assert running.run("curl http://10.8.0.2:8500/").returncode == 7  # connection refused


def test_entrypoint_runs_another_program_as_root(container):
    running = container("""sh -c 'consul version && echo "$0" && id -u'""")
    assert running.wait_exit() == 0
    assert running.log().startswith("Consul v") and running.log().endswith("sh\n0\n")


def test_entrypoint_runs_a_subcommand(container):
    running = container("kv get a")
    assert running.wait_exit() == 1
    assert "Error" in running.log()


def test_consul_data_is_reported_and_preserved(container):
    files = dict.fromkeys(["checkpoint-signature", "raft/raft.db", "serf/local.snapshot"], "x")
    files["node-id"] = "1d0c7f7a-bbaf-49ee-83d5-2b0a2e43b12d"
    running = container(SINGLE_SERVER, volumes={"/consul/data": files})
    running.wait_healthy("consul members")
    assert "contains Consul data" in running.log()
    assert "'rollcall snapshot restore'" in running.log()
    assert running.run("cat /consul/data/raft/raft.db").stdout == "x"


def test_dual_stack_container_is_reachable_over_ipv4_and_ipv6(container):
    running = container(f"{SINGLE_SERVER} -advertise=fd00:8::2", mode="46")
    for host in ("10.8.0.2", "[fd00:8::2]", "127.0.0.1"):
        running.wait_healthy(f"curl -f http://{host}:8500/v1/status/leader")
    assert "fd00:8::2" in running.run("consul members").stdout


def test_unfinished_uploads_stay_within_the_memory_limit(container):
    running = container(SINGLE_SERVER, limits={"memory": 256 * MIB, "cpu": "50000 100000"})
    running.wait_healthy("consul members")
    assert "memory=256MiB cores=1 serving_threads=1" in running.log()
    command = ["nsenter", "-t", running.init_pid(), "-n", sys.executable, "-c", SLOW_UPLOADS]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as clients:
        assert clients.stdout.readline() == b"sent\n"
        status = Path(f"/proc/{running.init_pid()}/status").read_text()
    used = int(re.search(r"RssAnon:\s+(\d+)", status)[1]) * 1024
    print(f"640 slow uploads of 512 KiB: the server uses {used // MIB} MiB of 256")
    assert used < 200 * MIB
    running.wait_healthy("consul members")
