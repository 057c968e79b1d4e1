"""The C library survives a fork, a hanging counterpart and an overlapping restart."""

import socket
import subprocess

import pytest

from tests.support.harness import TIMEOUT_S, until
from tests.support.pki import Pki
from tests.system.acl.jwt_issuer import IssuerHandler, issuers
from tests.system.client.overlap import LONG_TTL_MS, SCENARIOS, Service

pytestmark = pytest.mark.ci


@pytest.fixture
def web():
    with issuers() as start:
        yield start


def start_scenario(program, name, address, **env):
    env["CONSUL_HTTP_ADDR"] = address
    return program("client-lifecycle", name, env=env, stdin=subprocess.PIPE)


@pytest.mark.parametrize(
    "name",
    [
        "fork-in-lookup",
        "fork-in-openssl",
        "hanging-lookup",
        "fork-with-handles",
        "fork-with-handler",
    ],
)
def test_forked_child_creates_its_own_client(server, web, binary, tmp_path, name, program):
    if name.startswith("fork-with-"):
        process = start_scenario(program, name, server().http_address)
    else:
        pki = Pki(binary, tmp_path)
        registry = web(pki.server)
        registry.pages["/v1/kv/child"] = True
        registry.pages["/v1/agent/service/deregister/web-1"] = None
        # The lookup of a name would delay the first TLS session, and the clock is stopped.
        host = "127.0.0.1" if name == "fork-in-openssl" else "localhost"
        tls = {"CONSUL_CACERT": str(pki.ca), "CONSUL_TLS_SERVER_NAME": "localhost"}
        process = start_scenario(program, name, f"https://{host}:{registry.server_port}", **tls)
    assert process.wait(TIMEOUT_S) == 0


def test_free_needs_only_its_timeout_at_a_hanging_server(program):
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(TIMEOUT_S)
        process = start_scenario(program, "free-in-time", f"127.0.0.1:{listener.getsockname()[1]}")
        with listener.accept()[0], listener.accept()[0]:
            process.stdin.close()
            assert process.wait(TIMEOUT_S) == 0
    assert process.log_path.read_text().count("could not be deregistered") == 2


def test_free_deregisters_services_independently(web, program):
    registry = web()
    first, second = (f"/v1/agent/service/deregister/web-{number}" for number in (1, 2))
    registry.pages = dict.fromkeys(
        ["/v1/agent/service/register?replace-existing-checks=true", first]
    )
    registry.statuses[first] = 500
    process = start_scenario(program, "free", registry.url)
    process.stdin.close()
    until("both deregistrations", lambda: {first, second} <= set(registry.requested))
    assert process.poll() is None
    del registry.statuses[first]
    assert process.wait(TIMEOUT_S) == 0


@pytest.mark.parametrize("scenario", SCENARIOS)
@pytest.mark.parametrize("path", ["server", "client agent"])
def test_overlapping_restart(server, client_agent, web, path, scenario, program):
    node = server(acl=True)
    entry = node if path == "server" else client_agent([node], acl=True)
    token = node.create_token('service "web" { policy = "write" }')
    env = {"CONSUL_HTTP_TOKEN": token, "CHECK_URL": web().url}
    scenario(Service(program, entry, env))


def test_old_and_new_process_use_different_servers(cluster, program):
    first, second = cluster().followers()
    old = Service(program, first).start(LONG_TTL_MS)
    service = Service(program, second)
    service.start(LONG_TTL_MS)
    owner = service.owner()
    service.stop(old)
    assert "stays registered" in old.log_path.read_text()
    assert service.owner() == owner


def test_registration_that_an_older_process_overwrites_is_repaired(server, program):
    service = Service(program, server())
    process = service.start(3000)
    owner = service.owner()
    late = {"ID": "web-1", "Name": "web", "Address": "127.0.0.71"}
    late["Meta"] = {"librollcall-registration": "0"}
    service.node.put("/v1/agent/service/register", late)
    until("the repair", lambda: service.owner() == owner)
    service.stop(process)
    assert service.owner() is None


