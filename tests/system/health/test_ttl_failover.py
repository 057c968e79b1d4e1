"""No TTL check expires when leaders crash, because the new owner grants a full TTL.

TTL_CHECKS and TTL_KILLS set the size. With TTL_CHECKS, one server owns all checks, and only the
other servers lead and crash: a few connections carry all heartbeats, and would all wait for a
check that is moving.
"""

import collections
import contextlib
import itertools
import json
import os
import re
import selectors
import socket
import threading
import time
from pathlib import Path

import pytest

from tests.support.availability import wait_healthy
from tests.support.harness import until

pytestmark = [pytest.mark.long, pytest.mark.release]

SINGLE_OWNER = "TTL_CHECKS" in os.environ
CHECKS = int(os.environ.get("TTL_CHECKS", "2000"))
KILLS = int(os.environ.get("TTL_KILLS", "2"))
INTERVAL_S, BATCH_SIZE, CONNECTIONS = 10, 10, 96
RESPONSE_HEADER = re.compile(
    rb"HTTP/1\.1 (\d+).*?\r\nContent-Length: (\d+)\r\n(?:.*?\r\n)??\r\n", re.DOTALL | re.IGNORECASE
)


def complete_statuses(received):
    statuses, offset = [], 0
    while header := RESPONSE_HEADER.match(received, offset):
        offset = header.end() + int(header[2])
        if offset > len(received):
            break
        statuses.append(int(header[1]))
    return statuses


class PipelinedLoad(threading.Thread):
    """Sends batches of pipelined requests. An interrupted batch is sent to another server.

    Each batch is sent once as soon as possible or, with interval_s, once in each interval.
    """

    def __init__(self, servers, requests, interval_s=None):
        super().__init__(daemon=True)
        self.servers, self.interval_s = itertools.cycle(servers), interval_s
        self.batches = [requests[n : n + BATCH_SIZE] for n in range(0, len(requests), BATCH_SIZE)]
        self.sent, self.stopping, self.finished = 0, False, False
        self.statuses = collections.Counter()
        self.selector, self.idle = selectors.DefaultSelector(), []
        self.start()

    def connect(self):
        def to_any_server():
            for node in itertools.islice(self.servers, 3):
                with contextlib.suppress(OSError):
                    return socket.create_connection((node.host, node.http_port), timeout=15)
            return None

        return until("a connection", to_any_server)

    def send(self, connection, batch):
        # After a failure, receive() sees the closed connection and sends the batch again.
        with contextlib.suppress(OSError):
            connection.sendall(b"".join(batch))
        self.selector.register(connection, selectors.EVENT_READ, (batch, bytearray()))

    def receive(self, connection, batch, received):
        try:
            data = connection.recv(65536)
        except OSError:
            data = b""
        received += data
        statuses = complete_statuses(received)
        if data and len(statuses) < len(batch):
            return
        self.selector.unregister(connection)
        if data:
            self.statuses.update(statuses)
            self.idle.append(connection)
        else:
            connection.close()
            self.send(self.connect(), batch)

    def next_batch_in_s(self, started):
        """Return the time until the next batch is due, or None if there is none."""
        if self.interval_s is None:
            return 0 if self.sent < len(self.batches) else None
        due = started + self.sent * self.interval_s / len(self.batches)
        return None if self.stopping else max(0, due - time.monotonic())

    def run(self):
        self.idle += [self.connect() for _ in range(CONNECTIONS)]
        started = time.monotonic()
        while (delay_s := self.next_batch_in_s(started)) is not None or self.selector.get_map():
            if delay_s == 0 and self.idle:
                self.send(self.idle.pop(), self.batches[self.sent % len(self.batches)])
                self.sent += 1
                continue
            for key, _ in self.selector.select(1 if delay_s == 0 else delay_s):
                self.receive(key.fileobj, *key.data)
        for connection in self.idle:
            connection.close()
        self.finished = True

    def close(self):
        """Stop repeating, and wait for the outstanding responses."""
        self.stopping = True
        self.join()
        assert self.finished


def put_request(path, body=""):
    header = f"PUT {path} HTTP/1.1\r\nHost: registry\r\nContent-Length: {len(body)}\r\n\r\n"
    return (header + body).encode()


def registration(n):
    body = {"ID": f"ttl-{n}", "Name": f"web-{n % 500}", "Address": "10.9.0.1"}
    body |= {"Port": n % 60000 + 1, "Check": {"TTL": f"{2 * INTERVAL_S}s", "Status": "passing"}}
    return put_request("/v1/agent/service/register", json.dumps(body))


def cpu_seconds(servers):
    stats = (Path(f"/proc/{node.process.pid}/stat").read_text() for node in servers)
    ticks = sum(int(field) for stat in stats for field in stat.rpartition(")")[2].split()[11:13])
    return ticks / os.sysconf("SC_CLK_TCK")


def transfer_leadership_from(servers, node):
    def transferred():
        if servers.leader() is node:
            node.request("POST", "/v1/operator/raft/transfer-leader")
            time.sleep(0.5)  # leaves time for the election before the next attempt
        return servers.leader() is not node

    until("another leader", transferred)


def crash_and_restart_leader(servers):
    """The restart waits for a critical serfHealth, which follows the takeover of all instances."""
    victim = servers.leader()
    victim.kill()

    def marked_critical(node):
        checks = node.get(f"/v1/health/node/{victim.name}?filter=CheckID==serfHealth")
        return [check["Status"] for check in checks] == ["critical"]

    until("the takeover", lambda: all(marked_critical(s) for s in servers if s is not victim))
    victim.start(wait=False)
    wait_healthy(servers)


def test_no_status_changes_while_leaders_crash(cluster):
    servers = cluster(own_addresses=True)
    wait_healthy(servers)
    passes = [put_request(f"/v1/agent/check/pass/service:ttl-{n}") for n in range(CHECKS)]
    with contextlib.closing(PipelinedLoad(servers, passes, INTERVAL_S)) as heartbeats:
        owners = servers[:1] if SINGLE_OWNER else servers
        registrations = PipelinedLoad(owners, [registration(n) for n in range(CHECKS)])
        registrations.close()
        assert registrations.statuses == {200: CHECKS}
        heartbeats.statuses.clear()  # some heartbeats preceded their registration
        time.sleep(2)  # the load settles before the measurement
        cpu_s, started = cpu_seconds(servers), time.monotonic()
        time.sleep(5)  # the duration of the measurement
        load = (cpu_seconds(servers) - cpu_s) / (time.monotonic() - started)
        for _ in range(KILLS):
            if SINGLE_OWNER:
                transfer_leadership_from(servers, servers[0])
            crash_and_restart_leader(servers)

    # A heartbeat returns 500 if its owner crashes while handling it. A service would retry.
    assert set(heartbeats.statuses) <= {200, 500}
    assert not [line for node in servers for line in node.logged("Check status changed")]
    assert len(servers[0].get("/v1/health/state/passing")) == CHECKS + len(servers)
    print(f"{CHECKS // INTERVAL_S} heartbeats/s used {load:.0%} of a core on all servers together")
