"""Ports and loopback addresses that no other test uses while this process lives.

ports.h describes the scheme, which the C tests share: a process owns a block of ports for as long
as it keeps the block's first port bound.
"""

import os
import random
import socket
import threading

FIRST_PORT, BLOCKS, BLOCK_SIZE = 12000, 687, 16

_lock = threading.Lock()
_held_sockets = []
_unused_ports = {}  # by process ID, because a forked child needs its own blocks


def bind(kind, port):
    """Return a socket that is bound to the port, or None if the port is in use."""
    sock = socket.socket(socket.AF_INET, kind)
    try:
        sock.bind(("127.0.0.1", port))
    except OSError:
        sock.close()
        return None
    return sock


def is_free(port):
    sockets = [bind(kind, port) for kind in (socket.SOCK_STREAM, socket.SOCK_DGRAM)]
    for sock in filter(None, sockets):
        sock.close()
    return all(sockets)


def reserve_block():
    for number in random.SystemRandom().sample(range(BLOCKS), BLOCKS):
        first = FIRST_PORT + number * BLOCK_SIZE
        if sock := bind(socket.SOCK_STREAM, first):
            _held_sockets.append(sock)
            return range(first + 1, first + BLOCK_SIZE)
    raise RuntimeError("all blocks of ports are in use")


def free_ports(count):
    """Return ports of 127.0.0.1 that are free for TCP and UDP."""
    ports = []
    with _lock:
        unused = _unused_ports.setdefault(os.getpid(), [])
        while len(ports) < count:
            if not unused:
                unused.extend(reserve_block())
            port = unused.pop(0)
            if is_free(port):
                ports.append(port)
    return ports


def free_subnet():
    """Return a prefix such as "127.70.12." for hosts that need their own addresses."""
    [port] = free_ports(1)  # a reserved port makes the subnet unique
    return f"127.{port >> 8}.{port & 255}."
