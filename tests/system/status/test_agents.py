"""The servers list the problems of client agents."""

import shutil
import signal
import time

import pytest

from tests.support.clock_shim import Clocks
from tests.support.harness import until
from tests.support.pki import ExtendedPki, Pki
from tests.system.client_agents.registrations import services
from tests.system.status.problems import (
    is_settled,
    problems,
    wait_counted,
    wait_healthy,
    wait_problem,
)

pytestmark = pytest.mark.ci

VERIFY = {"verify_incoming": True, "verify_server_hostname": True}
LIFETIME_S = 8
KEY = "YWFhYWFhYWFhYWFhYWFhYQ=="


@pytest.fixture
def pki(release_binary, tmp_path):
    created = ExtendedPki(release_binary, tmp_path / "pki")
    created.trusted = created.ca  # its CRL has expired
    return created


def tls(pki, pair, **settings):
    stanza = pki.stanza(pair, **VERIFY | settings)
    return {"tls": {"internal_rpc": stanza}, "accept_client_agents": True}


def short_lived(pki):
    return pki.sign("short", names="DNS:client.dc1.consul", days=(-1, LIFETIME_S / 86400))


def renew(pki, pair):
    for source, target in zip(pki.client, pair, strict=True):
        shutil.copy(source, target)


def test_an_expired_certificate_prevents_a_restart_until_it_is_renewed(cluster, client_agent, pki):
    servers = cluster(size=2, config=tls(pki, pki.server))
    wait_healthy(*servers)
    pair = short_lived(pki)
    agent = client_agent(servers, name="host", config=tls(pki, pair))
    until("a warning", lambda: any(s.logged("node=host", "expires in") for s in servers))
    for node in servers:
        wait_problem(node, "cannot_reconnect", Node="host", UnsafeToRestart=True)
        reason = node.output("ready", "-settled", status=1)
        assert "client agent could not reconnect" in reason and "host" not in reason
    (connected,) = (node for node in servers if node.logged("condition=cannot_reconnect"))
    wait_counted(connected, "cannot_reconnect", "critical", 1, "rollcall_agents_condition")

    renew(pki, pair)
    wait_healthy(*servers)
    assert all(map(is_settled, servers)) and agent.output("status") == ""
    assert len(agent.logged("Connected to a server")) == 1  # it still has the old handshake


def test_an_untrusted_certificate_prevents_a_restart(
    server, client_agent, pki, release_binary, tmp_path
):
    node = server(config=tls(pki, pki.server))
    agent = client_agent(node, name="host", config=tls(pki, pki.client))
    foreign = Pki(release_binary, tmp_path / "foreign").client
    for pair in (foreign, pki.client):
        agent.config.update(tls(pki, pair))
        agent.reload()
        until("the verdict", lambda valid=pair != foreign: is_settled(node) == valid)
        assert pair != foreign or wait_problem(node, "cannot_reconnect", Node="host")
    assert len(agent.logged("Connected to a server")) == 1


@pytest.mark.long
def test_a_revoked_certificate_prevents_a_restart(server, client_agent, pki):
    node = server(config=tls(pki, pki.server))
    client_agent(node, name="host", config=tls(pki, pki.client))
    pki.revoke(pki.client[0])
    node.config.update(tls(pki, pki.server))
    node.reload()
    assert "revoked" in wait_problem(node, "cannot_reconnect", Node="host")["Cause"]
    assert not is_settled(node)


def test_an_unchecked_certificate_does_not_prevent_a_restart(server, client_agent, pki):
    node = server(config=tls(pki, pki.server, verify_incoming=False, verify_server_hostname=False))
    client_agent(node, name="host", config=tls(pki, pki.expired))
    wait_problem(node, "certificate_expired", Node="host")
    assert is_settled(node)


@pytest.mark.parametrize("automatic", [False, True])
def test_an_expired_ca_of_an_agent_prevents_a_restart(
    server, client_agent, pki, tmp_path, automatic
):
    config = tls(pki, pki.server, verify_incoming=automatic, verify_server_hostname=automatic)
    node = server(config=config | {"auto_encrypt": {"allow_tls": automatic}, "encrypt": KEY})
    clocks = Clocks(tmp_path)
    config = {"ca_file": pki.ca, "verify_outgoing": True, "auto_encrypt": {"tls": automatic}}
    client_agent(node, name="host", config=config | {"encrypt": KEY}, env=clocks.env)
    wait_healthy(node)
    clocks.shift(wall_s=20 * 365 * 86400)
    wait_problem(node, "cannot_reconnect", Node="host", Subject="ca_file")
    assert not is_settled(node)


def test_an_agent_that_cannot_connect_is_listed_on_both_sides(server, client_agent, pki):
    node = server(config=tls(pki, pki.server))
    agent = client_agent(node, name="host", start=False, config=tls(pki, pki.expired))
    agent.start(wait=False)
    assert "expired" in wait_problem(node, "agent_rejected")["Cause"]
    agent.wait_listening()
    assert "agent_disconnected" in agent.output("status", status=1)
    wait_counted(agent, "agent_disconnected", "critical", 1)

    agent.kill()
    agent.config.update(tls(pki, pki.client))
    agent.start()
    wait_healthy(node)
    agent.kill()
    wait_problem(node, "agent_failed", Subject="host")
    assert is_settled(node)


