"""The servers know whether each Kubernetes sync is current."""

import re
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime

import pytest

from tests.support.clock_shim import Clocks, pass_time
from tests.support.gauges import blocked_queries
from tests.support.harness import until
from tests.system.kubernetes.heartbeats import PREFIX, FakeSync, running_sync, state
from tests.system.status.problems import wait_problem

TIMEOUT_S = 15
NO_PROCESS = "No sync process is running."
NO_HEARTBEAT = "The active sync process has stopped sending heartbeats."
OUTDATED = {"OutdatedSince": "2027-01-01T00:00:00Z", "OutdatedReason": "cannot list Pods\x1b[2J"}


@pytest.fixture(scope="module")
def node(module_server):
    return module_server(acl=True)


def reasons(server, query="consistent"):
    return {each["Cluster"]: each["Reason"] for each in server.get(f"/v1/kubernetes/syncs?{query}")}


def test_heartbeat_is_listed(node):
    sync = FakeSync(node, "listed")
    assert state(node, "listed") == {
        **{"Cluster": "listed", "Node": "k8s-listed", "State": "current", "Reason": ""},
        **{"Session": sync.session, "HeartbeatIndex": 0, "LastHeartbeat": None},
        **{"ForeignChangeIndex": 0, "Services": 0, "Instances": 0, "ErrorCount": 0},
    }
    before = datetime.now(UTC).replace(microsecond=0)
    sync.write_status(Services=3, Instances=7, ErrorCount=2)
    first = state(node, "listed")
    assert (first["Services"], first["Instances"], first["ErrorCount"]) == (3, 7, 2)
    assert before <= datetime.fromisoformat(first["LastHeartbeat"]) <= datetime.now(UTC)
    assert first["ForeignChangeIndex"] == first["HeartbeatIndex"] > 0
    sync.beat()
    assert state(node, "listed")["HeartbeatIndex"] > first["HeartbeatIndex"]
    assert node.get("/v1/kubernetes/syncs?cluster=unknown") == []


def test_other_transactions_are_not_heartbeats(node):
    sync = running_sync(node, "strict")
    before = state(node, "strict")
    check, set_node = sync.transaction()
    other_node = {"Node": {"Verb": "set", "Node": {"Node": "k8s-other", "Address": "127.0.0.1"}}}
    missing = {"KV": {"Verb": "get", "Key": "missing"}}
    for status, body in [
        (200, [set_node]),
        (200, [set_node, check]),
        (200, [check, other_node]),
        (409, [check, set_node, missing]),
    ]:
        assert node.request("PUT", "/v1/txn", body).status == status
    sync.release()
    assert node.request("PUT", "/v1/txn", sync.transaction()).status == 409
    sync.session = ""  # check-session accepts this for a free lock
    sync.beat()
    assert state(node, "strict")["HeartbeatIndex"] == before["HeartbeatIndex"]


def test_heartbeat_changes_nothing_and_wakes_nobody(server):
    node = server()
    sync = running_sync(node)
    paths = [
        *("catalog/nodes", "catalog/services", "catalog/service/web", "catalog/node/k8s-prod"),
        *("health/service/web", "health/node/k8s-prod", "health/state/any", "health/checks/web"),
        *("kv/?recurse", f"kv/{sync.lock}", "session/list", "routes"),
        "routes/render/nginx?allow_empty",
        *("x/events", "event/list", "x/list/instances?service=web"),
    ]
    paths = [f"/v1/{path}{'&' if '?' in path else '?'}" for path in paths]

    def responses():
        found = {path: node.request("GET", path) for path in paths}
        return {path: (r.headers["X-Consul-Index"], r.body) for path, r in found.items()}

    def wait(path, index):
        connection = node.connect()
        try:
            connection.request("GET", f"{path}index={index}&wait=5m")
            return connection.getresponse().status
        finally:
            connection.close()

    before = responses()
    with ThreadPoolExecutor(len(paths)) as pool:
        waiting = {path: pool.submit(wait, path, index) for path, (index, _) in before.items()}
        try:
            until("all queries block", lambda: blocked_queries(node) == len(paths))
            for _ in range(200):
                sync.beat()
            assert responses() == before
            assert [path for path, query in waiting.items() if query.done()] == []
            assert blocked_queries(node) == len(paths)
        finally:
            node.stop()


