"""Helpers for tests in which clients misbehave, while another client must still be served."""

import contextlib
import http.client
import multiprocessing
import os
import re
import socket
import struct
import time
from pathlib import Path

import dns.message
import dns.rcode

BYSTANDER_ADDRESS = "127.0.1.1"  # not in the network of the misbehaving clients
REQUEST_TIMEOUT_S = 20
DNS_RETRY_S = 1
MAX_LATENCY_S = 10  # a typical client's timeout
PAUSE_S = float(os.environ.get("PAUSE_S", "0.02"))  # between two rounds of the bystander
FORK = multiprocessing.get_context("fork")


def start(create_server, **options):
    """Start a server with the service that the bystander looks up."""
    node = create_server(**options)
    node.put("/v1/agent/service/register", {"Name": "steady", "Address": "10.0.0.1", "Port": 80})
    return node


def reset_on_close(sock):
    """Make close() send a reset, so that the local port is free again at once."""
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))


def connect(node, port=None, host=None):
    """Return a TCP connection to the server, by default to its HTTP port."""
    address = (host or node.host, port or node.http_port)
    sock = socket.create_connection(address, REQUEST_TIMEOUT_S)
    reset_on_close(sock)
    return sock


def memory_mb(node):
    """Return the server's anonymous memory, which excludes mapped files."""
    status = Path(f"/proc/{node.process.pid}/status").read_text()
    return int(re.search(r"RssAnon:\s+(\d+)", status)[1]) / 1024


def run_bystander(node, pipe, parent_end):
    """Send requests until a message arrives on the pipe. Reply with latencies and errors."""
    parent_end.close()  # so that the parent's exit stops this process too
    connection, requests = node.connect(BYSTANDER_ADDRESS, REQUEST_TIMEOUT_S), 0
    resolver = socket.socket(type=socket.SOCK_DGRAM)
    resolver.bind((BYSTANDER_ADDRESS, 0))
    resolver.settimeout(DNS_RETRY_S)

    def request(method, path, body=None):
        nonlocal requests
        requests += 1
        if requests % 10 == 0:
            connection.close()  # the next request opens a new connection
        connection.request(method, path, body)
        response = connection.getresponse()
        data = response.read()
        assert response.status == 200, f"{method} {path}: {response.status} {data[:100]}"

    def resolve():
        query = dns.message.make_query("steady.service.consul", "A").to_wire()
        for _ in range(REQUEST_TIMEOUT_S // DNS_RETRY_S):
            resolver.sendto(query, (node.host, node.dns_port))
            with contextlib.suppress(TimeoutError):
                response = dns.message.from_wire(resolver.recv(4096))
                assert response.rcode() == dns.rcode.NOERROR and len(response.answer) == 1, response
                return
        raise TimeoutError("no DNS response")

    latencies, errors = [], []
    while not pipe.poll(PAUSE_S):
        key = f"/v1/kv/bystander/{requests % 50}"
        for action, *args in [
            (request, "PUT", key, b"here"),
            (request, "GET", f"{key}?raw"),
            (request, "GET", "/v1/health/service/steady?passing"),
            (resolve,),
        ]:
            began = time.monotonic()
            try:
                action(*args)
            except (OSError, AssertionError, http.client.HTTPException) as error:
                errors.append(repr(error)[:300])
                connection.close()
            latencies.append(time.monotonic() - began)
    pipe.recv()
    pipe.send((sorted(latencies), errors))


@contextlib.contextmanager
def bystander(node):
    """Run a well-behaved client during the block. All its requests must succeed in time.

    The client has its own process, so that the test's threads do not slow it down.
    Yield a function that returns the growth of the server's memory in MB.
    """
    before = memory_mb(node)
    pipe, child_end = FORK.Pipe()
    process = FORK.Process(target=run_bystander, args=(node, child_end, pipe), daemon=True)
    process.start()
    try:
        yield lambda: memory_mb(node) - before
        pipe.send("stop")
        assert pipe.poll(2 * REQUEST_TIMEOUT_S), "the bystander did not report"
        latencies, errors = pipe.recv()
    finally:
        process.kill()
        process.join()
    assert latencies, "the bystander sent no request"
    p50, p99 = (latencies[len(latencies) * percent // 100] * 1000 for percent in (50, 99))
    print(
        f"bystander: {len(latencies)} requests, p50 {p50:.1f} ms, p99 {p99:.0f} ms, "
        f"maximum {latencies[-1] * 1000:.0f} ms"
    )
    assert not errors, errors[:3]
    assert latencies[-1] < MAX_LATENCY_S
