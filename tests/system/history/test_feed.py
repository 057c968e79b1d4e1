"""The change feed: a subscriber has the server's state, wherever and whenever it reconnects."""

import contextlib
import http.client
import json
import random
import subprocess
import threading
import time
from collections import namedtuple
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import quote

import pytest

from tests.support.feed_client import FeedRejected, Subscriber
from tests.support.harness import until
from tests.system.console.helpers import NO_HISTORY, create_policy, create_token, set_node_check
from tests.system.history.bulk_keys import put_keys

pytestmark = pytest.mark.ci

STATUSES = ("passing", "warning", "critical")
SEVERITY = (*STATUSES, "maintenance", "away")
DISCONNECTED = (EOFError, OSError, http.client.HTTPException)
Name = namedtuple("Name", "Kind Service Node ID Key")


class Replica(Subscriber):
    """A subscriber that keeps whole entries, and checks the order of the changes."""

    def __init__(self, server, query, **options):
        self.changes = []  # the index of each change
        self.reset_index = self.lines = self.longest_line = 0
        super().__init__(server, query, **options)

    def item(self, line):
        return Name(*(line.get(field, "") for field in Name._fields)), line

    def process_line(self, text):
        self.lines += 1
        self.longest_line = max(self.longest_line, len(text))
        return super().process_line(text)

    def commit(self, index):
        assert index >= self.index, f"{self.query}: the index went back"
        if self.pending_reset:
            self.reset_index = index
        elif self.pending:
            assert index > self.index, f"{self.query}: duplicate change {self.pending}"
        if self.pending or self.pending_reset:
            self.changes.append(index)
        super().commit(index)

    def read_until(self, condition):
        deadline = time.monotonic() + 40
        while not condition():
            assert time.monotonic() < deadline, f"timed out at index {self.index}"
            self.read_line()

    def read_until_has(self, name):
        self.read_until(lambda: name in self.names())

    def read_until_closed(self):
        with pytest.raises((EOFError, ConnectionError, http.client.HTTPException)):
            self.read_until(lambda: False)

    def names(self):
        return {name.ID or name.Node or name.Key for name in self.items}

    def values(self):
        return {name.Key: entry["Value"] for name, entry in self.items.items()}

    def instances(self):
        """Return the entries in the form of expected_instances()."""
        omitted = ("Kind", "Service", "Node", "ID", "Why")
        return {
            name: {field: value for field, value in entry.items() if field not in omitted}
            for name, entry in self.items.items()
        }


@pytest.fixture
def subscribe():
    """A function that creates a Replica, which is closed after the test."""
    with contextlib.ExitStack() as stack:

        def create(server, query, **options):
            replica = stack.enter_context(contextlib.closing(Replica(None, query, **options)))
            if server:
                replica.connect(server)
            return replica

        yield create


def register(node, service, service_id, status="passing", host="n1"):
    body = {
        "Node": host,
        "Address": "10.0.0.1",
        "Service": {"Service": service, "ID": service_id, "Port": 80, "Tags": ["v1", "http"]},
        "Check": {
            "CheckID": f"c-{service_id}",
            "Name": "c",
            "ServiceID": service_id,
            "Status": status,
            "Output": "check output",
        },
    }
    node.put("/v1/catalog/register", body)


def register_many(node, host, count, **fields):
    services = [{"Service": "web", "ID": f"web-{n}", "Port": 80, **fields} for n in range(count)]
    writes = [{"Service": {"Verb": "set", "Node": host, "Service": each}} for each in services]
    for first in range(0, count, 50):
        node.put("/v1/txn", writes[first : first + 50])


def check_state(check):
    if check["Status"] == "critical":
        if check["CheckID"] == "serfHealth":
            return "away"
        if check["CheckID"].startswith(("_service_maintenance:", "_node_maintenance")):
            return "maintenance"
    return check["Status"]


def expected_instances(node, service):
    """Convert /v1/health/service to feed entries by the rules of docs/reference/feed.md."""
    expected = {}
    for entry in node.get(f"/v1/health/service/{service}"):
        instance, host = entry["Service"], entry["Node"]
        expected[Name("instance", instance["Service"], host["Node"], instance["ID"], "")] = {
            "Address": instance["Address"] or host["Address"],
            "Port": instance["Port"],
            "Tags": instance["Tags"] or [],
            "Meta": instance["Meta"] or {},
            "Weights": instance["Weights"],
            "State": max(map(check_state, entry["Checks"]), key=SEVERITY.index, default="passing"),
        }
    return expected


def expected_values(node, prefix):
    return {entry["Key"]: entry["Value"] for entry in node.get(f"/v1/kv/{prefix}?recurse")}


