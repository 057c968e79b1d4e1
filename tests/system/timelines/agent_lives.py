"""Lives that a reload or a restart of the agent meets while they are healthy, drained or dead."""

import itertools

from tests.system.timelines import differences
from tests.system.timelines.deployments import BALANCER, CLIENT_AGENT
from tests.system.timelines.differences import CONSUL, ROLLCALL
from tests.system.timelines.life import (
    CATALOG,
    DETECTION_S,
    FALL,
    HEALTH,
    INTERVAL_S,
    KINDS,
    LONG_S,
    REAP_S,
    SETTLE_S,
    SHORT_S,
    TIMER_S,
    TTL,
    Life,
)
from tests.system.timelines.service_lives import STATUSES

EVENT_S = 64  # the time of the reload or restart
# The first reload registers the files. The last one restores those that a timer has deregistered.
RELOADS = [(0, "reload"), (EVENT_S, "reload"), (200, "reload")]
RESTARTS = [(0, "reload"), (EVENT_S, "restart")]


def running(rng, kind, topology, in_file, until_s):
    life = Life(kind, rng.choice(STATUSES), topology, in_file)
    # Consul's catalog misses a first result that a reload follows within milliseconds, until the
    # agent's next full sync. An instance therefore uses the API only after the first reload.
    life.now_s = 0 if in_file else INTERVAL_S
    life.do("serve", "register")
    life.settle(recovered=True)
    life.now_s = until_s
    return life


def lives_around_event(rng, topology, allow_differences):
    """Yield the lives of both events. The function gets each at EVENT_S, with its outage so far."""
    for kind, in_file in itertools.product(KINDS, (False, True)):
        healthy = running(rng, kind, topology, in_file, EVENT_S)
        allow_differences(healthy, 0)
        healthy.now_s += SHORT_S
        healthy.settle(recovered=True)
        healthy.do("pause", then_s=LONG_S)  # the check must still run
        healthy.do("serve")
        yield healthy

        drained = running(rng, kind, topology, in_file, EVENT_S - SHORT_S)
        drained.do("drain", then_s=SHORT_S)
        allow_differences(drained, 0)
        drained.now_s += LONG_S
        drained.do("release")
        yield drained

        for outage_s in (SETTLE_S, LONG_S):
            dead = running(rng, kind, topology, in_file, EVENT_S - outage_s)
            dead.do("crash", then_s=outage_s)
            allow_differences(dead, outage_s)
            yield dead


def allow_later_removal(life, row, outage_s):
    """Accept that Rollcall's deregistration timer continues, while Consul's restarts."""
    earliest_s = life.detection_s + TIMER_S - outage_s
    latest_s = life.detection_s + TIMER_S + REAP_S
    life.allow(row, CONSUL, CATALOG, latest_s - earliest_s, after_s=earliest_s)


def allow_first_failure(life, outage_s):
    if life.kind == FALL and outage_s < DETECTION_S:
        life.allow_first_result(serving=False)
        life.allow(differences.THRESHOLDS, ROLLCALL, CATALOG, DETECTION_S, after_s=TIMER_S)


def allow_for_reload(life, outage_s):
    if not outage_s:
        return
    allow_later_removal(life, differences.RELOAD, outage_s)
    allow_first_failure(life, outage_s)
    if life.kind == TTL and outage_s < DETECTION_S:
        views = HEALTH + life.check_locks
        life.allow(differences.RELOAD, CONSUL, views, outage_s, after_s=DETECTION_S - outage_s)
    life.now_s = RELOADS[-1][0]
    if life.in_file:
        life.allow_first_result(serving=False)


def allow_for_restart(life, outage_s):
    if life.topology == BALANCER:
        allow_for_failover(life, outage_s)
        return
    if life.in_file and life.kind == TTL:  # Consul returns to the file's Status for one TTL
        product = CONSUL if life.status == "passing" else ROLLCALL
        life.allow(differences.FILE_AFTER_RESTART, product, HEALTH, DETECTION_S if outage_s else 0)
        if product == ROLLCALL:
            life.allow(differences.FILE_AFTER_RESTART, product, life.check_locks)
    if outage_s:
        allow_first_failure(life, outage_s)
        if life.topology == CLIENT_AGENT:
            allow_later_removal(life, differences.REAP_ROUNDS, life.detection_s)
        else:
            allow_later_removal(life, differences.TIMER_AFTER_RESTART, outage_s)
    elif life.kind != TTL:
        life.allow(differences.PROBE_AFTER_RESTART, ROLLCALL, life.check_locks)


def allow_for_failover(life, outage_s):
    """Accept that TTLs and thresholds restart on another server. The reference keeps running."""
    if not outage_s:
        return
    removal_s = life.detection_s + TIMER_S - outage_s
    life.allow(differences.REAP_ROUNDS, CONSUL, CATALOG, REAP_S, after_s=removal_s)
    life.allow(differences.OWNERSHIP, ROLLCALL, CATALOG, SETTLE_S, after_s=removal_s)
    if outage_s < DETECTION_S:
        views = life.ttl_locks + (HEALTH + life.check_locks if life.detection_s else ())
        life.allow(differences.OWNERSHIP, ROLLCALL, views, DETECTION_S)


def reload_lives(rng, topology):
    yield from lives_around_event(rng, topology, allow_for_reload)
    for kind in KINDS:
        for edit in (["rename", "register"], ["move", "serve", "register"], ["deregister"]):
            life = running(rng, kind, topology, True, EVENT_S)
            life.do(*edit)
            yield life


def restart_lives(rng, topology):
    return lives_around_event(rng, topology, allow_for_restart)