def test_successor_without_a_stamp_stays_registered(server, program):
    service = Service(program, server())
    process = service.start(LONG_TTL_MS)
    service.node.put("/v1/agent/service/register", {"ID": "web-1", "Name": "web", "Port": 81})
    service.stop(process)
    assert service.node.get("/v1/agent/service/web-1")["Port"] == 81


def test_writes_succeed_if_every_kept_connection_fails(web, program):
    class ClosesSilently(IssuerHandler):
        protocol_version = "HTTP/1.1"

        def handle(self):
            self.handle_one_request()
            self.rfile.read(1)  # the next request has begun, or the client has closed

    registry = web()
    registry.RequestHandlerClass = ClosesSilently
    beat, leave = "/v1/agent/check/update/web-1-ttl", "/v1/agent/service/deregister/web-1"
    register = "/v1/agent/service/register?replace-existing-checks=true"
    registry.pages = dict.fromkeys([register, beat, leave, "/v1/agent/service/web-1"])
    env = {"CONSUL_HTTP_ADDR": registry.url}
    process = program("client-lifecycle", "serve", 3000, env=env, stdin=subprocess.PIPE)
    until("the heartbeats", lambda: registry.requested.count(beat) >= 3)
    Service.stop(process)
    assert leave in registry.requested


def test_heartbeats_use_the_current_token_file(server, tmp_path, program):
    node, path = server(acl=True), tmp_path / "token"
    tokens = [node.create_token('service "web" { policy = "write" }') for _ in range(2)]
    path.write_text(tokens[0])
    service = Service(program, node, {"CONSUL_HTTP_TOKEN_FILE": str(path)})
    process = service.start(LONG_TTL_MS)
    path.write_text(tokens[1][:8])
    service.report(process, "incomplete file")
    service.wait_check("passing", "incomplete file")
    service.wait_logged(process, "keeping the previous token")

    accessor = node.get("/v1/acl/token/self", token=tokens[0])["AccessorID"]
    node.delete(f"/v1/acl/token/{accessor}")
    service.report(process, "new token")
    service.wait_logged(process, "the agent rejected")
    path.write_text(tokens[1])
    service.wait_check("passing", "new token")
    service.wait_logged(process, "with the new token")
    service.stop(process)
    assert service.owner() is None
    assert not [token for token in tokens if token[:8] in process.log_path.read_text()]


def test_heartbeats_continue_if_the_registration_with_a_new_token_fails(server, tmp_path, program):
    node, path = server(acl=True), tmp_path / "token"
    tokens = [node.create_token('service "web" { policy = "write" }') for _ in range(2)]
    path.write_text(tokens[0])
    service = Service(program, node, {"CONSUL_HTTP_TOKEN_FILE": str(path)})
    process = service.start(LONG_TTL_MS)
    # The limit does not apply to heartbeats.
    node.config["limits"] = {"request_limits": {"mode": "enforcing", "write_rate": 0.001}}
    node.reload()
    until("the limit", lambda: node.request("PUT", "/v1/kv/key", "value").status != 200)
    path.write_text(tokens[1])
    service.report(process, "new token")
    service.wait_logged(process, "cannot register web-1 with the new token")
    service.wait_check("passing", "new token")


def test_server_on_the_same_host_is_avoided(network, program):
    servers = network.cluster()
    local = servers[0]
    env = {"CONSUL_HTTP_ADDR": ",".join(node.http_address for node in servers), "FIND_ADDRESS": "1"}
    options = {"env": env, "stdin": subprocess.PIPE, "prefix": network.inside(local)}
    for _ in range(12):  # each client starts with a random server
        process = program("client-lifecycle", "serve", LONG_TTL_MS, **options)
        (entry,) = until("the registration", lambda: local.get("/v1/health/service/web"))
        assert entry["Service"]["Address"] == local.host
        assert entry["Node"]["Node"] != local.name
        Service.stop(process)
        until("the deregistration", lambda: not local.get("/v1/health/service/web"))
