"""Helpers for tests of the programs that use librollcall."""

import contextlib
import http.client

from tests.support.harness import until

WAIT_S = 30
GREETING = "Hello, you!"


def passing(node, service):
    return {entry["Service"]["ID"] for entry in node.get(f"/v1/health/service/{service}?passing")}


def wait_passing(node, service, ids):
    until(f"the instances {ids} of {service}", lambda: passing(node, service) == ids, WAIT_S)


def greet(gateway_port):
    """Call the example service through the example gateway. Return the status and the body."""
    connection = http.client.HTTPConnection("127.0.0.1", gateway_port, timeout=30)
    with contextlib.closing(connection):
        connection.request("GET", "/hello/you")
        response = connection.getresponse()
        return response.status, response.read().decode()