FOREIGN = {
    "node": ("register", {"Address": "10.9.9.9"}),
    "new-instance": ("register", {"Service": {"ID": "other", "Service": "other"}}),
    "instance": ("register", {"Service": {"ID": "web-1", "Service": "web", "Port": 81}}),
    "node-check": ("register", {"Check": {"CheckID": "own", "Status": "critical"}}),
    "status": ("register", {"Check": {"Status": "critical"}}),
    "output": ("register", {"Check": {"Status": "passing", "Output": "changed"}}),
    "deleted-check": ("deregister", {"CheckID": "web-1"}),
    "deleted-instance": ("deregister", {"ServiceID": "web-1"}),
    "deleted-node": ("deregister", {}),
}


@pytest.mark.parametrize("change", FOREIGN)
def test_foreign_change_is_detected(node, change):
    sync = running_sync(node, change)
    verb, body = FOREIGN[change]
    body = {"Node": sync.node, "Address": "127.0.0.1", "SkipNodeUpdate": change != "node"} | body
    if change in ("status", "output"):
        body["Check"] = body["Check"] | {"CheckID": "web-1", "ServiceID": "web-1", "Name": "Ready"}
    if verb == "deregister":
        del body["SkipNodeUpdate"]
    node.put(f"/v1/catalog/{verb}", body)
    sync.beat()
    detected = state(node, change)
    assert detected["ForeignChangeIndex"] == detected["HeartbeatIndex"]
    sync.beat()
    assert state(node, change)["ForeignChangeIndex"] == detected["ForeignChangeIndex"]


def test_own_writes_and_other_nodes_are_not_foreign_changes(node):
    sync = FakeSync(node, "own")
    sync.beat()
    first = state(node, "own")["ForeignChangeIndex"]
    for step in range(2):  # without and with checks on the node
        other = {"Node": "other", "Address": "10.0.0.1", "Service": {"Service": "web"}}
        node.put("/v1/catalog/register", other | {"Check": {"Name": "alive"}})
        node.put("/v1/catalog/deregister", {"Node": "other"})
        sync.register(instance=f"web-{step}")
    instance = {"ID": "web-0", "Service": "web"}
    sync.beat({"Service": {"Verb": "delete", "Node": sync.node, "Service": instance}})
    sync.release()
    sync.acquire()
    sync.beat()
    assert state(node, "own")["ForeignChangeIndex"] == first


def test_restore_is_a_foreign_change(server):
    node = server()
    sync = running_sync(node)
    snapshot = node.request("GET", "/v1/snapshot").body
    sync.register(instance="web-2")
    before = state(node)["ForeignChangeIndex"]
    node.put("/v1/snapshot", snapshot)
    sync.release()
    sync.acquire()
    sync.beat()
    assert state(node)["ForeignChangeIndex"] > before


def test_status_can_contain_anything(node):
    values = [b"", b"\xff\x00", b"[1]", b'{"Services": "3", "Instances": -1, "ErrorCount": 1e99}']
    for value in [*values, b"[" * 100_000]:
        node.put(f"/v1/kv/{PREFIX}/junk/status", value)
        found = state(node, "junk")
        assert (found["Services"], found["Instances"], found["ErrorCount"]) == (0, 0, 0)
    sync = FakeSync(node, "junk")
    for reason, expected in [
        ("cannot list <Pods>\n", "cannot list <Pods>\n"),
        ("é" * 1000, "é" * 255),
        (7, "The sync cannot read the Kubernetes API."),
    ]:
        sync.write_status(OutdatedSince="2027-01-01T00:00:00Z", OutdatedReason=reason)
        found = state(node, "junk")
        assert (found["State"], found["Reason"]) == ("outdated", expected)
    before = list(reasons(node))
    for key in ["status", "a/b/status", "Upper/status", "a%22b/.lock", "x" * 60 + "/status", "z/z"]:
        node.put(f"/v1/kv/{PREFIX}/{key}", "{}")
    assert list(reasons(node)) == before


