"""It happens again."""

import contextlib
import json

from tests.system.chaos.soak.lifecycle import steps
from tests.system.chaos.soak.lifecycle.applications import Instance
from tests.system.chaos.soak.lifecycle.schedule import PARTS, event
from tests.system.chaos.soak.lifecycle.steps import PROBE_S, WRITE_S
from tests.system.chaos.soak.topology import succeed

KIND = "It happens again"


@event(KIND, "hosts", "pay", early=True)
def second_registration(run):
    """A registration with equal or changed content keeps the instance in lookups."""
    instances = [run.instance("web"), run.instance("pay")]
    for tags in ([], [f"build-{run.random.randrange(100)}"]):
        for instance in instances:
            instance.register(Tags=[instance.tag, *tags])
        run.observe_for(2)


@event(KIND, "hosts", "pay", early=True)
def second_drain(run):
    instances = [run.instance("web"), run.instance("pay")]

    def set_maintenance(enable):
        for instance in instances:
            instance.call(f"maintenance/{instance.id}?enable={enable}")

    for _ in range(2):
        with run.changing(WRITE_S, unlisted=instances):
            set_maintenance("true")
        with run.changing(WRITE_S, listed=instances):
            set_maintenance("false")


@event(KIND, "hosts", "pay", early=True)
def restart_of_a_program(run):
    """A program deregisters at its exit, and registers the same instance at its start."""
    instances = [run.instance("web"), run.instance("pay")]
    with run.changing(WRITE_S, unlisted=instances):
        for instance in instances:
            instance.deregister()
    with run.changing(PROBE_S, listed=instances):
        for instance in instances:
            instance.register()
    run.observe_for(PROBE_S)


@event(KIND, "hosts", early=True)
def deployment_on_hosts(run):
    for host in run.applications.hosts:
        steps.replace_web(run, host)


@event(KIND, "orders", early=True)
def deployment_of_pods(run):
    for position in range(2):
        steps.replace(run, run.world.kubernetes.pods, position)


@event(KIND, "hello", early=True)
def deployment_with_library(run):
    steps.replace(run, run.applications.hello)


@event(KIND, "hosts", "shop", services=("cart", "shop"))
def restarted_program(run):
    """A program under `rollcall run` stops, and starts again on the same port."""
    instances = [run.instance("cart"), run.instance("shop")]
    steps.retire(run, instances)
    with run.changing(WRITE_S + PROBE_S, listed=instances):
        for instance in instances:
            instance.start()
    run.observe_for(PROBE_S)


@contextlib.contextmanager
def defined_in_file(run, host):
    """Add an instance of `api` with a reload, and remove it with another. Yield its file."""
    instance, path = Instance(run.site, "api", host), host.config_dir / "second-api.json"
    service = {"name": "api", "id": instance.id, "port": instance.port}
    with run.changing(WRITE_S, listed=[instance]):
        instance.start()
        path.write_text(json.dumps({"service": service}))
        succeed([host.node], "PUT", "/v1/agent/reload")
    yield path
    with run.changing(WRITE_S, unlisted=[instance]):
        path.unlink()
        succeed([host.node], "PUT", "/v1/agent/reload")
    instance.kill()


@event(KIND, "hosts", "servers", early=True)
def second_reload(run):
    with defined_in_file(run, run.host()):
        for node in run.site.nodes:
            succeed([node], "PUT", "/v1/agent/reload")
        run.observe_for(2)


@event(KIND, "hosts", "pay", services=("pay",), excludes=("node_maintenance", "permissions"))
def second_move(run):
    """An instance moves between the servers and the agent of its host."""
    model, host = run.instance("pay"), run.host(run.site.primary)
    instance = model.successor(model.version)
    instance.host = host
    with run.changing(PROBE_S, listed=[instance]):
        instance.start()
    for instance.registry in (host.node, model.registry, host.node):
        # The agent lists its own entry at once, and the servers' entry until they have the move.
        with run.excusing(0, lambda mismatch: mismatch.endpoint.address.endswith("twice")):
            checks = instance.definition()["Checks"]
            instance.register(Checks=[check | {"Status": "passing"} for check in checks])
        run.observe_for(PROBE_S)
    with run.changing(WRITE_S, unlisted=[instance]):
        instance.deregister()
    instance.kill()


@event(KIND, *PARTS)
def second_restore(run):
    """A restore keeps the running instances, and does not list those that have stopped since."""
    world, servers, path = run.world, run.site.primary.servers, run.site.directory / "saved.snap"
    with world.tokens.paused, world.writers[0].paused:  # a restore reverts tokens and keys
        run.site.operate(servers, "snapshot", "save", path)
        run.meanwhile()
        for _ in range(2):
            steps.replace_web(run, run.host(run.site.primary))
            steps.replace(run, run.applications.pay)
            steps.replace(run, world.kubernetes.pods)
            run.site.operate(servers, "snapshot", "restore", path)
            run.observe_for(3)
