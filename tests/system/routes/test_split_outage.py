"""No operation lets a split stop a running service unnoticed."""

import base64
import json
import os
import select
import socket
import socketserver
import threading

import pytest

from tests.support.balancer import balancer
from tests.support.harness import TIMEOUT_S, until
from tests.support.ports import free_ports
from tests.system.cli.running import WRITE_RULE, start, wait_listed  # noqa: F401
from tests.system.routes.split_weights import (
    KEY,
    SERVICE,
    SPLIT,
    document,
    register,
    set_split,
    weights,
)
from tests.system.status.problems import wait_healthy, wait_problem

OUTAGE = "The split of orders (blue=100 green=0) leaves the service without a usable instance"
REMEDY = "`rollcall routes split orders blue=0 green=100`"
LOOKUPS = {"Lookups": True}
FAILING = {"Check": {"TTL": "1h", "Status": "critical"}}


def with_blue_and_green(node):
    register(node, 8001, "blue")
    register(node, 9001, "green")
    set_split(node, blue=100, green=0)
    return node


def switch_to_green(node):
    set_split(node, blue=0, green=100)
    node.put("/v1/agent/service/deregister/8001")


@pytest.mark.parametrize(
    ("save_flags", "restore_flags"),
    [([], []), ([], ["-kv-only"]), (["-history"], [])],
    ids=["plain", "kv-only", "history"],
)
@pytest.mark.parametrize("current", ["blue=0 green=100", "no split"])
def test_restore_skips_a_split_that_stops_a_service(
    server, tmp_path, save_flags, restore_flags, current
):
    node = with_blue_and_green(server())
    node.put("/v1/kv/routes/z", "saved")
    node.output("snapshot", "save", *save_flags, tmp_path / "backup")
    switch_to_green(node)
    node.put("/v1/kv/routes/z", "changed")
    if current == "no split":
        node.request("DELETE", SPLIT)
    before = node.request("GET", SPLIT).text

    output = node.output("snapshot", "restore", *restore_flags, tmp_path / "backup")
    assert "splits to keep" in output and "splits kept" in output
    assert output.count(f"orders: keeps {current} instead of blue=100 green=0") == 2
    assert node.request("GET", SPLIT).text == before
    assert weights(node) == {9001: 1}
    assert node.request("GET", "/v1/kv/routes/z?raw").text == "saved"
    node.restart()
    assert weights(node) == {9001: 1}
    set_split(node, green=100)
    assert "green=100" in node.output("routes", "split", "-history", SERVICE)


@pytest.mark.parametrize(("save", "restore"), [("", ""), ("", "?kv-only"), ("?history", "")])
def test_restore_does_not_resume_a_canary(server, save, restore):
    node = server()
    register(node, 8001, "blue")
    register(node, 9001, "green")
    archives = [node.request("GET", f"/v1/snapshot{save}").body]
    set_split(node, blue=50, green=50)
    archives.append(node.request("GET", f"/v1/snapshot{save}").body)
    set_split(node, blue=100, green=0)
    before = node.get(SPLIT)
    for archive in archives:
        node.put(f"/v1/snapshot{restore}", archive)
        assert node.get(SPLIT) == before and weights(node) == {8001: 1}


def test_restore_endpoint_skips_such_a_split_too(server):
    node = with_blue_and_green(server())
    archive = node.request("GET", "/v1/snapshot").body
    switch_to_green(node)
    node.delete(SPLIT)
    response = node.request("PUT", "/v1/snapshot", archive)
    assert (response.status, response.text) == (200, "")
    assert weights(node) == {9001: 1}


def test_dry_run_shows_the_changes_through_a_client_agent(server, client_agent, tmp_path):
    node = with_blue_and_green(server(acl=True))
    agent = client_agent(node, acl=True)
    node.output("snapshot", "save", tmp_path / "backup")
    dry_run = ("snapshot", "restore", "-dry-run", tmp_path / "backup")
    set_split(node, blue=100, green=0)
    assert "No token, traffic split or preview would" in agent.output(*dry_run, token=node.token)

    set_split(node, blue=0, green=100)
    token = node.create_token('acl = "read"')
    output = agent.output(*dry_run, token=node.token)
    assert "orders: keeps blue=0 green=100 instead of blue=100 green=0" in output
    assert "Tokens to remove (1)" in output and "nothing was restored" in output
    assert weights(node) == {9001: 1}
    assert node.request("GET", "/v1/acl/token/self", token=token).status == 200
    assert "Restored a snapshot" not in node.log()
    assert "restored_share" not in node.request("GET", "/v1/agent/metrics").text


