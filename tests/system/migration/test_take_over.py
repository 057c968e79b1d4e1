"""The take-over and the hand-back keep all writes and locks, and one cluster is writable."""

import contextlib
import http.client
import threading
import time
import uuid
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.harness import until
from tests.system.migration.consul_snapshots import CONSUL_TOKEN, secrets_by_description
from tests.system.migration.following import (
    RECENT,
    STAND_IN,
    STATUS,
    blocking_query,
    fence_off,
    fence_on,
    follow,
    hand_back,
    nodes_with,
    register,
    set_fence,
    take_over,
    value_of,
    wait_fence,
    wait_status,
)

pytestmark = [pytest.mark.ci, pytest.mark.consuls(*RECENT)]


@pytest.fixture
def consul(start_consul):
    """All hosts have moved."""
    return start_consul(host=False)


@pytest.fixture
def node(server, consul):
    started = server(acl=True)
    follow([started], consul)
    return started


def acquire_locks(node):
    """Return the holders by key: one cluster-owned session, and one of the server's node."""
    holders = {}
    for key, body in [("lock/ttl", {"TTL": "10m"}), ("lock/node", {})]:
        holders[key] = node.put("/v1/session/create", body)["ID"]
        assert node.put(f"/v1/kv/{key}?acquire={holders[key]}") is True
    return holders


def assert_held(node, holders):
    servers = [member["Name"] for member in node.get("/v1/agent/members")]
    for key, session in holders.items():
        assert node.get(f"/v1/kv/{key}")[0]["Session"] == session
        assert node.put(f"/v1/session/renew/{session}")[0]["Node"] in servers


def assert_writer(node, consul, writer):
    assert node.get(STATUS)["Writer"] == writer
    wait_fence(consul, writer == "rollcall")
    value = uuid.uuid4().bytes
    node.put("/v1/kv/probe", value)
    assert (value_of(consul, "probe") == value) == (writer == "consul")


class Writer(threading.Thread):
    """Writes new keys until the block ends, and notes the acknowledged ones and the failures."""

    def __init__(self, node):
        super().__init__()
        self.node, self.keys, self.failures, self.done = node, set(), [], threading.Event()

    def run(self):
        while not self.done.wait(0.005):
            key = f"load/{len(self.keys)}-{len(self.failures)}"
            try:
                response = self.node.request("PUT", f"/v1/kv/{key}", "1")
            except (OSError, http.client.HTTPException) as error:
                self.failures.append(repr(error))
                continue
            if response.status == 200:
                self.keys.add(key)
            else:
                self.failures.append(response.text)

    def wait_progress(self):
        count = len(self.keys)
        until("more writes", lambda: len(self.keys) > count + 2)

    def __enter__(self):
        self.start()
        self.wait_progress()
        return self

    def __exit__(self, *_):
        self.done.set()
        self.join()


def test_there_and_back_twice_with_concurrent_writes(node, consul):
    holders = acquire_locks(node)
    before = node.get("/v1/kv/orders/limit")[0]
    with Writer(node) as writer:
        for _ in range(2):
            assert "Rollcall has taken over" in take_over(node, consul)
            assert_writer(node, consul, "rollcall")
            assert_held(node, holders)
            assert node.get("/v1/kv/orders/limit")[0]["ModifyIndex"] == before["ModifyIndex"]
            assert node.request("GET", "/v1/kv/rollcall/migration").status == 404
            writer.wait_progress()
            assert "Consul has all data again" in hand_back(node, consul)
            assert_writer(node, consul, "consul")
            assert_held(node, holders)
            writer.wait_progress()
    assert writer.failures == [] and writer.keys <= set(consul.get("/v1/kv/load/?keys"))


def test_a_removed_fence_does_not_pass_for_the_next_one(node, consul, monkeypatch):
    """Consul applies each change up to 2 s late, so a new fence can lapse after it has rejected."""
    take_over(node, consul)
    hand_back(node, consul)
    removed = time.monotonic()
    if limit := getattr(consul, "limit", None):  # the stand-in applies changes at once
        monkeypatch.setattr(
            consul, "limit", lambda *request: 1 < time.monotonic() - removed < 2 or limit(*request)
        )
    with Writer(consul) as writer:
        take_over(node, consul)
        time.sleep(2.5)  # a lapse has ended by then
    assert writer.keys <= set(node.get("/v1/kv/load/?keys"))


