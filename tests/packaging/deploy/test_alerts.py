"""Each alert of deploy/monitoring fires for a real fault, and no other alert does."""

import http.server
import itertools
import os
import re
import signal
import socket
import subprocess
import threading
import time
from contextlib import ExitStack

import dns.message
import pytest

from tests.packaging.deploy.alert_check import RULES, Recording
from tests.packaging.deploy.shipped import run
from tests.support.clock_shim import Clocks
from tests.support.harness import until
from tests.support.machine import IS_ROOT
from tests.support.ports import free_ports
from tests.support.programs import require
from tests.system.cluster import histories
from tests.system.datacenters.federation import secondary, settings
from tests.system.kubernetes.heartbeats import running_sync
from tests.system.migration.consul_stand_in import ConsulStandIn
from tests.system.migration.following import follow
from tests.system.status.problems import wait_counted

pytestmark = [pytest.mark.release, pytest.mark.long, pytest.mark.parallel(4)]

TESTED_ALERTS = set()
SLOW_SYNC = """#include <dlfcn.h>
#include <unistd.h>
int fdatasync(int fd) { usleep(150000); return ((int (*)(int))dlsym(RTLD_NEXT, "fdatasync"))(fd); }
"""
EXPIRING_CA = (
    "openssl x509 -in consul-agent-ca.pem -key consul-agent-ca-key.pem -days 2 -out bad.pem"
)
EXPIRED_CRL = r"""
printf '[ca]\ndefault_ca=x\n[x]\ndatabase=index\ndefault_md=sha256\n' >ca.cnf; touch index
openssl ca -config ca.cnf -cert consul-agent-ca.pem -keyfile consul-agent-ca-key.pem -gencrl \
    -crl_lastupdate 20200101000000Z -crl_nextupdate 20200201000000Z -out crl.pem
cat consul-agent-ca.pem crl.pem >bad.pem
"""


def fires(*alerts):
    """Declare the alerts that the fault of a test must fire."""
    TESTED_ALERTS.update(alerts)
    return pytest.mark.parametrize("metrics", [alerts], ids=["-".join(alerts)], indirect=True)


@pytest.fixture
def metrics(request):
    require("promtool")
    return Recording(request.function.__name__.removeprefix("test_"), request.param)


@pytest.fixture
def servers(metrics, cluster):
    """A cluster whose healthy state has been recorded."""
    created = cluster(own_addresses=True, config={"dead_server_timeout": "2s"})
    wait_healthy(created)
    metrics.record_healthy(*created)
    return created


def wait_healthy(servers):
    def tolerates_a_failure():
        response = servers[0].request("GET", "/v1/operator/autopilot/health")
        return response.status == 200 and response.json()["FailureTolerance"] == 1

    servers.leader()
    until("a healthy cluster", tolerates_a_failure)


def wait_last_server_demoted(servers):
    def voters():
        response = servers[0].request("GET", "/v1/operator/raft/configuration")
        peers = response.json()["Servers"] if response.status == 200 else []
        return {peer["Node"] for peer in peers if peer["Voter"]}

    until("two voters", lambda: voters() == {servers[0].name, servers[1].name})


def write_for(node, seconds):
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        assert node.put("/v1/kv/k", os.urandom(16).hex()) is True


def start_with_tmpfs(node, folder, size_mib):
    """Start the server in a mount namespace in which folder is a small file system."""
    if not IS_ROOT or subprocess.run(["unshare", "--mount", "true"], check=False).returncode != 0:
        pytest.skip("mounting a small disk requires root")
    folder.mkdir()
    mount = f'mount -t tmpfs -o mode=700,size={size_mib}m none "$0" && exec "$@"'
    node.prefix = ["unshare", "--mount", "sh", "-c", mount, folder]
    node.start()


