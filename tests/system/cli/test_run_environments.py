"""`rollcall run` in a terminal, as PID 1, under systemd, and with each kind of registry."""

import os
import pty
import re
import shutil
import signal
import socket
import subprocess
from pathlib import Path

import pytest

from tests.support.balancer import balancer
from tests.support.harness import ROOT, TIMEOUT_S, freeze, until
from tests.support.machine import Machine, can_boot_systemd, child_of, processes, why_unavailable
from tests.support.network import CLIENT
from tests.support.ports import free_ports
from tests.system.cli.running import (
    PROGRAM,
    WRITE_RULE,
    instances,
    listed,
    maintenance_reasons,
    start,  # noqa: F401
    wait_listed,
)
from tests.system.migration.real_consul import ConsulDatacenter

# ruff: noqa: F811
pytestmark = pytest.mark.long

UNSHARE = ["unshare", *(["--map-root-user"] if os.geteuid() else [])]


def require_namespaces(kind, *flags):
    if subprocess.run([*UNSHARE, *flags, "true"], check=False).returncode != 0:
        pytest.skip(f"cannot create a {kind} namespace")
    return [*UNSHARE, *flags]


def assert_drains_and_deregisters(run, node):
    run.signal()
    run.wait_logged("draining for")
    until("the removal from lookups", lambda: not listed(node))
    assert not run.signals()
    run.signal()
    assert run.wait() == 0
    until("the deregistration", lambda: not instances(node))


def test_terminal_input_and_ctrl_c_reach_the_program(server, tmp_path):
    node, [port], events = server(), free_ports(1), tmp_path / "events"
    primary, secondary = pty.openpty()
    script = 'read line; echo "$line" >line; exec "$@"'
    command = ["setsid", "--ctty", node.binary, "run", "-name=web", f"-port={port}", "-drain=1h"]
    command += ["--", "sh", "-c", script, "sh", *PROGRAM, str(port), events]
    with subprocess.Popen(command, stdin=secondary, env=node.cli_env(), cwd=tmp_path) as process:
        try:
            os.write(primary, b"typed\n")
            wait_listed(node)
            os.write(primary, b"\x1c")
            until("Ctrl-\\", lambda: "SIGQUIT" in events.read_text())
            os.write(primary, b"\x03")
            assert process.wait(TIMEOUT_S) == 0
        finally:
            process.kill()
            os.close(primary)
            os.close(secondary)
    assert (tmp_path / "line").read_text() == "typed\n"
    assert events.read_text().split()[1:] == ["SIGQUIT", "SIGINT"]
    assert not instances(node)


def test_proc_of_another_namespace_is_reported(server, start):
    node = server()
    prefix = require_namespaces("PID", "-pf", "--kill-child")
    run = start(node, "-drain=0s", prefix=prefix, wrapper=["sh", "-c", '"$@"; true', "sh"])
    wait_listed(node)
    os.kill(child_of(run.process.pid), signal.SIGTERM)
    run.wait()
    assert "belongs to another PID namespace" in run.log() and "daemon" not in run.log()


def test_pid_1_reaps_orphans_and_drains(server, start):
    node = server()
    prefix = require_namespaces("PID", "-pf", "--mount-proc", "--kill-child")
    wrapper = ["sh", "-c", '(true &); (true &); exec "$@"', "sh"]
    run = start(node, "-drain=1h", prefix=prefix, wrapper=wrapper)
    wait_listed(node)
    pid_1 = child_of(run.process.pid)
    until("one child", lambda: [parent for _, _, parent, _ in processes()].count(pid_1) == 1)
    run.send = lambda number: os.kill(pid_1, number)
    assert_drains_and_deregisters(run, node)


def test_hanging_dns_delays_neither_start_nor_exit(network, server, start, tmp_path):
    require_namespaces("mount", "--mount")
    node, resolver = server(start=False), network.add_host()
    config = tmp_path / "resolv.conf"
    config.write_text(f"nameserver {resolver}\noptions timeout:30 attempts:5\n")
    script = f'mount --bind {config} /etc/resolv.conf; exec "$@"'
    with socket.socket(type=socket.SOCK_DGRAM) as silent:
        silent.bind((resolver, 53))
        silent.settimeout(TIMEOUT_S)
        prefix = ["unshare", "--mount", "sh", "-ec", script, "sh"]
        run = start(node, "-http-addr=registry.test:8500", "-drain=1h", prefix=prefix)
        assert silent.recv(512) and run.program
        run.signal()
        assert run.wait() == 0


