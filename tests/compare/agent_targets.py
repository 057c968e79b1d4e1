#!/usr/bin/python3
"""Compares how two programs resolve IDs of instances. Usage: agent_targets.py OLD NEW [-v]

A case is one endpoint, one kind of match and one token, with a service and addresses of its own.
Each case runs against a leader, a follower, a follower whose disk is stalled, a server without a
leader, and a client agent with and without its server. The script compares the responses, the
instances afterwards, and the log lines about changes. With the stalled disk, it also compares which
requests wait. -v prints the observations of OLD.
"""

import contextlib
import itertools
import json
import re
import select
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))
from tests.compare.responses import TIME, UUID
from tests.compare.waits import CONFIG, pause, settle, start_cluster
from tests.support.harness import Cluster, Server, client_options, until
from tests.support.ports import free_ports
from tests.support.shims import compile_shim
from tests.system.cluster.test_stalls import preload, stalled_disk
from tests.system.health.heartbeats import PASS, wait_refusal, wait_settled

CHECK = {"CheckID": "NAME-ttl", "TTL": "1h", "Status": "warning"}
SECOND_CHECK = {"CheckID": "NAME-2", "TTL": "1h", "DeregisterCriticalServiceAfter": "1s"}
SERVICE = {"Name": "NAME", "Port": free_ports(1)[0], "Check": CHECK}
ON_NODE = {"Node": "TARGET", "SkipNodeUpdate": True}
STORED_CHECK = {"Node": "TARGET", "CheckID": "NAME-ttl", "ServiceID": "NAME", "Status": "passing"}
# NAME is the case's service, CLIENT its source address, and TARGET the node that it is sent to.
AGENT_REQUESTS = [
    ("GET", "agent/services?filter=Service==NAME", None),
    ("GET", "agent/checks?filter=ServiceName==NAME", None),
    ("GET", "agent/service/NAME", None),
    ("GET", "agent/health/service/id/NAME", None),
    ("GET", "agent/health/service/name/NAME", None),
    ("PUT", "agent/service/register", {**SERVICE, "Address": "CLIENT", "Tags": ["a b"]}),
    ("PUT", "agent/service/register?replace-existing-checks", {"Name": "NAME"}),
    ("PUT", "agent/service/register", {**SERVICE, "Check": None, "Checks": [CHECK, SECOND_CHECK]}),
    ("PUT", "agent/service/deregister/NAME", None),
    ("PUT", "agent/service/deregister/NAME@CLIENT", None),
    ("PUT", "agent/service/maintenance/NAME?enable=true&reason=test", None),
    ("PUT", "agent/service/maintenance/NAME?enable=false", None),
    ("PUT", "agent/service/maintenance/NAME", None),
    ("PUT", "agent/check/register", {"Name": "NAME-ttl", "ServiceID": "NAME", "TTL": "2h"}),
    ("PUT", "agent/check/deregister/NAME-ttl", None),
    ("PUT", "agent/check/pass/NAME-ttl?note=test", None),
    ("PUT", "agent/check/warn/NAME-ttl", None),
    ("PUT", "agent/check/fail/NAME-ttl", None),
    ("PUT", "agent/check/update/NAME-ttl", {"Status": "passing", "Output": "test"}),
    ("PUT", "agent/maintenance?enable=false", None),
    ("PUT", "agent/maintenance", None),
]
# These requests use the same rules, but a client agent forwards them.
OTHER_REQUESTS = [
    ("PUT", "session/create", {"ServiceChecks": [{"ID": "NAME-ttl"}]}),
    ("PUT", "catalog/register", {**ON_NODE, "Check": STORED_CHECK}),
    ("PUT", "txn", [{"Check": {"Verb": "set", "Check": STORED_CHECK}}]),
]
# This request changes the whole node unless the caller's host has an instance.
HOST_MAINTENANCE = ("PUT", "agent/maintenance?enable=true", None)
# These requests affect the other cases, so they run last, one at a time.
NODE_REQUESTS = [
    ("PUT", "agent/check/register", {"Name": "NAME-ttl", "TTL": "1h"}),
    HOST_MAINTENANCE,
    ("PUT", "agent/maintenance?enable=false", None),
]

