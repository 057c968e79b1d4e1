"""Check targets that hang, flood or violate their protocol must not affect other checks.

The delay of the probes and the time to detect a dead target are printed but not asserted.
"""

import contextlib
import multiprocessing
import random
import socket
import struct
import threading
import time

import dns.rcode
import pytest

from tests.support.harness import until

pytestmark = [pytest.mark.long, pytest.mark.release]

HEALTHY_INSTANCES, INSTANCES_PER_FAULT, LIMIT_S = 300, 10, 40
REFUSED_STREAM, ENHANCE_YOUR_CALM = 7, 11


def healthy(connection):
    while connection.recv(65536):
        connection.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok")


def hang(connection):
    while connection.recv(65536):
        pass


def reset(connection):
    connection.recv(65536)
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))


def endless_header(connection):
    connection.recv(65536)
    connection.sendall(b"HTTP/1.1 200 OK\r\nX: ")
    while True:
        connection.sendall(b"x")
        time.sleep(0.05)  # simulates a slow target


def huge_body(connection):
    connection.recv(65536)
    connection.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 104857600\r\n\r\n")
    mebibyte = b"x" * 2**20
    for _ in range(100):
        connection.sendall(mebibyte)


def invalid_tls(connection):
    connection.recv(65536)
    connection.sendall(b"\x16\x03\x03\x00\x40" + random.randbytes(64))
    connection.recv(65536)


def no_status_line(connection):
    connection.recv(65536)
    connection.sendall(b"<html>It works!</html>\n" * 100)


def redirect_loop(connection):
    while connection.recv(65536):
        connection.sendall(b"HTTP/1.1 302 Found\r\nLocation: /again\r\nContent-Length: 0\r\n\r\n")


def send_http2_frame(connection, kind, stream, error_code):
    from hyperframe import frame  # installed with h2

    refusal = getattr(frame, kind)(stream, error_code=error_code)
    connection.recv(65536)
    connection.sendall(frame.SettingsFrame(0).serialize() + refusal.serialize())
    connection.recv(65536)


def goaway(connection):
    send_http2_frame(connection, "GoAwayFrame", 0, ENHANCE_YOUR_CALM)


def refused_stream(connection):
    send_http2_frame(connection, "RstStreamFrame", 1, REFUSED_STREAM)


# For each behavior: the check's type and target, its expected status, and a part of its output.
FAULTS = {
    hang: ("HTTP", "http://{}/", "critical", "deadline exceeded"),
    reset: ("HTTP", "http://{}/", "critical", ""),
    endless_header: ("HTTP", "http://{}/", "critical", "deadline exceeded"),
    huge_body: ("HTTP", "http://{}/", "passing", "200 OK"),
    invalid_tls: ("HTTP", "https://{}/", "critical", "tls"),
    no_status_line: ("HTTP", "http://{}/", "critical", "malformed"),
    redirect_loop: ("HTTP", "http://{}/", "critical", "stopped after 10 redirects"),
    goaway: ("GRPC", "{}", "critical", "Unavailable"),
    refused_stream: ("GRPC", "{}", "critical", "REFUSED_STREAM"),
}


def serve(listener, behavior):
    """Call behavior(connection) for each connection, in a thread of its own."""

    def handle(connection):
        with connection, contextlib.suppress(OSError):
            behavior(connection)

    while True:
        threading.Thread(target=handle, args=(listener.accept()[0],), daemon=True).start()


@contextlib.contextmanager
def target_process(behavior):
    """Run a target in a process of its own, so that it can crash. Yield it and its address."""
    with socket.create_server(("127.0.0.1", 0), backlog=512) as listener:
        address = f"127.0.0.1:{listener.getsockname()[1]}"
        process = multiprocessing.get_context("fork").Process(
            target=serve, args=(listener, behavior)
        )
        process.start()
    try:
        yield process, address
    finally:
        process.kill()
        process.join()


def register(node, service, count, check, timeout):
    for n in range(count):
        body = {"ID": f"{service}-{n}", "Name": service, "Address": "10.1.2.3", "Port": 80}
        body["Check"] = {**check, "Interval": "1s", "Timeout": timeout}
        node.put("/v1/agent/service/register", body)


def count_checks(node, service, status, output=""):
    """Count matching checks in the agent API, because outputs reach the catalog much later."""
    return sum(
        (check["ServiceName"], check["Status"]) == (service, status)
        and output in check["Output"][:200]
        for check in node.get("/v1/agent/checks").values()
    )


def print_probe_delay(node, situation, seconds):
    time.sleep(seconds)  # the duration of the measurement
    for sample in node.get("/v1/agent/metrics")["Samples"]:
        if sample["Name"] == "rollcall.check.late":
            print(f"probe delay {situation}: mean {sample['Mean']:.1f}, max {sample['Max']:.0f} ms")


@pytest.fixture(scope="module")
def healthy_target():
    with target_process(healthy) as (process, address):
        yield process, address


@pytest.fixture(scope="module")
def node(healthy_target, module_server):
    """A server that has probed healthy targets for 10 s, and then also faulty targets for 15 s."""
    node = module_server()
    register(node, "healthy", HEALTHY_INSTANCES, {"HTTP": f"http://{healthy_target[1]}/"}, "5s")
    until(
        "all checks to pass",
        lambda: count_checks(node, "healthy", "passing") == HEALTHY_INSTANCES,
        LIMIT_S,
    )
    print_probe_delay(node, "with healthy targets", 10)
    with contextlib.ExitStack() as stack:
        for behavior, (kind, url, _, _) in FAULTS.items():
            _, address = stack.enter_context(target_process(behavior))
            check = {kind: url.format(address)}
            register(node, behavior.__name__, INSTANCES_PER_FAULT, check, "1s")
        print_probe_delay(node, "with faulty targets", 15)
        yield node


@pytest.mark.parametrize("behavior", FAULTS)
def test_status_and_output_describe_the_fault(node, behavior):
    _, _, status, output = FAULTS[behavior]
    until(
        f"{status} checks with the output {output!r}",
        lambda: count_checks(node, behavior.__name__, status, output) == INSTANCES_PER_FAULT,
        LIMIT_S,
    )


def test_other_checks_pass_until_their_target_crashes(node, healthy_target):
    assert not node.logged("check=service:healthy-", "from=passing")

    crashed = time.monotonic()
    healthy_target[0].kill()
    until("an empty result", lambda: node.get("/v1/health/service/healthy?passing") == [], LIMIT_S)
    http_s = time.monotonic() - crashed
    until(
        "NXDOMAIN",
        lambda: node.query("healthy.service.consul").rcode() == dns.rcode.NXDOMAIN,
        LIMIT_S,
    )
    dns_s = time.monotonic() - crashed
    print(f"with an interval of 1 s, removed from HTTP in {http_s:.2f} s, DNS in {dns_s:.2f} s")
