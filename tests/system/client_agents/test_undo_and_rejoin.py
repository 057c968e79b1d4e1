"""Undo, maintenance, routes and statuses of a client agent's instances, across its restarts."""

import signal

import pytest

from tests.support.clock_shim import Clocks
from tests.support.harness import until
from tests.system.client_agents.registrations import (
    TTL,
    checks,
    local_status,
    pretend_downtime,
    register,
    services,
    wait_connected,
    wait_status,
    wait_synced,
)

MAINTENANCE = "_service_maintenance:web"
LATER = "2099-01-01T00:00:00Z"
NODE = {"Node": "host", "Address": "127.0.0.1", "SkipNodeUpdate": True}
ACL = {"enabled": True, "default_policy": "deny"}


@pytest.fixture
def leader(server):
    return server(acl=True)


@pytest.fixture
def agent(leader, client_agent):
    rules = 'node_prefix "" { policy = "write" } service_prefix "" { policy = "read" }'
    token = leader.create_token(rules)
    config = {"acl": {**ACL, "tokens": {"agent": token, "dns": token}}}
    return client_agent(leader, name="host", acl=True, config=config)


def leave(leader, agent):
    agent.put("/v1/agent/leave")
    agent.wait_exit()
    until("the node's removal", lambda: not checks(leader, agent))


def start(agent):
    agent.start()
    wait_synced(agent)


def undo(leader):
    body = {"Service": "web", "IDs": ["web"], "Undo": True}
    return leader.request("PUT", "/v1/x/deregister", body)


def maintain(leader, **fields):
    leader.put("/v1/x/maintenance", {"Service": "web", "Enable": True, **fields})


def index(leader):
    return leader.put("/v1/txn", [{"KV": {"Verb": "set", "Key": "k"}}])["Results"][0]["KV"][
        "ModifyIndex"
    ]


def was_passing(leader, since):
    path = "/v1/health/service/web?passing&at="
    return [at for at in range(since, index(leader)) if leader.get(f"{path}{at}")]


def delete_token(leader, token):
    leader.delete("/v1/acl/token/" + leader.get("/v1/acl/token/self", token=token)["AccessorID"])


DEREGISTRATIONS = [
    ("/v1/x/deregister", {"Service": "web"}),
    ("/v1/agent/service/deregister/web", None),
]


@pytest.mark.parametrize("state", ["running", "crashed", "left"])
def test_each_deregistration_can_be_undone(leader, agent, state):
    register(agent, "web")
    agent.put("/v1/agent/service/maintenance/web?enable=true")
    for path, body in DEREGISTRATIONS:
        wait_synced(agent)
        agent.put(path, body)
        until("the removal", lambda: not agent.get("/v1/agent/services"))
        wait_synced(agent)
        register(agent, "other")  # its response follows all earlier writes of the local state
        if state == "crashed":
            agent.kill()
        elif state == "left":
            leave(leader, agent)
        assert undo(leader).status == 200
        if state != "running":
            start(agent)
        until("the instance", lambda: "web" in agent.get("/v1/agent/services"))
        assert local_status(agent, "service:web") == local_status(agent, MAINTENANCE) == "critical"
        agent.put("/v1/agent/check/pass/service:web")
        wait_status(leader, agent, "service:web", "passing")
        agent.put("/v1/agent/service/deregister/other")


def test_node_that_an_undo_restored_can_be_removed(leader, agent):
    register(agent, "web")
    agent.put("/v1/agent/service/deregister/web")
    wait_synced(agent)
    leave(leader, agent)
    assert undo(leader).status == 200

    def removed():
        leader.put("/v1/agent/force-leave/host")
        return not checks(leader, agent)

    until("the node's removal", removed)
    assert undo(leader).status == 410
    assert "services undo" not in str(leader.cli("explain", "web").stdout)


def test_move_is_no_deregistration(leader, client_agent):
    agent = client_agent(leader, host="127.0.0.7", acl=True)
    for member in (agent, leader, agent):
        register(member, "web", Address=agent.host)
        wait_synced(agent)
        assert undo(leader).status == 410
        assert len(leader.get("/v1/catalog/service/web")) == 1


