"""gRPC clients that follow one service through xDS, at Rollcall and at go-control-plane.

Both servers run at the same time, and their changes alternate. BENCH_STREAMS and BENCH_CHANGES
replace the numbers of streams and changes.
"""

from __future__ import annotations

import importlib.util
import json
import os
import shutil
import statistics
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from functools import partial
from http.client import HTTPConnection
from pathlib import Path

from tests.bench.cases import case, instances, registration
from tests.bench.cases_blocking import settled_rss
from tests.bench.kit import Bench, Row, Tool, Wrong, build_go_program, cpu_s
from tests.bench.rounds import alternate, sampled
from tests.interop.grpc.caller import Caller
from tests.interop.grpc.clients import DEBIAN
from tests.interop.grpc.services import backend_command, bootstrap_for
from tests.support.harness import TIMEOUT_S, Server, client_options, free_ports, until
from tests.support.xds_client import decode_assignment, with_xds

PEER = "go-control-plane"
PAUSE_S = 0.3  # after a change, so that its CPU time includes all acknowledgements
CONNECT_ROUNDS = 5
IDLE_CPU_S = 0.02  # of a caller in one second


@dataclass
class Product:
    """A process that serves xDS, and the HTTP port that accepts its changes."""

    process: subprocess.Popen[bytes]
    xds_port: int
    http_port: int
    n_instances: int
    is_passing: bool = True  # the first instance
    server_cpu_ms: list[float] = field(default_factory=list)
    generator_cpu_ms: list[float] = field(default_factory=list)

    def write(self) -> int:
        """Register the first instance with its status. Return the time when the write began."""
        body = registration(0)
        body["Check"]["Status"] = "passing" if self.is_passing else "critical"
        connection = HTTPConnection("127.0.0.1", self.http_port, timeout=TIMEOUT_S)
        try:
            connection.connect()
            began_ns = time.monotonic_ns()
            connection.request("PUT", "/v1/catalog/register", json.dumps(body).encode())
            if (response := connection.getresponse().read()) != b"true":
                raise Wrong(f"the registration failed: {response!r}")
        finally:
            connection.close()
        return began_ns

    def wait_ms(self, streams: Tool, began_ns: int) -> float:
        """Return the time until the last stream had the current assignment."""
        # The generator exits after an error, which is then its last line.
        result = json.loads(streams.ask() if streams.proc.poll() is None else streams.line())
        if result["error"]:
            raise Wrong(result["error"])
        services = [registration(n)["Service"] for n in range(self.n_instances)]
        expected = {(s["Address"], s["Port"]) for s in services[0 if self.is_passing else 1 :]}
        found = set(decode_assignment(bytes.fromhex(result["assignment"])).serving)
        if found != expected:
            raise Wrong(f"the assignment differs in these instances: {sorted(found ^ expected)}")
        return float(result["arrived_ns"] - began_ns) / 1e6

    def streams(self, bench: Bench, count: int) -> Tool:
        return bench.tool("xds", "-a", self.xds_port, "-q", "web", "-c", count)

    def connect_ms(self, bench: Bench, count: int) -> float:
        time.sleep(PAUSE_S)  # the servers close the previous streams
        with self.streams(bench, count) as streams:
            return self.wait_ms(streams, time.monotonic_ns())

    def change_ms(self, streams: Tool) -> float:
        server_s, generator_s = cpu_s(self.process.pid), cpu_s(streams.proc.pid)
        self.is_passing = not self.is_passing
        delay_ms = self.wait_ms(streams, self.write())
        time.sleep(PAUSE_S)
        self.server_cpu_ms.append((cpu_s(self.process.pid) - server_s) * 1e3)
        self.generator_cpu_ms.append((cpu_s(streams.proc.pid) - generator_s) * 1e3)
        return delay_ms


@contextmanager
def rollcall(bench: Bench, n_instances: int, at_agent: bool) -> Iterator[Product]:
    with ExitStack() as stack:
        server: Server = stack.enter_context(bench.server(with_xds()))
        instances(server, n_instances)
        node = server
        if at_agent:
            config = client_options([server], config=with_xds())["config"]
            node = stack.enter_context(bench.server(config, name="agent"))
        yield Product(node.process, node.config["ports"]["xds"], server.http_port, n_instances)


@contextmanager
def peer(program: Path, n_instances: int) -> Iterator[Product]:
    xds_port, http_port = free_ports(2)
    flags = [f"-xds=127.0.0.1:{xds_port}", f"-http=127.0.0.1:{http_port}"]
    with subprocess.Popen([program, *flags, f"-instances={n_instances}"]) as process:
        try:
            product = Product(process, xds_port, http_port, n_instances)
            until(f"{PEER} to accept a write", product.write)
            yield product
        finally:
            process.kill()


