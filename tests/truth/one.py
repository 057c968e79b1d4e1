"""One server, with a fresh one that takes its archive now and then, and with Consul beside it where there is one."""
from __future__ import annotations

import json
import random
import time
from collections.abc import Mapping
from pathlib import Path

from compare import body_of, difference, plain
from names import ask, questions
from server import Server
from waiting import Crowd
from world import (
    AGENT_NODE,
    GUEST,
    MANAGER,
    WAKE_S,
    WRITES,
    Write,
    Writer,
    at_once,
    guests,
    own_reads,
    reads,
)

FRESH_EVERY = 10
CONSUL_CONFIG = {'limits': {'http_max_conns_per_client': 100000}}
ACLS = {'acl': {'enabled': True, 'default_policy': 'deny', 'tokens': {'initial_management': MANAGER, 'default': MANAGER}}}
NODE_ID = '11111111-2222-3333-4444-555555555555'
QUIET_S = 0.05   # Consul has woken whom it wakes


class Told(Server):
    """A server with a directory of definitions."""

    def __init__(self, binary: str, config: Mapping[str, object]) -> None:
        super().__init__(binary, config)
        self.files = Path(self.dir, 'files')
        self.files.mkdir()

    def args(self) -> list[str]:
        return [*super().args(), f'-config-dir={self.files}']


class Side:
    """One server with its crowd, and what each path said last."""

    def __init__(self, server: Told, paths: list[str]) -> None:
        self.server = server
        self.paths = paths
        self.crowd = Crowd(('127.0.0.1', server.http_port), paths)
        self.known = self.crowd.look()

    def write(self, w: Write) -> tuple[int, bytes]:
        w.put_files(self.server.files)
        status, body, _ = self.server.call(w.method, w.path, w.body)
        return status, body

    def renew(self) -> None:
        """End the waiting: on new connections everything is read again."""
        self.crowd.close()
        self.crowd = Crowd(('127.0.0.1', self.server.http_port), self.paths)
        self.known = self.crowd.look()


def make_guest(server: Server) -> str:
    """A token whose rights the writes change; the id of its policy."""
    policy = json.loads(server.call('PUT', '/v1/acl/policy', {'Name': 'guest', 'Rules': ''})[1])['ID']
    status, body, _ = server.call('PUT', '/v1/acl/token', {'SecretID': GUEST, 'Policies': [{'ID': policy}]})
    assert status == 200, body
    return str(policy)


class Round:
    def __init__(self, binary: str, consul: str | None, seed: int, acl: bool) -> None:
        self.binary, self.seed, self.acl = binary, seed, acl
        self.config = {'node_id': NODE_ID} | (ACLS if acl else {})
        self.rng = random.Random(seed)
        self.writes = self.woken = self.compared = 0
        self.faults: list[str] = []
        self.consul = consul

    def fault(self, text: str, history: list[Write]) -> None:
        last = '; '.join(map(str, history[-3:]))
        self.faults.append(f'seed {self.seed}, write {len(history)}: {text} (after {last})')

    def check_woken(self, ours: Side, history: list[Write]) -> None:
        second = Crowd(('127.0.0.1', ours.server.http_port), ours.paths)
        now = second.look()
        second.close()
        changed = {p for p in ours.paths if body_of(p, now[p]) != body_of(p, ours.known[p])}
        for path in sorted(changed - ours.crowd.woken_of(changed, WAKE_S)):
            self.fault(f'{path} has changed and woke nobody', history)
        self.woken += len(changed)

    def check_fresh(self, ours: Side, history: list[Write]) -> None:
        """Everything is read from an empty server that took this one's archive."""
        status, archive, _ = ours.server.call('GET', '/v1/snapshot')
        assert status == 200, archive
        with Told(self.binary, self.config) as fresh:
            status, body, _ = fresh.call('PUT', '/v1/snapshot?trust-health', archive)
            assert status == 200, body
            for path in ours.paths + at_once():
                here, there = (plain(s, path) for s in (ours.server, fresh))
                self.compared += 1
                if here != there:
                    self.fault(f'{path} says {difference(here[1], there[1])}', history)
            for name, kind in questions():
                self.compared += 1
                known, new = (ask(s.dns_port, name, kind) for s in (ours.server, fresh))
                if known != new:
                    self.fault(f'{name} {kind} is {known}, on a fresh server {new}', history)

    def check_restart(self, server: Server, paths: list[str], history: list[Write]) -> None:
        before = {p: plain(server, p) for p in paths}
        server.kill()
        server.start()
        time.sleep(0.3)  # it writes about itself
        for path, said in before.items():
            now = plain(server, path)
            self.compared += 1
            if now != said:
                self.fault(f'after a restart {path} says {difference(now[1], said[1])}', history)

    def play(self) -> None:
        writer, other_writer = Writer(self.rng), Writer(random.Random())
        writer.reloads = not self.consul  # its catalog follows seconds later
        history: list[Write] = []
        with Told(self.binary, self.config) as server:
            paths = reads() + own_reads()
            if self.acl:
                writer.policy_id = make_guest(server)
                paths = guests(paths)
            ours = Side(server, paths)
            beside = Told(self.consul, CONSUL_CONFIG) if self.consul else None
            try:
                theirs = None
                if beside:
                    beside.start()
                    time.sleep(5)  # it writes about itself for a while
                    # It writes coordinates, and about its own node, when it likes.
                    theirs = Side(beside, [p for p in reads() if 'coordinate' not in p and AGENT_NODE not in p])
                for n in range(1, WRITES + 1):
                    w = writer.next()
                    for side in filter(None, (ours, theirs)):
                        side.crowd.wait(side.known)
                    time.sleep(0.01)
                    status, answer = ours.write(w)
                    writer.answered(w, answer)
                    for name, kind in self.rng.sample(questions(), 10):
                        ask(server.dns_port, name, kind)  # so that there are answers that could be too old
                    history.append(w)
                    self.writes += 1
                    if theirs:
                        other_status, answer = theirs.write(w)
                        other_writer.answered(w, answer)
                        while theirs.crowd.turn(QUIET_S):
                            pass
                        alike = theirs.crowd.woken() if status == other_status else set()
                        for path in sorted(alike - ours.crowd.woken_of(alike, WAKE_S)):
                            self.fault(f'{path} wakes on Consul only', history)
                        theirs.renew()
                    self.check_woken(ours, history)
                    ours.renew()
                    if n % FRESH_EVERY == 0:
                        self.check_fresh(ours, history)
                if theirs:
                    theirs.crowd.close()
                ours.crowd.close()
                # Events are kept by each server for itself.
                self.check_restart(server, [p for p in ours.paths + at_once() if 'event' not in p], history)
            finally:
                if beside:
                    beside.__exit__()
