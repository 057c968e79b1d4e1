"""A client agent serves service lookups from its cache, with the same responses as a server."""

import contextlib
import re
import signal
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.harness import TIMEOUT_S, until
from tests.support.mounts import enter_mount_namespace, tmpfs
from tests.support.slow_link import SlowLink

READ_NODES = 'node_prefix "" { policy = "read" }\n'
READ_WEB = 'service "web" { policy = "read" }\n'
LOOKUPS = [
    "/v1/health/service/web",
    "/v1/health/service/WEB?passing",
    "/v1/health/service/web?tag=v1&filter=Service.Port==80",
    "/v1/health/service/web?node-meta=rack:a",
    "/v1/health/checks/web",
    "/v1/catalog/service/web",
    "/v1/health/service/missing",
]
WEB = LOOKUPS[0]
NO_HOLD = {"performance": {"rpc_hold_timeout": "100ms"}}
METRICS = {"telemetry": {"prometheus_retention_time": "1m"}}


def register(server, node, status="passing", name="web", **service):
    """Register an instance with one check through the catalog."""
    check = {"CheckID": f"{name}-up", "Name": "up", "Status": status, "ServiceID": name}
    body = {
        "Node": node,
        "Address": f"10.0.0.{len(node)}",
        "NodeMeta": {"rack": "a"},
        "Service": {"ID": name, "Service": name, "Port": 80, "Tags": ["v1"], **service},
        "Check": check,
    }
    server.put("/v1/catalog/register", body)


def register_local(agent, **service):
    check = {"CheckID": "own", "TTL": "10m", "Status": "passing"}
    body = {"ID": "own", "Name": "web", "Port": 81, "Check": check, **service}
    agent.put("/v1/agent/service/register", body)


def read(node, path, **options):
    """Return the status, index and body of a response."""
    response = node.request("GET", path, **options)
    return response.status, int(response.headers.get("X-Consul-Index", 0)), response.text


def assert_same_lookups(agent, server, **options):
    for path in LOOKUPS:
        assert read(agent, path, **options) == read(server, path, **options), path


def srv_records(node):
    answers = node.query("web.service.consul.", "SRV", tcp=True).answer
    return sorted(str(record) for answer in answers for record in answer)


def metric(node, name):
    text = node.request("GET", "/v1/agent/metrics?format=prometheus").text
    return float(re.search(rf"^{name}(?:_total)? (\S+)$", text, re.MULTILINE)[1])


def wait_disconnected(agent, path=WEB, **options):
    def disconnected():
        headers = agent.request("GET", path, **options).headers
        return headers.get("X-Consul-Knownleader") == "false"

    until("the agent to serve stale responses", disconnected)


@pytest.fixture
def background():
    """An executor for blocking queries."""
    with ThreadPoolExecutor(2) as executor:
        yield executor


def watch(background, node, path=WEB, **options):
    """Start a blocking query at the current index, and return its future."""
    index = read(node, path, **options)[1]
    return background.submit(read, node, f"{path}?index={index}&wait=30s", **options)


def test_responses_and_indexes_equal_those_of_the_server(server, client_agent):
    leader = server()
    agent = client_agent(leader)
    node_check = {"Node": "n1", "Address": "10.0.0.2", "Check": {"Name": "disk"}}
    changes = [
        lambda: register(leader, "n1"),
        lambda: register(leader, "n22", "warning", Weights={"Passing": 9, "Warning": 2}),
        lambda: register(leader, "n333", Meta={"warmup": "1h"}, Weights={"Passing": 10}),
        lambda: register_local(agent, Tags=["v1"]),
        lambda: register(leader, "n1", name="db"),
        lambda: agent.put("/v1/agent/check/warn/own?note=slow"),
        lambda: leader.put("/v1/catalog/register", node_check),
        lambda: agent.put("/v1/agent/maintenance?enable=true"),
        lambda: leader.put("/v1/catalog/deregister", {"Node": "n22"}),
        lambda: agent.put("/v1/agent/service/deregister/own"),
    ]
    for change in changes:
        change()
        assert_same_lookups(agent, leader)
        assert srv_records(agent) == srv_records(leader)