def test_a_rejected_service_of_a_file_is_listed_until_it_has_a_token(server, client_agent):
    node = server(acl=True)
    token = node.create_token('node "host" { policy = "write" }')
    config = {"acl": {"tokens": {"agent": token}}, "service": {"name": "web"}}
    agent = client_agent(node, name="host", acl=True, start=False, config=config)
    agent.start(wait=False)
    problem = wait_problem(node, "registration_rejected", Node="host", Subject="web")
    assert "service:write" in problem["Cause"]
    assert not problems(node, token=node.create_token('operator = "read"'))

    agent.config["service"]["token"] = node.create_token('service "web" { policy = "write" }')
    agent.write_config()
    agent.signal(signal.SIGHUP)
    wait_healthy(node)


WEB_RULE = 'service "web" { policy = "write" }'


def register_web(agent, token, instance="web-1"):
    body = {"Name": "web", "ID": instance, "Check": {"TTL": "1h", "Status": "passing"}}
    agent.put("/v1/agent/service/register", body, token=token)


def delete_token(node, token):
    accessor = node.get("/v1/acl/token/self", token=token)["AccessorID"]
    node.delete(f"/v1/acl/token/{accessor}")


def agent_with_acls(node, client_agent, **config):
    config["acl"] = {"tokens": {"agent": node.token}}
    return client_agent(node, name="host", acl=True, config=config)


def test_a_deleted_token_of_a_registration_is_listed_until_it_is_replaced(server, client_agent):
    node = server(acl=True)
    agent = agent_with_acls(node, client_agent, leave_on_terminate=False)
    old, new = node.create_token(WEB_RULE), node.create_token(WEB_RULE)
    for number in range(70):  # more than one call holds
        register_web(agent, new, f"other-{number}")
    register_web(agent, old)
    register_web(agent, old, "web-2")
    delete_token(node, old)
    agent.stop()  # the first check follows the start
    agent.start()
    problem = wait_problem(node, "registration_token", Node="host", Subject="web-1")
    assert "ACL not found" in problem["Cause"] and "new token" in problem["NextStep"]
    wait_counted(node, "registration_token", "warning", 2, "rollcall_agents_condition")
    assert old not in str(problems(node))

    register_web(agent, new)
    agent.put("/v1/agent/service/deregister/web-2", token=new)
    wait_healthy(node)


def test_a_file_is_checked_with_the_present_token_of_the_agent(server, client_agent):
    node = server(acl=True)
    agent = agent_with_acls(node, client_agent, service={"name": "web"})
    path = "/v1/agent/token/config_file_service_registration"
    agent.put(path, {"Token": node.create_token(WEB_RULE)}, token=node.token)
    until("the registration", lambda: "web" in services(node, agent))
    wait_healthy(node)
    agent.put(path, {"Token": node.create_token('key "a" { policy = "read" }')}, token=node.token)
    assert "service:write" in wait_problem(node, "registration_token", Subject="web")["Cause"]
    agent.put(path, {"Token": node.create_token(WEB_RULE)}, token=node.token)
    wait_healthy(node)


@pytest.mark.long
def test_a_token_that_arrives_late_is_not_reported(server, client_agent):
    node = server(acl=True)
    agent = agent_with_acls(node, client_agent, service={"name": "web"})
    path = "/v1/agent/token/config_file_service_registration"
    agent.put(path, {"Token": node.create_token(WEB_RULE)}, token=node.token)
    until("the registration", lambda: "web" in services(node, agent))
    wait_healthy(node)
    secret = "5e0f6a52-8c1d-4b7e-9a33-0d2c4e6f8a10"
    agent.put(path, {"Token": secret}, token=node.token)
    time.sleep(1.5)  # the delay of a replication, during which the first check is denied
    node.put("/v1/acl/token", {"SecretID": secret, "ServiceIdentities": [{"ServiceName": "web"}]})
    time.sleep(7)  # the repeated check leaves no trace if it succeeds
    assert not agent.logged("registration_token") and not problems(node)


@pytest.mark.long
def test_a_running_agent_notices_a_deleted_token(server, client_agent):
    node = server(acl=True)
    agent = agent_with_acls(node, client_agent)
    token = node.create_token(WEB_RULE)
    register_web(agent, token)
    delete_token(node, token)
    (problem,) = until("the next check", lambda: problems(node), timeout_s=120)
    assert (problem["Condition"], problem["Subject"]) == ("registration_token", "web-1")


def test_explain_names_the_agent_whose_registration_is_rejected(server, client_agent):
    node = server(acl=True)
    agent_with_acls(node, client_agent, service={"name": "web", "id": "web-1"})
    wait_problem(node, "registration_rejected", Subject="web-1")
    note = "reject a registration of this service by the client agent host"
    assert note in node.cli("explain", "web").stderr.decode()
    assert note not in node.cli("explain", "we").stderr.decode()
    register_web(node, node.token, "web-2")
    assert note in node.output("explain", "web")
    no_nodes = node.create_token('service "web" { policy = "read" }')
    assert note not in node.request("GET", "/v1/x/explain?service=web", token=no_nodes).text