def test_hosts_with_one_name_get_their_own_ids_and_addresses(network, start):
    node = network.server()
    hosts = [network.add_namespace() for _ in range(2)]
    for host in hosts:
        start(node, port=8080, prefix=network.inside(host))
    until("both instances", lambda: len(listed(node)) == 2)
    expected = {(f"web-{host}-8080", host) for host in hosts}
    assert {(service["ID"], service["Address"]) for service in listed(node)} == expected


@pytest.mark.parametrize("name", ["haproxy", "nginx"])
def test_through_a_balancer(network, start, tmp_path, name):
    servers, host = network.cluster(), network.add_namespace()
    with balancer(name, servers, CLIENT, 8500, tmp_path):
        run = start(
            servers[0], f"-http-addr={CLIENT}:8500", "-drain=1h", prefix=network.inside(host)
        )
        assert wait_listed(servers[0])["Address"] == host
        assert_drains_and_deregisters(run, servers[0])


@pytest.mark.elections
@pytest.mark.parametrize("path", ["servers", "agent"])
def test_drain_is_confirmed_after_the_leader_is_killed(network, start, path):
    servers = network.cluster()
    leader, [follower, _] = servers.leader(), servers.followers()
    if path == "agent":
        agent = network.client_agent(servers)
        flags, prefix = [f"-http-addr=127.0.0.1:{agent.http_port}"], network.inside(agent)
    else:
        flags, prefix = ["-http-addr=" + ",".join(node.http_address for node in servers)], ()
    run = start(follower, *flags, "-drain=1h", prefix=prefix)
    wait_listed(follower)
    leader.kill()
    run.signal()
    run.wait_logged("draining for")
    assert maintenance_reasons(follower)
    run.signal()
    assert run.wait() == 0
    until("the deregistration", lambda: not instances(follower))


@pytest.mark.parametrize("acl", [False, True])
def test_client_agent_without_servers_confirms_no_drain(server, client_agent, start, acl):
    node = server(acl=acl)
    config = {"acl": {"tokens": {"agent": node.token}}} if acl else {}
    agent = client_agent(node, acl=acl, config=config)
    run = start(agent, "-drain=0s", token=node.create_token(WRITE_RULE) if acl else None)
    wait_listed(node)
    freeze(node.process)
    run.signal()
    assert run.wait() == 0
    assert "did not confirm" in run.log()
    node.signal(signal.SIGCONT)
    until("the deregistration", lambda: not instances(node))


def test_client_agent_restores_the_instance_with_the_newest_token(
    server, client_agent, start, tmp_path
):
    node = server(acl=True)
    config = {"acl": {"tokens": {"agent": node.token}}}
    agent = client_agent(node, acl=True, config=config)
    path = tmp_path / "token"
    old = node.create_token(WRITE_RULE)
    path.write_text(old)
    run = start(agent, f"-token-file={path}", token=None)
    wait_listed(node)
    path.write_text(node.create_token(WRITE_RULE))
    run.wait_logged("with the new token")
    accessor = node.request("GET", "/v1/acl/token/self", token=old).json()["AccessorID"]
    node.delete(f"/v1/acl/token/{accessor}")
    agent.stop()
    until("the removal of the node", lambda: not instances(node))
    agent.start()
    wait_listed(node)
    assert run.log().count("with the new token") == 1


def test_wiped_client_agent(server, client_agent, start):
    node = server()
    agent = client_agent(node)
    run = start(agent, "-drain=1h")
    wait_listed(node)
    node_id = agent.get("/v1/agent/self")["Config"]["NodeID"]
    agent.kill()
    agent.wipe()
    agent.config["node_id"] = node_id
    agent.start()
    until("the second registration", lambda: run.log().count("registered") == 2)
    wait_listed(node)
    assert_drains_and_deregisters(run, node)


def test_rebuilt_server_with_a_snapshot_of_a_drain(server, start, tmp_path):
    node, snapshot = server(), str(tmp_path / "drain.snap")
    old = start(node, "-address=127.0.0.2", "-drain=1h")
    wait_listed(node)
    old.signal()
    old.wait_logged("draining for")
    node.output("snapshot", "save", snapshot)
    old.kill()
    new = start(node, "-address=127.0.0.2", port=old.port)
    wait_listed(node)
    freeze(new.process)
    assert listed(node)
    node.kill()
    node.wipe()
    node.start()
    node.output("snapshot", "restore", snapshot)
    assert maintenance_reasons(node)
    new.signal(signal.SIGCONT)
    wait_listed(node)