def test_blocking_queries_wake_on_remote_and_local_changes(server, client_agent, background):
    leader = server()
    agent = client_agent(leader)
    for change in (
        lambda: register(leader, "n1"),
        lambda: register_local(agent),
        lambda: agent.put("/v1/agent/check/fail/own"),
        lambda: register(leader, "n1", "critical"),
    ):
        waiting = watch(background, agent)
        change()
        assert waiting.result() == read(leader, WEB)


def test_cached_services_outlive_the_servers_and_a_restart(server, client_agent, background):
    leader = server()
    agent = client_agent(leader, config=NO_HOLD)
    register(leader, "n1")
    register_local(agent)
    before, records = read(agent, WEB), srv_records(agent)
    leader.kill()
    wait_disconnected(agent)
    assert read(agent, WEB) == before
    assert read(agent, "/v1/health/service/db")[0] == 500

    agent.stop()
    agent.start(wait=False)
    wait_disconnected(agent)
    assert read(agent, WEB) == before
    assert srv_records(agent) == records

    waiting = watch(background, agent)
    agent.put("/v1/agent/check/fail/own")
    _, local_index, body = waiting.result()
    assert local_index > before[1]
    assert '"critical"' in body

    waiting = watch(background, agent)
    leader.start()
    assert waiting.result()[1] != local_index
    until("equal responses", lambda: read(agent, WEB) == read(leader, WEB))
    assert '"critical"' in read(leader, WEB)[2]


@pytest.mark.long
def test_a_crash_discards_the_cache(server, client_agent):
    leader = server()
    agent = client_agent(leader, config=NO_HOLD)
    register(leader, "n1")
    assert len(agent.get(WEB)) == 1
    agent.restart()
    leader.put("/v1/catalog/deregister", {"Node": "n1"})
    assert agent.get(WEB) == []
    leader.kill()
    agent.kill()
    agent.start(wait=False)
    until("the agent to start", lambda: agent.get("/v1/agent/self"))
    assert read(agent, WEB)[0] == 500


def start_with_acls(server, client_agent, rules):
    """Return a server with two services, and an agent whose token has these further rules."""
    leader = server(acl=True)
    register(leader, "n1")
    register(leader, "n1", name="db")
    token = leader.create_token('node "host" { policy = "write" }\n' + rules)
    config = {**NO_HOLD, "node_name": "host", "acl": {"enabled": True, "tokens": {"agent": token}}}
    agent = client_agent(leader, acl=True, config=config, start=False)
    agent.name = "host"
    agent.start()
    return leader, agent, token


def set_rules(leader, token, rules):
    link = leader.get("/v1/acl/token/self", token=token)["Policies"][0]
    leader.put(f"/v1/acl/policy/{link['ID']}", {"Name": link["Name"], "Rules": rules})


def test_changes_of_a_token_apply_to_cached_lookups(server, client_agent, background):
    leader, agent, _ = start_with_acls(server, client_agent, READ_NODES + READ_WEB)
    token = leader.create_token(READ_NODES + READ_WEB)
    assert len(agent.get(WEB, token=token)) == 1
    for secret in (token, None, "unknown"):
        assert_same_lookups(agent, leader, token=secret)

    set_rules(leader, token, READ_NODES)
    assert agent.get(WEB, token=token) == []
    set_rules(leader, token, READ_NODES + READ_WEB)
    assert len(agent.get(WEB, token=token)) == 1

    waiting = watch(background, agent, token=token)
    leader.delete(f"/v1/acl/token/{leader.get('/v1/acl/token/self', token=token)['AccessorID']}")
    assert waiting.result()[0] == 403
    assert read(agent, WEB, token=token)[0] == 403


@pytest.mark.long
def test_the_agent_caches_only_services_that_its_token_may_read(server, client_agent, background):
    leader, agent, token = start_with_acls(server, client_agent, READ_NODES + READ_WEB)
    database = "/v1/health/service/db"
    assert read(agent, database) == read(leader, database)
    assert len(agent.wait_logged("cannot fill the cache", "service_prefix")) == 1

    waiting = watch(background, agent)
    set_rules(leader, token, 'node "host" { policy = "write" }')
    assert read(agent, WEB) == read(leader, WEB)
    register(leader, "n22")
    # The query is forwarded if it arrives after the change. It must never return an empty list.
    assert re.search('"n22"|removed from this agent', waiting.result()[2])

    leader.kill()
    until("an error for web", lambda: read(agent, WEB + "?stale")[0] == 500)
    assert read(agent, database + "?stale")[0] == 500


