"""Drops single TCP connections silently. The caller must be in a network namespace of its own."""

import contextlib
import re
import subprocess
from typing import NamedTuple

OUTBOUND, INBOUND = "outbound", "inbound"
SOCKET = re.compile(r"\d+\s+\d+\s+\S+:(\d+)\s+\S+:(\d+)\s+users:.*pid=(\d+),.*\n(.*)")


class Connection(NamedTuple):
    local_port: int
    remote_port: int


def connections(process, remote_port):
    """Return the connections of a process and its children to a port, with their byte counts."""
    children = subprocess.run(["pgrep", "-P", str(process.pid)], capture_output=True, check=False)
    family = {process.pid, *map(int, children.stdout.split())}
    command = ["ss", "-Htnip", "state", "established", f"dport = :{remote_port}"]
    return {
        Connection(int(local), int(remote)): sum(
            map(int, re.findall(r"bytes_(?:sent|received):(\d+)", counters))
        )
        for local, remote, pid, counters in SOCKET.findall(
            subprocess.check_output(command, text=True)
        )
        if int(pid) in family
    }


def is_open(connection):
    match = f"sport = :{connection.local_port} and dport = :{connection.remote_port}"
    return bool(subprocess.check_output(["ss", "-Htn", "state", "established", match]))


def busiest(process, remote_port, action):
    """Return the connection of a process that carries the most bytes during action()."""
    before = connections(process, remote_port)
    action()
    after = connections(process, remote_port)
    return max(after, key=lambda connection: after[connection] - before.get(connection, 0))


def drop_matching(*matches):
    commands = [
        "add table ip test",
        "add chain ip test input { type filter hook input priority 0; }",
        *(f"add rule ip test input {match} drop" for match in matches),
    ]
    subprocess.run(["nft", "; ".join(commands)], check=True)


def drop(connection, direction):
    """Lose all packets in one direction, as seen from the process that has the connection."""
    source, destination = connection if direction == OUTBOUND else connection[::-1]
    drop_matching(f"tcp sport {source} tcp dport {destination}")


@contextlib.contextmanager
def outage(port):
    """Lose all packets from and to a port for the time of the block."""
    drop_matching(f"tcp sport {port}", f"tcp dport {port}")
    yield
    subprocess.run(["nft", "delete table ip test"], check=True)