def fill_disk(node, folder, free_bytes):
    path = f"/proc/{node.process.pid}/root{folder}"
    disk = os.statvfs(path)
    with open(f"{path}/ballast", "wb", buffering=0) as ballast:
        if free_bytes:
            os.posix_fallocate(ballast.fileno(), 0, disk.f_bavail * disk.f_frsize - free_bytes)
        else:  # a write takes what is left, also if the server has used some space meanwhile
            ballast.write(bytes(disk.f_blocks * disk.f_frsize))


def test_each_alert_has_a_test():
    rules = RULES.read_text().partition("- name: rollcall-services")[0]  # test_service_rules.py
    tested = TESTED_ALERTS | {"BackupJobFails"}  # test_backup_rule.py
    assert sorted(re.findall(r"alert: Rollcall(\w+)", rules)) == sorted(tested)


@fires("ServerDown", "ServerMissing", "NoFaultTolerance")
def test_server_is_lost(metrics, servers):
    servers[2].kill()
    wait_last_server_demoted(servers)
    metrics.record_faulty(*servers)
    metrics.check_alerts()


@fires("ServerDown", "AllDown")
def test_all_servers_are_down(metrics, servers):
    for node in servers:
        node.kill()
    metrics.record_faulty(*servers)
    metrics.check_alerts()


@fires("ServerDown", "NoLeader")
def test_quorum_is_lost(metrics, servers):
    for node in servers[1:]:
        node.signal(signal.SIGKILL)
    for node in servers[1:]:
        node.wait_exit()
    until("the loss of the leader", lambda: servers[0].get("/v1/status/leader") == "")
    metrics.record_faulty(*servers)
    metrics.check_alerts()


@fires("TwoClusters", "ServerMissing", "NoFaultTolerance", "Problem")
def test_server_bootstraps_a_second_cluster(metrics, servers):
    node = servers[2]
    node.kill()
    node.wipe()
    node.config.update(bootstrap=True, bootstrap_expect=None, retry_join=None)
    node.start(wait=False)
    until("a second leader", lambda: node.get("/v1/status/leader") == node.server_address)
    wait_last_server_demoted(servers)
    metrics.record_faulty(*servers)
    metrics.check_alerts()


@fires("ServerDiverged", "ServerDown", "ServerMissing", "NoFaultTolerance")
def test_server_has_another_history(metrics, servers):
    node = servers[2]
    node.kill()
    wait_last_server_demoted(servers)
    histories.recover([node])
    node.start(wait=False)
    assert node.wait_exit() == 1
    metrics.record_faulty(*servers)
    metrics.check_alerts()


@fires("ServerBehind", "ServerMissing", "NoFaultTolerance", "Problem")
def test_server_is_rejected_by_its_peers(metrics, servers):
    node = servers[2]
    node.stop()
    node.config.update(datacenter="dc2", bootstrap_expect=None)
    node.start(wait=False)
    until("a response", lambda: node.request("GET", "/v1/status/peers").status == 200)

    def is_missing():
        members = servers[0].get("/v1/agent/members")
        return not any(each["Name"] == node.name and each["Status"] == 1 for each in members)

    until("the server to be reported as missing", is_missing)
    metrics.record_faulty(*servers)
    write_for(servers.leader(among=servers[:2]), 4)
    metrics.record_faulty(*servers)
    metrics.check_alerts()


@fires("LeaderChanges")
def test_leader_stalls_repeatedly(metrics, servers):
    metrics.record_faulty(*servers)
    for _ in range(2):
        leader = servers.leader()
        leader.signal(signal.SIGSTOP)
        servers.leader(among=[node for node in servers if node is not leader])
        leader.signal(signal.SIGCONT)
        wait_healthy(servers)

    def stalls_have_ended():
        metrics.record_faulty(*servers)
        series = [each for scrape in metrics.last.values() for each in scrape.series.items()]
        return not any(value for name, value in series if name.startswith("rollcall_condition"))

    until("the end of the last stall", stalls_have_ended)
    metrics.check_alerts()


