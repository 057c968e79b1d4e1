"""?passing, DNS and nginx follow real services that are killed, frozen, cut off and restarted.

Each instance is a process on its own host, and the only instance of its service. A registrar
repeats all registrations through a round-robin HAProxy, also while an instance is down. Half of
the instances have the connection watch, and with it the host timeout.

Observers record their results throughout. Each event must reach each observer within its target,
and the result must then stay right until the next event.
"""

import contextlib
import http.client
import itertools
import math
import os
import random
import statistics
import threading
import time
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import partial
from types import SimpleNamespace

import pytest

from tests.interop.gateways import nginx
from tests.support.availability import request_once, wait_healthy
from tests.support.balancer import balancer, find_balancer
from tests.support.harness import until
from tests.support.ports import free_ports
from tests.support.service_host import ServiceHost, service_hosts
from tests.system.health.event_timeline import RESTART, Event, follow
from tests.system.health.probe_helpers import create_certificate

pytestmark = [pytest.mark.long, pytest.mark.release, pytest.mark.exclusive]

EVENTS = int(os.environ.get("SERVICE_EVENTS", "48"))  # each failure and its restart are two
MAX_INSTANCES = 60
SPACING_S = 2.3  # between two failures, on different instances
INTERVAL_S, TIMEOUT_S, HOST_TIMEOUT_S = 10, 10, 3  # the timeout is the default
MARGIN_S = 1
REGISTRATION_PERIODS_S = (3, 7, 15)
DOWN_S = (1.5, 3)  # the range, from the time at which all observers omit the instance
FAILURES = {
    "kill": ServiceHost.kill,
    "freeze": ServiceHost.freeze,
    "cut off": ServiceHost.disconnect,
}
# The time that each observer may add to a target. DNS is polled. The gateway's updater pauses for
# 1 s after each reload, and has another second for the next reload.
OBSERVERS = {"?passing": 0, "DNS": 0.25, "nginx": 2}
RELOAD_OVERLAP_S = 1  # the old workers of nginx accept requests for a moment after a reload
FAST_POLL_S, SLOW_POLL_S = 0.05, 2


def failure_target_s(kind, is_watched, next_probe_s):
    """Return the time until ?passing must omit an instance whose next probe is in next_probe_s."""
    if is_watched and kind != "freeze":
        return (HOST_TIMEOUT_S if kind == "cut off" else 0) + MARGIN_S
    return next_probe_s + (0 if kind == "kill" else TIMEOUT_S) + MARGIN_S


def restart_target_s(kind):
    """Early probes follow a refused connection. After a silent failure, a regular probe decides,
    and the probe before it may have to time out first."""
    return {"kill": 0, "freeze": INTERVAL_S, "cut off": TIMEOUT_S + INTERVAL_S}[kind] + MARGIN_S


class Gateway(nginx.Driver):
    """nginx as in its guide. A header tells a failed instance from one that is not selected."""

    def http_settings(self):
        return "add_header Upstream $upstream_addr always;\n" + super().http_settings()


