"""The documented delays, and the steps that several events share."""

import contextlib
import signal
import subprocess

from tests.support import network
from tests.support.harness import freeze, until
from tests.system.chaos.partial_workload import wait_for
from tests.system.chaos.soak.lifecycle.applications import INTERVAL_S, TIMEOUT_S, SelfRegistering
from tests.system.chaos.soak.lifecycle.credentials import replace_file
from tests.system.chaos.soak.lifecycle.observers import GATEWAY
from tests.system.chaos.soak.lifecycle.truth import Wrong
from tests.system.chaos.soak.topology import attempt, succeed

WRITE_S = 1  # docs/concepts/client-agents.md, "Registrations"
PROBE_S = INTERVAL_S + 2 * TIMEOUT_S  # docs/reference/checks.md, "Failure confirmation"
HOST_FAILURE_S = 4.5  # docs/concepts/client-agents.md, "Failure detection"
ADDRESS_S = 6  # the same table
AGENT_FAILOVER_S = 15  # the same table, if the agent's server or the leader stops too
RECONNECT_S = 8  # docs/reference/limits.md, "Dropped connections"
FAILOVER_S = 10  # docs/guides/servers.md, "Failover of commands"
FILES_S = 5  # docs/guides/tls.md, "Credential files"
REPAIR_S = 2  # docs/guides/kubernetes-sync.md, "Failures"
REPLICATION_S = 2  # docs/concepts/datacenters.md, of ACLs to a secondary datacenter
GATEWAY_FAULT_S = 300  # longer than any event in which the gateway is outdated


def is_delayed(mismatch):
    """Select lookups that fail or are outdated. A healthy instance must stay listed."""
    return mismatch.wrong is not Wrong.CHANGED


def delayed_at(node):
    return lambda mismatch: mismatch.view.node == node.name and is_delayed(mismatch)


def is_remote(mismatch):
    """Select lookups for another datacenter."""
    return mismatch.view != GATEWAY and not mismatch.view.node.startswith(mismatch.endpoint.dc)


def behind_at_gateway(run):
    """The gateway may miss changes, or apply them late. It must keep the other instances."""
    return lambda mismatch: (
        mismatch.view == GATEWAY
        and (mismatch.wrong is Wrong.LATE or mismatch.changed > run.cause.started)
    )


def delayed_in(dc):
    return lambda mismatch: (
        is_delayed(mismatch)
        and (mismatch.endpoint.dc == dc.name or mismatch.view.node.startswith(dc.name))
    )


def late_for(service):
    return lambda mismatch: mismatch.endpoint.service == service and mismatch.wrong is Wrong.LATE


def operate(run, *arguments):
    """Repeat an operator's command until it succeeds, because another event can stop a server."""

    def has_succeeded():
        done = run.site.command(run.site.primary.servers, *arguments)
        if done.returncode:
            raise OSError(done.stdout + done.stderr)
        return True

    wait_for(f"rollcall {' '.join(arguments)}", has_succeeded, interval_s=0.5)


def wait_for_gateway(condition):
    until("the gateway", condition, GATEWAY_FAULT_S, interval_s=0.2)


def wait_passing(run, instances):
    """Wait for the instances' own checks, which lookups do not show while a feature omits them."""
    path = f"/v1/health/checks/{instances[0].service}"

    def all_pass():
        checks = succeed(run.site.primary.servers, "GET", path).json()
        probed = [check for check in checks if check["Type"] in ("http", "tcp")]
        failing = {check["ServiceID"] for check in probed if check["Status"] != "passing"}
        return {each.id for each in instances} <= {check["ServiceID"] for check in probed} - failing

    wait_for("the new instances to pass", all_pass, interval_s=0.2)


@contextlib.contextmanager
def adjusted(run, service, adjust):
    """All instances register with a changed definition, as do those that start during the block."""

    def register_all():
        for instance in run.world.instances:
            if instance.service == service:
                instance.register()

    adjustments = run.instance(service).adjustments
    adjustments.append(adjust)
    register_all()
    yield
    adjustments.remove(adjust)
    register_all()


def replace(run, instances, position=None, version=None):
    """Deploy a new instance, and then drain and stop the old one."""
    position = run.position if position is None else position
    old = instances[position]
    new = old.successor(version or run.version())
    with run.changing(PROBE_S, listed=[new]):
        new.start()
    instances[position] = new
    retire(run, [old])


