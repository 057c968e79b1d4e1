"""Several servers of one cluster as processes: start, end, faults of the process and its files."""
import http.client
import json
import os
import shutil
import signal
import struct
import subprocess
import tempfile
import threading
import time

import sandbox

HTTP, DNS, RPC = 8500, 8600, 8300
EX_SOFTWARE = 70
SMALL_DISK_MIB = 512
HERE = os.path.dirname(os.path.abspath(__file__))
TRANSPORT = (OSError, http.client.HTTPException)
TRANSIENT = (b'No cluster leader', b'leadership lost', b'raft is already shutdown')


class Broken(Exception):
    """The cluster did not do what it must."""


def request(host, method, path, body=None, timeout=5.0):
    """One request on a connection of its own; (status, body, headers)."""
    conn = http.client.HTTPConnection(host, HTTP, timeout=timeout)
    try:
        conn.request(method, path, body)
        r = conn.getresponse()
        return r.status, r.read(), r.headers
    finally:
        conn.close()


def is_transient(status, body):
    """Is this an error that a correct cluster may return during a fault?"""
    return status in (503, 507) or status == 500 and any(text in body for text in TRANSIENT)


def compile_shim(source, out):
    subprocess.run(['gcc', '-shared', '-fPIC', '-O1', '-std=c11', '-D_GNU_SOURCE', '-o', out,
                    source, '-ldl'], check=True)


class Node:
    """One server. Its end is either asked for by a method here, or an accident that is kept."""

    def __init__(self, cluster, i):
        self.cluster, self.i, self.name, self.host = cluster, i, f'r{i + 1}', cluster.net.hosts[i]
        self.dir = os.path.join(cluster.dir, self.name)
        self.data = os.path.join(self.dir, 'data')
        self.log = os.path.join(self.dir, 'log')
        self.control = os.path.join(self.dir, 'control')
        self.stalled = self.control + '.stalled'
        self.proc, self.paused, self.may_end = None, False, ()
        os.makedirs(self.data)
        self.steer()

    # ---- life ----

    def command(self):
        join = [f'-retry-join={h}' for h in self.cluster.net.hosts if h != self.host]
        return self.cluster.net.inside(self.i) + [
            self.cluster.binary, 'agent', '-server', f'-bootstrap-expect={self.cluster.net.n}',
            *join, f'-bind={self.host}', f'-client={self.host}', f'-data-dir={self.data}',
            f'-node={self.name}', f'-http-port={HTTP}', f'-dns-port={DNS}', f'-server-port={RPC}',
            f'-config-file={self.cluster.config}']

    def start(self, fault=None):
        """`fault`: for tests/crash/fault.c."""
        assert not self.running, self.name
        self.note_end()
        shims = [self.cluster.shim] + ([self.cluster.fault_shim] if fault else [])
        env = dict(os.environ, LD_PRELOAD=' '.join(shims), CHAOS_CONTROL=self.control)
        if fault:
            env['ROLLCALL_FAULT'] = fault
        with open(self.log, 'ab') as log:
            log.write(f'---- start {time.monotonic():.3f} {fault or ""}\n'.encode())
            log.flush()
            self.proc = subprocess.Popen(self.command(), stdout=log, stderr=log, env=env,
                                         stdin=subprocess.DEVNULL)
        self.paused, self.may_end = False, ()

    @property
    def running(self):
        return self.proc is not None and self.proc.poll() is None

    @property
    def up(self):
        return self.running and not self.paused

    def note_end(self):
        """Keep an end that nobody asked for; the process is forgotten after it ended."""
        if self.proc is not None and self.proc.poll() is not None:
            status = self.proc.returncode
            if status not in self.may_end:
                self.cluster.accidents.append(f'{self.name} ended with {status}:\n' + self.tail())
            self.proc = None

    def kill(self):
        self.note_end()
        if self.proc is not None:
            self.may_end = (-signal.SIGKILL,)
            self.proc.kill()
            self.proc.wait()
            self.note_end()

    def stop(self, limit=30):
        """Ask it to end. One that does not is killed and kept as an accident."""
        self.note_end()
        if self.proc is None:
            return
        self.resume()
        self.may_end = (0,)
        self.proc.terminate()
        try:
            self.proc.wait(limit)
        except subprocess.TimeoutExpired:
            self.cluster.accidents.append(f'{self.name} did not end when asked:\n' + self.tail())
            self.kill()
        self.note_end()

    def wait_end(self, limit, *statuses):
        """Does it end by itself, with one of these? Another status is kept as an accident."""
        self.may_end = statuses
        try:
            self.proc.wait(limit)
        except subprocess.TimeoutExpired:
            return False
        self.note_end()
        return True

    def pause(self):
        if self.running:
            self.proc.send_signal(signal.SIGSTOP)
            self.paused = True

    def resume(self):
        if self.paused and self.running:
            self.proc.send_signal(signal.SIGCONT)
        self.paused = False

    def steer(self, clock_s=0, stall=False, hold=False):
        """What the shim is to do from now on."""
        with open(self.control, 'r+b' if os.path.exists(self.control) else 'wb') as f:
            f.write(struct.pack('=qQQ', int(clock_s * 1e9), int(stall), int(hold)))
            f.truncate(32)                      # the last 8 bytes belong to the shim

    def held_syncs(self):
        """Return the number of syncs that steer(hold=True) has blocked."""
        with open(self.control, 'rb') as f:
            return struct.unpack('=24xQ', f.read())[0]

    # ---- what it says ----

    def tail(self, size=3000):
        with open(self.log, errors='replace') as f:
            return f.read()[-size:]

    def get(self, path, timeout=3.0):
        """(body, index) of a GET, or None without an answer."""
        try:
            status, body, head = request(self.host, 'GET', path, timeout=timeout)
            return (body, int(head.get('X-Consul-Index') or 0)) if status in (200, 404) else None
        except TRANSPORT:
            return None

    def leader(self):
        """The number of the server that this one believes to lead, or None."""
        got = self.get('/v1/status/leader', timeout=1.0) if self.up else None
        try:
            host = json.loads(got[0]).rsplit(':', 1)[0] if got else ''
        except ValueError:
            host = ''
        hosts = self.cluster.net.hosts
        return hosts.index(host) if host in hosts else None

    def accepts(self, timeout=2.0):
        """Does it take a write now?"""
        try:
            path = f'/v1/kv/probe/{self.name}'
            return request(self.host, 'PUT', path, b'1', timeout)[:2] == (200, b'true')
        except TRANSPORT:
            return False


