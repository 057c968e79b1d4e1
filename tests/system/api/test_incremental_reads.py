"""Results that a server updates after a change equal those that it computes from all records."""

import gzip
import itertools
import json
import random
from concurrent.futures import ThreadPoolExecutor

import dns.message
import dns.query
import pytest

from tests.support.harness import TIMEOUT_S

pytestmark = pytest.mark.ci

NODES, IDS = 8, 60
READ_ALL = 'node_prefix "" { policy = "read" }\nservice_prefix "" { policy = "read" }\n'
LOOKUPS = [
    "/v1/health/service/web?stale",
    "/v1/health/service/web?passing",
    "/v1/health/service/web?tag=rare",
    "/v1/health/service/web?node-meta=rack:a",
    "/v1/health/service/web?filter=Service.Port==81",
    "/v1/health/service/web?pretty",
    "/v1/catalog/service/web?tag=common",
]
FILTERED = "X-Consul-Results-Filtered-By-ACLs"
unique = itertools.count()


@pytest.fixture
def rng(seed):
    return random.Random(seed)


def register(server, rng, node, number, name="web"):
    # The large metadata makes the list too long for a serving thread to render.
    service = {"ID": f"i{number}", "Service": name, "Port": rng.choice([80, 81])}
    service |= {"Tags": [rng.choice(["common"] * 30 + ["rare"])]}
    service["Meta"] = {f"key{n}": "x" * 500 for n in range(4)}
    check = {"CheckID": f"c{number}", "Name": "up", "ServiceID": f"i{number}"}
    check["Status"] = rng.choice(["passing", "passing", "critical"])
    body = {"Node": node, "Address": "10.0.0.1", "SkipNodeUpdate": True}
    server.put("/v1/catalog/register", body | {"Service": service, "Check": check})


def fill(server, rng):
    for node, number in itertools.product(range(NODES), range(IDS)):
        register(server, rng, f"n{node}", number)


def change(server, rng):
    node, number = f"n{rng.randrange(NODES)}", rng.randrange(IDS + 40)
    body = {"Node": node, "Address": f"10.0.0.{rng.randrange(1, 3)}"}
    kind = rng.randrange(20)
    if kind < 9:
        register(server, rng, node, number, rng.choice(["web", "web", "web", "db"]))
    elif kind < 13:
        server.put("/v1/catalog/deregister", {"Node": node, "ServiceID": f"i{number}"})
    elif kind < 15:
        server.put("/v1/catalog/register", body | {"NodeMeta": {"rack": rng.choice("ab")}})
    elif kind < 17:
        check = {"Name": "disk", "Status": rng.choice(["passing", "critical"])}
        server.put("/v1/catalog/register", body | {"Check": check})
    elif kind < 19:  # more instances between two others than one block holds
        for more in range(70):
            register(server, rng, node, f"{number}-{more}")
    else:
        server.put("/v1/catalog/deregister", {"Node": node})


def read(node, path, packed=False, **options):
    headers = {"Accept-Encoding": "gzip"} if packed else {}
    response = node.request("GET", path, headers=headers, **options)
    assert response.status == 200, response.text
    is_packed = response.headers["Content-Encoding"] == "gzip"
    body = gzip.decompress(response.body) if is_packed else response.body
    return response.headers["X-Consul-Index"], response.headers[FILTERED], body


def read_anew(server, path, **options):
    return read(server, f"{path}&unique={next(unique)}", **options)


@pytest.mark.parametrize("through_agent", [False, True])
@pytest.mark.parametrize("steps", [25, pytest.param(200, marks=pytest.mark.long)])
def test_updated_instance_lists_equal_new_ones(server, client_agent, rng, through_agent, steps):
    leader = server()
    reader = client_agent(leader) if through_agent else leader
    fill(leader, rng)
    for _ in range(steps):
        for _ in range(rng.randrange(3)):
            change(leader, rng)
        for path in rng.sample(LOOKUPS[through_agent:], 2):  # an agent's stale read can lag
            assert read(reader, path, rng.random() < 0.7) == read_anew(leader, path), path


@pytest.mark.parametrize("through_agent", [False, True])
def test_updated_lists_follow_the_zone_rule(server, client_agent, rng, through_agent):
    """The zone a loses its instances to b and regains them, and one instance opts out."""
    leader = server()
    reader = client_agent(leader) if through_agent else leader
    paths = [f"/v1/health/service/web?zone={zone}" for zone in ("a", "a&passing", "b", "none")]

    def move(numbers, zone, aware="true"):
        meta = {"zone": zone, "zone-aware": aware}
        services = [{"ID": f"i{number}", "Service": "web", "Meta": meta} for number in numbers]
        operations = [{"Verb": "set", "Node": leader.name, "Service": each} for each in services]
        leader.put("/v1/txn", [{"Service": operation} for operation in operations])

    numbers = rng.sample(range(180), 180)
    for start, zone in ((0, "a"), (60, "b"), (120, "c")):
        move(numbers[start : start + 60], zone)
    steps = [(numbers[n : n + 4], zone, "true") for zone in "ba" for n in range(0, 44, 4)]
    sizes = set()
    for step in (*steps, ([7], "c", "false"), ([8], "c", "true"), ([7], "c", "true")):
        move(*step)
        for path in paths:
            result = read(reader, path, rng.random() < 0.5)
            assert result == read_anew(leader, path), (path, step)
            sizes.add(len(json.loads(result[2])))
    assert {180, 56, 32} <= sizes


