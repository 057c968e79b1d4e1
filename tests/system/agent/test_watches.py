"""Watches in configuration files, and the settings that a reload changes."""

import base64
import http.server
import json
import os
import socket
import ssl
import subprocess
import threading
from contextlib import closing

import pytest

from tests.support.harness import until
from tests.system.cli.background import background_command

TIMEOUT_S = 30
WATCHES = {
    "key": {"type": "key", "key": "w/a"},
    "prefix": {"type": "keyprefix", "prefix": "w/"},
    "services": {"type": "services"},
    "nodes": {"type": "nodes"},
    "service": {"type": "service", "service": "web", "tag": "v1", "passingonly": True},
    "checks": {"type": "checks", "state": "critical"},
    "event": {"type": "event", "name": "deploy"},
    "instance": {"type": "agent_service", "service_id": "web"},
}


def recording_watch(node, name, kind=None):
    """Return a watch whose handler appends its index and its input to a file, one line per run."""
    script = f'read -r line; echo "$CONSUL_INDEX $line" >> {node.directory}/watch-{name}'
    return {**WATCHES[kind or name], "args": ["/bin/sh", "-c", script]}


def runs(node, name):
    """Return the index and the input of each completed run of a handler."""
    path = node.directory / f"watch-{name}"
    lines = path.read_text().split("\n")[:-1] if path.exists() else []
    pairs = (line.split(" ", 1) for line in lines)
    return [(int(index), json.loads(value)) for index, value in pairs]


def latest(node, name):
    return runs(node, name)[-1][1]


def wait_for_input(node, name, condition=lambda _: True):
    """Wait until the input of the handler's latest run satisfies the condition."""
    until(
        f"a run of the handler {name!r}",
        lambda: runs(node, name) and condition(latest(node, name)),
        TIMEOUT_S,
    )


def has_value(entry, value):
    return entry is not None and base64.b64decode(entry["Value"]) == value.encode()


def write_key(node, value, handler="key"):
    """Write the watched key, and wait until the handler has received the value."""
    node.put("/v1/kv/w/a", value)
    wait_for_input(node, handler, lambda entry: has_value(entry, value))


def register_web(node, tags):
    body = {"Name": "web", "Tags": tags, "Check": {"CheckID": "c", "TTL": "1h"}}
    node.put("/v1/agent/service/register", body)


@pytest.fixture
def node(server):
    """A server with all WATCHES, after their first runs."""
    created = server(start=False)
    created.config["watches"] = [recording_watch(created, name) for name in WATCHES]
    created.start()
    for name in WATCHES.keys() - {"instance"}:  # this handler runs once its instance exists
        wait_for_input(created, name)
    return created


def test_handlers_run_at_start(node):
    assert latest(node, "key") is None and latest(node, "prefix") is None
    assert latest(node, "event") == [] and latest(node, "service") == []
    assert "consul" in latest(node, "services")
    wait_for_input(node, "nodes", lambda nodes: [each["Node"] for each in nodes] == ["node1"])


def test_handlers_receive_the_new_state(node):
    write_key(node, "one")
    index, entry = runs(node, "key")[-1]
    assert (entry["Key"], entry["Value"], entry["ModifyIndex"]) == ("w/a", "b25l", index)
    wait_for_input(node, "prefix", lambda entries: [e["Key"] for e in entries or []] == ["w/a"])

    register_web(node, ["v1"])
    wait_for_input(node, "checks", lambda checks: [c["CheckID"] for c in checks] == ["c"])
    wait_for_input(node, "services", lambda services: services.get("web") == ["v1"])
    assert latest(node, "service") == []
    node.put("/v1/agent/check/pass/c")
    wait_for_input(node, "service", lambda entries: len(entries) == 1)
    wait_for_input(node, "checks", lambda checks: checks == [])

    wait_for_input(node, "instance")
    instance = latest(node, "instance")
    assert (instance["Service"], instance["Tags"]) == ("web", ["v1"])
    register_web(node, ["v1", "v2"])
    wait_for_input(node, "instance", lambda instance: instance["Tags"] == ["v1", "v2"])


