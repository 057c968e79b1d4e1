"""The life cycle of a program under `rollcall run`, and the check flags of `services register`."""

import http.server
import os
import queue
import signal
import socket
import threading
import time

import pytest

from tests.support.gauges import metric
from tests.support.harness import TIMEOUT_S, freeze, until
from tests.support.ports import free_ports
from tests.system.cli.running import (
    STAMP,
    WRITE_RULE,
    instances,
    is_alive,
    listed,
    maintenance_reasons,
    stamps,
    start,  # noqa: F401
    wait_listed,
)

# ruff: noqa: F811
LONG_DRAIN = "-drain=1h"


@pytest.fixture(scope="module")
def shared(module_server):
    return module_server()


@pytest.fixture
def node(shared):
    """The shared server, without the instances of earlier tests."""
    for instance in shared.get("/v1/agent/services"):
        shared.put(f"/v1/agent/service/deregister/{instance}")
    return shared


def checks(node):
    """Return the type, interval and timeout of each check of web."""
    found = node.get("/v1/health/checks/web")
    return [(check["Type"], check["Interval"], check["Timeout"]) for check in found]


def test_listed_when_listening_and_drained_before_the_signal(node, start):
    run = start(node, LONG_DRAIN, "-check-interval=1h", options=["late"])
    run.wait_logged("registered web-")
    assert run.program and not listed(node)
    run.signal(signal.SIGUSR1)
    assert wait_listed(node)["ID"] == f"web-{socket.gethostname()}-{run.port}"
    assert [kind for kind, _, _ in checks(node)] == ["tcp"]

    os.killpg(run.process.pid, signal.SIGTERM)
    run.wait_logged("draining for 1h")
    assert not listed(node)
    passed_on = ["SIGHUP", "SIGQUIT", "SIGUSR2", "SIGWINCH", "SIGALRM", "SIGRTMIN"]
    passed_on += ["SIGTTIN", "SIGTTOU"]
    for count, name in enumerate(passed_on, 1):
        run.signal(signal.Signals[name])
        until(name, lambda count=count: run.signals() == passed_on[:count])
    run.signal()
    assert run.wait() == 0
    assert run.signals()[-1] == "SIGTERM"
    assert not instances(node)
    assert "program stopped on request (exit status 0)" in node.output("history", "web")


def test_flags_define_the_instance(node, start):
    flags = ["-id=web-1", "-address=127.0.0.2", "-tag=v2", "-meta=a=b", "-route=GET /shop"]
    flags += ["-weight=7", "-warmup=1m", "-check-http=/health", "-check-timeout=3s", "-drain=50ms"]
    run = start(node, *flags)
    service = wait_listed(node)
    assert (service["ID"], service["Address"], service["Tags"]) == ("web-1", "127.0.0.2", ["v2"])
    assert service["Meta"].items() >= {"a": "b", "warmup": "1m"}.items()
    assert service["Weights"] == {"Passing": 7, "Warning": 1}
    assert checks(node) == [("http", "5s", "3s")]
    assert "/shop" in node.output("routes", "list")
    run.signal(signal.SIGINT)
    assert run.wait() == 0
    assert run.signals() == ["SIGINT"]
    assert "draining for 50ms" in run.log()


@pytest.mark.long
def test_drain_records_no_consumer(server, start):
    node = server()
    run = start(node, "-drain=0s")
    run.wait_logged("passes its checks")
    run.signal()
    assert run.wait() == 0
    node.output("services", "register", "-name=other")
    node.get("/v1/health/service/other")
    until("the statistics", lambda: node.get("/v1/x/list/readers?service=other")["Rows"])
    assert not node.get("/v1/x/list/readers?service=web")["Rows"]


def test_flags_extend_a_definition_file(node, start, tmp_path):
    [port] = free_ports(1)
    path = tmp_path / "web.hcl"
    check = f'check {{\n http = "http://127.0.0.1:{port}/health"\n interval = "7s"\n}}'
    path.write_text(f'service {{\n name = "other"\n tags = ["a"]\n {check}\n}}')
    start(node, f"-definition={path}", "-tag=b", port=port)
    assert wait_listed(node)["Tags"] == ["a", "b"]
    assert [check[:2] for check in checks(node)] == [("http", "7s")]


