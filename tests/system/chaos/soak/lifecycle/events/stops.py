"""One part stops."""

import contextlib
import itertools
import re
import subprocess
import time

from tests.support.harness import until
from tests.system.chaos.soak.faults import links_cut
from tests.system.chaos.soak.lifecycle import steps
from tests.system.chaos.soak.lifecycle.gateway import NAME
from tests.system.chaos.soak.lifecycle.schedule import ON_HOSTS, event
from tests.system.chaos.soak.lifecycle.steps import FAILOVER_S, PROBE_S, RECONNECT_S

KIND = "One part stops"
DEFAULT_INTERVAL_S = 10  # the usual interval of a check
RESTART_S, START_LIMIT, START_LIMIT_S = 0.1, 5, 10  # systemd's defaults


def active_ports(prefix, port):
    """Return the local ports of a host's connections to a port that have recently had data."""
    command = [*prefix, "ss", "-HtniO", "state", "established", f"dport = :{port}"]
    return [
        line.split()[2].rpartition(":")[2]
        for line in subprocess.check_output(command, text=True).splitlines()
        if not re.search(r"lastrcv:\d{5}", line)  # 10 s
    ]


@contextlib.contextmanager
def connection_dropped(run, prefix, port):
    """Lose the packets of one connection from a host to this port, in one direction."""
    local_ports = until("an active connection", lambda: active_ports(prefix, port))
    hook, side = run.random.choice([("input", "dport"), ("output", "sport")])
    rules = [
        "add table ip test",
        f"add chain ip test lost {{ type filter hook {hook} priority 0; }}",
        f"add rule ip test lost tcp {side} {run.random.choice(local_ports)} drop",
    ]
    subprocess.run([*prefix, "nft", "; ".join(rules)], check=True)
    yield
    subprocess.run([*prefix, "nft", "delete table ip test"], check=True)


def stay_dropped(run, applies, action):
    """Lookups must be right again while the connection is still dropped."""
    run.excuse(RECONNECT_S, applies)
    action()
    run.observe_for(RECONNECT_S)
    action()


@event(KIND, "hosts")
def silent_agent_connection(run):
    host = run.host()

    def is_affected(mismatch):
        is_own = mismatch.endpoint.address.startswith(f"{host.address}:")
        return steps.is_delayed(mismatch) and (is_own or mismatch.view.node == host.node.name)

    with connection_dropped(run, host.prefix, 8300):
        stay_dropped(run, is_affected, lambda: steps.replace_web(run, host))


@event(KIND, "servers", "hello")
def silent_server_connection(run):
    machine, instances = run.server(), run.applications.hello
    with connection_dropped(run, machine.prefix, 8300):
        stay_dropped(run, steps.delayed_in(machine.dc), lambda: steps.replace(run, instances))


@event(KIND, "gateway", "orders")
def silent_gateway_connection(run):
    pods = run.world.kubernetes.pods
    with connection_dropped(run, run.world.gateway.prefix, 8501):
        stay_dropped(run, steps.behind_at_gateway(run), lambda: steps.replace(run, pods))


@event(KIND, "gateway", "hello")
def frozen_updater(run):
    dc = run.site.primary
    with (
        run.alarm(dc, "gateway_outdated", NAME, "RollcallGatewayBehind") as reported,
        run.excusing(FAILOVER_S, steps.behind_at_gateway(run)),
        steps.frozen(run.world.gateway.updater),
    ):
        steps.replace(run, run.applications.hello)
        run.meanwhile()
        reported()


@event(KIND, "orders")
def frozen_sync(run):
    kubernetes, dc = run.world.kubernetes, run.site.primary
    with (
        run.alarm(dc, "sync_outdated", "test", "RollcallKubernetesSyncOutdated") as reported,
        run.excusing(FAILOVER_S, steps.late_for("orders")),
        steps.frozen(kubernetes.sync),
    ):
        steps.replace(run, kubernetes.pods)
        reported()


@event(KIND, "hosts", "pay")
def hung_service(run):
    """The processes accept connections, and do not respond."""
    instances = [run.instance("web"), run.instance("pay")]
    with contextlib.ExitStack() as hanging:
        with run.changing(PROBE_S, unlisted=instances):
            for instance in instances:
                hanging.enter_context(steps.frozen(instance.process))
        run.observe_for(PROBE_S)
        with run.changing(PROBE_S, listed=instances):
            hanging.close()


@event(KIND, "hosts")
def failing_dependency(run):
    """Each health request ends the process, and a supervisor restarts it within systemd's limit."""
    model = run.instance("web")
    instance, delay_s = model.successor(model.version), 2 * DEFAULT_INTERVAL_S
    check = instance.definition()["Checks"][0] | {"Interval": f"{DEFAULT_INTERVAL_S}s"}
    with run.changing(delay_s, listed=[instance]):
        instance.launch()
        instance.register(Checks=[check | {"SuccessBeforePassing": 1}])
    starts, end = [], time.monotonic() + 1.5 * DEFAULT_INTERVAL_S
    with run.changing(delay_s, listed=[instance]):
        instance.marker("crash").touch()
        while time.monotonic() < end:
            run.observe_for(RESTART_S)
            if instance.process.poll() is not None:
                starts.append(time.monotonic())
                instance.process = instance.spawn()
        instance.marker("crash").unlink()
        run.observe_for(RESTART_S)
        if instance.process.poll() is not None:
            instance.launch()
    steps.retire(run, [instance])
    assert starts, "no probe has reached the process"
    bursts = zip(starts, starts[START_LIMIT:], strict=False)
    if any(last - first < START_LIMIT_S for first, last in bursts):
        run.site.report(f"probes have crashed {instance.id} {len(starts)} times, so it stays down")


@event(KIND, "hosts", services=ON_HOSTS)
def crashed_agent(run):
    host = run.host()
    with (
        run.alarm(host.dc, "agent_failed", host.node.name, "RollcallClientsFailed") as reported,
        steps.without_agent(run, host),
    ):
        host.node.kill()
        reported()


@event(KIND, "servers", "hosts")
def separated_datacenters(run):
    site, alert = run.site, "RollcallDatacenterUnreachable"
    secondary = site.datacenters[1]
    with (
        run.alarm(site.primary, "datacenter_unreachable", "dc2", alert) as in_primary,
        run.alarm(secondary, "datacenter_unreachable", "dc1", alert) as in_secondary,
        run.alarm(secondary, "acl_replication", "", "RollcallAclReplication") as replication,
        run.excusing(FAILOVER_S, lambda each: steps.is_remote(each) and steps.is_delayed(each)),
        links_cut(site, itertools.product(*(dc.servers for dc in site.datacenters))),
    ):
        run.meanwhile()
        for reported in (in_primary, in_secondary, replication):
            reported()
