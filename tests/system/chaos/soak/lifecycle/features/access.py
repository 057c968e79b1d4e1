"""Features that make the instances or the allowed paths differ between callers."""

import contextlib
import json

from tests.support.harness import until
from tests.system.chaos.soak.lifecycle import steps
from tests.system.chaos.soak.lifecycle.applications import REMOVAL_S
from tests.system.chaos.soak.lifecycle.gateway import NAME
from tests.system.chaos.soak.lifecycle.pairs import feature
from tests.system.chaos.soak.lifecycle.steps import REPLICATION_S, WRITE_S
from tests.system.chaos.soak.lifecycle.truth import Omission, Preference
from tests.system.chaos.soak.lifecycle.versions import RESTRICTED
from tests.system.chaos.soak.topology import succeed

GROUP = "Access"
WITH_ADMIN_PATH = ("web", "cart", "pay", "shop", "orders")
NORTH_WEIGHTS = {"Passing": 3, "Warning": 3}  # one such instance keeps its zone preferred


@feature(GROUP, early=True)
def permissions(run, service):
    """The callers' token loses a node, or the service. DNS and the gateway have other tokens."""
    host = run.instance(service).host
    if service in ("web", "cart"):
        rule = f'node "{host.node.name}" {{ policy = "deny" }}'
        services = {instance.endpoint[:2] for instance in host.instances}
    else:
        rule = f'service "{service}" {{ policy = "deny" }}'
        host, services = None, {("dc1", service)}

    def selects(view, endpoint):
        has_token = view.protocol not in ("DNS", "resolver", "gateway")
        return has_token and host in (None, run.world.instance_at[endpoint].host)

    def is_refused(mismatch):
        """A gRPC client that loses a whole service keeps its last instances."""
        return not host and (mismatch.view.protocol, mismatch.endpoint.service) == ("gRPC", service)

    omission = Omission(services, selects)
    with run.excusing(0, is_refused):
        with run.omitting(REPLICATION_S, start=[omission]):
            run.world.observers.restrict(service, rule)
        yield
        with run.omitting(REPLICATION_S, end=[omission]):
            run.world.observers.restrict(service, "")


@feature(GROUP, ("web", "pay"), parts=("hosts",))
def zones(run, service):
    """The callers at one agent are in the zone of the instances on one host."""
    world, caller = run.world, run.host(run.site.primary)
    north, path = run.instance(service).host, caller.config_dir / "zone.json"

    def adjust(instance, body):
        body["Meta"] |= {"zone-aware": "true", "zone": "south"}
        if instance.host is north:
            body["Meta"]["zone"] = "north"
            body["Weights"] = NORTH_WEIGHTS

    def selects(view, endpoint):
        return view.node == caller.node.name and world.instance_at[endpoint].host is not north

    def preferred(endpoint):
        """With a split for lookups, the preference applies within each tag."""
        is_split, tag = world.lookup_splits.get(service), world.instance_at[endpoint].tag
        return [
            other
            for other, instance in list(world.instance_at.items())
            if other.service == service and instance.host is north
            if instance.tag == tag or not is_split
        ]

    def has_only_running_instances():
        """A dead instance cannot opt in, and prevents the preference until it is removed."""
        listed = succeed(run.site.primary.servers, "GET", f"/v1/catalog/service/{service}").json()
        running = {instance.id for instance in run.instances(service)}
        return {entry["ServiceID"] for entry in listed} <= running

    until("the removal of dead instances", has_only_running_instances, 3 * REMOVAL_S, interval_s=1)
    omission = Preference({("dc1", service)}, selects, preferred)
    path.write_text(json.dumps({"node_meta": {"zone": "north"}}))
    succeed([caller.node], "PUT", "/v1/agent/reload")
    with contextlib.ExitStack() as zone_aware:
        with run.omitting(WRITE_S, start=[omission]):
            zone_aware.enter_context(steps.adjusted(run, service, adjust))
        yield
        with run.omitting(WRITE_S, end=[omission]):
            zone_aware.close()
    path.unlink()
    succeed([caller.node], "PUT", "/v1/agent/reload")


@feature(GROUP, WITH_ADMIN_PATH, early=True)
def pinned_route(run, service):
    """An operator protects a path that the instances publish as open."""
    gateway, servers = run.world.gateway, run.site.primary.servers
    route, path = f"/v1/routes/service/{service}/pinned", f"/{service}/pinned/"
    steps.wait_for_gateway(lambda: gateway.get(f"{path}x")[0] != 401)  # after an earlier pin
    succeed(servers, "PUT", route, f"{path}* auth=required")
    steps.wait_for_gateway(lambda: gateway.get(f"{path}x")[0] == 401)
    gateway.pinned_paths[service] = path
    yield
    del gateway.pinned_paths[service]
    succeed(servers, "DELETE", route, statuses=(200, 404))


@feature(GROUP, ("web", "cart", "pay", "shop"), parts=("gateway",))
def hold(run, service):
    """The gateway holds back the routes of another service. A new restriction must still apply."""
    gateway, dc = run.world.gateway, run.site.primary

    def publish(*names):
        meta = {f"route-{name}": f"/{name}/*" for name in names}
        reports = {"Service": "reports", "Port": 80, "Meta": meta}
        entry = {"Node": "reports", "Address": "192.0.2.1", "Service": reports}
        succeed(dc.servers, "PUT", "/v1/catalog/register", entry)

    def is_held():
        listed = succeed(dc.servers, "GET", "/v1/routes/gateways").json()
        return any(each["Name"] == NAME and each["State"] == "waiting" for each in listed)

    def restrict():
        instance = run.instance(service)
        instances = run.applications.list_of(instance)
        steps.replace(run, instances, instances.index(instance), RESTRICTED)

    gateway.options = ["-share=30%"]
    gateway.restart_updater()
    publish("reports", "statistics")
    steps.wait_for_gateway(lambda: "/statistics/" in gateway.routes.read_text())
    publish("reports")
    steps.wait_for_gateway(is_held)
    yield restrict
    gateway.options = []
    gateway.restart_updater()
    steps.wait_for_gateway(lambda: not is_held())