@fires("DiskFull")
def test_data_disk_is_full(metrics, server):
    node = server(start=False)
    start_with_tmpfs(node, node.data_dir, 600)
    metrics.record_healthy(node)
    fill_disk(node, node.data_dir, 90 << 20)
    until("a rejected write", lambda: node.request("PUT", "/v1/kv/x", b"x").status == 507)
    metrics.record_faulty(node)
    metrics.check_alerts()


@fires("TaskFails")
def test_definition_is_rejected(metrics, server):
    node = server()
    metrics.record_healthy(node)
    node.config["check"] = {"name": "disk", "ttl": "1h", "service_id": "mistyped"}
    node.write_config()
    node.output("reload", status=1)
    metrics.record_faulty(node)
    metrics.check_alerts()


@fires("Problem")
def test_state_is_nearly_full(metrics, server):
    node = server(config={"limits": {"state_max_size": 16 << 20}})
    metrics.record_healthy(node)
    for number in range(47):
        node.put(f"/v1/kv/{number}", os.urandom(300000))
    until("the metric", lambda: metrics.total(node, "state_filling"))
    metrics.check_alerts()


@fires("AgentProblem")
def test_agent_that_is_not_scraped_has_an_invalid_configuration(metrics, server, client_agent):
    node = server()
    agent = client_agent(node)
    metrics.record_healthy(node)
    agent.config_path.write_text("{")
    agent.output("reload", status=1)
    until("the metric", lambda: metrics.total(node, "rollcall_agents_condition"))
    metrics.check_alerts()


@fires("ClockOffset")
def test_clock_is_behind(metrics, cluster, tmp_path):
    clocks, servers = Clocks(tmp_path), cluster(own_addresses=True, start=False)
    servers[0].env = clocks.env
    servers.start()
    wait_healthy(servers)
    metrics.record_healthy(*servers)
    clocks.shift(wall_s=-7200)
    servers[0].wait_logged("The clock of this server differs")
    metrics.record_faulty(*servers)
    metrics.check_alerts()


@fires("AuditTrail", "SnapshotFails")
def test_disk_of_audit_log_and_snapshots_is_full(metrics, server, tmp_path):
    folder = tmp_path / "small"
    sink = {"type": "file", "format": "json", "path": f"{folder}/audit.json"}
    config = {
        "acl": {"enabled": True},
        "audit": {"enabled": True, "sink": {"file": sink}},
        "snapshot_agent": {"snapshot": {"interval": "1s"}, "local_storage": {"path": str(folder)}},
    }
    node = server(start=False, config=config)
    start_with_tmpfs(node, folder, 4)
    metrics.record_healthy(node)
    fill_disk(node, folder, 0)
    metrics.record_faulty(node)

    def both_fail():
        write_for(node, 1)
        return metrics.total(node, "audit_failed") and metrics.total(node, 'task="snapshot"')

    until("the audit log and a snapshot to fail", both_fail)
    metrics.check_alerts()


@pytest.fixture
def certificate(binary, tmp_path):
    """The settings of a certificate that is valid for a year. Its CA is in tmp_path."""
    run(binary, "tls", "ca", "create", cwd=tmp_path)
    return issue_certificate(binary, tmp_path, 365)


def issue_certificate(binary, folder, days):
    run(binary, "tls", "cert", "create", "-server", f"-days={days}", cwd=folder)
    path = str(max(folder.glob("dc1-server-consul-[0-9].pem")))
    return {"cert_file": path, "key_file": path.removesuffix(".pem") + "-key.pem"}


def check_tls_fault(metrics, server, metric, healthy, faulty):
    node = server(config={"ports": {"https": free_ports(1)[0]}, "tls": {"https": healthy}})
    until(metric, lambda: metrics.total(node, metric))
    metrics.record_healthy(node)
    node.config["tls"] = {"https": faulty}
    node.restart()
    until(metric, lambda: metrics.total(node, metric))
    metrics.check_alerts()


