"""Keys through the leader, a follower and a client agent, with ACLs and mutual TLS between them.

Consul is measured too if it is on the PATH, or if the variable CONSUL names it.
"""

from __future__ import annotations

import json
import subprocess
import tempfile
from functools import partial
from typing import Any

from tests.bench.cases import KEYS, VALUE, case
from tests.bench.kit import Bench, Row, cpu_s
from tests.bench.peers import (
    MANAGEMENT_TOKEN,
    Member,
    clusters,
    find_peer,
    in_namespace,
    wait_for_leader,
)
from tests.bench.rounds import BRIEFLY, alternate, checked, guard, ratio
from tests.support.harness import until

CLIENT_TOKEN = "22222222-2222-4222-8222-222222222222"
KEY = f"/v1/kv/bench/{{n%{KEYS}}}"
OPERATIONS = {
    "write": ("-u", KEY, "-m", "PUT", "-b", VALUE, "-e", "true"),
    "read": ("-u", KEY),
    "consistent": ("-u", KEY + "?consistent"),
}
REFERENCE_PORT = 8400  # of a server that only responds with "ok"
REFERENCE = ("-a", REFERENCE_PORT, "-c", 32, "-u", "/")
HANDSHAKES_S = 0.6  # the warm-up for HTTPS
ROLES = ("leader", "follower", "agent")
# The accepted shares of the leader's rate, with HTTP and with HTTPS.
SHARES = {("write", "follower"): (0.74, 0.81), ("read", "agent"): (0.33, 0.42)}
# The accepted ratios to Consul 1.16.4 for each role, with HTTP and with HTTPS.
RATIOS = {
    "write": ((5.8, 6.0, 6.0), (5.0, 5.0, 5.4)),
    "read": ((4.5, 5.9, 4.7), (2.8, 4.2, 4.1)),
    "consistent": ((3.4, 5.2, 5.2), (2.6, 4.6, 4.0)),
}


def create_certificates(bench: Bench) -> str:
    folder = tempfile.mkdtemp(prefix="tls-", dir=bench.folder)
    for command in ("ca create", "cert create -server", "cert create -client"):
        arguments = [bench.binary, "tls", *command.split()]
        subprocess.run(arguments, cwd=folder, check=True, capture_output=True)
    return folder


def secure_settings(certificates: str, is_server: bool) -> dict[str, Any]:
    stem = f"{certificates}/dc1-{'server' if is_server else 'client'}-consul-0"
    files = {"cert_file": f"{stem}.pem", "key_file": f"{stem}-key.pem"}
    verified = ("verify_incoming", "verify_outgoing", "verify_server_hostname")
    tokens = dict.fromkeys(["agent", "initial_management"][: 1 + is_server], MANAGEMENT_TOKEN)
    return {
        "acl": {"enabled": True, "default_policy": "deny", "tokens": tokens},
        "encrypt": "YWFhYWFhYWFhYWFhYWFhYQ==",
        "tls": {
            "defaults": {"ca_file": f"{certificates}/consul-agent-ca.pem", **files},
            "internal_rpc": dict.fromkeys(verified, True),
        },
    }


def rate_of(bench: Bench, *options: object) -> float:
    return checked(bench.load("http", *options))


def load(bench: Bench, member: Member, https: bool, *options: object) -> float:
    """Return the rate of 32 connections."""
    address = ("-a", member.port(8700), "-T") if https else ("-a", member.port(8500))
    token = ("-H", f"X-Consul-Token: {CLIENT_TOKEN}")
    return rate_of(bench, *address, *token, "-c", 32, *options)


def find_server_of(bench: Bench, agent: Member, servers: list[Member]) -> Member:
    """Return the server that does the work for the stale reads of a client agent."""
    before = {server.host: cpu_s(server.pid) for server in servers}
    load(bench, agent, False, "-u", KEY + "?stale", "-n", 500)
    return max(servers, key=lambda server: cpu_s(server.pid) - before[server.host])


def prepare(bench: Bench, members: list[Member]) -> None:
    """Create the token and the keys."""
    *servers, agent = members
    leader = wait_for_leader(servers)
    policy = {"Name": "bench", "Rules": 'key_prefix "bench/" { policy = "write" }'}
    token = {"SecretID": CLIENT_TOKEN, "Policies": [{"Name": "bench"}]}
    leader.request("/v1/acl/policy", json.dumps(policy).encode())
    leader.request("/v1/acl/token", json.dumps(token).encode())
    load(bench, leader, False, *OPERATIONS["write"], "-n", KEYS)
    until("the agent to reach a server", lambda: agent.request("/v1/kv/bench/00000000"), 60)


def assign_roles(bench: Bench, members: list[Member]) -> dict[str, Member]:
    """Return the member for each role. Consul's agent changes its server every few minutes."""
    *servers, agent = members
    leader = wait_for_leader(servers)
    follower = find_server_of(bench, agent, servers)
    if follower is leader:  # two of three agents use a follower, which is the longer path
        leader.request("/v1/operator/raft/transfer-leader", b"", "POST")
        until("another leader", lambda: not follower.is_leader())
        leader = wait_for_leader(servers)
    return dict(zip(ROLES, (leader, follower, agent), strict=True))


def measure(bench: Bench, name: str, https: bool) -> list[Row]:
    programs = {"Rollcall": bench.binary}
    if consul := find_peer("Consul"):
        programs["Consul"] = consul
    settings = partial(secure_settings, create_certificates(bench))
    timed = (*BRIEFLY, "-w", HANDSHAKES_S) if https else BRIEFLY
    with (
        clusters(bench, programs, 3, settings, agents=1) as members,
        bench.tool("serve", "-a", REFERENCE_PORT) as reference,
    ):
        reference.ask()
        roles = {}
        for product, cluster in members.items():
            prepare(bench, cluster)
            roles[product] = assign_roles(bench, cluster)

        def rate(product: str, role: str, options: tuple[str, ...]) -> float:
            if role == "agent":
                roles[product] = assign_roles(bench, members[product])
            return load(bench, roles[product][role], https, *options, *timed)

        rows: dict[str, Row] = {}
        for operation, args in OPERATIONS.items():
            cells = {
                f"{name}-{operation}-{role}-{product.lower()}": partial(rate, product, role, args)
                for role in ROLES
                for product in members
            }
            if operation == "read" and not https:  # the limit of this machine
                cells[f"{name}-reference"] = partial(rate_of, bench, *REFERENCE, *BRIEFLY)
            rows |= alternate(bench, cells, "/s")
    ratios = []
    for operation in OPERATIONS if consul else ():
        for role, accepted in zip(ROLES, RATIOS[operation][https], strict=True):
            cell = f"{name}-{operation}-{role}"
            ours, theirs = rows[f"{cell}-rollcall"], rows[f"{cell}-consul"]
            ratios.append(ratio(f"{cell}-vs-consul", ours, theirs, guard("≥", accepted)))
    for (operation, role), shares in SHARES.items():
        ours, leader = (rows[f"{name}-{operation}-{at}-rollcall"] for at in (role, "leader"))
        target = guard("≥", shares[https])
        ratios.append(ratio(f"{name}-{operation}-{role}-to-leader", ours, leader, target))
    return [*rows.values(), *ratios]


@case("production-http")
@case("production-https")
def production(bench: Bench, name: str, _target: str) -> list[Row]:
    return in_namespace(name, partial(measure, bench, name, name.endswith("https")))