@pytest.mark.parametrize("kind", ["console", "timed", "both", "node", "node check"])
def test_unhealthy_instance_is_never_passing_after_a_stop(leader, agent, kind):
    register(agent, "web")
    wait_synced(agent)
    if kind == "node":  # the token no longer exists when the agent returns
        token = leader.create_token('node "host" { policy = "write" }')
        agent.put("/v1/agent/maintenance?enable=true", token=token)
        wait_synced(agent)
        delete_token(leader, token)
    elif kind == "node check":
        agent.put("/v1/agent/check/register", {"Name": "disk", "TTL": "10m"})
    elif kind == "both":
        agent.put("/v1/agent/service/maintenance/web?enable=true")
        wait_synced(agent)
    if "node" not in kind:
        maintain(leader, Reason="disk", Until="" if kind == "console" else LATER)
        until("the reason", lambda: "disk" in str(agent.get("/v1/health/checks/web")))
    wait_synced(agent)

    def settings():
        return {key: (c["Notes"], c["Definition"]) for key, c in checks(leader, agent).items()}

    before, since = settings(), index(leader)
    leave(leader, agent)
    start(agent)
    assert settings() == before and not was_passing(leader, since)


def test_maintenance_ends_from_either_side(leader, agent):
    path = "/v1/agent/service/maintenance/web?enable="
    register(agent, "web")
    wait_synced(agent)
    maintain(leader, Period="agent")
    agent.put(path + "false")
    assert MAINTENANCE not in checks(leader, agent)

    agent.put(path + "true")
    wait_synced(agent)
    register(agent, "other")  # its response follows all earlier writes of the local state
    agent.kill()
    maintain(leader, Enable=False)
    leader.put("/v1/catalog/deregister", {"Node": "host"})
    start(agent)
    assert set(checks(leader, agent)) == {"serfHealth", "service:web", "service:other"}

    maintain(leader, Period="agent")
    assert MAINTENANCE in str(agent.get("/v1/health/checks/web"))
    leader.stop()
    wait_connected(agent, False)
    response = agent.request("PUT", path + "false")
    assert response.status == 500 and "disconnected" in response.text


def test_agent_endpoints_show_maintenance_from_the_console(leader, agent):
    token = leader.create_token('service "web" { policy = "write" }')
    external = {"ID": "external", "Service": "web"}
    leader.put("/v1/catalog/register", {**NODE, "Service": external})
    for member in (agent, leader):
        register(member, "web")
        register(member, "proxy", {"AliasService": "web"})
        wait_status(leader, member, "service:proxy", "passing")
    maintain(leader)
    for member in (leader, agent):
        wait_status(leader, member, "service:proxy", "critical")
        for path in ("id/web", "name/web"):
            url = f"/v1/agent/health/service/{path}?format=text"
            response = member.request("GET", url, token=token)
            assert (response.status, response.text) == (503, "maintenance")
        assert set(member.get("/v1/agent/checks", token=token)) == {"service:web", MAINTENANCE}
        assert member.get("/v1/agent/self")["Stats"]["agent"]["checks"] == "3"
        assert "web" in member.output("maint")
        member.put(f"/v1/agent/check/deregister/{MAINTENANCE}", token=token)
        wait_status(leader, member, "service:proxy", "passing")


@pytest.mark.ci
def test_returning_agent_needs_the_tokens_of_its_instances(leader, client_agent):
    agent = client_agent(leader, name="host", acl=True, config={"leave_on_terminate": False})
    token = leader.create_token('service "web" { policy = "write" }')
    agent.put("/v1/agent/service/register", {"Name": "web"}, token=token)
    wait_synced(agent)
    delete_token(leader, token)
    leader.put("/v1/catalog/register", {**NODE, "Check": {"Name": "external"}})
    agent.stop()
    wait_status(leader, agent, "serfHealth", "critical")
    start(agent)
    assert "external" in checks(leader, agent) and services(leader, agent)
    leave(leader, agent)
    agent.start()
    until("the rejection", lambda: agent.logged("rejected a registration"))
    assert "external" in checks(leader, agent) and not services(leader, agent)


def test_returning_instance_does_not_replace_newer_routes(leader, agent):
    register(agent, "web", Meta={"route-api": "GET /a"})
    wait_synced(agent)
    register(leader, "web", Meta={"route-api": "GET /a auth=required"})
    before = leader.output("routes", "list")
    leave(leader, agent)
    start(agent)
    assert "required" in before and leader.output("routes", "list") == before