def test_a_lookup_is_forwarded_if_its_service_leaves_the_cache_meanwhile(server, client_agent):
    names = [f"service-{number}" for number in range(30)]

    def rules(readable):
        return READ_NODES + "".join(f'service "{n}" {{ policy = "read" }}\n' for n in readable)

    leader, agent, token = start_with_acls(server, client_agent, rules(names))
    with contextlib.closing(agent.connect()) as connection:
        while names:
            name = names.pop()
            path = f"/v1/health/service/{name}"
            register(leader, "n1", name=name)
            assert len(agent.get(path)) == 1
            # The agent then receives the request and the denial of the service at the same time.
            agent.signal(signal.SIGSTOP)
            set_rules(leader, token, 'node "host" { policy = "write" }\n' + rules(names))
            connection.request("GET", path, headers={"X-Consul-Token": agent.token})
            agent.signal(signal.SIGCONT)
            response = connection.getresponse()
            assert (response.status, response.read().decode()) == read(leader, path)[::2]


@pytest.mark.long
def test_a_new_token_is_valid_at_once_through_every_server(cluster, client_agent):
    servers = cluster(size=3, acl=True)
    leader = servers.leader()
    register(leader, "n1")
    tokens = {"agent": leader.token}
    agents = [client_agent(s, acl=True, config={"acl": {"tokens": tokens}}) for s in servers]
    for _ in range(30):
        token = leader.create_token(READ_NODES + READ_WEB)
        assert [len(agent.get(WEB, token=token)) for agent in agents] == [1, 1, 1]


def register_many(server, name, count):
    for first in range(0, count, 40):
        operations = []
        for number in range(first, min(first + 40, count)):
            node = f"node-{number}"
            service = {"ID": name, "Service": name, "Port": 80, "Tags": ["v1"]}
            check = {"Node": node, "CheckID": f"{name}-up", "Name": "up", "ServiceID": name}
            operations += [
                {"Node": {"Verb": "set", "Node": {"Node": node, "Address": "10.0.0.1"}}},
                {"Service": {"Verb": "set", "Node": node, "Service": service}},
                {"Check": {"Verb": "set", "Check": {**check, "Status": "passing"}}},
            ]
        server.put("/v1/txn", operations)


@pytest.mark.long
def test_one_change_of_a_large_service_is_a_small_update(server, client_agent):
    leader = server(config=METRICS)
    agent = client_agent(leader, config=METRICS)
    register_many(leader, "web", 2000)
    counter = "rollcall_agent_listener_update_bytes_total"
    names = metric(agent, "rollcall_client_cache_names")
    empty = metric(leader, counter)
    assert_same_lookups(agent, leader)
    assert metric(agent, "rollcall_client_cache_names") == names + 2  # web and missing
    filled = metric(leader, counter)

    check = {"Node": "node-7", "CheckID": "web-up", "Name": "up", "ServiceID": "web"}
    started = time.monotonic()
    leader.put("/v1/txn", [{"Check": {"Verb": "set", "Check": {**check, "Status": "critical"}}}])
    assert len(agent.get("/v1/health/checks/web?filter=Status==critical")) == 1
    elapsed_ms = (time.monotonic() - started) * 1000
    changed = metric(leader, counter)
    assert_same_lookups(agent, leader)
    print(f"2,000 instances: {filled - empty:.0f} B; one change: {changed - filled:.0f} B", end="")
    print(f", visible after {elapsed_ms:.0f} ms")
    assert changed - filled < 1000


@pytest.mark.long
def test_a_restore_reaches_the_cache(server, client_agent, background):
    leader = server()
    agent = client_agent(leader)
    register(leader, "n1")
    snapshot = leader.request("GET", "/v1/snapshot").body
    leader.put("/v1/catalog/deregister", {"Node": "n1"})
    register(leader, "n22")
    waiting = watch(background, agent)
    assert leader.request("PUT", "/v1/snapshot", snapshot).status == 200
    assert '"n1"' in waiting.result()[2]
    until("equal responses", lambda: all(read(agent, p) == read(leader, p) for p in LOOKUPS))