def random_write(rng):
    """Return the method, the path and the body of a write to a small catalog or to a key."""
    host, service = f"n{rng.randrange(4)}", rng.choice(("web", "api"))
    service_id, kind = f"i{rng.randrange(6)}", rng.randrange(10)
    if kind < 4:
        body = {
            "Node": host,
            "Address": f"10.0.{rng.randrange(3)}.1",
            "Service": {
                "Service": service,
                "ID": service_id,
                "Port": rng.randrange(1, 9),
                "Tags": rng.sample(["a", "b", 'ü"<'], 2),
                "Address": rng.choice(("", "10.9.9.9")),
                "Meta": {"v": str(rng.randrange(3))},
            },
            "Check": {
                "CheckID": f"c{service_id}",
                "Name": "c",
                "ServiceID": service_id,
                "Status": rng.choice(STATUSES),
                "Output": "x\ny",
            },
        }
        return "PUT", "/v1/catalog/register", body
    if kind < 6:
        check = {
            "CheckID": rng.choice(("serfHealth", "_node_maintenance", "disk")),
            "Name": "c",
            "Status": rng.choice(("passing", "critical")),
        }
        return "PUT", "/v1/catalog/register", {"Node": host, "Address": "10.0.0.1", "Check": check}
    if kind < 8:
        checks = ({"CheckID": each} for each in (f"c{service_id}", "disk", "_node_maintenance"))
        target = rng.choice(({"ServiceID": service_id}, *checks))
        return "PUT", "/v1/catalog/deregister", {"Node": host, **target}
    if kind == 8 and not rng.randrange(3):
        return "PUT", "/v1/catalog/deregister", {"Node": host}
    return rng.choice(("PUT", "PUT", "DELETE")), f"/v1/kv/k/{rng.randrange(5)}", str(rng.random())


def follow_with_interruptions(replica, servers, rng, finished):
    """Read a random number of lines from one random server after another until finished()."""
    while not finished(replica):
        with contextlib.suppress(*DISCONNECTED):
            replica.connect(rng.choice(servers))
            last = replica.lines + rng.choice((0, 1, 3, 10, 50, 200))
            # These lines can take as long as all writes, so the deadline starts after the last one.
            while replica.lines < last and not finished(replica):
                replica.read_line()


def test_subscribers_resume_at_any_server(cluster, subscribe, seed):
    servers, rng = cluster(own_addresses=True), random.Random(seed)
    queries = ("service=web", "service=api", "service=WEB", "", "key=k/", "service=web&key=k/1")
    replicas = [subscribe(None, query) for query in queries]
    final_index, aborted = float("inf"), threading.Event()

    def finished(replica):
        return replica.index >= final_index or aborted.is_set()

    with ThreadPoolExecutor(len(replicas)) as pool:
        try:
            readers = [
                pool.submit(
                    follow_with_interruptions, each, servers, random.Random(rng.random()), finished
                )
                for each in replicas
            ]
            for number in range(600):
                write = random_write(rng)
                rng.choice(servers).request(*write)
                if number % 200 == 100:
                    time.sleep(0.3)  # subscribers also resume while no write is in progress
            assert servers[0].put("/v1/kv/k/last", "x") is True
            servers[0].put("/v1/catalog/register", {"Node": "last", "Address": "10.0.0.1"})
            [last] = servers[0].get("/v1/catalog/nodes?filter=" + quote('Node == "last"'))
            final_index = last["ModifyIndex"]
            for reader in readers:
                reader.result(60)
        finally:
            aborted.set()

    web, api, uppercase, everything, keys, _ = replicas
    for replica, service in ((web, "web"), (api, "api"), (uppercase, "web")):
        assert replica.instances() == expected_instances(servers[1], service), replica.query
    assert web.instances() | api.instances() == {
        name: entry
        for name, entry in everything.instances().items()
        if name.Kind == "instance" and name.Service in ("web", "api")
    }
    assert keys.values() == expected_values(servers[2], "k/")

    # Equivalent queries yield the same changes from the later of their resets.
    start = max(web.reset_index, uppercase.reset_index)
    first, second = ([i for i in each.changes if i > start] for each in (web, uppercase))
    assert first == second and len(first) > 20


def test_change_to_one_of_2000_instances_is_small(server, subscribe):
    node = server()
    register_many(node, "node1", 2000, Tags=["v1", "http"], Meta={"version": "1.2.3"})
    replica = subscribe(node, "service=web")
    replica.read_until(lambda: len(replica.items) == 2000)
    replica.lines = replica.longest_line = 0
    register(node, "web", "web-77", "critical", host="node1")
    replica.read_until(lambda: len(replica.changes) > 1)
    until("one consumer", lambda: node.get("/v1/x/list/readers?service=web")["Total"] == 1, 40)
    entry = replica.items[Name("instance", "web", "node1", "web-77", "")]
    assert (entry["State"], entry["Why"]) == ("critical", "check output")
    assert replica.longest_line <= 500 and replica.lines <= 3


