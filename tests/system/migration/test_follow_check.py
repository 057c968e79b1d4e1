"""follow -check-only reports the parts of a running Consul that would not carry over."""

import json

import pytest

from tests.support.ports import free_ports
from tests.system.migration.consul_snapshots import CONSUL_TOKEN, records_of
from tests.system.migration.following import ALL_CONSULS, OLD, RECENT, STAND_IN, register

pytestmark = pytest.mark.consuls(*ALL_CONSULS)


@pytest.fixture
def consul(start_consul):
    return start_consul(acl=False, host=False)


@pytest.fixture
def node(server, consul):
    return server(name="host-b")


@pytest.fixture
def stopped(server):
    """Runs commands at an address where no Rollcall server listens."""
    return server(start=False)


def check(node, consul, *flags, status):
    flags = ("-check-only", f"-consul-token={CONSUL_TOKEN}", *flags)
    return node.output("follow", *flags, consul.url, status=status)


def warnings_of(report, consul_kind):
    """Return the first sentences, except the one that Consul 1.7.3 must always cause."""
    warnings = [warning.partition(". ")[0] for warning in report["Consul"]["Warnings"]]
    if consul_kind == OLD:
        warnings.remove("Consul 1.7.3 has no write fence")
    return warnings


@pytest.mark.consuls(*RECENT)
def test_a_cluster_that_carries_over_exits_with_0(node, consul):
    register(consul, "db", "p")
    before = [side.get("/v1/catalog/nodes") for side in (node, consul)]
    output = check(node, consul, status=0)
    assert "  Nodes: 2\n" in output and "  Service instances: 1\n" in output
    assert "Warnings" not in output and "not compared" not in output
    assert [side.get("/v1/catalog/nodes") for side in (node, consul)] == before
    output = node.output("follow", "-check-only", node.http_address, status=1)
    assert "this address belongs to Rollcall" in output


def test_each_obstacle_is_reported(node, consul, consul_kind):
    checks = [{"CheckID": f"box{n}", "Type": "docker"} for n in range(7)]
    register(consul, "host-b", "p", Checks=[*checks, {"CheckID": "disk", "Type": "script"}])
    proxy = {"Service": "proxy", "Kind": "connect-proxy", "Port": 1}
    register(consul, "db", "", Service={**proxy, "Proxy": {"DestinationServiceName": "p"}})
    register(consul, "gone", "p", Check={"CheckID": "serfHealth", "Status": "critical"})
    register(consul, "db", "", Service={"Service": "long", "ID": "x" * 1025})
    consul.put(f"/v1/kv/lock?acquire={consul.put('/v1/session/create')['ID']}")
    report = json.loads(check(node, consul, "-format=json", status=2))
    assert report["Imported"]["Sessions"] == 1 and report["ComparedWithRollcall"]
    assert warnings_of(report, consul_kind) == [
        "Nodes with the name of a Rollcall server: 1 (host-b)",
        "Service mesh instances: 1 (proxy on db)",
        "Instances that Rollcall would refuse to register: 1 "
        f"({'x' * 128} on db: A name or id is longer than 1024 bytes)",
        "Docker checks: 7 (" + ", ".join(f"box{n} on host-b" for n in range(7)) + ")",
        "Script checks: 1 (disk on host-b)",
        "Nodes that hold locks: 1 (server-1)",
        "Nodes whose agent has failed: 1 (gone)",
    ]


@pytest.mark.ci
def test_other_datacenters_are_reported(start_consul, consul, consul_kind, stopped):
    start_consul(acl=False, host=False, name="dc2", primary=consul)
    report = json.loads(check(stopped, consul, "-format=json", status=2))
    assert warnings_of(report, consul_kind) == ["This datacenter is one of 2 federated datacenters"]


def test_dropped_configuration_entries_need_attention(stopped, consul):
    consul.put("/v1/config", {"Kind": "service-defaults", "Name": "web"})
    assert "Configuration entries and intentions: 1 record" in check(stopped, consul, status=2)


@pytest.mark.consuls(*RECENT)
def test_the_check_needs_no_rollcall_cluster(stopped, consul):
    assert "not compared" in check(stopped, consul, status=0)
    assert "not compared" in check(stopped, consul, f"-http-addr={consul.url}", status=0)


def test_consul_never_receives_the_token_of_rollcall(stopped, start_consul):
    command = "follow", "-check-only", start_consul(host=False).url
    output = stopped.output(*command, env={"ROLLCALL_HTTP_TOKEN": CONSUL_TOKEN}, status=1)
    assert 'set -consul-token to a token with acl = "write"' in output
    result = stopped.cli(*command, env={"ROLLCALL_HTTP_TOKEN": "other"}, token=CONSUL_TOKEN)
    assert b"ACL tokens: " in result.stdout


@pytest.mark.consuls(STAND_IN)
def test_errors_name_their_cause(stopped, consul):
    output = stopped.output("follow", "-format=json", consul.url, status=1)
    assert "-format needs -check-only" in output
    output = stopped.output("follow", "-check-only", f"127.0.0.1:{free_ports(1)[0]}", status=1)
    assert "Error reading from Consul" in output and "connection refused" in output
    output = check(stopped, consul, status=0)
    assert "The request to Rollcall failed" in output and "connection refused" in output
    consul.before_request = lambda _, path: path == "/v1/snapshot" and (200, consul.save()[:-100])
    assert "unexpected EOF" in check(stopped, consul, status=1)
    assert {method for method, _, _ in consul.requests} == {"GET"}


@pytest.mark.ci
def test_snapshot_save_accepts_the_snapshot_of_consul(stopped, consul, tmp_path):
    consul.put("/v1/kv/saved", "1")
    save = "snapshot", "save", f"-http-addr={consul.url}"
    stopped.output(*save, tmp_path / "consul.snap")
    for archive in [(tmp_path / "consul.snap").read_bytes(), stopped.cli(*save, "-").stdout]:
        assert any(body.get("Key") == "saved" for _, body in records_of(archive)[1])
