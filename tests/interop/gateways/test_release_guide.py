"""The commands of the release guide fail no request, and expose no protected path.

Each version also protects a path of its own. With -s, the test prints its counts.
"""

import contextlib
import os
import re
import shlex
import signal
import subprocess
import sys
from collections import Counter

import pytest

from tests.interop.gateways.gateway import page, with_places
from tests.interop.gateways.release_load import JudgedLoad, Probe, send
from tests.interop.gateways.release_programs import now
from tests.interop.gateways.test_releases import UPDATE_S, case
from tests.interop.gateways.variants import REAL_VARIANTS
from tests.support.harness import until
from tests.support.pki import Pki

pytestmark = [pytest.mark.release, pytest.mark.long]

TAGS = ("v1", "v2", "v3", "v4")
HOST, PREVIEW_HOST = "shop.example.org", "preview.example.org"
PROGRAM = """
import http.server, sys
class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version, wbufsize = "HTTP/1.1", -1
    def do_GET(self):
        self.rfile.read(int(self.headers.get("Content-Length") or 0))
        self.send_response(200)
        self.send_header("Served", sys.argv[1])
        self.send_header("Content-Length", "0")
        self.end_headers()
    do_POST = do_GET
    def log_message(self, *_): pass
http.server.ThreadingHTTPServer.request_queue_size = 128
http.server.ThreadingHTTPServer.handle_error = lambda *_: None
http.server.ThreadingHTTPServer(("127.0.0.9", int(sys.argv[2])), Handler).serve_forever()
"""
PROBES = [
    Probe(method, path, host, is_anonymous)
    for method, path in [("GET", "/"), ("POST", "/"), ("GET", "/admin/x")]
    + [("GET", f"/only-{tag}/x") for tag in TAGS]
    for host in (HOST, PREVIEW_HOST)
    for is_anonymous in (True, False)
]


def judge(probe, status, served):
    if probe.is_anonymous and status == 200:
        return "exposed" if probe.path in ("/admin/x", f"/only-{served}/x") else None
    is_denied = probe.is_anonymous and probe.path != "/" and status in (401, 403)
    return None if status == 200 or is_denied else "failed"


def is_known_limit(gateway, status):
    """The limit closed_at_reload, which Caddy 2.11 also has with a static response."""
    is_closed = str(status).startswith("RemoteDisconnected")
    return is_closed and gateway.name == "caddy" and not gateway.version_is_before(2, 11)


def guide_blocks(reports):
    """Return the page's blocks, with a rollback and a repetition of the rolling release."""
    first, rolling, *rest = re.findall(r"(?ms)^```sh\n(.*?)^```$", page("../releases"))
    program = shlex.join([sys.executable, "-B", "-c", PROGRAM])
    places = {
        "python3 -m http.server": f'{program} "$1"',
        "-route='/*'": """-route='/*' -route="/only-$1/* auth=required" -address=127.0.0.9""",
    }
    rollback = with_places(rolling, {"v1": "v2", "v2": "v1", "801": "802", "802": "801"})
    released = "wait $(cat 80{}?.pid) || true\n"  # the ports are used again
    blocks = [with_places(first, places), rolling + released.format(1)]
    blocks += [rollback + released.format(2), rolling, *rest]
    if reports:
        return blocks
    return [re.sub(r"-wait=30s ([^#\n]*)", rf"\1; sleep {UPDATE_S} ", block) for block in blocks]


class Shell:
    """Runs blocks in one bash, which exits when a command fails."""

    def __init__(self, node, folder):
        (folder / "rollcall").symlink_to(os.path.abspath(node.binary))
        env = node.cli_env() | {"TMPDIR": str(folder)}
        env["PATH"] = f"{folder}:{os.environ['PATH']}"
        self.log, self.marker = folder / "shell.log", folder / "done"
        with self.log.open("ab") as log:
            self.process = subprocess.Popen(
                ["bash", "-e"],
                stdin=subprocess.PIPE,
                stdout=log,
                stderr=log,
                env=env,
                process_group=0,
            )

    def run(self, block):
        print(now(), block)
        self.marker.unlink(missing_ok=True)
        self.process.stdin.write(f"{{\n{block}\n}} </dev/null\ntouch {self.marker}\n".encode())
        self.process.stdin.flush()
        until(block, lambda: self.marker.exists() or self.process.poll() is not None, 180)
        assert self.marker.exists(), block

    def close(self):
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.process.pid, signal.SIGKILL)
        self.process.communicate()
        print(self.log.read_text()[-3000:])


@pytest.mark.parametrize("variant", [case(v) for v in REAL_VARIANTS], ids=str)
@pytest.mark.usefixtures("connection_migration")
def test_guide_fails_no_request_and_exposes_no_path(gateway, variant, server, tmp_path):
    node = server()
    first, *blocks = guide_blocks(reports=gateway.name != "traefik")
    pki = Pki(node.binary, tmp_path / "pki")
    gateway.ca_file, gateway.default_certificate = pki.ca, pki.server
    with contextlib.closing(Shell(node, tmp_path)) as shell:
        shell.run(first)
        gateway.start(node, tmp_path / "gateway")
        login = Probe("GET", "/admin/x", HOST, is_anonymous=False)
        until("the first routes", lambda: not any(judge(p, *send(gateway, p)) for p in PROBES))
        with JudgedLoad(gateway, PROBES, judge) as load:
            for block in blocks:
                shell.run(block)
                sample = load.counts["requests"] + 10 * len(PROBES)
                until("further requests", lambda n=sample: load.counts["requests"] >= n)
                if "routes preview -wait" in block:
                    hosts = {h: Probe("GET", "/", h, True) for h in (HOST, PREVIEW_HOST)}
                    until("green", lambda h=hosts: send(gateway, h[PREVIEW_HOST]) == (200, "v4"))
                    assert send(gateway, hosts[HOST]) == (200, "v3")
        faults = Counter(fault[1] for fault in load.faults)
        print(f"\nCOUNTS {variant.label}: {dict(load.counts)}; faults: {dict(faults)}")
        assert not [fault for fault in load.faults if not is_known_limit(gateway, fault[3])]
        assert all(load.counts[tag] > 0 for tag in TAGS)
        assert send(gateway, login) == (200, "v4")
        assert node.get("/v1/routes/splits") == node.get("/v1/routes/previews") == []
