"""Planned work by the manual never makes `rollcall status` report a refusal or another fault."""

import random
import shutil
import time

import pytest

from tests.support.mounts import enter_mount_namespace
from tests.support.releases import FINALIZE
from tests.system.chaos import settings
from tests.system.chaos.partial_workload import wait_for
from tests.system.chaos.soak.lifecycle.credentials import Authority
from tests.system.chaos.soak.lifecycle.events.returns import empty
from tests.system.chaos.soak.lifecycle.production import ProductionSite, new_key
from tests.system.chaos.soak.lifecycle.steps import FILES_S, start_node
from tests.system.chaos.soak.topology import attempt, log, succeed

pytestmark = [pytest.mark.long, pytest.mark.release]

# These conditions only say that a server restarts, joins or is being upgraded.
PROGRESS = {"server_stopping", "server_joining", "no_leader", "voter_unhealthy", "too_few_voters"}
PROGRESS |= {"server_failed", "mixed_releases", "upgrade_pending"}
REFUSALS = ("handshake", "diverged", "reject", "newer committed data")


@pytest.fixture
def site(run_directory, mounts, network, binary, previous_binary):
    if not enter_mount_namespace():
        pytest.skip("cannot create a mount namespace")
    built = {"current": binary, "previous": previous_binary}
    programs = {name: shutil.copy(path, run_directory / name) for name, path in built.items()}
    authority = Authority(programs["current"], run_directory / "credentials")
    site = ProductionSite(network, run_directory, mounts, programs, authority)
    site.start()
    for dc in site.datacenters:  # an agent's first registration can precede its token's replication
        wait_for("no problems", lambda dc=dc: site.command(dc.servers, "status").returncode == 0)
    yield site
    site.stop()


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
        site.authority.renew(site.authority.identities[node.name])


def ca_rotation(site, dc, choose):
    authority, old = site.authority, site.authority.ca_text
    authority.replace_ca()

    def finish_step():
        for server in site.servers:
            server.tls = site.operator.context()
        time.sleep(FILES_S)  # as the manual says
        for each in site.datacenters:
            site.wait_safe_to_restart(each.servers[0])

    authority.trust(old + authority.ca_text)
    finish_step()
    for identity in authority.identities.values():
        authority.renew(identity)
    finish_step()
    authority.trust(authority.ca_text)
    finish_step()


def key_rotation(site, dc, choose):
    new = new_key()
    for flag in (f"-install={new}", f"-use={new}", f"-remove={site.keys['encrypt']}"):
        site.operate([choose(dc.servers)], "keyring", flag)
    site.keys["encrypt"] = new
    for node in site.nodes:
        node.config["encrypt"] = new
        node.write_config()


def servers_key_rotation(site, dc, choose):
    old, new = site.keys["encrypt_servers"], new_key()
    for value in (f"{old},{new}", f"{new},{old}", new):
        for node in site.servers:
            node.config["encrypt_servers"] = site.keys["encrypt_servers"] = value
            restart(site, node)


def server_replacement(site, dc, choose):
    node = choose(dc.servers)
    node.stop()
    empty(node.data_dir)
    node.config["bootstrap_expect"] = None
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
    reported = set()
    for node in site.servers:
        site.repeat(0.25, read_status, site, node, reported)
    for release in ("current", "previous", "current"):
        log(f"installing the {release} release")
        install(site, release)
    for dc in site.datacenters:
        succeed(dc.servers, "POST", FINALIZE)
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
