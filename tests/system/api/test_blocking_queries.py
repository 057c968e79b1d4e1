"""Indexes, wait times and durations, as Consul's clients expect them."""

import base64
import contextlib
import re
from urllib.parse import quote

import pytest

from tests.support.gauges import blocked_queries
from tests.support.harness import until
from tests.system.api.raw_http import (
    INDEXED_READS,
    connect,
    expect,
    header,
    index_of,
    receive,
    send,
)

REGISTER = "/v1/agent/service/register"


@pytest.fixture(scope="module")
def node(module_server):
    return module_server(config={"session_ttl_min": "1ms"})


def current_index(server, path, status=200):
    return index_of(expect(server, status, "GET", path))


@pytest.mark.parametrize("target", INDEXED_READS)
def test_every_read_has_a_positive_index(node, target):
    response = node.request("GET", target)
    assert response.status in (200, 404)
    assert re.fullmatch("[1-9][0-9]*", header(response, "X-Consul-Index"))


def test_missing_key_has_an_empty_body(node):
    assert node.request("GET", "/v1/kv/absent").body == b""


def test_index_changes_only_with_its_resource(node):
    node.put("/v1/kv/own/a", "x")
    node.put(REGISTER, {"Name": "web"})
    key, service = (
        current_index(node, "/v1/kv/own/a"),
        current_index(node, "/v1/health/service/web"),
    )
    assert key == node.get("/v1/kv/own/a")[0]["ModifyIndex"]
    node.put("/v1/kv/own/b", "x")
    node.put(REGISTER, {"Name": "other"})
    assert current_index(node, "/v1/kv/own/a") == key
    assert current_index(node, "/v1/health/service/web") == service
    node.put(REGISTER, {"Name": "web", "Port": 1})
    assert current_index(node, "/v1/health/service/web") > service


@pytest.mark.parametrize(
    ("target", "status"),
    [
        ("/v1/kv/timeout/a", 200),
        ("/v1/kv/timeout/absent", 404),
        ("/v1/health/service/consul", 200),
        ("/v1/catalog/service/absent", 200),
    ],
)
def test_timeout_returns_the_same_index_and_the_full_body(node, target, status):
    node.put("/v1/kv/timeout/a", "x")
    first = expect(node, status, "GET", target)
    second = expect(node, status, "GET", f"{target}?index={index_of(first)}&wait=50ms")
    assert (index_of(second), second.body) == (index_of(first), first.body)


def test_index_zero_never_blocks(node):
    node.put("/v1/kv/zero", "x")
    expect(node, 200, "GET", "/v1/kv/?keys&index=0")
    expect(node, 200, "GET", "/v1/kv/?keys&index=0&wait=10m")


def test_restore_wakes_queries_with_a_lower_index(node):
    path = "/v1/kv/restored"
    node.put(path, "before")
    archive = expect(node, 200, "GET", "/v1/snapshot").body
    before = current_index(node, path)
    node.put(path, "after")
    blocking = f"{path}?index={current_index(node, path)}&wait=10m"
    with connect(node) as connection:
        send(connection, "GET", blocking)
        until("the query to block", lambda: blocked_queries(node) > 0, 30)
        expect(node, 200, "PUT", "/v1/snapshot", archive)
        assert index_of(receive(connection)) == before
    assert current_index(node, blocking) == before


def test_wait_accepts_go_durations(node):
    short = ["0.0297552323341369631234s", "0.001s", "1ms"]
    for wait in [*short, "1us", "1000ns", "1m", "1h2m3.5s", "120000ms", "15.0s", "15.000000s", "0"]:
        expect(node, 200, "GET", f"/v1/catalog/nodes?index=0&wait={wait}")
    expect(node, 200, "GET", "/v1/catalog/nodes?index=0&wait=")
    path = "/v1/kv/absent?keys"
    index = current_index(node, path, 404)
    for wait in [*short, "1000000ns"]:
        assert current_index(node, f"{path}&index={index}&wait={wait}", 404) == index, wait


@pytest.mark.parametrize("wait", ["abc", "1", "1 s", "1d", "--1s"])
def test_invalid_wait_is_rejected(node, wait):
    response = expect(node, 400, "GET", f"/v1/catalog/nodes?index=1&wait={quote(wait)}")
    assert response.text == "Invalid wait time"


def test_bodies_accept_go_durations_and_nanoseconds(node):
    def create_session(**fields):
        session = node.put("/v1/session/create", fields)["ID"]
        [info] = node.get(f"/v1/session/info/{session}")
        node.put(f"/v1/session/destroy/{session}")
        return info

    for ttl in ("15.0s", "15.000000s", "20.9755232334136963s", "120000ms"):
        info = create_session(TTL=ttl, LockDelay="0.001s")
        assert (info["TTL"], info["LockDelay"]) == (ttl, 1000000)
    assert create_session(LockDelay=2000000000)["LockDelay"] == 2000000000
    node.put(REGISTER, {"Name": "nanoseconds", "Check": {"TTL": 60000000000, "Status": "passing"}})


def test_disconnected_clients_release_their_queries(node):
    node.put("/v1/kv/watched", "x")
    index = current_index(node, "/v1/kv/watched")
    with contextlib.ExitStack() as stack:
        connections = [stack.enter_context(connect(node)) for _ in range(400)]
        for connection in connections:
            send(connection, "GET", f"/v1/kv/watched?index={index}&wait=10m")
        until("400 blocked queries", lambda: blocked_queries(node) == 400, 30)
        for connection in connections[:300]:
            connection.close()
        until("100 blocked queries", lambda: blocked_queries(node) == 100, 30)
        node.put("/v1/kv/watched", "y")
        for connection in connections[300:]:
            assert base64.b64decode(receive(connection).json()[0]["Value"]) == b"y"


def test_event_index_derives_from_the_id_and_fits_a_javascript_number(node):
    for _ in range(20):
        digits = node.put("/v1/event/fire/deploy")["ID"].replace("-", "")
        index = current_index(node, "/v1/event/list?name=deploy")
        assert index == int(digits[:16], 16) ^ int(digits[16:], 16)  # as in Consul's Go client
        assert index < 2**53