# A step is an action, the server that receives it, and the number of the host. Host 1 is the
# caller, and host 0 registers no address. A lagging store lacks the steps of the writer.
MATCHES = {
    "own": [("register", "target", 1)],
    "own with suffix": [("register", "target", 2), ("register", "writer", 1)],
    "other host": [("register", "writer", 2)],
    "ambiguous": [("register", "remote", 2), ("register", "writer", 3)],
    "missing": [],
    "deregistered": [
        ("register", "remote", 2),
        ("register", "target", 1),
        ("deregister", "writer", 1),
    ],
    "node-bound": [("register", "target", 0)],
    "moved": [("register", "remote", 1), ("register", "writer", 1)],
}
RULES = {
    "write": " ".join(f'{kind}_prefix "" {{ policy = "write" }}' for kind in ("service", "node"))
    + ' session_prefix "" { policy = "write" }',
    "read": 'service_prefix "" { policy = "read" }',
    "none": 'key "other" { policy = "read" }',
}
BASE_CONFIG = {
    **CONFIG,
    "limits": {"http_max_conns_per_client": 2000},
    "disable_coordinates": True,
    "log_level": "debug",
}
SHORT_WAITS = {"raft_multiplier": 3, "rpc_hold_timeout": "5s"}
VARIABLE = re.compile(rf'{TIME}|{UUID}|(?<=Index":)\d+|(?<=index=)\d+|127\.0\.0\.1:\d+')
IGNORED_HEADERS = {"Date", "Content-Length", "X-Consul-Index"}
CHANGE = re.compile(r"(?:Synced|Saved|Deregistered|Entered|Left|Replaced) .*=\S*\bcase\d+\b.*")
QUIET_S = 1.5  # without a response for this long, the remaining requests count as waiting


@dataclass
class Case:
    number: int
    match: str
    request: tuple
    permission: str
    token: str

    @property
    def name(self):
        return f"case{self.number}"

    def address(self, host):
        return f"127.{1 + self.number // 256}.{self.number % 256}.{host}"

    def send(self, node, request, host=1, token=None):
        """Start a request, and return its connection."""
        method, path, body = request
        text = json.dumps([path, body]).replace("NAME", self.name).replace("TARGET", node.name)
        path, body = json.loads(text.replace("CLIENT", self.address(host)))
        headers = {"X-Forwarded-For": self.address(host), "X-Consul-Token": token or self.token}
        connection = node.connect()
        connection.request(method, f"/v1/{path}", body and json.dumps(body), headers)
        return connection


