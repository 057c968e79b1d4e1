"""A correct registry, simulated in virtual time. It generates histories for the checker's tests.

Each request takes effect at one moment between its start and its end. Some responses are lost,
and those requests may take effect late or never."""

import random

from tests.system.chaos.history import CONSISTENT, FAIL, OK, UNKNOWN, History, Op


class Registry:
    """What the requests do, one at a time."""

    def __init__(self):
        self.index = 10
        self.kv, self.sets, self.locks = {}, {}, {}

    def apply(self, op):
        return getattr(self, op.kind)(op)

    def read(self, op):
        return self.kv.get(op.key, (None, 0))

    def write(self, op):
        self.index += 1
        self.kv[op.key] = (op.arg, self.index)
        return True

    def delete(self, op):
        self.index += 1
        self.kv.pop(op.key, None)
        return True

    def cas(self, op):
        index, value = op.arg
        if self.kv.get(op.key, (None, 0))[1] != index:
            return False
        self.index += 1
        self.kv[op.key] = (value, self.index)
        return True

    def add(self, op):
        self.index += 1
        self.sets.setdefault(op.arg, []).append(op.key)
        return True

    def list(self, op):
        return list(self.sets.get(op.key, []))

    def acquire(self, op):
        return self.locks.setdefault(op.key, op.arg) == op.arg

    def release(self, op):
        if self.locks.get(op.key) != op.arg:
            return False
        del self.locks[op.key]
        return True

    def holder(self, op):
        return self.locks.get(op.key)

    def destroy(self, op):
        for key in [k for k, s in self.locks.items() if s == op.key]:
            del self.locks[key]
        return True


def choose(rnd, client, n, last_read):
    """The next request of a client: one key lives for some 200 of them."""
    key = f"r/{n // 1000}/{rnd.randrange(4)}"
    p = rnd.random()
    if p < 0.35:
        return Op(client, "read", key, CONSISTENT)
    if p < 0.55:
        return Op(client, "write", key, f"{client}.{n}")
    if p < 0.6:
        return Op(client, "delete", key)
    if p < 0.8:
        return Op(client, "cas", key, (last_read.get(key, 0), f"{client}.{n}"))
    if p < 0.86:
        return Op(client, "add", f"{client}.{n}", f"s/{n // 1000}")
    if p < 0.9:
        return Op(client, "list", f"s/{n // 1000}", CONSISTENT)
    lock = f"l/{n // 1000}"
    return rnd.choice(
        [
            Op(client, "acquire", lock, client),
            Op(client, "release", lock, client),
            Op(client, "holder", lock, CONSISTENT),
        ]
    )


def play(seed, n_ops, clients=8, lost=0.05):
    """A History of n_ops requests, and how many of them have no known outcome."""
    rnd, registry, h = random.Random(seed), Registry(), History()
    free, queue, last_read = [(0.0, c) for c in range(clients)], [], {}
    for n in range(n_ops):
        free.sort()
        now, c = free.pop(0)
        late = [e for e in queue if e[0] <= now]
        for e in sorted(late, key=lambda e: e[0]):
            queue.remove(e)
            settle(registry, last_read, *e)
        op = choose(rnd, f"c{c}", n, last_read)
        op.start = now + rnd.uniform(0.0001, 0.002)
        took = rnd.uniform(0.001, 0.02)
        point, op.end = op.start + took * rnd.random(), op.start + took
        h.ops.append(op)
        fate = rnd.random()
        if fate < lost:
            op.state, op.end = UNKNOWN, float("inf")
            point = op.start + rnd.expovariate(20) if rnd.random() < 0.5 else None
        elif fate < lost * 1.5:
            op.state, point = FAIL, None
        if point is not None:
            queue.append((point, op))
        free.append((now + took + 0.002, c))
    for e in sorted(queue, key=lambda e: e[0]):
        settle(registry, last_read, *e)
    return h


def settle(registry, last_read, _, op):
    result = registry.apply(op)
    if op.state == OK:
        op.result = result
        if op.kind == "read":
            last_read[op.key] = result[1]
