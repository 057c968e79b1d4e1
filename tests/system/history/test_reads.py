"""Reads with ?at= return the response that the same read returned at that index or time.

HISTORY_ROUNDS sets the number of random workloads. Round N uses the seed SEED + N.
"""

import os
import random
import re
import time
from datetime import UTC, datetime, timedelta
from urllib.parse import quote

import pytest

from tests.support.clock_shim import Clocks
from tests.support.harness import until
from tests.system.console.helpers import (
    HISTORY,
    LARGE_HISTORY,
    NO_HISTORY,
    REGISTER,
    add_instance,
    at,
    index_of,
    status_of,
    timestamp,
)
from tests.system.history.terminal import run_on_terminal

pytestmark = pytest.mark.ci

ROUNDS = int(os.environ.get("HISTORY_ROUNDS", "2"))
STEPS = 40
WORKLOAD_CONFIG = {**LARGE_HISTORY, "session_ttl_min": "10s"}
READS = [
    "/v1/catalog/services",
    "/v1/catalog/nodes",
    "/v1/catalog/service/web",
    "/v1/catalog/node/n1",
    "/v1/health/service/web",
    "/v1/health/service/api?passing",
    "/v1/health/state/critical",
    "/v1/health/state/any",
    "/v1/health/node/n2",
    "/v1/health/checks/web",
    "/v1/kv/?recurse",
    "/v1/kv/a/1",
    "/v1/session/list",
    "/v1/query",
    "/v1/routes",
    "/v1/routes/render/nginx?allow_empty",
    "/v1/routes/render/haproxy?allow_empty",
    "/v1/routes/render/openapi",
    "/v1/x/explain?service=web",
    "/v1/x/explain?service=api&as=dns",
]


def comparable(node, response):
    """Return the status and the body without the addresses of the server that responded."""
    body = re.sub(rb" -p \d+ ", b" ", response.body)
    return response.status, body.replace(node.http_address.encode(), b"SERVER")


def read(node, path):
    return comparable(node, node.request("GET", path))


def advance_index(node):
    """Write a marker key, and return the index of that write."""
    node.put("/v1/kv/zz", random.randbytes(4).hex())
    return index_of(node, "/v1/kv/zz")


def random_registration(node, rng):
    name, host = rng.choice(("web", "api", "db")), rng.randrange(1, 4)
    body = {
        "Node": f"n{host}",
        "Address": f"10.0.0.{rng.randrange(1, 5)}",
        "Service": {
            "Service": name,
            "ID": f"i{rng.randrange(4)}",
            "Port": rng.randrange(1, 9999),
            "Tags": [rng.choice("xyz")],
            "Meta": {"route-a": f"/{name}/{rng.randrange(3)}"},
        },
        "Check": {
            "CheckID": f"c{rng.randrange(4)}",
            "ServiceID": f"i{rng.randrange(4)}",
            "Name": "c",
            "Status": rng.choice(("passing", "warning", "critical")),
            "Output": "x" * rng.randrange(200),
        },
    }
    response = node.request("PUT", "/v1/catalog/register", body)
    # The check may refer to an instance that does not exist.
    assert response.status in (200, 404) or re.search("ServiceID|service", response.text)


def random_change(node, rng, sessions):
    def remove(method, path, body=None):
        assert status_of(node, method, path, body) in (200, 404), path

    key = f"/v1/kv/{rng.choice('ab')}/{rng.randrange(4)}"
    kind = rng.randrange(12)
    if kind < 4:
        node.put(key, str(rng.random()) * rng.choice((1, 40)))
    elif kind < 5:
        remove("DELETE", key)
    elif kind < 6:
        remove("DELETE", "/v1/kv/a?recurse")
    elif kind < 9:
        node.get("/v1/status/leader")
        random_registration(node, rng)
    elif kind < 10:
        name = f"n{rng.randrange(1, 4)}"
        target = rng.choice(({}, {"ServiceID": "i1"}, {"CheckID": "c2"}))
        remove("PUT", "/v1/catalog/deregister", {"Node": name, **target})
    elif sessions and kind < 11:
        remove("PUT", f"/v1/session/destroy/{sessions.pop()}")
    else:
        sessions.append(node.put("/v1/session/create", {"Behavior": "delete"})["ID"])
        node.put(f"{key}?acquire={sessions[-1]}", "held")


def assert_history_matches(node, recorded, indexes):
    for index in indexes:
        for path, original in recorded[index].items():
            response = node.request("GET", at(path, index))
            if response.status == 200:
                assert response.headers["X-Rollcall-At"] == str(index), path
            assert comparable(node, response) == original, f"{path} at index {index}"


def change_log(node, index):
    return [
        node.get(at(path, index)) for path in ("/v1/x/events?limit=1000", "/v1/x/kv-history/a/1")
    ]


