"""Port 8300 as somebody speaks it who is no server (raft/net/frame.h, wire.h)."""
import contextlib
import socket
import struct

HELLO, WELCOME, REFUSED, STATUS, RAFT, CALL, ANSWER, DATA, END, CHALLENGE, PROOF = range(1, 12)
PEER, STREAM = 1, 2


def crc32c(data):
    crc = 0xffffffff
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (0x82f63b78 if crc & 1 else 0)
    return crc ^ 0xffffffff


def frame(kind, payload):
    head = struct.pack('<4sBBHI', b'RLCF', 1, kind, 0, len(payload))
    return head + struct.pack('<I', crc32c(head + bytes(4) + payload)) + payload


def text(value):
    return struct.pack('<I', len(value)) + value.encode()


def hello(purpose, nonce=b'', datacenter='dc1'):
    return frame(HELLO, struct.pack('<BQ16x', purpose, 77) + text('00000000-0000-0000-0000-000000000077') +
                 text('stranger') + text(datacenter) + text('127.0.0.1') + struct.pack('<3H', 1, 1, 1) + text('1.21.4') +
                 struct.pack('<IBQ', 0, 0, 0) + nonce)


def nonce_of(body):
    """Return the nonce of a HELLO. Optional fields may follow it."""
    at = 0
    for fixed in (25, 0, 0, 0, 6):  # the bytes before each of the five texts
        at += fixed
        at += 4 + struct.unpack_from('<I', body, at)[0]
    return body[at + 13:at + 45]


class Line:
    """One connection, by frames."""

    def __init__(self, sock):
        self.sock = sock
        sock.settimeout(20)

    @classmethod
    def to(cls, port):
        return cls(socket.create_connection(('127.0.0.1', port), 20))

    def take(self, n):
        data = b''
        while len(data) < n:
            try:
                piece = self.sock.recv(n - len(data))
            except ConnectionResetError:
                break
            if not piece:
                break
            data += piece
        return data

    def read(self):
        """(type, payload); (None, what came) when that is no frame, or the end."""
        head = self.take(16)
        if len(head) < 16 or head[:4] != b'RLCF':
            return None, head
        return head[5], self.take(struct.unpack('<I', head[8:12])[0])

    def send(self, data):
        """Who does not listen any more has said why: read()."""
        with contextlib.suppress(ConnectionError):
            self.sock.sendall(data)
        return self
