"""Gateways, DNS, health queries, xDS and the C library agree on the instances of random states.

The model below restates docs/concepts/selection.md. The callers have no token, and the anonymous
token cannot read the split's key or the nodes of hidden instances.
"""

import contextlib
import math
import random
from dataclasses import dataclass
from fractions import Fraction

import pytest

from tests.support.harness import until
from tests.support.xds_client import XdsConnection, with_xds
from tests.support.zones import ZONE_AWARE, id_of, ids, register
from tests.system.client.test_picks import ENOTFOUND, Client
from tests.system.routes.split_weights import from_apisix
from tests.system.selection.callers import (
    KEY,
    address_sets,
    fractions,
    set_split,
    srv_weights,
    wait_for_xds,
    xds_weights,
)

pytestmark = pytest.mark.ci

TAGS = ("v1", "v2", "v3", "V3")
CALLER_ZONE = "a"
IDS = [f"{zone}{number}" for zone in "abc" for number in range(1, 5)]
HIDDEN = {"a4", "c4"}
OUTPUTS = {
    "passing": ("passing", "HTTP GET http://web/: 200 OK Output: "),
    "warning": ("warning", "HTTP GET http://web/: 429 Too Many Requests Output: "),
    "responding": ("critical", "HTTP GET http://web/: 503 Service Unavailable Output: "),
    "silent": ("critical", 'Get "http://web/": context deadline exceeded'),
    "refused": ("critical", 'Get "http://web/": dial tcp 10.0.0.1:80: connect: connection refused'),
}
STEPS, LOOKUPS, PICKS = 60, 400, 2000
RULES = 'service_prefix "" { policy = "read" }\nnode_prefix "" { policy = "read" }\n' + "".join(
    f'node "web-{name}" {{ policy = "deny" }}\n' for name in HIDDEN
)


@dataclass(frozen=True)
class Instance:
    id: str
    tags: tuple
    status: str
    passing_weight: int
    warms_up: bool
    is_zone_aware: bool

    @property
    def weight(self):
        """The warning weight is 1. An instance warms up only while it passes."""
        if self.status == "warning":
            return 5
        return self.passing_weight * (1 if self.warms_up else 5)


def preferred(members):
    local = [each for each in members if each.id[0] == CALLER_ZONE]
    zones = len({each.id[0] for each in members})
    weight = sum(each.weight for each in local)
    return local if 2 * zones * weight >= sum(each.weight for each in members) else members


def select(instances, split, statuses, by_zone=True, backups=False):
    """Return, for each group with a share, the portions of its serving instances or its backups."""
    groups = {}
    for each in instances:
        if each.id not in HIDDEN and each.status in statuses:
            groups.setdefault(next((t for t in split if t in each.tags), None), []).append(each)
    total = sum(split.get(tag, 0) for tag in groups)
    result = []
    for tag, candidates in groups.items():
        share = Fraction(split.get(tag, 0), total) if total else int(tag is None)
        is_aware = by_zone and all(each.is_zone_aware for each in instances)
        members = preferred(candidates) if is_aware else candidates
        if backups:
            members = [each for each in candidates if each not in members]
        weight = sum(each.weight for each in members)
        if share:
            result.append({each.id: float(share * each.weight / weight) for each in members})
    return result


def portions(groups):
    return {name: portion for group in groups for name, portion in group.items()}


def by_id(weights):
    return fractions({IDS[port - 1]: weight for port, weight in weights.items()})


class World:
    def __init__(self, node, rng):
        self.node, self.rng = node, rng
        self.instances, self.split = {}, {}

    def change_instance(self, is_zone_aware):
        name = self.rng.choice(IDS)
        self.node.put("/v1/catalog/deregister", {"Node": f"web-{name}"})
        self.instances.pop(name, None)
        if self.rng.random() < 0.2:
            return
        status = self.rng.choices(("passing", "warning", "critical"), (5, 2, 2))[0]
        each = self.instances[name] = Instance(
            name,
            tuple(self.rng.sample(TAGS, self.rng.choice((0, 1, 1, 1, 2)))),
            status,
            self.rng.choice((1, 1, 2, 7)),
            status == "passing" and self.rng.random() < 0.3,
            is_zone_aware,
        )
        meta = {"zone": name[0], "warmup": "1h" if each.warms_up else ""}
        register(
            self.node,
            name,
            status=status,
            meta=meta | (ZONE_AWARE if is_zone_aware else {}),
            Port=IDS.index(name) + 1,
            Tags=each.tags,
            Weights={"Passing": each.passing_weight, "Warning": 1},
        )

    def fail_instances(self, meta):
        """Replace all instances with some that have passed, most of which then fail."""
        for name in self.instances:
            self.node.put("/v1/catalog/deregister", {"Node": f"web-{name}"})
        self.instances = {}
        kinds = self.rng.sample(sorted(OUTPUTS), 2)
        for name in self.rng.sample(IDS, self.rng.randint(1, 5)):
            tags = tuple(self.rng.sample(TAGS, self.rng.choice((0, 1, 1))))
            kind = self.rng.choice(kinds)
            self.instances[name] = Instance(name, tags, kind, 1, False, False)
            for status, output in (OUTPUTS["passing"], OUTPUTS[kind]):
                check = {"CheckID": "c", "ServiceID": name, "Type": "http", "Name": "c"}
                host = {"Check": check | {"Status": status, "Output": output}}
                register(self.node, name, host=host, meta=meta, Port=IDS.index(name) + 1, Tags=tags)

    def is_barred(self, instance):
        return next((share == 0 for t, share in self.split.items() if t in instance.tags), False)

    def change_split(self):
        tags = self.rng.sample(TAGS, self.rng.randint(0, 3))
        cuts = sorted(self.rng.choice((0, 5, 30, 50, 100)) for _ in tags[1:])
        self.split = {t: b - a for t, a, b in zip(tags, [0, *cuts], [*cuts, 100], strict=False)}
        if tags:
            set_split(self.node, **self.split)
        else:
            self.node.delete(KEY)

    def select(self, *statuses, **options):
        return select(self.instances.values(), self.split, statuses, **options)


