"""An alias shows the name and output of a check only while its token may read them.

The status follows the target in any case. check_update_interval keeps its default of five minutes,
so these tests also show that a change of access does not wait for it.
"""

import datetime
import uuid

import pytest

from tests.support.clock_shim import Clocks
from tests.support.harness import until

REGISTER = "/v1/agent/service/register"
WRITE_SHOP = 'service "shop" { policy = "write" }\n'
READ_NODES = 'node_prefix "" { policy = "read" }\n'
READ_SERVICES = 'service_prefix "" { policy = "read" }\n'
DENY_VAULT = 'service "vault" { policy = "deny" }\n'
READER = WRITE_SHOP + READ_NODES + READ_SERVICES
NARROW = WRITE_SHOP + READ_NODES
REMOTE = {"AliasNode": "db-host", "AliasService": "db"}
CHECK_NAME = "private-name"

NO_PERMISSION = "Give the token service:read"
INVALID_TOKEN = "with a valid token"
UNCONFIRMED = "cannot confirm the token"


class Team:
    """A token with a policy of its own."""

    def __init__(self, leader, rules=READER, **fields):
        self.leader = leader
        self.policy = leader.put("/v1/acl/policy", {"Name": f"p-{uuid.uuid4()}", "Rules": rules})
        token = leader.put("/v1/acl/token", {"Policies": [{"ID": self.policy["ID"]}], **fields})
        self.secret, self.accessor = token["SecretID"], token["AccessorID"]

    def allow(self, rules):
        body = {"Name": self.policy["Name"], "Rules": rules}
        self.leader.put(f"/v1/acl/policy/{self.policy['ID']}", body)

    def delete(self):
        self.leader.delete(f"/v1/acl/token/{self.accessor}")

    def register(self, node, alias=REMOTE, **fields):
        node.put(REGISTER, {"Name": "shop", "Check": alias, **fields}, token=self.secret)


def set_target(leader, status, output="", service="db", of_node=False):
    """Write the instance db on the node db-host, with a check of the instance or of the node."""
    check = {"CheckID": "probe", "Name": CHECK_NAME, "Status": status, "Output": output}
    body = {
        "Node": "db-host",
        "Address": "192.0.2.7",
        "Service": {"ID": "db", "Service": service},
        "Check": check if of_node else {**check, "ServiceID": "db"},
    }
    leader.put("/v1/catalog/register", body)


def wait_alias(node, status, text, path="/v1/health/checks/shop"):
    """Wait until the alias has this status, and this text in its output. Return the output."""

    def output():
        checks = node.get(path)
        for check in checks.values() if isinstance(checks, dict) else checks:
            if check["Type"] == "alias" and check["Status"] == status and text in check["Output"]:
                return check["Output"]
        return None

    return until(f"a {status} alias with {text!r}", output)


def wait_hidden(node, status, reason, **options):
    assert "private" not in wait_alias(node, status, reason, **options)


def start_agent(client_agent, leader, **options):
    tokens = {"agent": leader.create_token(READ_NODES + READ_SERVICES)}
    return client_agent(leader, acl=True, config={"acl": {"tokens": tokens}}, **options)


@pytest.fixture
def leader(server):
    return server(acl=True)


@pytest.fixture(params=["server", "agent"])
def host(request, leader, client_agent):
    """The server or client agent that runs the alias."""
    return leader if request.param == "server" else start_agent(client_agent, leader)


def test_output_follows_the_policy(leader, host):
    team = Team(leader)
    set_target(leader, "critical", "private-1")
    team.register(host)
    wait_alias(leader, "critical", f'Aliased check "{CHECK_NAME}" failing: private-1')

    team.allow(NARROW)
    wait_hidden(leader, "critical", NO_PERMISSION)
    set_target(leader, "passing")
    wait_alias(leader, "passing", "All checks passing.")
    set_target(leader, "warning", "private-2")
    assert "private" not in wait_alias(leader, "warning", "")

    team.allow(READER)
    wait_alias(leader, "warning", "private-2")
    team.allow(WRITE_SHOP + READ_SERVICES)
    wait_hidden(leader, "warning", NO_PERMISSION)


