"""The base class of the gateway drivers, and access to the pages in docs/guides/gateways/.

A driver is a file NAME.py with a class Driver(Gateway) that defines `name` and `start()`. It runs
the gateway in its own folder, as the page describes. variants.py lists the drivers.
"""

from __future__ import annotations

import contextlib
import os
import re
import shlex
import shutil
import signal
import socket
import subprocess
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from tests.interop.gateways.play import play
from tests.support.harness import ROOT, Server
from tests.support.ports import free_ports

if TYPE_CHECKING:
    from tests.interop.gateways.table import Request


def listens(port: int) -> bool:
    with socket.create_connection(("127.0.0.1", port), 30):
        return True


# ---- the pages ----


GUIDES = os.path.join(ROOT, "docs", "guides", "gateways")


def page(name: str) -> str:
    with open(os.path.join(GUIDES, name + ".md")) as f:
        return f.read()


def snippet(name: str, first: str) -> str:
    """Return the code block of the gateway's page that has a line which starts with first."""
    blocks = re.findall(r"^```\w+\n(.*?)^```$", page(name), re.MULTILINE | re.DOTALL)
    found = [b for b in blocks if re.search("^" + re.escape(first), b, re.MULTILINE)]
    assert len(found) == 1, f"{name}.md has {len(found)} blocks with {first!r}"
    return found[0]


def with_places(text: str, places: dict[str, str]) -> str:
    """Replace the example's addresses and paths with those of this test.

    It is one pass, because a new port may start with the digits of an old one.
    """
    for old in places:
        assert old in text, f"{old!r} is not in the page any more"
    return re.sub("|".join(map(re.escape, places)), lambda m: places[m[0]], text)


# ---- gateways ----


@dataclass(frozen=True)
class Setup:
    """A variation of the guide's configuration, for scenarios.py. At most one field is set."""

    auth_port: int = 0  # "auth_service": this service on 127.0.0.1 authenticates, at any path
    certificate: tuple[str, str] | None = None  # "https": Gateway.port serves TLS with this pair
    trusted_proxy: str = ""  # "balancer": the address of a TLS balancer in front of the gateway
    discovery: bool = False  # "discovery": endpoints=discovery


def descendants(pid: int) -> list[int]:
    """Return the process and all processes below it."""
    found = [pid]
    for children in Path(f"/proc/{pid}/task").glob("*/children"):
        with contextlib.suppress(OSError):  # the process has exited
            for child in children.read_text().split():
                found += descendants(int(child))
    return found


