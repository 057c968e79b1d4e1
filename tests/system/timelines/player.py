"""Plays lives in real time, and samples the lookups of both products."""

import threading
import time
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass
from operator import methodcaller

from tests.system.timelines.differences import CONSUL, ROLLCALL
from tests.system.timelines.instance import Instance
from tests.system.timelines.life import INTERVAL_S, SHORT_S

SAMPLE_S = 1
LAG_MAX_S = 8  # a longer delay could move an event to the other side of a timer


@dataclass
class Sample:
    time_s: float
    facts: dict  # a set for each product


class Player:
    """Each instance has a thread, so that one slow request delays no other life.

    The events of the agent divide the play into stages. No request is sent between two stages.
    """

    def __init__(self, lives, rollcall, consul):
        self.products = {ROLLCALL: rollcall, CONSUL: consul}
        self.instances = [Instance(n, life, (rollcall, consul)) for n, life in lives.items()]
        self.pending = {instance: list(instance.life.events) for instance in self.instances}
        self.samples = []
        self.stopping = threading.Event()
        self.started = time.monotonic()

    @property
    def now_s(self):
        return time.monotonic() - self.started

    def run_instance(self, instance, end_s):
        pending, next_s = self.pending[instance], self.now_s
        while not self.stopping.is_set():
            now_s = min(self.now_s, end_s)
            while pending and pending[0][0] <= now_s:
                getattr(instance, pending.pop(0)[1])()
            if now_s == end_s:
                return
            instance.heartbeat()
            lag_s = self.now_s - next_s
            assert lag_s < LAG_MAX_S, f"too slow: {instance.id} is {lag_s:.0f} s behind its plan"
            next_s = min(now_s + INTERVAL_S, end_s, pending[0][0] if pending else end_s)
            self.stopping.wait(next_s - self.now_s)

    def run_stage(self, threads, end_s):
        running = [threads.submit(self.run_instance, each, end_s) for each in self.instances]
        while (now_s := self.now_s) < end_s:
            for each in filter(Future.done, running):
                each.result()  # raises the error of an instance early
            facts = {name: deployment.facts() for name, deployment in self.products.items()}
            self.samples.append(Sample(now_s, facts))
            self.stopping.wait(now_s + SAMPLE_S - self.now_s)
        for each in running:
            each.result()

    def play(self, agent_events, minimum_s):
        """Return the samples. An event of the agent is a time and a method name of Deployment."""
        last_s = max(events[-1][0] for events in (agent_events, *self.pending.values()) if events)
        with ThreadPoolExecutor(len(self.instances)) as threads:
            try:
                for time_s, action in agent_events:
                    self.run_stage(threads, time_s)
                    list(threads.map(methodcaller(action), self.products.values()))
                self.run_stage(threads, max(minimum_s, last_s + SHORT_S))
            finally:
                self.stopping.set()
                threads.shutdown()
                for instance in self.instances:
                    instance.crash()
        return self.samples