def test_feed_applies_acls_and_closes_when_permissions_change(server, subscribe):
    node = server(acl=True)

    def assert_forbidden(replica):
        with pytest.raises(FeedRejected) as rejection:
            replica.connect(node)
        assert rejection.value.args[0] == 403, replica.query

    for name in ("web", "api", "secret"):
        register(node, name, f"{name}-1")
    rules = 'node_prefix "" { policy = "read" } service "web" { policy = "read" }'
    policy, token = create_policy(node, "p", rules), create_token(node, "p")
    secret = token["SecretID"]
    for query, used_token in (("", None), ("service=api", secret), ("key=", secret)):
        assert_forbidden(subscribe(None, query, token=used_token))

    replica = subscribe(node, "", token=secret)
    register(node, "secret", "secret-2")
    register(node, "web", "web-2")
    replica.read_until_has("web-2")
    assert replica.names() == {"n1", "node1", "web-1", "web-2"}

    rules += ' service "api" { policy = "read" }'
    node.put(f"/v1/acl/policy/{policy['ID']}", {"Name": "p", "Rules": rules})
    replica.read_until_closed()
    resets = replica.resets
    replica.connect(node)
    replica.read_until(lambda: replica.resets > resets)
    assert replica.names() == {"n1", "node1", "web-1", "web-2", "api-1"}

    replica.connect(node)
    node.delete(f"/v1/acl/token/{token['AccessorID']}")
    replica.read_until_closed()
    assert_forbidden(replica)


def test_slow_subscriber_is_reset(server, subscribe):
    node = server()
    replica = subscribe(node, "key=")
    replica.read_until(lambda: replica.index > 0)
    for number in range(120):
        node.put(f"/v1/kv/k{number % 4}", f"{number:04}" * 100000)
    node.put("/v1/kv/last", "x")
    replica.read_until_has("last")
    assert replica.values() == expected_values(node, "")
    assert replica.resets > 1 and len(replica.changes) < 100


def test_concurrent_resumes_each_receive_their_missed_changes(server, subscribe):
    node = server()
    first = subscribe(node, "service=web")
    first.read_until(lambda: first.index > 0)
    for number in range(60):
        register(node, "web", f"web-{number % 7}", STATUSES[number % 3])
        register(node, "api", "api-1", STATUSES[number % 2])
    register(node, "web", "last")
    first.read_until_has("last")
    first.close()
    time.sleep(3)  # the server drops the changes from memory
    changes = first.changes
    starts = [changes[number * 17 % len(changes)] for number in range(5 * len(changes))]
    replicas = [subscribe(node, "service=web", index=start) for start in starts]
    register(node, "web", "later")
    for replica, start in zip(replicas, starts, strict=True):
        replica.read_until_has("later")
        assert replica.resets == 0, start
        assert replica.changes[:-1] == [index for index in changes if index > start]


@pytest.mark.parametrize("mode", ["", "&consistent"])
@pytest.mark.parametrize("other_keys", [0, 5000])  # a large state is rendered on a thread
def test_first_state_has_every_acknowledged_write(server, subscribe, mode, other_keys):
    """Subscribers of one query share a rendered state, which can be older than the write."""
    node = server()
    put_keys(node, "k/other/", other_keys)

    def write_and_subscribe(writer):
        for number in range(10):
            key = f"k/{writer}/{number}"
            node.put(f"/v1/kv/{key}", "v")
            replica = subscribe(node, f"key=k/{mode}")
            replica.read_until(lambda replica=replica: replica.reset_index)
            assert key in replica.names()
            replica.close()

    with ThreadPoolExecutor(3) as pool:
        list(pool.map(write_and_subscribe, range(3)))


def test_without_history_each_change_is_a_reset(server, subscribe):
    node = server(config=NO_HISTORY)
    register(node, "web", "web-1")
    replica = subscribe(node, "service=web")
    replica.read_until_has("web-1")
    register(node, "web", "web-2")
    replica.read_until_has("web-2")
    node.put("/v1/catalog/deregister", {"Node": "n1", "ServiceID": "web-1"})
    replica.read_until(lambda: "web-1" not in replica.names() and replica.resets > 2)
    assert replica.names() == {"web-2"} and replica.resets == 3


def test_restore_and_future_index_cause_a_reset(server, subscribe):
    node = server()
    register(node, "web", "web-1")
    archive = node.request("GET", "/v1/snapshot?history").body
    node.put("/v1/catalog/deregister", {"Node": "n1", "ServiceID": "web-1"})
    register(node, "web", "web-2")
    replica = subscribe(node, "service=web")
    replica.read_until_has("web-2")
    node.put("/v1/snapshot", archive)
    replica.read_until(lambda: replica.names() == {"web-1", "web-2"})
    assert replica.resets == 2
    ahead = subscribe(node, "service=web", index=replica.index + 1000000)
    assert json.loads(ahead.response.readline()) == {"Reset": True}