def test_restore_lists_its_changes_of_previews(server, tmp_path):
    def preview(tag, host):
        node.output("routes", "preview", SERVICE, tag, host)

    node = with_blue_and_green(server())
    for host in ("same.test", "deleted.test", "moved.test"):
        preview("green", host)
    node.output("snapshot", "save", tmp_path / "backup")
    node.output("routes", "preview", "-delete", SERVICE, "deleted.test")
    preview("blue", "moved.test")
    preview("blue", "new.test")
    changes = """ (3):
  orders at deleted.test: from no preview to green
  orders at moved.test: from blue to green
  orders at new.test: from blue to no preview
"""
    dry_run = ("snapshot", "restore", "-dry-run", tmp_path / "backup")
    assert f"Previews to change{changes}" in node.output(*dry_run)
    output = node.output("snapshot", "restore", tmp_path / "backup")
    assert f"Previews to change{changes}" in output and f"Previews changed{changes}" in output
    assert "Previews" not in node.output(*dry_run)


@pytest.mark.parametrize("path", ["-", "/dev/stdin"])
def test_restore_announces_splits_from_a_pipe(server, path):
    node = with_blue_and_green(server())
    archive = node.request("GET", "/v1/snapshot").body
    node.delete(SPLIT)
    output = node.output("snapshot", "restore", path, stdin=archive)
    assert "splits to change" in output and "splits changed" in output
    assert weights(node) == {8001: 1}


@pytest.mark.ci
def test_nginx_of_the_guide_keeps_a_dry_run_off_its_disk(server, tmp_path):
    node, (port,) = server(), free_ports(1)
    node.put("/v1/kv/large", os.urandom(400_000))
    node.output("snapshot", "save", tmp_path / "backup")
    flags = (f"-http-addr=127.0.0.1:{port}", "-dry-run")
    with balancer("nginx", [node] * 3, "127.0.0.1", port, tmp_path):
        (tmp_path / "body").rmdir()
        (tmp_path / "body").touch()  # nginx now fails if it buffers a request
        output = node.output("snapshot", "restore", *flags, tmp_path / "backup")
    assert "nothing was restored" in output


def test_kv_writes_refuse_a_split_that_stops_a_service(server, tmp_path):
    node = with_blue_and_green(server())
    node.put("/v1/kv/routes/z", "saved")
    (tmp_path / "export").write_text(node.output("kv", "export", "routes/"))
    switch_to_green(node)
    node.put("/v1/kv/routes/z", "changed")

    value = json.dumps(document(blue=100, green=0) | LOOKUPS)
    operation = {"Verb": "set", "Key": KEY, "Value": base64.b64encode(value.encode()).decode()}
    for path, body in ((f"/v1/kv/{KEY}", value), ("/v1/txn", [{"KV": operation}])):
        response = node.request("PUT", path, body)
        assert response.status == 409 and "routes split -force" in response.text
    assert KEY in node.output("kv", "import", f"@{tmp_path / 'export'}", status=1)
    assert node.request("GET", "/v1/kv/routes/z?raw").text == "saved"
    assert weights(node) == {9001: 1}

    assert node.put(f"/v1/kv/{KEY}", document(blue=90, green=10) | LOOKUPS) is True
    assert OUTAGE in node.output("routes", "split", "-force", SERVICE, "blue=100", "green=0")
    assert node.put(f"/v1/kv/{KEY}", value) is True


def test_outdated_check_and_set_fails_as_for_any_key(server):
    node = with_blue_and_green(server())
    outdated = node.get(SPLIT)["ModifyIndex"]
    switch_to_green(node)
    blue = document(blue=100, green=0)
    for index in (0, outdated):
        assert node.put(f"/v1/kv/{KEY}?cas={index}", blue) is False
    current = node.get(SPLIT)["ModifyIndex"]
    assert node.request("PUT", f"/v1/kv/{KEY}?cas={current}", blue).status == 409
    assert weights(node) == {9001: 1}


