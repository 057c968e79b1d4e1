"""Forwarded reads that a Consul agent serves without servers return their last response."""

import signal
import socket
from pathlib import Path

import dns.message
import pytest

from tests.support.clock_shim import Clocks
from tests.support.harness import TIMEOUT_S, client_options, until

pytestmark = pytest.mark.ci

SERVICES, QUERY = "/v1/catalog/services?cached", "/v1/query/web/execute?cached"
KEPT = [
    SERVICES,
    QUERY,
    "/v1/catalog/datacenters?cached",
    "/v1/health/service/web?cached&near=_agent",
    "/v1/event/list",
]
NOT_KEPT = ["/v1/catalog/services", "/v1/catalog/nodes?cached"]


@pytest.fixture(scope="module")
def outage(module_server):
    leader = module_server(acl=True)

    def start_agent(**acl):
        config = {"acl": {"tokens": {"agent": leader.token}, **acl}}
        config["performance"] = {"rpc_hold_timeout": "1s"}
        started = module_server(**client_options(leader, config, acl=True))
        until("a tunnel", lambda: started.request("GET", SERVICES).status == 200)
        return started

    agent, denying = start_agent(), start_agent(down_policy="deny")
    leader.put("/v1/agent/service/register", {"Name": "web"})
    leader.call("POST", "/v1/query", {"Name": "web", "Service": {"Service": "web"}})
    leader.put("/v1/event/fire/deploy")
    revoked = leader.put("/v1/acl/token", {})
    agent.get(SERVICES, token=revoked["SecretID"])
    leader.delete(f"/v1/acl/token/{revoked['AccessorID']}")
    assert agent.request("GET", SERVICES, token=revoked["SecretID"]).status == 403
    before = {path: agent.get(path) for path in KEPT + NOT_KEPT}
    assert "web" in before[SERVICES]
    leader.kill()
    return {"agent": agent, "denying": denying, "before": before, "revoked": revoked["SecretID"]}


@pytest.mark.parametrize("path", KEPT)
def test_the_last_response_is_marked_as_stale(outage, path):
    response = outage["agent"].request("GET", path)
    assert response.status == 200 and response.json() == outage["before"][path]
    assert response.headers["X-Cache"] == "HIT" and int(response.headers["Age"]) >= 0
    assert response.headers["X-Consul-Knownleader"] == "false"


@pytest.mark.parametrize("path", [*NOT_KEPT, f"{SERVICES}&node-meta=a:b"])
def test_other_reads_fail(outage, path):
    assert outage["agent"].request("GET", path).status == 500


def test_other_tokens_get_no_response(outage):
    for token in (None, "unknown", outage["revoked"]):
        assert outage["agent"].request("GET", SERVICES, token=token).status == 500
    assert outage["denying"].request("GET", SERVICES).status == 500


def test_a_blocking_query_gets_only_a_newer_response(outage):
    agent = outage["agent"]
    index = int(agent.request("GET", SERVICES).headers["X-Consul-Index"])
    assert agent.request("GET", f"{SERVICES}&index={index - 1}").status == 200
    assert agent.request("GET", f"{SERVICES}&index={index}").status == 500


@pytest.mark.parametrize(
    ("path", "control", "status"),
    [
        (QUERY, "max-age=3600", 200),
        (QUERY, "max-age=0", 500),
        (QUERY, "must-revalidate", 500),
        (QUERY, "max-age=0, stale-if-error=3600", 200),
        (SERVICES, "max-age=0", 200),
    ],
)
def test_cache_control_limits_the_age(outage, path, control, status):
    assert outage["agent"].request("GET", path, headers={"Cache-Control": control}).status == status