def test_unchanged_key_does_not_run_the_handler(node):
    write_key(node, "one")
    before = len(runs(node, "key"))
    node.put("/v1/kv/w/a", "one")
    node.put("/v1/kv/w/b", "x")
    wait_for_input(node, "prefix", lambda entries: len(entries or []) == 2)
    write_key(node, "two")
    assert len(runs(node, "key")) == before + 1


def expect_events(node, expected):
    """Fire the last expected event, and compare the payloads of all deliveries."""

    def payloads():
        events = [event for _, events in runs(node, "event") for event in events]
        return [base64.b64decode(event["Payload"]).decode() for event in events]

    last = expected.split()[-1]
    node.put("/v1/event/fire/deploy", last)
    until(f"the event {last}", lambda: last in payloads(), TIMEOUT_S)
    assert payloads() == expected.split()


def test_each_event_is_delivered_once(node):
    expect_events(node, "a")
    node.put("/v1/event/fire/other", "x")
    node.restart()
    wait_for_input(node, "event", lambda events: events == [])
    expect_events(node, "a b")
    node.config["watches"] = [{**recording_watch(node, "event"), "stale": True, "token": "new"}]
    node.reload()
    wait_for_input(node, "event", lambda events: events == [])
    expect_events(node, "a b c")


def test_restore_delivers_no_event(node, server):
    other = server()
    other.put("/v1/event/fire/deploy", "x")
    expect_events(node, "a")
    node.put("/v1/snapshot", other.request("GET", "/v1/snapshot").body)
    expect_events(node, "a b")
    assert len(node.get("/v1/event/list")) == 2


@pytest.mark.parametrize("history", [{}, {"max_size": 0}])
def test_registrations_deliver_no_past_event(server, history):
    node = server(start=False, config={"history": history})
    node.config["watches"] = [recording_watch(node, "event")]
    node.start()
    wait_for_input(node, "event")
    node.put("/v1/event/fire/deploy?service=web", "x")
    register_web(node, [])
    expect_events(node, "a")
    node.put("/v1/event/fire/deploy?service=web", "b")
    wait_for_input(node, "event", lambda events: events[-1]["ServiceFilter"])
    node.put("/v1/agent/service/deregister/web")
    expect_events(node, "a b c")


def test_new_agent_and_rebuilt_cluster_deliver_only_new_events(server, client_agent):
    node = server()
    for _ in range(20):
        node.put("/v1/event/fire/deploy", "x")
    agent = client_agent(node, start=False)
    agent.config["watches"] = [recording_watch(agent, "event")]
    agent.start()
    wait_for_input(agent, "event")
    expect_events(agent, "a")
    node.kill()
    node.wipe()
    node.start()
    agent.wait_ready()
    expect_events(agent, "a b")


@pytest.mark.ci
def test_follower_lists_every_acknowledged_event(cluster):
    servers = cluster()
    leader, follower = servers.leader(), servers.followers()[0]
    for count in range(1, 201):
        leader.put("/v1/event/fire/deploy")
        assert len(follower.get("/v1/event/list")) == count


def test_watch_command_delivers_only_new_events(server):
    node = server()
    node.put("/v1/event/fire/deploy", "x")
    assert len(json.loads(node.output("watch", "-type=event"))) == 1
    script = recording_watch(node, "event")["args"][-1]
    with background_command(node, "watch", "-type=event", script):
        wait_for_input(node, "event")
        expect_events(node, "a")


