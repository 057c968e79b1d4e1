"""follow -check-only reports the parts of a running Consul that would not carry over."""

import http.server
import json
import threading

import pytest

from tests.support.ports import free_ports
from tests.system.migration.consul_snapshots import REGISTER, extended, record, snapshot_of

TOKEN = "consul-secret"


class RecordedConsul(http.server.ThreadingHTTPServer):
    """Serves a recorded snapshot, and notes the method, path and token of each request."""

    def __init__(self):
        super().__init__(("127.0.0.1", 0), Handler)
        self.snapshot, self.datacenters, self.requests = b"", ["dc1"], []
        self.url = f"http://127.0.0.1:{self.server_port}"


class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        token, path = self.headers["X-Consul-Token"], self.path.partition("?")[0]
        self.server.requests.append((self.command, path, token))
        bodies = {
            "/v1/snapshot": self.server.snapshot,
            "/v1/catalog/datacenters": json.dumps(self.server.datacenters).encode(),
        }
        status = 404 if path not in bodies else 200 if token == TOKEN else 403
        body = bodies[path] if status == 200 else b"Permission denied"
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


@pytest.fixture
def consul():
    with RecordedConsul() as recorded:
        threading.Thread(target=recorded.serve_forever, args=[0.05], daemon=True).start()
        recorded.snapshot = snapshot_of("plain").read_bytes()
        yield recorded
        recorded.shutdown()


@pytest.fixture(scope="module")
def node(module_server):
    return module_server(name="host-b")


def check(node, consul, *flags, status):
    flags = ("-check-only", f"-consul-token={TOKEN}", *flags)
    return node.output("follow", *flags, consul.url, status=status)


def test_a_cluster_that_carries_over_exits_with_0(node, consul):
    before = node.get("/v1/catalog/nodes")
    output = check(node, consul, status=0)
    assert "  Nodes: 4\n" in output and "  Prepared queries: 2\n" in output
    assert "Warnings" not in output and "not compared" not in output
    paths = [request[1] for request in consul.requests]
    assert paths == ["/v1/snapshot", "/v1/catalog/datacenters"]
    assert node.get("/v1/catalog/nodes") == before


def test_each_obstacle_is_reported(node, consul):
    def check_record(check_id, **fields):
        return record(REGISTER, {"Node": "host-a", "Check": {"CheckID": check_id, **fields}})

    proxy = {"ID": "proxy", "Service": "proxy", "Kind": "connect-proxy"}
    consul.datacenters = ["dc1", "dc2"]
    consul.snapshot = extended(
        "agents",
        *(check_record(f"box{n}", Type="docker") for n in range(7)),
        check_record("disk", Type="script"),
        record(REGISTER, {"Node": "host-a", "Service": proxy}),
        record(REGISTER, {"Node": "gone"}),
        record(REGISTER, {"Node": "gone", "Check": {"CheckID": "serfHealth"}}),
    )
    report = json.loads(check(node, consul, "-format=json", status=2))
    assert report["Imported"]["Sessions"] == 4 and report["ComparedWithRollcall"]
    assert [warning.partition(". ")[0] for warning in report["Consul"]["Warnings"]] == [
        "Nodes with the name of a Rollcall server: 1 (host-b)",
        "Service mesh instances: 1 (proxy on host-a)",
        "Docker checks: 7 (" + "".join(f"box{n} on host-a, " for n in range(5)) + "...)",
        "Script checks: 1 (disk on host-a)",
        "Nodes that hold locks: 2 (host-b, host-a)",
        "Nodes whose agent has failed: 1 (gone)",
        "This datacenter is one of 2 federated datacenters",
    ]


def test_dropped_configuration_entries_need_attention(node, consul):
    consul.snapshot = extended("plain", record(22, {"Kind": "service-defaults"}))
    assert "Configuration entries and intentions: 1 record" in check(node, consul, status=2)


def test_consul_is_not_mistaken_for_the_rollcall_cluster(node, consul):
    assert "not compared" in check(node, consul, f"-http-addr={consul.url}", status=0)


def test_the_check_needs_no_rollcall_cluster(node, consul):
    [unused_port] = free_ports(1)
    assert "not compared" in check(node, consul, f"-http-addr=127.0.0.1:{unused_port}", status=0)
    output = node.output("follow", "-check-only", f"127.0.0.1:{unused_port}", status=1)
    assert "Error reading from Consul" in output and "connection refused" in output


def test_consul_never_receives_the_token_of_rollcall(node, consul):
    env = {"ROLLCALL_HTTP_TOKEN": "rollcall-secret"}
    output = node.output("follow", "-check-only", consul.url, env=env, status=1)
    assert 'set -consul-token to a token with acl = "write"' in output
    node.output("follow", "-check-only", consul.url, env=env, token=TOKEN)
    assert {request[2] for request in consul.requests} == {None, TOKEN}


def test_errors_name_their_cause(node, consul):
    assert "-format needs -check-only" in node.output(
        "follow", "-format=json", consul.url, status=1
    )
    output = node.output("follow", "-check-only", node.http_address, status=1)
    assert "this address belongs to Rollcall" in output
    consul.snapshot = consul.snapshot[:-100]
    assert "unexpected EOF" in check(node, consul, status=1)


def test_snapshot_save_accepts_the_snapshot_of_consul(node, consul, tmp_path):
    flags = f"-http-addr={consul.url}", f"-token={TOKEN}"
    node.output("snapshot", "save", *flags, tmp_path / "consul.snap")
    assert (tmp_path / "consul.snap").read_bytes() == consul.snapshot
    assert node.cli("snapshot", "save", *flags, "-").stdout == consul.snapshot
