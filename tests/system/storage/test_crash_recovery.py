"""After SIGKILL or a disk error under load, no acknowledged write is lost and no index decreases.

CRASH_ROUNDS sets the number of kills. SEED repeats their delays, but the exact timing varies.
"""

import http.client
import json
import os
import random
from dataclasses import dataclass, field

import pytest

from tests.support.harness import until
from tests.support.shims import compile_shim
from tests.system.storage.write_load import (
    FREQUENT_CHECKPOINTS,
    put,
    stored_counters,
    wait_for_writes,
    writers,
)

KEYS_PER_WRITER = 20
IO_ERRORS = ["pwritev:ENOSPC:150", "pwritev:EIO:90", "fdatasync:EIO:120", "fdatasync:ENOSPC:60"]
INDEXED_PATHS = [
    "/v1/kv/crash/?recurse",
    "/v1/catalog/services",
    "/v1/health/state/any",
    "/v1/health/service/crash-0",
]


@dataclass
class Ledger:
    """The versions written to each slot. A slot (writer, number) has one key and one service."""

    sent: dict = field(default_factory=dict)
    acknowledged_keys: dict = field(default_factory=dict)
    acknowledged_services: dict = field(default_factory=dict)
    indexes: dict = field(default_factory=dict)  # the last X-Consul-Index of each path

    def write(self, connection, writer, generator):
        """Write the next version of a random slot. Return False if the connection failed."""
        number = generator.randrange(KEYS_PER_WRITER)
        slot = writer, number
        version = self.sent[slot] = self.sent.get(slot, 0) + 1
        if generator.random() < 0.7:
            acknowledged = self.acknowledged_keys
            path, body = f"/v1/kv/crash/{writer}/{number}", version
        else:
            acknowledged = self.acknowledged_services
            path = "/v1/agent/service/register"
            body = {
                "Name": f"crash-{writer}",
                "ID": f"s-{writer}-{number}",
                "Address": "10.0.0.1",
                "Port": 80,
                "Meta": {"v": str(version)},
                "Check": {"TTL": "1h"},
            }
        try:
            if put(connection, path, json.dumps(body)):
                acknowledged[slot] = version
        except (OSError, http.client.HTTPException):
            return False
        return True


def assert_recovered(node, ledger):
    """A write that was sent but not acknowledged may be present or absent."""
    keys, services = stored_counters(node, "crash/"), node.get("/v1/agent/services")
    for slot, sent in ledger.sent.items():
        key = "crash/{}/{}".format(*slot)
        assert ledger.acknowledged_keys.get(slot, 0) <= keys.get(key, 0) <= sent, key
    for slot, acknowledged in ledger.acknowledged_services.items():
        service = "s-{}-{}".format(*slot)
        assert service in services
        assert acknowledged <= int(services[service]["Meta"]["v"]) <= ledger.sent[slot], service
    for path in INDEXED_PATHS:
        index = int(node.request("GET", path).headers["X-Consul-Index"])
        assert index >= ledger.indexes.get(path, 1), path
        ledger.indexes[path] = index


@pytest.fixture(scope="module")
def node(disk_path, module_server):
    return module_server(directory=disk_path, config=FREQUENT_CHECKPOINTS)


@pytest.fixture(scope="module")
def ledger():
    return Ledger()


@pytest.fixture(scope="module")
def shim(tmp_path_factory):
    return compile_shim("io_error_shim", tmp_path_factory.mktemp("shim"))


def test_sigkill_loses_no_acknowledged_write(node, ledger, seed):
    generator, rounds = random.Random(seed), int(os.environ.get("CRASH_ROUNDS", "12"))
    for _ in range(rounds):
        with writers(node, ledger.write):
            wait_for_writes(ledger.sent, generator.randrange(50, 800))
            node.kill()
        node.start()
        assert_recovered(node, ledger)
    print(f"{rounds} kills during {sum(ledger.sent.values())} writes")
    node.restart()  # asserts exit status 0


@pytest.mark.parametrize("io_error", IO_ERRORS)
def test_io_error_stops_the_server_and_loses_no_acknowledged_write(node, ledger, shim, io_error):
    node.env = {"LD_PRELOAD": str(shim), "ROLLCALL_FAULT": io_error}
    node.restart()
    node.env = {}
    with writers(node, ledger.write):
        until("the server to exit", lambda: not node.running, 30)
    status = node.wait_exit()
    node.start()
    assert status == os.EX_SOFTWARE
    assert_recovered(node, ledger)
    node.restart()  # asserts exit status 0