def test_a_blocking_query_gets_the_updated_list(server, rng):
    leader, path = server(), LOOKUPS[0]
    fill(leader, rng)
    for number in range(5):
        index = read(leader, path, packed=True)[0]
        with ThreadPoolExecutor(1) as pool:
            waiting = pool.submit(read, leader, f"{path}&index={index}", packed=True)
            register(leader, rng, "n3", f"new-{number}")
        assert waiting.result() == read_anew(leader, path)


def test_an_updated_list_follows_the_callers_rights(server, rng):
    leader, path = server(acl=True), LOOKUPS[0]
    fill(leader, rng)
    token = leader.create_token(READ_ALL + 'node "secret" { policy = "deny" }')
    assert read(leader, path, token=token)[1] is None
    for node in ("secret", "n0", "n7"):
        register(leader, rng, node, "new")
        assert b'"secret"' in read(leader, path)[2]
        result = read(leader, path, token=token)
        assert result == read_anew(leader, path, token=token)
        assert result[1] == "true" and b'"secret"' not in result[2]


def test_cached_lists_and_dns_plans_follow_a_changed_policy(server, rng):
    leader = server(acl=True)
    fill(leader, rng)
    policy = leader.put("/v1/acl/policy", {"Name": "readers", "Rules": READ_ALL})
    token = leader.put("/v1/acl/token", {"Policies": [{"Name": "readers"}]})["SecretID"]
    leader.put("/v1/agent/token/default", {"Token": token})

    def visible_nodes():
        entries = json.loads(read(leader, LOOKUPS[0], token=token)[2])
        query = dns.message.make_query("web.service.consul", "SRV")
        response = dns.query.tcp(query, leader.host, TIMEOUT_S, leader.dns_port)
        in_dns = {record.target.labels[0].decode() for record in response.answer[0]}
        return {entry["Node"]["Node"] for entry in entries}, in_dns

    for number, denied in enumerate((None, "n2", None, "n5")):
        rules = READ_ALL + (f'node "{denied}" {{ policy = "deny" }}' if denied else "")
        leader.put(f"/v1/acl/policy/{policy['ID']}", {"Name": "readers", "Rules": rules})
        expected = {f"n{node}" for node in range(NODES)} - {denied}
        for step in range(2):  # the second read updates the result of the first
            register(leader, rng, "n0", f"new-{number}-{step}")
            assert visible_nodes() == (expected, expected)


def test_the_list_of_services_has_the_tags_of_all_instances(server, rng):
    leader = server(acl=True)
    fill(leader, rng)
    tokens = [leader.token, leader.create_token(READ_ALL + 'service "db" { policy = "deny" }')]
    for _ in range(40):
        change(leader, rng)
        for token in tokens:
            # A filter makes the server read every instance.
            scanned = read(leader, "/v1/catalog/services?filter=ServicePort!=1", token=token)
            assert read(leader, "/v1/catalog/services", token=token)[1:] == scanned[1:]
    counts = leader.get("/v1/operator/usage")["Usage"]["dc1"]
    assert counts["BillableServiceInstances"] == counts["ServiceInstances"] - 1


def test_folders_of_keys_are_listed_with_the_callers_rights(server):
    leader = server(acl=True)
    long_folder = "app/" + "l" * 450 + "/"
    for folder in ("app/a/", "app/b/", "app/c/", long_folder):
        for name in ("1", "2", "3/x", "4"):
            leader.put(f"/v1/kv/{folder}{name}", "x")
    leader.put("/v1/kv/app/a0", "x")
    names = ["app/a/", "app/a0", "app/b/", "app/c/", long_folder]
    for denied, expected in ((None, names), ("app/b/4", names), ("app/c/", names[:3] + names[4:])):
        rules = 'key_prefix "app/" { policy = "read" }\n'
        rules += f'key_prefix "{denied}" {{ policy = "deny" }}' if denied else ""
        path = "/v1/kv/app/?keys&separator=/"
        _, filtered, body = read(leader, path, token=leader.create_token(rules))
        assert (json.loads(body), filtered) == (expected, "true" if denied else None)


def test_a_bulk_action_selects_short_and_long_ids(server, rng):
    leader, long_id = server(), "9" * 200
    for number in ("1", "10", long_id, long_id + "0"):
        register(leader, rng, "n1", number)
    leader.put("/v1/x/deregister", {"Service": "web", "IDs": ["i1", f"i{long_id}"]})
    left = leader.get("/v1/catalog/service/web")
    assert sorted(entry["ServiceID"] for entry in left) == ["i10", f"i{long_id}0"]
