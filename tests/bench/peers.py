"""Clusters of Rollcall, Consul and etcd with one interface. Each server has a loopback address."""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
import urllib.request
from dataclasses import dataclass
from pathlib import Path

from tests.bench.kit import Wrong
from tests.support.harness import until

PEERS = {"Consul": "CONSUL", "etcd": "ETCD"}  # the variables that name their programs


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
        output = subprocess.check_output([program, flag], stderr=subprocess.STDOUT, text=True)
        versions.append(f"{name} {re.findall(r'[0-9]+(?:[.][0-9]+)+', output)[0]}")
    return ", ".join(versions)


@dataclass
class Member:
    product: str
    program: str
    host: str
    hosts: list[str]
    directory: Path
    process: subprocess.Popen[bytes] | None = None

    @property
    def api(self) -> str:
        return "etcd" if self.product == "etcd" else "consul"

    @property
    def address(self) -> str:
        return f"{self.host}:{2379 if self.api == 'etcd' else self.port(8500)}"

    def port(self, first: int) -> int:
        """Return a port of this member. Some builds of Consul listen on all addresses."""
        return first + self.hosts.index(self.host)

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
        config = {
            "server": True,
            "bootstrap_expect": len(self.hosts),
            "retry_join": self.hosts,
            "node_name": self.host.replace(".", "-"),
            "data_dir": str(self.directory / "data"),
            "bind_addr": self.host,
            "client_addr": self.host,
            "ports": {"http": self.port(8500), "dns": self.port(8600), "grpc_tls": -1},
        }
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

    def get(self, path: str) -> str:
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with direct.open(f"http://{self.address}{path}", timeout=10) as response:
            return str(response.read().decode())

    def is_healthy(self) -> bool:
        if self.api == "etcd":
            return '"true"' in self.get("/health")
        health = json.loads(self.get("/v1/operator/autopilot/health"))
        voters = [server for server in health["Servers"] or [] if server["Voter"]]
        return bool(health["Healthy"]) and len(voters) == len(self.hosts)

    def is_leader(self) -> bool:
        if self.api == "etcd":
            return "\netcd_server_is_leader 1" in self.get("/metrics")
        return f'"{self.host}:' in self.get("/v1/status/leader")


def wait_for_leader(members: list[Member]) -> Member:
    """Wait until all members are healthy voters, and return the leader."""

    def leader() -> Member | None:
        healthy = all(member.is_healthy() for member in members)
        return next((m for m in members if m.is_leader()), None) if healthy else None

    found: Member = until(f"a healthy cluster of {members[0].product}", leader, 120, 0.2)
    return found