def check_ca_fault(metrics, server, certificate, folder, script):
    """The script writes the faulty CA file, bad.pem."""
    run("sh", "-ec", script, cwd=folder)
    healthy = {**certificate, "ca_file": f"{folder}/consul-agent-ca.pem"}
    faulty = {**certificate, "ca_file": f"{folder}/bad.pem"}
    check_tls_fault(metrics, server, "chain_expiry", healthy, faulty)


@fires("CertificateExpires")
def test_certificate_expires_soon(metrics, server, certificate, binary, tmp_path):
    expiring = issue_certificate(binary, tmp_path, 3)
    check_tls_fault(metrics, server, "cert_expiry", certificate, expiring)


@fires("CertificateExpires")
def test_ca_expires_soon(metrics, server, certificate, tmp_path):
    check_ca_fault(metrics, server, certificate, tmp_path, EXPIRING_CA)


@fires("RevocationListExpired")
def test_crl_has_expired(metrics, server, certificate, tmp_path):
    check_ca_fault(metrics, server, certificate, tmp_path, EXPIRED_CRL)


@fires("DiskSlow")
def test_disk_is_slow(metrics, server, tmp_path):
    library = tmp_path / "slow.so"
    run("gcc", "-D_GNU_SOURCE", "-shared", "-fPIC", "-xc", "-", "-o", library, input=SLOW_SYNC)
    node = server(env={"LD_PRELOAD": str(library)})
    metrics.record_healthy(node)
    metrics.record_faulty(node)
    write_for(node, 3)
    metrics.record_faulty(node)
    metrics.check_alerts()