def test_instance_that_was_never_listed_needs_no_drain(node, start):
    run = start(node, LONG_DRAIN, "-check-http=/missing")
    run.wait_logged("registered web-")
    assert run.program
    run.signal()
    assert run.wait() == 0


@pytest.mark.parametrize(
    ("program", "status", "reason"),
    [
        (["true"], 0, "program exited (exit status 0)"),
        (["sh", "-c", "exit 3"], 3, "program failed (exit status 3)"),
        (["sh", "-c", "kill -9 $$"], 137, "program failed (signal: killed)"),
        (["/missing"], 127, "program could not start (exit status 127)"),
        (["/"], 126, "program could not start (exit status 126)"),
    ],
)
def test_exit_status_is_returned_and_recorded(node, program, status, reason):
    name = f"job-{status}"
    result = node.cli("run", f"-name={name}", "-port=1", "--", *program)
    assert (result.returncode, result.stdout) == (status, b"")
    assert not node.get(f"/v1/catalog/service/{name}")
    assert reason in node.output("history", name)


@pytest.mark.parametrize(
    ("flags", "message"),
    [
        ("-name=", "add -name"),
        ("-port=0", "add -port"),
        ("-port=65536", "-port: must be at most 65535"),
        ("-address=0.0.0.0", "-address 0.0.0.0: no client can connect"),
        ("-meta=a.b=c", "-meta"),
        ("-route=/a auht=required", '-route "/a auht=required": unknown field "auht"'),
        ("-route=orders", "is not a valid HTTP method, and a path must begin with '/'"),
        ("-tag=route:/a strip=/b", "path must begin with the prefix in strip"),
        ("-tag=route:/a auht=required", 'unknown field "auht"'),
        ("-check-http=health", "-check-http health: expected a path"),
        ("-check-tcp=host", "-check-tcp host: expected no value, or HOST:PORT"),
        ("-check-interval=10", "-check-interval 10: expected a duration with a unit"),
        ("-check-timeout=0s", "-check-timeout 0s"),
        ("-drain=-1s", "-drain -1s: must be between"),
        ("-stop-signal=KILL", "-stop-signal KILL: expected TERM, INT, QUIT"),
        ("-weight=0", "-weight 0: must be between"),
        ("-warmup=2h", "-warmup 2h: must be between"),
        (f"-id={'x' * 256}", "set a shorter one with -id"),
        ("-name=a\tb", "is not printable ASCII; set one with -id"),
        ("-definition=two.hcl", "defines 2 services"),
        ("-definition=typo.hcl", "prot"),
        ("-definition=api.json", 'put its content in a "service" block'),
        ("-definition=no-interval.hcl", "Interval"),
        ("-token-file=missing", "missing"),
    ],
)
def test_invalid_input_fails_before_the_start(shared, tmp_path, flags, message):
    (tmp_path / "two.hcl").write_text('services = [{name = "a"}, {name = "b"}]')
    (tmp_path / "api.json").write_text('{"Name": "web", "Port": 80}')
    (tmp_path / "typo.hcl").write_text("service { prot = 1 }")
    (tmp_path / "no-interval.hcl").write_text('service { check { tcp = "localhost:1" } }')
    command = ["run", "-name=web", "-port=1", flags, "--", "touch", "started"]
    result = shared.cli(*command, cwd=tmp_path, env={"CONSUL_HTTP_TOKEN": ""})
    assert (result.returncode, result.stdout) == (1, b"")
    assert message in result.stderr.decode()
    assert not (tmp_path / "started").exists()


