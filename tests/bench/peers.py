"""Clusters of Rollcall, Consul and etcd with one interface. Each server has a loopback address."""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
import tempfile
import urllib.request
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from tests.bench.kit import Bench, Row, Wrong
from tests.support.harness import until
from tests.support.network import enter_network_namespace, ip

PEERS = {"Consul": "CONSUL", "etcd": "ETCD"}  # the variables that name their programs
MANAGEMENT_TOKEN = "11111111-1111-4111-8111-111111111111"


def find_peer(product: str) -> str | None:
    """Return the peer's program. `make install-consul` installs Rollcall under Consul's name."""
    program = os.environ.get(PEERS[product]) or shutil.which(product.lower())
    return program if program and Path(program).resolve().name != "rollcall" else None


def peer_versions() -> str:
    """Return the names and versions of all peers, which must be installed."""
    commands = {
        "Consul": (find_peer("Consul"), "version"),
        "etcd": (find_peer("etcd"), "--version"),
        "Knot DNS": (shutil.which("knotd"), "--version"),
        "nginx": (shutil.which("nginx"), "-v"),
    }
    versions = []
    for name, (program, flag) in commands.items():
        if not program:
            raise Wrong(f"{name} is not on the PATH: see tests/bench/README.md")
        command = ["unshare", "--net", program, flag]  # a peer may look for updates
        output = subprocess.check_output(command, stderr=subprocess.STDOUT, text=True)
        versions.append(f"{name} {re.findall(r'[0-9]+(?:[.][0-9]+)+', output)[0]}")
    return ", ".join(versions)


@dataclass
class Member:
    product: str
    program: str
    host: str
    hosts: list[str]
    directory: Path
    settings: dict[str, Any] = field(default_factory=dict)  # of Rollcall or Consul
    process: subprocess.Popen[bytes] | None = None

    @property
    def api(self) -> str:
        return "etcd" if self.product == "etcd" else "consul"

    @property
    def address(self) -> str:
        return f"127.0.0.1:{self.port(8500)}"

    @property
    def pid(self) -> int:
        assert self.process
        return self.process.pid

    def port(self, first: int) -> int:
        """Return a port of this member. Some builds of Consul listen on all addresses."""
        return first + int(self.host.rpartition(".")[2])

    def etcd_arguments(self) -> list[str]:
        clients, peers = f"http://{self.address}", f"http://{self.host}:2380"
        return [
            f"--name={self.host}",
            f"--data-dir={self.directory / 'data'}",
            f"--listen-client-urls={clients}",
            f"--advertise-client-urls={clients}",
            f"--listen-peer-urls={peers}",
            f"--initial-advertise-peer-urls={peers}",
            "--initial-cluster=" + ",".join(f"{host}=http://{host}:2380" for host in self.hosts),
        ]

    def agent_arguments(self) -> list[str]:
        config: dict[str, Any] = {
            "server": self.host in self.hosts,
            "bootstrap_expect": len(self.hosts) if self.host in self.hosts else 0,
            "retry_join": self.hosts,
            "node_name": self.host.replace(".", "-"),
            "data_dir": str(self.directory / "data"),
            "bind_addr": self.host,
            "ports": {"http": self.port(8500), "dns": self.port(8600), "grpc_tls": -1},
        }
        config |= self.settings
        if "tls" in config:
            config["ports"]["https"] = self.port(8700)
        if self.product == "Consul":
            # Consul's documentation recommends this multiplier for production. The default is 5.
            config |= {"performance": {"raft_multiplier": 1}, "disable_update_check": True}
            config |= {"autopilot": {"server_stabilization_time": "1s"}}
            config |= {"retry_interval": "1s", "limits": {"http_max_conns_per_client": 10000}}
        (self.directory / "agent.json").write_text(json.dumps(config))
        return ["agent", f"-config-file={self.directory / 'agent.json'}"]

    def start(self) -> None:
        self.directory.mkdir(exist_ok=True)
        arguments = self.etcd_arguments() if self.api == "etcd" else self.agent_arguments()
        with (self.directory / "log").open("ab") as log:
            self.process = subprocess.Popen([self.program, *arguments], stdout=log, stderr=log)

    def kill(self) -> None:
        if self.process:
            self.process.kill()
            self.process.wait()

    def request(self, path: str, body: bytes | None = None, method: str = "PUT") -> str:
        """Send a request. Without a body, its method is GET."""
        headers = {"X-Consul-Token": MANAGEMENT_TOKEN} if "acl" in self.settings else {}
        method = "GET" if body is None else method
        url = f"http://{self.address}{path}"
        request = urllib.request.Request(url, body, headers, method=method)
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with direct.open(request, timeout=10) as response:
            return str(response.read().decode())

    def is_healthy(self) -> bool:
        if self.api == "etcd":
            return '"true"' in self.request("/health")
        health = json.loads(self.request("/v1/operator/autopilot/health"))
        voters = [server for server in health["Servers"] or [] if server["Voter"]]
        return bool(health["Healthy"]) and len(voters) == len(self.hosts)

    def is_leader(self) -> bool:
        if self.api == "etcd":
            return "\netcd_server_is_leader 1" in self.request("/metrics")
        return f'"{self.host}:' in self.request("/v1/status/leader")


def wait_for_leader(members: list[Member]) -> Member:
    """Wait until all members are healthy voters, and return the leader."""

    def leader() -> Member | None:
        healthy = all(member.is_healthy() for member in members)
        return next((m for m in members if m.is_leader()), None) if healthy else None

    found: Member = until(f"a healthy cluster of {members[0].product}", leader, 120, 0.2)
    return found


@contextmanager
def clusters(
    bench: Bench,
    programs: dict[str, str],
    servers: int,
    settings: Callable[[bool], dict[str, Any]] = lambda _is_server: {},
    agents: int = 0,
) -> Iterator[dict[str, list[Member]]]:
    """Run a cluster of each product. Yield its servers, followed by its client agents.

    Clusters of one server and of three have different addresses, so they can run together.
    """
    found: dict[str, list[Member]] = {}
    with tempfile.TemporaryDirectory(prefix="peers-", dir=bench.folder) as folder:
        for number, (product, program) in enumerate(programs.items()):
            hosts = [f"127.0.0.{number * 10 + servers + n}" for n in range(servers + agents)]
            voters = hosts[:servers]
            found[product] = [
                Member(product, program, host, voters, Path(folder, host), settings(host in voters))
                for host in hosts
            ]
        members = [member for cluster in found.values() for member in cluster]
        try:
            for member in members:
                member.start()
            yield found
        finally:
            for member in members:
                member.kill()


def in_namespace(name: str, measure: Callable[[], list[Row]]) -> list[Row]:
    """Run a measurement on a thread that has its own network namespace."""

    def run() -> list[Row]:
        if not enter_network_namespace():
            return [Row(name, "", figure="needs root")]
        ip(["link set lo up"])
        return measure()

    with ThreadPoolExecutor(1) as thread:
        return thread.submit(run).result()
