"""What the gateways of this run have in common: a program in a folder of its own, set up as its page in
docs/guides/gateways/ says, and the command that keeps its configuration up to date.

A driver is a file NAME.py with a class Driver(Gateway). It says `name`, and `start()`; the rest where it differs."""
from __future__ import annotations

import http.client
import os
import re
import shlex
import shutil
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Callable
from typing import TYPE_CHECKING

from play import play

if TYPE_CHECKING:
    from table import Request

ROOT = os.path.realpath(os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..'))
sys.path[:0] = [os.path.join(ROOT, 'tests', 'support')]
from server import Server, free_ports

LIMIT = 60.0    # seconds for a change to arrive, on a busy machine, too


def until(what: str, probe: Callable[[], object], seconds: float = LIMIT) -> None:
    """Until @probe gives True; what it gave last, or raised, is told."""
    end, last = time.monotonic() + seconds, None
    while time.monotonic() < end:
        try:
            last = probe()
            if last is True:
                return
        except (OSError, http.client.HTTPException, ValueError) as e:   # it is still starting
            last = e
        time.sleep(0.05)
    raise AssertionError(f'{what}: {last}')


def listens(port: int) -> bool:
    with socket.create_connection(('127.0.0.1', port), 5):
        return True


# ---- the pages ----

def page(name: str) -> str:
    with open(os.path.join(ROOT, 'docs', 'guides', 'gateways', name + '.md')) as f:
        return f.read()


def snippet(name: str, first: str) -> str:
    """The block of docs/guides/gateways/NAME.md whose text begins with, or has a line with, @first."""
    blocks = re.findall(r'^```\w+\n(.*?)^```$', page(name), re.MULTILINE | re.DOTALL)
    found = [b for b in blocks if re.search('^' + re.escape(first), b, re.MULTILINE)]
    assert len(found) == 1, f'{name}.md has {len(found)} blocks with {first!r}'
    return found[0]


def with_places(text: str, places: dict[str, str]) -> str:
    """@text with the example's addresses and paths changed to those of this run, at once: a new port may begin with the
    digits of an old one."""
    for old in places:
        assert old in text, f'{old!r} is not in the page any more'
    return re.sub('|'.join(map(re.escape, places)), lambda m: places[m[0]], text)


# ---- gateways ----

class Gateway:
    name = ''
    rendering = ''      # what /v1/routes/render/ is asked for, and so tells X-Route-Lossy; without: the name
    page = ''           # docs/guides/gateways/PAGE.md; without: the name
    registry: Server    # since prepare()
    as_file = ''        # what it can check as a file, though it asks by itself
    credentials: dict[str, str] | None = None   # headers that open protected routes; None: nothing does

    @classmethod
    def versions(cls) -> list[tuple[str, str | None]]:
        """What to play: Debian's program by its name, a current one by an environment variable. None: not here."""
        variable = cls.name.upper() + '_NEW'
        return [(cls.name, shutil.which(cls.name)), (variable, os.environ.get(variable))]

    def __init__(self, program: str) -> None:
        self.program = program
        self.port = 0
        self.grpc_port = 0      # where it takes HTTP/2 without TLS; 0: at `port`, too
        self.procs: list[subprocess.Popen[bytes]] = []
        self.binary = self.folder = ''
        self.ca_file = ''       # the authority of the services behind https

    def version(self) -> str:
        """For the table."""
        out = subprocess.run([self.program, '-v'], check=False, capture_output=True, text=True)
        found = re.search(r'\d+\.\d+(\.\d+)?', out.stdout + out.stderr)
        return found.group(0) if found else ''

    def prepare(self, binary: str, registry: Server, folder: str) -> None:
        """What start() does first: @registry runs, @folder does not exist yet."""
        self.binary, self.registry, self.folder = binary, registry, folder
        os.makedirs(folder)
        self.port = free_ports(1)[0]

    def start(self, binary: str, registry: Server, folder: str) -> None:
        raise NotImplementedError

    def answer(self, request: Request) -> str | int | None:
        """What a request of the table gets (play.py); None: there is nothing to be asked."""
        return play(self, request)

    def check(self, file: str) -> str | None:
        """What the gateway's own validator says of a rendering that is not in use: '' is good. None: it has none."""
        del file
        return None

    def path(self, name: str) -> str:
        return os.path.join(self.folder, name)

    def write(self, name: str, text: str) -> str:
        with open(self.path(name), 'w') as f:
            f.write(text)
        return self.path(name)

    def environment(self) -> dict[str, str]:
        return dict(os.environ, CONSUL_HTTP_ADDR=f'127.0.0.1:{self.registry.http_port}',
                    HOME=self.folder, XDG_CONFIG_HOME=self.folder, XDG_DATA_HOME=self.folder)

    def spawn(self, argv: list[str], log: str) -> subprocess.Popen[bytes]:
        with open(self.path(log), 'ab') as f:
            self.procs.append(subprocess.Popen(argv, stdout=f, stderr=f, stdin=subprocess.DEVNULL, cwd=self.folder,
                                               env=self.environment(), start_new_session=True))
        return self.procs[-1]

    def render(self, command: str) -> list[str]:
        """The documented command with -watch as arguments, done once without -watch, so that the file is there."""
        argv = shlex.split(command)
        assert argv[:3] == ['rollcall', 'routes', 'render'] and '-watch' in argv
        argv[:3] = [self.binary, 'routes', 'render', f'-ca-file={self.ca_file}']
        kind = next(i for i, a in enumerate(argv) if i > 2 and a[0] != '-')
        once = subprocess.run([a for a in argv[:kind + 1] if a != '-watch'], check=False, capture_output=True,
                              text=True, env=self.environment())
        assert once.returncode == 0, once.stderr
        return argv

    def log(self) -> str:
        out = ''
        for name in sorted(os.listdir(self.folder)):
            if name.endswith('.log'):
                with open(self.path(name), errors='replace') as f:
                    out += f'{name}: {f.read()[-700:]} '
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