def test_list_needs_both_keys(node):
    for cluster in ("shown", "half", "hidden"):
        running_sync(node, cluster)
    token = node.create_token(
        f'key_prefix "{PREFIX}/shown/" {{ policy = "read" }}\n'
        f'key "{PREFIX}/half/.lock" {{ policy = "read" }}'
    )
    assert [each["Cluster"] for each in node.get("/v1/kubernetes/syncs", token=token)] == ["shown"]
    assert node.get("/v1/kubernetes/syncs?cluster=hidden", token=token) == []


def gauges(server, cluster):
    text = server.request("GET", "/v1/agent/metrics?format=prometheus").text
    series = rf'^rollcall_kubernetes_sync_(\w+){{kubernetes_cluster="{cluster}"}} (\S+)$'
    return {name: float(value) for name, value in re.findall(series, text, re.MULTILINE)}


def test_metrics_follow_the_sync_until_it_is_purged(node):
    sync = FakeSync(node, "measured")
    assert gauges(node, "measured") == {"errors": 0, "outdated": 0}
    sync.write_status(ErrorCount=3, **OUTDATED)
    found = gauges(node, "measured")
    assert found.pop("heartbeat_age_seconds") >= 0
    assert found == {"errors": 3, "outdated": 1}
    labels = {"kubernetes_cluster": "measured"}
    gauge = {"Name": "rollcall.kubernetes_sync.outdated", "Value": 1, "Labels": labels}
    assert gauge in node.get("/v1/agent/metrics")["Gauges"]
    node.delete(f"/v1/kv/{PREFIX}/measured/?recurse")
    assert gauges(node, "measured") == {}


def test_console_and_explain_show_an_outdated_sync(server):
    node = server(acl=True)
    # Without Heartbeat in its status, a sync stays current however long the test runs.
    running_sync(node, "east", ErrorCount=2, Heartbeat=None)
    west = running_sync(node, "west", Heartbeat=None)
    running_sync(node, "east-2", Heartbeat=None).register("db", "db-1")
    paths = ["x/overview?", "x/service/web?", "x/explain?service=web&"]

    def outdated(path, **options):
        return [each["Cluster"] for each in node.get(f"/v1/{path}", **options)["OutdatedSyncs"]]

    assert [outdated(path) for path in paths] == [[]] * 3
    assert "sync" not in node.output("explain", "web")
    problem = wait_problem(node, "sync_errors", Subject="east")
    assert problem["Cause"].endswith("cluster east reports errors for 2 Services")

    west.write_status(Heartbeat=None, **OUTDATED)
    until("the warnings", lambda: [outdated(path) for path in paths] == [["west"]] * 3)
    assert outdated("x/service/db") == outdated("x/explain?service=db") == []
    index = state(node, "west")["HeartbeatIndex"]
    assert [outdated(f"{path}at={index}") for path in paths] == [[]] * 3

    explained = {each["Node"]: each for each in node.get("/v1/x/explain?service=web")["Instances"]}
    assert explained["k8s-west"]["In"] and "sync of cluster west" in explained["k8s-west"]["Why"]
    assert explained["k8s-east"]["Why"] == explained["k8s-east"]["Fix"] == ""
    one, overview = node.output("explain", "web"), node.output("explain")
    assert "rollcall kubernetes status -cluster=west" in one
    assert "Outdated Kubernetes sync" in overview
    for output in (one, overview):
        assert "cannot list Pods" in output and "\x1b" not in output

    # The instances of an expired cluster are critical.
    check = {"Node": west.node, "CheckID": "expired", "Name": "Expired", "Status": "critical"}
    west.beat({"Check": {"Verb": "set", "Check": check}})
    first = node.get("/v1/x/explain?service=web")["Instances"][0]
    assert (first["In"], first["Command"]) == (False, "rollcall kubernetes status -cluster=west")

    services, keys = (
        'service_prefix "" { policy = "read" }\n',
        'key_prefix "" { policy = "read" }\n',
    )
    without_keys = node.create_token(services + 'node_prefix "" { policy = "read" }')
    for path in paths:
        response = node.request("GET", f"/v1/{path}", token=without_keys)
        assert response.json()["OutdatedSyncs"] == [] and "cannot list" not in response.text
        assert "X-Consul-Results-Filtered-By-Acls" not in response.headers
    without_node = node.create_token(services + keys + 'node "k8s-east" { policy = "read" }')
    assert [outdated(path, token=without_node) for path in paths] == [["west"], [], []]