class Site:
    """The processes of one program, and the observations of their cases."""

    def __init__(self, program, directory, acl, config):
        self.program, self.directory, self.acl = program, directory, acl
        self.config = {**BASE_CONFIG, **config}
        self.nodes, self.roles, self.seen = [], {}, {}
        self.tokens = {"no ACLs": ""}
        self.numbers = itertools.count(1)

    def create(self, start=True, config=None, **options):
        name, config = f"node{len(self.nodes)}", {**self.config, **(config or {})}
        node = Server(self.program, self.directory, name, config, **options)
        self.nodes.append(node)
        if node.config["server"]:
            preload(node, self.directory.parent / "fault_shim.so")
        if start:
            node.start()
        return node

    def create_tokens(self, server):
        if self.acl:
            self.tokens = {name: server.create_token(rules) for name, rules in RULES.items()}
            rules = 'key "first" { policy = "write" }'  # stalled_disk() writes it without a token
            server.put("/v1/acl/policy", {"Name": "stall", "Rules": rules})
            anonymous = "/v1/acl/token/00000000-0000-0000-0000-000000000002"
            server.put(anonymous, {"Policies": [{"Name": "stall"}]})

    def prepare(self, requests, matches=MATCHES, **roles):
        """Assign the roles, and return cases whose steps are done, except for the writer's."""
        self.roles = roles
        combinations = [*itertools.product(matches, requests)]
        if requests is not NODE_REQUESTS and self.has_host_maintenance():
            hosts = {"own", "own with suffix", "moved"}
            combinations += [(match, HOST_MAINTENANCE) for match in matches if match in hosts]
        cases = [
            Case(next(self.numbers), match, request, permission, token)
            for match, request in combinations
            for permission, token in self.tokens.items()
        ]
        for position in range(max(map(len, MATCHES.values()))):
            finish(self.start_steps(cases, ("target", "remote"), position))
        return cases

    def has_host_maintenance(self):
        is_server = self.roles["target"].config["server"]
        return is_server and self.config.get("registration_scope") != "node"

    def start_steps(self, cases, roles, position=None):
        connections = []
        for case in cases:
            for number, (action, role, host) in enumerate(MATCHES[case.match]):
                if role in roles and position in {None, number}:
                    body = {**SERVICE, "Address": "CLIENT"} if host else SERVICE
                    request = ("PUT", "agent/service/register", body)
                    if action == "deregister":
                        request = ("PUT", "agent/service/deregister/NAME", None)
                    node = self.roles[role]
                    connections.append(case.send(node, request, host or 1, node.token))
        return connections

    def write(self, cases):
        finish(self.start_steps(cases, ("writer",)))

    def start(self, cases):
        return [case.send(self.roles["target"], case.request) for case in cases]

    def instances(self, case):
        target = self.roles["target"]
        if not target.config["server"]:
            return target.request("GET", f"/v1/agent/health/service/name/{case.name}").text
        mode = "consistent" if self.roles["writer"].running else "stale"
        return target.request("GET", f"/v1/health/service/{case.name}?{mode}").text

    def record(self, phase, cases, connections, waiting=()):
        responses = [read_response(connection) for connection in connections]
        for case, connection, response in zip(cases, connections, responses, strict=True):
            method, path, _ = case.request
            name = f"{phase}: {case.name}, {method} {path}, {case.match}, {case.permission}"
            self.seen[name] = ("waits, " if connection in waiting else "") + normalize(response)
            self.seen[f"{name}, afterwards"] = normalize(self.instances(case))

    def run(self, phase, requests, **roles):
        cases = self.prepare(requests, **roles)
        self.write(cases)
        roles["target"].request("GET", "/v1/catalog/nodes?consistent")  # the store catches up
        self.record(phase, cases, self.start(cases))

    def finish_on_node(self, phase, **roles):
        for case in self.prepare(NODE_REQUESTS, ["missing"], **roles):
            self.record(phase, [case], self.start([case]))
            checks = roles["target"].get("/v1/agent/checks?filter=ServiceID==%22%22")
            self.seen[f"{phase}: {case.name}, node checks"] = normalize(json.dumps(checks))
        lines = CHANGE.findall(roles["target"].log())
        self.seen[f"{phase}: log"] = sorted(map(normalize, lines))


def normalize(text):
    return VARIABLE.sub("*", text)


def read_response(connection):
    with contextlib.closing(connection):
        response = connection.getresponse()
        headers = [f"{k}: {v}" for k, v in response.getheaders() if k not in IGNORED_HEADERS]
        return f"{response.status} {response.read().decode()} {headers}"


def finish(connections):
    """Complete the steps. On some sites, a deregistration finds nothing."""
    for response in map(read_response, connections):
        assert response.startswith(("200", "404")), response


def still_waiting(connections):
    poll, waiting = select.poll(), {each.sock.fileno(): each for each in connections}
    for descriptor in waiting:
        poll.register(descriptor, select.POLLIN)
    while events := poll.poll(QUIET_S * 1000):
        for descriptor, _ in events:
            poll.unregister(descriptor)
            del waiting[descriptor]
    return list(waiting.values())


def start_servers(site):
    """Start three servers. The first becomes the leader, because the order of names matters."""
    leader, _ = start_cluster(site.create, site.acl)
    servers = Cluster(site.nodes)
    wait_settled(servers)
    if leader is not servers[0]:
        server_id = servers[0].get("/v1/agent/self")["Config"]["NodeID"]
        leader.call("POST", f"/v1/operator/raft/transfer-leader?id={server_id}")
        until("the transfer", lambda: servers.leader() is servers[0])
        wait_settled(servers)
    site.create_tokens(servers[0])
    return servers


