"""The clients of the partial-fault suite: instances, sessions, controls and a feed subscriber."""

import collections
import contextlib
import functools
import http.client
import itertools
import json
import threading
import time
import traceback
from dataclasses import dataclass, field

from tests.support.harness import until
from tests.system.chaos import invariants
from tests.system.chaos.deployment import CONNECTION_ERRORS, HTTP_PORT, request
from tests.system.chaos.environment import (
    BALANCER,
    CLOSED_PORT,
    SERVICE_ADDRESSES,
    SERVICE_PORT,
    host_name,
)
from tests.system.chaos.invariants import CRITICAL, HEALTHY_SERVICE, PASSING, REMOVED

TTL = "10s"
PROBE = {"Interval": "1s", "Timeout": "2s"}
DEREGISTER_AFTER = "3s"
HEARTBEAT_INTERVAL_S, RENEWAL_INTERVAL_S, RETRY_PAUSE_S, REQUEST_TIMEOUT_S = 2.0, 3.0, 0.25, 2.0
WAIT_LIMIT_S = 120.0  # more than twice the longest fault
CONTROLS = ("refused", "status", "timeout", "ttl")
CONTROL_PAUSE_S = 10.0
SESSION_GENERATIONS = 2


wait_for = functools.partial(until, timeout_s=WAIT_LIMIT_S)


def call(host, method, path, body=None):
    """Return the status, body and headers of a response. The status is 0 if there is none."""
    try:
        return request(host, method, path, body and json.dumps(body), REQUEST_TIMEOUT_S)
    except CONNECTION_ERRORS:
        return 0, b"", {}


def call_until_ok(host, method, path, body=None):
    def attempt():
        response = call(host, method, path, body)
        return response if response[0] == 200 else None

    return wait_for(f"status 200 from {method} {path} at {host}", attempt)


def http_check(host, port=SERVICE_PORT):
    return {"HTTP": f"http://{host}:{port}/health", **PROBE}


def tcp_check(host):
    return {"TCP": f"{host}:{SERVICE_PORT}", **PROBE}


def register(host, service, instance_id, address, check):
    check = {**check, "Status": PASSING, "DeregisterCriticalServiceAfter": DEREGISTER_AFTER}
    body = {"Name": service, "ID": instance_id, "Address": address, "Port": 80, "Check": check}
    call_until_ok(host, "PUT", "/v1/agent/service/register", body)


@dataclass
class Instance:
    id: str
    home: object  # the server that owns the instance at the start of each fault
    address: str
    check: dict
    heartbeat_server: object = None  # None: the balancer


@dataclass
class Session:
    name: str
    id: str
    retired: threading.Event = field(default_factory=threading.Event)
    thread: threading.Thread = None


