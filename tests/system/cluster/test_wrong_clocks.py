"""Each server's wall clock is wrong in another way, and is corrected later.

A round starts periods through every server, and follows them to their ends while each server leads
in turn. Only pass_time() brings an end closer.
"""

import itertools

import pytest

from tests.packaging.debian.mixed_cluster import make_leader
from tests.support.clock_shim import Clocks, pass_time
from tests.support.harness import until
from tests.system.client_agents.registrations import register, services
from tests.system.cluster.histories import compare_state_hashes
from tests.system.kubernetes.heartbeats import running_sync, state
from tests.system.routes.watcher import publish

pytestmark = pytest.mark.long

MINUTE_S, HOUR_S = 60, 3600
WRONG_S = 30 * HOUR_S  # longer than every period
MAINTENANCE = "/v1/x/maintenance"


class Site:
    """Three servers, whose clocks are ahead, behind and stepping."""

    def __init__(self, servers):
        self.servers = servers
        self.clocks = {node: Clocks(node.directory) for node in servers}
        self.steps_s = itertools.cycle((2 * WRONG_S, -2 * WRONG_S, 0, -5 * MINUTE_S))
        for node, wrong_s in zip(servers, (WRONG_S, -WRONG_S, 0), strict=True):
            node.env = self.clocks[node].env
            self.clocks[node].set_wall(wrong_s)
        servers.start()

    def correct(self):
        self.steps_s = itertools.repeat(0)
        for clocks in self.clocks.values():
            clocks.set_wall(0)

    def each_leader(self):
        """Yield each server while it leads. The stepping clock steps each time."""
        for node in self.servers:
            make_leader(self.servers, node)
            self.clocks[self.servers[2]].set_wall(next(self.steps_s))
            self.wait(1)
            yield node

    def wait(self, seconds):
        pass_time(self.servers.leader(), self.clocks, seconds)

    def agree(self, read, expected):
        assert [read(node) for node in self.servers] == [expected] * len(self.servers)


def in_maintenance(node):
    checks = node.get("/v1/health/state/critical?consistent")
    return {check["ServiceName"] for check in checks if check["Type"] == "maintenance"}


def maintain(node, name, duration):
    instance = {"Node": "external", "Address": "192.0.2.1", "Service": {"Service": name}}
    node.put("/v1/catalog/register", instance)
    node.put(MAINTENANCE, {"Service": name, "Enable": True, "Duration": duration})


def gateway_states(node):
    return [each["State"] for each in node.get("/v1/routes/gateways?consistent")]


def end_and_resume(node, name):
    since = node.request("PUT", MAINTENANCE, {"Service": name}).headers["X-Rollcall-Undo-Index"]
    node.put(MAINTENANCE, {"Service": name, "Enable": True, "Undo": True, "Since": since})


@pytest.fixture
def site(cluster):
    return Site(cluster(start=False, config={"external_probe": False}))


@pytest.mark.parametrize("is_corrected", [False, True])
def test_maintenance_and_reports(site, is_corrected):
    publish(site.servers[0], "/first")
    names = {f"by-{node.name}" for node in site.servers}
    for node in site.each_leader():
        maintain(site.servers[site.servers.index(node) - 1], f"by-{node.name}", "40m")
        index = int(node.request("GET", "/v1/routes/render/nginx").headers["X-Consul-Index"])
        node.put(f"/v1/routes/gateways/by-{node.name}", {"Format": "nginx", "Index": index})
        running_sync(node, f"by-{node.name}").release()
    if is_corrected:
        site.correct()

    def check(gateway_state):
        for leader in site.each_leader():
            maintain(leader, "brief", "1ms")  # its end shows that the leader has seen all periods
            until("the periods", lambda leader=leader: in_maintenance(leader) == names)
            for name in names:
                end_and_resume(leader, name)
                site.agree(lambda node, name=name: state(node, name)["State"], "outdated")
            site.agree(gateway_states, [gateway_state] * len(names))

    site.wait(6 * MINUTE_S)
    check("current")
    publish(site.servers[1], "/second", service="other")
    site.wait(MINUTE_S)
    check("outdated")
    site.servers[0].restart()
    site.wait(20 * MINUTE_S)
    check("silent")
    site.wait(14 * MINUTE_S)
    until("the end of the periods", lambda: not in_maintenance(site.servers[0]))
    site.wait(27 * HOUR_S)
    site.agree(gateway_states, [])
    compare_state_hashes(site.servers)


@pytest.mark.parametrize("is_corrected", [False, True])
def test_client_agents(site, client_agent, is_corrected):
    def nodes():
        return {each["Node"] for each in site.servers[0].get("/v1/catalog/nodes?consistent")}

    def undo(node, name):
        body = {"Service": name, "IDs": [name], "Undo": True}
        return node.request("PUT", "/v1/x/deregister", body).status

    live = client_agent(site.servers, name="live")
    for hours, leader in enumerate(site.each_leader(), 1):
        config = {"advertise_reconnect_timeout": f"{2 * hours}h"}
        agent = client_agent(site.servers, name=f"failed-{hours}", config=config)
        agent.kill()
        path = f"/v1/health/node/{agent.name}"
        until("the failure", lambda p=path, n=leader: n.get(p)[0]["Status"] == "critical")
        for name in (f"early-{hours}", f"late-{hours}"):
            register(live, name)
            until(name, lambda name=name, node=leader: name in services(node, live))
            leader.put("/v1/x/deregister", {"Service": name})
    if is_corrected:
        site.correct()

    # A new leader removes the agent whose timeout has passed, and keeps the others.
    site.wait(HOUR_S)
    for hours, leader in enumerate(site.servers, 1):
        site.wait(2 * HOUR_S)
        make_leader(site.servers, leader)
        until("the removal", lambda hours=hours: f"failed-{hours}" not in nodes())
        assert nodes() >= {f"failed-{later}" for later in range(hours + 1, 4)}
        assert undo(site.servers[hours % 3], f"early-{hours}") == 200
    site.wait(18 * HOUR_S)
    for hours in (1, 2, 3):
        site.agree(lambda node, hours=hours: undo(node, f"late-{hours}"), 409)
    compare_state_hashes(site.servers)
