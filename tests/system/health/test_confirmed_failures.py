"""Other servers confirm a failed probe before it changes a status or deregisters an instance."""

import re
import signal
import socket

import pytest

from tests.support.gauges import metric
from tests.support.harness import until
from tests.support.network import ip
from tests.support.probe_target import HANG, RESET, Target

CONFIG = {"check_deregister_interval_min": "1s"}


@pytest.fixture
def target():
    """A function that creates a Target, which is closed after the test."""
    targets = []

    def create(address="127.0.0.1"):
        targets.append(Target(address))
        return targets[-1]

    yield create
    for each in targets:
        each.close()


def check(**fields):
    return {"Interval": "1s", "Timeout": "2s", "Status": "passing", **fields}


def register(server, name, address, *checks):
    body = {"Name": "web", "ID": name, "Address": address, "Port": 80, "Checks": list(checks)}
    server.put("/v1/agent/service/register", body)


def owners(server, query=""):
    """Return the owning server of each instance of web."""
    entries = server.get(f"/v1/health/service/web{query}")
    return {entry["Service"]["ID"]: entry["Node"]["Node"] for entry in entries}


def status_of(server, name):
    checks = server.get("/v1/health/checks/web")
    return {each["Status"] for each in checks if each["ServiceID"] == name}


def confirmations(server, result):
    return metric(server, f'rollcall_check_confirmations{{result="{result}"}}')


def wait_for_refutations(server, count):
    goal = confirmations(server, "reached") + count
    until("other servers to succeed", lambda: confirmations(server, "reached") >= goal)


def wait_for_members(servers):
    def all_alive(server):
        return len(server.get("/v1/health/service/consul?passing")) == len(servers)

    until("all servers in the catalog", lambda: all(map(all_alive, servers)))


def assert_never_unhealthy(servers):
    for server in servers:
        assert not re.findall(r"Check status changed: .* to=(?:critical|warning)", server.log())


def test_real_failures_are_confirmed_and_deregistered(cluster, target):
    servers = cluster(config=CONFIG)
    wait_for_members(servers)
    targets = {name: target() for name in ("refused", "status", "timeout")}
    for name, each in targets.items():
        definition = check(HTTP=each.url, Timeout="500ms", DeregisterCriticalServiceAfter="1s")
        register(servers[0], name, "192.0.2.1", definition)
    targets["refused"].close()
    targets["status"].default = 404  # a target that responds with 5xx is not deregistered
    targets["timeout"].default = HANG
    until("the deregistrations", lambda: not owners(servers[0]))
    assert sum(confirmations(server, "failed") for server in servers) >= len(targets)


@pytest.mark.long
def test_instances_leave_a_server_that_cannot_reach_them(network, target):
    servers = network.cluster(3, config=CONFIG, acl=True)
    wait_for_members(servers)
    leader, (broken, other) = servers.leader(), servers.followers()
    web = target(network.add_host())
    http = check(HTTP=web.url, DeregisterCriticalServiceAfter="1s")
    tcp = check(TCP=f"{web.address}:{web.port}")
    register(broken, "http", web.address, http)
    register(broken, "both", web.address, http, tcp, {"TTL": "1h", "Status": "passing"})
    register(broken, "slow", web.address, {**http, "FailuresBeforeCritical": 2})
    session = broken.put(
        "/v1/session/create", {"NodeChecks": [], "ServiceChecks": [{"ID": "service:http"}]}
    )["ID"]

    network.cut(broken, web.address)
    until("the moves", lambda: broken.name not in owners(leader).values())
    assert len(owners(leader, "?passing")) == 3
    assert leader.get(f"/v1/session/info/{session}")
    until("the metric", lambda: metric(broken, "rollcall_check_moves") == 3)
    assert broken.wait_logged("fails on this server but succeeds on another")

    # A new instance starts as critical, and its owning server has never reached it.
    register(broken, "new", web.address, {**tcp, "Status": "critical"})
    until("a new owner", lambda: owners(leader, "?passing").get("new", broken.name) != broken.name)

    # The instances of a failed server are spread over the others, including the broken one.
    for number in range(8):
        register(other, f"spread-{number}", web.address, http)
    other.kill()
    until("the only good server", lambda: set(owners(leader).values()) == {leader.name})
    assert len(owners(leader, "?passing")) == 12
    assert_never_unhealthy(servers)


@pytest.mark.long
def test_three_of_five_servers_have_no_route(network, target):
    servers = network.cluster(5, config=CONFIG)
    wait_for_members(servers)
    web = target(network.add_host())
    endpoint = f"{web.address}:{web.port}"
    with socket.socket(type=socket.SOCK_DGRAM) as silent:
        silent.bind((web.address, web.port))
        register(servers[0], "http", web.address, check(HTTP=web.url))
        register(servers[1], "tcp", web.address, check(TCP=endpoint))
        register(servers[2], "udp", web.address, check(UDP=endpoint, Timeout="500ms"))
        routes = ("unreachable", "prohibit", "blackhole")
        for server, route in zip(servers[:3], routes, strict=True):
            ip([f"route add {route} {web.address}/32"], network.inside(server))
        good = {server.name for server in servers[3:]}
        until("the moves", lambda: set(owners(servers[4]).values()) <= good)
        assert_never_unhealthy(servers)

    # A silent UDP probe at a server without a path does not outweigh a refusal.
    ip([f"route del blackhole {web.address}/32"], network.inside(servers[2]))
    network.cut(servers[2], web.address)
    until("the UDP check to fail", lambda: status_of(servers[4], "udp") == {"critical"})