class Workload:
    def __init__(self, servers, services):
        self.servers, self.services = servers, services
        self.catalog, self.catalog_mutex = invariants.Catalog(), threading.Lock()
        self.counts, self.counts_mutex = collections.Counter(), threading.Lock()
        self.violations, self.errors = collections.deque(), collections.deque()
        self.impaired = set()  # the servers that are not expected to serve clients at the moment
        self.stopping, self.stopping_controls = threading.Event(), threading.Event()
        self.control_threads, self.control_states = [], {}
        self.permanent_sessions, self.session_generations = [], collections.deque()
        self.addresses = iter(SERVICE_ADDRESSES)
        self.instances = [i for server in servers for i in self._instances_of(server)]

    def _instances_of(self, home):
        for name, check in (("http", http_check), ("tcp", tcp_check)):
            address = next(self.addresses)
            yield Instance(f"{name}-address-{home.name}", home, address, check(address))
            address = next(self.addresses)
            yield Instance(f"{name}-name-{home.name}", home, address, check(host_name(address)))
        yield Instance(f"ttl-{home.name}", home, next(self.addresses), {"TTL": TTL})
        # The balancer would hide a cut between two followers, because a retry uses another server.
        for other in self.servers:
            if other is not home:
                name = f"ttl-{home.name}-via-{other.name}"
                yield Instance(name, home, next(self.addresses), {"TTL": TTL}, other)

    def count(self, name, amount=1):
        with self.counts_mutex:
            self.counts[name] += amount

    def spawn(self, function, *arguments):
        def run():
            try:
                function(*arguments)
            except Exception:
                self.errors.append(traceback.format_exc())

        thread = threading.Thread(target=run, daemon=True)
        thread.start()
        return thread

    def start(self):
        self.spawn(self.services.serve, self.stopping)
        self.spawn(self._follow_feed)
        self.spawn(self._write_keys)
        wait_for("the initial state in the feed", lambda: self.catalog.index)
        call_until_ok(BALANCER, "GET", "/v1/status/leader")
        for instance in self.instances:
            if "TTL" in instance.check:
                self.spawn(self._send_heartbeats, instance)
        self.permanent_sessions = self._create_sessions("permanent")
        for kind in CONTROLS:
            self.control_threads.append(self.spawn(self._run_controls, kind, next(self.addresses)))

    def prepare(self, number):
        """Give every server instances and a session, because earlier faults have moved them."""
        for instance in self.instances:
            with self.catalog_mutex:
                nodes = self.catalog.nodes(instance.id)
            if nodes != [instance.home.name]:
                self.count("instances that had moved", bool(nodes))
                host = instance.home.host
                # A probed instance moves to the receiving server only if its name changes.
                names = ["returning"] if nodes and "TTL" not in instance.check else []
                for name in *names, HEALTHY_SERVICE:
                    register(host, name, instance.id, instance.address, instance.check)
        self.session_generations.append(self._create_sessions(f"fault-{number}"))
        if len(self.session_generations) > SESSION_GENERATIONS:
            self._retire(self.session_generations.popleft())
        self.wait_for_feed()

    def wait_for_feed(self):
        _, _, headers = call_until_ok(BALANCER, "GET", "/v1/health/state/any?consistent")
        index = int(headers["X-Consul-Index"])
        wait_for(f"index {index} in the feed", lambda: self.catalog.index >= index)

    def finish(self):
        """Complete the running controls, and renew every session a last time."""
        self.stopping_controls.set()
        for thread in self.control_threads:
            thread.join()
        self._retire([*self.permanent_sessions, *itertools.chain(*self.session_generations)])
        self.wait_for_feed()

    def _write_keys(self):
        """Keep the Raft log growing, so that disk faults have an effect."""
        for number in itertools.count():
            if self.stopping.wait(0.5):
                return
            status, _, _ = call(BALANCER, "PUT", "/v1/kv/counter", {"number": number})
            self.count("writes" if status == 200 else "failed writes")

    # The feed

    def _follow_feed(self):
        for server in itertools.cycle(self.servers):
            if self.stopping.wait(0.1):
                return
            connection = http.client.HTTPConnection(server.host, HTTP_PORT, timeout=3.0)
            with contextlib.closing(connection), contextlib.suppress(*CONNECTION_ERRORS):
                self._read_feed(server, connection)
            self.catalog.disconnect()

    def _read_feed(self, server, connection):
        query = f"?from={self.catalog.index}" if self.catalog.index else ""
        if server in self.impaired:
            return
        connection.request("GET", f"/v1/x/feed{query}")
        response = connection.getresponse()
        while response.status == 200 and server not in self.impaired:
            text = response.readline()
            if not text.endswith(b"\n") or self.stopping.is_set():
                return
            with self.catalog_mutex:
                violations, transitions = self.catalog.read(json.loads(text), time.monotonic())
            self.violations.extend(violations)
            for instance_id, state in transitions:
                self.control_states.get(instance_id, []).append(state)

    # Heartbeats and sessions

    def _send_heartbeats(self, instance):
        path = f"/v1/agent/check/pass/service:{instance.id}"
        while not self.stopping.is_set():
            server = instance.heartbeat_server
            host = BALANCER if server is None or server in self.impaired else server.host
            ok = call(host, "PUT", path)[0] == 200
            self.count("heartbeats" if ok else "failed heartbeats")
            self.stopping.wait(HEARTBEAT_INTERVAL_S if ok else RETRY_PAUSE_S)

    def _create_sessions(self, label):
        sessions = []
        for server in self.servers:
            name = f"{label}-at-{server.name}"
            body = {"Name": name, "TTL": TTL}
            _, response, _ = call_until_ok(server.host, "PUT", "/v1/session/create", body)
            session = Session(name, json.loads(response)["ID"])
            session.thread = self.spawn(self._renew, session)
            sessions.append(session)
            self.count("sessions")
        return sessions

    def _renew(self, session):
        """Renew once more after the retirement, so that no invalidation is missed."""
        while not self.stopping.is_set():
            is_last = session.retired.is_set()
            status, _, _ = call(BALANCER, "PUT", f"/v1/session/renew/{session.id}")
            self.count("renewals" if status == 200 else "failed renewals")
            if violations := invariants.check_renewal(session.name, status, time.monotonic()):
                self.violations.extend(violations)
                return
            if status != 200:
                time.sleep(RETRY_PAUSE_S)  # the pause between attempts
            elif is_last:
                call_until_ok(BALANCER, "PUT", f"/v1/session/destroy/{session.id}")
                return
            else:
                session.retired.wait(RENEWAL_INTERVAL_S)

    @staticmethod
    def _retire(sessions):
        for session in sessions:
            session.retired.set()
        wait_for("the last renewals", lambda: not any(s.thread.is_alive() for s in sessions))

    # Controls

    def _run_controls(self, kind, address):
        """Register instances that really fail. Each must be removed."""
        check = {
            "refused": http_check(address, CLOSED_PORT),
            "status": http_check(host_name(address)),
            "timeout": http_check(address),
            "ttl": {"TTL": "3s"},
        }[kind]
        self.services.statuses[address] = None if kind == "timeout" else 404
        for number in itertools.count():
            instance_id = f"control-{kind}-{number}"
            states = self.control_states[instance_id] = []
            register(BALANCER, "control", instance_id, address, check)
            wait_for(
                f"the removal of the failed instance {instance_id}", lambda s=states: REMOVED in s
            )
            del self.control_states[instance_id]
            # During an election, the removal can replace a status that was not committed yet.
            was_critical = CRITICAL in states
            self.count(f"controls ({kind})" if was_critical else "controls removed directly")
            if self.stopping_controls.wait(CONTROL_PAUSE_S):
                return
