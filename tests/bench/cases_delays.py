"""The time from an event at an instance until lookups and gateways are right.

Each variant has three servers, a client agent and its own instances. The variants run at the same
time. An instance is the only one of its service, so each event changes one lookup and one route.

The check of an instance probes a real process. Its registered port belongs to another server, which
always responds. A gateway therefore returns 200 exactly while it selects the instance. Requests to
a dead process would fail, or be retried, before the gateway has applied the change.
"""

from __future__ import annotations

import http.client
import json
import os
import signal
import subprocess
import sys
import tempfile
import threading
import time
from collections import defaultdict
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any, TypeVar

import dns.message
import dns.query

from tests.bench.cases import case
from tests.bench.kit import Bench, Row, Wrong
from tests.bench.peers import Member, find_peer, in_namespace, wait_for_leader
from tests.bench.rounds import sampled
from tests.interop.gateways import apisix, apisix_sync, caddy, envoy, haproxy, kong, nginx, traefik
from tests.interop.gateways.gateway import Gateway
from tests.interop.gateways.services import Service, stop_services
from tests.support.harness import until
from tests.support.ports import free_ports

T = TypeVar("T")

EVENTS = ("register", "kill", "restart")
CHECK_TIMEOUT_S = 2
RESTART_AFTER_S = (2.5, 3.5)  # the range, from the time at which the failure is visible
SPACING_S = 2.7  # between two changes, so that each is isolated at the gateways
DNS_POLL_S, GATEWAY_POLL_S = 0.005, 0.05  # more requests would slow down the reloads
CONFIRMATIONS = 3  # right results in a row; the old workers of a gateway also accept requests
PATIENCE_S = 60
TARGETS_S = {  # at ?passing
    ("register", "default"): 0.25,
    ("register", "watch"): 0.25,
    ("kill", "watch"): 0.25,
    ("restart", "default"): 1.0,
    ("restart", "watch"): 1.0,
}
# These gateways have a target of 1 s more. The others run only in the variant "watch", and with a
# low priority, because all gateways apply a change at the same time.
WITH_TARGET = ("nginx", "haproxy", "caddy", "apisix", "apisix-sync")

# An HTTP/1.1 server with keep-alive. It prints the time when it listens, and that of each request.
PROCESS = """
import os, socket, sys, threading, time
def report():
    os.write(1, b"%f\\n" % time.monotonic())
def serve(connection):
    for line in connection.makefile("rb"):
        if line == b"\\r\\n":
            report()
            connection.sendall(b"HTTP/1.1 200 OK\\r\\nContent-Length: 0\\r\\n\\r\\n")
listener = socket.create_server(("127.0.0.1", int(sys.argv[1])))
report()
while True:
    threading.Thread(target=serve, args=[listener.accept()[0]]).start()
"""


class Fabio(Gateway):
    """Fabio reads its routes from tags, through Consul's API."""

    @classmethod
    def versions(cls) -> list[tuple[str, str | None]]:
        return [("FABIO", os.environ.get("FABIO"))]

    def start(self, registry: Any, folder: str) -> None:
        self.prepare(registry, folder)
        flags = [
            f"-proxy.addr=127.0.0.1:{self.port}",
            f"-ui.addr=127.0.0.1:{free_ports(1)[0]}",
            f"-registry.consul.addr={registry.http_address}",
            "-registry.consul.register.enabled=false",
            "-insecure",  # it allows the user root
        ]
        self.spawn([self.program, *flags], "fabio.log")


# By the name in the rows: the label on the page, and the driver.
GATEWAYS: dict[str, tuple[str, type[Gateway]]] = {
    "nginx": ("nginx", nginx.Driver),
    "haproxy": ("HAProxy", haproxy.Driver),
    "caddy": ("Caddy", caddy.Driver),
    "apisix-sync": ("APISIX with `routes sync`", apisix_sync.Driver),
    "apisix": ("APISIX, standalone", apisix.Driver),
    "kong": ("Kong, without a database", kong.Driver),
    "envoy": ("Envoy", envoy.Driver),
    "traefik": ("Traefik", traefik.Driver),
    "fabio": ("Fabio", Fabio),
}


def find_gateway(name: str) -> str | None:
    return next((program for _, program in GATEWAYS[name][1].versions() if program), None)


def concurrently(calls: Iterable[Callable[[], T]]) -> list[T]:
    with ThreadPoolExecutor(64) as pool:
        return [future.result() for future in [pool.submit(call) for call in calls]]


def sleep_until(moment: float) -> None:
    time.sleep(max(0.0, moment - time.monotonic()))


def first_right(description: str, is_right: Callable[[], bool], poll_s: float) -> float:
    """Poll, and return the time of the first of CONFIRMATIONS right results in a row."""
    times: list[float] = []

    def confirmed() -> bool:
        earlier = times[:]
        times.clear()  # an error also ends the series
        if is_right():
            times.extend([*earlier, time.monotonic()])
        return len(times) == CONFIRMATIONS

    until(description, confirmed, PATIENCE_S, poll_s)
    return times[0]


