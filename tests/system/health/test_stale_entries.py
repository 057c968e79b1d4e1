"""The old entry of an instance that returns at a new address is removed, and live hosts stay.

Each test has entries that must be removed. Their removal shows that the grace period has passed
for the entries that were registered before them.
"""

import socket
from contextlib import ExitStack

import pytest

from tests.support.harness import TIMEOUT_S, until

pytestmark = pytest.mark.ci
CONFIG = {"reconnect_timeout": "10s"}
OPEN, CLOSED, UDP = 8000, 8001, 8002  # as seen at the old address


@pytest.fixture
def listen():
    with ExitStack() as stack:

        def create(address, port, kind=socket.SOCK_STREAM):
            listener = stack.enter_context(socket.socket(socket.AF_INET, kind))
            listener.bind((address, port))
            if kind == socket.SOCK_STREAM:
                listener.listen(4096)
            return listener

        yield create


def register(server, name, address, port=CLOSED, source=None, **fields):
    body = {"Name": name, "Address": address, "Port": port, **fields}
    server.put("/v1/agent/service/register", body, source=source or address)


def addresses(server, name):
    return sorted(entry["ServiceAddress"] for entry in server.get(f"/v1/catalog/service/{name}"))


def test_only_stale_entries_are_removed(network, listen):
    node = network.server(config=CONFIG)
    old, new, down = (network.add_host() for _ in range(3))
    for address, port in ((old, OPEN), (new, OPEN), (new, CLOSED)):
        listen(address, port)
    listen(old, UDP, socket.SOCK_DGRAM)
    listen(new, UDP, socket.SOCK_DGRAM)

    def tcp(address, port):
        return {"Check": {"TCP": f"{address}:{port}", "Interval": "1s"}}

    kept = {
        "listening": {"port": OPEN},
        "udp": {"port": UDP},
        "portless": {"port": 0},
        "heartbeats": {"Check": {"TTL": "1h", "Status": "passing"}},
        "failing": {"Check": {"TTL": "1h", "Status": "critical"}},
        "other-port": tcp(old, OPEN),
        "maintenance": {},
        "registered-again": {},
        "restarting": {"port": 8003},
    }
    removed = {
        "refused": {},
        "checked": tcp(old, CLOSED),
        "check-elsewhere": tcp(new, OPEN),
        "expired": {"Check": {"TTL": "1s", "Status": "passing"}},
        "expired-portless": {"port": 0, "Check": {"TTL": "1s"}},
        "host-down": {"address": down},
        "host-down-portless": {"address": down, "port": 0},
    }
    register(node, "all-down", old)
    register(node, "all-down", down)
    register(node, "newest-down", old, OPEN)
    register(node, "newest-down", down)
    register(node, "other-name", old, ID="shared")
    register(node, "another-name", new, ID="shared")
    for name, fields in (kept | removed).items():
        register(node, name, **{"address": old, **fields})
    node.put("/v1/agent/service/maintenance/maintenance?enable=true", source=old)
    network.cut(node, down)
    for name in kept | removed:
        register(node, name, new)
        if name == "registered-again":
            register(node, name, old)
        if name == "restarting":
            listen(old, 8003)

    until("the removals", lambda: all(addresses(node, name) == [new] for name in removed))
    assert {name: addresses(node, name) for name in kept} == dict.fromkeys(kept, [old, new])
    assert addresses(node, "all-down") == addresses(node, "newest-down") == [old, down]
    assert addresses(node, "other-name") == [old]
    line = f"service=refused old_address={old} new_address={new}"
    until("the log line", lambda: line in node.log())
    history = node.cli("history", "refused").stdout.decode()
    assert "its ID was registered at a new address" in history
    assert node.request("PUT", "/v1/agent/service/deregister/refused", source=old).status == 404
    assert node.cli("services", "deregister", "-id=refused").returncode == 0
    assert addresses(node, "refused") == []


def test_grace_period_begins_when_the_successor_responds(network, listen):
    node = network.server(config=CONFIG)
    old, new = (network.add_host() for _ in range(2))
    listen(new, OPEN)
    for name, port in (("late", CLOSED), ("prompt", OPEN)):
        register(node, name, old, 0, Check={"TTL": "1s"})
        register(node, name, new, port)
    until("the removal", lambda: addresses(node, "prompt") == [new])
    successor = listen(new, CLOSED)
    successor.settimeout(TIMEOUT_S)
    for _ in range(2):  # no probe would follow a removal at the first response
        successor.accept()[0].close()


@pytest.mark.long
def test_a_new_leader_removes_only_what_other_servers_confirm(network, listen):
    servers = network.cluster(3, config=CONFIG)
    old, new, registrar = (network.add_host() for _ in range(3))
    listen(new, CLOSED)
    listen(old, OPEN)
    first = servers.leader()
    one, two = servers.followers()
    for name, port in (("alive", OPEN), ("moved", CLOSED)):
        register(first, name, old, port)
        register(one, name, new)
    register(one, "by-registrar", old, source=registrar)
    register(two, "by-registrar", new, source=registrar)
    first.restart()
    leader = servers.leader()
    network.cut(leader, old)

    def are_removed():
        return addresses(leader, "moved") == addresses(leader, "by-registrar") == [new]

    until("the removals", are_removed)
    assert addresses(leader, "alive") == [old, new]
