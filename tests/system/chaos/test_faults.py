#!/usr/bin/env python3
"""Do the faults do what they say? Links, clocks, syncs, torn tails, the noting of accidents."""
import os
import random
import struct
import subprocess
import sys
import tempfile
import time
import unittest
from unittest import mock

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.dirname(os.path.abspath(__file__)))
import cluster                                                 # noqa: E402
import faults                                                  # noqa: E402
import sandbox                                                 # noqa: E402
import workload                                                # noqa: E402
from history import History                                    # noqa: E402

HERE = os.path.dirname(os.path.abspath(__file__))
BOXED = False

# Sends what comes in on stdin, a line at a time, to the address given; prints what comes to it.
UDP = '''
import socket, sys, threading
s = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
s.bind((sys.argv[1], 9000))
def receive():
    while True:
        print(s.recv(100).decode(), flush=True)
threading.Thread(target=receive, daemon=True).start()
for line in sys.stdin:
    to, text = line.split()
    s.sendto(text.encode(), (to, 9000))
'''

SYNC = '''
import ctypes, os, sys
libc = ctypes.CDLL(None)
fd = os.open(sys.argv[1], os.O_RDWR | os.O_CREAT)
def write(data, at):        # os.pwritev() would be another call, pwritev2()
    part = (ctypes.c_void_p * 2)(ctypes.cast(data, ctypes.c_void_p), len(data))
    assert libc.pwritev(fd, part, 1, ctypes.c_long(at)) == len(data)
write(b"a" * 1000, 0)
os.fdatasync(fd)
write(b"b" * 100, 1000)
write(b"c" * 100, 1100)
print("before", flush=True)
sys.stdin.readline()
os.fdatasync(fd)
print("after", flush=True)
'''


class Peer:
    """A process on server i of a Net."""

    def __init__(self, net, i):
        self.proc = subprocess.Popen(
            net.inside(i) + [sys.executable, '-c', UDP, net.hosts[i]], stdin=subprocess.PIPE,
            stdout=subprocess.PIPE, text=True)

    def send(self, host, text):
        self.proc.stdin.write(f'{host} {text}\n')
        self.proc.stdin.flush()

    def close(self):
        self.proc.kill()
        self.proc.communicate()


class Links(unittest.TestCase):
    def setUp(self):
        if not BOXED:
            self.skipTest('no network namespaces')
        self.net = sandbox.Net(3)
        self.addCleanup(self.net.close)
        self.peers = [Peer(self.net, i) for i in range(3)]
        for p in self.peers:
            self.addCleanup(p.close)
        self.expect({(a, b) for a in range(3) for b in range(3) if a != b})

    def expect(self, whole):
        """Send marks over all links until those of the whole ones have come; returns what came.

        The marks of one round are sent before those of the next; so when the last of the whole
        links has delivered a later round, what a cut link still owes is lost, not late."""
        pairs = [(a, b) for a in range(3) for b in range(3) if a != b]
        for _ in range(20):
            mark = str(random.randrange(1 << 60))
            for a, b in pairs:
                self.peers[a].send(self.net.hosts[b], f'{mark}:{a}:{b}')
            time.sleep(0.05)
            for i in range(3):                    # an end mark, which comes from the peer itself
                self.peers[i].send(self.net.hosts[i], f'end:{mark}')
            came = set()
            for p in self.peers:
                while (line := p.proc.stdout.readline().strip()) != f'end:{mark}':
                    m, a, b = line.split(':')
                    came |= {(int(a), int(b))} if m == mark else set()
            if came == whole:
                return
            self.assertFalse(came - whole, 'a cut link delivers')
        self.fail(f'only {came} of {whole} deliver')

    def test_a_link_is_cut_in_one_direction_and_heals(self):
        every = {(a, b) for a in range(3) for b in range(3) if a != b}
        self.net.cut([(0, 1)])
        self.expect(every - {(0, 1)})
        self.net.cut([(1, 0), (1, 2)])
        self.expect(every - {(1, 0), (1, 2)})
        self.net.heal()
        self.expect(every)

    def test_one_is_cut_off_and_all_are_cut_apart(self):
        self.net.cut(faults.apart([Number(2)], [Number(0), Number(1)]))
        self.expect({(0, 1), (1, 0)})
        everybody = [Number(i) for i in range(3)]
        self.net.cut(faults.apart(everybody, everybody))
        self.expect(set())

    def test_the_clients_reach_everybody_meanwhile(self):
        self.net.cut([(a, b) for a in range(3) for b in range(3) if a != b])
        out = subprocess.run([sys.executable, '-c', 'import socket,sys\n'
                              's=socket.socket(socket.AF_INET, socket.SOCK_DGRAM)\n'
                              'for h in sys.argv[1:]: s.sendto(b"client", (h, 9000))',
                              *self.net.hosts], check=False)
        self.assertEqual(out.returncode, 0)
        for p in self.peers:
            self.assertEqual(p.proc.stdout.readline().strip(), 'client')


class Number:
    """As much of a server as the making of links looks at."""

    def __init__(self, i):
        self.i = i

    def __eq__(self, other):
        return self.i == other.i