def test_deregistering_a_node_removes_its_1500_instances(server, subscribe):
    node = server()
    node.put("/v1/catalog/register", {"Node": "big", "Address": "10.0.0.1"})
    register_many(node, "big", 1500)
    replica = subscribe(node, "")
    items = replica.items
    replica.read_until(lambda: len(items) >= 1500)
    set_node_check(node, "big", "10.0.0.1", "serfHealth", "critical", Name="x")
    replica.read_until(
        lambda: all(items[name]["State"] == "away" for name in items if name.Service == "web")
    )
    node.put("/v1/catalog/deregister", {"Node": "big"})
    replica.read_until(lambda: not any(n.Service == "web" or n.Node == "big" for n in items))
    assert replica.resets == 1


def test_feed_command_resumes_after_a_restart(server):
    node, replica = server(), Replica(None, "")
    register(node, "web", "web-1")
    command = [node.binary, "feed", f"-http-addr={node.http_address}", "web"]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as process:
        try:
            replica.response = process.stdout
            replica.read_until_has("web-1")
            node.restart()
            register(node, "web", "web-2")
            replica.read_until_has("web-2")
        finally:
            process.kill()
    assert replica.names() == {"web-1", "web-2"} and replica.resets == 1


def server_sent_events(node, last_event_id, final_index):
    """Return the ID and the data of each event up to final_index."""
    headers = {"Accept": "text/event-stream", "Last-Event-ID": last_event_id}
    events, event_id, data = [], "", {}
    with contextlib.closing(node.connect(timeout_s=30)) as connection:
        connection.request("GET", "/v1/x/feed?service=web&from=1", headers=headers)
        response = connection.getresponse()
        assert response.headers["Content-Type"] == "text/event-stream"
        while not events or int(events[-1][0] or 0) < final_index:
            line = response.readline().decode()
            assert line, "the server closed the feed"
            field, _, value = line.rstrip("\n").partition(": ")
            if field == "data":
                data = json.loads(value)
            elif field == "id":
                event_id = value
            elif not field:
                events.append((event_id, data))
    return events


def test_server_sent_events_resume_from_the_last_event_id(server):
    node = server()
    register(node, "web", "web-1")
    index = node.get("/v1/catalog/service/web")[0]["ModifyIndex"]
    last_event_id, _ = server_sent_events(node, "", index)[-1]
    register(node, "web", "web-2")
    index = node.get("/v1/catalog/service/web")[1]["ModifyIndex"]
    events = server_sent_events(node, last_event_id, index)
    assert [data["ID"] for _, data in events if "ID" in data] == ["web-2"]


@pytest.mark.parametrize("count", [500, 5000])
def test_large_delete_is_one_change_at_its_own_index(server, subscribe, count):
    node = server()
    put_keys(node, "app/", count)
    node.put("/v1/kv/other", "1")
    before = node.get("/v1/kv/other")[0]["ModifyIndex"]
    live, resumed, unrelated = (subscribe(node, f"key={key}") for key in ("app/", "app/", "other"))
    for replica in (live, resumed, unrelated):
        replica.read_until(lambda replica=replica: replica.items)
    resumed.close()
    node.delete("/v1/kv/app/?recurse")
    node.put("/v1/kv/other", "2")
    resumed.connect(node)
    for replica in (live, resumed):
        replica.read_until(lambda replica=replica: not replica.items)
        assert (replica.changes[1:], replica.resets) == ([before + 1], 1)
    unrelated.read_until(lambda: unrelated.values() == {"other": "Mg=="})
    assert unrelated.resets == 1


def test_resumed_feed_does_not_return_a_purged_value(server, subscribe):
    node = server(config={"serving_threads": 1})
    live = subscribe(node, "key=app/")  # its channel buffers the recent lines
    live.read_until(lambda: live.resets == 1)
    index = live.index
    for value in ("leak", "safe"):
        node.put("/v1/kv/app/password", value)
    live.read_until(lambda: live.values() == {"app/password": "c2FmZQ=="})
    node.delete("/v1/x/kv-history/app/password")
    line = json.loads(subscribe(node, "key=app/", index=index).response.readline())
    assert (line["Value"], line["Purged"]) == (None, True)


def test_index_of_another_cluster_causes_a_reset_although_the_cluster_reaches_it(server, subscribe):
    node = server()
    node.put("/v1/kv/app/0", "x")
    replica = subscribe(node, "key=app/", index=node.get("/v1/kv/app/0")[0]["ModifyIndex"] + 3)
    replica.index = 0  # the reset goes back to this cluster's index
    for number in range(1, 10):
        node.put(f"/v1/kv/app/{number}", "x")
    replica.read_until_has("app/9")
    assert len(replica.items) == 10 and replica.resets == 1
