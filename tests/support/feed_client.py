"""A subscriber of the change feed that follows the rules of docs/reference/feed.md."""

import base64
import http.client
import json
import socket
import zlib

from tests.support.harness import TIMEOUT_S


def checksum(name, value):
    return zlib.crc32(value, zlib.crc32(name.encode()))


class FeedRejected(Exception):
    """The server refused the subscription. The arguments are the status and the body."""


class Subscriber:
    """Keeps the checksum of each key and instance in self.items, as of self.index.

    It reads only during a call. receive_buffer limits the data that the kernel accepts meanwhile.
    With server=None it is not connected yet. A nonzero index resumes the feed after that index.
    """

    timeout_s = TIMEOUT_S  # for the connection, and for each line

    def __init__(self, server, query, receive_buffer=None, token=None, index=0):
        self.query, self.receive_buffer, self.token = query, receive_buffer, token
        self.items, self.index, self.resets = {}, index, 0
        self.pending, self.pending_reset = [], False  # the change that is not complete yet
        self.connection = self.response = None
        if server:
            self.connect(server)

    def connect(self, server):
        """Drop the current connection and any incomplete change, and resume at this server."""
        self.close()
        self.pending, self.pending_reset = [], False
        self.connection = http.client.HTTPConnection(server.host, server.http_port)
        self.connection.sock = socket.socket()
        if self.receive_buffer:
            self.connection.sock.setsockopt(
                socket.SOL_SOCKET, socket.SO_RCVBUF, self.receive_buffer
            )
            self.connection.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 4000)
        self.connection.sock.settimeout(self.timeout_s)
        self.connection.sock.connect((server.host, server.http_port))
        resume = f"&from={self.index}" if self.index else ""
        headers = {"X-Consul-Token": self.token} if self.token else {}
        self.connection.request("GET", f"/v1/x/feed?{self.query}{resume}", headers=headers)
        self.response = self.connection.getresponse()
        if self.response.status != 200:
            raise FeedRejected(self.response.status, self.response.read())

    def item(self, line):
        """Return the name and the value under which a line is kept. A name of None ignores it."""
        name = line.get("Key") or line.get("ID")
        return name, name and checksum(name, base64.b64decode(line.get("Value") or ""))

    def commit(self, index):
        """Apply the pending change."""
        if self.pending_reset:
            self.items.clear()
            self.resets += 1
        for name, value in self.pending:
            if value is None:
                self.items.pop(name, None)
            else:
                self.items[name] = value
        self.index, self.pending, self.pending_reset = index, [], False

    def process_line(self, text):
        """Return whether the line completes a change. Raise EOFError if the line is truncated."""
        if not text.endswith(b"\n"):
            raise EOFError("the server closed the feed")
        line = json.loads(text)
        index = line.pop("Index", None)
        if line.get("Reset"):
            self.pending, self.pending_reset = [], True
        elif line:
            name, value = self.item(line)
            if name:
                self.pending.append((name, None if line.get("Gone") else value))
        if index is not None:
            self.commit(index)
        return index is not None

    def read_line(self):
        return self.process_line(self.response.readline())

    def read_change(self):
        """Apply lines up to the next one with an index, and return that index."""
        while not self.read_line():
            pass
        return self.index

    def close(self):
        for stream in filter(None, (self.response, self.connection)):
            stream.close()