@pytest.mark.parametrize("number", range(ROUNDS), ids="round{}".format)
def test_history_survives_restarts_and_a_snapshot_transfer(server, seed, tmp_path, number):
    node, rng = server(config=WORKLOAD_CONFIG), random.Random(seed + number)
    recorded, sessions = {}, []
    for step in range(STEPS):
        random_change(node, rng, sessions)
        index = advance_index(node)
        recorded[index] = {path: read(node, path) for path in READS}
        assert_history_matches(node, recorded, rng.sample(sorted(recorded), min(2, len(recorded))))
        if step % 15 == 14:
            (node.kill if rng.random() < 0.5 else node.stop)()
            node.start()
    assert_history_matches(node, recorded, sorted(recorded))

    last, archive = max(recorded), tmp_path / "all.snap"
    changes = change_log(node, last)
    node.output("snapshot", "save", "-history", archive)
    (tmp_path / "other").mkdir()
    other = server(config=WORKLOAD_CONFIG, name=node.name, directory=tmp_path / "other")
    for key in range(20):
        other.put(f"/v1/kv/a/{key}", "before the restore")
    other.put("/v1/snapshot?trust-health", archive.read_bytes())
    assert_history_matches(other, recorded, sorted(recorded))
    assert change_log(other, last) == changes
    random_change(other, random.Random(last), [])
    other.kill()
    other.start()
    assert_history_matches(other, recorded, sorted(recorded))


def test_at_accepts_a_timestamp_or_an_age(server, tmp_path):
    clocks = Clocks(tmp_path)
    node = server(config=LARGE_HISTORY, env=clocks.env)
    node.put("/v1/kv/k", "one")
    between = time.time() + 1
    clocks.shift(wall_s=50)
    node.put("/v1/kv/k", "two")
    for moment, value in (("-40000ms", "one"), (timestamp(between), "one"), ("0s", "two")):
        response = node.request("GET", at("/v1/kv/k?raw", quote(moment)))
        assert (response.status, response.text) == (200, value), moment
        assert response.headers["X-Rollcall-At-Time"] <= timestamp(time.time() + 51)[:19] + "Z"
    flags = (f"-http-addr={node.http_address}", f"-at={timestamp(between)}")
    assert node.output("kv", "get", *flags, "k", env=clocks.env) == "one\n"
    result = node.cli("kv", "delete", *flags, "k", env=clocks.env)
    assert result.returncode == 1 and b"history is read-only" in result.stderr
    assert status_of(node, "GET", "/v1/kv/k?at=-1h") == 410
    assert status_of(node, "GET", "/v1/kv/k?at=999999") == 410
    assert status_of(node, "GET", "/v1/kv/k?at=soon") == 400
    assert status_of(node, "GET", "/v1/coordinate/nodes?at=2") == 400


def test_time_formats_and_their_error_messages(server):
    node = server(config=HISTORY)

    def run(*args, status=0):
        return node.output(*args, status=status, env={"TZ": "UTC"})

    def get(moment, status=0):
        return run("kv", "get", f"-at={moment}", "app/limit", status=status)

    node.put("/v1/kv/app/limit", "100")
    time.sleep(0.05)  # separates the recorded time from the earlier write
    then = datetime.now(UTC)
    time.sleep(0.05)  # separates it from the next write
    for value in "012":
        node.put("/v1/kv/app/limit", value)
    day, clock = then.strftime("%Y-%m-%d"), then.strftime("%H:%M:%S.%f")[:-3]
    for moment in (clock, f"{day} {clock}", f"{day}T{clock}Z", f"{day} {clock} +00:00"):
        assert get(moment) == "100\n", moment
        assert node.get(at("/v1/kv/app/limit?raw", moment.replace(" ", "%20"))) == 100, moment
    # In a query string, an unescaped "+" is decoded as a space.
    assert node.get(at("/v1/kv/app/limit?raw", f"{day}T{clock}+00:00")) == 100
    tokyo = (then + timedelta(hours=9)).strftime("%H:%M:%S.%f")[:-3]
    assert run_on_terminal(node, "kv", "get", f"-at={tokyo}", "app/limit", zone="JST-9") == "100\n"

    assert "a time such as 14:03" in get("soon", status=1)
    assert "is in the future" in run("history", "-from=2199-01-01", status=1)
    assert "History is not retained for that time: it starts at" in get("-2d", status=1)
    assert "Index 99999 does not exist yet" in get(99999, status=1)

    output = run("kv", "undo", f"-to={clock}", "-note=a wrong script", "app/limit")
    assert "Restored 1 key" in output
    assert run("kv", "get", "app/limit") == "100\n" and "wrong script" in run("history")
    assert "No keys need to be reverted" in run("kv", "undo", f"-to={clock}", "app/limit")


