"""The procedures of docs/guides/upgrades.md. Each happens at a fixed place in the schedule."""

import json

from tests.support.releases import FINALIZE, STATUS
from tests.system.chaos.soak.lifecycle import steps
from tests.system.chaos.soak.lifecycle.callers.grpc_client import XDS_PORT
from tests.system.chaos.soak.lifecycle.schedule import PARTS, Event
from tests.system.chaos.soak.lifecycle.truth import Wrong
from tests.system.chaos.soak.topology import succeed


def fails_across_datacenters(mismatch):
    """The previous release can lose such a lookup while a server restarts."""
    return mismatch.wrong is Wrong.FAILED and steps.is_remote(mismatch)


def install(run, program):
    site, world = run.site, run.world
    for dc in site.datacenters:
        leader = dc.servers.leader()
        for node in [*sorted(dc.servers, key=lambda server: server is leader), *dc.agents]:
            site.install(node, program)
            with run.excusing(0, fails_across_datacenters):
                steps.restart(run, node)
    world.gateway.program = world.kubernetes.program = program
    world.gateway.restart_updater()
    world.kubernetes.restart_sync()


def upgrade(run):
    install(run, run.site.programs["current"])


def rollback(run):
    for dc in run.site.datacenters:
        assert succeed(dc.servers, "GET", STATUS).json()["RollbackPossible"]
    install(run, run.site.programs["previous"])


def finalization(run):
    for dc in run.site.datacenters:
        succeed(dc.servers, "POST", FINALIZE)


def first_grpc_client(run):
    """Enable xDS on the upgraded servers."""
    for node in run.site.primary.servers:
        settings = json.dumps({"ports": {"xds": XDS_PORT}})
        (run.site.machines[node].config_dir / "xds.json").write_text(settings)
        steps.restart(run, node)
    run.world.observers.start_grpc_client()


RESTARTED = frozenset({"servers", "hosts", "gateway", "orders"})
UPGRADE, ROLLBACK = (Event(step, "Upgrade", RESTARTED, True) for step in (upgrade, rollback))
FINALIZATION = Event(finalization, "Upgrade", PARTS, True)
FIRST_GRPC_CLIENT = Event(first_grpc_client, "Upgrade", PARTS, False, services=("none",))
