"""Two parties act."""

import copy

from tests.system.chaos.soak.lifecycle import steps
from tests.system.chaos.soak.lifecycle.schedule import event
from tests.system.chaos.soak.lifecycle.steps import PROBE_S, REPAIR_S, WRITE_S
from tests.system.chaos.soak.topology import succeed

KIND = "Two parties act"


def deregister(dc, node, instance_id):
    assert instance_id in succeed(dc.servers, "GET", f"/v1/catalog/node/{node}").json()["Services"]
    succeed(dc.servers, "PUT", "/v1/catalog/deregister", {"Node": node, "ServiceID": instance_id})


@event(KIND, "pay")
def two_operators(run):
    """The instance stays drained until both operators have ended their maintenance."""
    instance, servers = run.instance("pay"), run.site.primary.servers
    first, second = instance.secret, run.applications.create_secret("pay")

    def set_maintenance(secret, enable):
        body = {"Service": "pay", "IDs": [instance.id], "Enable": enable}
        succeed(servers[:1] + servers, "PUT", "/v1/x/maintenance", body, secret)

    with run.changing(WRITE_S, unlisted=[instance]):
        set_maintenance(first, True)
    set_maintenance(second, True)
    set_maintenance(first, False)
    run.observe_for(2 * PROBE_S)
    with run.changing(WRITE_S, listed=[instance]):
        set_maintenance(second, False)


@event(KIND, "hosts")
def cleanup_job_and_agent(run):
    """A job deregisters the critical instances of a host that is only cut off."""
    host = run.host()
    with steps.cut_off(run, host):
        deregister(host.dc, host.node.name, steps.web_of(host).id)
        run.observe_for(2)


@event(KIND, "orders")
def cleanup_job_and_sync(run):
    pod = run.instance("orders")
    with run.changing(REPAIR_S, listed=[pod]):
        pod.deregistrations += 1
        deregister(run.site.primary, "k8s-test", pod.id)
    run.observe_for(REPAIR_S)


@event(KIND, "shop")
def old_and_new_process(run):
    """The old command exits after the new one has registered the same port."""
    instances, position = run.applications.shop, run.position
    old = instances[position]
    instances[position] = copy.copy(old)
    instances[position].start()
    run.observe_for(steps.FAILOVER_S)  # a server may be failing while the new command registers
    old.deregister()
    old.process.wait(60)
    run.observe_for(PROBE_S)
