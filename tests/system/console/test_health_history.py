"""Timelines, the histogram and flapping, which the console derives from the change log."""

import itertools
import random
import time
from datetime import datetime

import pytest

from tests.support.harness import until
from tests.system.console.helpers import (
    LARGE_HISTORY,
    REGISTER,
    add_instance,
    at,
    index_of,
    set_node_check,
)

pytestmark = pytest.mark.ci

STATES = ["passing", "warning", "critical", "maintenance", "away"]


def marker(server):
    """Return the index of a write whose time differs from the time of every other write."""
    time.sleep(0.003)  # separates the timestamps of the writes
    server.put("/v1/kv/marker", str(time.time()))
    time.sleep(0.003)  # separates the timestamps of the writes
    return index_of(server, "/v1/kv/marker")


def instances(server, query=""):
    return server.get(f"/v1/x/list/instances?service=web&from=-1h{query}")["Rows"]


def histogram(server, query=""):
    result = server.get(f"/v1/x/tape?n=1&service=web{query}")
    return result["Critical"][0], result["Warning"][0]


def random_change(server, rng):
    node, service_id = f"n{rng.randrange(3)}", f"i{rng.randrange(3)}"
    status = rng.choice(("passing", "passing", "warning", "critical"))
    kind = rng.randrange(10)
    if kind < 6:
        check = {"CheckID": f"{service_id}-{rng.randrange(2)}", "ServiceID": service_id}
        body = {"Node": node, "Address": "10.0.0.1", "Check": {**check, "Status": status}}
        server.put(
            "/v1/catalog/register", {**body, "Service": {"Service": "web", "ID": service_id}}
        )
    elif kind < 8:
        check_id = rng.choice(("serfHealth", "disk", "_node_maintenance"))
        set_node_check(server, node, "10.0.0.1", check_id, status)
    else:
        targets = (
            {"ServiceID": service_id},
            {"CheckID": f"{service_id}-0"},
            {"CheckID": "disk"},
            {},
        )
        server.request("PUT", "/v1/catalog/deregister", {"Node": node, **rng.choice(targets)})


def test_timelines_and_histogram_match_the_observed_states(server, seed):
    node, rng = server(config=LARGE_HISTORY), random.Random(seed)
    observed, periods = {}, []  # the states of each instance since its registration
    for _ in range(120):
        random_change(node, rng)
        rows = {(row["Node"], row["ID"]): row for row in instances(node)}
        observed = {key: [*observed.get(key, []), row["State"]] for key, row in rows.items()}
        for key, row in rows.items():
            expected = [state for state, _ in itertools.groupby(observed[key])]
            assert [STATES[step[1]] for step in row["History"]] == expected[-40:], key
        states = [row["State"] for row in rows.values()]
        counts = states.count("critical") + states.count("away"), states.count("warning")
        periods.append((f"&from={marker(node)}&to={marker(node)}", counts))
    for period, counts in periods:
        assert histogram(node, period) == counts, period


def test_timeline_starts_at_the_registration(server):
    node = server(config=LARGE_HISTORY)
    for status in ("critical", "passing"):
        set_node_check(node, "n1", "10.0.0.1", "disk", status)
    add_instance(node, "web-1", status="critical")
    node.put("/v1/catalog/deregister", {"Node": "n1", "ServiceID": "web-1"})
    before = node.get(f"/v1/x/tape?n=1&from={marker(node)}")["From"]
    body = {"Node": "n1", "Address": "10.0.0.1", "Service": {"Service": "web", "ID": "web-1"}}
    node.put("/v1/catalog/register", body)
    (row,) = instances(node)
    assert [step[1:3] for step in row["History"]] == [[0, "registered"]]
    assert row["History"][0][0] > datetime.fromisoformat(before).timestamp() * 1000
    assert datetime.fromisoformat(row["Since"]) >= datetime.fromisoformat(before)


