"""Sends a request of the table through a gateway.

The result is "SERVICE PATH" as the service received it, a status, or a description of the failure.
"""

from __future__ import annotations

import base64
import collections
import http.client
import itertools
import os
import socket
import subprocess
from typing import TYPE_CHECKING

from tests.interop.gateways.services import ARRIVALS, GrpcService

if TYPE_CHECKING:
    from tests.interop.gateways.gateway import Gateway
    from tests.interop.gateways.table import Request

PATIENCE = 30.0  # seconds for one answer
SAMPLE = 400  # requests; with Caddy's random choice, the rounding limits are 5.8 sigma away
TOKENS = itertools.count()

Got = str | int


def ask(
    port: int, request: Request, headers: dict[str, str]
) -> tuple[int, http.client.HTTPMessage]:
    conn = http.client.HTTPConnection("127.0.0.1", port, timeout=PATIENCE)
    try:
        # As it stands in the table: http.client would put a Host of its own, and refuse odd paths.
        conn.putrequest(request.method, request.path, skip_host=True, skip_accept_encoding=True)
        body = b"x" * request.body
        for key, value in {
            "Host": request.host,
            "Content-Length": str(len(body)),
            **headers,
        }.items():
            conn.putheader(key, value)
        conn.endheaders(body)
        answer = conn.getresponse()
        answer.read()
        return answer.status, answer.headers
    finally:
        conn.close()


def plain(port: int, request: Request, headers: dict[str, str]) -> Got:
    status, answer = ask(port, request, headers)
    return answer["Served"] if status == 200 and "Served" in answer else status


def asked(port: int, request: Request, headers: dict[str, str]) -> Got:
    """Which host the service was asked for, in the place of the path."""
    status, answer = ask(port, request, headers)
    return (
        f"{answer['Served'].split(' ')[0]} {answer['Asked']}"
        if status == 200 and "Served" in answer
        else status
    )


def events(port: int, request: Request, headers: dict[str, str]) -> Got:
    """An event must be here before the service sends the next."""
    conn = http.client.HTTPConnection("127.0.0.1", port, timeout=PATIENCE)
    token = f"{os.getpid()}-{next(TOKENS)}"
    try:
        conn.request(
            "GET", f"{request.path}?token={token}", headers={"Host": request.host, **headers}
        )
        answer = conn.getresponse()
        if answer.status != 200:
            return answer.status
        first = answer.readline()
        ARRIVALS.of(token).set()
        rest = answer.read()
        whole = first + rest == b"data: one\n\ndata: two\n\n"
        served = answer.headers.get("Served", "").partition("?")[0]
        return served if whole else f"{served}: {(first + rest)!r}"
    finally:
        conn.close()


def ticks(port: int, request: Request, headers: dict[str, str]) -> Got:
    """An answer that goes on for longer than any pause in it may be."""
    conn = http.client.HTTPConnection("127.0.0.1", port, timeout=PATIENCE)
    try:
        conn.request("GET", request.path, headers={"Host": request.host, **headers})
        answer = conn.getresponse()
        text = answer.read()
        if answer.status != 200 or text.endswith(b"data: end\n\n"):
            return answer.headers["Served"] if answer.status == 200 else answer.status
        return f"cut after {len(text)} bytes"
    except http.client.IncompleteRead as e:
        return f"cut after {len(e.partial)} bytes"
    finally:
        conn.close()


def websocket(port: int, request: Request, headers: dict[str, str]) -> Got:
    key = base64.b64encode(os.urandom(16)).decode()
    lines = {
        "Host": request.host,
        "Connection": "Upgrade",
        "Upgrade": "websocket",
        "Sec-WebSocket-Version": "13",
        "Sec-WebSocket-Key": key,
        **headers,
    }
    with socket.create_connection(("127.0.0.1", port), PATIENCE) as s, s.makefile("rb") as f:
        s.sendall(
            f"GET {request.path} HTTP/1.1\r\n".encode()
            + "".join(f"{k}: {v}\r\n" for k, v in lines.items()).encode()
            + b"\r\n"
        )
        status = int(f.readline().split()[1])
        answer = http.client.parse_headers(f)
        if status != 101:
            return status
        s.sendall(b"hello\n")
        back = f.readline()
        return answer["Served"] if back == b"again: hello\n" else f"101, then {back!r}"


def grpc(port: int, request: Request, headers: dict[str, str]) -> Got:
    del headers
    run = subprocess.run(
        ["node", GrpcService.SCRIPT, "call", str(port), request.host, request.path],
        check=False,
        capture_output=True,
        text=True,
        timeout=30,
    )
    said = run.stdout.strip() or run.stderr.strip()
    return said.removeprefix("served ") if said.startswith("served ") else said


def shares(port: int, request: Request, headers: dict[str, str]) -> Got:
    """Which part of many requests each instance gets, in quarters: "quarters a=1 b=3"."""
    got = collections.Counter(
        str(plain(port, request, headers)).split(" ")[0] for _ in range(SAMPLE)
    )
    return "quarters " + " ".join(
        f"{name}={round(4 * n / SAMPLE)}" for name, n in sorted(got.items())
    )


HOW = {f.__name__: f for f in (plain, asked, events, ticks, websocket, grpc, shares)}


def play(gateway: Gateway, request: Request) -> Got:
    headers = gateway.credentials or {} if request.credentials else {}
    port = gateway.grpc_port or gateway.port if request.how == "grpc" else gateway.port
    return HOW[request.how](port, request, headers)
