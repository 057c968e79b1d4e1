"""Hosts on a Network, each with a real HTTP or gRPC process that can fail in several ways.

The methods that cause an event return its time.monotonic(). A disconnected host drops all IP
packets but still responds to ARP. Its peers therefore get no error, as with a host behind a router.
"""

import contextlib
import shutil
import subprocess
import sys
import threading
import time
from pathlib import Path

from tests.support.harness import freeze

PORT = 8080
NFT = shutil.which("nft") or shutil.which("nft", path="/usr/sbin")
PROGRAM = Path(__file__).with_name("service_process.py")


class ServiceHost:
    """A network namespace with one service. protocol is the field of its check: HTTP or GRPC."""

    def __init__(self, network, protocol="HTTP"):
        self.protocol, self.address = protocol, network.add_namespace()
        self.prefix = network.inside(self.address)
        self.process = None
        self.probes = []  # the time of each health request, over all processes

    def definition(self, name, **check):
        """Return the registration of a service on this host. check has the fields of its check."""
        target = f"{self.address}:{PORT}"
        check[self.protocol] = f"http://{target}/health" if self.protocol == "HTTP" else target
        return {"Name": name, "Address": self.address, "Port": PORT, "Check": check}

    def start(self):
        """Start the process, and wait until it listens."""
        command = [sys.executable, "-I", PROGRAM, self.protocol, f"{self.address}:{PORT}"]
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        self.process = subprocess.Popen([*self.prefix, *command], **pipes)
        first_line = self.process.stdout.readline()
        assert first_line, f"the {self.protocol} service at {self.address} exited at start"
        threading.Thread(target=self._read_probes, args=[self.process.stdout], daemon=True).start()
        return float(first_line)

    def _read_probes(self, output):
        with output:
            for line in output:
                self.probes.append(float(line))

    def kill(self):
        killed_at = time.monotonic()
        if self.process:
            self.process.kill()
            self.process.wait()
            self.process.stdin.close()
            self.process = None
        return killed_at

    def freeze(self):
        frozen_at = time.monotonic()
        freeze(self.process)
        return frozen_at

    def disconnect(self, peer=None):
        """Lose all packets from and to the host, or only those of the peer with this address."""
        commands = ["add table ip lost"]
        for hook, field in (("input", "saddr"), ("output", "daddr")):
            match = f"ip {field} {peer}" if peer else ""
            commands.append(f"add chain ip lost {hook} {{ type filter hook {hook} priority 0; }}")
            commands.append(f"add rule ip lost {hook} {match} drop")
        self._run(NFT, "; ".join(commands))
        return time.monotonic()

    def reconnect(self):
        reconnected_at = time.monotonic()
        self._run(NFT, "delete table ip lost")
        return reconnected_at

    def peers(self):
        """Return the addresses that have a connection to the service."""
        lines = self._run("ss", "-Htn", "state", "established").splitlines()
        endpoints = (line.split()[-1].rpartition(":")[0] for line in lines)
        return {endpoint.strip("[]").removeprefix("::ffff:") for endpoint in endpoints}

    def _run(self, *command):
        return subprocess.check_output([*self.prefix, *command], text=True)


@contextlib.contextmanager
def service_hosts(network):
    """Yield a function that creates a ServiceHost and starts its process. Kill all afterwards."""
    with contextlib.ExitStack() as stack:

        def create(protocol="HTTP"):
            host = ServiceHost(network, protocol)
            stack.callback(host.kill)
            host.start()
            return host

        yield create