def test_children_of_a_script_do_not_outlive_it(node, start):
    run = start(node, "-drain=0s", wrapper=["sh", "-c", '"$@"; true', "sh"])
    wait_listed(node)
    run.signal()
    assert run.wait() == 128 + signal.SIGTERM
    assert run.signals() == ["SIGTERM"]
    assert "sending SIGTERM and waiting for its exit" in run.log()
    assert "detached" not in run.log()


def test_restart_after_a_kill_inherits_neither_status_nor_drain(node, start):
    flags = [LONG_DRAIN, "-check-interval=1h"]
    old = start(node, *flags, wrapper=["sh", "-c", '"$@"; true', "sh"])
    wait_listed(node)
    old.signal()
    old.wait_logged("draining")
    old.kill()
    new = start(node, *flags, port=old.port, options=["late"])
    new.wait_logged("registered web-")
    assert new.program and not listed(node) and not maintenance_reasons(node)
    new.signal(signal.SIGUSR1)
    wait_listed(node)
    assert len(instances(node)) == 1


def test_operators_maintenance_survives_a_restart(node, start):
    old = start(node, "-drain=0s")
    node.output("maint", "-enable", f"-service={wait_listed(node)['ID']}", "-reason=disk")
    old.signal()
    assert old.wait() == 0
    start(node, port=old.port).wait_logged("but is in maintenance mode")
    assert maintenance_reasons(node) == ["disk"]


@pytest.mark.parametrize("through_agent", [False, True])
def test_maintenance_that_starts_during_the_drain_survives(
    server, client_agent, start, through_agent
):
    node = server()
    agent = client_agent(node) if through_agent else node
    run = start(agent, LONG_DRAIN)
    instance = wait_listed(node)["ID"]
    run.signal()
    run.wait_logged("draining for")
    agent.output("maint", "-enable", f"-service={instance}", "-reason=disk")
    run.signal()
    assert run.wait() == 0
    until("the operator's reason", lambda: "disk" in maintenance_reasons(node))


@pytest.mark.parametrize("through_agent", [False, True])
def test_explain_names_the_operator_during_a_drain(
    server, client_agent, start, through_agent
):
    node = server(acl=True)
    agent = client_agent(node, acl=True) if through_agent else node
    policies = [{"Name": "global-management"}]
    token = node.put("/v1/acl/token", {"Description": "alice", "Policies": policies})["SecretID"]
    if through_agent:
        agent.put("/v1/agent/token/agent", {"Token": node.token})
    run = start(agent, LONG_DRAIN)
    instance = wait_listed(node)["ID"]
    run.signal()
    until("the drain", lambda: maintenance_reasons(node))
    agent.output("maint", "-enable", f"-service={instance}", "-reason=disk", token=token)
    until("the operator's reason", lambda: "disk" in maintenance_reasons(node))
    assert b"disk (by alice)" in node.cli("explain", "web").stdout


@pytest.mark.parametrize("delay_s", [0, pytest.param(15, marks=pytest.mark.long)])
def test_later_failure_and_recovery_are_printed(node, start, tmp_path, delay_s):
    path = tmp_path / "web.json"
    path.write_text('{"service": {"Check": {"ID": "db", "TTL": "1h", "Status": "passing"}}}')
    run = start(node, f"-definition={path}")
    run.wait_logged("passes its checks")
    time.sleep(delay_s)  # the command reads the checks less often after 10 s
    node.put("/v1/agent/check/fail/db?note=unreachable")
    failure = "is no longer in lookups, because a check fails: unreachable"
    until("the failure", lambda: failure in run.log(), timeout_s=70)
    node.put("/v1/agent/check/pass/db")
    until("the recovery", lambda: run.log().count("passes its checks") == 2, timeout_s=70)
    assert run.log().count(failure) == 1


def test_refused_script_check_is_no_outage(node, start, tmp_path):
    path = tmp_path / "web.hcl"
    path.write_text('service { check { args = ["true"], interval = "1s" } }')
    run = start(node, f"-definition={path}")
    run.wait_logged("Scripts are disabled")
    assert "rejected the registration" in run.log() and "responds" not in run.log()


