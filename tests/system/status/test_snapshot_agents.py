"""The servers report a `rollcall snapshot agent` that fails, hangs or has stopped."""

import json
import shlex
import signal
import subprocess
from contextlib import ExitStack

import pytest

from tests.support.clock_shim import Clocks, pass_time
from tests.support.harness import until
from tests.system.migration.consul_stand_in import ConsulStandIn
from tests.system.migration.following import follow
from tests.system.status.problems import problems, wait_healthy, wait_problem, wait_resolved

PREFIX = "rollcall/snapshot-agents/"
HOUR_S = 3600
SAVE_RULES = 'acl = "write"'


def reports(node):
    response = node.request("GET", f"/v1/kv/{PREFIX}?keys")
    keys = response.json() if response.status == 200 else []
    return {key.removeprefix(PREFIX): node.get(f"/v1/kv/{key}?raw") for key in keys}


def wait_saved(node):
    until("a reported snapshot", lambda: any(each["File"] for each in reports(node).values()))


def report(node, name, **fields):
    node.put(f"/v1/x/snapshot-agents/{name}", {"Interval": "1h", **fields})


def run_job(node, directory, *flags, interval="1h", **options):
    schedule = ("-interval=0", f"-expected-interval={interval}")
    return node.output(
        "snapshot", "agent", *schedule, f"-local-path={directory}", *flags, **options
    )


def backup_problems(node):
    """Return the problems of snapshot agents after a whole new round of the status monitor."""
    report(node, "marker", Error="marker")
    wait_problem(node, "backup_failed", Subject="marker")
    node.delete(f"/v1/kv/{PREFIX}marker")
    until("the marker's end", lambda: all(each["Subject"] != "marker" for each in problems(node)))
    return [each["Condition"] for each in problems(node) if each["Condition"].startswith("backup")]


@pytest.fixture
def clocks(tmp_path):
    return Clocks(tmp_path)


@pytest.fixture
def node(server, clocks):
    return server(env=clocks.env, acl=True)


@pytest.fixture
def start_agent(binary, tmp_path):
    """Start an agent with the directory tmp_path/volume/backups and the log tmp_path/agent.log."""
    (tmp_path / "volume").mkdir()
    with ExitStack() as stack:

        def start(node, *flags):
            command = [binary, "snapshot", "agent", f"-local-path={tmp_path}/volume/backups"]
            log = stack.enter_context((tmp_path / "agent.log").open("a"))
            process = subprocess.Popen(
                [*command, *flags], env=node.cli_env(None), stdout=log, stderr=log
            )
            stack.enter_context(process)
            stack.callback(process.kill)
            return process

        yield start


def test_a_missing_directory_is_listed_until_it_returns(node, start_agent, tmp_path):
    start_agent(node, "-interval=200ms", f"-token={node.create_token(SAVE_RULES)}")
    wait_saved(node)
    (tmp_path / "volume").rename(tmp_path / "unmounted")
    assert f"{tmp_path}/volume/backups" in wait_problem(node, "backup_failed")["Cause"]
    assert "has failed to save a snapshot" in node.output("status", status=1)
    (tmp_path / "unmounted").rename(tmp_path / "volume")
    wait_healthy(node)


def test_a_deleted_token_is_listed_until_it_is_replaced(node, clocks, start_agent, tmp_path):
    token_file, token = tmp_path / "token", node.create_token(SAVE_RULES)
    token_file.write_text(token)
    start_agent(node, "-interval=200ms", f"-token-file={token_file}")
    wait_saved(node)
    node.delete(f"/v1/acl/token/{node.get('/v1/acl/token/self', token=token)['AccessorID']}")
    until("a failure", lambda: "Failed to save" in (tmp_path / "agent.log").read_text())
    pass_time(node, {node: clocks}, 60)
    assert "token" in wait_problem(node, "backup_old")["Cause"]
    token_file.write_text(node.create_token(SAVE_RULES))
    wait_healthy(node)


def test_a_frozen_agent_is_listed_until_it_continues(node, clocks, start_agent):
    agent = start_agent(node, "-interval=200ms", f"-token={node.token}")
    wait_saved(node)
    agent.send_signal(signal.SIGSTOP)

    def is_listed():  # a report may still be in flight
        pass_time(node, {node: clocks}, 60)
        return backup_problems(node) == ["backup_old"]

    until("backup_old", is_listed)
    agent.send_signal(signal.SIGCONT)
    wait_healthy(node)


