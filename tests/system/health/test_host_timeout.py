"""check_host_timeout detects a lost host between probes, and never fails a healthy instance.

Most checks have so long an interval and timeout that no regular probe starts or ends. Only the
watched connection can then reveal a failure, so the tests assert no duration.
"""

import json
import os
import re
import subprocess
import time

import pytest

from tests.support.availability import wait_healthy
from tests.support.gauges import metric
from tests.support.harness import until
from tests.support.service_host import NFT, service_hosts

pytestmark = [pytest.mark.ci, pytest.mark.parallel(3)]

HOST_TIMEOUT_S = 3
WATCH = {"check_connection_watch": True}
HOST_TIMEOUT = {"check_host_timeout": f"{HOST_TIMEOUT_S}s"}
NO_REGULAR_PROBES = {"Interval": "100000h", "Timeout": "1h"}
SILENT, WATCHED = "rollcall_check_silent_hosts_total", "rollcall_check_watched"
LOSS_SECONDS = int(os.environ.get("LOSS_SECONDS", "60"))
LOSS_PERCENT = 2


@pytest.fixture
def new_host(network):
    with service_hosts(network) as create:
        yield create


@pytest.fixture
def servers(network):
    created = network.cluster(config=WATCH | HOST_TIMEOUT)
    wait_healthy(created)
    return created


def passing(node):
    """Return the names of the services whose checks pass."""
    checks = node.get("/v1/health/state/passing")
    return {check["ServiceName"] for check in checks if check["ServiceName"]}


def failures(*agents):
    """Return the log lines about services' checks that stopped passing, however briefly."""
    pattern = r".*Check status changed: check=service:.* from=passing .*"
    return [f"{a.name}: {line}" for a in agents for line in re.findall(pattern, a.log())]


def register(agent, host, name, watch, **check):
    definition = host.definition(name, **(check or NO_REGULAR_PROBES))
    meta = {} if watch is None else {"connection-watch": str(watch).lower()}
    agent.put("/v1/agent/service/register", definition | {"Meta": meta})
    until(f"{name} to pass", lambda: name in passing(agent))


def register_watched(agent, host, name, watch=None, **check):
    """Register a service, and wait until the agent watches its connection.

    The watch begins only if a second probe succeeds within a few hundred milliseconds. If a busy
    machine prevents that, the service is registered anew.
    """
    goal = metric(agent, WATCHED) + 1

    def is_watched():
        register(agent, host, name, watch, **check)
        until("the probes to end", lambda: metric(agent, "rollcall_check_running") == 0)
        if metric(agent, WATCHED) == goal:
            return True
        agent.put(f"/v1/agent/service/deregister/{name}")
        until(f"the removal of {name}", lambda: name not in passing(agent))
        return False

    until(f"a watch of {name}", is_watched, 120, 0.5)


def watch_hosts(agent, hosts, prefix="web", **check):
    """Register a watched service on each host, and return the names."""
    names = [f"{prefix}-{n}" for n in range(len(hosts))]
    for host, name in zip(hosts, names, strict=True):
        register_watched(agent, host, name, **check)
    return names


def wait_passing(node, names):
    until(f"exactly {sorted(names)} to pass", lambda: passing(node) == set(names))


@pytest.mark.parametrize("protocol", ["HTTP", pytest.param("GRPC", marks=pytest.mark.long)])
@pytest.mark.parametrize("owner", ["server", "client agent"])
def test_lost_host_is_omitted_before_its_next_probe(network, servers, new_host, owner, protocol):
    is_server = owner == "server"
    agent = servers[0] if is_server else network.client_agent(servers, config=WATCH | HOST_TIMEOUT)
    hosts = [new_host(protocol) for _ in range(2)]
    lost, healthy = watch_hosts(agent, hosts)
    hosts[0].disconnect()
    wait_passing(servers[1], [healthy])
    until("DNS to omit the host", lambda: not agent.query(f"{lost}.service.consul").answer)
    assert metric(agent, SILENT) == 1
    assert len(failures(agent)) == 1


def test_host_timeout_needs_both_the_setting_and_the_watch(network, new_host):
    """The control has a longer timeout than any sensible default, so it fails last."""
    default = network.server(WATCH)
    control = network.server({"check_host_timeout": "6s", "check_connection_watch": False})
    host = new_host()
    register_watched(default, host, "watched")
    register_watched(control, host, "watched", watch=True)
    register(control, host, "unwatched", watch=None)
    host.disconnect()
    wait_passing(control, ["unwatched"])
    assert passing(default) == {"watched"}
    assert (metric(default, SILENT), metric(default, WATCHED)) == (0, 1)


def test_many_instances_of_one_host_count_as_one_host(servers, new_host):
    lost, other = new_host(), new_host()
    watch_hosts(servers[0], [lost] * 5, "lost")
    healthy = watch_hosts(servers[0], [other])
    lost.disconnect()
    wait_passing(servers[1], healthy)


@pytest.mark.long
def test_host_that_is_lost_with_its_owning_server_is_omitted(servers, new_host):
    hosts = [new_host() for _ in range(2)]
    lost, healthy = watch_hosts(servers[0], hosts)
    hosts[0].disconnect()
    servers[0].kill()
    until("the failure", lambda: failures(*servers[1:]))
    wait_passing(servers[1], [healthy])
    assert "(check_host_timeout)" in servers[1].get(f"/v1/health/checks/{lost}")[0]["Output"]


