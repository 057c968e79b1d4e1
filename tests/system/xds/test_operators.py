"""Conditions, metrics, consumers and `explain` show the gRPC clients of servers and agents."""

import pytest

from tests.support.gauges import metric
from tests.support.harness import MANAGEMENT_TOKEN, until
from tests.support.xds_client import ASSIGNMENT, LISTENER, StreamEndedError, XdsConnection, with_xds
from tests.system.status.problems import problems, wait_counted, wait_problem, wait_resolved

pytestmark = pytest.mark.ci

READ_ALL = 'node_prefix "" { policy = "read" }\nservice_prefix "" { policy = "read" }'
PERMISSION_DENIED, FAILED_PRECONDITION = 7, 9


def register(node, name, **fields):
    instance = {"Name": "orders", "ID": name, "Address": "127.0.0.1", "Port": 9001}
    node.put("/v1/agent/service/register", instance | fields)


def xds_agent(client_agent, node, token=MANAGEMENT_TOKEN):
    return client_agent(node, acl=True, config=with_xds({"acl": {"tokens": {"agent": token}}}))


@pytest.fixture
def node(server):
    created = server(config=with_xds(), acl=True)
    register(created, "orders-1")
    return created


@pytest.fixture(params=["server", "client agent"])
def agent(request, node, client_agent):
    """The agent that serves the streams."""
    return node if request.param == "server" else xds_agent(client_agent, node)


def wait_reported(node, agent, condition, subject):
    """Wait until the server reports the problem of `agent`, and return its cause."""
    problem = wait_problem(node, condition, Node=agent.name)
    assert problem["Subject"].split(" (")[0] == subject
    assert condition in node.cli("status").stdout.decode()
    wait_counted(agent, condition, "warning", 1)
    return problem["Cause"]


def refuse(agent, token):
    with XdsConnection(agent) as connection:
        stream = connection.stream(name="checkout", token=token)
        stream.request(ASSIGNMENT, ["orders"])
        return stream.wait_end().status


def consumers(node):
    rows = node.get("/v1/x/list/readers?service=orders")["Rows"]
    return {(row["Reader"], row["How"]) for row in rows}


def test_a_rejection_lasts_until_the_client_accepts_an_update(node, agent):
    with XdsConnection(agent) as connection:
        stream = connection.stream(name="checkout", token=node.token)
        stream.request(ASSIGNMENT, ["orders"])
        stream.receive(acknowledge=False)
        stream.request(ASSIGNMENT, error="duplicate locality")
        assert "duplicate locality" in wait_reported(
            node, agent, "xds_rejected", "checkout at 127.0.0.1"
        )
        register(node, "orders-2", Port=9002)
        stream.receive()
        wait_resolved(node, "xds_rejected")
        counts = {"streams": 1, "responses_total": 2, "rejections_total": 1, "refusals_total": 0}
        assert {name: metric(agent, f"rollcall_xds_{name}") for name in counts} == counts
    until("no stream", lambda: metric(agent, "rollcall_xds_streams") == 0)


def test_a_refusal_names_the_missing_rule(node, agent):
    token = node.create_token('node_prefix "" { policy = "read" }')
    assert refuse(agent, token) == PERMISSION_DENIED
    assert "service:read" in wait_reported(node, agent, "xds_refused", "checkout at 127.0.0.1")
    assert metric(agent, "rollcall_xds_refusals_total") == 1
    assert token not in agent.log() + node.log() + str(problems(node))


@pytest.mark.long
def test_problems_end_after_their_clients_have_left(node, client_agent):
    agent = xds_agent(client_agent, node)
    register(node, "named", Address="orders.example")
    for each in (node, agent):
        assert refuse(each, "unknown") == PERMISSION_DENIED
        with XdsConnection(each) as connection:
            stream = connection.stream(token=node.token)
            stream.wait("orders")
            stream.request(LISTENER, ["orders"])
            stream.receive(acknowledge=False)
            stream.request(LISTENER, error="no router filter")
            for condition in ("xds_refused", "xds_rejected", "xds_omitted"):
                wait_problem(node, condition, Node=each.name)

    def is_resolved():
        return not any(each["Condition"].startswith("xds_") for each in problems(node))

    until("the end of the problems", is_resolved, timeout_s=300, interval_s=1)


def test_a_service_is_uncached_until_the_agent_can_read_it(node, client_agent):
    rules = 'node_prefix "" { policy = "write" }\n'
    policy = node.put("/v1/acl/policy", {"Name": "agent", "Rules": rules})
    token = node.put("/v1/acl/token", {"Policies": [{"Name": "agent"}]})["SecretID"]
    agent = xds_agent(client_agent, node, token)
    assert refuse(agent, node.token) == FAILED_PRECONDITION
    assert "acl.tokens.agent" in wait_reported(node, agent, "xds_uncached", "orders")
    rules += 'service_prefix "" { policy = "read" }'
    node.put(f"/v1/acl/policy/{policy['ID']}", {"Name": "agent", "Rules": rules})

    def is_served():
        with XdsConnection(agent) as connection:
            try:
                return connection.stream(token=node.token).wait("orders").ports == [9001]
            except StreamEndedError:
                return False

    until("a response", is_served)
    wait_resolved(node, "xds_uncached")


def test_status_and_explain_report_an_omitted_instance(node, agent):
    register(node, "named", Address="orders.example")
    register(node, "portless", Port=0)
    assert "xDS" not in node.output("explain", "orders")
    with XdsConnection(agent) as connection:
        assert connection.stream(token=node.token).wait("Orders").ports == [9001]
        assert "2 of 3" in wait_reported(node, agent, "xds_omitted", "orders")
        assert "gRPC clients do not get 2 of 3" in node.output("explain", "ORDERS")
        assert "gRPC clients do not get 2 of 3" in node.output("explain", "-as=xds", "orders")
        narrow = node.create_token(READ_ALL + '\nnode "other" { policy = "deny" }')
        assert node.get("/v1/x/explain?service=orders", token=narrow)["Note"] == ""
        register(node, "named", Port=9002)
        register(node, "portless", Port=9003)
        wait_resolved(node, "xds_omitted")
        assert "xDS" not in node.output("explain", "orders")


def test_a_stream_is_a_consumer_and_follows_only_a_split_for_lookups(node, agent):
    identity = {"ServiceIdentities": [{"ServiceName": "checkout"}]}
    token = node.put("/v1/acl/token", identity)["SecretID"]
    register(node, "orders-1", Tags=["v1"])
    register(node, "orders-2", Tags=["v2"], Port=9002)
    node.output("routes", "split", "-lookups=false", "orders", "v1=100", "v2=0")
    with XdsConnection(agent) as connection:
        stream = connection.stream(token=token)
        stream.wait("orders", lambda assignment: assignment.ports == [9001, 9002])
        until("the consumer", lambda: consumers(node) == {("checkout", "xds")})
        assert node.put("/v1/x/deregister?dry-run", {"Service": "orders"})["Readers"] == [
            "checkout"
        ]
        assert "ignore the split: checkout (xds)." in node.output("routes", "split", "orders")
        node.output("routes", "split", "-lookups", "orders")
        stream.wait("orders", lambda assignment: assignment.ports == [9001])
