"""Someone makes a mistake."""

from tests.system.chaos.soak.lifecycle import steps
from tests.system.chaos.soak.lifecycle.schedule import event
from tests.system.chaos.soak.lifecycle.steps import REPAIR_S

KIND = "Someone makes a mistake"
MISSPELLINGS = ("auht=required", "auth=requierd", "auth=required timout=5s")


@event(KIND, "pay")
def misspelled_route(run):
    """The protected path must not fall to the open route above it."""
    instances, protection = run.applications.pay, run.choose(MISSPELLINGS, str)
    with run.alarm(run.site.primary, "route_rejected", "pay", "RollcallProblem") as reported:
        for instance in instances:
            instance.register(**instance.definition(protection))
        reported()
        for instance in instances:
            instance.register()


@event(KIND, "orders")
def misspelled_annotation(run):
    """The instances and routes must survive a restart of the sync, and follow the pods."""
    kubernetes, alert = run.world.kubernetes, "RollcallKubernetesSyncErrors"
    with run.alarm(run.site.primary, "sync_errors", "test", alert) as reported:
        kubernetes.annotate_routes(run.choose(MISSPELLINGS, str))
        reported()
        with run.excusing(REPAIR_S, steps.late_for("orders")):
            kubernetes.restart_sync()
        for position in range(2):
            steps.replace(run, kubernetes.pods, position)
        kubernetes.annotate_routes()


@event(KIND, "hosts")
def misspelled_setting(run):
    """Nobody reloads the agent, and it does not start at its next restart."""
    host = run.host()
    node, path = host.node, host.config_dir / "tuning.hcl"
    with (
        run.alarm(host.dc, "config_invalid", node.name, "RollcallAgentProblem") as mistake_reported,
        run.alarm(host.dc, "agent_failed", node.name, "RollcallClientsFailed") as outage_reported,
    ):
        path.write_text('log_levle = "warn"\n')
        mistake_reported()
        with steps.without_agent(run, host):
            node.stop()
            node.start(wait=False)
            assert node.wait_exit() == 1 and "log_levle" in node.log()[-1000:]
            outage_reported()
            path.unlink()
