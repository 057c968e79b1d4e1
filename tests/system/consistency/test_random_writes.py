"""Reads stay correct and blocking queries wake after random writes and server failures.

Each test repeats rounds for CONSISTENCY_SECONDS (by default, it runs one round). A failure names
the seed of its round, and SEED=N repeats that round. If CONSUL names a Consul binary, each query
that wakes on Consul must also wake on Rollcall, unless its node, service or checks are missing.
"""

import contextlib
import dataclasses
import itertools
import json
import os
import random
import re
import tempfile
import time
import uuid
from pathlib import Path

import dns.message
import dns.query
import dns.rdatatype
import pytest

from tests.support.harness import MANAGEMENT_TOKEN, Cluster, until
from tests.support.ports import free_subnet
from tests.system.consistency.blocking_queries import Queries, read_all
from tests.system.consistency.workload import (
    AGENT_NODE,
    GUEST_TOKEN,
    WAKE_S,
    WRITES,
    Writer,
    add_config_dir,
    as_guest,
    consul_reads,
    dns_questions,
    nonblocking_reads,
    rollcall_reads,
)

pytestmark = pytest.mark.ci

RESTORE_EVERY = 10  # writes
FAILURE_PROBABILITY = 0.1  # that a step kills or restarts a server instead of writing
NODE_ID = "11111111-2222-3333-4444-555555555555"
ACL = {
    "enabled": True,
    "default_policy": "deny",
    "tokens": {"initial_management": MANAGEMENT_TOKEN, "default": MANAGEMENT_TOKEN},
}
CONSUL_CONFIG = {
    "disable_update_check": True,
    "limits": {"http_max_conns_per_client": 5000},
    "ports": {"grpc": -1, "https": -1},
}
SERVER_PORT = re.compile(rb'"Port":[12]\d{4},')  # the range of free_ports()
UUID = re.compile(r"[0-9a-f]{8}-[0-9a-f-]{27}")
INDEXES = re.compile(rb'"(?:CreateIndex|ModifyIndex|Index)":\d+')
# A restore keeps the running server's own check.
OWN_HEALTH_TIME = re.compile(rb'("CheckID":"serfHealth".*?)"LastChange":"[^"]*"')


def round_seeds(seed):
    deadline = time.monotonic() + float(os.environ.get("CONSISTENCY_SECONDS", "0"))
    for each in itertools.count(seed):
        yield each
        if time.monotonic() >= deadline:
            return


def content(path, result):
    """Return the comparable part of a Result. A new order by distance is not a change."""
    if "near=" in path and result.body.startswith(b"["):
        rows = sorted(json.dumps(row, sort_keys=True) for row in json.loads(result.body))
        return result.status, rows
    return result.status, result.body


def read_normalized(server, path):
    """Read a path, without the ports and indexes that differ after a restore."""
    response = server.request("GET", path)
    body = response.body
    if response.status == 200 and path.endswith("/execute"):  # The order is random.
        found = response.json()
        found["Nodes"].sort(key=lambda entry: (entry["Node"]["Node"], entry["Service"]["ID"]))
        body = json.dumps(found, separators=(",", ":")).encode()
    body = OWN_HEALTH_TIME.sub(rb"\1", body)
    return response.status, INDEXES.sub(b"", SERVER_PORT.sub(b"", body))


def resolve(server, name, kind):
    """Return the response code and the sorted records, with duplicates but without TTLs."""
    question = dns.message.make_query(name, kind)
    response = dns.query.tcp(question, server.host, 30, server.dns_port, one_rr_per_rrset=True)
    records = []
    for rrset in response.answer + response.authority + response.additional:
        is_soa = rrset.rdtype == dns.rdatatype.SOA  # Its serial number is the time.
        records.append(f"{rrset.name} {rrset.rdtype} {rrset[0].mname if is_soa else rrset[0]}")
    return response.rcode(), sorted(records)


def assert_changes_woke(queries, before, after, context):
    """Return the number of changed results."""
    changed = {path for path in after if content(path, after[path]) != content(path, before[path])}
    blocked = queries.still_blocked(changed, WAKE_S)
    assert not blocked, f"{blocked} changed but did not wake; {context}"
    return len(changed)


def start_single(create_server, parent, **options):
    """Start a server named AGENT_NODE in a new directory."""
    directory = Path(tempfile.mkdtemp(dir=parent))
    node = create_server(start=False, name=AGENT_NODE, directory=directory, **options)
    add_config_dir(node)
    node.start()
    return node


def discard(node):
    node.stop()
    node.wipe()


