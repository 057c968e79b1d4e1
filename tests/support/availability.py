"""Clients that keep running while the servers of a cluster fail."""

import collections
import concurrent.futures
import contextlib
import http.client
import json
import threading

from tests.support.harness import TIMEOUT_S, Response, until

CONNECTION_ERRORS = (OSError, http.client.HTTPException)


def request_once(endpoint, method, path, body=None, source=None, timeout_s=TIMEOUT_S):
    """Send a request to a Server or Balancer on a new connection.

    A body that is not bytes is sent as JSON.
    Unlike Server.request(), this is safe while another thread stops the server.
    """
    if body is not None and not isinstance(body, bytes):
        body = json.dumps(body)
    with contextlib.closing(endpoint.connect(source, timeout_s)) as connection:
        connection.request(method, path, body)
        response = connection.getresponse()
        return Response(response.status, response.read(), response.headers)


def wait_healthy(servers, timeout_s=30):
    """Wait until each server reports all the servers as passing."""

    def sees_all(node):
        response = node.request("GET", "/v1/health/service/consul?passing")
        return response.status == 200 and len(response.json()) == len(servers)

    until("all servers to be healthy", lambda: all(map(sees_all, servers)), timeout_s)


@contextlib.contextmanager
def repeating(action, pause_s=0, threads=1):
    """Call action() repeatedly in the background during the block. Its exception fails the test."""
    stopping = threading.Event()

    def repeat():
        while not stopping.is_set():
            action()
            stopping.wait(pause_s)

    with concurrent.futures.ThreadPoolExecutor(threads) as pool:
        futures = [pool.submit(repeat) for _ in range(threads)]
        try:
            yield
        finally:
            stopping.set()
    for future in futures:
        future.result()


@contextlib.contextmanager
def always_listed(servers, service, ids, modes=("stale",)):
    """Poll the passing instances like a gateway, at each server and in each consistency mode.

    Each successful response must list each of ids once, and each poller must get a response.
    Errors are ignored, because a gateway then keeps its list. Yield a Counter of the responses.
    """
    responses = collections.Counter()
    pollers = [(node, mode) for node in servers for mode in modes]

    def poll(node, mode):
        path = f"/v1/health/service/{service}?passing" + ("" if mode == "default" else f"&{mode}")
        with contextlib.suppress(*CONNECTION_ERRORS):
            response = request_once(node, "GET", path, timeout_s=30)
            if response.status == 200:
                responses[node.name, mode] += 1
                listed = [entry["Service"]["ID"] for entry in response.json()]
                assert len(listed) == len(set(listed)), f"{node.name}: {path} has duplicates"
                missing = sorted(set(ids) - set(listed))
                assert not missing, f"{node.name}: {path} lacks {missing[:3]}"

    with contextlib.ExitStack() as stack:
        for poller in pollers:
            stack.enter_context(repeating(lambda poller=poller: poll(*poller), 0.02))
        yield responses
    assert len(responses) == len(pollers), f"a poller got no response: {responses}"
