"""`services import` and `agent -from-consul` read the data directory of a Consul agent."""

import hashlib
import json
import os
import re
import shutil
import sys
import threading
import time
import uuid
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest

from tests.support.harness import MANAGEMENT_TOKEN, until

pytestmark = pytest.mark.ci

SAMPLES = Path(__file__).parent / "samples"
SECOND = 10**9
HOUR = 3600 * SECOND
AGENT_TOKEN = "38d9f915-1e00-5fcc-9fee-274316cbf1a8"
WEB_TOKEN = "e9c58643-698b-5436-af5a-b9d25bdf32d5"
ORDERS_TOKEN = "1327f978-bb69-555b-a0f5-144a01565b1b"
COMPLETE = "Imported the Consul data directory"
WARNING = "has not imported"
BOTH_ROLES = pytest.mark.parametrize("role", ["client", "server"])
BOTH_WAYS = pytest.mark.parametrize("way", ["command", "flag"])


class Target(BaseHTTPRequestHandler):
    """The application that the imported checks probe. It responds while `responding` is set."""

    def do_GET(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.server.requests.append((self.command, self.path, self.headers["X-Probe"], body))
        self.server.responding.wait()
        self.send_response(503 if self.path == "/down" else 200)
        self.end_headers()

    def do_POST(self):
        self.do_GET()

    def log_message(self, *_):
        pass


@pytest.fixture
def target():
    with ThreadingHTTPServer(("127.0.0.1", 0), Target) as application:
        application.requests, application.responding = [], threading.Event()
        application.responding.set()
        application.address = f"127.0.0.1:{application.server_port}"
        threading.Thread(target=application.serve_forever, args=(0.01,), daemon=True).start()
        yield application
        application.responding.set()
        application.shutdown()


class ConsulDirectory:
    """A data directory in Consul's format."""

    def __init__(self, path):
        self.path = path
        path.mkdir(exist_ok=True)
        (path / "node-id").write_text(str(uuid.uuid4()))

    @property
    def node_id(self):
        return (self.path / "node-id").read_text()

    def write(self, folder, record_id, content):
        path = self.path / folder / hashlib.sha256(record_id.encode()).hexdigest()
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(content if isinstance(content, str) else json.dumps(content))
        return path

    def service(self, service_id, token=""):
        service = {"ID": service_id, "Service": "web", "Port": 80}
        return self.write("services", service_id, {"Token": token, "Service": service})

    def check(self, check_id, service_id="", status="critical", notes="", **definition):
        check = {"CheckID": check_id, "ServiceID": service_id, "Status": status, "Notes": notes}
        return self.write("checks", check_id, {"Check": check, "ChkType": definition or None})

    def state(self, check_id, status, output="", remaining_s=3600):
        state = {"CheckID": check_id, "Status": status, "Output": output}
        self.write("checks/state", check_id, {**state, "Expires": int(time.time()) + remaining_s})

    def load_sample(self, name, target):
        """Copy a sample. Its checks then probe target, and its TTL status has not expired."""
        shutil.copytree(
            SAMPLES / name / "host-a/data",
            self.path,
            copy_function=shutil.copyfile,
            dirs_exist_ok=True,
        )
        for path in (self.path / "checks").glob("*"):
            if path.is_file():
                path.write_text(re.sub(r"\d+(\.\d+){3}:\d+", target.address, path.read_text()))
        self.state("batch-ttl", "passing", "idle")

    def contents(self):
        return {path: path.read_bytes() for path in self.path.rglob("*") if path.is_file()}


@pytest.fixture
def consul(tmp_path):
    return ConsulDirectory(tmp_path / "consul")


@pytest.fixture
def host(server, client_agent):
    """A function that creates the agent host-a without starting it, and returns it and a server."""

    def create(role="client", config=None, acl=False):
        options = {"name": "host-a", "config": config, "acl": acl, "start": False}
        if role == "server":
            agent = server(**options)
            return agent, agent
        leader = server(acl=acl)
        return client_agent(leader, **options), leader

    return create


def migrate(agent, consul, way="flag", status=0):
    """Start the agent and import the directory. Return the command's output, or the log."""
    if way == "command":
        agent.start()
        if agent.config["server"]:
            agent.wait_logged("Synced node info")
        return agent.output("services", "import", consul.path, status=status)
    agent.args = [f"-from-consul={consul.path}"]
    agent.start()
    agent.wait_logged(COMPLETE)
    return agent.log()


def make_older(path, seconds=1):
    """The file system gives two writes the same time if they are close together."""
    modified_ns = path.stat().st_mtime_ns - seconds * SECOND
    os.utime(path, ns=(modified_ns, modified_ns))


def catalog_checks(node):
    return {check["CheckID"]: check for check in node.get("/v1/health/node/host-a")}


def catalog_services(node):
    found = node.get("/v1/catalog/node/host-a")
    return found and sorted(found["Services"].keys() - {"consul"})


def statuses(checks):
    return {check_id: check["Status"] for check_id, check in checks.items()}


def recorded(sample, path):
    """Return Consul's response, without the service that the configuration file defines."""
    body = json.loads((SAMPLES / sample / "host-a/answers.json").read_text())[path]["body"]
    return {key: value for key, value in body.items() if "metrics" not in key}


def descriptions(checks):
    fields = ("Node", "Name", "Notes", "ServiceID", "ServiceName", "ServiceTags", "Type")
    return {key: [check[field] for field in fields] for key, check in checks.items()}


@BOTH_ROLES
@BOTH_WAYS
def test_sample_has_the_responses_of_consul(host, consul, target, role, way):
    consul.load_sample("agents", target)
    before = consul.contents()
    agent, leader = host(role)
    migrate(agent, consul, way)

    assert agent.get("/v1/agent/services") == recorded("agents", "/v1/agent/services")
    expected = recorded("agents", "/v1/agent/checks")
    assert descriptions(agent.get("/v1/agent/checks")) == descriptions(expected)
    wanted = {**statuses(expected), "serfHealth": "passing"}
    until("Consul's statuses", lambda: statuses(catalog_checks(leader)) == wanted)
    assert agent.get("/v1/agent/checks")["batch-ttl"]["Output"] == "idle"
    assert ("POST", "/health?deep=1", "consul", b'{"ping":1}') in target.requests
    assert consul.contents() == before

    agent.put("/v1/agent/service/maintenance/mail-1?enable=false")
    until("the end of maintenance", lambda: len(catalog_checks(leader)) == len(wanted) - 1)


@BOTH_WAYS
def test_every_type_of_check_is_imported(host, consul, target, way):
    agent, _ = host("server", {"enable_script_checks": True})
    probes = {
        "h2ping": {"H2PING": target.address, "H2PingUseTLS": False},
        "udp": {"UDP": f"{agent.host}:{agent.dns_port}"},
        "tcp": {"TCP": target.address, "TCPUseTLS": True, "TLSServerName": "web.example"},
        "grpc": {"GRPC": target.address, "GRPCUseTLS": True, "TLSSkipVerify": True},
        "script": {"ScriptArgs": [sys.executable, "-c", "print('script ran')"]},
    }
    consul.service("web-1")
    for name, probe in probes.items():
        consul.check(name, "web-1", Interval=SECOND, **probe)
    consul.check("_node_maintenance", notes="new kernel & more")
    migrate(agent, consul, way)

    checks = agent.get("/v1/agent/checks")
    maintenance = checks.pop("_node_maintenance")
    assert (maintenance["Type"], maintenance["Notes"]) == ("maintenance", "new kernel & more")
    assert {key: check["Type"] for key, check in checks.items()} == {key: key for key in probes}
    until("the script", lambda: "script ran" in agent.get("/v1/agent/checks")["script"]["Output"])


@BOTH_WAYS
def test_ttl_status_applies_until_it_expires(host, consul, way):
    for name in ("current", "expired", "never-updated"):
        consul.check(name, status="passing", TTL=HOUR)
    consul.state("current", "warning", "low disk")
    consul.state("expired", "passing", remaining_s=-1)
    os.utime(consul.check("registered-long-ago", status="passing", TTL=HOUR), (0, 0))
    agent, _ = host("server")
    migrate(agent, consul, way)

    checks = agent.get("/v1/agent/checks")
    assert checks["current"]["Output"] == "low disk"
    assert statuses(checks) == {
        "current": "warning",
        "expired": "critical",
        "never-updated": "passing",
        "registered-long-ago": "critical",
    }


@BOTH_WAYS
def test_bad_files_are_named_and_do_not_hide_the_others(host, consul, way):
    consul.service("good")
    consul.service("escape\x1b[2J\nline")
    consul.check("in-container", "good", DockerContainerID="c1", ScriptArgs=["true"], Interval=HOUR)
    consul.service("scripted")
    consul.check("script", "scripted", ScriptArgs=["true"], Interval=HOUR)
    damaged = [
        consul.write("services", "empty", ""),
        consul.write("services", "cut", f'{{"Token": "{WEB_TOKEN}'),
        consul.write("services", "large", " " * (2**20 + 1)),
        consul.service("header", token=f"{WEB_TOKEN}\r\nX: y"),
        consul.write("checks", "list", []),
        consul.check("undefined"),
        consul.path / "checks/pipe",
    ]
    os.mkfifo(damaged[-1])
    (consul.path / "services/0123-4567.tmp").write_text("{")
    agent, _ = host("server", {"enable_local_script_checks": True})
    output = migrate(agent, consul, way, status=1)

    assert catalog_services(agent) == ["escape\x1b[2J\nline", "good"]
    assert not [path for path in damaged if path.name not in output]
    for text in ("temporary file", "Docker checks are not supported", "enable_script_checks"):
        assert text in output
    assert WEB_TOKEN not in output
    assert "\x1b" not in output
    assert "\nline" not in output


@BOTH_ROLES
@BOTH_WAYS
def test_a_check_that_cannot_be_imported_fails_its_instance(host, consul, role, way):
    script = {"ScriptArgs": ["true"], "Interval": HOUR}
    for service_id in ("docker", "undefined", "damaged-state", "healthy"):
        consul.service(service_id)
    consul.check("docker", "docker", DockerContainerID="c1", **script)
    consul.check("undefined", "undefined")
    consul.check("ttl", "damaged-state", status="passing", TTL=HOUR)
    consul.write("checks/state", "ttl", "{")
    consul.check("script", "from-file", **script)
    agent, leader = host(role, {"service": {"id": "from-file", "name": "web"}})
    migrate(agent, consul, way, status=1)

    failing = dict.fromkeys(("docker", "undefined", "ttl", "script"), "critical")
    until("the checks", lambda: failing.items() <= statuses(catalog_checks(leader)).items())
    until("the instances", lambda: len(catalog_services(leader)) == 5)
    [instance] = leader.get("/v1/health/service/web?passing")
    assert instance["Service"]["ID"] == "healthy"
    assert "could not be imported" in agent.get("/v1/agent/checks")["script"]["Notes"]

    consul.check("script", "from-file", TTL=HOUR)
    consul.state("script", "passing")
    assert 'Imported check "script"' in agent.output("services", "import", consul.path, status=1)
    until("the real check", lambda: catalog_checks(leader)["script"]["Status"] == "passing")


def test_command_has_a_dry_run_and_keeps_newer_registrations(host, consul):
    consul.service("web-1")
    consul.check("ttl", "web-1", TTL=HOUR)
    consul.check("_service_maintenance:web-1", "web-1")
    consul.check("disk", TTL=HOUR)
    consul.state("disk", "passing")
    agent, _ = host("server")
    agent.start()

    output = agent.output("services", "import", "-dry-run", consul.path)
    assert 'Would import service "web-1" with 2 checks\n' in output
    assert catalog_services(agent) == []
    assert agent.output("services", "import", consul.path) == (
        'Imported check "disk"\n'
        'Imported service "web-1" with 2 checks\n'
        "2 imported, 0 skipped, 0 failed\n"
    )
    agent.put("/v1/agent/check/warn/disk")
    agent.put("/v1/agent/service/maintenance/web-1?enable=false")
    assert "0 imported, 2 skipped, 0 failed" in agent.output("services", "import", consul.path)
    assert statuses(agent.get("/v1/agent/checks")) == {"disk": "warning", "ttl": "critical"}

    agent.stop()
    assert "can be repeated" in agent.output("services", "import", consul.path, status=1)


def test_wrong_directory_is_explained(server, consul, tmp_path):
    consul.service("web-1")
    (tmp_path / "empty").mkdir()
    agent = server(start=False)
    for path, cause in {
        tmp_path / "missing": "does not exist",
        tmp_path / "empty": "is not a Consul data directory",
        consul.path / "node-id": "is not a directory",
        consul.path / "services": "is a subfolder of a data directory",
        SAMPLES / "agents/host-a": "is a configuration directory",
    }.items():
        assert cause in agent.output("services", "import", path, status=1)
    agent.args = [f"-from-consul={tmp_path / 'missing'}"]
    agent.start(wait=False)
    assert agent.wait_exit() == 1
    assert agent.logged("-from-consul", "does not exist", "data_dir")


def create_token(leader, secret, rules):
    leader.put("/v1/acl/policy", {"Name": secret, "Rules": rules})
    leader.put("/v1/acl/token", {"SecretID": secret, "Policies": [{"Name": secret}]})


def test_agent_uses_the_stored_tokens(host, consul, target):
    consul.load_sample("acl", target)
    agent, leader = host(acl=True, config={"node_meta": {"zone": "north"}})
    agent.config["acl"]["enable_token_persistence"] = True
    create_token(leader, AGENT_TOKEN, 'node "host-a" { policy = "write" }')
    create_token(leader, WEB_TOKEN, 'service "web" { policy = "write" }')
    create_token(leader, ORDERS_TOKEN, 'service_prefix "" { policy = "write" }')
    log = migrate(agent, consul)

    until("the services", lambda: catalog_services(leader) == ["batch-1", "orders-host-a", "web"])
    assert leader.get("/v1/catalog/node/host-a")["Node"]["Meta"]["zone"] == "north"
    assert 'service "web-sidecar-proxy", because service mesh' in log
    assert not [token for token in (AGENT_TOKEN, WEB_TOKEN, ORDERS_TOKEN) if token in agent.log()]
    assert (agent.data_dir / "acl-tokens.json").stat().st_mode & 0o077 == 0


def test_command_uses_the_stored_tokens(host, consul):
    consul.service("known", token=WEB_TOKEN)
    consul.service("deleted", token=ORDERS_TOKEN)
    agent, leader = host("server", acl=True)
    agent.start()
    create_token(leader, WEB_TOKEN, 'service "web" { policy = "write" }')

    output = agent.output("services", "import", consul.path, token=None, status=1)
    assert catalog_services(leader) == ["known"]
    assert "-ignore-tokens" in output
    assert ORDERS_TOKEN not in output
    agent.output("services", "import", "-ignore-tokens", consul.path, token=MANAGEMENT_TOKEN)
    assert catalog_services(leader) == ["deleted", "known"]


@BOTH_ROLES
def test_agent_imports_its_own_data_directory_once(host, consul, role):
    consul.service("web-1")
    consul.service("web-2")
    consul.state("from-file", "passing", "still fine")
    if role == "server":
        consul.write("raft/snapshots", "state", "a snapshot of Consul")
        (consul.path / "raft/raft.db").write_text("the log of Consul")
    before = consul.contents()
    check = {"id": "from-file", "name": "from-file", "ttl": "1h"}
    agent, leader = host(role, {"data_dir": str(consul.path), "check": check})
    agent.start()
    assert agent.logged(WARNING, f"-from-consul {consul.path}", "rollcall services import")
    agent.stop()

    migrate(agent, consul)
    until("the services", lambda: catalog_services(leader) == ["web-1", "web-2"])
    assert agent.get("/v1/agent/checks")["from-file"]["Output"] == "still fine"
    agent.put("/v1/agent/service/deregister/web-2")
    agent.restart()
    assert agent.logged("Ignoring -from-consul")
    assert list(agent.get("/v1/agent/services")) == ["web-1"]

    agent.args = []
    agent.restart()
    assert len(agent.logged(WARNING)) == 1
    assert agent.get("/v1/agent/self")["Config"]["NodeID"] == consul.node_id
    assert before.items() <= consul.contents().items()


def test_each_move_imports_the_current_registrations(host, consul):
    agent, leader = host()
    retired = consul.service("web-0")
    for move in range(1, 4):
        retired.unlink()
        retired = consul.service(f"web-{move}")
        migrate(agent, consul)
        until("the import", lambda move=move: catalog_services(leader) == [f"web-{move}"])
        agent.put("/v1/agent/service/register", {"Name": "newer"})
        agent.restart()
        assert sorted(agent.get("/v1/agent/services")) == ["newer", f"web-{move}"]
        agent.kill() if move == 1 else agent.stop()
        make_older(agent.data_dir / "local-state.bin")


def test_a_second_move_copies_the_tokens_that_consul_has_changed(host, consul):
    agent, _ = host(config={"acl": {"enable_token_persistence": True}})
    own = agent.data_dir / "acl-tokens.json"
    for token in [AGENT_TOKEN, WEB_TOKEN]:
        consul.service(token)
        (consul.path / "acl-tokens.json").write_text(json.dumps({"default": token}))
        migrate(agent, consul)
        agent.stop()
        assert json.loads(own.read_text())["default"] == token
        make_older(own)
        make_older(agent.data_dir / "local-state.bin")


def test_a_restart_keeps_newer_registrations_unless_consul_has_run(host, consul, tmp_path):
    def restart(after_stop):
        agent.stop()
        make_older(agent.data_dir / "local-state.bin")
        after_stop()
        agent.start()
        return list(agent.get("/v1/agent/services"))

    def copy_directory():
        shutil.copytree(consul.path.rename(tmp_path / "original"), consul.path)
        for path in consul.contents():
            path.touch()
        shutil.rmtree(tmp_path / "original")

    agent, _ = host()
    consul.service("outdated")
    migrate(agent, consul)
    agent.put("/v1/agent/service/deregister/outdated")
    agent.put("/v1/agent/service/register", {"Name": "newer"})
    assert restart(copy_directory) == ["newer"]
    # A Consul agent that starts next to this one writes its gossip state before it fails.
    gossip = consul.path / "serf/local.snapshot"
    gossip.parent.mkdir()
    gossip.write_text("clock: 1\n")
    for path in consul.contents():
        make_older(path, 2)
    assert restart(lambda: None) == ["newer"]
    assert restart(copy_directory) == ["newer"]
    assert restart(lambda: gossip.write_text("clock: 2\n")) == ["outdated"]
    assert restart(lambda: shutil.rmtree(consul.path)) == ["outdated"]


def test_client_agent_imports_without_servers(server, client_agent, consul):
    consul.service("web-1")
    leader = server(start=False)
    configured_id = str(uuid.uuid4())
    options = {"config": {"node_id": configured_id}, "args": [f"-from-consul={consul.path}"]}
    agent = client_agent(leader, name="host-a", start=False, **options)
    agent.start(wait=False)
    agent.wait_logged(COMPLETE)
    agent.kill()

    leader.start()
    agent.start()
    until("the service", lambda: catalog_services(leader) == ["web-1"])
    assert leader.get("/v1/catalog/node/host-a")["Node"]["ID"] == configured_id


def test_server_imports_when_it_has_a_leader(cluster, consul):
    for number in range(300):
        consul.service(f"web-{number}")
    servers = cluster(size=2, start=False)
    servers[0].args = [f"-from-consul={consul.path}"]
    servers.start()
    servers[0].wait_logged(COMPLETE, "imported=300")
    assert servers[1].get("/v1/catalog/service/web")[299]["ID"] == consul.node_id


def restore_node(leader, consul, checks):
    """Write rows for host-a that no agent owns. checks has (service, status)."""
    node = {"Node": "host-a", "ID": consul.node_id, "Address": "127.0.0.1"}
    for check_id, (service_id, status) in {"serfHealth": ("", "passing"), **checks}.items():
        service = {"ID": service_id, "Service": "web", "Port": 80} if service_id else None
        check = {"CheckID": check_id, "Name": check_id, "ServiceID": service_id, "Status": status}
        leader.put("/v1/catalog/register", {**node, "Service": service, "Check": check})


@pytest.mark.parametrize(
    ("role", "way"), [("client", "flag"), ("client", "command"), ("server", "flag")]
)
def test_restored_node_keeps_its_statuses_and_sessions(server, host, consul, target, role, way):
    for service_id in ("web-1", "web-2", "web-3"):
        consul.service(service_id)
    consul.check("http", "web-1", HTTP=f"http://{target.address}/", Interval=SECOND, Timeout=HOUR)
    consul.check("alias", "web-2", AliasService="web-1")
    consul.check("_service_maintenance:web-3", "web-3")
    consul.check("ttl", "web-3", TTL=HOUR)
    consul.state("ttl", "warning")
    target.responding.clear()
    agent, leader = host(role, {"node_id": consul.node_id} if way == "command" else {})
    if role == "server":
        leader = server()
        agent.config.update(bootstrap_expect=None, retry_join=[leader.server_address])
    restored = {
        "http": ("web-1", "passing"),
        "alias": ("web-2", "passing"),
        "ttl": ("web-3", "passing"),
        "_service_maintenance:web-3": ("web-3", "critical"),
    }
    restore_node(leader, consul, restored)
    session = {"Node": "host-a", "Checks": ["serfHealth", "http", "alias"]}
    session_id = leader.put("/v1/session/create", session)["ID"]
    migrate(agent, consul, way)

    def types():
        return {check["Type"] for check in catalog_checks(leader).values()}

    until("the rows of the agent", lambda: types() == {"", "http", "alias", "ttl", "maintenance"})
    until("the newer TTL status", lambda: catalog_checks(leader)["ttl"]["Status"] == "warning")
    until("a probe", lambda: target.requests)
    until("the alias", lambda: agent.get("/v1/agent/checks")["alias"]["Status"] == "passing")
    target.responding.set()
    until("a result", lambda: "200 OK" in agent.get("/v1/agent/checks")["http"]["Output"])
    # The session would have ended if one of its checks had been critical for a moment.
    assert leader.get(f"/v1/session/info/{session_id}")
    assert len(leader.get("/v1/health/service/web?passing")) == 2


@BOTH_ROLES
def test_the_catalog_keeps_overridden_tags_and_failing_statuses(server, host, consul, role):
    optimistic = {"id": "ttl", "name": "file", "ttl": "1h", "status": "passing"}
    agent, leader = host(role, {"check": optimistic})
    if role == "server":
        leader = server()
        agent.config.update(bootstrap_expect=None, retry_join=[leader.server_address])
    restore_node(leader, consul, {"ttl": ("", "critical"), "docker": ("", "passing")})
    consul.check("docker", DockerContainerID="c1", ScriptArgs=["true"], Interval=HOUR)
    for name, may_override in (("overridden", True), ("fixed", False)):
        service = {"ID": name, "Service": name, "EnableTagOverride": may_override}
        consul.write("services", name, {"Service": service | {"Tags": ["standby"], "Port": 81}})
        body = {"Node": "host-a", "SkipNodeUpdate": True, "Service": service | {"Tags": ["active"]}}
        leader.put("/v1/catalog/register", body)
    migrate(agent, consul)

    def services():
        return leader.get("/v1/catalog/node/host-a")["Services"]

    until(
        "the import", lambda: services()["overridden"]["Port"] == services()["fixed"]["Port"] == 81
    )
    assert (services()["overridden"]["Tags"], services()["fixed"]["Tags"]) == (
        ["active"],
        ["standby"],
    )
    until("the Docker check", lambda: catalog_checks(leader)["docker"]["Status"] == "critical")
    until("the file's check", lambda: catalog_checks(leader)["ttl"]["Name"] == "file")
    assert catalog_checks(leader)["ttl"]["Status"] == "critical"


def test_host_moves_after_a_real_snapshot_and_keeps_its_sessions(host, consul, target):
    consul.load_sample("agents", target)
    agent, leader = host()
    leader.output("snapshot", "restore", SAMPLES / "agents/state.snap")
    sessions = leader.get("/v1/session/node/host-a")
    saved = {k: v for k, v in statuses(catalog_checks(leader)).items() if "metrics" not in k}
    migrate(agent, consul)

    until("the claim", lambda: "host-a" in leader.output("members"))
    until("Consul's statuses", lambda: statuses(catalog_checks(leader)) == saved)
    assert len(sessions) == 2 and leader.get("/v1/session/node/host-a") == sessions


def test_restored_records_without_a_file_are_reported(server, consul):
    consul.service("web-1")
    leader = server()
    restore_node(leader, consul, {"gone": ("web-2", "passing")})
    config = {"bootstrap_expect": None, "retry_join": [leader.server_address]}
    agent = server(name="host-a", config=config, start=False)
    migrate(agent, consul)
    agent.wait_logged("was not imported", "check=gone")
    assert [line.split()[-1] for line in agent.logged("was not imported")] == [
        "service=web-2",
        "check=gone",
    ]


@pytest.mark.parametrize(
    ("role", "way"), [("client", "flag"), ("server", "flag"), ("server", "command")]
)
def test_agent_rows_without_definitions_are_replaced(
    server, client_agent, consul, target, role, way
):
    """A killed client agent leaves rows that have an agent's origin and no probe."""
    leader = server()
    node = {"node_name": "host-a", "node_id": consul.node_id}
    previous = client_agent(leader, name="previous", config=node, start=False)
    previous.name = "host-a"
    previous.start()
    check = {"CheckID": "http", "TTL": "1h", "Status": "passing"}
    previous.put("/v1/agent/service/register", {"ID": "web-1", "Name": "web", "Check": check})
    until("the check", lambda: "http" in catalog_checks(leader))
    session_id = leader.put("/v1/session/create", {"Node": "host-a", "Checks": ["http"]})["ID"]
    previous.kill()

    consul.service("web-1")
    consul.check("http", "web-1", HTTP=f"http://{target.address}/", Interval=SECOND, Timeout=HOUR)
    node.update(server=role == "server", bootstrap_expect=None, retry_join=[leader.server_address])
    agent = server(name="host-a", config=node, start=False)
    migrate(agent, consul, way)
    until("a probe", lambda: target.requests)
    until("the new definition", lambda: catalog_checks(leader)["http"]["Type"] == "http")
    assert leader.get(f"/v1/session/info/{session_id}")
