"""The HTTP API of a client agent while its servers fail."""

import collections
import contextlib
import itertools
import json
import os
import signal
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.availability import repeating
from tests.support.harness import client_options, until

pytestmark = pytest.mark.ci

WEB = "/v1/health/service/web"
SHORT_HOLD = {"performance": {"rpc_hold_timeout": "1s"}}
OUTAGE_S = int(os.environ.get("OUTAGE_SECONDS", "5"))


def register(node, instance, service="web"):
    body = {"Node": "host", "Address": "10.0.0.1", "Service": {"ID": instance, "Service": service}}
    node.put("/v1/catalog/register", body)


def wait_disconnected(agent):
    until("the loss", lambda: agent.request("GET", "/v1/status/ready?leader").status == 503)


def blocking_queries(node):
    gauges = node.get("/v1/agent/metrics")["Gauges"]
    return sum(g["Value"] for g in gauges if g["Name"] == "consul.rpc.queries_blocking")


@pytest.fixture(scope="module")
def outage(module_server):
    """Two agents that have cached web, whose server was killed during two blocking queries."""
    leader = module_server()
    register(leader, "web1")
    agent = module_server(**client_options(leader, SHORT_HOLD))
    strict = module_server(**client_options(leader, {"discovery_max_stale": "0s"}))
    strict.get(WEB)
    response = agent.request("GET", WEB)
    assert response.headers["X-Consul-Effective-Consistency"] == "leader"
    assert response.headers["X-Consul-Knownleader"] == "true" and "Age" not in response.headers
    with contextlib.closing(agent.connect()) as default, contextlib.closing(agent.connect()) as own:
        default.request("GET", f"{WEB}?index={response.headers['X-Consul-Index']}")
        own.request("GET", f"{WEB}?consistent&index={response.headers['X-Consul-Index']}")
        until("both queries to wait", lambda: blocking_queries(agent) == 2)
        leader.kill()
        wait_disconnected(agent)
        wait_disconnected(strict)
        yield {"agent": agent, "strict": strict, "default": default, "consistent": own}


@pytest.mark.parametrize("path", [WEB, "/v1/catalog/service/web", "/v1/health/checks/web"])
def test_default_read_is_served_stale(outage, path):
    response = outage["agent"].request("GET", path)
    assert response.status == 200
    assert response.headers["X-Consul-Effective-Consistency"] == "stale"
    assert response.headers["X-Consul-Knownleader"] == "false"
    assert int(response.headers["Age"]) == int(response.headers["X-Consul-Lastcontact"]) // 1000


@pytest.mark.parametrize(
    "path",
    [
        f"{WEB}?consistent",
        f"{WEB}?leader",
        f"{WEB}?max_stale=1ns",
        f"{WEB}?near=_agent",
        "/v1/health/service/uncached",
        "/v1/health/service/uncached?stale",
        "/v1/kv/a",
    ],
)
def test_read_that_needs_a_server_fails_with_the_reason(outage, path):
    response = outage["agent"].request("GET", path)
    assert response.status == 500 and response.text.startswith("No known Consul servers: ")


def test_forwarded_write_fails(outage):
    response = outage["agent"].request("PUT", "/v1/kv/a", "x")
    assert response.status == 500 and response.text.startswith("No known Consul servers: ")


def test_explicit_max_stale_of_zero_allows_only_stale_reads(outage):
    assert outage["strict"].request("GET", WEB).status == 500
    assert len(outage["strict"].get(f"{WEB}?stale")) == 1


def test_agent_stays_ready(outage):
    assert outage["agent"].get("/v1/status/ready") == {"Ready": True}


def test_consistent_blocking_query_fails(outage):
    assert outage["consistent"].getresponse().status == 500


def test_blocking_query_sees_a_local_registration(outage):
    outage["agent"].put("/v1/agent/service/register", {"ID": "web2", "Name": "web"})
    response = outage["default"].getresponse()
    assert response.headers["X-Consul-Effective-Consistency"] == "stale"
    assert {row["Service"]["ID"] for row in json.load(response)} == {"web1", "web2"}


def test_agent_that_never_had_a_server(server, client_agent):
    agent = client_agent(server(start=False), config=SHORT_HOLD, start=False)
    agent.start(wait=False)
    until("the agent", lambda: agent.request("GET", "/v1/status/ready").status == 503)
    agent.put("/v1/agent/service/register", {"Name": "web", "Check": {"TTL": "1h"}})
    agent.put("/v1/agent/check/pass/service:web")
    agent.put("/v1/agent/maintenance?enable=true")
    assert set(agent.get("/v1/agent/checks")) == {"service:web", "_node_maintenance"}
    assert agent.request("GET", WEB).status == 500


@pytest.mark.long
@pytest.mark.parametrize("stop", [signal.SIGKILL, signal.SIGSTOP], ids=["killed", "frozen"])
def test_forwarded_blocking_query_survives_its_server(cluster, client_agent, stop):
    servers = cluster()
    agent = client_agent(servers, config={"performance": {"rpc_hold_timeout": "60s"}})
    agent.put("/v1/kv/a", "old")
    index = agent.request("GET", "/v1/kv/a").headers["X-Consul-Index"]
    with ThreadPoolExecutor() as pool:
        query = pool.submit(agent.request, "GET", f"/v1/kv/a?raw&index={index}")
        (first,) = until("the query to wait", lambda: list(filter(blocking_queries, servers)))
        if stop == signal.SIGKILL:
            first.kill()
        else:
            first.signal(stop)
        others = [node for node in servers if node is not first]
        until("the query to move", lambda: query.done() or any(map(blocking_queries, others)))
        servers.leader(among=others).put("/v1/kv/a", "new")
        assert query.result().text == "new"


@pytest.mark.long
def test_load_has_no_errors_while_all_servers_are_down(cluster, client_agent):
    servers = cluster()
    register(servers[0], "web1")
    agent = client_agent(servers)
    agent.put("/v1/agent/service/register", {"Name": "local", "Check": {"TTL": "1h"}})
    agent.get(WEB)
    levels = collections.Counter()

    def look_up():
        response = agent.request("GET", WEB)
        assert response.status == 200 and len(response.json()) == 1, response.text
        levels[response.headers["X-Consul-Effective-Consistency"]] += 1
        agent.put("/v1/agent/check/pass/service:local")

    with repeating(look_up, pause_s=0.001, threads=4):
        until("reads with a leader", lambda: levels["leader"] > 100)
        for node in servers:
            node.kill()
        time.sleep(OUTAGE_S)  # the duration of the outage
        before = levels["leader"]
        servers.start()
        until("reads with a leader again", lambda: levels["leader"] > before + 100)
    print(f"responses by consistency: {dict(levels)}")
    assert levels["stale"] > 0


@pytest.mark.long
def test_consistent_reads_see_every_acknowledged_write(cluster, client_agent):
    servers = cluster()
    agents = [client_agent(servers) for _ in range(2)]
    for number, writer in zip(range(100), itertools.cycle([*servers, *agents])):
        service = f"service{number // 20}"
        register(writer, f"instance{number}", service)
        writer.put("/v1/kv/counter", str(number))
        for agent in agents:
            for query in ("?consistent", ""):
                assert len(agent.get(f"/v1/health/service/{service}{query}")) == number % 20 + 1
            assert agent.get("/v1/kv/counter?raw&consistent") == number