@pytest.mark.ci
def test_token_rotation_hides_only_the_output(leader, host):
    old, new = Team(leader), Team(leader)
    set_target(leader, "warning", "private-1")
    old.register(host)
    wait_alias(leader, "warning", "private-1")

    old.delete()
    wait_hidden(leader, "warning", INVALID_TOKEN)
    Team(leader, AccessorID=old.accessor)  # another secret, so another token
    set_target(leader, "passing")
    wait_alias(leader, "passing", "All checks passing.")
    set_target(leader, "critical", "private-2")
    wait_hidden(leader, "critical", INVALID_TOKEN)

    new.register(host)
    wait_alias(leader, "critical", "private-2")
    assert all(team.secret not in node.log() for team in (old, new) for node in (leader, host))


@pytest.mark.ci
def test_alias_of_a_node_needs_node_read(leader, host):
    team = Team(leader, NARROW)
    set_target(leader, "warning", "private-1", of_node=True)
    alias = {"Name": "mirror", "ServiceID": "shop", "AliasNode": "db-host"}
    team.register(host, None)
    host.put("/v1/agent/check/register", alias, token=team.secret)
    wait_alias(leader, "warning", "private-1")
    team.allow(WRITE_SHOP + READ_SERVICES)
    wait_hidden(leader, "warning", NO_PERMISSION)


@pytest.mark.ci
def test_local_alias_needs_node_read_only_for_node_checks(leader, host):
    team = Team(leader, WRITE_SHOP + 'service "db" { policy = "read" }')
    host.put(REGISTER, {"Name": "db", "Check": {"TTL": "1h"}})
    host.put("/v1/agent/check/warn/service:db?note=private-1")
    team.register(host, {"AliasService": "db"})
    wait_alias(leader, "warning", "private-1")
    host.put("/v1/agent/maintenance?enable=true&reason=private-2")
    wait_hidden(leader, "critical", NO_PERMISSION)


@pytest.mark.ci
def test_target_is_authorized_under_its_current_name(leader, host):
    team = Team(leader, READER + DENY_VAULT)
    team.register(host)
    wait_alias(leader, "critical", "Service db could not be found")
    set_target(leader, "warning", "private-1", service="vault")
    assert "vault" not in wait_alias(leader, "warning", NO_PERMISSION)
    set_target(leader, "warning", "private-2")
    wait_alias(leader, "warning", "private-2")
    renamed = {"SkipNodeUpdate": True, "Service": {"ID": "db", "Service": "vault"}}
    leader.put("/v1/catalog/register", {"Node": "db-host", **renamed})
    wait_hidden(leader, "warning", NO_PERMISSION)


@pytest.mark.parametrize("endpoint", ["service", "check"])
def test_first_registration_is_authorized_by_the_name_of_the_target(leader, host, endpoint):
    set_target(leader, "passing", service="vault")
    team = Team(leader, READER + DENY_VAULT)
    team.register(host, None)
    body = {"Name": "shop", "Check": REMOTE}
    if endpoint == "check":
        body = {"Name": "mirror", "ServiceID": "shop", **REMOTE}
    path = f"/v1/agent/{endpoint}/register"
    assert host.request("PUT", path, body, token=team.secret).status == 403


def test_first_registration_needs_no_other_service(leader, host):
    set_target(leader, "passing")
    Team(leader, NARROW + 'service "db" { policy = "read" }').register(host)
    wait_alias(leader, "passing", "All checks passing.")


@pytest.mark.ci
def test_alias_in_a_file_uses_the_token_of_its_definition(leader, host):
    team, fallback = Team(leader), Team(leader)
    set_target(leader, "warning", "private-1")
    service = {"name": "shop", "check": {"alias_node": "db-host", "alias_service": "db"}}
    host.config["services"] = [{**service, "token": team.secret}]
    host.reload()
    wait_alias(leader, "warning", "private-1")
    team.allow(NARROW)
    wait_hidden(leader, "warning", NO_PERMISSION)

    host.config["acl"]["tokens"]["config_file_service_registration"] = fallback.secret
    host.config["services"] = [service]
    host.reload()
    wait_alias(leader, "warning", "private-1")
    fallback.allow(NARROW)
    wait_hidden(leader, "warning", NO_PERMISSION)
    assert not host.logged("only client agents use it")


@pytest.mark.ci
def test_alias_in_the_file_of_a_server_needs_no_token(server):
    service = {"name": "shop", "check": {"alias_node": "db-host", "alias_service": "db"}}
    leader = server(acl=True, config={"services": [service]})
    set_target(leader, "warning", "private-1")
    wait_alias(leader, "warning", "private-1")

    team = Team(leader)
    team.register(leader)  # this alias has the same ID, but not the file's permissions
    team.allow(NARROW)
    wait_hidden(leader, "warning", NO_PERMISSION)


