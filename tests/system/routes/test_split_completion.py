"""rollcall routes split -complete."""

import signal
import subprocess

from tests.support.harness import TIMEOUT_S, until
from tests.system.cli.background import background_command
from tests.system.routes.split_weights import SERVICE, SPLIT, register, set_split, weights

REPEAT = "repeat `rollcall routes split -complete orders v2`"


def with_canary(node):
    register(node, 8001, "v1")
    register(node, 9001, "v2")
    set_split(node, v1=90, v2=10)
    return node


def complete(node, *flags, tag="v2", **options):
    return node.output("routes", "split", "-complete", *flags, SERVICE, tag, **options)


def completing(node, **options):
    args = ("routes", "split", "-complete", SERVICE, "v2")
    return background_command(node, *args, stderr=subprocess.PIPE, text=True, **options)


def read_until(command, text):
    """Return the first line of progress that contains the text."""
    return next(line for line in command.stderr if text in line)


def percentages(node):
    response = node.request("GET", SPLIT)
    groups = [] if response.status == 404 else node.get(SPLIT)["Splits"]
    return {group["Tag"]: group["Weight"] for group in groups}


def report(node, index):
    node.put("/v1/routes/gateways/edge", {"Format": "nginx", "Index": index})


def test_deletes_the_split_after_the_gateways_and_the_old_instances(server):
    node = with_canary(server())
    register(node, 8002, Check={"TTL": "1h", "Status": "critical"})
    report(node, 1)
    with completing(node) as command:
        read_until(command, "is v1=0 v2=100")
        read_until(command, "All servers have applied it")
        assert "Client agents do not confirm" in command.stderr.readline()
        report(node, node.get(SPLIT)["ModifyIndex"])
        assert "All gateways have applied it" in command.stderr.readline()
        assert "2 other instances: 8001, 8002." in command.stderr.readline()
        node.put("/v1/agent/service/deregister/8001")
        assert "1 other instance: 8002." in command.stderr.readline()
        assert percentages(node) == {"v1": 0, "v2": 100}
        node.put("/v1/agent/service/deregister/8002")
        assert command.wait(TIMEOUT_S) == 0
    assert percentages(node) == {}
    history = node.output("routes", "split", "-history", SERVICE)
    assert "release of v2 completed" in history
    assert "is complete" in complete(node)
    assert node.output("routes", "split", "-history", SERVICE) == history


def test_needs_no_gateway_when_the_old_instances_are_gone(server):
    node = with_canary(server())
    report(node, 1)
    node.put("/v1/agent/service/deregister/8001")
    assert "is complete" in complete(node)
    assert percentages(node) == {}


def test_mistyped_names_change_nothing(server):
    node = with_canary(server())
    assert "100% of the tag v3" in complete(node, tag="v3", status=1)
    assert "cannot give 100%" in complete(node, tag="a;b", status=1)
    assert "one tag" in complete(node, tag="v2=100", status=1)
    assert "has changed" in complete(node, "-cas=1", status=1)
    assert "only one of" in complete(node, "-delete", status=1)
    node.output("routes", "split", "-complete", "ordres", "v2", status=1)
    assert percentages(node) == {"v1": 90, "v2": 10}
    assert len(node.get("/v1/routes/splits")) == 1


def test_rollback_wins(server):
    node = with_canary(server())
    for step in ("Waiting until", "The split of"):
        with completing(node) as command:
            read_until(command, step)
            set_split(node, v1=100, v2=0)
            assert "changed the split to v1=100 v2=0" in read_until(command, "Error")
            assert command.wait(TIMEOUT_S) == 1
        assert weights(node) == {8001: 1}
        report(node, 1)  # the second command is still waiting for this gateway


def test_timeout_and_interrupt_keep_the_split(server):
    node = with_canary(server())
    node.request("DELETE", SPLIT)
    output = complete(node, "-wait=1ms", status=1)
    assert "8001 (node" in output and REPEAT in output
    assert percentages(node) == {"v2": 100}
    with completing(node) as command:
        read_until(command, "Waiting until")
        command.send_signal(signal.SIGINT)
        assert REPEAT in read_until(command, "Interrupted")
        assert command.wait(TIMEOUT_S) == -signal.SIGINT
    report(node, 1)
    output = complete(node, "-wait=1ms", status=1)
    assert "not confirmed by edge" in output and REPEAT in output
    assert percentages(node) == {"v2": 100}


def test_permissions_through_a_client_agent(server, client_agent):
    node = with_canary(server(acl=True))
    agent = client_agent(node, acl=True)
    rules = 'service "orders" { policy = "write" } key_prefix "routes/orders/" { policy = "write" }'
    for nodes in ("", 'node "other" { policy = "read" }'):
        token = node.create_token(rules + nodes)
        assert "must see all instances" in complete(agent, token=token, status=1)
    assert percentages(node) == {"v1": 90, "v2": 10}
    token = node.create_token(rules + 'node_prefix "" { policy = "read" }')
    with completing(agent, env={"CONSUL_HTTP_TOKEN": token}) as command:
        read_until(command, "Waiting until")
        node.put("/v1/agent/service/deregister/8001")
        assert command.wait(TIMEOUT_S) == 0
    until("the deletion", lambda: percentages(node) == {})
