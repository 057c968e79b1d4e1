"""A machine for one reader: files, network, processes and services of its own, and nothing left of them.

Its first process is `boot`, which says what it is made of. The kernel takes it down with that process,
which ends with this one, however that ends. Only root can have one."""
import contextlib
import functools
import itertools
import os
import shutil
import subprocess
import sys
import time
from typing import Self

HERE = os.path.dirname(os.path.abspath(__file__))
ROOT = os.path.dirname(os.path.dirname(HERE))
NUMBERS = itertools.count(1)
SPACES = ['--mount', '--net', '--pid', '--uts', '--ipc', '--cgroup']


@functools.cache
def can_boot_systemd() -> bool:
    path = own_cgroup() if os.path.exists('/usr/lib/systemd/systemd') else None
    if path:
        os.rmdir(path)
    return path is not None


def own_cgroup() -> str | None:
    """A new control group below ours, for a systemd to rule; None where they cannot be had."""
    with open('/proc/self/mountinfo', encoding='utf-8') as f:
        rows = [line.split() for line in f]
    mounts = [row[4] for row in rows if row[row.index('-') + 1] == 'cgroup2']
    with open('/proc/self/cgroup', encoding='utf-8') as f:
        ours = [line.strip()[3:] for line in f if line.startswith('0::')]
    if not mounts or not ours:
        return None
    path = f'{mounts[0]}{ours[0].rstrip("/")}/rollcall-docs-{os.getpid()}-{next(NUMBERS)}'
    try:
        os.mkdir(path)
    except OSError:
        return None
    return path


def child_of(parent: int) -> int:
    for name in filter(str.isdigit, os.listdir('/proc')):
        with contextlib.suppress(OSError), open(f'/proc/{name}/stat', encoding='utf-8') as f:
            if int(f.read().rpartition(')')[2].split()[1]) == parent:
                return int(name)
    raise OSError('the first process of the machine is gone')


def group_is_running(group: int) -> bool:
    """Return whether the process group has a member that is not a zombie."""
    for name in filter(str.isdigit, os.listdir('/proc')):
        with contextlib.suppress(OSError), open(f'/proc/{name}/stat', encoding='utf-8', errors='replace') as f:
            state, _, member_of = f.read().rpartition(')')[2].split()[:3]
            if int(member_of) == group and state != 'Z':
                return True
    return False


def run(*command: str) -> None:
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode:
        raise OSError(f'{" ".join(command)}: {done.stderr.strip()}')


RUNNING: list['Machine'] = []      # those that were not stopped yet


class Machine:
    """A context manager; `enter` is what to put before a command that is to run in it."""

    def __init__(self, name: str, disk: str = '') -> None:
        self.cgroup = own_cgroup() if can_boot_systemd() else None
        self.has_systemd = self.cgroup is not None
        argv = ['setpriv', '--pdeathsig=KILL', 'sh', '-c', '[ -z "$0" ] || echo 0 >"$0/cgroup.procs"; exec "$@"',
                self.cgroup or '', 'unshare', *SPACES, '--fork', '--kill-child', os.path.join(HERE, 'boot'),
                name, ROOT]
        self.outer = subprocess.Popen(argv + ['systemd'] * self.has_systemd, stdin=subprocess.PIPE,
                                      stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                                      start_new_session=True, env=dict(os.environ, DISK=disk))
        RUNNING.append(self)
        assert self.outer.stdout
        told = self.outer.stdout.readline()
        if told != 'ready\n':
            told += self.outer.stdout.read()
            self.stop()
            raise OSError(told.strip())
        self.first = child_of(self.outer.pid)
        self.enter = ['nsenter', f'--target={self.first}', *SPACES, 'env', '-i', 'HOME=/root', 'TERM=dumb',
                      'LANG=C.UTF-8', 'PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin']
        if self.has_systemd:
            self.wait_for_systemd()

    def wait_for_systemd(self) -> None:
        for _ in range(200):
            run = subprocess.run([*self.enter, 'systemctl', 'is-system-running'], capture_output=True,
                                 text=True, check=False)
            if run.stdout.strip() in ('running', 'degraded'):
                return
            time.sleep(0.05)
        self.stop()
        raise OSError(f'systemd does not start: {run.stdout}{run.stderr}')

    def cable(self, lan: 'Machine', number: int) -> None:
        """Give it the address 10.0.0.NUMBER in the network of @lan, which may be itself."""
        there, here = ([f'--target={m.first}', '--net', 'ip'] for m in (lan, self))
        if lan is self:
            run('nsenter', *there, 'link', 'add', 'lan', 'type', 'bridge')
            run('nsenter', *there, 'link', 'set', 'lan', 'up')
        run('nsenter', *there, 'link', 'add', f'port{number}', 'type', 'veth', 'peer', 'name', 'eth0',
            'netns', str(self.first))
        run('nsenter', *there, 'link', 'set', f'port{number}', 'master', 'lan', 'up')
        run('nsenter', *here, 'address', 'add', f'10.0.0.{number}/24', 'dev', 'eth0')
        run('nsenter', *here, 'link', 'set', 'eth0', 'up')
        # Pages that need no more than addresses of further servers have these ones, on the same machine.
        run('nsenter', *here, 'route', 'add', 'local', '10.0.0.8/29', 'dev', 'lo')

    def listeners(self) -> set[str]:
        """Who listens for TCP in it, by address and port as the kernel writes them."""
        out: set[str] = set()
        for name in ('tcp', 'tcp6'):
            with open(f'/proc/{self.first}/net/{name}', encoding='utf-8') as f:
                out |= {row.split()[1] for row in f if row.split()[3] == '0A'}
        return out

    def stop(self) -> None:
        self.outer.kill()
        self.outer.wait()
        for pipe in (self.outer.stdin, self.outer.stdout):
            if pipe:
                pipe.close()
        if self in RUNNING:
            RUNNING.remove(self)
        if self.cgroup:
            self._remove_cgroup(self.cgroup)

    @staticmethod
    def _remove_cgroup(path: str) -> None:
        for _ in range(100):    # until the last process in it has ended
            try:
                for folder, _, _ in os.walk(path, topdown=False):
                    os.rmdir(folder)
                return
            except OSError:
                time.sleep(0.05)
        print(f'{path} is still in use', file=sys.stderr)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()


def why_none() -> str:
    """Why there can be no such machine here; empty if there can."""
    if os.geteuid() != 0:
        return 'only root can have a machine of its own for a page'
    missing = [p for p in ('unshare', 'nsenter', 'setpriv', 'ip') if shutil.which(p) is None]
    if missing:
        return f'no {", ".join(missing)} here'
    try:
        with Machine('probe') as m:
            m.cable(m, 1)
            return ''
    except OSError as e:
        return f'no machine of its own for a page: {e}'
