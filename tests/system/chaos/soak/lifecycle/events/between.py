"""Something stands between."""

from tests.system.chaos.soak.lifecycle import steps
from tests.system.chaos.soak.lifecycle.schedule import PARTS, event
from tests.system.chaos.soak.lifecycle.steps import AGENT_FAILOVER_S, FAILOVER_S, PROBE_S, WRITE_S
from tests.system.chaos.soak.lifecycle.truth import Wrong
from tests.system.chaos.soak.services import spawn

KIND = "Something stands between"
HELLO_TTL_S = 15
PREFIX_PROXY = """\
listen prefix
    mode http
    bind {address}:80
    timeout connect 1s
    timeout client 11m
    timeout server 11m
    http-request deny unless {{ path_beg /registry/ }}
    http-request replace-path /registry(.*) \\1
    server balancer {address}:8500
"""


@event(KIND, *PARTS)
def frozen_server_behind_balancer(run):
    """The heartbeats of `hello` must reach another server before their TTL expires.

    No event that reverses its own writes may overlap, because the server can apply them late.
    """

    def is_late_for_grpc(mismatch):
        """gRPC checks its xDS connection only every 5 minutes (docs/guides/grpc.md)."""
        return mismatch.view.protocol == "gRPC" and mismatch.wrong is Wrong.LATE

    node = run.choose(run.site.primary.servers)
    run.site.wait_safe_to_restart(node)
    run.excuse(AGENT_FAILOVER_S, steps.delayed_in(run.site.primary))
    with (
        run.excusing(steps.RECONNECT_S, is_late_for_grpc),
        steps.unreachable(run, node),
        steps.frozen(node.process),
    ):
        run.observe_for(HELLO_TTL_S + FAILOVER_S)
        steps.replace(run, run.applications.hello)
        steps.replace(run, run.world.kubernetes.pods)
    run.site.wait_safe_to_restart(node)


@event(KIND, "gateway", "pay", "hello")
def path_prefix(run):
    """The updater reaches the servers below a path of a proxy. The load balancer restarts."""
    gateway, balancer = run.world.gateway, run.applications.balancer
    config = run.site.directory / "prefix.cfg"
    config.write_text(PREFIX_PROXY.format(address=balancer.address))
    with spawn(run.site, "prefix", ["/usr/sbin/haproxy", "-db", "-f", config]) as proxy:
        try:
            gateway.restart_updater(CONSUL_HTTP_ADDR=f"http://{balancer.address}/registry")
            steps.replace(run, run.applications.pay)
            run.meanwhile()
            with run.excusing(FAILOVER_S, steps.behind_at_gateway(run)):
                balancer.restart()
            steps.replace(run, run.applications.hello)
            gateway.restart_updater()
        finally:
            proxy.kill()


@event(KIND, "shop", early=True)
def stopped_pid_1(run):
    steps.replace(run, run.applications.shop)


@event(KIND, "shop")
def killed_pid_1(run):
    instance = run.instance("shop")
    with run.changing(PROBE_S, unlisted=[instance]):
        instance.kill()
    with run.changing(WRITE_S + PROBE_S, listed=[instance]):
        instance.start()
