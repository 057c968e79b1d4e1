"""After each random write, cached responses equal fresh ones, and all tokens see the same health.

Names, IDs, tags and nodes come independently from small sets. Instances are therefore renamed,
and checks change their instance. An unknown query parameter bypasses the response cache.
"""

import itertools
import json
import random
import re
from collections import namedtuple
from functools import partial

import pytest

from tests.support.harness import MANAGEMENT_TOKEN, until

NAMES, IDS, CHECK_IDS = ("red", "blue"), ("i1", "i2"), ("c1", "c2", "c3")
STATUSES = ("passing", "passing", "warning", "critical")
READ_RED = 'node_prefix "" { policy = "read" } service "red" { policy = "read" }'
GATEWAY = "routes/render/nginx?endpoints=inline"
LOOKUPS = [
    *(f"health/service/{name}{query}" for name in NAMES for query in ("", "?passing")),
    *(f"health/checks/{name}" for name in NAMES),
    "health/service/red?tag=a&node-meta=rack:a",
    "health/checks/red?node-meta=rack:a",
    "catalog/service/red",
]
LISTS = [
    *(f"health/state/{status}" for status in ("any", "passing", "critical")),
    "catalog/nodes",
    "catalog/services",
    "catalog/services?node-meta=rack:a",
    "routes",
    "routes?passing",
    "routes/match?path=/red",
    "routes/render/prometheus-sd",
    GATEWAY,
]
Result = namedtuple("Result", "status filtered body index")
unique = itertools.count()


class Writer:
    """Random writes to the agent and catalog endpoints. Some name missing objects, and fail."""

    def __init__(self, seed, members):
        self.rng, self.members = random.Random(seed), members
        self.pick = self.rng.choice
        self.nodes = ["n1", "n2", *(member.name for member in members)]

    def instance(self, name_field):
        name = self.pick(NAMES)
        return {
            "ID": self.pick(IDS),
            name_field: name,
            "Tags": self.pick([[], ["a"], ["a", "b"]]),
            "Address": self.pick(["", "127.0.8.1", "127.0.8.1", "127.0.8.2"]),
            "Port": self.pick([81, 81, 82]),
            "Meta": {"route-main": f"/{name}"},
            "EnableTagOverride": self.rng.random() < 0.3,
        }

    def check(self):
        check = {"Name": self.pick(CHECK_IDS), "Status": self.pick(STATUSES)}
        return check | {"ServiceID": self.pick([*IDS, *IDS, ""])}

    def agent_write(self):
        instance, enable = self.instance("Name"), self.pick(["true", "false", "false"])
        check = {"CheckID": self.pick(CHECK_IDS), "TTL": "1h", "Status": self.pick(STATUSES)}
        return [
            *[("agent/service/register", instance)] * 4,
            *[("agent/service/register", instance | {"Check": check})] * 2,
            *[("agent/check/register", self.check() | {"TTL": "1h"})] * 3,
            *[(f"agent/check/update/{check['CheckID']}", {"Status": check["Status"]})] * 4,
            ("agent/service/register?replace-existing-checks", instance),
            (f"agent/service/deregister/{instance['ID']}", None),
            (f"agent/check/deregister/{check['CheckID']}", None),
            (f"agent/service/maintenance/{instance['ID']}?enable={enable}", None),
            (f"agent/maintenance?enable={enable}", None),
            ("x/maintenance", {"Service": instance["Name"], "Enable": enable == "true"}),
        ]

    def catalog_write(self):
        node, external = {"Node": self.pick(self.nodes)}, {"Node": self.pick(self.nodes[:2])}
        host = node | {"Address": "127.0.9.1", "SkipNodeUpdate": True}
        changed = {"Address": f"127.0.9.{self.pick('12')}", "NodeMeta": {"rack": self.pick("ab")}}
        changed["ID"] = self.pick(["", "", "0de10000-0000-4000-8000-000000000000"])
        instance = {"Service": self.instance("Service")}
        check = {"Check": self.check() | node | {"ServiceName": self.pick(["", *NAMES])}}
        verb = {"Verb": "set"}
        return [
            *[("catalog/register", host | instance)] * 3,
            *[("catalog/register", host | check)] * 2,
            *[("catalog/register", host | instance | check)] * 2,
            *[("catalog/register", external | changed)] * 2,
            *[("catalog/deregister", node | {"CheckID": self.pick(CHECK_IDS)})] * 2,
            ("catalog/deregister", node | {"ServiceID": self.pick(IDS)}),
            ("catalog/deregister", external),
            ("txn", [{"Check": verb | check}, {"Service": verb | node | instance}]),
        ]

    def write(self):
        member = self.pick(self.members)
        path, body = self.pick(self.agent_write() + self.catalog_write())
        response = member.request("PUT", f"/v1/{path}", body)
        print(member.name, path, json.dumps(body), response.status)


def read(member, path, token=...):
    response = member.request("GET", f"/v1/{path}", token=token)
    filtered = response.headers["X-Consul-Results-Filtered-By-ACLs"]
    index = int(response.headers.get("X-Consul-Index", 0))
    return Result(response.status, filtered, response.text, index)


def read_fresh(member, path, token=...):
    return read(member, f"{path}{'&' if '?' in path else '?'}unique={next(unique)}", token)


def eventually(assertion):
    """Wait until assertion() holds. Client agents and DNS follow a write after a short delay."""
    failures = []

    def holds():
        try:
            assertion()
        except AssertionError as error:
            failures[:] = [error]
            return False
        return True

    try:
        until("equal results", holds, timeout_s=30, interval_s=0.01)
    except AssertionError as timeout:
        raise (failures or [timeout])[0] from None