def get(port: int, path: str) -> tuple[http.client.HTTPResponse, bytes]:
    with closing(http.client.HTTPConnection("127.0.0.1", port, timeout=PATIENCE_S)) as connection:
        connection.request("GET", path)
        response = connection.getresponse()
        return response, response.read()


def wait_passing(server: Member, service: str, healthy: bool) -> float:
    """Follow ?passing with blocking queries, and return the time of the right result."""
    index, deadline = "0", time.monotonic() + PATIENCE_S
    while time.monotonic() < deadline:
        path = f"/v1/health/service/{service}?passing&wait=20s&index={index}"
        response, body = get(server.port(8500), path)
        if response.status != 200:
            raise Wrong(f"{server.product} at {server.host}: GET {path}: status {response.status}")
        if bool(json.loads(body)) == healthy:
            return time.monotonic()
        index = response.headers["X-Consul-Index"]
    raise Wrong(f"{server.product} at {server.host}: ?passing did not follow {service}")


class Instance:
    """The process that a check probes."""

    def __init__(self, name: str, owner: Member, share: float) -> None:
        self.name, self.owner = name, owner
        self.share = share  # from 0 to 1; it spreads the instances over each range of times
        [self.port] = free_ports(1)
        self.probes: list[float] = []
        self.start()

    def start(self) -> float:
        """Start the process, and return the time at which it listens."""
        command = [sys.executable, "-IS", "-c", PROCESS, str(self.port)]
        self.process = subprocess.Popen(command, stdout=subprocess.PIPE)
        assert self.process.stdout
        listens_at = float(self.process.stdout.readline())
        threading.Thread(target=self.read_probes, args=[self.process.stdout], daemon=True).start()
        return listens_at

    def read_probes(self, pipe: Any) -> None:
        with pipe:
            for line in pipe:
                self.probes.append(float(line))

    def send(self, number: signal.Signals) -> float:
        """Send a signal, and return its time."""
        sent_at = time.monotonic()
        self.process.send_signal(number)
        return sent_at

    def close(self) -> None:
        self.process.kill()
        self.process.wait()

    def next_probe(self) -> float:
        """Wait for a regular probe, and return its time."""
        count = len(self.probes)
        until(f"a probe of {self.name}", lambda: len(self.probes) > count, PATIENCE_S)
        return self.probes[-1]


