"""The same work on Rollcall, Consul and etcd, on one server and on three.

A peer is measured if it is on the PATH, or if the variable CONSUL or ETCD names its program. The
cases need Go for the client, and root for a network namespace.
"""

from __future__ import annotations

import json
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from tests.bench.cases import case
from tests.bench.kit import MIB, Bench, Row, Wrong, memory_of, micro
from tests.bench.peers import PEERS, Member, find_peer, wait_for_leader
from tests.support.network import enter_network_namespace, ip

ROUNDS = 3  # the products take turns, because the speed of a virtual machine varies


def build_client(bench: Bench) -> Path:
    program = Path(bench.binary).with_name("bench-peer-client")
    source = Path(__file__).with_name("peer_client")
    built = subprocess.run(
        ["go", "build", "-o", program, "."], cwd=source, capture_output=True, text=True, check=False
    )
    if built.returncode != 0:
        raise Wrong(f"cannot build the client: {built.stderr}")
    return program


def measurements(bench: Bench, client: Path, members: list[Member]) -> Iterator[Row]:
    def run(mode: str, targets: list[Member], *flags: str) -> dict[str, float]:
        addresses = ",".join(member.address for member in targets)
        options = [f"-api={targets[0].api}", f"-addresses={addresses}", *flags]
        command = [str(client), *options, f"-duration={bench.seconds * 0.3}s", mode]
        done = subprocess.run(command, capture_output=True, text=True, timeout=300, check=False)
        if done.returncode != 0:
            raise Wrong(f"{targets[0].product}, {mode}: {done.stderr}")
        return dict(json.loads(done.stdout))

    def row(name: str, value: float, figure: str, result: dict[str, float]) -> Row:
        return Row(name, "", value, figure, micro(result["p50_us"]), micro(result["p99_us"]))

    leader = wait_for_leader(members)
    run("fill", [leader])
    memory = memory_of(leader)[0] / MIB
    yield Row("memory", "", memory, f"{memory:.0f} MiB")
    for mode in ("write", "read"):
        result = run(mode, [wait_for_leader(members)])
        yield row(mode, result["rate"], f"{result['rate']:,.0f} /s", result)
    result = run("watch", [wait_for_leader(members)])
    yield row("watch", result["p50_us"], f"{result['p50_us'] / 1e3:.2f} ms", result)
    if len(members) > 1:
        leader = wait_for_leader(members)
        assert leader.process
        followers = [member for member in members if member is not leader]
        outage_ms = run("failover", followers, f"-leader={leader.process.pid}")["p50_us"] / 1e3
        yield Row("failover", "", outage_ms, f"{outage_ms:,.0f} ms")


def measure_product(bench: Bench, client: Path, product: str, program: str, size: int) -> list[Row]:
    """Return the rows of one cluster. It moves the calling thread to a new network namespace."""
    if not enter_network_namespace():
        return [Row("network", "", figure="needs root")]
    ip(["link set lo up"])
    hosts = [f"127.0.0.{number + 1}" for number in range(size)]
    with tempfile.TemporaryDirectory(prefix="peers-", dir=bench.folder) as folder:
        members = [Member(product, program, host, hosts, Path(folder, host)) for host in hosts]
        try:
            for member in members:
                member.start()
            return list(measurements(bench, client, members))
        finally:
            for member in members:
                member.kill()


def median_row(rows: list[Row]) -> Row:
    return sorted(rows, key=lambda row: row.value or 0)[len(rows) // 2]


def peers_case(size: int) -> None:
    @case(f"peers-{size}")
    def measure(bench: Bench, name: str, _target: str) -> list[Row]:
        peers = {product: program for product in PEERS if (program := find_peer(product))}
        if not peers or not shutil.which("go"):
            return [Row(name, "", figure="needs Go" if peers else "needs Consul or etcd")]
        client = build_client(bench)
        rounds: dict[str, list[Row]] = {}
        for _ in range(1 if bench.quick else ROUNDS):
            for product, program in {"Rollcall": bench.binary, **peers}.items():
                with ThreadPoolExecutor(1) as thread:
                    rows = thread.submit(measure_product, bench, client, product, program, size)
                for row in rows.result():
                    row.name = f"{name}-{row.name}-{product.lower()}"
                    rounds.setdefault(row.name, []).append(row)
        return [median_row(rows) for rows in rounds.values()]


peers_case(1)
peers_case(3)