@pytest.fixture(params=["previous", "consul"])
def other_registry(request, previous_binary, network, tmp_path):
    """A server of the previous release, or of Consul, with ACLs."""
    if request.param == "previous":
        config = {"allow_unauthenticated_peers": None}
        yield network.server(acl=True, binary=previous_binary, config=config)
        return
    program = os.environ.get("CONSUL") or pytest.skip("CONSUL is not set")
    datacenter = ConsulDatacenter(program, network, tmp_path, acl=True)
    try:
        datacenter.start()
        yield datacenter[0]
    finally:
        datacenter.stop()


def test_other_registries(other_registry, start):
    node = other_registry
    flags = ["-drain=1h", "-route=GET /shop", "-check-interval=1s"]
    token = node.create_token(WRITE_RULE)
    killed = start(node, *flags, token=token)
    instance = wait_listed(node)["ID"]
    killed.signal()
    killed.wait_logged("draining for")
    killed.kill()

    old = start(node, *flags, port=killed.port, token=token)
    wait_listed(node)
    node.put(f"/v1/agent/service/maintenance/{instance}?enable=true&reason=disk")
    os.kill(old.program, signal.SIGKILL)
    assert old.wait() == 137

    new = start(node, *flags, port=old.port, token=token)
    new.wait_logged("but is in maintenance mode")
    node.put(f"/v1/agent/service/maintenance/{instance}?enable=false")
    wait_listed(node)
    assert_drains_and_deregisters(new, node)


NOTIFYING_SERVER = """
import os, socket
assert os.environ["LISTEN_PID"] == str(os.getpid())
socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM).sendto(b"READY=1", os.environ["NOTIFY_SOCKET"])
listener = socket.socket(fileno=3)
while True:
    listener.accept()[0].close()
"""


def test_documented_unit(release_binary):
    if why_unavailable() or not can_boot_systemd():
        pytest.skip(why_unavailable() or "cannot create a machine: systemd does not boot")
    guide = (ROOT / "docs/guides/run.md").read_text()
    unit = re.search(r"```ini\n(.*?)```", guide, re.DOTALL)[1].replace("-- ", "-drain=1s -- ")
    notifying = unit.replace("-m http.server 8080", "/srv/server.py")
    notifying = notifying.replace("[Service]", "[Service]\nType=notify\nNotifyAccess=all")
    with Machine("host") as machine:
        root = Path(f"/proc/{machine.init_pid}/root")
        shutil.copy(release_binary, root / "usr/local/bin/rollcall")
        machine.output("mkdir -p /srv; cat >/srv/server.py", NOTIFYING_SERVER)
        machine.output("systemd-run --unit=registry /usr/local/bin/rollcall agent -dev")

        def start_and_stop(text):
            machine.output("cat >/etc/systemd/system/web.service", text)
            machine.output("systemctl daemon-reload; : >/tmp/web.log; systemctl start web")
            until("the instance", lambda: "1 of 1" in machine.run("rollcall explain web").stdout)
            machine.output("systemctl stop web")
            assert machine.output("systemctl show -P Result web") == "success\n"
            assert "web" not in machine.output("rollcall catalog services")
            return machine.output("cat /tmp/web.log")

        log = "[Service]\nStandardError=append:/tmp/web.log"
        unit, notifying = (text.replace("[Service]", log) for text in (unit, notifying))
        assert "exited before the drain" not in start_and_stop(unit)
        assert "KillMode=mixed" in start_and_stop(unit.replace("KillMode=mixed", ""))
        machine.output("cat >/etc/systemd/system/web.socket", "[Socket]\nListenStream=8080\n")
        machine.output("systemctl daemon-reload; systemctl start web.socket")
        assert "draining for" in start_and_stop(notifying)


def cluster_flag(servers):
    return "-http-addr=" + ",".join(node.http_address for node in servers)


def test_server_on_the_same_host_is_avoided(network, start):
    servers = network.cluster()
    local = servers[0]
    for _ in range(12):
        start(local, cluster_flag(servers), prefix=network.inside(local))
    until("the registrations", lambda: len(instances(local)) == 12)
    assert {entry["Service"]["Address"] for entry in instances(local)} == {local.host}
    assert local.name not in {entry["Node"]["Node"] for entry in instances(local)}