class Gateway:
    name = ""
    rendering = ""  # the path below /v1/routes/render/; the default is the name
    page = ""  # docs/guides/gateways/PAGE.md; the default is the name
    registry: Server  # set by prepare()
    as_file = ""  # for a gateway that polls: the format that its validator accepts as a file
    credentials: dict[str, str] | None = None  # headers that authorize a request
    user = "anna"  # the owner of these credentials, who has no scopes
    user_header = "Remote-User"  # in which a service receives that user
    setups: tuple[str, ...] = ()  # the names of the fields of Setup that start() implements
    default_certificate: tuple[str, str] | None = None  # Traefik updates faster with one
    setup = Setup()  # a test replaces it before start()

    @classmethod
    def versions(cls) -> list[tuple[str, str | None]]:
        """Return (label, program or None) pairs. An uppercase label is an environment variable."""
        variable = cls.name.upper() + "_NEW"
        return [
            (cls.name, shutil.which(cls.name, path=os.environ["PATH"] + ":/usr/sbin")),
            (variable, os.environ.get(variable)),
        ]

    def __init__(self, program: str) -> None:
        self.program = program
        self.port = 0
        self.grpc_port = 0  # for HTTP/2 without TLS; 0 means the same port
        self.procs: list[subprocess.Popen[bytes]] = []
        self.binary = self.folder = ""
        self.ca_file = ""  # the CA of the HTTPS services

    def version(self) -> str:
        """Return the version for the feature table."""
        out = subprocess.run([self.program, "-v"], check=False, capture_output=True, text=True)
        found = re.search(r"\d+\.\d+(\.\d+)?", out.stdout + out.stderr)
        return found.group(0) if found else ""

    def prepare(self, registry: Server, folder: str) -> None:
        """Create the folder and choose a port. start() calls this first."""
        self.binary, self.registry, self.folder = registry.binary, registry, str(folder)
        os.makedirs(folder)
        self.port = free_ports(1)[0]

    def start(self, registry: Server, folder: str) -> None:
        raise NotImplementedError

    def supports(self, setup: str) -> bool:
        return setup == "default" or setup in self.setups

    def limits(self) -> dict[str, str]:
        """Return the scenarios that this version fails, each with its limit in the manual."""
        return {}

    def processes(self) -> int:
        """Return the number of the gateway's processes, including its old workers."""
        return sum(len(descendants(proc.pid)) for proc in self.procs)

    def version_is_before(self, *numbers: int) -> bool:
        return tuple(map(int, re.findall(r"\d+", self.version()))) < numbers

    def answer(self, request: Request) -> str | int | None:
        """Send a request of the table. Return its result, or None if it does not apply."""
        return play(self, request)

    def check(self, file: str) -> str | None:
        """Return the validator's errors for a file: '' if it is valid, None without a validator."""
        del file
        return None

    def lossy(self, registry: Server) -> str:
        """Return the X-Route-Lossy header of this gateway's format."""
        response = registry.request("GET", "/v1/routes/render/" + (self.rendering or self.name))
        return response.headers.get("X-Route-Lossy", "") if response.status == 200 else ""

    def path(self, name: str) -> str:
        return os.path.join(self.folder, name)

    def write(self, name: str, text: str) -> str:
        with open(self.path(name), "w") as f:
            f.write(text)
        return self.path(name)

    def environment(self) -> dict[str, str]:
        return dict(
            os.environ,
            CONSUL_HTTP_ADDR=f"127.0.0.1:{self.registry.http_port}",
            HOME=self.folder,
            XDG_CONFIG_HOME=self.folder,
            XDG_DATA_HOME=self.folder,
        )

    def spawn(self, argv: list[str], log: str) -> subprocess.Popen[bytes]:
        with open(self.path(log), "ab") as f:
            self.procs.append(
                subprocess.Popen(
                    argv,
                    stdout=f,
                    stderr=f,
                    stdin=subprocess.DEVNULL,
                    cwd=self.folder,
                    env=self.environment(),
                    process_group=0,
                )
            )
        return self.procs[-1]

    def setup_flags(self) -> str:
        """Return the flags of `routes render` for self.setup. They override earlier flags."""
        proxy = self.setup.trusted_proxy
        flags = f" -trusted-proxies={proxy}" if proxy else ""
        return flags + (" -endpoints=discovery" if self.setup.discovery else "")

    def render(self, command: str) -> list[str]:
        """Run the documented command once without -watch. Return its arguments with -watch."""
        argv = shlex.split(command)
        assert argv[:3] == ["rollcall", "routes", "render"] and "-watch" in argv
        argv[:3] = [self.binary, "routes", "render", f"-upstream-ca-file={self.ca_file}"]
        kind = next(i for i, a in enumerate(argv) if i > 2 and a[0] != "-")
        once = subprocess.run(
            [a for a in argv[: kind + 1] if a != "-watch"],
            check=False,
            capture_output=True,
            text=True,
            env=self.environment(),
        )
        assert once.returncode == 0, once.stderr
        return argv

    def log(self) -> str:
        out = ""
        for name in sorted(os.listdir(self.folder)) if self.folder else []:
            if name.endswith(".log"):
                with open(self.path(name), errors="replace") as f:
                    out += f"{name}: {f.read()[-700:]} "
        return out

    def stop(self) -> None:
        for proc in reversed(self.procs):
            if proc.poll() is None:
                proc.terminate()
        for proc in reversed(self.procs):
            try:
                proc.wait(10)
            except subprocess.TimeoutExpired:
                os.killpg(proc.pid, signal.SIGKILL)
                proc.wait()
