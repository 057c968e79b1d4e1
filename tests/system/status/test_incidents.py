"""`rollcall status` names the cause of each common failure. test_services.py covers crashes."""

import contextlib
import os
import signal

import pytest

from tests.support.clock_shim import Clocks
from tests.support.harness import freeze, until
from tests.support.mounts import enter_mount_namespace, tmpfs
from tests.support.ports import free_ports
from tests.support.probe_target import HANG, Target
from tests.support.shims import compile_shim
from tests.system.acl.jwt_login import bind_service, create_method, generate_key, public_key, sign
from tests.system.client.conftest import program
from tests.system.console.helpers import REGISTER, add_instance, create_policy
from tests.system.routes.test_lost_permission import Watcher, wait_state
from tests.system.status.problems import problems, wait_problem, wait_resolved

__all__ = ["program"]  # a fixture

READ = 'service_prefix "" { policy = "read" } node_prefix "" { policy = "read" }'
GATEWAY = READ + ' service "edge" { policy = "write" }'


def wait_status(node, *words):
    """Wait until the status has all the words, and return the command's result."""

    def read():
        result = node.cli("status")
        return all(word.encode() in result.stdout for word in words) and result

    return until(f"{words} in the status", read, interval_s=0.5)


def register_probed(node, service_id, url):
    check = {"HTTP": url, "Interval": "1s", "Timeout": "1s", "Status": "passing"}
    node.put(REGISTER, {"Name": "web", "ID": service_id, "Check": check})


@pytest.mark.ci
def test_wrong_port(server):
    node = server()
    register_probed(node, "web-1", f"http://127.0.0.1:{free_ports(1)[0]}/")
    assert wait_status(node, "without a usable", "web", "connection refused").returncode == 0


@pytest.mark.ci
def test_one_hung_process_of_two(server):
    node = server()
    add_instance(node, "web-1")
    with contextlib.closing(Target()) as target:
        target.default = HANG
        register_probed(node, "web-2", target.url)
        assert wait_status(node, "Degraded services", "1 of 2", "imeout").returncode == 0


@pytest.mark.long
def test_hung_agent(server, client_agent):
    node = server()
    agent = client_agent(node)
    agent.put(REGISTER, {"Name": "web"})
    until("the instance", lambda: node.get("/v1/health/service/web?passing"))
    freeze(agent.process)
    try:
        wait_status(node, "without a usable", "web", f"client agent {agent.name} is unreachable")
    finally:
        agent.signal(signal.SIGCONT)


def start_updater(node, directory, out, token=...):
    args = ["routes", "render", "-watch", "-gateway=edge", f"-out={out}", "nginx"]
    watcher = Watcher([node.binary, *args], directory, node.cli_env(token))
    watcher.start()
    wait_state(node, "edge", "current")
    return contextlib.closing(watcher)


@pytest.mark.long
def test_full_disk_of_a_gateway(network, server, tmp_path):
    if not enter_mount_namespace():
        pytest.skip("cannot create a mount namespace")
    node, disk = server(), tmp_path / "disk"
    add_instance(node, "web-1", Meta={"route-a": "/a/*"})
    with tmpfs(disk, 1), start_updater(node, tmp_path, disk / "routes.conf"):
        with pytest.raises(OSError, match="No space"):
            (disk / "ballast").write_bytes(bytes(2 << 20))
        add_instance(node, "web-2", node="n2", Meta={"route-a": "/a/*"})
        wait_status(node, "The gateway edge", "No space left on device")


@pytest.mark.long
def test_full_disk_of_a_leader_that_exits(cluster, tmp_path):
    nodes = cluster(start=False)
    for node in nodes:
        node.env = {
            "LD_PRELOAD": str(compile_shim("free_space_shim", node.directory)),
            "SHIM_DISK_LOW": str(node.directory / "disk-low"),
            "ASAN_OPTIONS": os.environ.get("ASAN_OPTIONS", "") + ":verify_asan_link_order=0",
        }
    nodes.start()
    leader, follower = nodes.leader(), nodes.followers()[0]
    (leader.directory / "disk-low").touch()
    wait_status(follower, f"The disk is nearly full: {leader.name}")
    leader.kill()
    wait_status(follower, f"The disk was nearly full when a server failed: {leader.name}")
    (leader.directory / "disk-low").unlink()
    leader.start()
    wait_resolved(follower, "disk_full")


@pytest.fixture
def timed_server(server, tmp_path):
    """A server with ACLs, whose wall clock server.clocks shifts."""
    node = server(acl=True, start=False)
    node.clocks = Clocks(tmp_path)
    node.env = node.clocks.env
    node.start()
    return node


def expiring_token(node, rules):
    create_policy(node, "caller", rules)
    body = {"Description": "shop caller", "Policies": [{"Name": "caller"}], "ExpirationTTL": "4m"}
    return node.put("/v1/acl/token", body)