def with_leader(site):
    leader, first, second = start_servers(site)
    requests = AGENT_REQUESTS + OTHER_REQUESTS
    site.run("leader", requests, target=leader, remote=first, writer=second)

    # The writer's steps are in the log, but not in the store, when the requests resolve their IDs.
    matches = ["moved", "other host", "deregistered"]
    cases = site.prepare(requests, matches, target=leader, remote=first, writer=leader)
    with pause([first, second]):
        steps = site.start_steps(cases, ("writer",))
        settle(leader)
        connections = site.start(cases)
        settle(leader)
    finish(steps)
    site.record("uncommitted", cases, connections)

    roles = {"target": first, "remote": second, "writer": leader}
    site.run("follower", requests, **roles)

    cases = site.prepare(requests, **roles)
    first.get("/v1/catalog/nodes?consistent")
    with stalled_disk(first):
        site.write(cases)
        connections = site.start(cases)
        settle(first)
        waiting = still_waiting(connections)
    site.record("lagging", cases, connections, waiting)
    site.finish_on_node("node", **roles)


def without_leader(site):
    site.config["performance"] = SHORT_WAITS
    leader, first, second = start_servers(site)
    cases = site.prepare(
        AGENT_REQUESTS + OTHER_REQUESTS, target=first, remote=second, writer=leader
    )
    site.write(cases)
    first.get("/v1/catalog/nodes?consistent")
    leader.kill()
    second.kill()
    until("a lost leader", lambda: wait_refusal(first, PASS + "none").status == 500)
    site.record("no leader", cases, site.start(cases))


def is_connected(agent):
    return agent.get("/v1/agent/self")["Stats"]["rollcall"]["connected"] == "true"


def client_agent(site):
    site.config["performance"] = SHORT_WAITS
    server = site.create(acl=site.acl)
    site.create_tokens(server)
    config = {"acl": {"tokens": {"agent": server.token}}} if site.acl else {}
    agent = site.create(**client_options(server, config, acl=site.acl))
    roles = {"target": agent, "remote": server, "writer": server}
    site.run("connected", AGENT_REQUESTS, **roles)
    site.finish_on_node("node", **roles)
    cases = site.prepare(AGENT_REQUESTS, **roles)
    site.write(cases)
    server.kill()
    until("a lost server", lambda: not is_connected(agent))
    site.record("disconnected", cases, site.start(cases))


SITES = [
    *itertools.product((with_leader, without_leader, client_agent), (False, True), [{}]),
    (with_leader, False, {"registration_scope": "node"}),
    (with_leader, False, {"registration_scope": "host", "use_client_address": True}),
    (with_leader, False, {"unique_service_ids": True}),
]


def observe(program, parent, scenario, acl, config):
    with tempfile.TemporaryDirectory(dir=parent) as directory:
        site = Site(program, Path(directory), acl, config)
        try:
            scenario(site)
        except (AssertionError, OSError) as error:
            site.seen["error"] = repr(error)
        finally:
            site.seen["faults"] = [fault for fault in map(Server.close, site.nodes) if fault]
    return site.seen


def main(old, new, *verbose):
    compared = differ = 0
    with tempfile.TemporaryDirectory() as directory, ThreadPoolExecutor() as pool:
        compile_shim("fault_shim", Path(directory))
        for scenario, acl, config in SITES:
            label = f"{scenario.__name__}, {acl=}, {config}"
            runs = [pool.submit(observe, p, directory, scenario, acl, config) for p in (old, new)]
            expected, seen = (run.result() for run in runs)
            if verbose:
                print(*(f"{label}, {name}: {value}" for name, value in expected.items()), sep="\n")
            for name in {**expected, **seen}:
                compared += 1
                if name == "error" or expected.get(name) != seen.get(name):
                    differ += 1
                    print(f"{label}, {name}\n  old: {expected.get(name)}\n  new: {seen.get(name)}")
    print(f"{compared} compared, {differ} differ")
    return 1 if differ or not compared else 0


if __name__ == "__main__":
    sys.exit(main(*(str(Path(path).resolve()) for path in sys.argv[1:3]), *sys.argv[3:]))
