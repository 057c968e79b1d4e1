"""The host changes."""

import contextlib

from tests.support import network
from tests.system.chaos.soak.lifecycle import steps
from tests.system.chaos.soak.lifecycle.events.again import defined_in_file
from tests.system.chaos.soak.lifecycle.schedule import ON_HOSTS, event
from tests.system.chaos.soak.lifecycle.steps import ADDRESS_S, PROBE_S, WRITE_S
from tests.system.chaos.soak.topology import attempt, succeed
from tests.system.client_agents.registrations import pretend_reboot

KIND = "The host changes"
SECOND_LEASE = 64  # added to the last number of a host's address, or subtracted again


@contextlib.contextmanager
def docker_bridge(machine):
    add = ["link add docker0 type bridge", "address add 172.17.0.1/16 dev docker0"]
    machine.ip(*add, "link set docker0 up")
    yield
    machine.ip("link delete docker0")


@event(KIND, "hosts", "servers")
def new_interface(run):
    machines = [run.host(), run.server()]
    with docker_bridge(machines[0]), docker_bridge(machines[1]):
        run.observe_for(ADDRESS_S)
        for machine in machines:
            steps.restart(run, machine.node)


@event(KIND, "hosts", services=ON_HOSTS)
def new_address(run):
    host = run.host()
    old, number = host.address, int(host.address.removeprefix(network.SUBNET))
    with (
        run.changing(ADDRESS_S, listed=host.instances),
        steps.unreachable(run, host.node),
    ):
        host.node.host = f"{network.SUBNET}{number ^ SECOND_LEASE}"
        host.ip(
            f"address del {old}/24 dev eth0",
            f"address add {host.address}/24 dev eth0",
            f"route add default via {network.CLIENT}",
        )


@event(KIND, "hosts", services=ON_HOSTS)
def reboot(run):
    host = run.host()
    with steps.unreachable(run, host.node):
        steps.power_off(run, host)
        pretend_reboot(host.node)
        run.observe_for(run.random.uniform(0, 10))
        steps.power_on(run, host)


@event(KIND, "servers", "gateway")  # the clock would change the expiry of the gateway's token
def wrong_server_clock(run):
    machine = run.server()
    name = machine.node.name
    with run.alarm(machine.dc, "clock_offset", name, "RollcallClockOffset") as reported:
        machine.clocks.shift(wall_s=run.random.choice((45, 7200)))
        run.meanwhile()
        reported()
        machine.clocks.shift(wall_s=0)


@event(KIND, "hosts")
def fast_host_clock(run):
    host = run.host()
    host.clocks.shift(wall_s=7200)
    steps.replace_web(run, host)
    host.clocks.shift(wall_s=0)
    run.observe_for(PROBE_S)


@event(KIND, "hosts", "servers", variants=("upgraded",))  # other agents check no certificate
def slow_host_clock(run):
    """The servers' certificates are not yet valid for the agent, so it could not reconnect."""
    host = run.host()
    with run.alarm(host.dc, "cannot_reconnect", host.node.name, "RollcallAgentProblem") as reported:
        host.clocks.shift(wall_s=-7 * 86400)
        steps.replace_web(run, host)
        reported()
        host.clocks.shift(wall_s=0)


@event(KIND, "servers")
def full_server_disk(run):
    machine = run.server()
    with (
        run.alarm(machine.dc, "disk_full", machine.node.name, "RollcallDiskFull") as reported,
        steps.disk_limited(machine, free_kib=64 << 10),
    ):
        reported()
        run.meanwhile()


@event(KIND, "hosts")
def full_host_disk(run):
    """A drain must still work."""
    host = run.host()
    web = steps.web_of(host)
    with (
        run.alarm(host.dc, "disk_filling", host.node.name, "RollcallAgentProblem") as reported,
        steps.disk_limited(host, free_kib=8),
    ):
        with run.changing(WRITE_S, unlisted=[web]):
            web.deregister()
        reported()
    with run.changing(PROBE_S, listed=[web]):
        web.register()


@event(KIND, "hosts")
def unreadable_file(run):
    """A service's file is a link to a volume that is not mounted. A reload must not drop it."""
    host = run.host()
    with (
        defined_in_file(run, host) as path,
        run.alarm(host.dc, "reload_failed", host.node.name, "RollcallAgentProblem") as reported,
    ):
        saved = path.rename(path.with_suffix(".saved"))
        path.symlink_to("/nonexistent/second-api.json")
        attempt(host.node, "PUT", "/v1/agent/reload")
        reported()
        saved.replace(path)
        succeed([host.node], "PUT", "/v1/agent/reload")