@pytest.mark.parametrize("drains_first", [False, True])
def test_overlapping_restart_keeps_the_new_instance(node, start, drains_first):
    old = start(node, LONG_DRAIN, options=["shared"])
    old_stamp = wait_listed(node)["Meta"][STAMP]
    created = instances(node)[0]["Service"]["CreateIndex"]
    if drains_first:
        old.signal()
        old.wait_logged("draining")
    start(node, port=old.port, options=["shared"])
    new_stamps = until("the takeover", lambda: set(stamps(node, "?passing")) - {old_stamp})
    if not drains_first:
        old.signal()
        old.wait_logged("draining")
    old.signal()
    assert old.wait() == 0
    assert set(stamps(node, "?passing")) == new_stamps
    assert instances(node)[0]["Service"]["CreateIndex"] == created


def test_second_copy_that_fails_leaves_the_first_in_lookups(node, start):
    first = start(node, "-meta=copy=1", options=["shared"])
    wait_listed(node)
    second = start(node, "-meta=copy=2", port=first.port, options=["shared"])
    second.wait_logged("registered web-")
    os.kill(second.program, signal.SIGKILL)
    second.wait()
    assert listed(node)
    until("the first definition", lambda: listed(node)[0]["Meta"]["copy"] == "1")


def test_registration_waits_while_another_program_has_the_port(node, start):
    with socket.create_server(("", 0)) as other:
        port = other.getsockname()[1]
        run = start(node, port=port, options=["late"])
        start(node, "-id=proxied", "-meta=shared-address=true", port=port, options=["late"])
        run.wait_logged("another program has port")
        assert wait_listed(node)["ID"] == "proxied"
        assert len(instances(node)) == 1
    assert run.program
    run.signal(signal.SIGUSR1)
    run.wait_logged("passes its checks")


def test_program_that_loses_its_port_confirms_nothing(node, start):
    run = start(node, "-check-interval=1s", options=["stop=SIGHUP"])
    run.wait_logged("passes its checks")
    run.signal(signal.SIGHUP)
    until("the signal", run.signals)
    until("the failure", lambda: not listed(node))
    with socket.create_server(("", run.port)):
        run.wait_logged("another program has port")
        until("the explanation", lambda: "has not confirmed it" in str(instances(node)))


def test_lost_instance_is_registered_again(node, start):
    start(node)
    node.put(f"/v1/agent/service/deregister/{wait_listed(node)['ID']}")
    wait_listed(node)


@pytest.mark.parametrize(
    "flag",
    [
        ["-check-http=http://user:SECRET@127.0.0.1:1/health"],
        ["-check-http", "/health?token=SECRET"],
    ],
)
def test_secret_in_a_url_is_not_in_the_process_list(node, start, flag):
    run = start(node, *flag, "-port=1", "-drain=0s")
    until("the registration", lambda: instances(node))
    with open(f"/proc/{run.process.pid}/cmdline") as file:
        command_line = file.read()
    assert "-check-http" in command_line and "SECRET" not in command_line


def test_minimal_token_suffices_and_stays_private(server, start):
    node = server(acl=True)
    token = node.create_token(WRITE_RULE)
    run = start(node, f"-token={token}", "-drain=0s", token=None)
    wait_listed(node)
    for name in ("environ", "cmdline"):
        with open(f"/proc/{run.program}/{name}") as file:
            assert token not in file.read()
    run.signal()
    assert run.wait() == 0
    assert "draining for" in run.log() and token not in run.log()
    assert not instances(node)


def test_program_runs_without_a_registry(server, start):
    node = server(start=False)
    run = start(node)
    run.wait_logged("no registry server responds")
    assert run.program
    node.start()
    wait_listed(node)


@pytest.mark.long
def test_hanging_registry_holds_neither_start_nor_stop(server, start):
    node = server()
    early = start(node, "-drain=0s")
    wait_listed(node)
    freeze(node.process)
    late = start(node, LONG_DRAIN)
    assert late.program
    for run in (early, late):
        run.signal()
    assert (early.wait(), late.wait()) == (0, 0)
    assert "did not confirm" in early.log() and "could not be deregistered" in early.log()
    node.signal(signal.SIGCONT)