def test_historical_dns_lookup_applies_acls(server):
    node = server(acl=True)
    add_instance(node, "web-1", Tags=["new"])
    index = node.get("/v1/health/service/web")[0]["Service"]["ModifyIndex"]
    add_instance(node, "web-2", node="n2")
    output = node.output("dig", "web.service.consul")
    assert "answers: 2" in output and "10.0.0.2" in output
    output = node.output("dig", f"-at={index}", "new.WEB.service.consul", "srv")
    assert "answers: 1" in output and "1 1 80 n1.node.dc1.consul." in output
    assert "10.0.0.1" in output
    assert node.get("/v1/x/dns?name=web.service.consul", token=None)["Answer"] == []
    for query, status in (
        ("name=web.service.consul&at=99999999", 410),
        ("", 400),
        ("name=a..b", 400),
        ("name=web.service.consul&type=X", 400),
    ):
        assert status_of(node, "GET", f"/v1/x/dns?{query}") == status, query


def test_size_limit_drops_the_oldest_history(server):
    node = server(config={"history": {"max_size": 1 << 20}})
    oldest = advance_index(node)
    for number in range(3000):
        node.put(f"/v1/kv/{number % 50}", random.randbytes(500).hex())
        if number == 2950:
            recent = advance_index(node)
            original = read(node, "/v1/kv/?recurse")
    status, body = read(node, at("/v1/kv/?recurse", oldest))
    assert status == 410 and b"it starts at index" in body
    assert read(node, at("/v1/kv/?recurse", recent)) == original


def test_lowered_size_limit_applies_without_a_write(server):
    node = server()
    oldest = advance_index(node)
    for _ in range(60):
        node.put("/v1/kv/large", random.randbytes(50_000).hex())
    recent = advance_index(node)
    node.config["history"] = {"max_size": 1 << 20}
    node.restart()
    until("the expiry", lambda: status_of(node, "GET", at("/v1/kv/zz", oldest)) == 410)
    assert status_of(node, "GET", at("/v1/kv/large", recent - 1)) == 200


def test_history_has_the_warmup_weights_of_that_time(server):
    node, path = server(), "/v1/routes/render/haproxy"
    for number, meta in ((1, {}), (2, {"warmup": "30s"})):
        body = {
            "Name": "web",
            "ID": f"web-{number}",
            "Address": f"10.0.0.{number}",
            "Port": 80,
            "Meta": {"route-a": "/web", **meta},
            "Check": {"TTL": "10m", "Status": "passing"},
        }
        node.put(REGISTER, body)
    indexes = {}

    def record_configuration():
        _, body = read(node, path)
        index = advance_index(node)
        if b"10.0.0.2" in body and read(node, path)[1] == body:
            indexes[body] = index
        return len(indexes) >= 3

    until("three different weights", record_configuration, interval_s=0.2)
    for body, index in indexes.items():
        assert read(node, at(path, index))[1] == body, index


def test_joining_server_receives_the_history(server):
    first = server(config={"raft_snapshot_threshold": 64})
    for number in range(400):
        first.put("/v1/kv/k", str(number))
        if number == 100:
            [entry] = first.get("/v1/kv/k")
    second = server(config={"bootstrap_expect": None, "retry_join": [first.server_address]})
    until("the latest value", lambda: second.request("GET", "/v1/kv/k?raw").text == "399", 40)
    assert second.wait_logged("Installed the state received from another server")
    for path in ("/v1/kv/k", "/v1/x/events", "/v1/catalog/nodes"):
        sent, received = (s.request("GET", at(path, entry["ModifyIndex"])) for s in (first, second))
        assert sent.status == received.status == 200 and sent.body == received.body, path
    assert first.get(at("/v1/kv/k", entry["ModifyIndex"])) == [entry]


def test_history_starts_again_after_it_was_disabled(server):
    node = server(config=LARGE_HISTORY)
    path = at("/v1/kv/zz", advance_index(node))
    node.config.update(NO_HISTORY)
    node.restart()
    advance_index(node)
    status, body = read(node, path)
    assert status == 410 and b"keeps no history" in body
    node.config.update(LARGE_HISTORY)
    node.restart()
    advance_index(node)
    assert status_of(node, "GET", path) == 410


def test_read_that_moves_to_a_thread_has_each_header_once(server):
    node = server()
    node.put("/v1/kv/key", b"1")
    index = node.request("GET", "/v1/kv/key").headers["X-Consul-Index"]
    response = node.request("GET", f"/v1/x/explain?service=consul&at={index}")
    assert (response.status, response.headers.get_all("X-Rollcall-At")) == (200, [index])
