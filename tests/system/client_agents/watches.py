"""Many requests at once, each on its own connection."""

import http.client
import resource
import socket

from tests.support.harness import TIMEOUT_S

# As Go's client sends them.
HEADERS = "Host: localhost\r\nUser-Agent: Go-http-client/1.1\r\nAccept-Encoding: gzip\r\n"


class Requests(list):
    """Sends a GET for each path, and does not wait for the responses. It is a list of sockets."""

    def __init__(self, node, paths):
        _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
        headers = HEADERS + (f"X-Consul-Token: {node.token}\r\n" if node.token else "")
        for path in paths:
            self.append(socket.create_connection((node.host, node.http_port), TIMEOUT_S))
            self[-1].sendall(f"GET {path} HTTP/1.1\r\n{headers}\r\n".encode())

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for connection in self:
            connection.close()

    def responses(self):
        """Return the status and the body of each response."""
        results = []
        for connection in self:
            with http.client.HTTPResponse(connection) as response:
                response.begin()
                results.append((response.status, response.read()))
        return results


def write_keys(node, count, flags):
    """Write the keys watched/N with the value xxx."""
    for first in range(0, count, 64):
        numbers = range(first, min(first + 64, count))
        row = {"Verb": "set", "Value": "eHh4", "Flags": flags}
        node.put("/v1/txn", [{"KV": {**row, "Key": f"watched/{n}"}} for n in numbers])


def watch_paths(node, count, query=""):
    """Create count keys, and return the path of a blocking query for each."""
    write_keys(node, count, flags=1)
    index = node.request("GET", "/v1/kv/watched/?keys").headers["X-Consul-Index"]
    return [f"/v1/kv/watched/{n}?index={index}&wait=10m{query}" for n in range(count)]


def assert_woken(node, watches):
    """Change the keys of watch_paths(). Each query must return the new state of its own key."""
    write_keys(node, len(watches), flags=2)
    for number, (status, body) in enumerate(watches.responses()):
        assert status == 200 and b'"Key":"watched/%d","Flags":2' % number in body, body
