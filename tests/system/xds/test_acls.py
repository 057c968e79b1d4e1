"""ACLs apply as in a health query. A loss of permissions ends a stream without a response."""

import json
import uuid

import pytest

from tests.support.clock_shim import Clocks
from tests.support.harness import MANAGEMENT_TOKEN, client_options, until
from tests.support.xds_client import ASSIGNMENT, LISTENER, StreamEndedError, frame, with_xds
from tests.system.datacenters.federation import secondary, settings, start_unready, wait_error
from tests.system.status.problems import problems
from tests.system.xds.streams import (
    READ_NODES,
    READ_ORDERS,
    READ_SERVICES,
    acl_agent_config,
    assert_ends,
    create_token,
    delete_token,
    deregister,
    has_ports,
    look_up,
    pending,
    register,
    resume,
    set_rules,
    status_of,
    wait_causes,
    wait_served,
)

ANONYMOUS = "/v1/acl/token/00000000-0000-0000-0000-000000000002"
TRACE = {"log_level": "trace"}


@pytest.fixture(scope="module")
def node(module_server):
    node = module_server(acl=True, config=with_xds(TRACE))
    register(node, 1, host="a")
    register(node, 2, host="b")
    register(node, 3, "secret")
    return node


@pytest.fixture(scope="module", params=["server", "client agent"])
def agent(request, node, module_server):
    if request.param == "server":
        return node
    config = with_xds(TRACE | acl_agent_config(node))
    return module_server(**client_options(node, acl=True, config=config))


def test_a_header_takes_precedence_over_the_metadata(node, agent):
    token, unknown = node.create_token(READ_NODES + READ_ORDERS), str(uuid.uuid4())
    for options in (
        {"token": token},
        {"token": f"{token}\n"},
        {"headers": {"x-consul-token": token}},
        {"headers": {"authorization": f"Bearer {token}"}, "token": unknown},
    ):
        assert look_up(agent, **options).ports == [1, 2]
    for options in (
        {"token": unknown},
        {"token": token + "x" * 5000},
        {"token": token + "\0"},
        {"headers": {"x-consul-token": unknown}, "token": token},
    ):
        end = look_up(agent, **options)
        assert (end.status, end.message[:13]) == (7, "ACL not found")


@pytest.mark.parametrize(
    ("rules", "missing"),
    [
        (READ_NODES + READ_ORDERS, None),
        (READ_SERVICES + 'node "b" { policy = "read" }', None),
        (READ_SERVICES + READ_NODES + 'node "b" { policy = "deny" }', None),
        (READ_NODES, 'service "orders" { policy = "read" }'),
        (READ_ORDERS, 'node_prefix "" { policy = "read" }'),
        (READ_SERVICES + READ_NODES + 'service "orders" { policy = "deny" }', 'service "orders"'),
    ],
    ids=["all", "one node", "denied node", "no service", "no node", "denied service"],
)
def test_a_token_gets_the_instances_of_its_health_query(node, agent, connect, rules, missing):
    connect(agent).stream(token=MANAGEMENT_TOKEN).wait("orders")  # it must not share its assignment
    token = node.create_token(rules)
    rows = agent.get("/v1/health/service/orders?passing", token=token)
    result = look_up(agent, token=token)
    if missing:
        assert (rows, result.status) == ([], 7)
        assert f"Missing rule: {missing}" in result.message
    else:
        assert result.ports == [row["Service"]["Port"] for row in rows]


def test_no_spelling_of_a_name_bypasses_a_rule(node, agent):
    token = node.create_token(READ_SERVICES + READ_NODES + 'service "secret" { policy = "deny" }')
    for name in ("Secret", "SECRET:80", ".secret", "secret?x"):
        assert status_of(look_up(agent, name, token=token)) == 7


