"""The faults of the soak test. Each is a context manager, so that faults can overlap."""

import contextlib
import itertools
import signal
import time

from tests.system.chaos.deployment import kill, start, stop


@contextlib.contextmanager
def killed(_site, _dc, node, _generator):
    kill(node)
    yield
    start(node)


@contextlib.contextmanager
def stopped(_site, _dc, node, _generator):
    stop(node)
    yield
    start(node)


@contextlib.contextmanager
def frozen(_site, _dc, node, _generator):
    node.signal(signal.SIGSTOP)
    yield
    node.signal(signal.SIGCONT)


@contextlib.contextmanager
def links_cut(site, pairs):
    """The end of this fault repairs all links, also those of other faults."""
    for pair in pairs:
        site.network.cut(*pair)
    yield
    site.network.heal()


def isolated(site, _dc, node, _generator):
    return links_cut(site, [(node, other) for other in site.nodes if other is not node])


def one_link_cut(site, dc, node, generator):
    return links_cut(site, [(node, generator.choice([s for s in dc.servers if s is not node]))])


NODE_FAULTS = [killed, stopped, frozen, isolated, one_link_cut]
RESTARTS = (killed, stopped)
ROLES = ("leader", "leader", "follower", "follower", "agent")


def choose(site, leaders, generator):
    """Return the name, the description and the context manager of a fault with a new target."""
    while True:
        if generator.random() < 0.1:
            pairs = itertools.product(*(dc.servers for dc in site.datacenters))
            return "datacenters_separated", "", links_cut(site, pairs)
        fault, dc = generator.choice(NODE_FAULTS), generator.choice(site.datacenters)
        followers = [server for server in dc.servers if server is not leaders[dc]]
        role = generator.choice(ROLES)
        nodes = {"leader": [leaders[dc]], "follower": followers, "agent": dc.agents}[role]
        node = generator.choice(nodes)
        if node not in site.impaired and not (fault in RESTARTS and node in site.survivors):
            site.impaired.add(node)
            return f"{role} {fault.__name__}", node.name, fault(site, dc, node, generator)


def apply_overlapping(site, generator, log):
    """Start one to three faults a few seconds apart, and then end them in a random order."""
    leaders = {dc: dc.servers.leader() for dc in site.datacenters}
    active = []
    try:
        for _ in range(generator.choice((1, 2, 2, 3, 3))):
            name, target, fault = choose(site, leaders, generator)
            log(f"  {name} {target}")
            site.count(f"faults ({name})")
            site.count("faults that overlap an earlier one", bool(active))
            stack = contextlib.ExitStack()
            stack.enter_context(fault)
            active.append((f"{name} {target}", stack))
            time.sleep(generator.uniform(0, 5))  # the distance to the next fault
        time.sleep(generator.choice((2, 8, 22)))  # the longest exceeds each failure detection time
    finally:  # also after Ctrl-C, so that the rollouts can finish
        for description, stack in generator.sample(active, len(active)):
            log(f"  end of {description}")
            stack.close()
            time.sleep(generator.uniform(0, 2))  # the distance to the next repair