def test_reload_does_not_rerun_unchanged_watches(node):
    def run_counts():
        return {name: len(runs(node, name)) for name in WATCHES}

    register_web(node, ["v1"])
    wait_for_input(node, "instance")
    wait_for_input(node, "checks", bool)
    wait_for_input(node, "services", lambda services: "web" in services)
    wait_for_input(node, "nodes", bool)
    node.put("/v1/agent/check/pass/c")
    wait_for_input(node, "service", bool)
    wait_for_input(node, "checks", lambda checks: checks == [])
    write_key(node, "before")
    wait_for_input(node, "prefix", bool)
    node.put("/v1/event/fire/deploy", "one")
    wait_for_input(node, "event", bool)
    before = run_counts()
    for level in ("DEBUG", "INFO"):
        node.config["log_level"] = level
        node.reload()
    write_key(node, "after")
    wait_for_input(node, "prefix", lambda entries: has_value(entries[0], "after"))
    assert run_counts() == {**before, "key": before["key"] + 1, "prefix": before["prefix"] + 1}


def test_reload_replaces_watches_before_it_returns(node):
    node.config["watches"] = [recording_watch(node, "new", kind="key")]
    node.config["service"] = {"name": "from-file", "port": 7}
    node.reload()
    assert node.get("/v1/agent/services")["from-file"]["Port"] == 7
    wait_for_input(node, "new")
    old_runs = runs(node, "key")
    write_key(node, "three", handler="new")
    assert runs(node, "key") == old_runs


def test_invalid_reload_keeps_the_watches(node):
    node.config["watches"] = [recording_watch(node, "new", kind="key")]
    node.reload()
    valid, node.config["watches"] = (
        node.config["watches"],
        [{"type": "moon", "args": ["/bin/true"]}],
    )
    node.write_config()
    response = node.request("PUT", "/v1/agent/reload")
    assert response.status == 500 and "Unsupported watch type: moon" in response.text
    node.config["watches"] = valid
    node.write_config()
    write_key(node, "four", handler="new")


def test_reload_changes_client_restrictions(server):
    """node.request() uses one connection throughout, which predates the reloads."""
    node = server()

    def status_on(connection, method="GET", path="/v1/agent/self"):
        connection.request(method, path)
        response = connection.getresponse()
        response.read()
        return response.status

    def status_on_new_connection(*request):
        with closing(node.connect()) as connection:
            return status_on(connection, *request)

    def reload(**settings):
        node.config.update(settings)
        node.write_config()
        # A connection that was just closed may still count towards the limit.
        request = ("PUT", "/v1/agent/reload")
        until("a reload", lambda: status_on_new_connection(*request) == 200, TIMEOUT_S)

    node.get("/v1/catalog/nodes")  # fills the response cache
    reload(
        http_config={
            "block_endpoints": ["/v1/catalog/nodes"],
            "allow_write_http_from": ["127.0.0.0/8"],
            "response_headers": {"X-Custom": "yes"},
        },
        limits={
            "http_max_conns_per_client": 2,
            "request_limits": {"mode": "enforcing", "token_read_rate": 0.1},
        },
    )
    response = node.request("GET", "/v1/catalog/nodes")
    assert (response.status, response.headers["X-Custom"]) == (403, "yes")
    with closing(node.connect()) as second:
        until("a second connection", lambda: status_on(second) == 200, TIMEOUT_S)
        assert status_on_new_connection() == 429
        statuses = [node.request("GET", "/v1/agent/self?token=greedy").status for _ in range(2)]
        assert statuses == [200, 429]
    until("a free connection", lambda: status_on_new_connection() == 200, TIMEOUT_S)

    reload(http_config={"allow_write_http_from": ["10.0.0.0/8"]}, limits={})
    statuses = [node.request("GET", "/v1/catalog/nodes?token=greedy").status for _ in range(20)]
    assert statuses == [200] * 20
    assert node.request("PUT", "/v1/kv/a", "x").status == 403


