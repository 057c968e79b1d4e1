"""Three servers that take the writes in turns; now and then one dies, and comes back later."""
from __future__ import annotations

import json
import random
import signal
import time
from pathlib import Path

from cluster import Agent, World, until, wait_one_leader
from compare import body_of, difference
from waiting import Answer, Crowd
from world import WAKE_S, WRITES, Writer, own_reads, reads

TURNS = 0.1  # of the acts: a server dies, or comes back


class Trio:
    def __init__(self, binary: str, seed: int) -> None:
        self.binary, self.seed, self.rng = binary, seed, random.Random(seed)
        self.writes = self.compared = self.deaths = 0
        self.faults: list[str] = []
        self.servers: list[Agent] = []
        self.dead: Agent | None = None

    def start(self, server: Agent) -> None:
        server.start('-bootstrap-expect=3', f'-config-dir={server.dir}/files', join=self.servers)

    def turn(self, victim: Agent) -> str:
        """The dead one comes back, or @victim dies, and the cluster takes note of it."""
        if self.dead:
            changing, self.dead = self.dead, None
            self.start(changing)
        else:
            changing = self.dead = victim
            victim.end(signal.SIGKILL)
            self.deaths += 1
        self.settle()
        return f'{changing.name} {"died" if self.dead else "came back"}'

    def settle(self) -> None:
        """All that live know one leader and what has become of the others, and nothing moves any more."""
        alive = [s for s in self.servers if s is not self.dead]
        wait_one_leader(alive)
        for s in self.servers:
            status = 'critical' if s is self.dead else 'passing'
            until(f'{s.name} being {status}', lambda s=s, status=status: all(
                [c['Status'] for c in a.json(f'/v1/health/node/{s.name}') if c['CheckID'] == 'serfHealth'] == [status]
                for a in alive))
        until('rest', lambda: self.rests(alive[0]))

    @staticmethod
    def rests(server: Agent) -> bool:
        def state() -> list[object]:
            return [server.json(p) for p in ('/v1/health/state/any', '/v1/catalog/services', '/v1/session/list')]
        before = state()
        time.sleep(0.3)
        return state() == before

    def write(self, writer: Writer, taker: Agent) -> str:
        w = writer.next()
        body = json.dumps(w.body) if isinstance(w.body, (dict, list)) else w.body
        w.put_files(Path(taker.dir, 'files'))
        writer.answered(w, taker.call(w.method, w.path, body)[1])
        self.writes += 1
        return str(w)

    def play(self) -> None:
        world = World(self.binary)
        try:
            self.servers = [world.agent(f'node{n}') for n in (1, 2, 3)]
            for s in self.servers:
                Path(s.dir, 'files').mkdir()
                self.start(s)
            self.settle()
            writer = Writer(self.rng)
            writer.shares_ids = True
            paths = reads() + own_reads()
            for _ in range(WRITES):
                self.act(writer, paths)
        finally:
            world.close()

    def act(self, writer: Writer, paths: list[str]) -> None:
        alive = [s for s in self.servers if s is not self.dead]
        taker, waits_at = self.rng.sample(alive, 2)
        waiting = Crowd((waits_at.ip, 8500), paths)
        known = waiting.look()
        waiting.wait(known)
        what = self.turn(taker) if self.rng.random() < TURNS else self.write(writer, taker)
        now = {s: self.look(s, paths) for s in self.servers if s is not self.dead}
        self.check_woken(what, waiting, known, now[waits_at])
        waiting.close()
        for other in now.keys() - {waits_at}:
            self.check_same(what, now[waits_at], now[other])

    @staticmethod
    def look(server: Agent, paths: list[str]) -> dict[str, Answer]:
        """event/list is local, as in Consul. It is read last, after the other reads have waited for the leader."""
        events = [p for p in paths if p.startswith('/v1/event/')]
        answers: dict[str, Answer] = {}
        for group in ([p for p in paths if p not in events], events):
            crowd = Crowd((server.ip, 8500), group)
            answers.update(crowd.look())
            crowd.close()
        return answers

    def check_woken(self, what: str, waiting: Crowd, known: dict[str, Answer], now: dict[str, Answer]) -> None:
        changed = {p for p in now if body_of(p, now[p]) != body_of(p, known[p])}
        for p in sorted(changed - waiting.woken_of(changed, WAKE_S)):
            self.faults.append(f'three servers, seed {self.seed}: {p} has changed and woke nobody (after {what})')

    def check_same(self, what: str, here: dict[str, Answer], there: dict[str, Answer]) -> None:
        for p, answer in here.items():
            self.compared += 1
            if body_of(p, answer) != body_of(p, there[p]):
                self.faults.append(f'three servers, seed {self.seed}: {p} says '
                                   f'{difference(answer.body, there[p].body)} (after {what})')
