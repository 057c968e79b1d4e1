"""Planned work by the manual never makes `rollcall status` report a refusal or another fault."""

import random
import time

import pytest

from tests.support.releases import FINALIZE
from tests.system.chaos import settings
from tests.system.chaos.partial_workload import wait_for
from tests.system.chaos.soak.lifecycle.production import new_key
from tests.system.chaos.soak.lifecycle.steps import FILES_S, start_node
from tests.system.chaos.soak.topology import attempt, log, succeed

pytestmark = [pytest.mark.long, pytest.mark.release]

# These conditions only say that a server restarts, joins or is being upgraded.
PROGRESS = {"server_stopping", "server_joining", "no_leader", "voter_unhealthy", "too_few_voters"}
PROGRESS |= {"server_failed", "mixed_releases", "upgrade_pending"}
REFUSALS = ("handshake", "diverged", "reject", "newer committed data")


def read_status(site, node, reported):
    """The previous release is ignored, because it lists datacenter_unreachable at its start."""
    programs = {node.binary}
    response = attempt(node, "GET", "/v1/x/status")
    if programs | {node.binary} != {str(site.programs["current"])}:
        return
    if response is None or response.status != 200:
        return
    site.count("statuses")
    for problem in response.json()["Problems"]:
        condition, cause = problem["Condition"], problem["Cause"]
        site.count(f"statuses with {condition}")
        is_fault = condition not in PROGRESS or any(word in cause for word in REFUSALS)
        if is_fault and (key := (condition, problem["Node"], problem["Subject"])) not in reported:
            reported.add(key)
            site.report(f"{node.name} lists {problem}")


def restart(site, node, release="current"):
    site.wait_safe_to_restart(node)
    node.stop()
    site.install(node, site.programs[release])
    start_node(node)
    succeed([node], "GET", "/v1/catalog/services?consistent")
    site.wait_safe_to_restart(node)


def install(site, release):
    for dc in site.datacenters:
        leader = dc.servers.leader()
        for node in [*sorted(dc.servers, key=lambda server: server is leader), *dc.agents]:
            restart(site, node, release)


def upgrade(site):
    for release in ("current", "previous", "current"):
        log(f"installing the {release} release")
        install(site, release)
    for dc in site.datacenters:
        succeed(dc.servers, "POST", FINALIZE)


def rolling_restart(site, dc, choose):
    for node in [*dc.servers, choose(dc.agents)]:
        restart(site, node)


def leadership_transfer(site, dc, choose):
    site.operate([choose(dc.servers)], "operator", "raft", "transfer-leader")


def reload(site, dc, choose):
    for node in dc.nodes:
        succeed([node], "PUT", "/v1/agent/reload")


def certificate_renewal(site, dc, choose):
    for node in dc.nodes:
        if site.variant == "upgraded":
            site.authority.renew(site.authority.identities[node.name])
        elif node in dc.servers:
            site.machines[node].rollcall("tls", "cert", "renew", "-force")


def ca_rotation(site, dc, choose):
    for _ in site.rotate_ca():
        for server in site.servers:
            server.tls = site.operator.context()
        time.sleep(FILES_S)  # as the manual says
        site.check_certificates()


def key_rotation(site, dc, choose):
    site.rotate_key(choose)
    for node in site.nodes:
        site.configure_key(node, "encrypt", site.keys["encrypt"])


def servers_key_rotation(site, dc, choose):
    old, new = site.keys["encrypt_servers"], new_key()
    for value in (f"{old},{new}", f"{new},{old}", new):
        site.keys["encrypt_servers"] = value
        for node in site.servers:
            site.configure_key(node, "encrypt_servers", value)
            restart(site, node)


def server_replacement(site, dc, choose):
    node = choose(dc.servers)
    node.stop()
    site.reinstall_server(node)
    start_node(node)
    site.set_dns_token(node)


def leave_and_return(site, dc, choose):
    node = choose(dc.servers)
    site.operate([node], "leave")
    node.wait_exit()
    start_node(node)


def backup_and_restore(site, dc, choose):
    path = str(site.directory / "planned.snap")
    site.operate(dc.servers, "snapshot", "save", path)
    site.operate(dc.servers, "snapshot", "restore", path)


WORK = (
    rolling_restart,
    leadership_transfer,
    reload,
    certificate_renewal,
    ca_rotation,
    key_rotation,
    servers_key_rotation,
    server_replacement,
    leave_and_return,
    backup_and_restore,
)


def test_planned_work_raises_no_fault(site, seed):
    choices, deadline = random.Random(seed), time.monotonic() + settings.duration_s()
    for dc in site.datacenters:  # an agent's first registration can precede its token's replication
        wait_for("no problems", lambda dc=dc: site.command(dc.servers, "status").returncode == 0)
    reported = set()
    for node in site.servers:
        site.repeat(0.25, read_status, site, node, reported)
    if site.upgrades:
        upgrade(site)
    while not site.counts["rounds"] or time.monotonic() < deadline:
        for work in choices.sample(WORK, len(WORK)):
            dc = choices.choice(site.datacenters)
            log(f"{work.__name__} in {dc.name}")
            work(site, dc, choices.choice)
            for server in site.servers:
                site.wait_safe_to_restart(server)
        site.count("rounds")
    site.stop()
    for name, count in sorted(site.counts.items()):
        print(f"{name}: {count}")
    assert not site.problems, "\n".join(site.problems[:12])
    assert site.counts["statuses with voter_unhealthy"], "the restarts must have been observed"