@pytest.mark.ci
@pytest.mark.parametrize("role", ["server", "agent"])
def test_expired_token_hides_the_output(server, client_agent, tmp_path, role):
    clocks = Clocks(tmp_path)
    leader = server(acl=True, env=clocks.env)
    host = leader if role == "server" else start_agent(client_agent, leader, env=clocks.env)
    expiry = datetime.datetime.now(datetime.UTC) + datetime.timedelta(hours=1)
    set_target(leader, "warning", "private-1")
    Team(leader, ExpirationTime=expiry.isoformat()).register(host)
    wait_alias(leader, "warning", "private-1")
    clocks.shift(wall_s=2 * 3600)
    wait_hidden(leader, "warning", INVALID_TOKEN)


@pytest.mark.ci
def test_alias_keeps_its_token_on_another_server(cluster):
    nodes = cluster(acl=True)
    leader, owner = nodes.leader(), nodes.followers()[0]
    team = Team(leader)
    set_target(leader, "warning", "private-1")
    team.register(owner, Address="192.0.2.8", Port=80)
    wait_alias(leader, "warning", "private-1")
    owner.stop()
    until("the move", lambda: leader.get("/v1/health/checks/shop")[0]["Node"] != owner.name)
    set_target(leader, "critical", "private-2")
    wait_alias(leader, "critical", "private-2")
    team.allow(NARROW)
    wait_hidden(leader, "critical", NO_PERMISSION)


@pytest.mark.ci
def test_restore_applies_the_restored_permissions(leader, host):
    team = Team(leader)
    set_target(leader, "warning", "private-1")
    team.register(host)
    wait_alias(leader, "warning", "private-1")
    allowed = leader.request("GET", "/v1/snapshot").body
    team.allow(NARROW)
    wait_hidden(leader, "warning", NO_PERMISSION)
    denied = leader.request("GET", "/v1/snapshot").body

    leader.put("/v1/snapshot", allowed)
    set_target(leader, "critical", "private-2")
    wait_alias(leader, "critical", "private-2")
    leader.put("/v1/snapshot", denied)
    set_target(leader, "warning", "private-3")
    wait_hidden(leader, "warning", NO_PERMISSION)


@pytest.mark.ci
def test_server_does_not_store_the_secret(leader):
    team = Team(leader)
    set_target(leader, "warning", "private-1")
    team.register(leader)
    leader.restart()
    set_target(leader, "critical", "private-2")
    wait_alias(leader, "critical", "private-2")
    leader.stop()
    for path in leader.data_dir.rglob("*"):
        assert not path.is_file() or team.secret.encode() not in path.read_bytes(), path


@pytest.mark.ci
@pytest.mark.parametrize("end", ["none", "stop", "kill"])
def test_agent_hides_the_output_during_an_outage(leader, client_agent, end):
    agent = start_agent(client_agent, leader)
    team = Team(leader)
    local = {"path": "/v1/agent/checks"}
    agent.put(REGISTER, {"Name": "db", "Check": {"TTL": "1h", "Status": "passing"}})
    team.register(agent, {"AliasService": "db"})
    wait_alias(leader, "passing", "All checks passing.")
    leader.stop()
    agent.put("/v1/agent/check/warn/service:db?note=private-1")
    wait_hidden(agent, "warning", UNCONFIRMED, **local)
    agent.put("/v1/agent/check/pass/service:db")
    wait_alias(agent, "passing", "All checks passing.", **local)
    agent.put("/v1/agent/check/fail/service:db?note=private-2")
    wait_hidden(agent, "critical", UNCONFIRMED, **local)
    if end != "none":
        getattr(agent, end)()
        agent.start(wait=False)
    leader.start()
    wait_alias(leader, "critical", "private-2")
    team.allow(NARROW)
    wait_hidden(leader, "critical", NO_PERMISSION)


@pytest.mark.ci
def test_agent_with_a_laxer_default_policy_hides_the_output(leader, client_agent):
    tokens = {"agent": leader.create_token(READ_NODES + READ_SERVICES)}
    config = {"acl": {"default_policy": "allow", "tokens": tokens}}
    agent = client_agent(leader, acl=True, config=config)
    set_target(leader, "warning", "private-1")
    Team(leader, NARROW).register(agent)
    wait_hidden(leader, "warning", "this agent allows more than the servers")