def test_moved_instance_has_one_history_and_keeps_flapping(cluster):
    servers = cluster(config=LARGE_HISTORY)
    leader, (first, second) = servers.leader(), servers.followers()
    service = {"Name": "web", "Address": "10.0.0.7", "Port": 80, "Check": {"TTL": "1h"}}

    def report(*statuses):
        for status in statuses:
            leader.put("/v1/agent/check/update/service:web", {"Status": status, "Output": status})

    first.put(REGISTER, service)
    report("passing", "critical", "passing", "critical")
    second.put(REGISTER, service)
    report("passing")
    (row,) = instances(leader)
    assert row["Node"] == second.name
    reasons = ["no result yet", "passing", "critical", "passing", "critical", "passing"]
    assert [step[2] for step in row["History"]] == reasons
    assert leader.get("/v1/x/service/web")["Flaps"] == 5

    second.kill()
    until("the move", lambda: instances(leader)[0]["Node"] != second.name)
    (unhealthy,) = [row for row in leader.get("/v1/x/overview")["Needs"] if row["Flaps"]]
    assert (unhealthy["Service"], unhealthy["Flaps"], unhealthy["Total"]) == ("web", 5, 1)
    assert [step[2] for step in instances(leader)[0]["History"]][:6] == reasons
    assert histogram(leader) == (1, 0)


def test_deregistered_instance_is_not_flapping(server):
    node = server()
    add_instance(node, "stays")
    for status in ("passing", "critical") * 4:
        add_instance(node, "flaps", status=status)
    assert node.get("/v1/x/service/web")["Flaps"] == 7
    node.put("/v1/catalog/deregister", {"Node": "n1", "ServiceID": "flaps"})
    assert node.get("/v1/x/service/web")["Flaps"] == 0


def test_views_are_correct_immediately_after_a_large_delete(server):
    node, count = server(config=LARGE_HISTORY), 3008
    add_instance(node, "stays", node="n2")
    set_node_check(node, "n1", "10.0.0.1", "disk", "critical")
    for start in range(0, count, 64):
        services = ({"Service": "web", "ID": f"web-{n}"} for n in range(start, start + 64))
        operations = [{"Service": {"Verb": "set", "Node": "n1", "Service": s}} for s in services]
        node.put("/v1/txn", operations)
    before = marker(node)
    assert node.get("/v1/x/service/web")["Total"] == count + 1
    assert histogram(node) == (count, 0)

    node.put("/v1/catalog/deregister", {"Node": "n1"})
    overview = node.get("/v1/x/overview")
    assert ["web", 0, 1, 1] in overview["Roll"] and overview["UnhealthyNodes"] == []
    assert [row["ID"] for row in instances(node)] == ["stays"]
    assert node.get("/v1/x/list/nodes?q=n1")["Rows"] == []
    assert histogram(node, f"&from={marker(node)}&to={marker(node)}") == (0, 0)
    assert histogram(node, f"&from={before}") == (count, 0)
    assert node.get(at("/v1/x/service/web", before))["Total"] == count + 1


def test_stale_reads_work_without_a_leader(cluster):
    survivor, *others = cluster(config=LARGE_HISTORY)
    add_instance(survivor, "web-1")
    before = marker(survivor)
    add_instance(survivor, "web-1", status="critical")
    marker(survivor)
    for other in others:
        other.kill()
    until("the loss of the leader", lambda: not survivor.get("/v1/status/leader"))

    assert survivor.get("/v1/x/overview?stale")["Needs"][0]["Service"] == "web"
    assert survivor.get("/v1/x/service/web?stale")["State"] == "critical"
    assert survivor.get(f"/v1/x/service/web?stale&at={before}")["State"] == "passing"
    assert [step[1] for step in instances(survivor, "&stale")[0]["History"]] == [0, 2]
    assert histogram(survivor, "&stale") == (1, 0)
    assert survivor.get("/v1/x/search?q=web&stale")[0]["Name"] == "web"
    assert "Time" in survivor.get("/v1/x/change?dir=-1&stale")
    for kind in ("services", "nodes", "sessions", "routes", "readers", "reads"):
        assert "Rows" in survivor.get(f"/v1/x/list/{kind}?stale"), kind
