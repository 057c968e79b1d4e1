"""A minimal client of the protocol between servers (frame.h and wire.h in raft/net)."""

import contextlib
import functools
import socket
import struct

from tests.support.ports import free_ports

HELLO, WELCOME, REFUSED, STATUS, RAFT, CALL, ANSWER, DATA, END, CHALLENGE, PROOF = range(1, 12)
PEER, STREAM = 1, 2  # the purpose of a connection
MAGIC = b"RLCF"
HEADER_SIZE = 16
VERSION_FLAGS = 0xFA  # the feature version is at least 6
CLOSED = (None, b"")


def crc32c(data):
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (0x82F63B78 if crc & 1 else 0)
    return crc ^ 0xFFFFFFFF


def frame(kind, payload):
    header = struct.pack("<4sBBHI", MAGIC, 1, kind, 0, len(payload))
    return header + struct.pack("<I", crc32c(header + bytes(4) + payload)) + payload


def string(value):
    return struct.pack("<I", len(value)) + value.encode()


@functools.cache
def unused_port():
    return free_ports(1)[0]


def hello(purpose, nonce=b"", datacenter="dc1", feature_version=255):
    """Return the HELLO frame of a server named "stranger", which listens nowhere."""
    identity = ["00000000-0000-0000-0000-000000000077", "stranger", datacenter, "127.0.0.1"]
    fields = [
        struct.pack("<BQ16x", purpose, 77),
        *map(string, identity),
        struct.pack("<H", unused_port()) * 3,
        string("1.21.4"),
        struct.pack("<IBQ", 0, VERSION_FLAGS, 0),
        nonce or bytes(32),
        string(""),
        struct.pack("<16xB", feature_version),
        string("9.9.9"),
    ]
    return frame(HELLO, b"".join(fields))


def nonce_of(payload):
    """Return the nonce of a HELLO. Optional fields may follow it."""
    offset = 0
    for fixed in (25, 0, 0, 0, 6):  # the bytes before each of the five strings
        offset += fixed
        offset += 4 + struct.unpack_from("<I", payload, offset)[0]
    return payload[offset + 13 : offset + 45]


class Connection:
    """A connection that sends and receives frames. A `with` block closes it."""

    def __init__(self, sock):
        self.sock = sock
        sock.settimeout(30)

    @classmethod
    def to(cls, node):
        return cls(socket.create_connection((node.host, node.server_port), 20))

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.sock.close()

    def receive(self, size):
        """Return size bytes, or fewer if the connection is closed."""
        data = b""
        with contextlib.suppress(ConnectionResetError):
            while len(data) < size and (piece := self.sock.recv(size - len(data))):
                data += piece
        return data

    def read(self):
        """Return (type, payload) for a frame, (None, bytes) for other data, or CLOSED."""
        header = self.receive(HEADER_SIZE)
        if len(header) < HEADER_SIZE or not header.startswith(MAGIC):
            return None, header
        return header[5], self.receive(struct.unpack("<I", header[8:12])[0])

    def send(self, data):
        """Send data. If the server has closed the connection, read() still returns its reason."""
        with contextlib.suppress(ConnectionError):
            self.sock.sendall(data)

    def exchange(self, data):
        self.send(data)
        return self.read()
