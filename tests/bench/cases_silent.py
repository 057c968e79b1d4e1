"""The time until lookups omit an instance that fails without closing a connection.

Each variant has three servers, and the variants run at the same time. Each instance has its own
network namespace, so that other servers confirm its failure, as they do for a remote host.

The delay depends mostly on the time from the failure to the next probe. Each instance therefore
fails at a fixed share of the interval after a regular probe, and all variants use the same shares.
"""

from __future__ import annotations

import json
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack, closing
from functools import partial
from pathlib import Path

from tests.bench.cases import case
from tests.bench.cases_delays import PATIENCE_S, concurrently, sleep_until, wait_passing
from tests.bench.kit import Bench, Row, Wrong
from tests.bench.peers import Member, find_peer, in_namespace, wait_for_leader
from tests.bench.rounds import sampled
from tests.support.harness import until
from tests.support.network import Network
from tests.support.service_host import NFT, ServiceHost, service_hosts

FAILURES = {"freeze": ServiceHost.freeze, "lost": ServiceHost.disconnect}
HOST_TIMEOUT_S = 3
MARGIN_S = 1  # over Consul's time, and over the host timeout
SETTINGS = {
    "default": {},
    "host-timeout": {"check_connection_watch": True, "check_host_timeout": f"{HOST_TIMEOUT_S}s"},
    "consul": {},
}


class Variant:
    """A cluster, and the instances of each kind of failure."""

    def __init__(self, bench: Bench, folder: Path, name: str) -> None:
        self.name = name
        self.count, self.interval_s = (2, 4) if bench.quick else (11, 10)
        product = "Consul" if name == "consul" else "Rollcall"
        program = str(find_peer(product) if name == "consul" else bench.binary)
        addresses = [f"127.0.0.{list(SETTINGS).index(name) * 10 + n}" for n in (1, 2, 3)]
        self.servers = [
            Member(product, program, address, addresses, folder / address, SETTINGS[name])
            for address in addresses
        ]
        self.hosts: dict[tuple[str, int], ServiceHost] = {}

    def start(self, stack: ExitStack, create_host: Callable[[], ServiceHost]) -> None:
        for server in self.servers:
            stack.callback(server.kill)
            server.start()
        self.hosts = {(kind, n): create_host() for kind in FAILURES for n in range(self.count)}
        leader = wait_for_leader(self.servers)
        self.observer = next(server for server in self.servers if server is not leader)

    def wait_regular_probe(self, host: ServiceHost) -> float:
        """Wait for a probe that follows the previous one by an interval, and return its time."""
        since = time.monotonic()

        def latest() -> float | None:
            previous, last = [0.0, 0.0, *host.probes][-2:]
            is_regular = abs(last - previous - self.interval_s) < self.interval_s / 20
            return last if last > since and is_regular else None

        return float(until(f"a regular probe of {host.address}", latest, PATIENCE_S))

    def measure_failure(self, kind: str, number: int) -> float:
        """Register an instance, let it fail, and return the time until ?passing omits it."""
        host, service = self.hosts[kind, number], f"{kind}-{number}"
        body = json.dumps(host.definition(service, Interval=f"{self.interval_s}s")).encode()
        self.servers[number % 3].request("/v1/agent/service/register", body)
        wait_passing(self.observer, service, healthy=True)
        # Hosts fail in turn, because the host timeout does not apply if most are lost together.
        sleep_until(time.monotonic() + number * self.interval_s)
        probed_at = self.wait_regular_probe(host)
        sleep_until(probed_at + (number + 0.5) / self.count * self.interval_s)
        failed_at = FAILURES[kind](host)
        omitted_at = wait_passing(self.observer, service, healthy=False)
        if omitted_at - failed_at < 1:
            raise Wrong(f"{self.name}: {service} was omitted before its failure could be noticed")
        if host.probes[-1] != probed_at:
            raise Wrong(f"{self.name}: {service} failed after a further probe; the machine is busy")
        self.servers[number % 3].request(f"/v1/agent/service/deregister/{service}", b"")
        return omitted_at - failed_at

    def run(self) -> dict[str, Row]:
        delays = concurrently(partial(self.measure_failure, *key) for key in self.hosts)
        samples: dict[str, list[float]] = {kind: [] for kind in FAILURES}
        for (kind, _), delay in zip(self.hosts, delays, strict=True):
            samples[kind].append(delay)
        return {
            kind: sampled(f"silent-{kind}-{self.name}", values, "s", digits=3)
            for kind, values in samples.items()
        }


def measure(bench: Bench) -> list[Row]:
    names = [name for name in SETTINGS if name != "consul" or find_peer("Consul")]
    with ExitStack() as stack:
        folder = stack.enter_context(tempfile.TemporaryDirectory(prefix="s", dir=bench.folder))
        network = stack.enter_context(closing(Network(create_server=None)))
        create_host = stack.enter_context(service_hosts(network))
        variants = [Variant(bench, Path(folder), name) for name in names]
        for variant in variants:
            variant.start(stack, create_host)
        rows = dict(zip(names, concurrently(variant.run for variant in variants), strict=True))
    for kind, consul in rows.get("consul", {}).items():
        for name in ("default", "host-timeout"):
            rows[name][kind].target = f"≤ {consul.value + MARGIN_S:.1f} s (Consul + {MARGIN_S} s)"
    rows["host-timeout"]["lost"].target = f"≤ {HOST_TIMEOUT_S + MARGIN_S} s"
    return [rows[name][kind] for kind in FAILURES for name in names]


@case("silent", f"≤ Consul + {MARGIN_S} s")
def silent(bench: Bench, name: str, _target: str) -> list[Row]:
    if not NFT:
        return [Row(name, "", figure="needs nftables")]
    return in_namespace(name, partial(measure, bench))
