"""Many concurrent blocking queries from one thread, with one connection for each path."""

import selectors
import socket
import time
from dataclasses import dataclass

from tests.support.harness import until


@dataclass
class Result:
    status: int
    index: int
    body: bytes


def parse_response(data):
    """Return the Result of an HTTP response, or None if it is incomplete."""
    head, separator, rest = data.partition(b"\r\n\r\n")
    if not separator:
        return None
    lines = head.decode("latin-1").split("\r\n")[1:]
    headers = {name.lower(): value for name, _, value in (x.partition(": ") for x in lines)}
    if headers.get("transfer-encoding") == "chunked":
        body = b""
        while True:
            digits, separator, rest = rest.partition(b"\r\n")
            if not separator or len(rest) < (size := int(digits, 16)) + 2:
                return None
            if size == 0:
                break
            body, rest = body + rest[:size], rest[size + 2 :]
    elif len(rest) < int(headers.get("content-length", 0)):
        return None
    else:
        body = rest
    return Result(int(head.split()[1]), int(headers.get("x-consul-index", 0)), body)


class Queries:
    """A context manager with the connections. `pending` has the paths that await a response."""

    def __init__(self, server, paths):
        self.selector = selectors.DefaultSelector()
        self.sockets, self.pending, self.results = {}, {}, {}
        for path in dict.fromkeys(paths):
            self.sockets[path] = socket.create_connection((server.host, server.http_port))
            self.selector.register(self.sockets[path], selectors.EVENT_READ, path)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.selector.close()
        for connection in self.sockets.values():
            connection.close()

    def send(self, path, index, wait):
        assert path not in self.pending, path
        self.pending[path] = b""
        target = f"{path}{'&' if '?' in path else '?'}index={index}&wait={wait}"
        self.sockets[path].sendall(f"GET {target} HTTP/1.1\r\nHost: x\r\n\r\n".encode())

    def receive(self, timeout_s):
        """Read the available data. Return False if none arrived in time."""
        events = self.selector.select(timeout_s)
        for key, _ in events:
            path, data = key.data, key.fileobj.recv(1 << 20)
            assert data, f"{path}: the server closed the connection"
            self.pending[path] += data
            if result := parse_response(self.pending[path]):
                self.results[path] = result
                del self.pending[path]
        return bool(events)

    def still_blocked(self, paths, timeout_s):
        """Wait for the responses to these paths. Return the paths that got none in time."""
        deadline = time.monotonic() + timeout_s
        while self.pending.keys() & paths and time.monotonic() < deadline:
            self.receive(0.05)
        return sorted(self.pending.keys() & paths)

    def read(self):
        """Return the current Result of each path."""
        for path in self.sockets:
            self.send(path, 0, "1s")
        missing = self.still_blocked(self.sockets.keys(), 60)
        assert not missing, f"no response to {missing}"
        return dict(self.results)

    def block(self):
        """Read all paths, and start a blocking query for each. Return the results of the read."""
        results = self.read()
        for path, result in results.items():
            self.send(path, max(result.index, 1), "10m")
        return results

    def wait_until_blocked(self, server):
        """Wait until the server holds all pending queries.

        A change of permissions raises no index, so it wakes only the queries that already block.
        """

        def all_are_blocked():
            self.receive(0)
            gauges = server.get("/v1/agent/metrics")["Gauges"]
            blocked = next(g["Value"] for g in gauges if g["Name"] == "consul.rpc.queries_blocking")
            return blocked == len(self.pending)

        until("the queries to block", all_are_blocked, interval_s=0.005)


def read_all(server, paths):
    with Queries(server, paths) as queries:
        return queries.read()