def test_consul_gets_the_changes_since_the_take_over(node, consul, server, tmp_path):
    take_over(node, consul)
    token = node.create_token('key_prefix "new" { policy = "read" }')
    node.put("/v1/kv/new?flags=18446744073709551615", b"\0\xff")
    node.delete("/v1/kv/public/motd")
    node.put("/v1/agent/service/register", {"Name": "pay", "Port": 1})
    index = int(node.request("GET", "/v1/kv/new").headers["X-Consul-Index"])
    paths = ["/v1/kv/?recurse", "/v1/query", "/v1/acl/roles", "/v1/acl/binding-rules"]
    expected = [node.get(path) for path in paths]
    hand_back(node, consul)

    assert consul.put("/v1/kv/later") and consul.get("/v1/kv/later")[0]["ModifyIndex"] > index
    consul.delete("/v1/kv/later")
    assert consul.get("/v1/kv/new")[0]["Flags"] == 2**64 - 1
    assert (value_of(consul, "new"), value_of(consul, "public/motd")) == (b"\0\xff", None)
    assert nodes_with(consul, "pay") == [f"{node.name}-rollcall"]
    assert nodes_with(consul, "consul") == ["server-1"]
    (tmp_path / "consul.snap").write_bytes(consul.request("GET", "/v1/snapshot").body)
    reader = server(acl=True)
    reader.output("snapshot", "restore", tmp_path / "consul.snap")
    reader.delete("/v1/kv/rollcall/migration", token=CONSUL_TOKEN)
    assert [reader.get(path, token=CONSUL_TOKEN) for path in paths] == expected
    assert reader.get("/v1/kv/new", token=token)
    assert reader.get("/v1/kv/orders/limit", token=secrets_by_description()["app"])


def test_blocking_queries_return_when_the_writer_changes(node, consul):
    with blocking_query(node, f"/v1/kv/orders/limit?index={2**50}") as result:
        take_over(node, consul)
        assert result()[0]["Key"] == "orders/limit"


def test_a_long_pause_fails_only_ordinary_writes(node, consul):
    session = acquire_locks(node)["lock/ttl"]
    take_over(node, consul)
    node.put(f"{STATUS}/hand-back", {"Timeout": "1m"})
    wait_status(node, Phase="hand-back-unfence")
    with ThreadPoolExecutor(3) as pool:
        renewal = pool.submit(node.put, f"/v1/session/renew/{session}")
        watch = pool.submit(node.get, f"/v1/kv/lock/ttl?index={2**50}")
        write = node.request("PUT", "/v1/kv/late", "1")
        assert (write.status, write.headers["Retry-After"]) == (503, "1")
        assert watch.result()[0]["Session"] == session
        with contextlib.closing(node.connect()) as impatient:
            impatient.request("PUT", "/v1/kv/late", "2")
            time.sleep(1.5)  # the timeout of this client
        set_fence(consul, False)
        node.put(f"{STATUS}/continue")
        assert renewal.result()[0]["ID"] == session
    assert node.request("GET", "/v1/kv/late").status == 404


def test_remaining_hosts_prevent_the_take_over(start_consul, server):
    consul, node = start_consul(), server(acl=True)
    follow([node], consul)
    assert "such as host-a" in take_over(node, consul, status=1)
    assert_writer(node, consul, "consul")


def test_a_failed_take_over_leaves_consul_writable(node, consul):
    holders = acquire_locks(node)
    on, undo = fence_on(consul), f"-undo-exec={fence_off(consul)}"
    for flags, error in [
        (["-exec=true"], "Consul still accepts writes"),
        ([f"-exec={on}; exit 3", undo], "the -exec command failed"),
        ([f"-exec={on}; sleep 60", "-timeout=1s", undo], "the -exec command failed"),
    ]:
        output = node.output("follow", "take-over", *flags, status=1)
        assert error in output and "Consul still has all data" in output
        assert_writer(node, consul, "consul")
    assert_held(node, holders)


@pytest.mark.consuls(STAND_IN)
def test_a_damaged_snapshot_fails_the_take_over(node, consul):
    holders = acquire_locks(node)

    def damaged(_, path):
        return path == "/v1/snapshot" and consul.fence_path.exists() and (200, consul.save()[:-99])

    consul.before_request = damaged
    assert "Remove the write fence" in take_over(node, consul, status=1)
    set_fence(consul, False)
    wait_status(node, Error="", Failure="cannot save a snapshot")
    assert_writer(node, consul, "consul")
    assert_held(node, holders)


