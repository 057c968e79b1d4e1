"""The safeguards of a release cover a split for lookups, also for a service without a route."""

import base64
import json
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.harness import until
from tests.system.cli.running import start, wait_listed  # noqa: F401
from tests.system.routes.split_weights import KEY, SERVICE, SPLIT, document, register
from tests.system.routes.test_split_option import stored, writes
from tests.system.routes.test_splits import split
from tests.system.status.problems import wait_healthy, wait_problem

EMPTY = "Lookups are affected: DNS and health queries return no instance"
NOTE = "Cached DNS responses (until their TTL expires) and open connections"
RETURNED = "Warning: Lookups then also return 1 passing instance without a share"


def add(node, tag, number, status="passing", **fields):
    """Register an instance without a route and a port, at an address of its own."""
    instance = {"Name": SERVICE, "ID": tag, "Tags": [tag], "Address": f"127.0.1.{number}"}
    check = {"Check": {"TTL": "1h", "Status": status}}
    node.put("/v1/agent/service/register", instance | check | fields)


def remove(node, tag):
    node.put(f"/v1/agent/service/deregister/{tag}")


def for_lookups(**percentages):
    return document(**percentages) | {"Lookups": True}


def with_blue_and_green(node):
    add(node, "blue", 1)
    add(node, "green", 2)
    assert "Warning" not in split(node, SERVICE, "blue=100", "green=0")
    return node


def test_no_write_empties_the_lookups(server, tmp_path):
    node = with_blue_and_green(server())
    node.output("snapshot", "save", tmp_path / "backup")
    split(node, SERVICE, "blue=0", "green=100")
    remove(node, "blue")

    assert "100% of the tag blue" in split(node, SERVICE, "blue=100", "green=0", status=1)
    assert "100% of the tag blue" in split(node, "-undo", SERVICE, status=1)
    assert "100% to the tag blue" in node.output("kv", "undo", KEY, status=1)
    for path, body in writes(for_lookups(blue=100, green=0))[1:]:
        response = node.request("PUT", path, body)
        assert response.status == 409 and "its lookups would be empty" in response.text
    output = node.output("snapshot", "restore", tmp_path / "backup")
    assert output.count("keeps blue=0 green=100 instead of blue=100 green=0") == 2
    assert stored(node) == ([0, 100], True)


@pytest.mark.parametrize("status", ["passing", "warning"])
def test_the_option_is_refused_for_a_forgotten_split(server, status):
    node = server()
    add(node, "green", 2, status)
    split(node, "-lookups=false", "-force", SERVICE, "blue=100", "green=0")
    assert "lookups would be empty" in split(node, "-lookups", SERVICE, status=1)
    assert node.request("PUT", f"/v1/kv/{KEY}", for_lookups(blue=100, green=0)).status == 409
    assert EMPTY in split(node, "-lookups", "-force", SERVICE)
    remedy = node.get(SPLIT)["Outage"].split("`")[1].split()
    assert EMPTY not in node.output(*remedy[1:])
    assert stored(node) == ([0, 100], True)


def test_no_write_drops_the_option_unnoticed(server):
    node = server()
    add(node, "blue", 1, Port=80)
    add(node, "green", 2, Port=80)
    rollback = document(blue=100, green=0)
    node.put(SPLIT, rollback | {"Lookups": False})
    split(node, "-lookups", SERVICE, "blue=95", "green=5")

    encoded = base64.b64encode(json.dumps(rollback).encode()).decode()
    mixed = [
        {"Node": {"Verb": "set", "Node": {"Node": "other", "Address": "127.0.1.9"}}},
        {"KV": {"Verb": "set", "Key": KEY, "Value": encoded}},
    ]
    for path, body in [*writes(rollback)[1:], ("/v1/txn", mixed)]:
        response = node.request("PUT", path, body)
        assert response.status == 409 and "omits Lookups" in response.text
    assert "does not apply to lookups" in node.output("kv", "undo", KEY, status=1)
    assert "(split_lookups)" in node.output("kv", "undo", "-skip-blocked", KEY)
    output = node.output("kv", "undo", "-force", KEY)
    assert "from blue=95 green=5 to blue=100 green=0 (gateways only)\n" in output

    split(node, "-lookups", SERVICE)
    assert node.put(f"/v1/kv/{KEY}", rollback | {"Lookups": False}) is True
    split(node, "-lookups", SERVICE)
    assert "does not apply to lookups" in node.output("kv", "undo", KEY, status=1)
    assert stored(node) == ([100, 0], True)
    for flags in (["-force", "-dry-run"], ["-force"]):
        assert RETURNED in node.output("kv", "undo", *flags, KEY)
    assert stored(node) == ([100, 0], False)
    split(node, "-delete", SERVICE)

    split(node, SERVICE, "blue=100", "green=0")  # its undo deletes the key
    assert "does not apply to lookups" in node.output("kv", "undo", KEY, status=1)
    assert RETURNED in node.output("kv", "undo", "-force", KEY)