class Shim(unittest.TestCase):
    def setUp(self):
        self.dir = tempfile.TemporaryDirectory()
        self.addCleanup(self.dir.cleanup)
        self.shim, self.control = (os.path.join(self.dir.name, n) for n in ('shim.so', 'control'))
        cluster.compile_shim(os.path.join(HERE, '..', 'support', 'fault_shim.c'), self.shim)
        self.steer(0, 0)

    def steer(self, offset_s, stall):
        with open(self.control, 'wb') as f:
            f.write(struct.pack('=qQQ', offset_s * 10**9, stall, 0))

    def start(self, text, *args):
        p = subprocess.Popen([sys.executable, '-c', text, *args], text=True,
                             stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                             env=dict(os.environ, LD_PRELOAD=self.shim, CHAOS_CONTROL=self.control))
        self.addCleanup(p.communicate)
        self.addCleanup(p.kill)
        return p

    def test_the_wall_clock_jumps_and_the_other_does_not(self):
        for offset in (3600, -3600, 0):
            self.steer(offset, 0)
            wall, mono = time.time(), time.monotonic()
            said = self.start('import time; print(time.time(), time.monotonic())').stdout.read()
            child_wall, child_mono = map(float, said.split())
            self.assertLess(abs(child_wall - wall - offset), 600)
            self.assertLess(abs(child_mono - mono), 600)

    def test_a_stalled_sync_tells_what_was_not_synced_and_stays(self):
        path = os.path.join(self.dir.name, '1.log')
        p = self.start(SYNC, path)
        self.assertEqual(p.stdout.readline(), 'before\n')
        with open(self.control, 'r+b') as f:
            f.write(struct.pack('=qQQ', 0, 1, 0))
        p.stdin.write('\n')
        p.stdin.flush()
        while not os.path.exists(self.control + '.stalled'):
            self.assertIsNone(p.poll())
            time.sleep(0.01)
        with open(self.control + '.stalled') as f:
            self.assertEqual(f.read(), f'1000 1200 {path}\n')
        p.kill()
        self.assertEqual(p.stdout.read(), '')

    def test_without_a_stall_and_with_other_files_syncs_return(self):
        for name, stall in (('1.log', 0), ('vote', 1)):
            self.steer(0, stall)
            p = self.start(SYNC, os.path.join(self.dir.name, name))
            self.assertEqual(p.communicate('\n')[0], 'before\nafter\n')

    def test_a_held_sync_returns_only_after_its_release(self):
        p = self.start(SYNC, os.path.join(self.dir.name, 'vote'))
        self.assertEqual(p.stdout.readline(), 'before\n')
        with open(self.control, 'r+b', buffering=0) as f:
            f.write(struct.pack('=qQQ', 0, 0, 1))
            with self.assertRaises(subprocess.TimeoutExpired):
                p.communicate('\n', timeout=0.3)
            os.pwrite(f.fileno(), bytes(24), 0)
        self.assertEqual(p.communicate()[0], 'after\n')


class ErrorResponses(unittest.TestCase):
    def test_an_error_from_transfer_leader_is_a_failure(self):
        for status in (403, 404, 405, 500):
            with mock.patch('faults.request', return_value=(status, b'', {})), \
                    mock.patch('time.sleep'), self.assertRaises(cluster.Broken):
                faults.transfer(mock.Mock(), random.Random(1))

    def test_a_client_keeps_errors_that_no_fault_explains(self):
        for status, body, errors in ((404, b'', 1), (400, b'', 1), (500, b'other', 1),
                                     (500, b'leadership lost', 0), (500, b'No cluster leader', 0)):
            client = workload.Client('c', ['host'], History(), workload.Counter(), '', 1, 0.1)
            with mock.patch('http.client.HTTPConnection') as connection:
                connection().getresponse.return_value = mock.Mock(
                    status=status, headers={}, read=mock.Mock(return_value=body))
                client.ask('write', 'k', 'v', 'PUT', 'kv/k', b'v')
            self.assertEqual(len(client.errors), errors, (status, body))


class Damage(unittest.TestCase):
    def test_only_what_was_not_synced_is_changed_and_in_each_way(self):
        seen = set()
        for seed in range(60):
            with tempfile.NamedTemporaryFile() as f:
                content = bytes(random.Random(seed).randrange(1, 256) for _ in range(5000))
                f.write(content)
                f.flush()
                seen.add(faults.damage(f.name, 1000, 4000, random.Random(seed)))
                with open(f.name, 'rb') as g:
                    after = g.read()
                self.assertEqual((after[:1000], after[4000:]), (content[:1000], content[4000:]))
                self.assertEqual(len(after), len(content))
        self.assertEqual(seen, {'end lost', 'sectors lost', 'bits flipped'})


class Accidents(unittest.TestCase):
    def test_an_end_that_nobody_asked_for_is_kept_with_the_log(self):
        with tempfile.TemporaryDirectory() as under:
            net = sandbox.Loopback(1)
            with cluster.Cluster('/bin/false', net, under) as c:
                c.start()
                c.nodes[0].proc.wait()
                c.nodes[0].note_end()
                self.assertEqual(len(c.accidents), 1)
                self.assertIn('ended with 1', c.accidents[0])

    def test_a_kill_is_no_accident(self):
        with tempfile.TemporaryDirectory() as under:
            program = os.path.join(under, 'stays')
            with open(program, 'w') as f:
                f.write('#!/bin/sh\nexec sleep 600\n')
            os.chmod(program, 0o755)
            with cluster.Cluster(program, sandbox.Loopback(1), under) as c:
                c.start()
                c.nodes[0].kill()
                self.assertEqual(c.accidents, [])
            self.assertEqual(os.listdir(under), ['stays'])


if __name__ == '__main__':
    BOXED = sandbox.enter()
    suite = unittest.defaultTestLoader.loadTestsFromModule(sys.modules['__main__'])
    result = unittest.TextTestRunner(verbosity=2).run(suite)
    bad, skipped = len(result.failures) + len(result.errors), len(result.skipped)
    for test, why in result.skipped:
        print(f'skip {test.id()}: {why}')
    print(f'{result.testsRun - bad - skipped} passed, {bad} failed'
          + (f', {skipped} skipped' if skipped else ''))
    sys.exit(1 if bad else 0)