@pytest.mark.consuls(STAND_IN)
def test_a_failed_snapshot_request_is_repeated(node, consul):
    failures = [(500, "failed to decode response: connection reset by peer")] * 2

    def reset(_, path):
        return path == "/v1/snapshot" and consul.fence_path.exists() and failures and failures.pop()

    consul.before_request = reset
    take_over(node, consul)
    assert not failures
    assert_writer(node, consul, "rollcall")


def test_the_leader_decides_if_the_command_line_disappears(node, consul):
    node.put(f"{STATUS}/take-over", {"Timeout": "1s"})
    wait_status(node, Phase="take-over-fence")
    node.put("/v1/kv/held", "1")
    assert value_of(consul, "held") and "did not report" in node.get(STATUS)["Failure"]
    node.put(f"{STATUS}/take-over", {"Timeout": "3s"})
    wait_status(node, Phase="take-over-fence")
    consul.set_fence(True)
    wait_status(node, Phase="taken-over")
    assert_writer(node, consul, "rollcall")


def test_a_failed_hand_back_leaves_rollcall_writable(node, consul):
    holders = acquire_locks(node)
    take_over(node, consul)
    assert "Consul still rejects writes" in node.output(
        "follow", "hand-back", "-exec=true", status=1
    )
    assert_writer(node, consul, "rollcall")
    set_fence(consul, False)
    wait_status(node, Error="Consul accepts writes, which Rollcall does not see")
    assert "the hand-back would overwrite them" in hand_back(node, consul, status=1)
    assert_held(node, holders)


@pytest.mark.consuls(STAND_IN)
def test_a_failed_restore_leaves_rollcall_writable(node, consul):
    take_over(node, consul)
    consul.before_request = lambda *request: (
        request == ("PUT", "/v1/snapshot") and (500, "disk full")
    )
    output = hand_back(node, consul, status=1)
    assert "disk full" in output and "Rollcall still has all data" in output
    assert_writer(node, consul, "rollcall")


def test_stop_keeps_the_data_and_a_later_hand_back_works(node, consul):
    register(consul, "db", "p")
    take_over(node, consul)
    node.output("follow", "stop")
    assert node.get(STATUS)["Consul"] == "" and "Migration" not in node.get("/v1/status/cluster")
    assert nodes_with(node, "p") == ["db"] and node.put("/v1/kv/after-stop", "1")
    assert 'in the phase "off"' in hand_back(node, consul, status=1)
    flags = f"-exec={fence_off(consul)}", f"-consul-token={CONSUL_TOKEN}"
    node.output("follow", "hand-back", *flags, consul.url)
    assert value_of(consul, "after-stop") == b"1"


def lose_the_leader(cluster, consul, action, run):
    """run(node, leader) must perform the action, and kill the leader on the way."""
    servers = cluster(acl=True)
    leader, node = servers.leader(), servers.followers()[0]
    follow([node, *servers], consul)
    holders = acquire_locks(node)
    if action is hand_back:
        take_over(node, consul)
    with Writer(node) as writer:
        run(node, leader)
        writer.wait_progress()
    assert leader.wait_exit() == -9
    assert_writer(node, consul, "rollcall" if action is take_over else "consul")
    assert writer.keys <= set(node.get("/v1/kv/load/?keys"))
    assert_held(node, holders)


@pytest.mark.parametrize(
    ("name", "action", "fence"),
    [("take-over", take_over, fence_on), ("hand-back", hand_back, fence_off)],
    ids=["take-over-fence", "hand-back-unfence"],
)
def test_the_next_leader_completes_the_change_of_the_fence(cluster, consul, name, action, fence):
    def run(node, leader):
        node.output("follow", name, f"-exec=kill -9 {leader.process.pid}; {fence(consul)}")

    lose_the_leader(cluster, consul, action, run)


# The snapshot request during which the leader dies, and whether the fence is enabled by then.
STEPS = {
    "take-over-check": (take_over, "GET", False),
    "take-over-copy": (take_over, "GET", True),
    "hand-back-check": (hand_back, "GET", True),
    "hand-back-copy": (hand_back, "PUT", True),
}


@pytest.mark.consuls(STAND_IN)
@pytest.mark.parametrize("phase", STEPS)
def test_the_next_leader_completes_the_step(cluster, consul, phase):
    action, method, is_fenced = STEPS[phase]

    def run(node, leader):
        def kill_leader(*request):
            if request == (method, "/v1/snapshot") and consul.fence_path.exists() == is_fenced:
                leader.process.kill()

        consul.before_request = kill_leader
        action(node, consul)

    lose_the_leader(cluster, consul, action, run)