def check_expiry(node, token, endpoint):
    """Let a token that is in use expire, and check both conditions."""
    accessor = token["AccessorID"]
    node.clocks.set_wall(190)
    wait_status(node, f"The token {accessor} is in use, and expires in", "shop caller")
    node.clocks.set_wall(250)
    result = wait_status(
        node, f"at 127.0.0.1 cannot read {endpoint}", f"{accessor} has expired", "shop caller"
    )
    assert token["SecretID"] not in result.stdout.decode() + node.log()


@pytest.mark.long
def test_expired_token_of_a_gateway(timed_server, tmp_path):
    node, token = timed_server, expiring_token(timed_server, GATEWAY)
    add_instance(node, "web-1", Meta={"route-a": "/a/*"})
    with start_updater(node, tmp_path, tmp_path / "routes.conf", token["SecretID"]):
        check_expiry(node, token, "/v1/routes")


@pytest.mark.long
def test_expired_token_of_a_c_caller(timed_server, program):
    node, token = timed_server, expiring_token(timed_server, READ)
    env = {"CONSUL_HTTP_ADDR": node.http_address, "CONSUL_HTTP_TOKEN": token["SecretID"]}
    program("examples/uv", "--port", free_ports(1)[0], env=env)
    check_expiry(node, token, "/v1/health/service")


@pytest.mark.ci
def test_only_a_stored_token_in_use_is_reported_before_its_expiry(timed_server):
    node, token = timed_server, expiring_token(timed_server, READ)
    node.put("/v1/acl/token", {"Description": "unused", "ExpirationTTL": "4m"})
    node.get("/v1/health/service/web", token=token["SecretID"])
    node.clocks.set_wall(190)
    wait_problem(node, "token_expiring")
    assert [each["Subject"] for each in problems(node)] == [token["AccessorID"]]
    node.delete(f"/v1/acl/token/{token['AccessorID']}")
    wait_resolved(node, "token_expiring")


@pytest.mark.long
def test_a_client_agent_reports_no_token_from_a_login(timed_server, client_agent, tmp_path):
    node, key = timed_server, generate_key(tmp_path / "key")
    config = {"acl": {"tokens": {"agent": node.token}}}
    agent = client_agent(node, acl=True, config=config, start=False)
    agent.env = node.env
    agent.start()
    create_method(node, "ci", {"JWTValidationPubKeys": [public_key(key)]}, "-max-token-ttl=4m")
    bind_service(node, "ci", "web")
    body = {"AuthMethod": "ci", "BearerToken": sign(key, {})}
    login, token = node.call("POST", "/v1/acl/login", body, token=None), expiring_token(node, READ)
    for each in (login, token):
        agent.get("/v1/health/service/web", token=each["SecretID"])
    node.clocks.set_wall(190)
    wait_problem(node, "token_expiring", Node=agent.name)
    expiring = [each for each in problems(node) if each["Condition"] == "token_expiring"]
    assert {each["Subject"] for each in expiring} == {token["AccessorID"]}


@pytest.mark.ci
@pytest.mark.parametrize("path", ["/v1/health/service/web", "/v1/routes"])
def test_a_refusal_at_a_client_agent_is_listed_once(server, client_agent, path):
    node = server(acl=True)
    agent = client_agent(node, acl=True, config={"acl": {"tokens": {"agent": node.token}}})
    token = expiring_token(node, READ)
    agent.get(path, token=token["SecretID"])
    node.delete(f"/v1/acl/token/{token['AccessorID']}")
    until("the refusal", lambda: agent.request("GET", path, token=token["SecretID"]).status == 403)
    wait_status(agent, agent.name, f"{token['AccessorID']} was deleted")
    (problem,) = problems(node, token=node.create_token(READ + ' operator = "read"'))
    assert problem["Cause"].endswith("was deleted")  # the description needs acl:read


def test_an_unknown_token_is_listed_without_its_secret(server):
    node = server(acl=True)
    assert node.request("GET", "/v1/health/service/web", token="s3cret").status == 403
    assert "token is unknown" in wait_problem(node, "token_unknown", Subject="127.0.0.1")["Cause"]
    assert "s3cret" not in node.output("status") + node.log()


@pytest.mark.ci
def test_a_team_sees_its_waiting_route(server):
    node = server(acl=True)
    for service in ("orders", "ml-shop"):
        add_instance(node, service, Service=service, Meta={"route-a": "/api/*"})
    assert "orders has an older claim" in wait_problem(node, "route_waiting")["Cause"]
    team = node.create_token('service_prefix "ml-" { policy = "write" }')
    text = node.output("status", token=team, status=1)
    assert "A route of ml-shop is not served: /api/* waits" in text and "orders" not in text
    assert not problems(node, token=node.create_token('service "other" { policy = "read" }'))
