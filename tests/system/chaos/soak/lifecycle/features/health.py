"""Features that decide whether a serving instance counts as healthy."""

import threading
from concurrent.futures import ThreadPoolExecutor

from tests.system.chaos.soak.lifecycle import steps
from tests.system.chaos.soak.lifecycle.applications import INTERVAL_S, TIMEOUT_S, SelfRegistering
from tests.system.chaos.soak.lifecycle.pairs import feature
from tests.system.chaos.soak.lifecycle.steps import PROBE_S, WRITE_S
from tests.system.chaos.soak.lifecycle.truth import Omission
from tests.system.chaos.soak.topology import succeed

GROUP = "Health"
THRESHOLDS = {"FailuresBeforeCritical": 3, "SuccessBeforePassing": 2}
RESYNC_S = 0.5  # shorter than a probe that times out


@feature(GROUP, early=True)
def maintenance(run, service):
    """An operator drains an instance. Before the finalization, a deregistration ends that."""
    target, servers = run.instance(service), run.site.primary.servers
    deregistrations, body = target.deregistrations, {"Service": service, "IDs": [target.id]}
    is_finalized = run.world.is_finalized

    def selects(_view, endpoint):
        is_target = run.world.instance_at[endpoint].id == target.id
        return is_target and (is_finalized or target.deregistrations == deregistrations)

    omission = Omission({("dc1", service)}, selects)
    with run.omitting(WRITE_S, start=[omission]):
        if is_finalized:
            steps.operate(run, "maint", "-enable", f"-service={target.id}")
        else:
            succeed(servers, "PUT", "/v1/x/maintenance", body | {"Enable": True})
    yield
    # A program that stops during maintenance stays registered (docs/guides/run.md).
    has_stopped = all(each.id != target.id for each in run.world.instances)
    if has_stopped and isinstance(target, SelfRegistering):
        succeed(servers, "PUT", "/v1/x/deregister", body, statuses=(200, 404))
    with run.omitting(WRITE_S, end=[omission]):
        ending = body | {"Enable": False, "Period": "all"}
        succeed(servers, "PUT", "/v1/x/maintenance", ending, statuses=(200, 404))


@feature(GROUP, ("web", "cart"), early=True)
def node_maintenance(run, _service):
    host = run.host()
    services = {instance.endpoint[:2] for instance in host.instances}
    omission = Omission(services, lambda _, endpoint: run.world.instance_at[endpoint].host is host)
    with run.omitting(WRITE_S, start=[omission]):
        succeed([host.node], "PUT", "/v1/agent/maintenance?enable=true")
    yield
    with run.omitting(WRITE_S, end=[omission]):
        succeed([host.node], "PUT", "/v1/agent/maintenance?enable=false")


@feature(GROUP, ("web", "cart", "pay", "shop"), early=True)
def warning(run, service):
    """An instance responds to its check with 429. Only DNS still returns it."""
    target = run.instance(service)

    def selects(view, endpoint):
        is_target = run.world.instance_at[endpoint].id == target.id
        return is_target and view.protocol not in ("DNS", "resolver")

    omission = Omission({("dc1", service)}, selects)
    with run.omitting(PROBE_S, start=[omission]):
        target.marker("warn").touch()
    yield
    with run.omitting(PROBE_S, end=[omission]):
        target.marker("warn").unlink()


@feature(GROUP, ("web", "pay"), early=True)
def thresholds(run, service):
    def adjust(_instance, body):
        body["Checks"] = [check | THRESHOLDS for check in body["Checks"]]

    lag_s = run.world.truth.lag_s
    lag_s[service] = (max(THRESHOLDS.values()) - 1) * (INTERVAL_S + TIMEOUT_S)
    with steps.adjusted(run, service, adjust):
        yield
    del lag_s[service]


@feature(GROUP, ("web", "pay"), early=True)
def periodic_registration(run, service):
    """A registrar repeats the registration of an instance, also while its process is down."""
    ended = threading.Event()

    def repeat():
        while not ended.wait(RESYNC_S):
            run.instance(service).repeat_registration()

    with ThreadPoolExecutor(1) as pool:
        registrar = pool.submit(repeat)
        try:
            yield
        finally:
            ended.set()
        registrar.result()