def test_a_rule_applies_to_every_spelling_of_a_target(node, agent, connect):
    token = node.create_token(READ_NODES + READ_ORDERS)
    stream = connect(agent).stream(token=token)
    assert stream.wait("Orders").ports == [1, 2]
    set_rules(node, token, READ_SERVICES + READ_NODES + 'service "orders" { policy = "deny" }')
    assert_ends(stream, 7, 'Missing rule: service "Orders"')
    assert_ends(resume(connect(agent), ["Orders"], token=token), 7, "Missing rule")


def wait_logged(agent, condition, client, count=1):
    """Return the log lines of a client's problems. A client agent sends only a few to a server."""

    def lines():
        text = f"Problem found: condition={condition} subject={client} at "
        found = [line for line in agent.log().splitlines() if text in line]
        return len(found) >= count and found

    return until(f"{count} of {condition} for {client}", lines)


def test_a_token_that_loses_the_nodes_of_all_instances_removes_no_endpoint(node, agent, connect):
    token = node.create_token(READ_SERVICES + 'node "host" { policy = "read" }')
    stream = resume(connect(agent), ["orders"], token=token)
    with pytest.raises(StreamEndedError, match='status 7: .*Missing rule: node_prefix ""'):
        stream.receive()
    assert look_up(agent, token=token).failure  # a new client gets the result of a health query

    service, name = f"hidden-at-{agent.name}", f"hidden at {agent.name}"
    register(node, 1, service, host="a")
    agent.get(f"/v1/health/service/{service}")  # it waits for the cache
    stream = resume(connect(agent), [service, "missing"], token=token, name=name)
    assert list(stream.receive().resources) == ["missing"]
    assert pending(stream) == []
    wait_logged(agent, "xds_refused", name)
    register(node, 2, service)
    stream.wait(service, has_ports(2))
    deregister(node, 2, service)
    stream.wait(service, has_ports())


def test_a_new_caller_and_the_operator_learn_that_node_rules_hide_instances(node, agent, connect):
    token = node.create_token(READ_SERVICES + 'node "host" { policy = "read" }')
    service = f"filtered-at-{agent.name}"
    stream = connect(agent).stream(token=token, name=service)
    assert stream.wait(service).failure == f"no healthy instance of the service '{service}'"
    register(node, 1, service, host="a")
    stream.wait(service, lambda assignment: "node rules hide instances" in assignment.failure)
    (cause,) = wait_logged(agent, "xds_refused", service)
    assert f"cannot read any node of the service '{service}'" in cause
    assert "node rules hide instances" in look_up(agent, service, token=token).failure


def test_an_anonymous_caller_does_not_learn_of_hidden_instances(server, connect):
    leader = server(acl=True, config=with_xds())
    register(leader, 1, host="a")
    token = leader.create_token(READ_SERVICES + 'node "host" { policy = "read" }')
    leader.put(ANONYMOUS, {"Policies": leader.get("/v1/acl/token/self", token=token)["Policies"]})
    assert "hide" in connect(leader).stream(token=token).wait("orders").failure
    assert look_up(leader).failure == "no healthy instance of the service 'orders'"
    wait_causes(leader, "xds_refused", "test", 2)


def test_conditions_distinguish_callers_by_target_and_token(node, agent, connect):
    tokens = [node.create_token(READ_NODES + READ_SERVICES) for _ in range(2)]
    name, expected = f"twin of {agent.name}", []
    for token, target in ((tokens[0], "orders"), (tokens[0], "secret"), (tokens[1], "orders")):
        accessor = node.get("/v1/acl/token/self", token=token)["AccessorID"]
        expected.append(f"{name} at 127.0.0.1 (target {target}, token accessor {accessor})")
        stream = connect(agent).stream(name=name, token=token)
        stream.request(ASSIGNMENT, [f"{target}?token={token}"])
        stream.receive(acknowledge=False)
        stream.request(ASSIGNMENT, error="rejected")
    causes = wait_logged(agent, "xds_rejected", name, 3)
    for token in tokens:
        delete_token(node, token)
    causes += wait_logged(agent, "xds_refused", name, 3)
    assert [sum(caller in cause for cause in causes) for caller in expected] == [2, 2, 2]
    assert not [token for token in tokens if token in agent.log() + str(problems(node))]


