"""The agent listener accepts only an agent's own commands, and applies ACLs and limits to them."""

import pytest

from tests.support.harness import until
from tests.system.client_agents.light_agents import LightAgents, metric

pytestmark = pytest.mark.ci

MAY_REGISTER = 'service_prefix "" { policy = "write" }'


@pytest.fixture(scope="module")
def shared(module_server):
    """A server with the well-behaved agent victim-0."""
    node = module_server()
    with LightAgents([node], prefix="victim", services=1) as victim:
        victim.wait("ready")
        yield node
        assert len(victim.lines("ready")) == 1, "the well-behaved agent was disconnected"


def service_ids(server, node):
    return sorted((server.get(f"/v1/catalog/node/{node}") or {}).get("Services", {}))


def statuses(server, node):
    return {check["CheckID"]: check["Status"] for check in server.get(f"/v1/health/node/{node}")}


@pytest.mark.parametrize(
    ("mode", "error"),
    [
        ("other-node", "E_DENIED: Permission denied: a client agent cannot write to another node"),
        ("system-origin", "E_DENIED"),
        ("serf-health", "E_DENIED"),
        ("key", "E_DENIED"),
        ("huge-command", "E_INVAL"),
    ],
)
def test_a_forbidden_command_is_rejected(shared, mode, error):
    with LightAgents([shared], prefix=mode, mode=mode) as agent:
        assert error in agent.wait("rejected")
        assert service_ids(shared, f"{mode}-0") == []
        assert service_ids(shared, "victim-0") == ["service-0"]
        assert statuses(shared, f"{mode}-0") == {"serfHealth": "passing"}
        assert shared.request("GET", "/v1/kv/intruder").status == 404


def test_the_name_of_a_live_agent_cannot_be_stolen(shared):
    before = shared.get("/v1/catalog/node/victim-0")
    with LightAgents([shared], prefix="victim", seed="thief") as thief:
        assert thief.wait("refused").startswith("refused 4:")
    assert shared.get("/v1/catalog/node/victim-0") == before


def test_an_oversized_hello_closes_the_connection(shared):
    with LightAgents([shared], prefix="huge", mode="huge-hello") as agent:
        agent.wait("failed")
    assert shared.get("/v1/catalog/node/huge-0") is None


def test_too_many_calls_close_the_connection(shared):
    with LightAgents([shared], prefix="calls", mode="many-calls") as agent:
        agent.wait(("refused", "failed"))
    assert shared.wait_logged("Rejected a client agent", "node=calls-0", "more than 16 calls")
    assert metric(shared, "rejected_total") >= 1


def test_a_tunnel_needs_the_ticket_of_a_connected_agent(shared):
    with LightAgents([shared], prefix="ticket", mode="wrong-ticket") as agent:
        assert "after 0: the tunnel does not belong" in agent.wait("tunnel refused")


def test_a_command_can_depend_on_an_earlier_one_of_its_call(shared):
    with LightAgents([shared], prefix="batch", mode="dependent-commands") as agent:
        agent.wait("applied", times=2)
        assert statuses(shared, "batch-0")["web"] == "warning"


def test_a_follower_rejects_a_deleted_token_but_removes_its_instance(cluster):
    servers = cluster(acl=True)
    leader, follower = servers.leader(), servers.followers()[0]
    token = leader.create_token(MAY_REGISTER)
    with LightAgents([follower], services=1, token=token) as agent:
        agent.wait("ready")
        assert service_ids(leader, "light-0") == ["service-0"]
        accessor = leader.get("/v1/acl/token/self", token=token)["AccessorID"]
        leader.delete(f"/v1/acl/token/{accessor}")
        with LightAgents([follower], prefix="late", services=1, token=token) as late:
            assert late.wait("rejected") == "rejected E_DENIED: ACL not found"
    with LightAgents([follower], token=token, mode="deregister") as agent:
        agent.wait("applied")
        assert service_ids(leader, "light-0") == []