@fires("ChecksFlap")
def test_check_is_flapping(metrics, server):
    statuses = itertools.cycle([503, 200])

    class Flapping(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_response(next(statuses))
            self.end_headers()

    node = server()
    metrics.record_healthy(node)
    with http.server.ThreadingHTTPServer((node.host, 0), Flapping) as target:
        threading.Thread(target=target.serve_forever, daemon=True).start()
        try:
            url = f"http://{node.host}:{target.server_port}/"
            check = {"HTTP": url, "Interval": "1s", "Timeout": "5s"}
            node.put("/v1/agent/service/register", {"Name": "flapping", "Check": check})
            until("four status changes", lambda: metrics.total(node, "status_changes") >= 4)
        finally:
            target.shutdown()
    metrics.check_alerts()


@fires("GatewayBehind")
def test_gateway_rejects_routes(metrics, server):
    node, path = server(), "/v1/routes/gateways/edge-1"
    report = {"Format": "nginx", "Index": 7}
    node.put(path, report)
    metrics.record_healthy(node)
    node.put(path, {**report, "Refused": {"Index": 9, "Error": "exit status 1"}})
    until("the metric", lambda: metrics.total(node, "gateways_refused"))
    metrics.check_alerts()


@fires("Problem")
@pytest.mark.parametrize("condition", ["backup_failed", "backup_old"])
def test_snapshot_agent_fails_or_stops(metrics, server, tmp_path, condition):
    node, directory = server(), tmp_path / "backups"
    metrics.record_healthy(node)
    fails = condition == "backup_failed"
    if fails:
        directory.touch()
    flags = ("-interval=0", "-expected-interval=1s", f"-local-path={directory}")
    node.output("snapshot", "agent", *flags, status=int(fails))
    wait_counted(node, condition, "warning", 1)
    metrics.record_faulty(node)
    metrics.check_alerts()


@fires("KubernetesSyncOutdated")
def test_kubernetes_sync_has_exited(metrics, server):
    node = server()
    sync = running_sync(node)
    metrics.record_healthy(node)
    sync.release()
    until("the metric", lambda: metrics.total(node, "sync_outdated"), timeout_s=120)
    metrics.check_alerts()


@fires("KubernetesSyncErrors")
def test_kubernetes_sync_reports_errors(metrics, server):
    node = server()
    sync = running_sync(node)
    metrics.record_healthy(node)
    sync.write_status(ErrorCount=2)
    metrics.record_faulty(node)
    metrics.check_alerts()


@fires()
def test_kubernetes_standby_takes_over(metrics, server):
    node = server()
    sync = running_sync(node)
    metrics.record_healthy(node)
    sync.release()
    metrics.record_faulty(node)  # while no process holds the lock
    metrics.check_alerts()


@fires("Migration")
def test_followed_consul_is_unreachable(metrics, server, tmp_path):
    node = server(acl=True)
    with ConsulStandIn(tmp_path / "fence") as consul:
        follow([node], consul)
        metrics.record_healthy(node)
    until("the metric", lambda: metrics.total(node, "migration_failing"))
    metrics.check_alerts()


@fires("DatacenterUnreachable", "AclReplication")
def test_the_primary_datacenter_is_down(metrics, server):
    primary = server(acl=True, config=settings("dc1"))
    node = server(**secondary("dc2", primary))
    until("the replication", lambda: not metrics.total(node, "acl_replication_failing"))
    metrics.record_healthy(node)
    primary.stop()
    until("the metric", lambda: metrics.total(node, "acl_replication_failing"))
    metrics.check_alerts()


@fires("DnsOverload")
def test_dns_queries_are_shed(metrics, server):
    node = server()
    metrics.record_healthy(node)
    metrics.record_faulty(node)
    query = dns.message.make_query("consul.service.consul", "A").to_wire()
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as client:
        node.signal(signal.SIGSTOP)  # the queries wait for longer than a client would
        os.waitid(os.P_PID, node.process.pid, os.WSTOPPED | os.WNOWAIT)  # for all threads
        for _ in range(500):
            client.sendto(query, (node.host, node.dns_port))
        time.sleep(2.5)  # the queued queries become old enough to be shed
        node.signal(signal.SIGCONT)
        until("shed queries", lambda: metrics.total(node, "dns_shed") > 200)
    metrics.check_alerts()


@fires("FileDescriptors")
def test_connections_use_most_file_descriptors(metrics, server):
    node = server(prefix=["prlimit", "--nofile=512:512"])
    metrics.record_healthy(node)
    with ExitStack() as connections:
        for _ in range(180):
            connections.enter_context(socket.create_connection((node.host, node.http_port), 5))
        until("the open descriptors", lambda: metrics.total(node, "process_open_fds") > 206)
    metrics.check_alerts()


@fires("ClientsFailed")
def test_client_agent_is_down(metrics, server, client_agent):
    node = server()
    agent = client_agent(node)
    metrics.record_healthy(node, agent)
    agent.kill()
    until("a failed agent", lambda: metrics.total(node, "failed_clients") == 1)
    metrics.first = None
    metrics.record_faulty(node, agent)
    metrics.check_alerts()


@fires("ServerDown", "AllDown", "ClientDisconnected")
def test_client_agent_loses_its_servers(metrics, server, client_agent):
    node = server()
    agent = client_agent(node)
    metrics.record_healthy(node, agent)
    node.kill()
    until("a disconnected agent", lambda: metrics.total(agent, "disconnected_seconds") > 0)
    metrics.first = None
    metrics.record_faulty(node, agent)
    metrics.check_alerts()


@fires("ClientUnsynced", "AgentProblem")
def test_servers_reject_a_service_of_a_client_agent(metrics, server, client_agent):
    node = server(acl=True)
    agent = client_agent(node, acl=True)
    metrics.record_healthy(node, agent)
    agent.config["service"] = {"name": "without-token"}
    agent.restart()
    until("a rejected service", lambda: metrics.total(agent, "client_unsynced") > 0)
    until("the agent's report", lambda: metrics.total(node, "rollcall_agents_condition"))
    until("a connected agent", lambda: metrics.total(agent, "disconnected_seconds") == 0)
    metrics.first = None
    metrics.record_faulty(node, agent)
    metrics.check_alerts()
