"""Something returns."""

import shutil

from tests.system.chaos.soak.lifecycle import steps
from tests.system.chaos.soak.lifecycle.applications import REMOVAL_S, Instance
from tests.system.chaos.soak.lifecycle.production import empty
from tests.system.chaos.soak.lifecycle.schedule import ON_HOSTS, event
from tests.system.chaos.soak.lifecycle.steps import PROBE_S, WRITE_S
from tests.system.chaos.soak.topology import succeed

KIND = "Something returns"
SWEEP_S = 30  # the interval at which an agent looks for expired deregistration timers


def restore_disk(node, image):
    empty(node.data_dir)
    shutil.copytree(image, node.data_dir, dirs_exist_ok=True)
    shutil.rmtree(image)


@event(KIND, "hosts", "pay", early=True)
def crashed_service(run):
    instances = [run.instance("web"), run.instance("pay")]
    with run.changing(PROBE_S, unlisted=instances):
        for instance in instances:
            instance.kill()
    with run.changing(PROBE_S, listed=instances):
        for instance in instances:
            instance.start()


@event(KIND, "pay")
def slowly_restarting_service(run):
    """It registers shortly before its predecessor's removal is due, and listens after that."""
    instance = run.instance("pay")
    with run.changing(PROBE_S, unlisted=[instance]):
        instance.kill()
    run.observe_for(REMOVAL_S - 15)
    instance.register()
    run.observe_for(SWEEP_S + 20)
    with run.changing(PROBE_S, listed=[instance]):
        instance.launch()


@event(KIND, "hosts", "shop", services=("cart", "shop"))
def reused_port(run):
    """Another program gets the port of a killed one, which returns later."""
    instances = [run.instance("cart"), run.instance("shop")]
    with run.changing(PROBE_S, unlisted=instances):
        for instance in instances:
            instance.kill()
    run.observe_for(PROBE_S)  # callers that already omit the instances do not show the failure
    others = [Instance(run.site, "other", each.host, each.port) for each in instances]
    for other in others:
        other.start()
    run.observe_for(2 * PROBE_S)
    with run.changing(WRITE_S + PROBE_S, listed=instances):
        for other, instance in zip(others, instances, strict=True):
            other.kill()
            instance.start()


@event(KIND, "hosts", services=ON_HOSTS)
def removed_host(run):
    """An operator removes a host that is only cut off. Its services do not register again."""
    host = run.host()
    with steps.cut_off(run, host):
        succeed(host.dc.servers, "PUT", f"/v1/agent/force-leave/{host.node.name}?prune")
        run.observe_for(3)


@event(KIND, "servers")
def lost_server(run):
    machine = run.server()
    node, others = machine.node, [s for s in machine.dc.servers if s is not machine.node]
    with (
        run.alarm(machine.dc, "too_few_voters", "", "RollcallServerDown") as reported,
        steps.unreachable(run, node),
    ):
        steps.crash_server(run, node)
        path = f"/v1/operator/raft/peer?address={node.server_address}"
        succeed(others, "DELETE", path)
        reported()
        run.meanwhile()
        succeed(others, "PUT", f"/v1/agent/force-leave/{node.name}")
        steps.start_node(node)
    run.site.wait_safe_to_restart(node)


@event(KIND, "servers")
def old_server_disk(run):
    """A server returns with a copy of its disk, which lacks writes that it has acknowledged."""
    machine, image = run.server(), run.site.directory / "server-image"
    node = machine.node
    with steps.unreachable(run, node):
        node.stop()
        shutil.copytree(node.data_dir, image)
        steps.start_node(node)
    run.observe_for(10)
    run.site.wait_safe_to_restart(node)
    with steps.unreachable(run, node):
        steps.crash_server(run, node)
        restore_disk(node, image)
        steps.start_node(node)
    run.site.wait_safe_to_restart(node)


@event(KIND, "servers")
def empty_server_disk(run):
    machine = run.server()
    node = machine.node
    with steps.unreachable(run, node):
        node.stop()
        run.site.reinstall_server(node)
        steps.start_node(node)
        run.site.set_dns_token(node)
    run.site.wait_safe_to_restart(node)


@event(KIND, "hosts", services=ON_HOSTS)
def old_host_image(run):
    """The agent's old data has an instance that has stopped, and lacks its successor."""
    host, image = run.host(), run.site.directory / "host-image"
    with steps.frozen(host.node.process):
        shutil.copytree(host.node.data_dir, image)
    steps.replace_web(run, host)
    with steps.unreachable(run, host.node):
        steps.power_off(run, host)
        restore_disk(host.node, image)
        steps.power_on(run, host)
    run.observe_for(3)
