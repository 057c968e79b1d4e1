"""Every method of Debian's python3-consul, with blocking queries, sessions and locks.

Version 0.7.1 changes state with GET in seven methods. Like Consul since 1.0, the server rejects
these requests with 405, and the methods return False.
"""

import inspect
import threading
import time

import pytest

from tests.support.harness import until

try:
    import consul
except ImportError:
    consul = None

pytestmark = [
    pytest.mark.long,
    pytest.mark.release,
    pytest.mark.skipif(consul is None, reason="the package python3-consul is not installed"),
]


@pytest.fixture
def client(node):
    return consul.Consul(port=node.http_port)


def test_key_value(client):
    kv = client.kv
    index, none = kv.get("nothing")
    assert none is None and int(index) >= 1
    for value in (b"text", "wörld".encode(), b""):
        assert kv.put("a/k é&1", value) is True
        assert kv.get("a/k é&1")[1]["Value"] == (value or None)
    assert kv.put("a/b/c", bytes([0, 255, 10]), flags=2**64 - 1) is True
    item = kv.get("a/b/c")[1]
    assert (item["Value"], item["Flags"]) == (bytes([0, 255, 10]), 2**64 - 1)
    assert kv.put("a/n", None) is True
    assert sorted(i["Key"] for i in kv.get("a/", recurse=True)[1]) == ["a/b/c", "a/k é&1", "a/n"]
    assert kv.get("a/", keys=True, separator="/")[1] == ["a/b/", "a/k é&1", "a/n"]
    assert kv.get("none/", recurse=True)[1] is None
    for how in ("stale", "consistent", "default"):
        assert kv.get("a/n", consistency=how)[1]
    with pytest.raises(consul.ConsulException, match="No path to datacenter"):
        kv.get("x", dc="elsewhere")


def test_check_and_set_and_delete(client):
    assert client.kv.put("a/b/c", "x") is True
    kv = client.kv
    assert kv.put("cas", "0", cas=0) is True
    assert kv.put("cas", "1", cas=0) is False
    at = kv.get("cas")[1]["ModifyIndex"]
    assert kv.put("cas", "1", cas=at) is True
    assert kv.delete("cas", cas=at) is False
    assert kv.delete("cas") is True
    assert kv.delete("a/", recurse=True) is True
    assert kv.get("a/", keys=True)[1] is None


def test_blocking_queries(node, client):
    kv, seen = client.kv, []
    kv.put("watched", "0")
    index = kv.get("watched")[0]

    def follow():
        other, at = consul.Consul(port=node.http_port), index
        while len(seen) < 5:
            at, item = other.kv.get("watched", index=at, wait="20s")
            seen.append(item["Value"])

    thread = threading.Thread(target=follow, daemon=True)
    thread.start()
    for n in range(1, 6):
        kv.put("watched", str(n))
        kv.put("bystander", str(n))
        until(f"change {n}", lambda n=n: len(seen) == n, 15)
    assert seen == [b"1", b"2", b"3", b"4", b"5"]
    index = kv.get("watched")[0]
    begun = time.monotonic()
    assert kv.get("watched", index=index, wait="500ms")[0] == index  # the wait expires
    assert time.monotonic() - begun >= 0.5


def test_sessions_and_locks(client):
    s, kv = client.session, client.kv
    a = s.create(name="a", ttl=10, lock_delay=0, behavior="delete")
    b = s.create("b", node="r1", checks=[], lock_delay=1)
    assert {i["ID"] for i in s.list()[1]} == {a, b}
    assert {i["ID"] for i in s.node("r1")[1]} == {a, b}
    assert s.info(a)[1]["TTL"] == "10s"
    assert s.info(b)[1]["LockDelay"] == 10**9
    assert s.renew(a)["ID"] == a
    assert kv.put("lock", "a", acquire=a) is True
    assert kv.put("lock", "b", acquire=b) is False
    assert kv.put("lock", "b", release=b) is False
    assert kv.get("lock")[1]["Session"] == a
    assert kv.put("lock", "", release=a) is True
    assert kv.put("lock", "b", acquire=b) is True
    assert s.destroy(b) is True
    assert kv.put("lock", "a", acquire=a) is False  # b's lock delay
    until("the end of the lock delay", lambda: kv.put("lock", "a", acquire=a), 15)
    assert s.destroy(a) is True
    assert kv.get("lock")[1] is None
    assert s.info(a)[1] is None
    with pytest.raises(consul.NotFound, match="not found"):
        s.renew(a)
    with pytest.raises(consul.ConsulException, match="invalid session"):
        kv.put("new", "", acquire=a)