class Site:
    """The cluster, gateways and instances of one variant: default, watch or consul."""

    def __init__(self, bench: Bench, stack: ExitStack, folder: Path, variant: str, number: int):
        self.stack, self.folder, self.variant = stack, folder, variant
        self.count, self.interval_s = (2, 2) if bench.quick else (11, 10)
        product = "Consul" if variant == "consul" else "Rollcall"
        program = find_peer(product) if variant == "consul" else bench.binary
        settings = {"check_connection_watch": True} if variant == "watch" else {}
        hosts = [f"127.0.0.{number * 10 + n}" for n in range(1, 5)]
        *self.servers, self.agent = (
            Member(product, str(program), host, hosts[:3], folder / host, settings)
            for host in hosts
        )
        self.gateways: dict[str, Gateway] = {}
        self.instances: list[Instance] = []
        self.samples: dict[tuple[str, str], list[float]] = defaultdict(list)
        self.backend = Service("backend")
        stack.callback(stop_services, [self.backend])

    def start(self) -> None:
        for member in (*self.servers, self.agent):
            self.stack.callback(member.kill)
            member.start()
        leader = wait_for_leader(self.servers)
        self.observer = next(server for server in self.servers if server is not leader)
        self.register("warm-up", self.observer, {"TTL": "1h", "Status": "passing"})
        for name in {"default": WITH_TARGET, "watch": GATEWAYS, "consul": ()}[self.variant]:
            if program := find_gateway(name):
                self.start_gateway(name, program)
        for n in range(self.count):
            # The factor separates an instance's share from the phase of its registration.
            share = (n * 5 % self.count + 0.5) / self.count
            self.instances.append(Instance(f"web-{n}", self.servers[n % 3], share))
            self.stack.callback(self.instances[-1].close)
        self.observe("warm-up", healthy=True)

    def start_gateway(self, name: str, program: str) -> None:
        gateway = self.gateways[name] = GATEWAYS[name][1](program)
        gateway.ca_file = "/etc/ssl/certs/ca-certificates.crt"  # as in nginx's guide
        self.stack.callback(gateway.stop)
        registry: Any = SimpleNamespace(
            binary=self.observer.program,
            http_address=self.observer.address,
            http_port=self.observer.port(8500),
            dns_port=self.observer.port(8600),
        )
        gateway.start(registry, str(self.folder / f"{self.variant}-{name}"))
        for process in gateway.procs if name not in WITH_TARGET else ():
            os.setpriority(os.PRIO_PGRP, process.pid, 10)

    def register(self, name: str, owner: Member, check: dict[str, str]) -> None:
        body = {"Name": name, "Address": "127.0.0.1", "Port": self.backend.port, "Check": check}
        routes = {"Meta": {"route-x": f"/{name}/*"}, "Tags": [f"urlprefix-/tag/{name}/"]}
        owner.request("/v1/agent/service/register", json.dumps(body | routes).encode())

    # ---- observations ----

    def is_right(self, point: str, service: str, healthy: bool) -> bool:
        if point == "dns":
            query = dns.message.make_query(f"{service}.service.consul", "A")
            answer = dns.query.udp(query, "127.0.0.1", PATIENCE_S, self.agent.port(8600)).answer
            return bool(answer) == healthy
        path = f"/tag/{service}/" if point == "fabio" else f"/{service}/"
        status = get(self.gateways[point].port, path)[0].status
        return status == 200 if healthy else status in (404, 502, 503)

    def observe(self, service: str, healthy: bool) -> dict[str, float]:
        """Return the time at which each point is right. Polling starts when ?passing is right."""
        passing_at, points = wait_passing(self.observer, service, healthy), ["dns", *self.gateways]
        times = concurrently(
            partial(
                first_right,
                f"{service} at {point} ({self.variant})",
                partial(self.is_right, point, service, healthy),
                DNS_POLL_S if point == "dns" else GATEWAY_POLL_S,
            )
            for point in points
        )
        return {"passing": passing_at, **dict(zip(points, times, strict=True))}

    def record(self, event: str, instance: Instance, event_at: float) -> float:
        """Record the delays of an event, and return the time at which ?passing was right."""
        times = self.observe(instance.name, healthy=event in ("register", "restart"))
        for point, right_at in times.items():
            self.samples[event, point].append(right_at - event_at)
        return times["passing"]

    # ---- events ----

    def register_at(self, instance: Instance, moment: float) -> None:
        check = {"HTTP": f"http://127.0.0.1:{instance.port}/", "Interval": f"{self.interval_s}s"}
        sleep_until(moment)
        sent_at = time.monotonic()
        self.register(instance.name, instance.owner, check | {"Timeout": f"{CHECK_TIMEOUT_S}s"})
        self.record("register", instance, sent_at)

    def kill_at(self, instance: Instance, moment: float) -> None:
        sleep_until(moment)
        visible_at = self.record("kill", instance, instance.send(signal.SIGKILL))
        instance.close()
        shortest, longest = RESTART_AFTER_S
        sleep_until(visible_at + shortest + instance.share * (longest - shortest))
        self.record("restart", instance, instance.start())

    def schedule(self, spacing_s: float, seen_at_once: bool) -> dict[Instance, float]:
        """Return the time of each instance's failure, which is its share of the interval before a
        probe. The failures become visible at least spacing_s apart."""
        probes = concurrently(instance.next_probe for instance in self.instances)
        leads = {instance: instance.share * self.interval_s for instance in self.instances}
        visible = {
            instance: probe_at - leads[instance] * seen_at_once
            for instance, probe_at in zip(self.instances, probes, strict=True)
        }
        free_at = time.monotonic() + (SPACING_S if seen_at_once else self.interval_s)
        moments = {}
        while visible:
            waits = {each: (at - free_at) % self.interval_s for each, at in visible.items()}
            instance = min(waits, key=waits.__getitem__)
            visible_at = free_at + waits[instance]
            moments[instance] = visible_at - leads[instance] * (not seen_at_once)
            free_at = visible_at + spacing_s
            del visible[instance]
        return moments

    def run(self) -> None:
        # The gateways of the two variants share the cores, so their registrations alternate.
        begin = time.monotonic() + SPACING_S * (1.5 if self.variant == "watch" else 1)
        concurrently(
            partial(self.register_at, instance, begin + n * SPACING_S)
            for n, instance in enumerate(self.instances)
        )
        kills = self.schedule(RESTART_AFTER_S[1] + SPACING_S, self.variant == "watch")
        concurrently(partial(self.kill_at, *each) for each in kills.items())

    def target(self, event: str, point: str) -> str:
        limit_s = TARGETS_S.get((event, self.variant))
        if limit_s is None or point not in ("passing", *WITH_TARGET):
            return ""
        return f"≤ {limit_s + (point != 'passing'):g} s"

    def rows(self) -> list[Row]:
        return [
            sampled(f"delays-{event}-{point}-{self.variant}", times, "s", self.target(event, point))
            for (event, point), times in self.samples.items()
        ]


def measure(bench: Bench) -> list[Row]:
    variants = ["default", "watch", *(["consul"] if find_peer("Consul") else [])]
    with ExitStack() as stack:
        folder = stack.enter_context(tempfile.TemporaryDirectory(prefix="d", dir=bench.folder))
        sites = [Site(bench, stack, Path(folder), name, n) for n, name in enumerate(variants)]
        for site in sites:
            site.start()  # on this thread, because Envoy exits with the thread that started it
        concurrently(site.run for site in sites)
    missing = [name for name in GATEWAYS if not find_gateway(name)]
    skipped = [Row(f"delays-{name}", "", figure="skipped: not installed") for name in missing]
    return [*(row for site in sites for row in site.rows()), *skipped]


@case("delays")
def delays(bench: Bench, name: str, _target: str) -> list[Row]:
    return in_namespace(name, partial(measure, bench))
