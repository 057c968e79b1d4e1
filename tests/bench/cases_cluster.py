"""Cases with three servers on this machine, all durable: what replication costs, and how long a change
of leader keeps writers waiting."""
import http.client
import signal
import statistics
import threading
import time

from cases import KEYS, VALUE, case
from kit import STATE_MB, Durable, Row, Wrong, cpu_s, micro


class Member(Durable):
    """One of three: it begins with the others, and is ready when it knows a leader."""
    peers = ()
    name = ''

    def args(self):
        return ['-bootstrap-expect=3', '-node=' + self.name] + [
            f'-retry-join=127.0.0.1:{p}' for p in self.peers]

    def wait_ready(self, limit=30.0):
        if all(p.proc is not None for p in self.others):
            super().wait_ready(limit)


class Trio:
    """A context manager: three servers that are one cluster."""

    def __init__(self, bench, config=None):
        self.servers = [Member(bench.binary, config, under=bench.folder) for _ in range(3)]
        ports = [s.config['ports']['server'] for s in self.servers]
        for n, s in enumerate(self.servers):
            s.peers, s.name, s.others = ports, f'node{n + 1}', self.servers

    def __enter__(self):
        for s in self.servers:
            s.start()
        return self

    def __exit__(self, *_):
        for s in self.servers:
            s.__exit__()

    def leader(self):
        end = time.monotonic() + 30
        while time.monotonic() < end:
            for s in self.servers:
                if s.proc.poll() is not None:
                    continue
                try:
                    port = int((s.get('/v1/status/leader') or ':0').rsplit(':', 1)[1])
                except (OSError, Wrong):
                    continue
                for t in self.servers:
                    if t.config['ports']['server'] == port and t.proc.poll() is None:
                        return t
            time.sleep(0.01)
        raise Wrong('no leader for 30 s')

    def follower(self):
        leader = self.leader()
        return next(s for s in self.servers if s is not leader)

    def rest(self, *but):
        return [s for s in self.servers if s not in but]


def put_case(name, who, target):
    @case(name, target)
    def measure(bench, label, limit):
        with Trio(bench) as t:
            s = getattr(t, who)()
            before = cpu_s(*(m.pid for m in t.servers))
            r = bench.http(s, 64, '/v1/kv/bench/{n%' + str(KEYS) + '}', '-e', 'true',
                           method='PUT', body=VALUE)
            all_cpu = cpu_s(*(m.pid for m in t.servers)) - before
            row = Row.of(label, limit, r, s)
            row.cpu = micro(all_cpu * 1e6 / max(r['ops'], 1)) + ' in all'
            return [row]


put_case('cluster-put-leader', 'leader', '≥ 20,000 /s')
put_case('cluster-put-follower', 'follower', '')


def get_case(name, who, query, target=''):
    @case(name, target)
    def measure(bench, label, limit):
        with Trio(bench) as t:
            if t.servers[0].call('PUT', '/v1/kv/one', VALUE)[0] != 200:
                raise Wrong('the key cannot be written')
            s = getattr(t, who)()
            return [Row.of(label, limit, bench.http(s, 32, '/v1/kv/one' + query), s)]


get_case('cluster-get-leader', 'leader', '')
get_case('cluster-get-follower', 'follower', '')
get_case('cluster-get-follower-consistent', 'follower', '?consistent')
get_case('cluster-get-follower-stale', 'follower', '?stale')


class Writer(threading.Thread):
    """PUTs at one server, one after the other; notes when each was accepted."""

    def __init__(self, server, n):
        super().__init__(daemon=True)
        self.server, self.n, self.accepted, self.stop = server, n, [], threading.Event()

    def run(self):
        conn, i = None, 0
        while not self.stop.is_set():
            try:
                conn = conn or http.client.HTTPConnection('127.0.0.1', self.server.http_port,
                                                          timeout=10)
                conn.request('PUT', f'/v1/kv/gap/{self.n}/{i % 100}', b'x')
                r = conn.getresponse()
                r.read()
                if r.status == 200:
                    self.accepted.append(time.monotonic())
            except (OSError, http.client.HTTPException):
                conn = None
                time.sleep(0.005)
            i += 1


def gap(t, sig):
    """The longest time without an accepted write, in ms, when the leader gets this signal."""
    leader = t.leader()
    writers = [Writer(s, n) for n, s in enumerate(t.rest(leader))]
    for w in writers:
        w.start()
    time.sleep(0.5)
    begin = time.monotonic()
    leader.proc.send_signal(sig)
    leader.proc.wait()
    time.sleep(2.0)
    for w in writers:
        w.stop.set()
        w.join()
    times = sorted(x for w in writers for x in w.accepted if x > begin - 0.2)
    leader.start()
    t.leader()
    if len(times) < 2:
        raise Wrong('nothing was accepted after the leader was gone')
    return max(b - a for a, b in zip(times, times[1:])) * 1e3


def gap_row(bench, t, sig, label, limit):
    gaps = sorted(gap(t, sig) for _ in range(2 if bench.quick else 10))
    middle = statistics.median(gaps)
    return Row(label, limit, value=gaps[-1], figure=f'{gaps[-1]:.0f} ms, worst of {len(gaps)}',
               p50=f'{middle:.0f} ms', p99=f'{gaps[-1]:.0f} ms')


def gap_case(name, sig, target):
    @case(name, target)
    def measure(bench, label, limit):
        with Trio(bench) as t:
            return [gap_row(bench, t, sig, label, limit)]


gap_case('leader-killed', signal.SIGKILL, '≤ 1,000 ms')
gap_case('leader-stopped', signal.SIGTERM, '≤ 100 ms')


@case('leader-killed-large', '≤ 1,000 ms')
def leader_killed_large(bench, label, limit):
    """The same servers, first empty."""
    with Trio(bench, {'limits': {'state_max_size': 12 << 30}}) as t:
        rows = [gap_row(bench, t, signal.SIGKILL, label + ': empty', limit)]
        bench.fill(t.leader(), STATE_MB)
        return rows + [gap_row(bench, t, signal.SIGKILL, f'{label}: {STATE_MB:,} MB', limit)]