@pytest.mark.long
def test_instances_that_cannot_move_stay_healthy(network, target):
    servers = network.cluster(3, config={"use_client_address": False})  # for its node check
    wait_for_members(servers)
    owner, address = servers[0], network.add_host()
    first, second = target(address), target(address)
    first.behaviors = {owner.host: HANG}
    second.behaviors = {server.host: HANG for server in servers[1:]}
    # No server reaches both checks of split.
    register(owner, "split", address, check(HTTP=first.url), check(HTTP=second.url))
    # A move would end the session of bound, and change the target of a check of local.
    owner.put("/v1/agent/check/register", {"Name": "disk", "TTL": "1h", "Status": "passing"})
    register(owner, "bound", address, check(HTTP=target(address).url))
    session = owner.put(
        "/v1/session/create", {"NodeChecks": ["disk"], "ServiceChecks": [{"ID": "service:bound"}]}
    )["ID"]
    register(owner, "bound", address, check(HTTP=first.url))
    local = check(TCP=f"127.0.0.1:{owner.http_port}")
    register(owner, "local", address, check(HTTP=first.url), local)

    wait_for_refutations(owner, 6)
    assert owners(owner, "?passing") == dict.fromkeys(("split", "bound", "local"), owner.name)
    assert owner.get(f"/v1/session/info/{session}")
    assert_never_unhealthy(servers)

    first.default = 500
    until("the real failure", lambda: not owners(owner, "?passing"))


@pytest.mark.long
def test_external_checks_use_the_result_of_another_server(network, target):
    servers = network.cluster(3)
    wait_for_members(servers)
    web = target(network.add_host())
    ip([f"route add unreachable {web.address}/32"], network.inside(servers[0]))
    definition = {"HTTP": web.url, "Interval": "1s", "Timeout": "2s"}
    checks = [
        {"CheckID": f"db-{n}", "Name": "db", "Status": "passing", "Definition": definition}
        for n in range(24)
    ]
    meta = {"external-node": "true", "external-probe": "true"}
    node = {"Node": "db", "Address": web.address, "NodeMeta": meta, "Checks": checks}
    servers[0].put("/v1/catalog/register", node)
    wait_for_refutations(servers[0], 20)
    assert_never_unhealthy(servers)

    web.close()
    until("the real failure", lambda: len(servers[0].get("/v1/health/state/critical")) == 24)


@pytest.mark.long
def test_instance_that_rejects_only_its_owner_is_not_deregistered(network, target):
    servers = network.cluster(3, config=CONFIG)
    wait_for_members(servers)
    owner, address = servers[0], network.add_host()
    for name, behavior in (("forbidden", 403), ("reset", RESET)):
        web = target(address)
        web.behaviors = {owner.host: behavior}
        register(owner, name, address, check(HTTP=web.url, DeregisterCriticalServiceAfter="1s"))

    def moved():
        current = owners(owner, "?passing")
        return len(current) == 2 and owner.name not in current.values()

    until("the moves", moved)


@pytest.mark.long
def test_owner_publishes_nothing_while_no_server_can_confirm(network, target):
    servers = network.cluster(3, config=CONFIG)
    wait_for_members(servers)
    leader, (owner, other) = servers.leader(), servers.followers()
    web = target(network.add_host())
    register(owner, "web-1", web.address, check(HTTP=web.url, DeregisterCriticalServiceAfter="1s"))

    # Both other servers stall, so the instance cannot fail over either.
    for server in (leader, other):
        server.signal(signal.SIGSTOP)
    ip([f"route add unreachable {web.address}/32"], network.inside(owner))
    probes = metric(owner, "rollcall_check_probe_count")
    until("failed probes", lambda: metric(owner, "rollcall_check_probe_count") >= probes + 4)

    # One responsive server is enough.
    leader.process.send_signal(signal.SIGCONT)
    until("the move", lambda: owners(owner, "?stale&passing") == {"web-1": leader.name})
    assert_never_unhealthy(servers)


@pytest.mark.long
def test_mass_failure_stays_within_the_probe_limit(cluster, target):
    files, count = 512, 900
    servers = cluster(prefix=["prlimit", f"--nofile={files}"])
    wait_for_members(servers)
    web = target()
    for number in range(count):
        definition = check(HTTP=web.url, Interval="3s", Timeout="1s")
        register(servers[number % 3], f"web-{number}", "192.0.2.1", definition)
    web.default = HANG

    def all_critical():
        for server in servers:
            assert metric(server, "rollcall_check_running") <= files // 2
        return not owners(servers[0], "?passing")

    until("all checks to fail", all_critical)
    for server in servers:
        server.stop()  # with confirmations in progress
