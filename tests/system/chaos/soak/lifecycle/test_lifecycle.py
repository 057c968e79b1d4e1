"""Lookups stay true through the events of a cluster's first years. README.md has the rules."""

import contextlib
import importlib
import shutil
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.support.harness import ROOT
from tests.support.programs import require
from tests.system.chaos import settings
from tests.system.chaos.soak.lifecycle.events.upgrades import FINALIZATION, ROLLBACK, UPGRADE
from tests.system.chaos.soak.lifecycle.schedule import EVENTS, PARTS, Schedule
from tests.system.chaos.soak.lifecycle.world import World

pytestmark = [pytest.mark.long, pytest.mark.release, pytest.mark.downloads, pytest.mark.exclusive]

EARLY_EVENTS = 3  # before each step of the upgrade
HOUR_S = 3600
ACTIVITIES = ("HTTP lookups", "DNS lookups", "gateway lookups", "gateway requests")
ACTIVITIES += ("requests for protected paths", "writes verified", "uses of revoked tokens")

for module in sorted(Path(__file__).with_name("events").glob("*.py")):
    importlib.import_module(f"tests.system.chaos.soak.lifecycle.events.{module.stem}")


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


def test_lookups_stay_true(world, seed):
    site, duration_s = world.site, settings.duration_s()
    print(f"\nseed {seed}, {duration_s:.0f} seconds", flush=True)
    deadline = time.monotonic() + duration_s
    names = settings.selected_faults([*EVENTS, "upgrade"])
    possible = [event for event in EVENTS.values() if site.variant in event.variants]
    events = [event for event in possible if event.name in names]
    early = [event for event in events if event.early]
    # The services are killed when the thread that has started them exits.
    with ThreadPoolExecutor(len(PARTS)) as pool:
        schedule = Schedule(world, pool, seed)
        try:
            for step in (UPGRADE, ROLLBACK, UPGRADE, FINALIZATION) if site.upgrades else ():
                schedule.run([*schedule.shuffled(early)[:EARLY_EVENTS], step])
                world.verify()
            schedule.run(schedule.shuffled(events))
            while events and time.monotonic() < deadline:
                world.verify()
                world.kubernetes.renew_service_account_token()
                schedule.run(schedule.shuffled(events), deadline)
            world.verify()
            world.alarms.verify()
        finally:
            site.stop()
            for name, count in sorted(site.counts.items()):
                print(f"{name}: {count}")
            print(schedule.table())
    assert not site.problems, "\n".join(site.problems[:12])
    assert [name for name in ACTIVITIES if not site.counts[name]] == []
    assert len(events) < len(possible) or site.counts["events that overlap another"]
    assert duration_s < HOUR_S or [e.name for e in events if schedule.count(e.name) < 2] == []