def measure(bench: Bench, products: dict[str, Product], n_streams: int) -> dict[str, list[Row]]:
    """Return the rows of each product. Their names are only those of the measurements."""
    n_changes = int(os.environ.get("BENCH_CHANGES", "20"))
    empty = {name: settled_rss(product) for name, product in products.items()}
    with ExitStack() as stack:
        changes = {}
        for name, product in products.items():
            streams = stack.enter_context(product.streams(bench, n_streams))
            product.wait_ms(streams, 0)
            changes[name] = partial(product.change_ms, streams)
        time.sleep(PAUSE_S)
        delays = alternate(bench, changes, "ms", n_changes)
        memory = {name: settled_rss(product) - empty[name] for name, product in products.items()}
    connects = {name: partial(p.connect_ms, bench, n_streams) for name, p in products.items()}
    connected = alternate(bench, connects, "ms", CONNECT_ROUNDS)
    # The CPU times are means, because a median would omit garbage collections.
    return {
        name: [
            sampled("change", delays[name].samples, "ms", digits=3),
            sampled("worst", [max(delays[name].samples)], "ms", digits=3),
            sampled("cpu", [statistics.mean(product.server_cpu_ms)], "ms", digits=3),
            sampled("memory", [memory[name] / n_streams / 1024], "KiB", digits=3),
            sampled("connect", connected[name].samples, "ms", digits=3),
            sampled("generator", [statistics.mean(product.generator_cpu_ms)], "ms", digits=3),
        ]
        for name, product in products.items()
    }


def compare(
    bench: Bench, name: str, n_streams: int, n_instances: int, at_agent: bool = False
) -> list[Row]:
    n_streams = int(os.environ.get("BENCH_STREAMS", n_streams // 25 if bench.quick else n_streams))
    has_peer = not at_agent and shutil.which("go") is not None
    program = build_go_program(bench, "xds_peer") if has_peer else None
    with ExitStack() as stack:
        products = {"rollcall": stack.enter_context(rollcall(bench, n_instances, at_agent))}
        if program:
            products[PEER] = stack.enter_context(peer(program, n_instances))
        results = measure(bench, products, n_streams)
    ratios = [
        sampled(f"{name}-{ours.name}-vs-{PEER}", [theirs.value / ours.value], "times", "≥ 1")
        for ours, theirs in zip(results["rollcall"], results.get(PEER, ()), strict=has_peer)
        if ours.name != "generator" and ours.value > 0
    ]
    targets = {"change": "≤ 250 ms", "worst": "≤ 250 ms", "memory": "≤ 64 KiB"}
    for product, rows in results.items():
        for row in rows:
            row.target = targets.get(row.name, "") if product != PEER else ""
            row.name = f"{name}-{row.name}-{product}"
    skipped = [] if has_peer or at_agent else [Row(f"{name}-{PEER}", "", figure="needs Go")]
    return [*results["rollcall"], *results.get(PEER, ()), *ratios, *skipped]


@case("xds-5000", "≤ 250 ms")
def many_streams(bench: Bench, name: str, _target: str) -> list[Row]:
    return compare(bench, name, n_streams=5000, n_instances=10)


@case("xds-large", "≤ 250 ms")
def large_service(bench: Bench, name: str, _target: str) -> list[Row]:
    return compare(bench, name, n_streams=1000, n_instances=1000)


@case("xds-agent", "≤ 250 ms")
def client_agent(bench: Bench, name: str, _target: str) -> list[Row]:
    return compare(bench, name, n_streams=5000, n_instances=10, at_agent=True)


def caller_cpu_s(client: str, bootstrap: object, target: str) -> float:
    """Return the CPU time of a new channel, from its first call until it is idle."""
    with tempfile.TemporaryDirectory() as directory:
        caller = Caller(client, bootstrap, Path(directory, "caller.log"))
        try:
            start_s = last_s = cpu_s(caller.process.pid)
            if not (result := caller.call(target, wait_for_ready=True)).backend:
                raise Wrong(f"the first call failed: {result.text}")
            while (now_s := cpu_s(caller.process.pid)) - last_s > IDLE_CPU_S:
                last_s = now_s
                time.sleep(1)
            return now_s - start_s
        finally:
            caller.stop()


@case("xds-caller", "")
def caller_cost(bench: Bench, name: str, _target: str) -> list[Row]:
    if not importlib.util.find_spec("grpc"):
        return [Row(name, "", figure="needs python3-grpcio")]
    count = int(os.environ.get("BENCH_INSTANCES", "100" if bench.quick else "2000"))
    hosts = [f"127.1.{n // 250}.{n % 250 + 1}" for n in range(count)]
    (port,) = free_ports(1)
    with ExitStack() as stack:
        server: Server = stack.enter_context(bench.server(with_xds()))
        command = backend_command(f"web=0.0.0.0:{port}")
        backend = stack.enter_context(subprocess.Popen(command, stdout=subprocess.DEVNULL))
        stack.callback(backend.kill)
        for host in hosts:
            instance = {"Service": "web", "ID": host, "Address": host, "Port": port}
            server.put("/v1/catalog/register", {"Node": "n", "Address": "::1", "Service": instance})
        bootstrap = bootstrap_for(server)
        client = os.environ.get("BENCH_CLIENT", DEBIAN)
        xds_s = caller_cpu_s(client, bootstrap, "xds:///web")
        rows = [sampled(f"{name}-cpu", [xds_s], "s", digits=3)]
        if client in (DEBIAN, "python"):  # the others have no target for a list
            target = "ipv4:" + ",".join(f"{host}:{port}" for host in hosts)
            plain_s = caller_cpu_s(client, bootstrap, target)
            rows.append(sampled(f"{name}-cpu-plain-list", [plain_s], "s", digits=3))
        return rows
