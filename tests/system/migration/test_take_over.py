"""The take-over and the hand-back keep all writes and locks, and one cluster is writable."""

import http.client
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.harness import until
from tests.system.migration.consul_snapshots import REGISTER, records_of, secrets_by_description
from tests.system.migration.consul_stand_in import CONSUL_TOKEN
from tests.system.migration.following import (
    STATUS,
    fence_off,
    fence_on,
    follow,
    hand_back,
    nodes_with,
    take_over,
    wait_status,
)

pytestmark = pytest.mark.ci


@pytest.fixture
def consul(consul):
    """All hosts have moved."""
    del consul.nodes["host-a"]
    return consul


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
    consul.keys.pop("probe", None)
    node.put("/v1/kv/probe", "1")
    assert ("probe" in consul.keys) == (writer == "consul") != consul.fence_path.exists()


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
    assert writer.failures == [] and writer.keys <= consul.keys.keys()


def test_the_archive_for_consul_has_the_changes_since_the_take_over(node, consul, server, tmp_path):
    take_over(node, consul)
    token = node.create_token('key_prefix "new" { policy = "read" }')
    node.put("/v1/kv/new?flags=18446744073709551615", b"\0\xff")
    node.delete("/v1/kv/public/motd")
    node.put("/v1/agent/service/register", {"Name": "pay", "Port": 1})
    index = int(node.request("GET", "/v1/kv/new").headers["X-Consul-Index"])
    paths = ["/v1/kv/?recurse", "/v1/query", "/v1/acl/roles", "/v1/acl/binding-rules"]
    expected = [node.get(path) for path in paths]
    hand_back(node, consul)

    header, records = records_of(consul.restored)
    assert header["LastIndex"] > index
    services = [
        (b["Node"], b["Service"]["Service"])
        for k, b in records
        if k == REGISTER and b.get("Service")
    ]
    assert sorted(services) == sorted([(f"{node.name}-rollcall", "pay"), ("server-1", "consul")])
    (tmp_path / "consul.snap").write_bytes(consul.restored)
    reader = server(acl=True)
    reader.output("snapshot", "restore", tmp_path / "consul.snap")
    assert [reader.get(path, token=CONSUL_TOKEN) for path in paths] == expected
    assert reader.get("/v1/kv/new", token=token)
    assert reader.get("/v1/kv/orders/limit", token=secrets_by_description()["app"])


def test_blocking_queries_return_when_the_writer_changes(node, consul):
    path = f"/v1/kv/orders/limit?index={2**50}"
    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(node.get, path)
        until("the query", lambda: ("GET", "/v1/kv/orders/limit", CONSUL_TOKEN) in consul.requests)
        take_over(node, consul)
        assert waiting.result()[0]["Key"] == "orders/limit"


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
        consul.fence_path.unlink()
        node.put(f"{STATUS}/continue")
        assert renewal.result()[0]["ID"] == session
    assert node.request("GET", "/v1/kv/late").status == 404


def test_remaining_hosts_prevent_the_take_over(server, tmp_path, consul):
    alive = {"CheckID": "serfHealth", "Status": "passing"}
    with consul.change():
        consul.register(
            {
                "Node": "web-1",
                "Address": "192.0.2.9",
                "Service": {"ID": "w", "Service": "w"},
                "Checks": [alive],
            }
        )
    node = server(acl=True)
    follow([node], consul)
    assert "such as web-1" in take_over(node, consul, status=1)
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

    def damaged(_, path):
        return path == "/v1/snapshot" and consul.fence_path.exists() and (200, consul.save()[:-99])

    consul.before_request = damaged
    assert "Remove the write fence" in take_over(node, consul, status=1)
    consul.fence_path.unlink()
    wait_status(node, Error="", Failure="cannot save a snapshot")
    assert_writer(node, consul, "consul")
    assert_held(node, holders)


def test_the_leader_decides_if_the_command_line_disappears(node, consul):
    node.put(f"{STATUS}/take-over", {"Timeout": "1s"})
    wait_status(node, Phase="take-over-fence")
    node.put("/v1/kv/held", "1")
    assert "held" in consul.keys and "did not report" in node.get(STATUS)["Failure"]
    node.put(f"{STATUS}/take-over", {"Timeout": "1s"})
    wait_status(node, Phase="take-over-fence")
    consul.fence_path.touch()
    wait_status(node, Phase="taken-over")
    assert_writer(node, consul, "rollcall")


def test_a_failed_hand_back_leaves_rollcall_writable(node, consul):
    holders = acquire_locks(node)
    take_over(node, consul)
    assert "Consul still rejects writes" in node.output(
        "follow", "hand-back", "-exec=true", status=1
    )
    assert_writer(node, consul, "rollcall")
    consul.before_request = lambda *request: (
        request == ("PUT", "/v1/snapshot") and (500, "disk full")
    )
    output = hand_back(node, consul, status=1)
    assert "disk full" in output and "Rollcall still has all data" in output
    assert_writer(node, consul, "rollcall")

    consul.fence_path.unlink()
    wait_status(node, Error="Consul accepts writes, which Rollcall does not see")
    assert "the hand-back would overwrite them" in hand_back(node, consul, status=1)
    assert_held(node, holders)


def test_stop_keeps_the_data_and_a_later_hand_back_works(node, consul):
    with consul.change():
        consul.register(
            {"Node": "db", "Address": "192.0.2.9", "Service": {"ID": "p", "Service": "p"}}
        )
    take_over(node, consul)
    node.output("follow", "stop")
    assert node.get(STATUS)["Consul"] == "" and "Migration" not in node.get("/v1/status/cluster")
    assert nodes_with(node, "p") == ["db"] and node.put("/v1/kv/after-stop", "1")
    assert 'in the phase "off"' in hand_back(node, consul, status=1)
    flags = f"-exec={fence_off(consul)}", f"-consul-token={CONSUL_TOKEN}"
    node.output("follow", "hand-back", *flags, consul.url)
    assert "after-stop" in consul.keys


# The request to Consul during which the leader dies, and whether the fence is enabled by then.
STEPS = {
    "take-over-check": (take_over, "GET", False),
    "take-over-copy": (take_over, "GET", True),
    "hand-back-check": (hand_back, "GET", True),
    "hand-back-copy": (hand_back, "PUT", True),
    "take-over-fence": (take_over, None, False),
    "hand-back-unfence": (hand_back, None, True),
}


@pytest.mark.parametrize("phase", STEPS)
def test_the_next_leader_completes_the_step(cluster, consul, phase):
    action, method, is_fenced = STEPS[phase]
    servers = cluster(acl=True)
    leader, node = servers.leader(), servers.followers()[0]
    follow([node, *servers], consul)
    holders = acquire_locks(node)
    if action is hand_back:
        take_over(node, consul)

    def kill_leader(*request):
        if request == (method, "/v1/snapshot") and consul.fence_path.exists() == is_fenced:
            leader.process.kill()

    consul.before_request = kill_leader
    with Writer(node) as writer:
        if method:
            action(node, consul)
        else:
            name, fence = (
                ("take-over", fence_on) if action is take_over else ("hand-back", fence_off)
            )
            node.output("follow", name, f"-exec=kill -9 {leader.process.pid}; {fence(consul)}")
        writer.wait_progress()
    assert leader.wait_exit() == -9
    assert_writer(node, consul, "rollcall" if action is take_over else "consul")
    assert writer.keys <= set(node.get("/v1/kv/load/?keys"))
    assert_held(node, holders)