def retire(run, instances):
    with run.changing(WRITE_S, unlisted=instances):
        for instance in instances:
            instance.deregister()
    for instance in instances:
        if isinstance(instance, SelfRegistering):  # it exits after its own drain
            instance.process.wait(60)
        instance.kill()


def replace_web(run, host):
    replace(run, host.instances, position=1)


def web_of(host):
    return host.instances[1]


@contextlib.contextmanager
def unreachable(run, node):
    """Clients cannot reach a node during the block. Afterwards it needs time to catch up."""
    observers = run.world.observers

    def is_on_lost_host(mismatch):
        address = mismatch.endpoint.address.partition(":")[0]
        return mismatch.wrong is Wrong.LATE and address in observers.skipped_addresses()

    if node in run.site.servers:
        run.excuse(AGENT_FAILOVER_S, is_on_lost_host)
    with run.excusing(RECONNECT_S, delayed_at(node)), observers.skipping(node):
        yield


def start_node(node):
    node.start(wait=False)
    until(
        f"{node.name} to listen",
        lambda: not node.running or attempt(node, "GET", "/v1/status/leader"),
    )
    assert node.running, node.log()[-2000:]


def restart(run, node):
    """Restart a node as the manual says. Lookups at the other nodes must not notice."""
    run.site.wait_safe_to_restart(node)
    with unreachable(run, node):
        node.stop()
        start_node(node)
    succeed([node], "GET", "/v1/catalog/services?consistent")
    run.site.wait_safe_to_restart(node)


def crash_server(run, node):
    run.excuse(FAILOVER_S, delayed_in(run.site.machines[node].dc))
    node.kill()


def power_off(run, host):
    with run.changing(HOST_FAILURE_S, unlisted=host.instances):
        network.ip([f"link set {host.port} nomaster"])
        host.node.kill()
        for instance in host.instances:
            instance.kill()


def power_on(run, host):
    with run.changing(PROBE_S, listed=host.instances):
        network.ip([f"link set {host.port} master br0"])
        start_node(host.node)
        for instance in host.instances:
            instance.start()


@contextlib.contextmanager
def cut_off(run, host):
    """The host loses its network, while its processes keep running."""
    with contextlib.ExitStack() as offline:
        offline.enter_context(unreachable(run, host.node))
        with run.changing(HOST_FAILURE_S, unlisted=host.instances):
            network.ip([f"link set {host.port} nomaster"])
        yield
        with run.changing(RECONNECT_S, listed=host.instances):
            network.ip([f"link set {host.port} master br0"])
            offline.close()


@contextlib.contextmanager
def without_agent(run, host):
    """The block stops an agent. Its services keep serving, and all callers may omit them."""
    run.world.truth.record([instance.endpoint for instance in host.instances], None, run.cause)
    with contextlib.ExitStack() as outage:
        outage.enter_context(unreachable(run, host.node))
        yield
        with run.changing(PROBE_S, listed=host.instances):
            start_node(host.node)
            outage.close()


@contextlib.contextmanager
def frozen(process):
    freeze(process)
    try:
        yield
    finally:
        process.send_signal(signal.SIGCONT)


@contextlib.contextmanager
def disk_limited(machine, free_kib):
    def resize(size_kib):
        command = ["mount", "-o", f"remount,size={size_kib}k", machine.node.data_dir]
        subprocess.run(command, check=True)

    df = subprocess.check_output(["df", "--output=size,used", machine.node.data_dir], text=True)
    size_kib, used_kib = map(int, df.split()[-2:])
    resize(used_kib + free_kib)
    yield
    resize(size_kib)


def replace_token(site, secret):
    """Return a clone's secret and a function that deletes the token, as the manual says."""
    servers = site.primary.servers
    old = succeed(servers, "GET", "/v1/acl/token/self", token=secret).json()
    new = succeed(servers, "PUT", f"/v1/acl/token/{old['AccessorID']}/clone", {}).json()
    return new["SecretID"], lambda: site.primary.delete_token(old)


def replace_token_file(site, identity):
    secret, delete_old = replace_token(site, identity.token.read_text())
    replace_file(identity.token, secret)
    delete_old()