def test_instance_outlasts_its_server_when_all_share_its_address(cluster, start):
    servers = cluster()
    run = start(servers[0], cluster_flag(servers), "-drain=1h")
    run.wait_logged("passes its checks")
    wait_listed(servers[0])
    first = next(s for s in servers if s.name == instances(servers[0])[0]["Node"]["Node"])
    other = next(s for s in servers if s is not first)
    # The registration needs a leader, and a slow election can outlast the first entry.
    if servers.leader() is first:
        first.call("POST", "/v1/operator/raft/transfer-leader")
        until("another leader", lambda: servers.leader() is not first)
    first.kill()

    def has_failed():
        assert listed(other), "the instance has left the lookups"
        return len(instances(other)) == 2 and len(listed(other)) == 1

    until("the failure of the first entry", has_failed)
    first.start()
    until("one entry", lambda: len(instances(other)) == 1)
    assert instances(other)[0]["Node"]["Node"] != first.name
    assert_drains_and_deregisters(run, other)


def test_successor_finds_the_entry_in_a_cluster_on_one_address(cluster, start):
    servers = cluster()
    run = start(servers[0], cluster_flag(servers))
    for _ in range(5):
        run.wait_logged("passes its checks")
        until("one entry", lambda: len(instances(servers[0])) == 1)
        run.kill()
        run = start(servers[0], cluster_flag(servers), port=run.port)


@pytest.mark.parametrize("drains_first", [False, True])
def test_instance_that_was_handed_back_is_drained_and_removed(server, start, drains_first):
    node = server()
    old = start(node, "-drain=1h", options=["shared"])
    old.wait_logged("passes its checks")
    if drains_first:
        old.signal()
        old.wait_logged("draining for")
    failing = start(node, port=old.port, options=["shared"])
    failing.wait_logged("registered web-")
    until("the end of the drain", lambda: listed(node))
    os.kill(failing.program, signal.SIGKILL)
    failing.wait()
    if not drains_first:
        old.signal()
    until("the drain", lambda: maintenance_reasons(node))
    old.signal()
    assert old.wait() == 0
    assert not instances(node)


def test_program_gets_no_descriptor_of_the_command(server):
    node = server()
    command = '"$0" run -name=web -port=1 -- readlink /proc/self/fd/0 <&-'
    output = subprocess.check_output(["sh", "-c", command, node.binary], env=node.cli_env())
    assert output == b"/dev/null\n"


@pytest.mark.parametrize("acl", [False, True])
def test_default_check_probes_the_address_that_lookups_return(network, start, acl):
    node = network.server(acl=acl)
    config = {"acl": {"tokens": {"agent": node.token}}} if acl else {}
    agent = network.client_agent(node, acl=acl, config=config)
    until("a leader", lambda: agent.get("/v1/status/leader"))
    options = {
        "prefix": network.inside(agent),
        "token": node.create_token(WRITE_RULE) if acl else None,
    }
    flag = f"-http-addr=127.0.0.1:{agent.http_port}"
    hidden = start(agent, flag, env={"BIND": "127.0.0.1"}, **options)
    reachable = start(agent, flag, env={"BIND": agent.host}, **options)
    hidden.wait_logged("is not in lookups yet")
    assert [(each["Address"], each["Port"]) for each in listed(node)] == [("", reachable.port)]


def test_instance_follows_the_address_of_its_host(network, start):
    node = network.server()
    host = network.client_agent(node)  # only its namespace is used
    host.stop()
    run = start(node, "-check-interval=1s", "-check-timeout=1s", prefix=network.inside(host))
    old = wait_listed(node)["Address"]
    new = old.rsplit(".", 1)[0] + ".200"
    network.readdress(host, new)
    until("the new address", lambda: [each["Address"] for each in listed(node)] == [new])
    run.wait_logged(f"has lost the address {old}")


def test_port_flag_moves_the_checks_of_a_definition(server, start, tmp_path):
    node, file = server(), tmp_path / "web.hcl"
    check = 'check { http = "http://localhost:1/health" interval = "1s" }'
    file.write_text(f'service {{ name = "web" port = 1 {check} }}')
    run = start(node, f"-definition={file}")
    assert wait_listed(node)["Port"] == run.port


def test_ctrl_c_stops_a_restart_loop(server):
    node = server()
    primary, secondary = pty.openpty()
    loop = 'while true; do "$0" run -name=web -port=1 -- sleep 60; done'
    command = ["setsid", "--ctty", "bash", "-c", loop, node.binary]
    with subprocess.Popen(command, stdin=secondary, env=node.cli_env()) as process:
        try:
            until("the registration", lambda: instances(node))
            os.write(primary, b"\x03")
            assert process.wait(TIMEOUT_S) == -signal.SIGINT
        finally:
            process.kill()
            os.close(primary)
            os.close(secondary)