class Cluster:
    """n servers below `under`, a folder on a real disk; a context manager that ends and removes them."""

    def __init__(self, binary, net, under, config=None):
        self.binary, self.net = os.path.abspath(binary), net
        os.makedirs(under, exist_ok=True)
        self.dir = tempfile.mkdtemp(prefix='chaos-', dir=os.path.abspath(under))
        self.accidents, self.keep, self.mounted = [], False, []
        self.shims = tempfile.TemporaryDirectory()  # LD_PRELOAD takes no path with a space
        self.shim, self.fault_shim = (os.path.join(self.shims.name, f) for f in ('shim.so', 'fault.so'))
        self.config = os.path.join(self.dir, 'agent.json')
        with open(self.config, 'w') as f:
            json.dump({'raft_snapshot_threshold': 1000, 'session_ttl_min': '1s',
                       'ports': {'grpc': -1, 'https': -1}, **(config or {})}, f)
        compile_shim(os.path.join(HERE, '..', 'support', 'fault_shim.c'), self.shim)
        compile_shim(os.path.join(HERE, '..', 'crash', 'fault.c'), self.fault_shim)
        self.nodes = [Node(self, i) for i in range(net.n)]
        self.small = None                       # the server whose disk is small
        if net.can_cut:
            self.small = self.nodes[-1]
            sandbox.full_disk(self.small.data, SMALL_DISK_MIB)
            self.mounted.append(self.small.data)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for n in self.nodes:
            n.kill()
        for path in self.mounted:
            sandbox.unmount(path)
        for n in self.nodes if self.keep else ():
            shutil.rmtree(n.data, ignore_errors=True)          # the logs stay
        if not self.keep:
            shutil.rmtree(self.dir, ignore_errors=True)

    def start(self):
        for n in self.nodes:
            n.start()

    def up(self):
        return [n for n in self.nodes if n.up]

    def leader(self, limit=10.0):
        """The server that most believe to lead; None if there is none within `limit`."""
        end = time.monotonic() + limit
        while True:
            said = [n.leader() for n in self.up()]
            for i in set(said) - {None}:
                if said.count(i) * 2 > self.net.n and self.nodes[i].up:
                    return self.nodes[i]
            if time.monotonic() > end:
                return None
            time.sleep(0.05)

    def mend(self):
        """Whole links, right clocks, every server running."""
        self.net.heal()
        for n in self.nodes:
            n.steer()
            n.resume()
            n.note_end()
            if n.proc is None:
                n.start()

    def wait_writable(self, limit):
        """Until every server has accepted a write; (seconds that took, the last server's name).
        Broken after `limit`. All are asked at once, so that one that hangs delays no other."""
        begin, took = time.monotonic(), {}

        def ask(n):
            while (past := time.monotonic() - begin) < limit:
                if n.accepts(min(2.0, limit - past)):
                    took[n.name] = time.monotonic() - begin
                    return
                time.sleep(0.02)
        askers = [threading.Thread(target=ask, args=(n,), daemon=True) for n in self.nodes]
        for t in askers:
            t.start()
        for t in askers:
            t.join()
        missing = [n.name for n in self.nodes if n.name not in took]
        if missing:
            for n in self.nodes:
                n.note_end()
            raise Broken(f'no write accepted by {", ".join(missing)} within {limit:.0f} s')
        last = max(took, key=took.get)
        return took[last], last

    def wait_agreement(self, path, limit):
        """Until all servers show the same body and index at `path`. Broken after `limit`."""
        end = time.monotonic() + limit
        while True:
            got = [n.get(path, timeout=10.0) for n in self.nodes]
            if None not in got and all(g == got[0] for g in got):
                return got[0]
            if time.monotonic() > end:
                said = ', '.join(f'{n.name}: ' + ('nothing' if g is None else
                                                  f'index {g[1]}, {len(g[0])} bytes')
                                 for n, g in zip(self.nodes, got))
                raise Broken(f'the servers do not agree on {path}: {said}')
            time.sleep(0.1)