class WebhookHandler(http.server.BaseHTTPRequestHandler):
    def do_PUT(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        self.server.requests.append((self.path, self.headers, json.loads(body)))
        self.send_response(200)
        self.send_header("Content-Length", "0")
        self.end_headers()

    def log_message(self, *_):
        pass


@pytest.fixture(params=["http", "https"])
def webhook(request, tmp_path):
    """A web server that has a `url` and records its `requests`."""
    with http.server.HTTPServer(("127.0.0.1", 0), WebhookHandler) as web:
        web.requests, web.url = [], f"{request.param}://127.0.0.1:{web.server_port}"
        if request.param == "https":
            key, certificate = tmp_path / "hook.key", tmp_path / "hook.crt"
            command = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes"
            options = ["-subj", "/CN=hook", "-keyout", key, "-out", certificate]
            subprocess.run([*command.split(), *options], check=True, capture_output=True)
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(certificate, key)
            web.socket = context.wrap_socket(web.socket, server_side=True)
        threading.Thread(target=web.serve_forever, args=(0.05,), daemon=True).start()
        yield web
        web.shutdown()


def test_http_handler_receives_the_new_state(server, webhook):
    node = server()
    handler = {
        "path": f"{webhook.url}/hook?x=1",
        "method": "PUT",
        "header": {"X-Mine": ["yes"]},
        "timeout": "30s",
        "tls_skip_verify": True,
    }
    watch = {**WATCHES["key"], "handler_type": "http", "http_handler_config": handler}
    node.config["watches"] = [watch]
    node.reload()
    until("the first request", lambda: webhook.requests, TIMEOUT_S)
    node.put("/v1/kv/w/a", "new")
    until("the new value", lambda: has_value(webhook.requests[-1][2], "new"), TIMEOUT_S)
    path, headers, entry = webhook.requests[-1]
    assert path == "/hook?x=1" and headers["X-Mine"] == "yes"
    assert headers["X-Consul-Index"] == str(entry["ModifyIndex"])
    assert headers["Content-Type"] == "application/json"

    # A reload replaces a watch that differs only in its URL.
    handler["path"] = f"{webhook.url}/moved"
    node.reload()
    until("a request to the new URL", lambda: webhook.requests[-1][0] == "/moved", TIMEOUT_S)
    assert has_value(webhook.requests[-1][2], "new")


def test_failed_http_handler_logs_no_part_of_its_url_that_can_be_secret(server):
    with socket.socket() as refusing:
        refusing.bind(("127.0.0.1", 0))
        url = f"http://127.0.0.1:{refusing.getsockname()[1]}/hooks/SECRET?token=SECRET"
        watch = {**WATCHES["key"], "handler_type": "http", "http_handler_config": {"path": url}}
        node = server(config={"watches": [watch]})
        node.put("/v1/kv/w/a", "new")
        node.wait_logged("Watch handler failed", "host=127.0.0.1", "refused")
    assert "SECRET" not in node.log()


def test_shutdown_kills_a_hanging_handler(node):
    script = f'echo "1 $$" >> {node.directory}/watch-hanging; sleep 1000'
    node.config["watches"] = [{**WATCHES["nodes"], "args": ["/bin/sh", "-c", script]}]
    node.reload()
    wait_for_input(node, "hanging")
    handler_pid = latest(node, "hanging")
    node.stop()
    with pytest.raises(ProcessLookupError):
        os.kill(handler_pid, 0)


def test_refused_watch_logs_the_missing_rule(server):
    watch = {**WATCHES["key"], "args": ["/bin/true"]}
    node = server(acl=True, config={"watches": [watch]})
    node.wait_logged("Watch failed", "403", 'the token needs this rule: key "w/a"')


def test_change_of_permissions_runs_the_handler(server):
    node = server(acl=True)
    register_web(node, [])
    rules = 'node_prefix "" { policy = "read" } service "consul" { policy = "read" } '
    policy = node.put("/v1/acl/policy", {"Name": "watch", "Rules": rules})
    token = node.put("/v1/acl/token", {"Policies": [{"Name": "watch"}]})["SecretID"]
    node.config["watches"] = [{**recording_watch(node, "services"), "token": token}]
    node.config["log_level"] = "debug"
    node.restart()
    wait_for_input(node, "services", lambda services: "web" not in services)
    node.wait_logged("Blocking query started waiting")
    policy["Rules"] += 'service "web" { policy = "read" }'
    node.put(f"/v1/acl/policy/{policy['ID']}", policy)
    wait_for_input(node, "services", lambda services: "web" in services)