@pytest.mark.long
def test_lost_rack_is_omitted(servers, new_host):
    """Each server loses exactly half of its hosts, which is the most that the timeout handles."""
    rack, others = ([new_host() for _ in range(4)] for _ in range(2))
    healthy = []
    for node in servers:
        watch_hosts(node, rack, f"{node.name}-rack")
        healthy += watch_hosts(node, others, node.name)
    for host in rack:
        host.disconnect()
    wait_passing(servers[0], healthy)
    assert len(failures(*servers)) == len(rack) * len(servers)


@pytest.mark.long
def test_regular_probes_decide_if_most_hosts_are_silent(servers, new_host):
    owner, hosts = servers[0], [new_host() for _ in range(5)]
    never_probed = watch_hosts(owner, hosts)
    probed = watch_hosts(owner, hosts, "probed", Interval="5s", Timeout="10s")
    for host in hosts[1:]:
        host.disconnect()
    wait_passing(owner, [*never_probed, probed[0]])
    assert metric(owner, SILENT) >= len(hosts[1:])
    assert len(failures(*servers)) == len(probed[1:])


def test_other_servers_refute_the_loss_of_a_host(servers, new_host):
    """The control is lost after the first host has fallen silent, so its result comes later."""
    owner, reachable, control = servers[0], new_host(), new_host()
    name, _ = watch_hosts(owner, [reachable, control])
    reachable.disconnect(peer=owner.host)
    until("a silent connection", lambda: metric(owner, SILENT) == 1)
    control.disconnect()
    wait_passing(servers[1], [name])
    assert len(failures(*servers)) == 1


@pytest.mark.long
@pytest.mark.parametrize("n_hosts", [2, 5])
def test_server_that_is_cut_off_from_all_hosts_removes_nothing(servers, new_host, n_hosts):
    """The regular probes then move the instances. Two hosts are too few to count as most."""
    owner, hosts = servers[0], [new_host() for _ in range(n_hosts)]
    names = watch_hosts(owner, hosts, Interval="20s")
    for host in hosts:
        host.disconnect(peer=owner.host)

    def have_moved():
        entries = (servers[1].get(f"/v1/health/service/{name}")[0] for name in names)
        return all(entry["Node"]["Node"] != owner.name for entry in entries)

    until("the instances to move", have_moved)
    assert metric(owner, SILENT) >= 1
    assert passing(servers[1]) == set(names)
    assert not failures(*servers)


@pytest.mark.long
@pytest.mark.parametrize("owner", ["server", "client agent"])
def test_pause_shorter_than_the_timeout_is_no_failure(network, servers, new_host, owner):
    is_server = owner == "server"
    agent = servers[0] if is_server else network.client_agent(servers, config=WATCH | HOST_TIMEOUT)
    host, pauses = new_host(), 5
    watch_hosts(agent, [host])
    for _ in range(pauses):
        host.disconnect()
        time.sleep(HOST_TIMEOUT_S - 1)  # the pause
        host.reconnect()
        time.sleep(HOST_TIMEOUT_S + 1 / pauses)  # shifts the next pause among the keepalives
    assert not failures(agent, *servers)
    host.disconnect()  # the pauses must not have ended the watch
    wait_passing(agent, [])


@pytest.mark.long
def test_frozen_process_is_no_lost_host(servers, new_host):
    """The kernel of its host still responds, so only a regular probe can reveal it."""
    hosts = [new_host(), new_host()]
    frozen, _ = watch_hosts(servers[0], hosts)
    hosts[0].freeze()
    time.sleep(HOST_TIMEOUT_S)  # a wrong failure of the frozen process would come first
    hosts[1].disconnect()
    wait_passing(servers[0], [frozen])
    assert metric(servers[0], SILENT) == 1


def lose_packets():
    """Drop random packets between all namespaces. Those of the test itself are not forwarded."""
    commands = [
        "add table bridge loss",
        "add counter bridge loss dropped",
        "add chain bridge loss forward { type filter hook forward priority 0; }",
        f"add rule bridge loss forward numgen random mod 100 < {LOSS_PERCENT} "
        "counter name dropped drop",
    ]
    subprocess.run([NFT, "; ".join(commands)], check=True)


def dropped_packets():
    listing = subprocess.check_output([NFT, "-j", "list counter bridge loss dropped"])
    return json.loads(listing)["nftables"][-1]["counter"]["packets"]


@pytest.mark.long
def test_packet_loss_causes_no_failure(network, servers, new_host):
    """Three servers and a client agent each watch all hosts. The loss applies to every link."""
    agents = [*servers, network.client_agent(servers, config=WATCH | HOST_TIMEOUT)]
    hosts = [new_host(protocol) for protocol in ("HTTP", "GRPC") * 6]
    names = [name for a in agents for name in watch_hosts(a, hosts, a.name, Interval="10s")]
    lose_packets()
    started_at = time.monotonic()
    while (elapsed_s := time.monotonic() - started_at) < LOSS_SECONDS:
        time.sleep(min(60, LOSS_SECONDS - elapsed_s))  # the time between two progress reports
        watched, silent = (sum(metric(a, name) for a in agents) for name in (WATCHED, SILENT))
        print(
            f"{time.monotonic() - started_at:.0f} s: {dropped_packets()} packets dropped,",
            f"{watched:.0f} of {len(names)} checks watched, {silent:.0f} connections fell silent,",
            f"{len(failures(*agents))} false failures",
            flush=True,
        )
    assert not failures(*agents)
    assert passing(servers[0]) == set(names)
    assert dropped_packets() > 0
    assert watched > len(names) / 2, "the loss has ended most watches"