@pytest.mark.parametrize("change", ["none", "delete", "narrow", "expire"])
def test_the_token_must_still_have_its_permissions(server, client_agent, tmp_path, change):
    leader, clocks = server(acl=True), Clocks(tmp_path)
    kinds = ("agent", "node", "event")
    rules = " ".join(f'{kind}_prefix "" {{ policy = "read" }}' for kind in kinds)
    policy = leader.put("/v1/acl/policy", {"Name": "reader", "Rules": rules})
    fields = {"Policies": [{"Name": "reader"}], "ExpirationTTL": "1h"}
    config = {"dns_config": {"use_cache": True}, "performance": {"rpc_hold_timeout": "1s"}}
    agent = client_agent(leader, acl=True, config=config, env=clocks.env)
    leader.put("/v1/event/fire/deploy")
    token = leader.put("/v1/acl/token", fields)
    agent.put("/v1/agent/token/dns", {"Token": token["SecretID"]})
    other = leader.put("/v1/acl/token", fields)

    def events():
        return agent.request("GET", "/v1/event/list", token=other["SecretID"])

    def addresses():
        return agent.query(f"{leader.name}.node.consul").answer

    def wait_refused(secret):
        until("403", lambda: agent.request("GET", "/v1/agent/self", token=secret).status == 403)

    assert events().json()
    until("the DNS token", addresses)
    assert addresses()

    for each in (token, other):
        if change == "delete":
            leader.delete(f"/v1/acl/token/{each['AccessorID']}")
        elif change == "narrow":
            leader.put(f"/v1/acl/policy/{policy['ID']}", {"Name": "reader", "Rules": ""})
        if change in ("delete", "narrow"):
            wait_refused(each["SecretID"])
    leader.kill()

    if change == "none":
        assert events().json() and addresses()
    elif change == "expire":
        clocks.set_wall(7200)
        until("the expiry", lambda: events().status == 500 and not addresses())
    else:
        assert events().status == 500 and not addresses()


def test_a_dns_response_is_not_kept_for_a_token_that_was_set_meanwhile(server, client_agent):
    leader = server(acl=True)
    config = {"dns_config": {"use_cache": True}, "performance": {"rpc_hold_timeout": "1s"}}
    agent = client_agent(leader, acl=True, config=config)
    narrow = leader.create_token('service "web" { policy = "read" }')
    leader.call("POST", "/v1/query", {"Name": "servers", "Service": {"Service": "consul"}})
    name = "servers.query.consul"
    for token in (narrow, leader.token):
        agent.put("/v1/agent/token/dns", {"Token": token})
        agent.query("web.service.consul")  # the agent fetches the token
    until("the DNS token", lambda: agent.query(name).answer)

    # Each serving thread has its own last responses, and one socket always reaches the same thread.
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as caller:
        caller.settimeout(TIMEOUT_S)
        caller.connect((agent.host, agent.dns_port))
        query = dns.message.make_query(name, "A").to_wire()
        leader.signal(signal.SIGSTOP)
        caller.send(query)
        # The agent refuses this query itself, after it has forwarded the first one.
        caller.send(dns.message.make_query("example.org", "A").to_wire())
        caller.recv(512)
        agent.config["acl"]["tokens"]["dns"] = narrow
        agent.write_config()
        agent.signal(signal.SIGHUP)  # a request to the API would wait for the server
        agent.wait_logged("Configuration reloaded")
        leader.signal(signal.SIGCONT)
        caller.recv(512)
        leader.kill()
        caller.send(query)
        assert not dns.message.from_wire(caller.recv(512)).answer


def test_cost_does_not_grow_with_the_rules_of_the_token(server, client_agent):
    leader = server(acl=True)
    agent = client_agent(leader, acl=True)

    def cpu_ns():
        threads = Path(f"/proc/{agent.process.pid}/task").glob("*/schedstat")
        return sum(int(thread.read_text().split()[0]) for thread in threads)

    def cost(n_keys):
        keys = " ".join(f'key "apps/{n:060}" {{ policy = "read" }}' for n in range(n_keys))
        token = leader.create_token(f'event_prefix "" {{ policy = "read" }} {keys}')
        agent.get("/v1/event/list", token=token)  # the agent fetches the token
        before = cpu_ns()
        for _ in range(300):
            agent.get("/v1/event/list", token=token)
        return cpu_ns() - before

    assert cost(5000) < 5 * cost(1)
