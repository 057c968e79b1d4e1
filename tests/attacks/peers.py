"""Garbage and silence at port 8300, while another server joins; and a server that lies."""
import json
import os
import random
import select
import struct
import sys
import threading
import time

sys.path.append(os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', 'tls'))

import frames
from bystander import Bystander
from victim import Victim

SILENT = 400     # connections; the server takes 256
SECONDS = 10     # for joining, in spite of it


class Newcomer(Victim):
    def args(self):
        return ['-node=node2', f'-retry-join=127.0.0.1:{self.to}']

    def start(self, env=None):
        super(Victim, self).start(env)


def pester(s, port, end, rnd):
    """Keep as many silent connections open as the server takes, and send noise on others."""
    silent = []
    while not end.is_set():
        try:
            with s.connect(port=port) as c:
                c.sendall(rnd.randbytes(rnd.randrange(1, 2000)))
            while len(silent) < SILENT:
                silent.append(s.connect(port=port))
        except OSError:
            pass
        gone = set(select.select(silent, [], [], 0.01)[0])   # refused, or too long without a word
        silent = [c for c in silent if c not in gone or c.close()]
    for c in silent:
        c.close()


def lies(term):
    """What would end each server that believes it: commands for the log, and a second leader of this term."""
    command = struct.pack('<IB', 5, 4) + b'nonsense'[:4]                      # a key, and no key
    claim = struct.pack('<IBBQQ', 18, 33, 5, 1024, 1)                         # the hash of another state
    for call, body in enumerate((command, claim, struct.pack('<IB', 1, 200)), 1):
        yield frames.frame(frames.CALL, struct.pack('<QBI', call, 1, 1) + struct.pack('<I', len(body)) + body)
    yield frames.frame(frames.RAFT, struct.pack('<BQQQQI', 1, term, 1, 1, 0, 0))


def lie(binary, tally):
    """Somebody speaks as a server does, where there is neither a certificate nor a secret."""
    with Victim(binary) as s:
        term = int(json.loads(s.call('GET', '/v1/agent/self')[1])['Stats']['raft']['term'])
        line = frames.Line.to(s.config['ports']['server'])
        line.send(frames.hello(frames.PEER))
        answers = 0
        for frame in lies(term):
            line.send(frame)
        while answers < 3:
            kind, _ = line.read()
            if kind is None:
                break
            answers += kind == frames.ANSWER
        line.sock.close()
        status, body, _ = s.call('PUT', '/v1/kv/after', b'lies')
        tally.ok('peers: a server that lies ends nobody', status == 200 and answers == 3, f'{status} {body} {answers}')
        tally.ok('peers: the log names it', 'invalid message from a server: name=stranger' in s.log(), s.log()[-500:])


def run(binary, tally):
    lie(binary, tally)
    with Victim(binary) as s:
        port, end, rnd = s.config['ports']['server'], threading.Event(), random.Random(8)
        with Bystander(s) as b:
            t = threading.Thread(target=pester, args=(s, port, end, rnd))
            t.start()
            time.sleep(1.5)   # until all places are taken
            other = Newcomer(binary)
            other.to = port
            began = time.monotonic()
            try:
                with other:
                    took = time.monotonic() - began
                    status, body, _ = other.call('PUT', '/v1/kv/joined', b'yes')
                tally.ok(f'peers: another server joins within {took:.1f} s all the same',
                         status == 200 and took < SECONDS, f'{status} {body}')
            except RuntimeError as e:
                tally.ok('peers: another server joins all the same', False, str(e)[-500:])
            end.set()
            t.join()
        b.tell(tally, 'peers')
        s.is_well(tally, 'peers')