def fill_disk(path):
    with contextlib.suppress(OSError), path.open("wb", buffering=0) as file:
        while file.write(bytes(65536)):
            pass


@pytest.mark.long
def test_a_full_disk_does_not_end_the_agent(network, server, client_agent):
    if not enter_mount_namespace():
        pytest.skip("cannot create a mount namespace")
    leader = server()
    agent = client_agent(leader, start=False)
    with tmpfs(agent.data_dir, 16):
        agent.start()
        register(leader, "n1")
        register_local(agent)
        assert len(agent.get(WEB)) == 2
        fill_disk(agent.data_dir / "ballast")
        register_many(leader, "db", 2000)
        assert len(agent.get("/v1/health/service/db")) == 2000
        assert agent.wait_logged("Cannot cache a name", "no space left")
        for status in ("fail", "pass") * 100:
            agent.put(f"/v1/agent/check/{status}/own")
        register_many(leader, "web", 2000)
        assert_same_lookups(agent, leader)
        agent.stop()


def test_blocking_query_sees_an_adopted_change(server, client_agent):
    """The agent's own record and the service's index change in separate steps."""
    node = server()
    agent = client_agent(node)
    agent.put("/v1/agent/service/register", {"Name": "own"})
    url = "/v1/health/service/own"
    until("the instance", lambda: node.get(url) and agent.get(url))

    def watch(count):
        response = agent.request("GET", url)
        while len(response.json()) != count:
            response = agent.request("GET", f"{url}?index={response.headers['X-Consul-Index']}")

    with ThreadPoolExecutor(1) as pool:
        for undo in [False, True] * 20:
            watcher = pool.submit(watch, int(undo))
            agent.get(url)
            node.put("/v1/x/deregister", {"Service": "own", "IDs": ["own"], "Undo": undo})
            watcher.result()
            until("equal responses", lambda: agent.get(url) == node.get(url))
            indexes = {each.request("GET", url).headers["X-Consul-Index"] for each in (agent, node)}
            assert len(indexes) == 1


@pytest.fixture
def relayed(server):
    node = server(config={"advertise_addr": "127.0.0.2"})
    with SlowLink(node) as link:
        yield node, link


def test_later_change_never_gets_an_index_that_the_agent_has_shown(relayed, client_agent):
    """A restart would otherwise show the same index for two states."""
    node, link = relayed
    agent = client_agent(node, config={"retry_join": [link.address]})
    agent.put("/v1/agent/service/register", {"Name": "web"})
    until("the instance", lambda: node.get(WEB) and agent.get(WEB))

    def index(source, path=WEB):
        return int(source.request("GET", path).headers["X-Consul-Index"])

    is_in_flight, may_continue = threading.Event(), threading.Event()

    def hold_the_call(data):
        if b"call-in-flight" in data:
            is_in_flight.set()
            may_continue.wait(TIMEOUT_S)

    # The agent adopts a change only after the response to its call, and so after the update.
    link.on_data = hold_the_call
    agent.put("/v1/agent/check/register", {"Name": "call-in-flight", "TTL": "10m"})
    assert is_in_flight.wait(TIMEOUT_S)
    node.put("/v1/x/deregister", {"Node": agent.name, "Service": "web"})
    until("the update", lambda: index(agent, f"{WEB}?stale") == index(node))
    may_continue.set()
    until("an index of the agent's own", lambda: index(agent) > index(node))
    shown = index(agent)
    # The held call takes one index. The timeout ends before a periodic write takes another.
    until("its reservation", lambda: index(node, "/v1/snapshot") > shown, timeout_s=30)
    assert "serfHealth" in [check["CheckID"] for check in node.get(f"/v1/health/node/{agent.name}")]
    agent.kill()
    (agent.data_dir / "local-state.bin").unlink()  # it may not have saved the removal yet
    register(node, "other")
    agent.start()
    response = agent.request("GET", f"{WEB}?index={shown}")
    assert len(response.json()) == 1 and int(response.headers["X-Consul-Index"]) > shown
