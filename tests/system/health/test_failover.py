"""Cluster-owned instances stay available, and their checks resume, when their server fails.

FAILOVER_INSTANCES sets the number of instances. Recovery times are printed but not asserted.
"""

import concurrent.futures
import contextlib
import functools
import os
import random
import signal
import time

import pytest

from tests.support.availability import always_listed, repeating, request_once, wait_healthy
from tests.support.harness import until
from tests.support.ports import free_subnet
from tests.support.probe_target import Target

pytestmark = pytest.mark.ci

INSTANCES = int(os.environ.get("FAILOVER_INSTANCES", "60"))
REGISTER = "/v1/agent/service/register"
HEARTBEAT_INTERVAL_S, HEARTBEAT_CLIENTS = 5, 24
wait_for = functools.partial(until, timeout_s=30)


@pytest.fixture(scope="module")
def target():
    with contextlib.closing(Target(free_subnet() + "100")) as created:
        yield created


@pytest.fixture(scope="module")
def shared_servers(module_cluster):
    created = module_cluster(own_addresses=True)
    wait_healthy(created)
    return created


@pytest.fixture
def servers(cluster):
    created = cluster(own_addresses=True)
    wait_healthy(created)
    return created


def register(node, target, instance, check, service="web"):
    endpoint = {"Address": target.address, "Port": target.port}
    node.put(REGISTER, {"ID": instance, "Name": service, "Check": check, **endpoint})


def http_check(target, instance, interval="1s"):
    url = target.url + instance
    return {"HTTP": url, "Interval": interval, "Timeout": "30s", "Status": "passing"}


def owners(node, service):
    """Return the name of the owning server for each instance ID. No ID may appear twice."""
    entries = node.get(f"/v1/health/service/{service}")
    found = {entry["Service"]["ID"]: entry["Node"]["Node"] for entry in entries}
    assert len(found) == len(entries), f"{node.name} lists an instance twice"
    return found


def find_check(node, check_id):
    return next(c for c in node.get("/v1/health/checks/web") if c["CheckID"] == check_id)


def probed_since(target, instances, moment):
    return all(target.last_probed.get(f"/{instance}", 0) > moment for instance in instances)


def test_any_server_accepts_requests_for_an_instance(shared_servers, target):
    a, b, c = shared_servers

    def local_health(node):
        response = node.request("GET", "/v1/agent/health/service/id/solo")
        return response.status, response.json()["AggregatedStatus"]

    register(a, target, "solo", {"TTL": "60s"})
    assert owners(b, "web")["solo"] == a.name
    for node in (b, c, a):
        node.put(f"/v1/agent/check/warn/service:solo?note=by-{node.name}")
        check = find_check(a, "service:solo")
        # The catalog stores the output only when the status changes.
        assert (check["Status"], check["Output"]) == ("warning", f"by-{b.name}")
    b.put("/v1/agent/check/update/service:solo", {"Status": "passing", "Output": "up"})
    service = c.get("/v1/agent/service/solo")
    assert (service["ID"], service["Port"]) == ("solo", target.port)
    wait_for("a passing instance", lambda: local_health(c) == (200, "passing"))
    assert "solo" in a.get("/v1/agent/services") and "solo" not in b.get("/v1/agent/services")

    c.put("/v1/agent/service/maintenance/solo?enable=true&reason=test")
    wait_for("maintenance", lambda: local_health(b) == (503, "maintenance"))
    b.put("/v1/agent/service/maintenance/solo?enable=false")

    extra = {"ID": "extra", "Name": "extra", "ServiceID": "solo", "TTL": "60s", "Status": "passing"}
    b.put("/v1/agent/check/register", extra)
    assert find_check(c, "extra")["Node"] == a.name
    c.put("/v1/agent/check/deregister/extra")
    assert b.request("PUT", "/v1/agent/check/pass/extra").status == 404