@contextlib.contextmanager
def new_guest_token(*servers):
    """Yield the secret of a token that has the guest's policy on all servers, but no history."""
    accessor, secret = str(uuid.uuid4()), str(uuid.uuid4())
    token = {"AccessorID": accessor, "SecretID": secret, "Policies": [{"Name": "guest"}]}
    for server in servers:
        server.put("/v1/acl/token", token)
    yield secret
    for server in servers:
        server.delete(f"/v1/acl/token/{accessor}")


def assert_restore_is_equal(node, fresh, paths, context):
    """Restore the node's snapshot on the fresh server, and compare all reads."""
    archive = node.request("GET", "/v1/snapshot")
    assert archive.status == 200, archive.text
    fresh.put("/v1/snapshot?trust-health", archive.body)

    def compare(path):
        # Restored events would run their handlers again.
        expected = (200, b"[]") if path.startswith("/v1/event/") else read_normalized(node, path)
        assert read_normalized(fresh, path) == expected, f"{path}; {context}"

    for path in paths:
        if path.startswith("/v1/routes/render/") and GUEST_TOKEN in path:
            # The result depends on the token's earlier permissions, which a snapshot lacks.
            with new_guest_token(node, fresh) as secret:
                compare(path.replace(GUEST_TOKEN, secret))
        else:
            compare(path)
    for question in dns_questions():
        assert resolve(node, *question) == resolve(fresh, *question), f"{question}; {context}"


def assert_crash_changes_nothing(node, paths, context):
    before = {path: read_normalized(node, path) for path in paths}
    node.kill()
    node.start()
    time.sleep(0.3)  # The server updates its own catalog entry.
    for path, expected in before.items():
        assert read_normalized(node, path) == expected, f"{path} after a restart; {context}"


def names_absent_object(consul, path):
    """Consul wakes a query for a missing object when a neighbour in its index changes."""
    if found := re.match(r"/v1/health/(?:node|checks)/[^?]+", path):
        return not consul.get(found[0])
    found = re.match(r"/v1/(?:catalog|health)/(node|service)(?:-services)?/([^?]+)", path)
    return found and not consul.get(f"/v1/catalog/{found[1]}/{found[2]}")


def own_node(consul):
    return [node for node in consul.get("/v1/catalog/nodes") if node["Node"] == AGENT_NODE]


def repeat_on_consul(consul, consul_ids, write, response):
    """Send the write with Consul's own IDs. Return whether its status equals that of response."""
    path = UUID.sub(lambda found: consul_ids.get(found[0], found[0]), write.path)
    theirs = dataclasses.replace(write, path=path).send(consul)
    if path in ("/v1/session/create", "/v1/query") and response.status == theirs.status == 200:
        consul_ids[response.json()["ID"]] = theirs.json()["ID"]
    return theirs.status == response.status


def wakes_of_consul(consul, consul_queries, own_before):
    """Return the paths that a write woke, unless Consul also updated its own node."""
    while consul_queries.receive(0.05):
        pass
    if own_node(consul) != own_before:
        return set()
    woken = consul_queries.sockets.keys() - consul_queries.pending.keys()
    return {path for path in woken if not names_absent_object(consul, path)}


def run_single_round(start, seed, acl, consul_binary):
    rng = random.Random(seed)
    writer, history, changes = Writer(rng), [], 0
    config = {"node_id": NODE_ID} | ({"acl": ACL} if acl else {})
    node, consul, consul_ids = start(config=config), None, {}
    paths = consul_reads() + rollcall_reads()
    if acl:
        writer.policy_id = node.put("/v1/acl/policy", {"Name": "guest", "Rules": ""})["ID"]
        node.put("/v1/acl/token", {"SecretID": GUEST_TOKEN, "Policies": [{"ID": writer.policy_id}]})
        paths = as_guest(paths)
    if consul_binary:
        writer.reloads = False  # Consul updates its catalog seconds after a reload.
        writer.named_ports = False  # Consul 1.16 refuses them, so the two states would differ.
        consul = start(binary=consul_binary, config=CONSUL_CONFIG)
        time.sleep(5)  # Consul updates its own catalog entry.
    # Consul writes coordinates and its own node at unpredictable times.
    consul_paths = [p for p in consul_reads() if "coordinate" not in p and AGENT_NODE not in p]

    for number in range(1, WRITES + 1):
        write = writer.next()
        history.append(str(write))
        context = f"seed {seed}, write {number}, after {history[-3:]}"
        with contextlib.ExitStack() as stack:
            queries = stack.enter_context(Queries(node, paths))
            before = queries.block()
            if consul:
                own_before = own_node(consul)
                consul_queries = stack.enter_context(Queries(consul, consul_paths))
                consul_queries.block()
                time.sleep(0.01)  # lets Consul's queries block
            queries.wait_until_blocked(node)
            response = write.send(node)
            writer.record_ids(write, response.body)
            for question in rng.sample(dns_questions(), 10):
                resolve(node, *question)  # fills the cache with responses that can become stale
            if consul and repeat_on_consul(consul, consul_ids, write, response):
                woken = wakes_of_consul(consul, consul_queries, own_before)
                blocked = queries.still_blocked(woken, WAKE_S)
                assert not blocked, f"{blocked} woke only on Consul; {context}"
            changes += assert_changes_woke(queries, before, read_all(node, paths), context)
        if number % RESTORE_EVERY == 0:
            fresh = start(config=config)
            assert_restore_is_equal(node, fresh, paths + nonblocking_reads(), context)
            discard(fresh)

    durable = [path for path in paths + nonblocking_reads() if "event" not in path]
    assert_crash_changes_nothing(node, durable, context)
    discard(node)
    if consul:
        consul.kill()
    print(f"seed {seed}: {WRITES} writes, {changes} changed results")


