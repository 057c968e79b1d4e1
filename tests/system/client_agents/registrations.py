"""Registers services on a client agent, and reads their records."""

import os
import struct
import time
from pathlib import Path

from tests.support.harness import until

REGISTER = "/v1/agent/service/register"
TTL = {"TTL": "10m", "Status": "passing"}


def register(agent, name, check=None, **fields):
    agent.put(REGISTER, {"Name": name, "Port": 80, "Check": check or TTL, **fields})


def services(server, agent):
    node = server.get(f"/v1/catalog/node/{agent.name}")
    return node["Services"] if node else {}


def checks(server, agent):
    return {check["CheckID"]: check for check in server.get(f"/v1/health/node/{agent.name}")}


def wait_status(server, agent, check, status):
    until(f"{check} to be {status}", lambda: checks(server, agent)[check]["Status"] == status)


def local_status(agent, check):
    return agent.get("/v1/agent/checks")[check]["Status"]


def unsynced(agent):
    lines = agent.request("GET", "/v1/agent/metrics?format=prometheus").text.splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith("rollcall_client_unsy"))


def wait_connected(agent, connected=True):
    def state():
        response = agent.request("GET", "/v1/agent/self")
        if response.status == 500 and "this agent has not cached the token" in response.text:
            return None  # it needs a server to resolve the token
        assert response.status == 200, response.text
        return response.json()["Stats"]["rollcall"]["connected"]

    until(f"connected to be {connected}", lambda: state() == str(connected).lower())


def wait_synced(agent):
    wait_connected(agent)
    until("all changes to be synced", lambda: unsynced(agent) == 0)


def pretend_downtime(agent, seconds):
    """Set the time for which a stopped agent has been down. A negative one allows a slow start."""
    ended = time.time() - seconds
    os.utime(agent.data_dir / "local-state.bin", (ended, ended))


def crc32c(data):
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (0x82F63B78 if crc & 1 else 0)
    return crc ^ 0xFFFFFFFF


def pretend_reboot(agent):
    """Give the local state of a stopped agent another boot ID. See cluster/client/local_state.h."""
    path = agent.data_dir / "local-state.bin"
    boot_id = Path("/proc/sys/kernel/random/boot_id").read_bytes()
    data = bytearray(path.read_bytes().replace(boot_id, b"0" * len(boot_id)))
    (length,) = struct.unpack_from("<I", data, 9)
    struct.pack_into("<I", data, 17, crc32c(data[21 : 21 + length]))
    path.write_bytes(data)