def test_registration_through_another_server_moves_the_instance(shared_servers, target):
    a, b, c = shared_servers

    def create_index(node):
        services = (entry["Service"] for entry in node.get("/v1/health/service/web"))
        return next(service["CreateIndex"] for service in services if service["ID"] == "moving")

    register(a, target, "moving", {"TTL": "60s"})
    b.put("/v1/agent/check/update/service:moving", {"Status": "passing", "Output": "up"})
    created = create_index(a)
    register(b, target, "moving", {"TTL": "60s"})
    assert owners(c, "web")["moving"] == b.name
    assert create_index(c) == created
    check = find_check(c, "service:moving")
    assert (check["Node"], check["Status"], check["Output"]) == (b.name, "passing", "up")
    a.put("/v1/agent/check/fail/service:moving?note=down")
    c.put("/v1/agent/service/deregister/moving")
    assert "moving" not in owners(c, "web")
    assert a.request("PUT", "/v1/agent/service/deregister/moving").status == 404


@contextlib.contextmanager
def heartbeats(servers, instances):
    """Send heartbeats to random servers, and retry failures. None may meet an unknown check ID."""
    unknown, rng = [], random.Random(0)

    def send(instance):
        node = rng.choice([node for node in servers if node.running])
        path = f"/v1/agent/check/pass/service:{instance}?note=alive"
        response = request_once(node, "PUT", path, timeout_s=3)
        if response.status == 404:
            unknown.append((node.name, instance, response.text))
        return response.status == 200

    def send_all():
        for instance in instances:
            pool.submit(until, "an accepted heartbeat", functools.partial(send, instance))

    pool = concurrent.futures.ThreadPoolExecutor(HEARTBEAT_CLIENTS)
    try:
        with repeating(send_all, HEARTBEAT_INTERVAL_S):
            yield
    finally:
        pool.shutdown(cancel_futures=True)
    assert not unknown


def register_external_node(servers, target, check_ids):
    """Register a node without an agent in the catalog. The servers must probe its checks."""
    checks = [
        {
            "CheckID": check_id,
            "Name": check_id,
            "Status": "critical",
            "Definition": {"HTTP": target.url + check_id, "Interval": "1s"},
        }
        for check_id in check_ids
    ]
    meta = {"external-node": "true", "external-probe": "true"}
    body = {"Node": "printer", "Address": target.address, "NodeMeta": meta, "Checks": checks}
    servers[0].put("/v1/catalog/register", body)
    wait_for(
        "passing external checks",
        lambda: {c["Status"] for c in servers[1].get("/v1/health/node/printer")} == {"passing"},
    )


def kill_and_wait_for_takeover(victim, survivors, service):
    """Return the time of the kill, and the seconds until the survivors owned all instances."""
    killed = time.monotonic()
    victim.kill()
    wait_for(
        "the takeover of all instances",
        lambda: all(victim.name not in owners(node, service).values() for node in survivors),
    )
    return killed, time.monotonic() - killed


def restart_and_compare(servers, victim, service, instances):
    victim.start()
    wait_healthy(servers)
    for node in servers:
        assert set(owners(node, service)) == set(instances)


def crash_one_server(servers, victim, target, instances, probed, external):
    """Cluster-owned instances move to the survivors. A node-bound instance becomes critical."""
    survivors = [node for node in servers if node is not victim]
    role = "leader" if servers.leader() is victim else "follower"
    owned = [i for i, owner in owners(survivors[0], "web").items() if owner == victim.name]

    def marked_critical():
        checks = survivors[0].get(f"/v1/health/node/{victim.name}")
        return ("serfHealth", "critical") in [(c["CheckID"], c["Status"]) for c in checks]

    with always_listed(survivors, "web", instances, modes=("default", "stale")) as responses:
        killed, moved_s = kill_and_wait_for_takeover(victim, survivors, "web")
        wait_for("resumed probes", lambda: probed_since(target, probed, killed + 0.5))
        resumed = max((target.last_probed[f"/{i}"] for i in probed if i in owned), default=killed)
        wait_for("external probes", lambda: probed_since(target, external, killed + moved_s))
        wait_for("a critical serfHealth", marked_critical)
        (bound,) = survivors[0].get(f"/v1/health/service/bound-{victim.name}")
        assert "critical" in [check["Status"] for check in bound["Checks"]]
        restart_and_compare(servers, victim, "web", instances)
    print(
        f"{victim.name} ({role}): {len(owned)} instances moved in {moved_s:.2f} s, probes resumed "
        f"in {resumed - killed:.2f} s, none missing in {responses.total()} responses"
    )


