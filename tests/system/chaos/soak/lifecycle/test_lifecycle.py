"""Lookups stay true through the events of a cluster's first years. README.md has the rules."""

import contextlib
import filecmp
import math
import os
import shutil
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.harness import ROOT
from tests.support.programs import require
from tests.system.chaos import settings
from tests.system.chaos.soak.lifecycle.events import upgrades
from tests.system.chaos.soak.lifecycle.pairs import FEATURES, ROUNDS_PER_SEED, Pairs
from tests.system.chaos.soak.lifecycle.schedule import (
    EVENTS,
    PARTS,
    Schedule,
    load_events_and_features,
)
from tests.system.chaos.soak.lifecycle.versions import VERSIONS
from tests.system.chaos.soak.lifecycle.world import World

pytestmark = [pytest.mark.long, pytest.mark.release, pytest.mark.downloads, pytest.mark.exclusive]

EARLY_EVENTS = 3  # before each step of the upgrade
HOUR_S = 3600
ACTIVITIES = ("HTTP lookups", "DNS lookups", "gateway lookups", "gateway requests")
ACTIVITIES += ("requests for protected paths", "writes verified", "uses of revoked tokens")
ACTIVITIES += ("resolver lookups", "C library lookups")

load_events_and_features()


@pytest.fixture
def programs(binary, previous_binary, tmp_path):
    """Copies of the programs, which a build cannot replace during the run."""
    for name in ("haproxy", "socat", "nft", "prometheus", "prometheus-alertmanager"):
        require(name)
    built = {"current": binary, "previous": previous_binary, "hello": ROOT / "build/examples/hello"}
    return {name: shutil.copy(path, tmp_path / name) for name, path in built.items()}


@pytest.fixture
def world(site, control_plane):
    plane = control_plane()
    with contextlib.ExitStack() as cleanup:
        yield World(site, plane, cleanup)


def selected_features():
    names = os.environ.get("CHAOS_FEATURES", "").replace(",", " ").split() or list(FEATURES)
    assert set(names) <= {*FEATURES, "none"}, f"CHAOS_FEATURES can have none or {list(FEATURES)}"
    return [each for each in FEATURES.values() if each.name in names]


def upgrade(schedule, events):
    early = [event for event in events if event.early]
    schedule.pairs.is_finalized = schedule.world.is_finalized = False
    for step in (upgrades.UPGRADE, upgrades.ROLLBACK, upgrades.UPGRADE, upgrades.FINALIZATION):
        schedule.run([*schedule.shuffled(early)[:EARLY_EVENTS], step])
        schedule.world.verify()
    schedule.pairs.is_finalized = schedule.world.is_finalized = True


def whole_rounds(site, events, duration_s):
    """Return the rounds that run even after the duration. Each event is in those of one variant."""
    own = [event for event in events if not site.upgrades or "setup" not in event.variants]
    return [own] * (ROUNDS_PER_SEED if duration_s >= HOUR_S else 1) if own else []


def run_round(schedule, events, deadline=math.inf):
    schedule.world.kubernetes.renew_service_account_token()
    schedule.run(schedule.shuffled(events), deadline)
    schedule.world.verify()


def test_lookups_stay_true(world, seed):
    site, duration_s = world.site, settings.duration_s()
    print(f"\nseed {seed}, {duration_s:.0f} seconds", flush=True)
    deadline = time.monotonic() + duration_s
    names = settings.selected_faults([*EVENTS, "upgrade"])
    possible = [event for event in EVENTS.values() if site.variant in event.variants]
    events = [event for event in possible if event.name in names]
    # The previous release runs as the current one to show that the test finds its faults.
    has_xds = not filecmp.cmp(site.programs["current"], site.programs["previous"], shallow=False)
    # The services are killed when the thread that has started them exits.
    with ThreadPoolExecutor(len(PARTS)) as pool:
        schedule = Schedule(world, pool, seed, Pairs(selected_features(), seed))
        try:
            if site.upgrades:
                upgrade(schedule, events)
            world.applications.versions = VERSIONS
            schedule.run([upgrades.FIRST_GRPC_CLIENT] * has_xds)
            for required in whole_rounds(site, events, duration_s):
                run_round(schedule, required)
            while events and time.monotonic() < deadline:
                run_round(schedule, events, deadline)
            world.alarms.verify()
        finally:
            site.stop()
            for name, count in sorted(site.counts.items()):
                print(f"{name}: {count}")
            print(schedule.table())
            print(schedule.pairs.table(events))
    assert not site.problems, "\n".join(site.problems[:12])
    activities = [*ACTIVITIES, *["gRPC lookups"] * has_xds]
    assert [name for name in activities if not site.counts[name]] == []
    assert len(events) < len(possible) or site.counts["events that overlap another"]