@pytest.mark.parametrize(("interval_h", "limit_h"), [(1, 2), (24, 26)])
def test_a_stopped_job_is_listed_until_it_is_retired(node, clocks, tmp_path, interval_h, limit_h):
    run_job(node, tmp_path / "backups", "-stale", interval=f"{interval_h}h")
    clocks.set_wall(100 * HOUR_S)
    pass_time(node, {node: clocks}, limit_h * HOUR_S * 3 // 4)
    clocks.set_wall(0)
    assert backup_problems(node) == []
    pass_time(node, {node: clocks}, limit_h * HOUR_S // 2)
    node.restart()
    command = wait_problem(node, "backup_old")["NextStep"].split("`")[-2]
    node.output(*shlex.split(command)[1:])
    wait_healthy(node)


def test_a_start_is_no_success(node, clocks):
    """An agent that hangs or crashes in each first snapshot reports only its starts."""
    for _ in range(3):
        report(node, "crashing")
        pass_time(node, {node: clocks}, HOUR_S)
    report(node, "crashing")
    assert backup_problems(node) == ["backup_old"]


def test_a_single_snapshot_is_not_reported(node, tmp_path):
    node.output("snapshot", "agent", "-interval=0", f"-local-path={tmp_path}/backups")
    assert reports(node) == {}
    for flags in (["-expected-interval=1h"], ["-interval=0", "-expected-interval=0"]):
        output = node.output("snapshot", "agent", *flags, status=1, cwd=tmp_path)
        assert "-expected-interval" in output


def test_each_directory_has_a_report_that_follows_it(node, tmp_path):
    run_job(node, tmp_path / "misspelled/hourly", status=1)
    wait_problem(node, "backup_failed")
    run_job(node, tmp_path / "hourly")
    wait_resolved(node, "backup_failed")

    (tmp_path / "hourly").rename(tmp_path / "moved")  # it changes the name, like a new host name
    run_job(node, tmp_path / "moved")
    assert [each["Path"] for each in reports(node).values()] == [f"{tmp_path}/moved"]

    run_job(node, tmp_path / "daily/backups", status=1)
    run_job(node, tmp_path / "moved")
    assert backup_problems(node) == ["backup_failed"]


@pytest.mark.parametrize("flags", [[], ["-kv-only"]])
def test_a_restore_returns_no_old_failure(node, clocks, tmp_path, flags):
    run_job(node, tmp_path / "volume/backups", status=1)
    (tmp_path / "volume").mkdir()
    run_job(node, tmp_path / "volume/backups")
    [snapshot] = (tmp_path / "volume/backups").iterdir()
    clocks.set_wall(3 * HOUR_S)
    pass_time(node, {node: clocks}, 3 * HOUR_S)
    node.output("snapshot", "restore", *flags, snapshot)
    assert backup_problems(node) == []
    pass_time(node, {node: clocks}, 3 * HOUR_S)
    assert backup_problems(node) == ["backup_old"]


@pytest.mark.parametrize(
    ("save_flags", "restore_flags"), [([], []), ([], ["-kv-only"]), (["-history"], [])]
)
def test_a_restore_returns_no_retired_agent(node, tmp_path, save_flags, restore_flags):
    for name in ("retired", "running"):
        report(node, name)
    node.output("snapshot", "save", *save_flags, tmp_path / "backup.snap")
    node.delete(f"/v1/kv/{PREFIX}retired")
    node.output("snapshot", "restore", *restore_flags, tmp_path / "backup.snap")
    assert reports(node).keys() == {"running"}


def test_a_rebuilt_cluster_learns_of_the_saved_agents(server, tmp_path):
    lost = server()
    for _ in range(20):
        report(lost, "nightly")
    lost.output("snapshot", "save", tmp_path / "backup.snap")
    rebuilt = server()
    rebuilt.output("snapshot", "restore", tmp_path / "backup.snap")
    assert reports(rebuilt).keys() == {"nightly"}


def test_reports_are_validated_and_limited(node):
    for name, body in (("a%20b", {"Interval": "1h"}), ("a", {}), ("a", {"Interval": "-1s"})):
        assert node.request("PUT", f"/v1/x/snapshot-agents/{name}", body).status == 400
    for number, value in enumerate(("", "{", "[]", json.dumps({"Error": "x", "IntervalMs": -1}))):
        node.put(f"/v1/kv/{PREFIX}invalid-{number}", value)
    assert backup_problems(node) == []
    for number in range(64):
        report(node, f"agent-{number}")
    assert node.request("PUT", "/v1/x/snapshot-agents/more", {"Interval": "1h"}).status == 507
    report(node, "agent-0", Error="é" * 1000)
    assert wait_problem(node, "backup_failed")["Cause"].endswith("éé")


@pytest.mark.ci
def test_every_server_lists_a_report_from_a_client_agent(cluster, client_agent, tmp_path):
    servers = cluster()
    run_job(client_agent(servers), tmp_path / "volume/backups", status=1)
    for node in servers:
        assert backup_problems(node) == ["backup_failed"]


@pytest.mark.ci
def test_reports_continue_during_a_migration(server, tmp_path):
    node = server(acl=True)
    run_job(node, tmp_path / "backups")
    with ConsulStandIn(tmp_path / "fence") as consul:
        follow([node], consul)
        report(node, "other", Error="full")
        wait_problem(node, "backup_failed", Subject="other")