class Instance:
    def __init__(self, number, new_host, reader, gateway):
        self.host = new_host("GRPC" if number % 2 else "HTTP")
        self.is_watched = number % 4 >= 2
        self.name, self.reader, self.gateway = f"service{number}", reader, gateway
        self.events, self.samples = [], {observer: [] for observer in OBSERVERS}
        self.index, self.changed = 0, threading.Event()

    def register(self, front):
        definition = self.host.definition(self.name, Interval=f"{INTERVAL_S}s")
        route = f"/{self.name}/*" + (" scheme=grpc" if self.host.protocol == "GRPC" else "")
        definition["Meta"] = {"route-all": route, "connection-watch": str(self.is_watched).lower()}
        response = request_once(front, "PUT", "/v1/agent/service/register", definition)
        assert response.status == 200, f"registration of {self.name}: {response.text}"

    # ---- observations ----

    def record(self, observer, is_listed):
        if is_listed is not None:
            self.samples[observer].append((time.monotonic(), is_listed))

    def latest(self, observer):
        return self.samples[observer][-1][1] if self.samples[observer] else None

    def watch_passing(self):
        path = f"/v1/health/service/{self.name}?passing&wait=5s&index={self.index}"
        response = self.reader.request("GET", path)
        assert response.status == 200, f"GET {path}: {response.text}"
        self.index, previous = response.headers["X-Consul-Index"], self.latest("?passing")
        self.record("?passing", bool(response.json()))
        if self.latest("?passing") != previous:
            self.changed.set()

    def is_in_dns(self):
        answer = self.reader.query(f"{self.name}.service.consul").answer
        return self.host.address in [record.address for records in answer for record in records]

    def is_selected(self):
        """Send a request through the gateway. Return None if there is no response."""
        call = ("GET", f"/{self.name}/Call", None, {})
        if self.host.protocol == "GRPC":
            headers = {"Content-Type": "application/grpc", "TE": "trailers"}
            call = ("POST", call[1], bytes(5), headers)  # an empty message
        connection = http.client.HTTPConnection("127.0.0.1", self.gateway.port, 0.25)
        with contextlib.closing(connection), contextlib.suppress(TimeoutError, ConnectionError):
            connection.request(*call)
            response = connection.getresponse()
            if self.host.address + ":" not in response.headers.get("Upstream", ""):
                return False
            # The failed request of a selected instance does not prove that a restart is visible.
            return True if response.status == 200 or not self.latest("?passing") else None
        return None

    def poll(self):
        """Poll DNS and the gateway: quickly after ?passing has changed, and otherwise slowly."""
        self.changed.clear()
        self.record("DNS", self.is_in_dns())
        self.record("nginx", self.is_selected())
        is_settled = self.is_everywhere(self.latest("?passing"))
        self.changed.wait(SLOW_POLL_S if is_settled else FAST_POLL_S)

    def is_everywhere(self, is_listed):
        """Return whether all observers agree. The gateway needs three equal results in a row."""
        at_gateway = [listed for _, listed in self.samples["nginx"][-3:]]
        return [self.latest("?passing"), self.latest("DNS"), *at_gateway] == [is_listed] * 5

    def wait_everywhere(self, is_listed):
        description = f"{self.name} to be {'listed' if is_listed else 'omitted'}"
        until(description, lambda: self.is_everywhere(is_listed), 90, 0.25)

    # ---- events ----

    def wait_steady(self, server_addresses):
        """Wait for a regular probe, from which the next one is known, and for the watch."""
        count = len(self.host.probes)
        until(f"a probe of {self.name}", lambda: len(self.host.probes) > count, interval_s=0.25)
        time.sleep(1)  # the probe ends, so that only a watched connection remains
        if self.is_watched:
            until(f"a watch of {self.name}", lambda: self.host.peers() & server_addresses, 90, 2)

    def fail_and_restart(self, kind, down_s):
        label = kind + (", watched" if self.is_watched else "")
        failed_at = FAILURES[kind](self.host)
        try:
            self.wait_everywhere(is_listed=False)
        finally:  # by now, the last probe before the failure has been read
            next_probe_s = max(0, self.host.probes[-1] + INTERVAL_S - failed_at)
            target_s = failure_target_s(kind, self.is_watched, next_probe_s)
            self.events.append(Event(kind, label, failed_at, target_s))
        time.sleep(down_s)  # the rest of the outage
        self.host.kill()
        restarted_at = self.host.start()
        if kind == "cut off":
            restarted_at = self.host.reconnect()
        self.events.append(
            Event(RESTART, f"restart after {kind}", restarted_at, restart_target_s(kind))
        )
        self.wait_everywhere(is_listed=True)

    def run(self, schedule, server_addresses):
        for moment, kind, phase_s, down_s in schedule:
            time.sleep(max(0, moment - time.monotonic()))  # spreads the failures over the run
            self.wait_steady(server_addresses)
            time.sleep(phase_s)  # spreads the failures over the interval
            self.fail_and_restart(kind, down_s)


@contextlib.contextmanager
def repeating_all(actions):
    """Repeat each (action, pause_s) on its own thread. All threads stop at the same time."""
    stopping = threading.Event()

    def repeat(action, pause_s):
        action()
        while not stopping.wait(pause_s):
            action()

    with ThreadPoolExecutor(len(actions)) as pool:
        futures = [pool.submit(repeat, *each) for each in actions]
        try:
            yield
        finally:
            stopping.set()
    for future in futures:
        future.result()


