"""A subscriber of the change feed that follows the rules of docs/reference/feed.md."""

import base64
import http.client
import json
import socket
import zlib

from tests.support.harness import TIMEOUT_S


def checksum(name, value):
    return zlib.crc32(value, zlib.crc32(name.encode()))


class Subscriber:
    """Keeps the checksum of each key and instance in self.items.

    It reads only during a call. receive_buffer limits the data that the kernel accepts meanwhile.
    """

    def __init__(self, server, query, receive_buffer=None):
        self.items, self.resets = {}, 0
        self.connection = http.client.HTTPConnection("127.0.0.1", server.http_port)
        self.connection.sock = socket.socket()
        if receive_buffer:
            self.connection.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, receive_buffer)
            self.connection.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 4000)
        self.connection.sock.settimeout(TIMEOUT_S)
        self.connection.sock.connect(("127.0.0.1", server.http_port))
        self.connection.request("GET", f"/v1/x/feed?{query}")
        self.response = self.connection.getresponse()
        assert self.response.status == 200

    def read_change(self):
        """Apply lines up to the next one with an index, and return that index."""
        while True:
            text = self.response.readline()
            assert text.endswith(b"\n"), "the server closed the feed"
            line = json.loads(text)
            name = line.get("Key") or line.get("ID")
            if line.get("Reset"):
                self.items.clear()
                self.resets += 1
            elif line.get("Gone"):
                self.items.pop(name, None)
            elif name:
                self.items[name] = checksum(name, base64.b64decode(line.get("Value") or ""))
            if "Index" in line:
                return line["Index"]

    def close(self):
        self.response.close()
        self.connection.close()
