"""The registrations of pods work without an Address, and leave the server's own node alone.

The rules for single targets and headers are in test_api_client_address.c.
"""

import subprocess

import pytest

from tests.support.harness import until
from tests.system.health.probe_helpers import SERVING, create_certificate, grpc, http1, targets

REGISTER = "/v1/agent/service/register"
ENABLED = {"use_client_address": True}
POD, OTHER_POD, PROXY = "127.0.0.71", "127.0.0.72", "127.0.0.73"
HOST_NAME = "redis-7d9f8b6c5-x2k4p"
HEALTHY = http1({"/health": b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"})
HEARTBEAT = {"Name": "job", "Check": {"TTL": "1h"}}


@pytest.fixture
def target():
    with targets() as start:
        yield start


def http_body(port, scheme="http", **fields):
    """Return a registration as python-consul sends it."""
    check = {"http": f"{scheme}://localhost:{port}/health", "interval": "1s", **fields}
    return {"name": "auth", "port": port, "check": check}


def grpc_body(port):
    """Return a registration as Consul's Go client sends it."""
    check = {"Interval": "1s", "Timeout": "5s", "GRPC": f"{HOST_NAME}:{port}"}
    return {"ID": f"redis-{HOST_NAME}", "Name": "redis", "Port": port, "Check": check}


def instances(node, name, query=""):
    found = node.get(f"/v1/health/service/{name}{query}")
    return sorted((entry["Service"]["ID"], entry["Service"]["Address"]) for entry in found)


def wait_passing(node, name, *expected):
    until(f"passing {expected}", lambda: instances(node, name, "?passing") == list(expected))


def test_pods_register_through_a_follower_with_acls(cluster, target):
    servers = cluster(acl=True)
    leader, (follower, other) = servers.leader(), servers.followers()
    token = leader.create_token('service_prefix "" { policy = "write" }')
    pod = {"source": POD, "token": token}
    web, redis = target(HEALTHY, host=POD), target(grpc(SERVING), host=POD)
    assert follower.request("PUT", REGISTER, HEARTBEAT, source=POD, token=None).status == 403
    for body in (http_body(web.port), grpc_body(redis.port), HEARTBEAT):
        follower.put(REGISTER, body, **pod)
    other.put("/v1/agent/check/pass/service:job", **pod)
    for name, service_id in (("auth", "auth"), ("redis", f"redis-{HOST_NAME}"), ("job", "job")):
        wait_passing(leader, name, (service_id, POD))
    assert web.requests[0]["Host"] == web.address

    before = follower.get("/v1/health/service/auth")
    follower.put(REGISTER, http_body(web.port), **pod)
    assert follower.get("/v1/health/service/auth") == before, "a repetition changes no index"

    added = {"Name": "port", "ServiceID": "job", "TCP": f"localhost:{web.port}", "Interval": "1s"}
    other.put("/v1/agent/check/register", added, **pod)
    wait_passing(leader, "job", ("job", POD))
    other.put("/v1/agent/service/deregister/auth", **pod)
    assert instances(leader, "auth") == []


@pytest.mark.parametrize("config", [{}, ENABLED], ids=["default", "explicit"])
def test_lookups_show_the_instance_address_for_its_node(server, client_agent, config):
    node = server(config=config)
    agent = client_agent([node], config=config)
    wan = {"wan": {"Address": "192.0.2.9", "Port": 80}}
    node.put(REGISTER, {"Name": "web", "ID": "a"}, source=POD)
    node.put(REGISTER, {"Name": "web", "ID": "b"})
    node.put(REGISTER, {"Name": "web", "ID": "c", "Address": "fd00::3", "TaggedAddresses": wan})
    node.put(REGISTER, {"Name": "web", "ID": "d", "Address": "web.test"})
    node.call("POST", "/v1/query", {"Name": "web", "Service": {"Service": "web"}})
    own = node.get(f"/v1/catalog/node/{node.name}")["Node"]
    expected = {
        "a": (POD, dict.fromkeys(("lan", "lan_ipv4", "wan", "wan_ipv4"), POD)),
        "b": (own["Address"], own["TaggedAddresses"]),
        "c": (
            "fd00::3",
            {"lan": "fd00::3", "lan_ipv6": "fd00::3", "wan": "192.0.2.9", "wan_ipv4": "192.0.2.9"},
        ),
        "d": ("web.test", {"lan": "web.test", "wan": "web.test"}),
    }
    if not config:
        expected["c"] = expected["d"] = expected["b"]
    assert own["Address"] == node.host

    def addresses(source, path):
        found = source.get(path)
        shown = {}
        for entry in found["Nodes"] if "execute" in path else found:
            flat = "ServiceID" in entry
            host = entry if flat else entry["Node"]
            service_id = entry["ServiceID"] if flat else entry["Service"]["ID"]
            assert host["Node"] == node.name
            shown[service_id] = host["Address"], host["TaggedAddresses"]
        return shown

    for path in ("catalog/service/web", "health/service/web", "query/web/execute"):
        for source, query in ((node, ""), (node, "?near=_agent"), (agent, ""), (agent, "?cached")):
            assert addresses(source, f"/v1/{path}{query}") == expected, (source.name, path, query)
    for path, field in (("catalog", "Address"), ("health", "Node.Address")):
        selected = addresses(node, f'/v1/{path}/service/web?filter={field}=="{POD}"')
        assert list(selected) == ["a"]
    assert list(node.get(f'/v1/catalog/services?filter=Address=="{POD}"')) == ["web"]
    listed = [each["ServiceAddress"] for each in node.get("/v1/catalog/service/web")]
    assert listed == [POD, "", "fd00::3", "web.test"]

    node.config["use_client_address"] = False
    node.restart()
    assert {each["Address"] for each in node.get("/v1/catalog/service/web")} == {node.host}


def test_each_outcome_is_reported(server):
    node = server()

    def warning(**options):
        response = node.request("PUT", REGISTER, HEARTBEAT, **options)
        assert response.status == 200
        return response.headers["X-Definition-Warnings"]

    assert f'"{POD}", the source of the connection' in warning(source=POD)
    assert node.wait_logged("so it is listed at", POD)
    assert instances(node, "job") == [("job", POD)]

    hidden = node.request("PUT", REGISTER, HEARTBEAT, source=PROXY, headers={"Via": "1.1 proxy"})
    assert hidden.status == 400 and "X-Forwarded-For" in hidden.text
    assert "from X-Forwarded-For" in warning(source=PROXY, headers={"X-Forwarded-For": OTHER_POD})
    assert instances(node, "job") == [("job", POD), (f"job@{OTHER_POD}", OTHER_POD)]
    node.put("/v1/agent/service/deregister/job", source=OTHER_POD)
    assert instances(node, "job") == [("job", POD)]
    looped = {"source": PROXY, "headers": {"X-Forwarded-For": "127.0.0.1"}}
    assert node.request("PUT", REGISTER, HEARTBEAT, **looped).status == 400


def test_remote_requests_leave_the_servers_node_alone(server):
    node = server()
    disk, socket = {"Name": "disk", "TTL": "1h"}, {"Name": "db", "SocketPath": "/run/db"}
    for path, body in (("/v1/agent/check/register", disk), (REGISTER, socket)):
        refused = node.request("PUT", path, body, source=POD)
        assert refused.status == 400 and "comes from another host" in refused.text
        node.put(path, body)
    node.put(REGISTER, HEARTBEAT)
    node.put(REGISTER, HEARTBEAT, source=POD)
    node.put(REGISTER, {"Name": "web", "Check": {"CheckID": "disk", "TTL": "1h"}}, source=POD)
    assert instances(node, "job") == [("job", ""), (f"job@{POD}", POD)]
    checks = node.get("/v1/agent/checks")
    assert (checks["disk"]["ServiceID"], checks[f"disk@{POD}"]["ServiceID"]) == ("", "web")
    node.put("/v1/agent/service/deregister/job", source=POD)
    assert instances(node, "job") == [("job", "")]

    node.config["use_client_address"] = False
    node.restart()
    node.put("/v1/agent/check/register", disk, source=POD)
    node.put(REGISTER, {"Name": "cart"}, source=POD)
    assert instances(node, "cart") == [("cart", "")]


def test_client_agent_lists_a_container_at_its_node(server, client_agent):
    agent = client_agent(server())
    agent.put(REGISTER, HEARTBEAT, source=POD)
    agent.put("/v1/agent/check/register", {"Name": "disk", "TTL": "1h"}, source=POD)
    assert agent.get("/v1/agent/service/job")["Address"] == ""


@pytest.mark.ci
def test_second_address_of_the_server_is_local(network):
    node = network.server(config={"client_addr": "0.0.0.0"})
    inside = network.inside(node)
    subprocess.run([*inside, "ip", "address", "add", "192.0.2.1/32", "dev", "lo"], check=True)
    flags = [f"-http-addr=192.0.2.1:{node.http_port}", "-name=job"]
    subprocess.run([*inside, node.binary, "services", "register", *flags], check=True)
    assert instances(node, "job") == [("job", "")]


def test_validate_reports_an_unused_setting(server):
    node = server(start=False, config={**ENABLED, "registration_scope": "node"})
    node.write_config()
    done = node.cli("validate", str(node.config_path))
    assert (
        b"use_client_address has no effect: registration_scope is node" in done.stdout + done.stderr
    )


def test_certificate_of_the_original_host_is_accepted(server, target, tmp_path):
    certificate = create_certificate(tmp_path)
    config = {"unique_service_ids": True}
    node = server(config=config, env={"SSL_CERT_FILE": str(certificate)})
    for address in (POD, OTHER_POD):  # the second pod replaces the first
        web = target(HEALTHY, certificate, alpn=["http/1.1"], host=address)
        body = http_body(web.port, "https", header={"Host": ["a.test"]})
        node.put(REGISTER, body, source=address)
        wait_passing(node, "auth", ("auth", address))
        assert (web.server_names[0], web.requests[0]["Host"]) == ("localhost", "a.test")


@pytest.mark.long
def test_server_without_the_setting_takes_over_the_checks(network, target):
    servers = network.cluster(config={"use_client_address": False})
    first, second, _ = servers
    first.config.update(ENABLED)
    first.restart()
    assert second.wait_logged("A setting differs between servers", "use_client_address")
    pod = network.add_host()
    redis = target(grpc(SERVING), host=pod)
    first.put(REGISTER, grpc_body(redis.port), source=pod)
    wait_passing(first, "redis", (f"redis-{HOST_NAME}", pod))
    first.kill()
    probes = len(redis.requests)
    until("probes by another server", lambda: len(redis.requests) > probes + 2)
    wait_passing(second, "redis", (f"redis-{HOST_NAME}", pod))


@pytest.mark.long
def test_entry_of_a_replaced_pod_is_removed(network, target):
    node = network.server(config={"reconnect_timeout": "10s"})
    old, new = network.add_host(), network.add_host()
    with targets() as start:
        node.put(REGISTER, http_body(start(HEALTHY, host=old).port), source=old)
        wait_passing(node, "auth", ("auth", old))
    node.put(REGISTER, http_body(target(HEALTHY, host=new).port), source=new)
    until("the removal", lambda: instances(node, "auth") == [(f"auth@{new}", new)])
    wait_passing(node, "auth", (f"auth@{new}", new))