@pytest.mark.long
def test_refusal_is_printed_once_and_retried_with_a_new_token(server, start, tmp_path):
    node = server(acl=True)
    path = tmp_path / "token"
    path.write_text(node.create_token('service "other" { policy = "write" }'))
    run = start(node, f"-token-file={path}", token=None)
    run.wait_logged("rejected")
    series = 'consul_api_http_count{method="PUT",path="v1_agent_service_register"}'
    until("two refusals", lambda: metric(node, series) >= 2)
    path.write_text(node.create_token(WRITE_RULE))
    wait_listed(node)
    assert run.log().count("rejected") == run.log().count(WRITE_RULE) == 1


@pytest.mark.long
@pytest.mark.parametrize("guard_dies", [False, True])
def test_instance_of_a_killed_command_is_removed_later(server, start, guard_dies):
    node = server(config={"check_deregister_interval_min": "1s"})
    run = start(node, "-check-interval=1s", "-deregister-after=1s")
    run.wait_logged("passes its checks")
    if guard_dies:
        os.kill(run.guard(), signal.SIGKILL)
        run.process.kill()
        run.wait()
        assert is_alive(run.program) and listed(node)
        os.kill(run.program, signal.SIGKILL)
    else:
        run.kill()
    until("the deregistration", lambda: not instances(node))


@pytest.mark.long
def test_stubborn_and_detached_children_are_reported(node, tmp_path):
    script = (
        "trap '' TERM; sleep 600 & echo $! >stubborn; setsid sleep 600 >&- 2>&- & echo $! >daemon"
    )
    script += '; until [ "$(cut -d" " -f6 /proc/$!/stat)" = $! ]; do :; done'
    output = node.output("run", "-name=web", "-port=1", "--", "sh", "-c", script, cwd=tmp_path)
    os.kill(int((tmp_path / "daemon").read_text()), signal.SIGKILL)
    assert not is_alive(int((tmp_path / "stubborn").read_text()))
    assert "left a detached process" in output


def test_register_adds_checks_only_on_request(node):
    register = ["services", "register", "-name=web"]
    node.output(*register, "-port=1")
    assert not checks(node)
    flags = ["-check-http=/health", "-check-grpc=/shop", "-check-tcp", "-check-timeout=2s"]
    node.output(*register, "-port=1", "-address=::1", "-check-interval=1s", *flags)
    assert checks(node) == [(kind, "1s", "2s") for kind in ("http", "grpc", "tcp")]
    targets = ["http://[::1]:1/health", "[::1]:1", "[::1]:1"]

    def outputs_name_the_targets():
        found = node.get("/v1/health/checks/web")
        return all(target in check["Output"] for target, check in zip(targets, found, strict=True))

    until("the probes", outputs_name_the_targets)
    assert "add -port" in node.output(*register, "-check-tcp", status=1)
    assert "need a check" in node.output(*register, "-check-interval=1s", status=1)
    assert "cannot be combined" in node.output("services", "register", "-check-tcp", "a", status=1)


@pytest.mark.long
def test_registration_that_does_not_last_is_repeated_after_a_pause(server, start):
    requests = queue.Queue()

    class Forgetful(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_error(404)

        def do_PUT(self):
            self.rfile.read(int(self.headers["Content-Length"]))
            requests.put(time.monotonic())
            self.send_response(200)
            self.end_headers()

    with http.server.HTTPServer(("127.0.0.1", 0), Forgetful) as registry:
        threading.Thread(target=registry.serve_forever, daemon=True).start()
        start(server(start=False), f"-http-addr=127.0.0.1:{registry.server_port}")
        first, second = (requests.get(timeout=TIMEOUT_S) for _ in range(2))
        registry.shutdown()
    assert second - first > 0.5  # a busy machine can only lengthen the pause