def plan(n_instances, rng):
    """Return the failures of each instance. Each combination of kind, protocol and watch occurs."""
    schedules, begin = [[] for _ in range(n_instances)], time.monotonic()
    for number in range(math.ceil(EVENTS / 2)):
        turn, instance = divmod(number, n_instances)
        kind = list(FAILURES)[(instance // 4 + turn) % len(FAILURES)]
        times = rng.uniform(0, INTERVAL_S), rng.uniform(*DOWN_S)
        schedules[instance].append((begin + number * SPACING_S, kind, *times))
    return schedules


def evaluate(instances, begin):
    """Print the counts and delays, and return the violations."""
    delays, violations = defaultdict(list), []
    for instance, (observer, added_s) in itertools.product(instances, OBSERVERS.items()):
        start = Event(RESTART, "start of the run", begin, math.inf)
        events = [start, *(replace(e, target_s=e.target_s + added_s) for e in instance.events)]
        samples = [(begin, True), *instance.samples[observer]]
        overlap_s = RELOAD_OVERLAP_S if observer == "nginx" else 0
        for event, delay_s, violation in follow(events, samples, overlap_s):
            if event is not start:
                delays[event.label, observer].append((delay_s, delay_s > event.target_s))
            if violation:
                where = f"{instance.name} ({instance.host.protocol}) at {observer}"
                violations.append(f"{event.at - begin:.0f} s: {where}: {violation}")
    print(f"\n{'Event':22} {'Observer':9} {'Count':>5} {'Median':>9} {'Longest':>9} {'Late':>5}")
    for (label, observer), results in sorted(delays.items(), key=lambda item: item[0][0]):
        times, late = zip(*results, strict=True)
        figures = f"{statistics.median(times):7.2f} s {max(times):7.2f} s"
        print(f"{label:22} {observer:9} {len(times):5} {figures} {sum(late):5}")
    omitted = sum("omitted while healthy" in violation for violation in violations)
    print(
        f"{sum(len(instance.events) for instance in instances)} events on {len(instances)}",
        f"instances in {time.monotonic() - begin:.0f} s; {omitted} omissions of a healthy instance",
    )
    print("\n".join(violations))
    return violations


def test_lookups_and_gateway_follow_each_event(network, tmp_path, seed):
    rng = random.Random(seed)
    servers = network.cluster(config={"check_host_timeout": f"{HOST_TIMEOUT_S}s"})
    wait_healthy(servers)
    with contextlib.ExitStack() as stack:
        [port] = free_ports(1)
        front = stack.enter_context(
            balancer("haproxy", servers, "127.0.0.1", port, tmp_path, round_robin=True)
        )
        gateway = Gateway(find_balancer("nginx"))
        gateway.ca_file = str(create_certificate(tmp_path))  # all system CAs would slow reloads
        stack.callback(gateway.stop)
        registry = SimpleNamespace(binary=servers[0].binary, http_port=port, dns_port=0)
        gateway.start(registry, tmp_path / "gateway")
        new_host = stack.enter_context(service_hosts(network))
        count = min(MAX_INSTANCES, math.ceil(EVENTS / 2))
        instances = [Instance(n, new_host, servers[n % 3], gateway) for n in range(count)]
        actions = []
        for instance in instances:
            actions.append((partial(instance.register, front), rng.choice(REGISTRATION_PERIODS_S)))
            actions += [(instance.watch_passing, 0), (instance.poll, 0)]
        stack.enter_context(repeating_all(actions))
        for instance in instances:
            instance.wait_everywhere(is_listed=True)
        begin, addresses = time.monotonic(), {node.host for node in servers}
        with ThreadPoolExecutor(count) as pool:
            pairs = zip(instances, plan(count, rng), strict=True)
            runs = [pool.submit(instance.run, schedule, addresses) for instance, schedule in pairs]
        violations = evaluate(instances, begin)
    assert not [run.exception() for run in runs if run.exception()]
    assert not violations, f"{len(violations)} violations, the first: {violations[0]}"