def test_registrations_stop_at_the_limit_of_checks(server):
    node = server(config={"limits": {"state_max_live": 1000}})
    with LightAgents([node], count=16, services=64) as agents:
        agents.wait("ready")
        names = (f"late{number}" for number in range(1000))

        def rejection():
            with LightAgents([node], prefix=next(names), services=1) as agent:
                agent.wait("ready")
                return agent.lines("rejected")

        [line] = until("a rejection", rejection, interval_s=0.3)
        assert "E_NOSPACE" in line and "limits.state_max_live" in line


def test_history_names_the_author_of_an_agents_change(server, client_agent):
    node = server(acl=True)
    deployer = {"Description": "deployer", "ServiceIdentities": [{"ServiceName": "web"}]}
    token = node.put("/v1/acl/token", deployer)["SecretID"]
    agent = client_agent(node, acl=True, name="host")
    agent.wait_logged("Synced node info")
    web = {"Name": "web", "Check": {"TTL": "1h"}}
    agent.put("/v1/agent/service/register", web, token=token)
    until("the registration", lambda: node.get("/v1/catalog/service/web"))
    agent.put("/v1/agent/check/pass/service:web", token=token)
    until("the result", lambda: node.get("/v1/health/service/web?passing"))
    agent.put("/v1/agent/service/deregister/web", token=token)
    until("the deregistration", lambda: not node.get("/v1/catalog/service/web"))
    removal, result, registration = node.get("/v1/x/events?service=web")
    assert registration["By"] == removal["By"] == "deployer"
    assert (result["By"], result["Server"]) == ("127.0.0.1", "host")


def test_the_catalog_shows_an_agents_check_without_its_definition(server, client_agent):
    node = server()
    agent = client_agent(node, name="host")
    check = {
        "HTTP": f"http://{agent.http_address}/v1/agent/self?secret-path",
        "Header": {"X-Password": ["secret-header"]},
        "Interval": "10s",
        "Timeout": "2s",
    }
    agent.put("/v1/agent/service/register", {"Name": "web", "Check": check})
    [shown] = until("the check", lambda: node.get("/v1/health/checks/web"))
    assert [shown[name] for name in ("Type", "Interval", "Timeout")] == ["http", "10s", "2s"]
    assert shown["Definition"] == {}
    files = [path for path in node.data_dir.rglob("*") if path.is_file()]
    assert not [path for path in files if b"secret-header" in path.read_bytes()]


def test_an_instance_moves_between_a_server_and_its_hosts_agent(server, client_agent):
    node = server()
    agent = client_agent(node, name="host", host="127.0.0.7")
    web = {"Name": "web", "Port": 80, "Check": {"TTL": "1h"}}

    def instances():
        return [
            (entry["Node"]["Node"], entry["Service"]["CreateIndex"], entry["Checks"][-1]["Status"])
            for entry in node.get("/v1/health/service/web")
        ]

    node.put("/v1/agent/service/register", {**web, "Address": agent.host})
    node.put("/v1/agent/check/pass/service:web")
    [(_, created, _)] = instances()
    agent.put("/v1/agent/service/register", web)
    until("the move to the agent", lambda: instances()[0][0] == "host")
    assert instances() == [("host", created, "passing")]
    assert agent.get("/v1/agent/checks")["service:web"]["Status"] == "passing"

    node.put("/v1/agent/service/register", {**web, "Address": agent.host})
    until("the agent to drop the instance", lambda: agent.get("/v1/agent/services") == {})
    assert instances() == [(node.name, created, "passing")]


def test_an_agent_joins_a_development_server(server):
    node = server(args=["-dev"], config={"data_dir": None, "bootstrap_expect": None})
    with LightAgents([node], services=1) as agent:
        agent.wait("ready")
        assert service_ids(node, "light-0") == ["service-0"]