@pytest.mark.parametrize("acl", [False, True], ids=["without-acls", "with-acls"])
def test_single_server(request, server, tmp_path, seed, acl):
    """Changes wake their queries, and reads are the same after a restore and after SIGKILL."""
    consul_binary = None if acl else os.environ.get("CONSUL")
    if consul_binary:
        request.getfixturevalue("network")  # Consul listens on all addresses.

    def start(**options):
        return start_single(server, tmp_path, **options)

    for each in round_seeds(seed):
        run_single_round(start, each, acl, consul_binary)


def wait_settled(servers):
    """Wait until the running servers agree on each server's health, and the state is stable."""
    running = [node for node in servers if node.running]

    def read(node, path):
        response = node.request("GET", path)
        return response.json() if response.status == 200 else None

    def reports_health(node, subject):
        checks = read(node, f"/v1/health/node/{subject.name}") or []
        statuses = [check["Status"] for check in checks if check["CheckID"] == "serfHealth"]
        return statuses == ["passing" if subject.running else "critical"]

    def is_stable():
        paths = ("/v1/health/state/any", "/v1/catalog/services", "/v1/session/list")
        before = [read(running[0], path) for path in paths]
        time.sleep(0.3)  # the state must not change during this time
        return before == [read(running[0], path) for path in paths]

    servers.leader()
    until("server health", lambda: all(reports_health(a, b) for a in running for b in servers), 40)
    until("a stable state", is_stable, 40)


def kill_or_restart(servers, candidate):
    """Restart the stopped server if there is one, or else kill candidate. Return a description."""
    stopped = next((node for node in servers if node.process is None), None)
    if stopped:
        stopped.start(wait=False)
    else:
        candidate.kill()
    wait_settled(servers)
    return f"the restart of {stopped.name}" if stopped else f"the kill of {candidate.name}"


def read_replica(node, paths):
    """Events are local, as in Consul. Read them after other reads have waited for the leader."""
    events = [path for path in paths if path.startswith("/v1/event/")]
    return read_all(node, [path for path in paths if path not in events]) | read_all(node, events)


def run_cluster_round(servers, seed):
    rng = random.Random(seed)
    writer, paths, changes = Writer(rng), consul_reads() + rollcall_reads(), 0
    writer.shares_ids = True
    wait_settled(servers)
    for _ in range(WRITES):
        target, observer = rng.sample([node for node in servers if node.process], 2)
        with Queries(observer, paths) as queries:
            before = queries.block()
            if rng.random() < FAILURE_PROBABILITY:
                step = kill_or_restart(servers, target)
            else:
                step = writer.next()
                writer.record_ids(step, step.send(target).body)
            context = f"seed {seed}, after {step}"
            results = {node: read_replica(node, paths) for node in servers if node.process}
            expected = results.pop(observer)
            changes += assert_changes_woke(queries, before, expected, context)
        for node, actual in results.items():
            for path in paths:
                assert content(path, actual[path]) == content(path, expected[path]), (
                    f"{path} differs between {node.name} and {observer.name}; {context}"
                )
    print(f"seed {seed}: {WRITES} steps, {changes} changed results")


def test_cluster(server, tmp_path, seed):
    """Changes wake queries on other servers, and all servers return the same results."""
    for each in round_seeds(seed):
        directory, subnet = Path(tempfile.mkdtemp(dir=tmp_path)), free_subnet()
        servers = Cluster(
            server(start=False, name=f"node{n}", host=f"{subnet}{n}", directory=directory)
            for n in (1, 2, 3)
        )
        for node in servers:
            add_config_dir(node)
        servers.start()
        run_cluster_round(servers, each)
        for node in servers:
            if node.running:
                node.kill()
            node.wipe()
