"""Lives of services, beside an agent that keeps running.

An episode begins with a passing instance that holds locks, and ends with a serving one. Each kind
of check gets each episode. The seed selects the other episodes of a life, and their order.
"""

import copy
import math
from functools import partial

from tests.system.timelines import differences
from tests.system.timelines.deployments import CLIENT_AGENT
from tests.system.timelines.differences import CONSUL, ROLLCALL
from tests.system.timelines.life import (
    CATALOG,
    DETECTION_S,
    HEALTH,
    KINDS,
    LONG_S,
    REAP_S,
    RISE,
    SETTLE_S,
    SHORT_S,
    TIMER_S,
    TTL,
    Life,
)

DURATION_S = 200
STATUSES = ["", "passing", "critical"]


def slowest_start_s(life):
    """Return a delay that the instance survives. A TTL must expire before the timer starts."""
    return LONG_S + (DETECTION_S if life.kind == TTL else 0)


def restart(life, outage_s, delay_s):
    life.do("crash", then_s=outage_s)
    life.start(delay_s, critical=outage_s > life.detection_s)


def restart_before_removal(life):
    restart(life, life.detection_s + LONG_S, slowest_start_s(life))


def restart_after_removal(life):
    removal_s = life.detection_s + TIMER_S
    life.allow(differences.REAP_ROUNDS, CONSUL, CATALOG, REAP_S, after_s=removal_s)
    restart(life, removal_s + REAP_S + SHORT_S, 0)


def crash_loop(life):
    life.do("crash", then_s=SHORT_S)
    for _ in range(4):
        life.allow_first_result(serving=False)
        life.do("register", then_s=SHORT_S)
    life.start(critical=True)


def clean_restart(life):
    life.do("deregister", "crash", then_s=SHORT_S)
    life.start()


def gap(life, for_s):
    life.do("pause", then_s=for_s)
    life.do("serve")


def warning(life):
    life.do("warn", then_s=SHORT_S)
    life.do("serve")


def new_address(life):
    life.do("crash", "move", then_s=SHORT_S)
    if life.topology != CLIENT_AGENT:
        # The critical old entry stays until its timer removes it. RISE has no timer.
        listed_s = math.inf if life.kind == RISE else life.detection_s + TIMER_S - SHORT_S
        life.allow(differences.NEW_ADDRESS, ROLLCALL, CATALOG, listed_s)
        if life.detection_s:  # the old entry is still passing, and keeps its sessions
            life.allow(differences.NEW_ADDRESS, ROLLCALL, HEALTH, DETECTION_S - SHORT_S)
            life.allow(differences.NEW_ADDRESS, CONSUL, life.check_locks)
    life.start()
    life.now_s += DETECTION_S


def rename(life):
    life.do("rename", "register")


def register_again(life):
    life.do("register")


def maintenance(life, during):
    life.do("drain", then_s=SETTLE_S)
    during(life)
    life.now_s += SETTLE_S
    life.do("release")


EPISODES = [
    partial(restart, outage_s=SHORT_S, delay_s=0),
    partial(restart, outage_s=SHORT_S, delay_s=SHORT_S),
    partial(restart, outage_s=LONG_S, delay_s=0),
    restart_before_removal,
    restart_after_removal,
    crash_loop,
    clean_restart,
    partial(gap, for_s=SHORT_S),
    partial(gap, for_s=LONG_S),
    warning,
    new_address,
    rename,
    register_again,
    partial(maintenance, during=rename),
    partial(maintenance, during=partial(restart, outage_s=SHORT_S, delay_s=0)),
]


def extended(life, episodes):
    life = copy.deepcopy(life)
    for episode in episodes:
        life.settle()
        episode(life)
    life.settle()
    return life


def filled(rng, life, episodes):
    """Return the life with these episodes, and with random ones as far as time permits."""
    for candidate in rng.sample(EPISODES, len(EPISODES)):
        longer = rng.sample([*episodes, candidate], len(episodes) + 1)
        if extended(life, longer).now_s <= DURATION_S:
            episodes = longer
    return extended(life, episodes)


def service_lives(rng, topology):
    for kind in KINDS:
        for episode in EPISODES:
            life = Life(kind, rng.choice(STATUSES), topology, now_s=rng.uniform(0, SHORT_S))
            life.start()
            yield filled(rng, life, [episode])
        for status in STATUSES:
            life = Life(kind, status, topology, now_s=rng.uniform(0, SHORT_S))
            life.start(slowest_start_s(life))
            yield filled(rng, life, [])
    life = Life(TTL, "", topology)
    life.start()
    life.settle()
    maintenance(life, lambda drained: drained.do("rename_to_quiet", "register"))
    life.now_s += LONG_S
    yield extended(life, [partial(gap, for_s=LONG_S)])
