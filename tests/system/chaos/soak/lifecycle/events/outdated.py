"""A node returns with outdated files."""

import contextlib
import shutil

from tests.system.chaos.soak.lifecycle import steps
from tests.system.chaos.soak.lifecycle.events.restarts import holds_within, wait_settled
from tests.system.chaos.soak.lifecycle.events.returns import restore_disk
from tests.system.chaos.soak.lifecycle.schedule import event
from tests.system.chaos.soak.lifecycle.steps import AGENT_FAILOVER_S
from tests.system.chaos.soak.topology import attempt, log, succeed

KIND = "A node has outdated files"
JOIN_S = 8  # an agent tries all its servers within this time


def copy_disk(run, node, image):
    run.site.wait_safe_to_restart(node)
    with steps.unreachable(run, node):
        node.stop()
        shutil.copytree(node.data_dir, image)
        steps.start_node(node)
    succeed([node], "GET", "/v1/catalog/services?consistent")


def assert_key_is_retired(run, host, key, situation):
    """An agent that has only this key must not connect. It then gets the current key."""
    site, node = run.site, host.node

    def is_connected():
        response = attempt(node, "GET", "/v1/catalog/services?consistent")
        return response is not None and response.status == 200

    def stop_and_configure(value):
        node.stop()
        (node.data_dir / "serf/local.keyring").unlink(missing_ok=True)
        site.configure_key(node, "encrypt", value)

    with (
        run.alarm(host.dc, "agent_failed", node.name, "RollcallClientsFailed"),
        steps.without_agent(run, host),
    ):
        stop_and_configure(key)
        steps.start_node(node)
        is_admitted = holds_within(JOIN_S, is_connected)
        assert not is_admitted, f"a removed encryption key has admitted {node.name} {situation}"
        stop_and_configure(site.keys["encrypt"])
    site.count("uses of retired keys")


@event(KIND, "servers", "hosts")
def outdated_key(run):
    """After a key rotation, a server gets its old configuration, and another its old disk."""
    site, host, image = run.site, run.host(), run.site.directory / "image-before-rotation"
    retired, (replaced, restored) = site.keys["encrypt"], run.random.sample(host.dc.servers, 2)
    copy_disk(run, restored, image)
    site.rotate_key()
    for node in site.nodes:
        site.configure_key(node, "encrypt", site.keys["encrypt"])

    returns = [
        (replaced, "configuration", lambda: site.reinstall_server(replaced)),
        (restored, "disk", lambda: restore_disk(restored, image)),
    ]
    for node, files, install in run.random.sample(returns, len(returns)):
        situation = f"after {node.name} has returned with an outdated {files}"
        log(f"  {run.event.name}: {situation}")
        with steps.unreachable(run, node):
            node.stop()
            install()
            site.configure_key(node, "encrypt", retired)
            steps.start_node(node)
            site.set_dns_token(node)
        wait_settled(site, host.dc)
        assert_key_is_retired(run, host, retired, situation)
        site.configure_key(node, "encrypt", site.keys["encrypt"])


@contextlib.contextmanager
def slow_elections(run, node):
    """The server campaigns later than the others, as a busy one does. That delays failovers."""
    node.config["performance"] = {"raft_multiplier": 10}
    steps.restart(run, node)
    yield
    del node.config["performance"]
    steps.restart(run, node)


@event(KIND, "servers", "hosts")
def restored_hypervisor(run):
    """A majority returns from backups of its disks. The remaining server's writes must survive.

    It happens in the secondary datacenter, where no TTL can expire during the outage.
    """
    site, dc = run.site, run.site.datacenters[1]
    survivor = run.choose(dc.servers)
    images = {node: site.directory / f"{node.name}-image" for node in dc.servers}
    del images[survivor]
    for node, image in images.items():
        copy_disk(run, node, image)
    steps.replace_web(run, site.machines[run.choose(dc.agents)])
    with run.excusing(AGENT_FAILOVER_S, steps.delayed_in(dc)), slow_elections(run, survivor):
        with contextlib.ExitStack() as outage:
            for alert in ("RollcallNoLeader", "RollcallProblem"):
                outage.enter_context(run.alarm(dc, "no_leader", "", alert))
            writer = run.world.writers[1]
            outage.enter_context(writer.paused)  # new writes would hide the loss of earlier ones
            writer.stored(survivor)  # it has all acknowledged writes afterwards
            for node, image in images.items():
                outage.enter_context(steps.unreachable(run, node))
                node.kill()
                restore_disk(node, image)
            for node in images:
                steps.start_node(node)
            for node in images:
                stored = writer.stored(node)
                lost = [k for k, number in writer.acknowledged.items() if stored.get(k, 0) < number]
                assert not lost, f"restored servers have lost {len(lost)} writes of {survivor.name}"
        wait_settled(site, dc)