def test_transaction_registers_an_instance_and_switches_to_it(server):
    node = with_blue_and_green(server())
    switch_to_green(node)
    node.put("/v1/catalog/register", {"Node": "other", "Address": "127.0.0.1"})
    instance = {"ID": "8002", "Service": SERVICE, "Port": 8002, "Tags": ["blue"]}
    value = base64.b64encode(json.dumps(document(blue=100, green=0) | LOOKUPS).encode()).decode()
    operations = [
        {"KV": {"Verb": "set", "Key": KEY, "Value": value}},
        {"Service": {"Verb": "set", "Node": "other", "Service": instance}},
    ]
    node.put("/v1/txn", operations)
    assert node.get(SPLIT)["Splits"][0]["Share"] == 100


def test_run_warns_about_a_forgotten_split(server, client_agent, start):  # noqa: F811
    node = server(acl=True)
    agent = client_agent(node, acl=True)
    token = node.create_token(WRITE_RULE)
    old = start(agent, "-tag=v3", "-route=/*", "-drain=0s", token=token)
    wait_listed(node)
    node.output("routes", "split", "web", "v2=0", "v3=100")
    new = start(agent, "-tag=v2", "-route=/*", token=token)
    new.wait_logged("split of web (v2=0 v3=100) gives no requests or lookups to this instance")
    assert "routes split -delete web" in new.log()
    until("the new instance", lambda: node.get("/v1/health/service/web?passing&tag=v2"))
    old.signal()
    old.wait()
    assert "`rollcall routes split web v2=100 v3=0`" in old.log()
    assert "to this instance" not in old.log()


def test_run_stops_while_its_read_of_the_split_hangs(server, start):  # noqa: F811
    node, is_hanging = server(), threading.Event()

    class Relay(socketserver.BaseRequestHandler):
        def handle(self):
            with socket.create_connection(node.http_address.split(":")) as upstream:
                peers = {self.request: upstream, upstream: self.request}
                while data := (source := select.select(list(peers), [], [])[0][0]).recv(65536):
                    if data.startswith(b"GET /v1/routes/split/"):
                        is_hanging.set()
                    else:
                        peers[source].sendall(data)

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Relay) as relay:
        relay.daemon_threads = True
        threading.Thread(target=relay.serve_forever, daemon=True).start()
        run = start(node, f"-http-addr=127.0.0.1:{relay.server_address[1]}", "-drain=0s")
        assert is_hanging.wait(TIMEOUT_S)
        run.signal()
        run.wait()
        relay.shutdown()
    assert run.signals() == ["SIGTERM"]
    assert node.get("/v1/health/service/web") == []


def with_admin_port_of_green(node):
    with_blue_and_green(node)
    ports = [{"Name": "http", "Port": 9001, "Default": True}, {"Name": "admin", "Port": 9002}]
    register(node, 9001, "green", Port=0, Ports=ports)
    node.put(f"/v1/routes/service/{SERVICE}/z", "/admin/* port=admin")
    return node


def test_every_route_is_examined(server):
    node = with_admin_port_of_green(server())
    assert "leaves the route z without a usable instance" in node.get(SPLIT)["Outage"]
    output = node.output("routes", "split", SERVICE, "blue=90", "green=10")
    assert "The route z (/admin/) sends 100% to green" in output
    assert node.get(SPLIT)["Outage"] == ""


def test_imported_route_of_the_canary_is_shown(server):
    node = server(config={"route_imports": True})
    register(node, 8001, "v1", "urlprefix-/", Meta={})
    register(node, 9001, "v2", "urlprefix-/", "urlprefix-/api", Meta={})
    output = node.output("routes", "split", SERVICE, "v1=90", "v2=10")
    assert "(/api) sends 100% to v2" in output and "(/) sends" not in output


def test_switch_to_few_passing_instances_warns(server):
    node = with_blue_and_green(server())
    for port in (9002, 9003):
        register(node, port, "green", **FAILING)
    assert "but only" not in node.output("routes", "split", SERVICE, "blue=90", "green=10")
    warning = "The tag green has 100%, but only 1 of its 3 instances passes"
    assert warning in node.output("routes", "split", SERVICE, "blue=0", "green=100")
    complete = ("routes", "split", "-complete", "-wait=1ms", SERVICE, "green")
    assert warning in node.output(*complete, status=1)


@pytest.mark.long
def test_outage_is_a_critical_condition(server):
    node = with_admin_port_of_green(server())
    problem = wait_problem(node, "split_outage", Subject=SERVICE, Severity="critical")
    assert "leaves the route z" in problem["Cause"]
    set_split(node, blue=90, green=10)
    wait_healthy(node)
