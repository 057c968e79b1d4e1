"""Large bodies pass through a client agent at the speed of the slower side, in bounded memory."""

import base64
import contextlib
import json
import random
import re
import signal
import socket
import subprocess
import threading
import time
from pathlib import Path

import pytest

from tests.support.harness import client_options
from tests.support.pki import Pki
from tests.support.ports import free_ports

pytestmark = [pytest.mark.long, pytest.mark.release]

KEYS = 100_000
GROWTH_MAX_KIB = 8 * 1024
PAUSE_S = 4  # longer than the timeout of a control connection's socket
ENCRYPTED = {"encrypt": base64.b64encode(bytes(range(32))).decode()}


@pytest.fixture(scope="module")
def pki(binary, tmp_path_factory):
    return Pki(binary, tmp_path_factory.mktemp("pki"))


@pytest.fixture(scope="module")
def leader(module_server):
    node = module_server(config=ENCRYPTED)
    for first in range(0, KEYS, 125):
        values = [base64.b64encode(random.randbytes(400)).decode() for _ in range(125)]
        rows = [{"Verb": "set", "Key": f"k/{first + n}", "Value": v} for n, v in enumerate(values)]
        node.put("/v1/txn", [{"KV": row} for row in rows])
    return node


def peak_kib(node):
    return int(
        re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{node.process.pid}/status").read_text())[1]
    )


@pytest.fixture
def agent(server, leader, pki, request):
    """The test fails if the agent's memory grows with the size of the body."""
    https = {"ports": {"https": free_ports(1)[0]}, "tls": {"https": pki.stanza(pki.server)}}
    node = server(
        name=request.node.name.replace("_", "-")[:40],
        start=False,
        **client_options(leader, {**ENCRYPTED, **https}),
    )
    node.start()
    before = peak_kib(node)
    yield node
    growth = peak_kib(node) - before
    print(f"the agent's peak memory grew by {growth} KiB")
    assert growth < GROWTH_MAX_KIB


def test_slow_caller_reads_all_keys(agent):
    with contextlib.closing(agent.connect()) as connection:
        connection.request("GET", "/v1/kv/k/?recurse")
        response = connection.getresponse()
        time.sleep(PAUSE_S)  # simulates a client that stops reading
        assert len(json.load(response)) == KEYS


def test_restore_waits_for_a_slow_server(leader, agent):
    snapshot = agent.request("GET", "/v1/snapshot").body
    print(f"the snapshot has {len(snapshot) >> 20} MiB")
    assert len(snapshot) > 4 * GROWTH_MAX_KIB * 1024
    agent.put("/v1/kv/later", "x")
    leader.signal(signal.SIGSTOP)
    resume = threading.Timer(1, leader.signal, [signal.SIGCONT])
    resume.start()
    response = agent.request("PUT", "/v1/snapshot", snapshot)
    resume.join()
    assert response.status == 200, response.text
    assert agent.request("GET", "/v1/kv/later").status == 404


def test_http2_save_and_chunked_restore(agent, pki, tmp_path):
    url = f"https://localhost:{agent.config['ports']['https']}/v1/snapshot"
    curl = ["curl", "--silent", "--show-error", "--fail", "--http2", "--cacert", pki.ca, url]
    subprocess.run([*curl, "--output", tmp_path / "snapshot"], check=True)
    agent.put("/v1/kv/later", "x")
    with (tmp_path / "snapshot").open("rb") as snapshot:
        subprocess.run([*curl, "--upload-file", "-"], stdin=snapshot, check=True)
    assert agent.request("GET", "/v1/kv/later").status == 404


def test_http_1_0_client_notices_an_incomplete_response(server, client_agent):
    """The response has no length, so an orderly close would look like its end."""
    upstream = server()
    for number in range(80):
        upstream.put(f"/v1/kv/blob/{number}", random.randbytes(500_000))
    node = client_agent(upstream)

    def download(after_start):
        with socket.create_connection((node.host, node.http_port), timeout=60) as connection:
            connection.sendall(b"GET /v1/kv/blob/?recurse HTTP/1.0\r\n\r\n")
            with connection.makefile("rb") as response:
                assert b" 200 " in response.readline()
                after_start()
                return response.read().partition(b"\r\n\r\n")[2]

    assert len(json.loads(download(lambda: None))) == 80
    with pytest.raises(ConnectionResetError):
        download(upstream.kill)


def test_interrupted_transfers_change_nothing(leader, agent):
    with contextlib.closing(agent.connect()) as connection:
        connection.request("GET", "/v1/snapshot")
        start = connection.getresponse().read(2**21)
    with socket.create_connection((agent.host, agent.http_port)) as upload:
        upload.sendall(b"PUT /v1/snapshot HTTP/1.1\r\nHost: x\r\nContent-Length: 9999999\r\n\r\n")
        upload.sendall(start)
    leader.wait_logged("An upload was interrupted")
    assert agent.request("GET", "/v1/kv/k/0").status == 200
