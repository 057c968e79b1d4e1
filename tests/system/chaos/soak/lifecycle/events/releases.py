"""A release of a service is rolled back."""

from tests.system.chaos.soak.lifecycle import steps
from tests.system.chaos.soak.lifecycle.observers import look_up_by_dns, look_up_by_http
from tests.system.chaos.soak.lifecycle.schedule import event
from tests.system.chaos.soak.lifecycle.steps import PROBE_S, WRITE_S
from tests.system.chaos.soak.topology import succeed

KIND = "Releases"


def assert_rolled_back(run, node):
    """Check the first fresh lookup at a node. It also brings the node's DNS up to date."""
    secret, stable = run.site.secrets["reader"], run.applications.pay
    response = succeed([node], "GET", "/v1/health/service/pay?passing&consistent", token=secret)
    assert response.headers["X-Rollcall-Split"] == "stable=100 canary=0", node.name
    assert {entry["Service"]["ID"] for entry in response.json()} == {each.id for each in stable}
    for look_up in (look_up_by_http, look_up_by_dns):
        found = look_up(node, "dc1", "pay", secret)
        # The observers judge a failed lookup, which is a text.
        assert isinstance(found, str) or found == {each.endpoint.address for each in stable}


@event(KIND, "servers", "hosts", "gateway", "pay", services=("web",), excludes=("permissions",))
def rollback_of_a_split_for_lookups(run):
    """An agent misses the rollback, and returns with the old split after a change of the leader."""
    site, dc = run.site, run.site.primary
    host = run.host(dc)

    def split(*arguments):
        site.operate(dc.servers, "routes", "split", *arguments)

    for instance in run.applications.pay:
        instance.register(Tags=["stable"])
    canary = run.applications.pay[0].successor(run.version())
    try:
        with run.changing(PROBE_S, listed=[canary]):
            canary.launch()
            canary.register(Tags=["canary"])
        split("-lookups", "pay", "stable=95", "canary=5")
        cached = succeed([host.node], "GET", "/v1/health/service/pay?passing&consistent")
        assert cached.headers["X-Rollcall-Split"] == "stable=95 canary=5"

        site.wait_safe_to_restart(dc.servers[0])
        leader = dc.servers.leader()
        with steps.without_agent(run, host):
            host.node.stop()
            with run.changing(WRITE_S, unlisted=[canary]):
                split("pay", "stable=100", "canary=0")
            with steps.unreachable(run, leader):
                steps.crash_server(run, leader)
                assert_rolled_back(run, dc.servers.leader())
                steps.start_node(leader)
        for node in (host.node, *dc.servers, *dc.agents):
            assert_rolled_back(run, node)
        site.wait_safe_to_restart(leader)
        assert canary.serves()
        canary.deregister()
    finally:
        canary.kill()
    split("-delete", "pay")
    for instance in run.applications.pay:
        instance.register()
