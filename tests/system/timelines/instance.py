"""A simulated service. It sends each request to both products, and both probe the same port."""

import contextlib
import socket
import threading

from tests.system.timelines.deployments import INSTANCE_PREFIX, QUIET_SERVICE, SERVICES
from tests.system.timelines.life import (
    DETECTION_S,
    FALL,
    HTTP,
    INTERVAL_S,
    RECOVERY_S,
    RISE,
    TCP,
    TIMER_S,
    TTL,
)

PORT = 8080


class Instance:
    """Plays a Life, whose events name the methods without arguments."""

    def __init__(self, number, life, deployments):
        self.number, self.life, self.deployments = number, life, deployments
        self.id = f"instance-{number}"
        self.name = SERVICES[number % len(SERVICES)]
        self.moves = self.locks = 0
        self.listeners = {}  # by address; empty unless the instance serves
        self.warning = False
        self.awaiting_locks = []  # deployments
        self.sessions = {}  # the TTL session to renew in each deployment

    @property
    def address(self):
        return f"{INSTANCE_PREFIX}.{self.moves}.{self.number}"

    def definition(self):
        """Return the definition for the API or for a file."""
        probe = {"interval": f"{INTERVAL_S}s", "timeout": "30s"}
        http = {"http": f"http://{self.address}:{PORT}/", **probe}
        timer = {"deregister_critical_service_after": f"{TIMER_S}s"}
        fall, rise = "FailuresBeforeCritical", "SuccessBeforePassing"
        if self.life.in_file:
            fall, rise = "failures_before_critical", "success_before_passing"
        check = {
            HTTP: http | timer,
            TCP: {"tcp": f"{self.address}:{PORT}"} | probe | timer,
            TTL: {"ttl": f"{DETECTION_S}s"} | timer,
            FALL: http | timer | {fall: DETECTION_S // INTERVAL_S + 1},
            RISE: http | {rise: RECOVERY_S // INTERVAL_S},
        }[self.life.kind]
        if self.life.status:
            check["status"] = self.life.status
        service = {"id": self.id, "name": self.name, "address": self.address, "port": PORT}
        return service | {"check": check}

    def send(self, deployment, path, body=None):
        """Send a PUT. A rejection is not an error here, because the lookups show its effect."""
        api = deployment.agent if self.life.in_file else deployment.api
        return api.request("PUT", f"/v1/{path}", body, source=self.address)

    def register(self):
        for deployment in self.deployments:
            if self.life.in_file:
                deployment.files[self.id] = self.definition()
            else:
                response = self.send(deployment, "agent/service/register", self.definition())
                assert response.status == 200, response.text

    def deregister(self):
        for deployment in self.deployments:
            if self.life.in_file:
                del deployment.files[self.id]
            else:
                self.send(deployment, f"agent/service/deregister/{self.id}")

    def drain(self):
        for deployment in self.deployments:
            self.send(deployment, f"agent/service/maintenance/{self.id}?enable=true")

    def release(self):
        for deployment in self.deployments:
            self.send(deployment, f"agent/service/maintenance/{self.id}?enable=false")

    def move(self):
        self.moves += 1

    def rename(self):
        self.name = SERVICES[SERVICES.index(self.name) - 1]

    def rename_to_quiet(self):
        self.name = QUIET_SERVICE

    def warn(self):
        self.warning = True

    def serve(self):
        self.warning = False
        if self.address not in self.listeners:
            listener = self.listeners[self.address] = socket.create_server((self.address, PORT))
            threading.Thread(target=self.respond_to_probes, args=[listener], daemon=True).start()

    def respond_to_probes(self, listener):
        with listener, contextlib.suppress(OSError):  # pause() makes accept() fail
            while True:
                connection, _ = listener.accept()
                with connection, contextlib.suppress(OSError):
                    if connection.recv(65536):
                        status = b"429 Busy" if self.warning else b"200 OK"
                        connection.sendall(b"HTTP/1.0 %s\r\nContent-Length: 0\r\n\r\n" % status)

    def pause(self):
        """Refuse probes, and send no heartbeats."""
        while self.listeners:
            self.listeners.popitem()[1].shutdown(socket.SHUT_RDWR)

    def crash(self):
        self.pause()
        self.awaiting_locks, self.sessions = [], {}

    def lock(self):
        """Acquire new locks as soon as the check allows it, and abandon the earlier ones."""
        self.locks += 1
        self.awaiting_locks = list(self.deployments)

    def acquire(self, deployment, kind, session):
        """Create a session with a lock. Return its ID, or None if the session is rejected."""
        response = self.send(deployment, "session/create", session)
        if response.status != 200:
            return None
        session_id = response.json()["ID"]
        key = f"locks/{self.number}/{kind}-lock-{self.locks}"
        self.send(deployment, f"kv/{key}?acquire={session_id}")
        return session_id

    def heartbeat(self):
        """Do the periodic work of a serving instance."""
        check_id = f"service:{self.id}"
        with_check = {"TTL": "1h", "ServiceChecks": [{"ID": check_id}]}
        with_ttl = {"TTL": f"{DETECTION_S // 2}s"}  # a session lasts twice its TTL
        for deployment in self.deployments if self.listeners else ():
            if self.life.kind == TTL:
                verb = "warn" if self.warning else "pass"
                self.send(deployment, f"agent/check/{verb}/{check_id}")
            if deployment in self.awaiting_locks and self.acquire(deployment, "check", with_check):
                self.awaiting_locks.remove(deployment)
                if self.life.kind == TTL:
                    self.sessions[deployment] = self.acquire(deployment, "ttl", with_ttl)
            elif session_id := self.sessions.get(deployment):
                self.send(deployment, f"session/renew/{session_id}")