def test_hidden_instances_do_not_keep_a_failing_one_in_use(node, agent, connect):
    token = node.create_token(READ_SERVICES + 'node "host" { policy = "read" }')
    service = f"failing-at-{agent.name}"
    register(node, 1, service, host="a")
    register(node, 2, service)
    check = {"CheckID": service, "Name": "c", "ServiceID": f"{service}-2", "Status": "critical"}
    node.put("/v1/catalog/register", {"Node": "host", "Address": "10.0.0.1", "Check": check})
    agent.get(f"/v1/health/service/{service}")
    assert resume(connect(agent), [service], token=token).wait(service).failure


def test_a_denied_name_beside_a_usable_one(node, agent, connect):
    token = node.create_token(READ_NODES + READ_ORDERS)
    fresh = connect(agent).stream(token=token)
    fresh.wait("orders")
    assert fresh.wait("secret").failure == "no healthy instance that the token may read"

    resumed = resume(connect(agent), ["secret", "orders"], token=token)
    assert list(resumed.receive().resources) == ["orders"]
    assert pending(resumed) == []

    fresh.request(ASSIGNMENT, ["secret"])
    assert_ends(fresh, 7, 'service "secret"')


def test_a_deleted_token_ends_its_streams_before_later_changes(node, agent, connect):
    token, other = (node.create_token(READ_NODES + READ_SERVICES) for _ in range(2))
    service = f"deleted-at-{agent.name}"
    connection = connect(agent)
    stream, witness = connection.stream(token=token), connection.stream(token=other)
    stream.wait(service)
    witness.wait(service)
    delete_token(node, token)
    register(node, 1, service)
    assert_ends(stream, 7, "the token was deleted or has expired")
    witness.wait(service, has_ports(1))
    assert status_of(look_up(agent, service, token=token)) == 7


def test_a_narrowed_or_widened_token_ends_its_streams(node, agent, connect):
    node_a = 'node "a" { policy = "read" }\n'
    token = node.create_token(READ_ORDERS + node_a)
    for ports, rules, status, text in (
        ([1], READ_ORDERS + READ_NODES, 14, "The permissions have changed"),
        ([1, 2], READ_ORDERS + node_a, 14, "The permissions have changed"),
        ([1], node_a, 7, 'Missing rule: service "orders"'),
    ):
        stream = connect(agent).stream(token=token)
        assert stream.wait("orders").ports == ports
        set_rules(node, token, rules)
        assert_ends(stream, status, text)
    assert status_of(look_up(agent, token=token)) == 7


def test_other_acl_changes_keep_a_stream(node, agent, connect):
    token = node.create_token(READ_NODES + READ_ORDERS)
    stream = connect(agent).stream(token=token)
    stream.wait("orders")
    set_rules(node, token, READ_ORDERS + READ_NODES + "# a comment")
    delete_token(node, node.create_token(READ_NODES))
    agent.get("/v1/health/service/orders")  # it waits for the cache
    assert pending(stream) == []


def test_a_stream_without_a_token_uses_the_default_or_else_the_anonymous_one(node, agent, connect):
    assert "anonymous" in look_up(agent).message
    reader = node.create_token(READ_ORDERS + 'node "a" { policy = "read" }')
    node.put(ANONYMOUS, {"Policies": node.get("/v1/acl/token/self", token=reader)["Policies"]})
    assert wait_served(agent).ports == [1]
    stream = connect(agent).stream()
    stream.wait("orders")

    default = node.create_token(READ_NODES + READ_ORDERS)
    agent.put("/v1/agent/token/default", {"Token": default})
    assert stream.wait_end().status in (7, 14)  # a client agent has not cached the new one yet
    assert wait_served(agent).ports == [1, 2]
    stream = connect(agent).stream()
    stream.wait("orders")
    delete_token(node, default)
    assert_ends(stream, 7, "ACL not found")
    assert "acl.tokens.default" in look_up(agent).message
    node.put(ANONYMOUS, {"Policies": []})
    agent.put("/v1/agent/token/default", {"Token": ""})