@pytest.mark.parametrize("end", ["leave", pytest.param("crash", marks=pytest.mark.ci)])
def test_old_status_is_never_published(leader, agent, end):
    url = f"http://{leader.http_address}/v1/missing"
    probe = {"HTTP": url, "Interval": "99h", "Status": "passing"}
    register(agent, "web")
    register(agent, "web", probe, ID="http")
    register(agent, "daily", {**TTL, "TTL": "24h"})
    wait_synced(agent)
    if end == "leave":
        leave(leader, agent)
    else:
        agent.kill()
        wait_status(leader, agent, "serfHealth", "critical")
    since = index(leader)
    pretend_downtime(agent, 3600)
    start(agent)
    assert leader.get("/v1/health/service/daily?passing")
    assert len(services(leader, agent)) == 3 and not was_passing(leader, since)


@pytest.mark.parametrize("node", ["alive", pytest.param("failed", marks=pytest.mark.long)])
def test_long_pause_resets_old_statuses(leader, agent, tmp_path, node):
    clocks = Clocks(tmp_path)
    agent.stop()
    agent.env = clocks.env
    start(agent)
    url = f"http://{leader.http_address}/v1/"
    probe = {"Interval": "9999h", "Status": "passing"}
    register(agent, "web")
    register(agent, "web", {**probe, "HTTP": url + "missing"}, ID="http")
    register(agent, "healthy", {**probe, "HTTP": url + "status/leader"})
    register(agent, "daily", {**TTL, "TTL": "24h"})
    agent.put("/v1/agent/check/pass/service:web")
    clocks.shift(suspended_s=8)
    register(agent, "other")  # the agent looks for a pause before each change
    wait_synced(agent)
    assert len(leader.get("/v1/health/service/web?passing")) == 2

    agent.signal(signal.SIGSTOP)
    if node == "failed":
        until("the failure", lambda: not leader.get("/v1/health/service/web?passing"), 60)
    since = index(leader)
    clocks.shift(suspended_s=3600)
    agent.signal(signal.SIGCONT)
    until("a new result", lambda: "200 OK" in str(leader.get("/v1/health/service/healthy?passing")))
    assert leader.get("/v1/health/service/daily?passing")
    assert not leader.get("/v1/health/service/web?passing")
    assert node == "alive" or not was_passing(leader, since)
    agent.put("/v1/agent/check/pass/service:web")
    wait_status(leader, agent, "service:web", "passing")


@pytest.mark.ci
def test_idle_agent_records_that_it_runs(agent):
    register(agent, "web")
    path = agent.data_dir / "local-state.bin"
    for _ in range(2):
        pretend_downtime(agent, 3600)
        old = path.stat().st_mtime
        until("a new modification time", lambda old=old: path.stat().st_mtime > old)


def test_lookups_agree_with_the_servers_after_a_rejection(leader, agent):
    def ports(member):
        instances = member.get("/v1/health/service/web?consistent")
        return [i["Service"]["Port"] for i in instances], len(member.get("/v1/health/checks/web"))

    token = leader.create_token('service "web" { policy = "write" }')
    assert ports(agent) == ([], 0)
    for port, secret, accepted in [(1, "", []), (2, token, [2]), (3, "", [2]), (4, token, [4])]:
        agent.config["services"] = [{"name": "web", "port": port, "token": secret, "check": TTL}]
        agent.reload()
        expected = (accepted, len(accepted))
        until("equal results", lambda e=expected: ports(agent) == ports(leader) == e)
        assert agent.get("/v1/agent/service/web")["Port"] == port
        answers = agent.query("web.service.consul", "SRV").answer
        assert [record.port for records in answers for record in records] == accepted


@pytest.mark.parametrize("service_id", ["", "web"])
def test_lookups_omit_a_rejected_check(leader, agent, service_id):
    def passing(member):
        return len(member.get("/v1/health/service/web?passing&consistent"))

    register(agent, "web")
    agent.put("/v1/agent/check/pass/service:web")
    for token, expected in [("", 1), (leader.token, 0)]:
        check = {"name": "disk", "ttl": "1h", "service_id": service_id, "token": token}
        agent.config["checks"] = [check]
        agent.reload()
        assert agent.get("/v1/agent/checks")["disk"]["Status"] == "critical"
        until("equal results", lambda e=expected: passing(agent) == passing(leader) == e)
        assert len(agent.query("web.service.consul").answer) == expected
