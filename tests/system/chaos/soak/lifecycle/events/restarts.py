"""A fault stays hidden while connections are open, and a rolling restart follows it.

Each restart that `rollcall ready -settled` allows must be safe.
"""

import contextlib
import itertools
import subprocess
import time

from tests.support.harness import TIMEOUT_S
from tests.system.chaos.soak.lifecycle import steps
from tests.system.chaos.soak.lifecycle.schedule import PARTS, event
from tests.system.chaos.soak.lifecycle.steps import FAILOVER_S
from tests.system.chaos.soak.lifecycle.truth import MARGIN_S
from tests.system.chaos.soak.topology import attempt, log

KIND = "A restart follows a hidden fault"
SETTLING_S = 20  # a restarted server is healthy again after 10 s
BOTH_USAGES = "extendedKeyUsage=serverAuth,clientAuth"


def holds_within(seconds, condition):
    """Return whether a condition becomes true. It is evaluated at least once."""
    deadline = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > deadline:
            return False
        time.sleep(0.5)  # polls for the condition
    return True


def is_settled(site, node):
    return site.command([node], "ready", "-settled").returncode == 0


def accepts_writes(node):
    response = attempt(node, "PUT", "/v1/kv/restarts", node.name)
    return response is not None and response.status == 200


def restart_while_settled(run, servers, fault):
    """Restart the servers in this order, and stop at the first that is not settled."""
    site, limit_s = run.site, FAILOVER_S + MARGIN_S
    for position, node in enumerate(servers):
        if not holds_within(SETTLING_S if position else 0, lambda n=node: is_settled(site, n)):
            site.count("restarts that ready -settled has prevented")
            return
        allowed = f"ready -settled has allowed the restart of {node.name} with {fault}"
        others = [server for server in servers if server is not node]
        with steps.unreachable(run, node):
            node.stop()
            writes = holds_within(limit_s, lambda nodes=others: any(map(accepts_writes, nodes)))
            assert writes, f"{allowed}, but the other servers accept no writes"
            steps.start_node(node)
            has_returned = holds_within(SETTLING_S, lambda n=node: accepts_writes(n))
            assert has_returned, f"{allowed}, but it does not return"
        site.count("restarts during a hidden fault")


def choose_datacenter(run):
    """Return a datacenter and its servers. The leader is last, as in docs/guides/upgrades.md."""
    dc = run.server().dc
    return dc, [*run.random.sample(dc.servers.followers(), 2), dc.servers.leader()]


def wait_settled(site, dc):
    for node in dc.servers:
        site.wait_safe_to_restart(node)


@contextlib.contextmanager
def new_connections_blocked(sender, receiver):
    rules = [
        "add table ip firewall",
        "add chain ip firewall new { type filter hook input priority 0; }",
        f"add rule ip firewall new ip saddr {sender.address} tcp dport 8300 tcp flags == syn drop",
    ]
    subprocess.run([*receiver.prefix, "nft", "; ".join(rules)], check=True)
    yield
    subprocess.run([*receiver.prefix, "nft", "delete table ip firewall"], check=True)


@event(KIND, "servers", "hosts")
def changed_firewall(run):
    """One server can open no new connection to another, in each direction between two roles."""
    site = run.site
    pairs = list(itertools.permutations(range(3), 2))
    for pair in run.random.sample(pairs, len(pairs)):
        dc, servers = choose_datacenter(run)
        sender, receiver = (site.machines[servers[position]] for position in pair)
        fault = f"no new connections from {sender.node.name} to {receiver.node.name}"
        log(f"  {run.event.name}: {fault}; the leader is {servers[-1].name}")
        with new_connections_blocked(sender, receiver):
            restart_while_settled(run, servers, fault)
        wait_settled(site, dc)


def wrong_certificates(run, machine):
    """Return the arguments of ExtendedPki.sign() for each mistake of a renewal."""
    address, pki = f"IP:{machine.address}", run.site.authority.pki
    right = {"names": f"DNS:server.{machine.dc.name}.consul,{address}", "days": (-1, 365)}
    right["extensions"] = BOTH_USAGES
    mistakes = {
        "without the server name": {"names": f"DNS:registry.example.com,{address}"},
        "of another datacenter": {"names": f"DNS:server.dc9.consul,{address}"},
        "of another CA": {"issuer": pki.pair(pki.other_ca.removesuffix(".pem"))},
        "for clients only": {"extensions": "extendedKeyUsage=clientAuth"},
        "that has expired": {"days": (-365, -1)},
        "that is not yet valid": {"days": (1, 365)},
    }
    return {mistake: right | changes for mistake, changes in mistakes.items()}


def run_reload_hook(machine):
    """The hook uses plain HTTP on the server's host, and the job ignores its result."""
    command = [*machine.prefix, machine.node.binary, "reload", f"-token={machine.node.token}"]
    subprocess.run(command, capture_output=True, timeout=TIMEOUT_S, check=False)


@event(KIND, *PARTS, variants=("upgraded",))  # other servers use no certificate on port 8300
def wrong_renewal(run):
    """A job installs wrong certificates on one or two servers, and its hook reloads them."""
    site, authority = run.site, run.site.authority
    mistakes = list(wrong_certificates(run, run.server()))
    for mistake in run.random.sample(mistakes, len(mistakes)):
        dc, servers = choose_datacenter(run)
        renewed = run.random.sample(servers, run.random.choice((1, 2)))
        fault = f"a certificate {mistake} on {' and '.join(node.name for node in renewed)}"
        log(f"  {run.event.name}: {fault}")
        with run.alarm(dc, "cannot_reconnect", "", "RollcallProblem"):
            for node in renewed:
                arguments = wrong_certificates(run, site.machines[node])[mistake]
                authority.identities[node.name].install(authority.pki.sign("wrong", **arguments))
                run_reload_hook(site.machines[node])
            restart_while_settled(run, servers, fault)
            for node in renewed:
                authority.renew(authority.identities[node.name])
                run_reload_hook(site.machines[node])
        wait_settled(site, dc)
