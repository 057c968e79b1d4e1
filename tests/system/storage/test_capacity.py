"""Writes at the limits of the state and with nearly full disks."""

import base64
import itertools
import os

import pytest

from tests.support.harness import Cluster, until
from tests.support.shims import compile_shim

pytestmark = pytest.mark.ci

MIB = 1 << 20
SMALL_STATE = {"limits": {"state_max_size": 16 * MIB}, "serving_threads": 1}
WEB = {
    "Name": "web",
    "ID": "web-1",
    "Address": "127.0.0.51",
    "Tags": ["a", "b"],
    "Meta": {"version": "1.0"},
    "Check": {"CheckID": "beat", "TTL": "1h", "Status": "passing"},
}
REGISTER = "/v1/agent/service/register"
KEY_NUMBERS = itertools.count()


def kv(verb, key, value=b"", **more):
    return {"KV": {"Verb": verb, "Key": key, "Value": base64.b64encode(value).decode(), **more}}


def status(server, path, body=None):
    return server.request("PUT", path, body).status


def adds_key(server, value=b"x"):
    result = status(server, f"/v1/kv/fill/{next(KEY_NUMBERS)}", value)
    assert result in (200, 507)
    return result == 200


def fill(server):
    until("the size limit", lambda: not all(adds_key(server, b"x" * 500_000) for _ in range(4)))


def catalog_entry(state, output=""):
    check = {"CheckID": "db", "Name": "db", "ServiceID": "db", "Status": state, "Output": output}
    return {"Node": "ext", "Address": "127.0.0.9", "Service": {"Service": "db"}, "Check": check}


