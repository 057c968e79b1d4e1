"""Picks of the shared library follow splits, warm-up, warnings and failures at real servers."""

import ctypes
from collections import Counter
from ctypes import POINTER, byref, c_bool, c_char_p, c_size_t, c_uint16, c_uint32, c_void_p

import pytest

from tests.support.clock_shim import Clocks, pass_time
from tests.support.harness import ROOT, until

pytestmark = pytest.mark.ci

EREFUSED, ENOTFOUND = -6, -7
WAIT_MS = 60_000
BEFORE_THE_WAIT_ENDS_S = 25  # a blocking query of the library waits for 30 s
ANONYMOUS = "00000000-0000-0000-0000-000000000002"


def struct(**fields):
    return type("Struct", (ctypes.Structure,), {"_fields_": list(fields.items())})


Options = struct(
    size=c_size_t, addresses=c_char_p, token=c_char_p, datacenter=c_char_p, timeout_ms=c_uint32
)
Instance = struct(id=c_char_p)
Service = struct(
    size=c_size_t,
    **dict.fromkeys(("name", "id", "address"), c_char_p),
    **dict.fromkeys(("port", "weight"), c_uint16),
    **dict.fromkeys(("tags", "meta", "routes"), c_void_p),
    **dict.fromkeys(("http", "grpc"), c_char_p),
    **dict.fromkeys(("interval_ms", "ttl_ms", "forget_ms"), c_uint32),
    ports=c_void_p,
    tcp=c_char_p,
    **dict.fromkeys(("warmup_ms", "check_timeout_ms"), c_uint32),
    **dict.fromkeys(("successes", "warnings", "failures"), c_uint16),
    **dict.fromkeys(("check_tls", "check_tls_skip_verify"), c_bool),
    check_tls_server_name=c_char_p,
)


class Client:
    """A client with a discovery of the service web."""

    def __init__(self, address, tag=None):
        self.library = ctypes.CDLL(str(ROOT / "build/librollcall.so.0"))
        self.handle, self.discovery = c_void_p(), c_void_p()
        self.error = ctypes.create_string_buffer(512)
        options = Options(ctypes.sizeof(Options), address.encode(), timeout_ms=WAIT_MS)
        assert self.call("new", byref(options), byref(self.handle)) == 0
        discover = (self.handle, b"web", tag, None, None, byref(self.discovery))
        assert self.call("discover", *discover) == 0

    def call(self, name, *args):
        return getattr(self.library, f"rollcall_{name}")(*args, self.error)

    def picks(self, count, failing=None):
        """Count the picked IDs and error codes. Calls to the instance `failing` fail."""
        counts = Counter()
        for _ in range(count):
            instance = POINTER(Instance)()
            result = self.call("pick", self.discovery, byref(instance))
            result = result or instance.contents.id.decode()
            counts[result] += 1
            self.library.rollcall_report_call(instance, c_bool(result != failing))
            self.library.rollcall_release(instance)
        return counts

    def wait_picks(self, expected):
        until(f"the picks {expected}", lambda: self.picks(sum(expected.values())) == expected)

    def register(self, **fields):
        service, registration = Service(ctypes.sizeof(Service), **fields), c_void_p()
        assert self.call("register", self.handle, byref(service), byref(registration)) == 0
        assert self.call("registered", registration, WAIT_MS) == 0, self.error.value


@pytest.fixture
def connect():
    clients = []
    yield lambda node, tag=None: clients.append(Client(node.http_address, tag)) or clients[-1]
    for client in clients:
        client.library.rollcall_free(client.handle)


def register(node, name, status="passing", node_status="passing", **fields):
    service = {"ID": name, "Service": "web", "Port": 80, **fields}
    checks = [
        {"CheckID": "own", "Name": "own", "Status": status, "ServiceID": name},
        {"CheckID": "disk", "Name": "disk", "Status": node_status},
    ]
    body = {"Node": name, "Address": "10.0.0.1", "Service": service, "Checks": checks}
    node.put("/v1/catalog/register", body)


@pytest.mark.parametrize("path", ["server", "agent"])
def test_picks_follow_each_step_of_a_warm_up(server, client_agent, connect, tmp_path, path):
    clocks = Clocks(tmp_path)
    leader = server(env=clocks.env)
    node = leader if path == "server" else client_agent(leader)
    register(leader, "old")
    register(leader, "new", Meta={"warmup": "1h"})
    client = connect(node)
    for step in range(1, 6):
        client.wait_picks({"old": 50, "new": 10 * step})
        assert "WarmupPercent" not in node.request("GET", "/v1/health/service/web?passing").text
        pass_time(leader, {leader: clocks}, 721)


@pytest.mark.parametrize("path", ["server", "agent"])
def test_new_process_warms_up_although_no_check_has_failed(
    server, client_agent, connect, tmp_path, path
):
    def start_process():
        connect(node).register(name=b"web", address=b"127.0.0.1", port=80, warmup_ms=3_600_000)

    def entry():
        (found,) = leader.get("/v1/health/service/web?passing&balance")
        return found

    def percent():
        return entry().get("WarmupPercent", 100)

    clocks = Clocks(tmp_path)
    leader = server(env=clocks.env)
    node = leader if path == "server" else client_agent(leader)
    start_process()
    until("the instance", lambda: leader.get("/v1/health/service/web?passing"))
    pass_time(leader, {leader: clocks}, 721)
    until("the second step", lambda: percent() == 40)
    meta = entry()["Service"]["Meta"]
    start_process()
    until("the takeover", lambda: entry()["Service"]["Meta"] != meta)
    assert percent() == 20


