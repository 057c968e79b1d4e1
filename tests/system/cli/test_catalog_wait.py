"""rollcall catalog wait."""

import json
import subprocess

from tests.support.harness import TIMEOUT_S
from tests.system.cli.background import background_command
from tests.system.routes.split_weights import SERVICE, register, set_split

FAILING = {"Check": {"TTL": "1h", "Status": "critical"}}
PIPES = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE, "text": True}


def wait(node, *args, **options):
    return node.output("catalog", "wait", *args, **options)


def waiting(node, *args, **options):
    return background_command(node, "catalog", "wait", *args, SERVICE, **PIPES, **options)


def test_waits_for_the_number_of_passing_instances(server):
    node = server()
    register(node, 8001, "v1")
    register(node, 9001, "v2")
    with waiting(node, "-tag=v2", "-count=2") as command:
        assert "1 of 2 required instances passing, 1 registered" in command.stderr.readline()
        register(node, 9002, "v2", **FAILING)
        assert "1 of 2 required instances passing, 2 registered" in command.stderr.readline()
        node.put("/v1/agent/check/pass/service:9002")
        assert command.communicate(timeout=TIMEOUT_S) == (
            "2 instances of orders (tag v2) are passing.\n",
            "",
        )
        assert command.returncode == 0


def test_selects_by_tag_id_and_port(server):
    node = server()
    register(node, 8001, "v1", "eu")
    register(node, 9001, "v2", "eu", **FAILING)
    for flags in (["-port=8001"], ["-id=8001"], ["-tag=V1", "-tag=eu"], []):
        assert "1 instance of orders" in wait(node, *flags, SERVICE)
    for flags in (["-port=9001"], ["-id=9001"], ["-tag=v2", "-tag=eu"], ["-count=2"]):
        wait(node, "-timeout=1ms", *flags, SERVICE, status=2)


def test_gone_waits_also_for_failing_instances(server):
    node = server()
    register(node, 8001, "v1", **FAILING)
    register(node, 9001, "v2")
    with waiting(node, "-gone", "-tag=v1") as command:
        assert "1 instance is still registered" in command.stderr.readline()
        node.put("/v1/agent/service/deregister/8001")
        assert command.wait(TIMEOUT_S) == 0
    assert "No instance of orders (tag v1)" in wait(node, "-gone", "-tag=v1", SERVICE)
    assert "9001 (node" in wait(node, "-gone", "-timeout=1ms", SERVICE, status=2)


def test_timeout_says_what_the_command_saw(server):
    node = server()
    register(node, 9001, "canary", **FAILING)
    node.put("/v1/agent/check/fail/service:9001?note=no+database")
    assert "no database" in wait(node, "-timeout=1ms", SERVICE, status=2)
    misspelled = wait(node, "-timeout=1ms", "-tag=canry", SERVICE, status=2)
    assert 'No instance has the tag "canry"' in misspelled and "tags canary" in misspelled
    assert 'Did you mean "orders"?' in wait(node, "-timeout=1ms", "ordres", status=2)


def test_invalid_flags_are_refused(server):
    node = server()
    for flag in ("-count=0", "-count=x", "-port=65536", "-timeout=0s", "-tag=", "-id=", "-at=1"):
        assert flag.partition("=")[0] in wait(node, "-gone", flag, SERVICE, status=1)
    assert "omit -count" in wait(node, "-gone", "-count=2", SERVICE, status=1)


def test_warns_about_instances_without_a_share(server):
    node = server()
    register(node, 8001, "v2")
    register(node, 8002)
    register(node, 9001, "v3")
    set_split(node, v2=0, v3=100)
    for command in ("wait", "instances"):
        output = node.output("catalog", command, SERVICE)
        assert "split of orders (v2=0 v3=100) gives no requests or lookups to 8001, 8002" in output
        assert "routes split -delete orders" in output
        assert "split" not in node.output("catalog", command, "-tag=v3", SERVICE)


def test_only_a_watch_follows_a_split_for_lookups(server):
    node = server()
    register(node, 8001, "v2")
    register(node, 8002, "v2", Check={"TTL": "1h", "Status": "warning"})
    register(node, 9001, "v3")
    node.output("routes", "split", SERVICE, "v2=100", "v3=0")

    def ids(*command):
        entries = json.loads(node.cli(*command).stdout)
        return sorted(entry["Service"]["ID"] for entry in entries)

    assert ids("watch", "-type=service", f"-service={SERVICE}", "-passingonly=true") == ["8001"]
    assert ids("catalog", "instances", "-passing", "-format=json", SERVICE) == ["8001", "9001"]
    for flag in ("-count=2", "-id=9001", "-port=9001", "-tag=v3"):
        wait(node, flag, SERVICE)


def test_continues_after_a_restart_of_the_server(server):
    node = server()
    with waiting(node) as command:
        assert "0 of 1" in command.stderr.readline()
        node.restart()
        register(node, 8001)
        assert command.wait(TIMEOUT_S) == 0


def test_hidden_instances_are_not_gone(server, client_agent):
    node = server(acl=True)
    agent = client_agent(node, acl=True)
    register(node, 8001)
    service = 'service "orders" { policy = "read" }'
    nodes = 'node_prefix "" { policy = "read" }'
    assert "is passing" in wait(agent, SERVICE, token=node.create_token(service + nodes))
    for rules in (service, nodes, service + 'node "other" { policy = "read" }'):
        token = node.create_token(rules)
        assert "the token needs" in wait(agent, "-gone", SERVICE, token=token, status=1)
    assert "hidden" in wait(agent, "-timeout=1ms", SERVICE, token=token, status=2)
    assert "403" in wait(agent, SERVICE, token="00000000-1111-2222-3333-444444444444", status=1)