def test_commands_warn_of_instances_that_lookups_omit(server):
    node = with_blue_and_green(server())
    assert "no routes" in node.output("routes", "preview", SERVICE, "green", "preview.example.org")
    assert len(node.get(f"/v1/health/service/{SERVICE}?passing")) == 1
    for command in (["wait", "-tag=green"], ["instances"]):
        assert "no requests or lookups to green." in node.output("catalog", *command, SERVICE)
    warning = "No healthy instance will remain for lookups of orders"
    assert warning in node.output("maint", "-enable", "-service=blue")
    node.output("maint", "-disable", "-service=blue")
    assert warning in node.output("services", "deregister", "-id=blue")


def test_run_warns_of_instances_that_lookups_omit(server, start):  # noqa: F811
    node = server()
    old = start(node, "-tag=v3", "-drain=0s")
    wait_listed(node)
    split(node, "web", "v2=0", "v3=100")
    start(node, "-tag=v2").wait_logged("gives no requests or lookups to this instance")
    until("the new instance", lambda: node.get("/v1/health/service/web?passing&tag=v2"))
    old.signal()
    old.wait()
    assert EMPTY in old.log()


def test_the_split_names_the_limits_of_dns(server):
    node = server(config={"dns_config": {"service_ttl": {"ord*": "30s", "*": "5s"}}})
    add(node, "blue", 1)
    add(node, "green", 1)
    shown = split(node, SERVICE, "blue=95", "green=5")
    assert "The address 127.0.1.1 belongs to both blue and green" in shown and "for 30 s" in shown

    add(node, "green", 2)
    node.put("/v1/agent/check/warn/service:green")
    shown = split(node, SERVICE)
    assert "belongs to both" not in shown
    assert "Lookups are affected, but DNS still returns the instances of green" in shown
    assert "DNS returns at most" in split(node, "-force", SERVICE, "blue=0", "green=100")

    register(node, 8001, "blue")
    node.put("/v1/agent/check/pass/service:green")
    shown = split(node, "-force", SERVICE, "blue=95", "green=5")
    assert "Lookups give 95% to blue, 5% to green" in shown and "affected" not in shown


def test_the_split_warns_of_different_address_families(server):
    node = with_blue_and_green(server())
    ipv6 = {"TaggedAddresses": {"lan_ipv6": {"Address": "fd00::2", "Port": 80}}}
    add(node, "green", 2, **ipv6)
    assert "Warning" not in split(node, SERVICE)  # green has no share
    shown = split(node, SERVICE, "blue=95", "green=5")
    assert "AAAA responses ignore the percentages, because green has an IPv6" in shown

    add(node, "blue", 1, Address="fd00::1")
    assert "because green has an IPv4 address or a host name, and blue" in split(node, SERVICE)
    add(node, "blue", 1, Address="blue.example.org")
    assert "Warning" not in split(node, SERVICE)


def test_a_service_without_a_route_waits_for_no_gateway(server):
    node = with_blue_and_green(server())
    node.put("/v1/routes/gateways/edge", {"Format": "nginx", "Index": 1})
    shown = split(node, "-wait=30s", SERVICE, "blue=50", "green=50")
    assert "no gateway needs to apply it" in shown and NOTE in shown
    assert "edge" not in split(node, SERVICE)
    with ThreadPoolExecutor() as pool:
        completing = pool.submit(split, node, "-complete", SERVICE, "green")
        until("the switch", lambda: stored(node) == ([0, 100], True))
        remove(node, "blue")
        assert NOTE in completing.result() and "is complete" in completing.result()

    add(node, "green", 2, Port=80)
    register(node, 8001, "blue")  # the gateway must withdraw its route, also in a repeated command
    for command in ([SERVICE, "green=100"], ["-complete", SERVICE, "green"]):
        assert "not confirmed by edge" in split(node, "-lookups", "-wait=1s", *command, status=1)


@pytest.mark.long
def test_conditions_say_that_lookups_are_affected(server):
    node = with_blue_and_green(server())
    remove(node, "blue")
    assert EMPTY in wait_problem(node, "split_outage", Subject=SERVICE)["Cause"]
    split(node, "-force", SERVICE, "blue=50", "green=50")
    cause = wait_problem(node, "split_unmet", Subject=SERVICE)["Cause"]
    assert "No instance passes in blue" in cause and "Lookups are affected" in cause
    split(node, SERVICE, "green=100")
    wait_healthy(node)