def test_no_token_appears_in_logs_conditions_or_statuses(node, agent, connect):
    valid, weak = node.create_token(READ_NODES + READ_ORDERS), node.create_token(READ_NODES)
    secrets = [valid, weak, str(uuid.uuid4())]
    connection, streams, name = connect(agent), [], f"client of {agent.name}"
    for secret in secrets:
        for options in ({"token": secret}, {"headers": {"x-consul-token": secret}}):
            streams += [connection.stream(name=name, **options) for _ in range(2)]
            streams[-2].request(LISTENER, ["orders"])
            streams[-1].send(frame(b"\x12" + streams[-1].node))  # it is malformed
    streams[0].receive(acknowledge=False)
    streams[0].request(LISTENER, error="rejected")
    wait_logged(agent, "xds_rejected", name)
    delete_token(node, valid)
    texts = [stream.wait_end().message for stream in streams]
    wait_logged(agent, "xds_refused", name)
    assert agent.logged("Ended an xDS stream", name)
    texts += [node.log(), agent.log(), json.dumps(problems(node))]
    assert not [secret for secret in secrets if secret in "".join(texts)]


def test_an_expired_token_ends_its_streams(server, client_agent, connect, tmp_path):
    clocks = Clocks(tmp_path)
    leader = server(acl=True, config=with_xds(), env=clocks.env)
    config = with_xds(acl_agent_config(leader))
    agents = [leader, client_agent(leader, acl=True, config=config, env=clocks.env)]
    token = create_token(leader, READ_NODES + READ_ORDERS, ExpirationTTL="10m")
    streams = [connect(each).stream(token=token) for each in agents]
    for stream in streams:
        stream.wait("orders")
    clocks.set_wall(601)
    for each, stream in zip(agents, streams, strict=True):
        assert_ends(stream, 7, "has expired")
        assert status_of(look_up(each, token=token)) == 7


@pytest.mark.ci
def test_a_new_token_is_valid_at_once_at_followers_and_client_agents(cluster, client_agent):
    servers = cluster(acl=True, start=False)
    for each in servers:
        each.config = with_xds(each.config)
    servers.start()
    leader, followers = servers.leader(), servers.followers()
    agent = client_agent(followers[0], acl=True, config=with_xds(acl_agent_config(leader)))
    register(leader, 1)
    for each in [*followers, agent] * 10:
        assert look_up(each, token=leader.create_token(READ_NODES + READ_ORDERS)).ports == [1]


@pytest.mark.ci
def test_acls_that_are_turned_on_end_the_streams_of_a_client_agent(server, client_agent, connect):
    leader = server()
    register(leader, 1)
    secret = str(uuid.uuid4())
    agent = client_agent(leader, config=with_xds({"acl": {"tokens": {"agent": secret}}}))
    stream = connect(agent).stream()
    assert stream.wait("orders").ports == [1]
    tokens = {"initial_management": secret}
    leader.config["acl"] = {"enabled": True, "default_policy": "deny", "tokens": tokens}
    leader.token = secret
    leader.restart()
    assert_ends(stream, 14, "")
    until("a denial", lambda: status_of(look_up(agent)) == 7)
    assert wait_served(agent, token=secret).ports == [1]


@pytest.mark.ci
def test_a_secondary_datacenter_calls_no_token_invalid_before_it_has_replicated(server):
    primary = server(acl=True, config=settings("dc1"))
    options = secondary("dc2", primary, acl={"tokens": {"agent_recovery": str(uuid.uuid4())}})
    replica = start_unready(server, **options | {"config": with_xds(options["config"])})
    wait_error(replica, "no replication token is set")
    end = look_up(replica, token=primary.token)
    assert (end.status, "has not replicated the ACLs" in end.message) == (7, True), end