def test_free_lock_stays_outdated_through_a_restart(server, tmp_path):
    clocks = Clocks(tmp_path)
    node = server(env=clocks.env)
    running_sync(node, "held")
    running_sync(node, "dead").release()
    running_sync(node, "once", Once=True).release()
    running_sync(node, "previous", Heartbeat=None).release()
    pass_time(node, {node: clocks}, 60)
    node.restart()
    expected = {"dead": NO_PROCESS, "held": "", "once": "", "previous": NO_PROCESS}
    assert reasons(node) == expected


@pytest.mark.ci
def test_all_servers_and_agents_see_heartbeats(cluster, client_agent):
    servers = cluster()
    agent = client_agent(servers)
    sync = running_sync(agent)
    for _ in range(3):
        before = state(agent)["HeartbeatIndex"]
        sync.beat()
        expected = state(servers[0])
        assert expected["HeartbeatIndex"] > before
        for each in [*servers, agent]:
            assert state(each) == state(each, query="") == expected
        assert [state(each, query="stale") for each in servers] == [expected] * 3

    # The replayed heartbeat keeps its time.
    follower = servers.followers()[0]
    follower.kill()
    sync.server = servers.leader()
    sync.beat()
    expected = state(sync.server)
    follower.start()
    assert state(follower)["LastHeartbeat"] == expected["LastHeartbeat"]


@pytest.mark.ci
def test_sync_without_heartbeats_becomes_outdated(server):
    node = server()
    running_sync(node, "previous", Heartbeat=None)
    running_sync(node, "once", Once=True).release()
    FakeSync(node, "denied")  # it holds the lock, but cannot write
    running_sync(node, "dead").release()
    stuck = running_sync(node, "stuck")
    working = running_sync(node, "working")
    expected = {"previous": "", "once": "", "working": ""}
    expected |= {"denied": NO_HEARTBEAT, "dead": NO_PROCESS, "stuck": NO_HEARTBEAT}

    def is_expected():
        working.beat()
        return reasons(node) == expected

    until("the silent syncs are outdated", is_expected, timeout_s=8 * TIMEOUT_S, interval_s=0.5)
    stuck.beat()
    working.release()  # a takeover begins
    assert reasons(node) == expected | {"stuck": ""}


@pytest.mark.ci
def test_lost_quorum_is_not_counted_against_a_sync(cluster):
    servers = cluster()
    survivor = servers.leader()
    running_sync(survivor)
    others = servers.followers()
    for each in others:
        each.kill()
    deadline = time.monotonic() + TIMEOUT_S + 2
    while time.monotonic() < deadline:
        assert reasons(survivor, "stale") == {"prod": ""}
        time.sleep(0.5)  # the state must hold for longer than the timeout
    others[0].start()
    assert reasons(survivor) == reasons(others[0]) == {"prod": ""}


@pytest.mark.ci
def test_full_table_replaces_only_a_silent_sync(server):
    node = server()
    working = running_sync(node, "working")
    first = state(node, "working")["ForeignChangeIndex"]
    silent = [FakeSync(node, f"silent-{number}", working.session) for number in range(1023)]
    for start in range(0, len(silent), 32):
        batch = silent[start : start + 32]
        locks = [{"KV": {"Verb": "lock", "Key": s.lock, "Session": s.session}} for s in batch]
        working.beat(*locks)
        for sync in batch:
            sync.beat()
    late = FakeSync(node, "late")

    def is_recorded():
        working.beat()
        late.beat()
        return state(node, "late")["HeartbeatIndex"] > 0

    until("a replaced entry", is_recorded, timeout_s=8 * TIMEOUT_S, interval_s=0.5)
    assert state(node, "silent-0")["HeartbeatIndex"] == 0
    assert state(node, "working")["ForeignChangeIndex"] == first
    assert len(reasons(node)) == 1024