def statuses(entries):
    return [
        (entry["Service"]["ID"], [(check["CheckID"], check["Status"]) for check in entry["Checks"]])
        for entry in entries
    ]


def endpoints(entries, excluded):
    """Return the address and port of each instance without a check in an excluded status."""
    return {
        (entry["Service"]["Address"] or entry["Node"]["Address"], entry["Service"]["Port"])
        for entry in entries
        if not any(check["Status"] in excluded for check in entry["Checks"])
    }


class Comparison:
    def __init__(self, seed, servers, agents=()):
        self.server, self.agents, self.members = servers[0], agents, [*servers, *agents]
        self.writer, self.previous = Writer(seed, self.members), {}
        self.token = self.server.create_token(READ_RED)
        for member in self.members:
            member.put("/v1/agent/token/default", {"Token": self.token})  # for DNS

    def instances(self, name):
        return json.loads(read_fresh(self.server, f"health/service/{name}").body)

    def compare_response(self, member, path, token):
        is_local, key = path.startswith("agent/"), (member.name, path, token)
        cached = read(member, path, token)
        fresh = read_fresh(member if is_local else self.server, path, token)
        assert cached[:3] == fresh[:3], key
        previous = self.previous.get(key, cached)
        if cached.body != previous.body and not is_local:
            assert cached.index > previous.index, (key, previous.body, cached.body)
        self.previous[key] = cached

    def compare_tokens(self, member):
        paths = ["health/service/red", "health/service/red?passing"]
        paths += ["agent/health/service/name/red", *(f"agent/health/service/id/{i}" for i in IDS)]
        for path in paths:
            full, limited = read(member, path), read(member, path, self.token)
            if full.status == 404 or '"Service":"blue"' in full.body:
                continue
            assert limited.status == full.status, (member.name, path)
            bodies = [json.loads(result.body) for result in (full, limited)]
            lists = [[body] if "/id/" in path else body for body in bodies]
            assert statuses(lists[0]) == statuses(lists[1]), (member.name, path)

    def compare_dns(self, member):
        entries = self.instances("red")
        tagged = [entry for entry in entries if "a" in entry["Service"]["Tags"]]
        for name, selected in (("red", entries), ("a.red", tagged)):
            for column, (kind, field) in enumerate((("A", "address"), ("SRV", "port"))):
                answer = member.query(f"{name}.service.consul", kind, use_edns=0).answer
                found = {getattr(record, field) for records in answer for record in records}
                expected = {pair[column] for pair in endpoints(selected, ["critical"])}
                assert found == expected, (member.name, name, kind)

    def compare_gateway(self, member):
        for token, names in ((member.token, NAMES), (self.token, ["red"])):
            found = re.findall(r"server ([\d.]+):(8[12])\b", read(member, GATEWAY, token).body)
            entries = [entry for name in names for entry in self.instances(name)]
            expected = endpoints(entries, ["warning", "critical"])
            assert {(host, int(port)) for host, port in found} == expected, (member.name, names)

    def compare_copies(self):
        for entry in itertools.chain(*map(self.instances, NAMES)):
            expected = entry["Service"]["Service"], entry["Service"]["Tags"]
            for check in entry["Checks"]:
                if check["ServiceID"]:
                    assert (check["ServiceName"], check["ServiceTags"]) == expected, check

    def compare(self, member):
        paths = [*LOOKUPS, "agent/services"]
        if member not in self.agents:
            paths += LISTS
            for node in ("n1", member.name):
                paths += [f"health/node/{node}", f"catalog/node/{node}"]
        for path in paths:
            eventually(partial(self.compare_response, member, path, member.token))
            if "blue" not in path and not path.startswith("routes/"):
                eventually(partial(self.compare_response, member, path, self.token))
        for comparison in (self.compare_tokens, self.compare_dns, self.compare_gateway):
            eventually(partial(comparison, member))

    def run(self, writes):
        for _ in range(writes):
            self.writer.write()
            for member in self.members:
                self.compare(member)
            self.compare_copies()


def lengths(short, *marks):
    cases = [pytest.param(short, marks=marks), pytest.param(300, marks=pytest.mark.long)]
    return pytest.mark.parametrize("writes", cases)


def start_agent(client_agent, servers):
    return client_agent(servers, acl=True, config={"acl": {"tokens": {"agent": MANAGEMENT_TOKEN}}})


@lengths(40)
def test_one_server(server, seed, writes):
    Comparison(seed, [server(acl=True)]).run(writes)


@lengths(50, pytest.mark.long)
def test_three_servers(cluster, seed, writes):
    Comparison(seed, cluster(acl=True)).run(writes)


@lengths(80, pytest.mark.ci)
def test_client_agent(server, client_agent, seed, writes):
    leader = server(acl=True)
    Comparison(seed, [leader], [start_agent(client_agent, leader)]).run(writes)


@pytest.mark.ci
def test_service_list_follows_an_instance_to_another_server(cluster):
    first, second, _ = cluster()
    path = f"catalog/services?filter=Node==%22{second.name}%22"
    instance = {"Name": "red", "Address": "127.0.8.1", "Port": 81}
    first.put("/v1/agent/service/register", instance)
    until("all servers", lambda: len(second.get("/v1/catalog/service/consul")) == 3)
    before = read(second, path)
    assert "red" not in json.loads(before.body)
    second.put("/v1/agent/service/register", instance)
    after = read(second, path)
    assert "red" in json.loads(after.body)
    assert after.index > before.index