def pause_one_follower(servers):
    """A paused server is marked critical once, and alive once."""
    victim = servers.followers()[0]

    def count(state):
        line = f"marking health {state}: member={victim.name}"
        return sum(node.log().count(line) for node in servers if node is not victim)

    critical, alive = count("critical"), count("alive")
    victim.signal(signal.SIGSTOP)
    wait_for("a critical serfHealth", lambda: count("critical") > critical)
    time.sleep(2)  # leaves time for flapping
    victim.signal(signal.SIGCONT)
    wait_healthy(servers)
    time.sleep(2)  # leaves time for flapping
    wait_healthy(servers)
    assert (count("critical"), count("alive")) == (critical + 1, alive + 1)


def test_instances_stay_listed_while_each_server_crashes_and_one_pauses(servers, target):
    probed = [f"http-{n}" for n in range(INSTANCES // 2)]
    reporting = [f"ttl-{n}" for n in range(INSTANCES - len(probed))]
    external = [f"external-{n}" for n in range(20)]
    for n, instance in enumerate(probed):
        register(servers[n % 3], target, instance, http_check(target, instance))
    for n, instance in enumerate(reporting):
        register(servers[n % 3], target, instance, {"TTL": "30s", "Status": "passing"})
    for node in servers:
        node.put(REGISTER, {"Name": f"bound-{node.name}"})
    with heartbeats(servers, reporting):
        wait_for("the first probes", lambda: probed_since(target, probed, 0))
        register_external_node(servers, target, external)
        for victim in servers:
            crash_one_server(servers, victim, target, probed + reporting, probed, external)
        with always_listed(servers, "web", probed + reporting):
            pause_one_follower(servers)


def test_a_thousand_instances_survive_the_crash_of_their_server(servers, target):
    victim, *survivors = servers
    instances = [f"many-{n}" for n in range(1000)]

    def register_one(instance):
        register(victim, target, instance, http_check(target, instance, "10s"), service="many")

    def replicated(node):
        return len(node.get("/v1/health/service/many?passing&stale")) == len(instances)

    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        list(pool.map(register_one, instances))
    wait_for("replication", lambda: all(map(replicated, survivors)))
    with always_listed(survivors, "many", instances) as responses:
        killed, moved_s = kill_and_wait_for_takeover(victim, survivors, "many")
        wait_for("resumed probes", lambda: probed_since(target, instances, killed))
        resumed = max(target.last_probed[f"/{instance}"] for instance in instances)
    restart_and_compare(servers, victim, "many", instances)
    print(
        f"{len(instances)} instances moved in {moved_s:.2f} s, probes resumed in "
        f"{resumed - killed:.2f} s, none missing in {responses.total()} responses"
    )


def test_lock_delay_survives_the_crash_of_the_leader(shared_servers):
    delay_s = 5
    leader, (follower, _) = shared_servers.leader(), shared_servers.followers()
    first, second = (
        follower.put("/v1/session/create", {"LockDelay": f"{delay_s}s"})["ID"] for _ in range(2)
    )

    def acquire(session):
        response = follower.request("PUT", f"/v1/kv/lock?acquire={session}")
        return (response.status, response.body) == (200, b"true")

    assert acquire(first)
    released = time.monotonic()  # the delay begins before the response, which waits for the disks
    follower.put(f"/v1/session/destroy/{first}")
    time.sleep(delay_s / 2)  # the leader fails in the middle of the lock delay
    leader.kill()
    wait_for("the lock", lambda: acquire(second))
    elapsed_s = time.monotonic() - released
    leader.start()
    wait_healthy(shared_servers)
    print(f"the lock was acquired after {elapsed_s:.2f} s")
    assert elapsed_s > delay_s


def test_node_scope_keeps_registrations_separate_for_each_server(cluster, target):
    servers = a, b, _ = cluster(own_addresses=True, config={"registration_scope": "node"})
    wait_healthy(servers)
    register(a, target, "solo", {"TTL": "60s"})
    assert b.request("PUT", "/v1/agent/check/pass/service:solo").status == 404
    register(b, target, "solo", {"TTL": "60s"})
    assert len(a.get("/v1/health/service/web")) == 2