def test_large_list_follows_a_warm_up(server, connect, tmp_path):
    """A server renders only the changed parts of such a list again."""
    clocks = Clocks(tmp_path)
    leader = server(env=clocks.env)
    others = [f"old-{n}" for n in range(150)]
    for name in others:
        register(leader, name)
    register(leader, "new", Meta={"warmup": "1h"})
    client = connect(leader)
    for step in (1, 2):
        client.wait_picks({**dict.fromkeys(others, 5), "new": step})
        pass_time(leader, {leader: clocks}, 721)


@pytest.mark.parametrize("path", ["server", "agent"])
def test_instances_with_a_warning_serve_only_if_none_passes(server, client_agent, connect, path):
    leader = server()
    node = leader if path == "server" else client_agent(leader)
    register(leader, "a", "warning", Weights={"Passing": 1, "Warning": 3})
    register(leader, "b", node_status="warning")
    register(leader, "c", node_status="critical")
    client = connect(node)
    client.wait_picks({"a": 6, "b": 2})
    assert node.get("/v1/health/service/web?passing") == []
    register(leader, "c")
    client.wait_picks({"c": 10})
    for name in "abc":
        register(leader, name, "critical")
    client.wait_picks({ENOTFOUND: 1})


def set_split(node, lookups=True, **percentages):
    groups = [{"Tag": tag, "Weight": weight} for tag, weight in percentages.items()]
    assert node.put("/v1/routes/split/web?force", {"Splits": groups, "Lookups": lookups}) is True


@pytest.mark.parametrize("path", ["server", "agent"])
def test_picks_follow_a_release_and_its_rollback(server, client_agent, connect, path):
    leader = server()
    node = leader if path == "server" else client_agent(leader)
    register(leader, "a", Tags=["v2"], Weights={"Passing": 4, "Warning": 1})
    register(leader, "b", Tags=["v2"])
    register(leader, "canary", Tags=["v3"])
    set_split(leader, v2=95, v3=5)
    client, tagged = connect(node), connect(node, b"v3")
    client.wait_picks({"a": 76, "b": 19, "canary": 5})
    set_split(leader, v2=50, v3=50)  # changes only the header
    client.wait_picks({"a": 40, "b": 10, "canary": 50})
    set_split(leader, v2=100, v3=0)
    client.wait_picks({"a": 80, "b": 20})
    assert tagged.picks(10) == {"canary": 10}

    register(leader, "a", "critical", Tags=["v2"])
    register(leader, "b", "warning", Tags=["v2"])
    client.wait_picks({"b": 100})
    register(leader, "b", "critical", Tags=["v2"])
    client.wait_picks({ENOTFOUND: 1})
    set_split(leader, lookups=False, v2=100, v3=0)
    client.wait_picks({"canary": 10})


def test_failing_instance_is_avoided_until_it_recovers(server, connect):
    node = server()
    for name in "ab":
        register(node, name)
    client = connect(node)
    assert 1 <= client.picks(1000, failing="a")["a"] < 10  # 9 trials need two minutes
    register(node, "c")
    client.wait_picks({"a": 10, "b": 10, "c": 10})


def test_refused_lookup_names_the_missing_permission(server, connect):
    client = connect(server(acl=True))
    assert client.picks(2) == {EREFUSED: 2}
    assert b"Permission denied" in client.error.value


def test_picks_follow_a_policy_that_changes_right_after_the_service(server, connect):
    node = server(acl=True)
    readable = 'service "web" { policy = "read" } node_prefix "" { policy = "read" } '
    policy = node.put("/v1/acl/policy", {"Name": "reader", "Rules": readable})
    node.put(f"/v1/acl/token/{ANONYMOUS}", {"Policies": [{"Name": "reader"}]})
    client = connect(node)
    for names in "ab", "cd", "ef":
        for name in names:  # the library pauses after the second of two quick changes
            register(node, name)
            until(name, lambda name=name: name in client.picks(10), interval_s=0.001)
        readable += "".join(f'node "{name}" {{ policy = "deny" }} ' for name in names)
        node.put(f"/v1/acl/policy/{policy['ID']}", {**policy, "Rules": readable})
        until("no instance", lambda: ENOTFOUND in client.picks(1), BEFORE_THE_WAIT_ENDS_S)


def test_definition_with_check_options_registers(server, connect):
    node = server()
    client = connect(node)
    common = {"name": b"web", "address": b"127.0.0.1", "port": node.http_port, "tcp": b""}
    client.register(**common, id=b"plain", interval_ms=1000, warmup_ms=3_600_000, successes=2)
    client.register(
        **common,
        id=b"tls",
        http=b"/v1/status/leader",
        grpc=b"/",
        check_timeout_ms=700,
        warnings=2,
        failures=3,
        check_tls=True,
        check_tls_skip_verify=True,
        check_tls_server_name=b"web.example",
    )
    client.wait_picks({"plain": 5})
    (entry,) = node.get("/v1/health/service/web?passing&balance")
    assert entry["WarmupPercent"] == 20
    checks = node.get("/v1/agent/checks")
    assert {name: (check["Type"], check["Timeout"]) for name, check in checks.items()} == {
        "plain-tcp": ("tcp", "1s"),
        **{f"tls-{kind}": (kind, "700ms") for kind in ("http", "grpc", "tcp")},
    }