def test_a_fast_writer_stops_near_the_limit(server):
    s = server(config={**SMALL_STATE, "serving_threads": 2})

    def add_on_any_thread():
        s.disconnect()
        return adds_key(s)

    assert all(add_on_any_thread() for _ in range(16))
    value = b"x" * (MIB // 2)
    stored = sum(len(value) for _ in range(64) if adds_key(s, value))
    assert 15 * MIB <= stored <= 18 * MIB
    assert not any(add_on_any_thread() for _ in range(16))


def test_all_threads_accept_writes_directly_after_a_deletion(server):
    s = server(config={"limits": {"state_max_size": 16 * MIB, "state_max_live": 1000}})

    def on_all_threads(path):
        results = set()
        for _ in range(16):
            s.disconnect()
            results.add(status(s, path))
        return results

    fill(s)
    assert on_all_threads("/v1/kv/new") == {507}
    s.delete("/v1/kv/fill/?recurse")
    assert on_all_threads("/v1/kv/new") == {200}

    checks = [{"CheckID": f"c{n}", "Name": "c"} for n in range(1010)]
    s.put("/v1/catalog/register", {"Node": "ext", "Address": "127.0.0.9", "Checks": checks})
    until("the limit", lambda: on_all_threads("/v1/session/create") == {507})
    s.put("/v1/catalog/deregister", {"Node": "ext"})
    assert on_all_threads("/v1/session/create") == {200}


def test_a_full_state_rejects_only_net_growth(server):
    s = server(config=SMALL_STATE, acl=True)
    s.put(REGISTER, WEB)
    s.put("/v1/catalog/register", catalog_entry("passing"))
    for key in ("a", "b", "c", "tree/1", "tree/2", "undo"):
        s.put(f"/v1/kv/{key}", b"x" * 200)
    s.put("/v1/kv/undo", b"x" * 300)
    policy = s.put("/v1/acl/policy", {"Name": "p", "Rules": 'key "a" { policy = "read" }'})
    token = s.put("/v1/acl/token", {"Policies": [{"ID": policy["ID"]}]})
    token_path = f"/v1/acl/token/{token['AccessorID']}"
    query = s.call("POST", "/v1/query", {"Name": "q", "Service": {"Service": "long-name"}})["ID"]
    fill(s)

    large = b"x" * 700
    rejected = [
        ("/v1/kv/a", b"x" * 201),
        ("/v1/kv/new", b""),
        (REGISTER, {**WEB, "ID": "web-2", "Check": None}),
        (REGISTER, {**WEB, "Tags": ["a", "b", "c"]}),
        ("/v1/agent/check/register", {"Name": "more", "TTL": "1h"}),
        ("/v1/acl/token", {}),
        ("/v1/txn", [kv("delete", "a"), kv("set", "new", large)]),
        ("/v1/txn", [kv("delete", "missing"), kv("set", "new")]),
        # The same freed bytes are claimed more than once.
        ("/v1/txn", [kv("delete", "a")] * 9 + [kv("set", "new", large)]),
        ("/v1/txn", [kv("set", "a")] * 9 + [kv("set", "a", large)]),
        ("/v1/txn", [kv("delete-tree", "tree/")] * 9 + [kv("set", "new", large)]),
        (
            "/v1/txn",
            [kv("delete-tree", "tree/"), kv("delete-tree", "t"), kv("set", "n", large * 2)],
        ),
        ("/v1/txn", [kv("delete-tree", "tree/"), kv("delete", "tree/1"), kv("set", "n", large)]),
    ]
    for path, body in rejected:
        assert status(s, path, body) == 507, (path, body)

    accepted = [
        ("/v1/kv/a", b"y" * 200),
        ("/v1/kv/a", b"y"),
        (REGISTER, WEB),
        (REGISTER + "?replace-existing-checks", {**WEB, "Check": {"CheckID": "new", "TTL": "1h"}}),
        ("/v1/agent/check/fail/new?note=a+longer+output", None),
        ("/v1/catalog/register", catalog_entry("critical", "connection refused")),
        ("/v1/txn", [kv("delete", "b"), kv("delete", "missing")]),
        ("/v1/txn", [kv("delete", "c"), kv("set", "d", b"x" * 200)]),
        ("/v1/txn", [kv("delete-tree", "tree/"), kv("set", "e", b"x" * 400)]),
        ("/v1/txn", [{"Check": {"Verb": "delete", "Check": {"Node": "ext", "CheckID": "db"}}}]),
        ("/v1/x/kv-undo/undo", None),
        (f"/v1/query/{query}", {"Name": "q", "Service": {"Service": "web"}}),
        (token_path, {"Policies": []}),
        ("/v1/catalog/deregister", {"Node": "ext"}),
        ("/v1/agent/service/deregister/web-1", None),
    ]
    for path, body in accepted:
        assert status(s, path, body) == 200, (path, body)
    s.delete(token_path)
    assert len(s.request("GET", "/v1/kv/undo?raw").body) == 200

    s.delete("/v1/kv/fill/?recurse")
    until("free space", lambda: adds_key(s))


def test_a_full_state_has_a_limited_reserve_for_locks_and_maintenance(server):
    s = server(config=SMALL_STATE)
    s.put(REGISTER, WEB)
    fill(s)

    session = s.put("/v1/session/create", {"TTL": "1h"})["ID"]
    assert s.put(f"/v1/kv/lock?acquire={session}", b"holder")
    assert status(s, f"/v1/kv/lock?acquire={session}", b"x" * 100_000) == 507
    assert status(s, f"/v1/kv/lock?release={session}", b"x" * 100_000) == 507
    assert s.put(f"/v1/kv/lock?release={session}", b"released")
    assert s.put(f"/v1/kv/lock?acquire={session}", b"holder")

    for _ in range(200):  # 25 MB, many times the reserve
        keys = [f"locks/{next(KEY_NUMBERS)}" for _ in range(32)]
        response = s.request(
            "PUT", "/v1/txn", [kv("lock", key, b"x" * 3900, Session=session) for key in keys]
        )
        if response.status != 200:
            break
    assert response.status == 507 and "reserve" in response.text

    assert s.put(f"/v1/kv/lock?acquire={session}", b"holder")
    s.put(f"/v1/session/renew/{session}")
    s.put("/v1/agent/service/maintenance/web-1?enable=true")
    s.put("/v1/agent/maintenance?enable=true")
    assert s.get("/v1/health/service/web?passing") == []


@pytest.mark.long
def test_an_instance_with_a_unique_id_can_move_in_a_full_state(cluster):
    first, second = cluster(2, config={**SMALL_STATE, "unique_service_ids": True})
    first.put(REGISTER, WEB, source=WEB["Address"])
    fill(second)
    second.put(REGISTER, {**WEB, "Address": "127.0.0.52"}, source="127.0.0.52")
    assert [s["ServiceAddress"] for s in first.get("/v1/catalog/service/web")] == ["127.0.0.52"]


def test_a_gateway_can_poll_a_full_state(server):
    s = server(config=SMALL_STATE)
    fill(s)
    path = "/v3/discovery:routes"
    body = {"node": {"id": "edge"}}
    version = s.call("POST", path, body)["version_info"]
    assert s.request("POST", path, {**body, "version_info": version}).status == 304


def test_the_limit_on_checks_allows_maintenance_and_repeated_registrations(server):
    s = server(config={"limits": {"state_max_live": 1000}, "serving_threads": 1})
    s.put(REGISTER, WEB)
    checks = [{"CheckID": f"c{n}", "Name": "c"} for n in range(1010)]
    s.put("/v1/catalog/register", {"Node": "ext", "Address": "127.0.0.9", "Checks": checks})
    until("the limit", lambda: status(s, "/v1/session/create") == 507)

    s.put(REGISTER, WEB)
    s.put("/v1/agent/service/maintenance/web-1?enable=true")
    s.put("/v1/txn", [kv("set", "key")])
    assert status(s, "/v1/agent/check/register", {"Name": "more", "TTL": "1h"}) == 507


@pytest.fixture
def small_disk(server, tmp_path):
    """A function that creates a server whose disk is nearly full while server.disk_low exists."""
    library = compile_shim("free_space_shim", tmp_path)

    def create():
        created = server(start=False, config={"serving_threads": 1})
        created.disk_low = created.directory / "disk-low"
        created.env = {
            "LD_PRELOAD": str(library),
            "SHIM_DISK_LOW": str(created.disk_low),
            "ASAN_OPTIONS": os.environ.get("ASAN_OPTIONS", "") + ":verify_asan_link_order=0",
        }
        return created

    return create


def unsettled_reason(server):
    return server.request("GET", "/v1/status/settled").json().get("Reason", "")


def rejects_growth(server):
    return status(server, f"/v1/kv/fill/{next(KEY_NUMBERS)}") == 507


def test_a_single_server_with_a_full_disk_rejects_growth(small_disk):
    s = small_disk()
    s.start()
    s.put(REGISTER, WEB)
    s.put("/v1/kv/key", b"one")
    s.disk_low.touch()
    until("the rejection", lambda: rejects_growth(s))

    assert status(s, "/v1/kv/key", b"two") == 507
    assert "disk" in unsettled_reason(s)
    until("the warning", lambda: "The disk is nearly full" in s.log())
    s.put(REGISTER, WEB)
    s.put("/v1/agent/service/maintenance/web-1?enable=true")
    s.delete("/v1/kv/key")

    s.disk_low.unlink()
    until("free space", lambda: adds_key(s) and not unsettled_reason(s))


@pytest.mark.parametrize("limit", ["disk", "state"])
def test_a_canary_can_be_rolled_back_at_a_limit(server, small_disk, limit):
    def report(index):
        return status(s, "/v1/routes/gateways/edge", {"Format": "nginx", "Index": index})

    def lookup(service):
        return [each["Service"]["ID"] for each in s.get(f"/v1/health/service/{service}?passing")]

    s = small_disk() if limit == "disk" else server(start=False, config=SMALL_STATE)
    s.start()
    for name, tag in itertools.product(("web", "api"), ("v1", "v2")):
        instance = {"Name": name, "ID": f"{name}-{tag}", "Tags": [tag], "Port": 80}
        s.put(REGISTER, instance | {"Meta": {"routes": f"/{name}/*"}})
    for shares in (("v1=100", "v2=0"), ("v1=95", "v2=5")):
        s.output("routes", "split", "web", *shares)
    assert report(1) == 200
    if limit == "disk":
        s.disk_low.touch()
    else:
        fill(s)
    until("the rejection", lambda: rejects_growth(s))

    s.output("routes", "split", "-undo", "web")
    for name in ("web", "api"):  # a repeated split, and a first one
        s.output("routes", "split", name, "v1=100", "v2=0")
        assert lookup(name) == [f"{name}-v1"]
    assert report(s.get("/v1/routes/split/api")["ModifyIndex"]) == 200
    assert "All gateways have applied it" in s.output("routes", "split", "-wait=30s", "web")

    unknown = {"Splits": [{"Tag": "v1", "Weight": 100}]}
    assert status(s, "/v1/routes/split/unknown?force", unknown) == 507
    large = unknown | {"Lookups": True, "Padding": "x" * 5000}
    assert status(s, "/v1/kv/routes/web/_split", large) == 507
    assert status(s, "/v1/kv/rollcall/gateways/other", b"x") == 507


@pytest.mark.long
def test_full_disks_reject_writes_only_when_the_quorum_depends_on_them(small_disk):
    servers = Cluster(small_disk() for _ in range(3))
    servers.start()
    until("a settled cluster", lambda: not any(map(unsettled_reason, servers)))
    full = servers.leader()
    second, third = servers.followers()

    full.disk_low.touch()
    until("the report", lambda: all(f"full: {full.name}" in unsettled_reason(s) for s in servers))
    until("another leader", lambda: servers.leader() is not full)
    assert full.wait_logged("The disk is nearly full")
    for s in servers:
        s.get("/v1/status/ready")
        s.put(REGISTER, WEB)
        s.put("/v1/agent/check/warn/beat")
        assert adds_key(s)

    second.disk_low.touch()
    for s in servers:
        until("the rejection", lambda s=s: rejects_growth(s))
    until("the last leader", lambda: servers.leader() is third)
    for s in servers:
        s.put(REGISTER, WEB)  # moves the instance, which is no growth

    second.disk_low.unlink()
    until("free space", lambda: all(map(adds_key, servers)))
    second.kill()
    until("the rejection", lambda: rejects_growth(third))