def test_waiting_client_acquires_the_lock_of_an_expired_session(node, client):
    kv, got = client.kv, []
    owner = client.session.create(ttl=10, lock_delay=0)
    assert kv.put("leader", "one", acquire=owner) is True

    def candidate():
        c = consul.Consul(port=node.http_port)
        mine = c.session.create(ttl=60, lock_delay=0)
        index = None
        while not got:
            index, item = c.kv.get("leader", index=index, wait="10s")
            if "Session" not in item and c.kv.put("leader", "two", acquire=mine):
                got.append(mine)

    thread = threading.Thread(target=candidate, daemon=True)
    thread.start()
    until("the candidate to acquire the lock", lambda: got, 45)
    assert kv.get("leader")[1]["Session"] == got[0]
    assert kv.get("leader")[1]["LockIndex"] == 2


def test_status_and_coordinates(node, client):
    assert client.status.leader() == node.server_address
    assert client.status.peers() == [node.server_address]
    assert client.coordinate.datacenters()[0]["Datacenter"] == "dc1"
    index, nodes = client.coordinate.nodes()
    assert int(index) >= 1 and isinstance(nodes, list)
    assert [s["Leader"] for s in client.operator.raft_config()["Servers"]] == [True]


def put(client, path, **params):
    """Send the PUT request that newer versions send where 0.7.1 uses GET."""
    assert client.http.put(consul.base.CB.bool(), path, params=params)


def check_agent(node, client):
    a = client.agent
    assert a.self()["Config"]["NodeName"] == "r1"
    assert [m["Name"] for m in a.members()] == ["r1"]
    assert [m["Name"] for m in a.members(wan=True)] == ["r1.dc1"]
    assert a.maintenance(True, "why") is True
    assert a.checks()["_node_maintenance"]["Notes"] == "why"
    assert a.maintenance(False) is True
    assert a.checks() == {}
    assert a.join(node.server_address) is False
    assert a.force_leave("nobody") is False


def check_services(client):
    a, kinds = client.agent, consul.Check
    assert (
        a.service.register(
            "web",
            service_id="web/1",
            address="10.0.0.1",
            port=80,
            tags=["x"],
            check=kinds.ttl("10m"),
        )
        is True
    )
    assert (
        a.service.register(
            "web",
            service_id="web2",
            port=81,
            check=kinds.http("http://127.0.0.1:1/", "1h", timeout="1s", deregister="90m"),
        )
        is True
    )
    assert a.service.register("old", ttl="10m") is True  # the legacy form of a check
    assert sorted(a.services()) == ["old", "web/1", "web2"]
    assert a.services()["web/1"]["Tags"] == ["x"]
    assert a.service.maintenance("web2", True, "why") is True
    assert a.checks()["_service_maintenance:web2"]["Notes"] == "why"
    assert a.service.maintenance("web2", False) is True
    assert a.service.deregister("old") is False
    assert "old" in a.services()
    put(client, "/v1/agent/service/deregister/old")
    assert "old" not in a.services()


def check_checks(client):
    check, kinds = client.agent.check, consul.Check
    assert (
        check.register(
            "disk", kinds.tcp("127.0.0.1", 1, "1h", timeout="1s", deregister="90m"), notes="n"
        )
        is True
    )
    assert check.register("mem", check_id="m", service_id="web/1", ttl="10m") is True
    with pytest.raises(consul.ConsulException):
        check.register("s", kinds.script("true", "1h"))
    with pytest.raises(consul.ConsulException):
        check.register("d", kinds.docker("c", "/bin/sh", "true", "1h"))
    assert client.agent.checks()["m"]["ServiceName"] == "web"
    for call, verb, status in (
        (check.ttl_warn, "warn", "warning"),
        (check.ttl_fail, "fail", "critical"),
        (check.ttl_pass, "pass", "passing"),
    ):
        assert call("m", notes="x") is False
        put(client, f"/v1/agent/check/{verb}/m", note=status)
        got = client.agent.checks()["m"]
        assert (got["Status"], got["Output"]) == (status, status)
    assert check.deregister("disk") is False
    put(client, "/v1/agent/check/deregister/disk")
    assert "disk" not in client.agent.checks()


def check_catalog(client):
    cat = client.catalog
    assert (
        cat.register(
            "outside",
            "192.0.2.1",
            service={
                "service": "db",
                "id": "db1",
                "port": 5432,
                "tags": ["primary"],
                "address": "",
            },
            check={"name": "db", "checkid": "db", "status": "passing", "serviceid": "db1"},
        )
        is True
    )
    assert cat.datacenters() == ["dc1"]
    assert [n["Node"] for n in cat.nodes(near="_agent")[1]] == ["outside", "r1"]
    assert cat.services()[1] == {"consul": [], "db": ["primary"], "web": ["x"]}
    assert list(cat.node("outside")[1]["Services"]) == ["db1"]
    assert cat.node("none")[1] is None
    index, found = cat.service("db", tag="primary", near="r1")
    assert [(s["Node"], s["Address"], s["ServicePort"]) for s in found] == [
        ("outside", "192.0.2.1", 5432)
    ]
    assert cat.service("db", index=index, wait="100ms")[0] == index
    for how in ("stale", "consistent"):
        assert cat.nodes(consistency=how)[1] and cat.services(consistency=how)[1]


