"""A wall clock that is wrong for a while causes no irreversible action."""

import time

import pytest

from tests.support.clock_shim import Clocks
from tests.support.harness import until

pytestmark = pytest.mark.ci

DAY_S = 86400
FUTURE_WARNING = "A snapshot is dated in the future"


@pytest.fixture
def clocks(tmp_path):
    return Clocks(tmp_path)


def future_snapshots(folder, count):
    """Create files as if they had been saved while the clock was a day ahead."""
    folder.mkdir()
    paths = {folder / f"consul-{time.time_ns() + DAY_S * 10**9 + i}.snap" for i in range(count)}
    for path in paths:
        path.touch()
    return paths


def wait_valid(node, token):
    """A serving thread caches the time for a millisecond. A deleted token never becomes valid."""
    secret = token["SecretID"]
    until("a token", lambda: node.request("GET", "/v1/acl/token/self", token=secret).status == 200)


def test_server_keeps_new_snapshots_beside_future_ones(server, tmp_path):
    folder = tmp_path / "backups"
    future = future_snapshots(folder, 2)
    schedule = {"local_storage": {"path": str(folder)}, "snapshot": {"interval": "1h", "retain": 2}}
    node = server(config={"snapshot_agent": schedule})
    until("the warning", lambda: FUTURE_WARNING in node.log())
    assert len(set(folder.iterdir()) - future) == 1
    assert future < set(folder.iterdir())


def test_snapshot_agent_keeps_new_snapshots_beside_future_ones(server, tmp_path):
    node, folder = server(), tmp_path / "backups"
    future = future_snapshots(folder, 2)
    for expected in (1, 2, 2):
        before = set(folder.iterdir())
        result = node.cli("snapshot", "agent", "-interval=0", "-retain=2", f"-local-path={folder}")
        assert FUTURE_WARNING.encode() in result.stdout + result.stderr
        assert len(set(folder.iterdir()) - before) == 1
        assert len(set(folder.iterdir()) - future) == expected


def test_log_rotation_keeps_the_newest_file(server, tmp_path):
    future = tmp_path / f"agent.log.{time.time_ns() + DAY_S * 10**9}"
    future.touch()
    rotation = {"log_rotate_bytes": 1, "log_rotate_max_files": 1}
    server(config={"log_file": str(tmp_path / "agent.log"), **rotation}).stop()
    [rotated] = tmp_path.glob("agent.log.*")
    assert rotated.read_text()


def test_forward_jump_deletes_nothing(server, clocks):
    node = server(acl=True, env=clocks.env, config={"history": {"max_age": "1h"}})
    token = node.put("/v1/acl/token", {"ExpirationTTL": "8h"})
    node.put("/v1/agent/service/register", {"Name": "web", "Address": "192.0.2.1", "Port": 80})
    in_an_hour = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(time.time() + 3600))
    maintenance = {"Service": "web", "IDs": ["web"], "Enable": True, "Until": in_an_hour}
    node.put("/v1/x/maintenance", maintenance)
    node.put("/v1/kv/key", "first")
    index = node.get("/v1/kv/key")[0]["ModifyIndex"]
    node.put("/v1/kv/key", "second")

    clocks.shift(wall_s=DAY_S)
    for _ in range(3):
        node.put("/v1/kv/other", "value")
        node.put("/v1/agent/reload")  # makes the leader look for maintenance that is over
    clocks.shift()

    wait_valid(node, token)
    assert node.request("GET", f"/v1/kv/key?raw&at={index}").text == "first"
    assert node.get("/v1/health/service/web?passing") == []


def test_start_with_a_clock_that_is_ahead_deletes_no_token(server, clocks):
    node = server(acl=True, env=clocks.env)
    token = node.put("/v1/acl/token", {"ExpirationTTL": "8h"})
    clocks.shift(wall_s=DAY_S)
    node.restart()
    node.put("/v1/kv/key", "value")
    assert node.request("GET", "/v1/acl/token/self", token=token["SecretID"]).status == 403
    clocks.shift()
    wait_valid(node, token)


@pytest.mark.parametrize("wrong_s", [DAY_S, -DAY_S])
@pytest.mark.parametrize("restart", [False, True])
def test_history_is_found_by_time_after_a_correction(server, clocks, wrong_s, restart):
    node = server(env=clocks.env)
    moments = {}

    def write(value):
        node.put("/v1/kv/key", value)
        moments[value] = time.time_ns() // 10**6 + 1
        until("the next millisecond", lambda: time.time_ns() // 10**6 > moments[value] + 1)

    write("before")
    clocks.shift(wall_s=wrong_s)
    node.put("/v1/kv/other", "value")
    if restart:
        node.stop()
    clocks.shift()
    if restart:
        node.start()
    write("good")
    write("bad")
    for value, ms in moments.items():
        at = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(ms // 1000)) + f".{ms % 1000:03}Z"
        assert node.request("GET", f"/v1/kv/key?raw&at={at}").text == value


def test_undo_to_a_relative_time_after_a_correction(server, clocks):
    node = server(env=clocks.env)
    node.put("/v1/kv/key", "first")
    clocks.shift(wall_s=DAY_S)
    node.put("/v1/kv/other", "value")
    clocks.shift()
    node.put("/v1/kv/key", "good")
    clocks.shift(wall_s=50)
    node.put("/v1/kv/key", "bad")
    assert node.request("GET", "/v1/kv/key?raw&at=-40s").text == "good"
    node.put("/v1/x/kv-undo/key?to=-40s")
    assert node.request("GET", "/v1/kv/key?raw").text == "good"


@pytest.mark.parametrize(
    ("leads", "wrong_s"), [(True, 7200), pytest.param(False, -7200, marks=pytest.mark.long)]
)
def test_only_the_server_with_the_wrong_clock_reports_it(cluster, leads, wrong_s):
    def offset_hours(node):
        gauges = {g["Name"]: g["Value"] for g in node.get("/v1/agent/metrics")["Gauges"]}
        return round(gauges["rollcall.clock.offset_seconds"] / 3600)

    servers = cluster(start=False)
    clocks = {node: Clocks(node.directory) for node in servers}
    for node in servers:
        node.env = clocks[node].env
    servers.start()
    wrong = servers.leader() if leads else servers.followers()[0]
    assert offset_hours(wrong) == 0
    clocks[wrong].shift(wall_s=wrong_s)
    wrong.wait_logged("The clock of this server differs")
    expected = [wrong_s // 3600 if node is wrong else 0 for node in servers]
    until("the metrics", lambda: [offset_hours(node) for node in servers] == expected)
    if not leads:
        clocks[wrong].shift()
        wrong.wait_logged("Problem resolved: condition=clock_offset")
        assert [node for node in servers if node.logged("The clock of this server")] == [wrong]
