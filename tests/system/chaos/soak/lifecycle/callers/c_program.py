"""A C program that picks instances with librollcall."""

import itertools
import socket
import subprocess

from tests.support.harness import ROOT
from tests.system.chaos.soak.lifecycle.callers.common import (
    EXIT_WITH_THREAD,
    TIMEOUT_S,
    unique_name,
)
from tests.system.chaos.soak.lifecycle.credentials import replace_file

PROGRAM = ROOT / "build/client-picker"
RESPONSE_BYTES_MAX = 65536


class CProgram:
    """The library rereads the files of `identity`, so its token and certificate can be replaced."""

    def __init__(self, site, nodes, services, secret):
        assert PROGRAM.exists(), "the C program is missing: run make build/client-picker"
        name = unique_name("c-program")
        self.identity, self.requests = site.add_client(name), itertools.count()
        replace_file(self.identity.token, secret)
        addresses = (
            f"https://{node.host}:8501" if node.tls else f"{node.host}:8500" for node in nodes
        )
        env = self.identity.environment(nodes) | {"CONSUL_HTTP_ADDR": ",".join(addresses)}
        self.channel, child = socket.socketpair(type=socket.SOCK_SEQPACKET)
        self.channel.settimeout(TIMEOUT_S)
        with child, (site.directory / f"{name}.log").open("ab") as log:
            command = [*EXIT_WITH_THREAD, PROGRAM, *services]
            self.process = subprocess.Popen(command, stdin=child, stdout=child, stderr=log, env=env)

    def look_up(self, service):
        request = str(next(self.requests))
        try:
            self.channel.send(f"{request} {service}\n".encode())
            # A response with another number belongs to a request that has timed out.
            while response := self.channel.recv(RESPONSE_BYTES_MAX).decode():
                number, status, *words = response.split()
                if number == request:
                    return set(words) if status == "ok" else " ".join(words)
        except TimeoutError:
            return "the C program does not respond"
        except ConnectionError:
            pass
        return f"the C program has exited with status {self.process.poll()}"

    def close(self):
        self.process.kill()
        self.process.wait()
        self.channel.close()