def check_health(client):
    h = client.health
    assert [e["Service"]["ID"] for e in h.service("web", passing=True)[1]] == []
    put(client, "/v1/agent/check/pass/service:web/1")
    index, found = h.service("web", passing=True, tag="x")
    assert [e["Service"]["ID"] for e in found] == ["web/1"]
    assert {c["CheckID"] for c in h.checks("web")[1]} == {"m", "service:web/1", "service:web2"}
    assert [c["CheckID"] for c in h.node("outside")[1]] == ["db"]
    assert {c["CheckID"] for c in h.state("critical")[1]} == {"service:web2"}
    assert h.state("any", near="r1")[1] != []
    threading.Timer(0.2, lambda: put(client, "/v1/agent/check/fail/m")).start()
    assert h.service("web", passing=True, index=index, wait="20s")[1] == []
    cat = client.catalog
    assert cat.deregister("outside", check_id="db") is True
    assert h.node("outside")[1] == []
    assert cat.deregister("outside", service_id="db1") is True
    assert cat.deregister("outside") is True
    assert [n["Node"] for n in cat.nodes()[1]] == ["r1"]


def check_events(client):
    e = client.event
    fired = e.fire("deploy", "v1", service="web", tag="x", node="r")
    e.fire("other")
    until("both events", lambda: len(e.list()[1]) == 2, 15)
    index, found = e.list("deploy")
    assert [(i["ID"], i["Payload"]) for i in found] == [(fired["ID"], b"v1")]
    threading.Timer(0.2, lambda: e.fire("deploy", "v2")).start()
    until(
        "the next event",
        lambda: (
            [i["Payload"] for i in e.list("deploy", index=index, wait="5s")[1]] == [b"v1", b"v2"]
        ),
        15,
    )


def check_prepared_queries(client):
    q = client.query
    created = q.create(
        "web",
        name="q",
        onlypassing=False,
        tags=["x"],
        ttl="5s",
        nearestn=1,
        datacenters=["dc1"],
        regexp="^q(.*)$",
    )
    assert [i["Name"] for i in q.list()] == ["q"]
    assert q.get(created["ID"])[0]["Service"]["Service"] == "web"
    assert q.execute("q-any")["Service"] == "web"
    assert q.explain("q-any")["Query"]["Name"] == "q"
    assert q.update(created["ID"], "db", name="q") is True
    assert q.execute("qq")["Nodes"] == []
    assert q.delete(created["ID"]) is True
    assert q.list() == []


def check_legacy_acls(client):
    """Consul 1.11 removed these endpoints. The library fails on a 404 without an index."""
    acl = client.acl
    for run in (
        acl.list,
        acl.create,
        lambda: acl.info("x"),
        lambda: acl.update("x"),
        lambda: acl.clone("x"),
        lambda: acl.destroy("x"),
    ):
        with pytest.raises(KeyError, match="x-consul-index"):
            run()


def public_methods(parent):
    """Yield (class, name) for the methods of all public classes that are nested in parent."""
    for class_name, nested in inspect.getmembers(parent, inspect.isclass):
        if not class_name.startswith("_"):
            for name, _ in inspect.getmembers(nested, inspect.isfunction):
                if not name.startswith("_"):
                    yield nested, name
            yield from public_methods(nested)


def track_calls(monkeypatch):
    """Return the names of the library's methods, as a set from which each call removes its own."""
    uncalled = set()

    def track(owner, name):
        method, title = getattr(owner, name), f"{owner.__qualname__}.{name}"
        uncalled.add(title)

        def tracked(*args, **kwargs):
            uncalled.discard(title)
            return method(*args, **kwargs)

        monkeypatch.setattr(owner, name, tracked)

    for owner, name in list(public_methods(consul.base.Consul)):
        track(owner, name)
    assert uncalled
    return uncalled


def test_every_method(node, client, monkeypatch):
    if not hasattr(consul.base, "CB"):
        pytest.skip("this version of the library has other methods")
    uncalled = track_calls(monkeypatch)
    test_check_and_set_and_delete(client)
    test_sessions_and_locks(client)
    test_status_and_coordinates(node, client)
    check_agent(node, client)
    check_services(client)
    check_checks(client)
    check_catalog(client)
    check_health(client)
    check_events(client)
    check_prepared_queries(client)
    check_legacy_acls(client)
    assert not uncalled