def check_gateway(node, expected):
    path = f"/v1/routes/render/apisix-json?endpoints=inline&zone={CALLER_ZONE}"
    response = node.request("GET", path, token=None)
    assert response.status == 200, response.text
    found = by_id(from_apisix(response.text)) if '"nodes"' in response.text else {}
    assert found == pytest.approx(expected, rel=0.006)


def check_dns(node, groups):
    assert by_id(srv_weights(node)) == pytest.approx(portions(groups), abs=1e-4)
    if len(groups) > 1 and max(map(len, groups)) > 8:
        return  # an address response has only some instances of such a group
    expected = {frozenset(group): sum(group.values()) for group in groups} or {frozenset(): 1}
    found = fractions(address_sets(node, LOOKUPS))
    assert set(found) <= set(expected)
    for members, share in expected.items():
        deviation = math.sqrt(max(share * (1 - share), 0) / LOOKUPS)
        assert found.get(members, 0) == pytest.approx(share, abs=7 * deviation + 1e-9)


def check_library(client, expected):
    wanted = pytest.approx(expected or {ENOTFOUND: 1}, abs=0.003)
    until(f"the picks {expected}", lambda: fractions(client.picks(PICKS)) == wanted)


def xds_portions(assignment):
    return [by_id(weights) for weights in xds_weights(assignment)]


def check_xds(node, open_streams, *tiers):
    """The first response of a new stream is current. Open streams reach the same state."""
    expected = [pytest.approx(fractions(tier), abs=1e-5) for tier in tiers if tier]
    with XdsConnection(node) as connection:
        assignment = connection.stream().follow("web")
    assert xds_portions(assignment) == expected
    assert all(
        id_of(address) == IDS[port - 1] for tier in assignment.priorities for address, port in tier
    )
    for stream in open_streams:
        wait_for_xds(stream, xds_portions, expected)


def last_resort(world):
    """Return the groups of the first kind of instances that has a share."""
    silent = world.select("silent", by_zone=False)
    has_enough = sum(
        each.status == "silent" and each.id not in HIDDEN and not world.is_barred(each)
        for each in world.instances.values()
    ) >= 2
    kinds = (world.select(kind, by_zone=False) for kind in ("passing", "warning", "responding"))
    return next(filter(None, kinds), silent if has_enough else [])


def start_cluster(server, client_agent, only_passing):
    config = {"locality": {"zone": CALLER_ZONE}, "dns_config": {"only_passing": only_passing}}
    node = server(acl=True, config=with_xds(config))
    node.put("/v1/acl/policy", {"Name": "callers", "Rules": RULES})
    anonymous = "/v1/acl/token/00000000-0000-0000-0000-000000000002"
    node.put(anonymous, {"Policies": [{"Name": "callers"}]})
    node.put("/v1/routes/service/web/main", "/web/*")
    agent_config = with_xds({"acl": {"tokens": {"agent": node.token}}})
    return node, client_agent([node], acl=True, config=agent_config)


def test_all_callers_agree_on_the_last_resort(server, client_agent, seed):
    """Each step registers all instances again, so that no failure is old enough to expire."""
    node, agent = start_cluster(server, client_agent, only_passing=True)
    world = World(node, random.Random(seed))
    with contextlib.ExitStack() as stack:
        client = Client(node.http_address)
        stack.callback(client.library.rollcall_free, client.handle)
        streams = [stack.enter_context(XdsConnection(each)).stream() for each in (node, agent)]
        for step in range(STEPS // 2):
            fails_open = step % 2 == 0
            world.fail_instances({"fail-open": "true"} if fails_open else {})
            world.change_split()
            print(step, world.split, world.instances)
            check_gateway(node, portions(last_resort(world)))
            groups = last_resort(world) if fails_open else world.select("passing")
            rows = node.get("/v1/health/service/web?passing", token=None)
            assert set(ids(rows).split()) == set(portions(groups))
            check_dns(node, groups)
            check_library(client, portions(groups or world.select("warning")))
            check_xds(node, streams, portions(groups))


@pytest.mark.parametrize("only_passing", [True, False])
def test_all_callers_get_the_same_instances_and_shares(server, client_agent, seed, only_passing):
    node, agent = start_cluster(server, client_agent, only_passing)
    world = World(node, random.Random(f"{seed}-{only_passing}"))
    with contextlib.ExitStack() as stack:
        client = Client(node.http_address)
        stack.callback(client.library.rollcall_free, client.handle)
        # The first stream gets the server's zone, as a DNS caller does.
        streams = [
            stack.enter_context(XdsConnection(node)).stream(),
            stack.enter_context(XdsConnection(agent)).stream(zone=CALLER_ZONE),
        ]
        for step in range(STEPS):
            for _ in range(world.rng.randint(0, 4)):
                world.change_instance(is_zone_aware=step < STEPS * 2 // 3)
            if world.rng.random() < 0.5:
                world.change_split()
            print(step, world.split, world.instances)
            passing = portions(world.select("passing"))
            check_gateway(node, passing or portions(world.select("warning")))
            rows = node.get("/v1/health/service/web?passing", token=None)
            assert set(ids(rows).split()) == set(passing)
            check_dns(node, world.select("passing", *([] if only_passing else ["warning"])))
            check_library(client, passing or portions(world.select("warning", by_zone=False)))
            check_xds(node, streams, passing, portions(world.select("passing", backups=True)))
