"""Unique service IDs, plain IDs of remaining instances, and warnings about conflicts."""

import pytest

from tests.support.harness import until

REGISTER = "/v1/agent/service/register"
OLD, NEW, THIRD = "127.0.0.71", "127.0.0.72", "127.0.0.73"
UNIQUE = {"unique_service_ids": True}


def register(server, address, name="db", source=None, **options):
    body = {"Name": name, "ID": "db-0", "Address": address, "Port": 5432, "Check": {"TTL": "1h"}}
    return server.request("PUT", REGISTER, body, source=source or address, **options)


def entries(server, name="db"):
    found = server.get(f"/v1/catalog/service/{name}")
    return sorted((entry["ServiceID"], entry["ServiceAddress"]) for entry in found)


def status(server, path, source):
    return server.request("PUT", f"/v1/agent/{path}", source=source).status


def test_unique_id_replaces_the_old_entry_through_any_server(cluster):
    servers = cluster(config=UNIQUE)
    probe = {"Name": "probe", "ID": "probe"}

    def ids_are_unique():
        for server, address in zip(servers, (OLD, NEW), strict=False):
            server.put(REGISTER, {**probe, "Address": address})
        return len(entries(servers[0], "probe")) == 1

    until("the cluster feature version", ids_are_unique)
    for number, (server, source) in enumerate([(0, None), (1, None), (1, THIRD), (2, THIRD)]):
        old, new = f"127.0.1.{number}", f"127.0.1.{number + 1}"
        response = register(servers[server], new, source=source)
        assert response.status == 200 and "X-Definition-Warnings" not in response.headers
        assert entries(servers[2]) == [("db-0", new)]
        for each in servers if number > 0 else []:
            assert entries(each) == [("db-0", new)]  # waits for the replacement; heartbeats do not
            assert status(each, "check/pass/service:db-0", old) == 404
            assert status(each, "service/maintenance/db-0?enable=true", old) == 404
            assert status(each, "service/deregister/db-0", old) == 404
        assert [c["Status"] for c in servers[0].get("/v1/health/checks/db")] == ["critical"]
        assert status(servers[0], "check/pass/service:db-0", source or new) == 200
    assert servers[2].wait_logged("old_address=127.0.1.3 new_address=127.0.1.4")
    assert servers[0].cli("services", "deregister", "-id=db-0").returncode == 0
    assert entries(servers[0]) == []


def test_unique_id_keeps_the_same_instance_and_the_history(server):
    node = server(config=UNIQUE)
    register(node, OLD)
    node.put("/v1/agent/check/pass/service:db-0", source=OLD)
    before = node.request("GET", "/v1/health/service/db")
    register(node, OLD)
    assert node.get("/v1/health/service/db") == before.json()
    register(node, NEW, source=OLD)
    assert node.get(f"/v1/health/service/db?at={before.headers['X-Consul-Index']}") == before.json()
    assert status(node, "service/deregister/db-0", OLD) == 200, "it registered the new entry"


def test_unique_id_replaces_all_entries_from_before_the_setting(server):
    node = server()
    for number in range(1, 151):
        register(node, f"127.0.2.{number}")
    node.config.update(UNIQUE)
    node.restart()
    assert register(node, NEW).status == 200
    assert entries(node) == [("db-0", NEW)]


def test_unique_id_needs_permission_for_the_replaced_entry(server):
    node = server(config=UNIQUE, acl=True)
    rules = 'service "cache" { policy = "write" }'
    register(node, OLD, name="secret")
    denied = register(node, NEW, name="cache", token=node.create_token(rules))
    assert denied.status == 403 and "secret" not in denied.text
    assert entries(node, "secret") == [("db-0", OLD)]
    both = node.create_token(rules + '\nservice "secret" { policy = "write" }')
    assert register(node, NEW, name="cache", token=both).status == 200
    assert (entries(node, "secret"), entries(node, "cache")) == ([], [("db-0", NEW)])


def test_the_only_remaining_instance_has_the_plain_id(server):
    node = server()
    for address in (OLD, NEW, THIRD):
        register(node, address)
    assert status(node, "service/deregister/db-0", OLD) == 200
    assert status(node, "check/pass/service:db-0", None) == 404
    assert status(node, "service/deregister/db-0", None) == 404
    assert status(node, "service/deregister/db-0", THIRD) == 200
    for source in (OLD, THIRD):
        assert status(node, "check/pass/service:db-0", source) == 404
        assert status(node, "service/deregister/db-0", source) == 404
    assert node.get("/v1/agent/service/db-0")["Address"] == NEW
    assert status(node, "check/pass/service:db-0", None) == 200
    assert node.cli("services", "deregister", "-id=db-0").returncode == 0
    assert entries(node) == []


@pytest.mark.parametrize("address", [OLD, ""])
def test_shared_endpoint_is_reported_only_if_readable(server, address):
    node = server(acl=True)

    def warning(name, path="health", port=8080, **options):
        check = {"HTTP": f"http://{OLD}:{node.http_port}/{path}", "Interval": "1h"}
        body = {"Name": name, "Address": address, "Port": port, "Check": check}
        response = node.request("PUT", REGISTER, body, **options)
        assert response.status == 200
        return response.headers.get("X-Definition-Warnings", "")

    assert warning("first") == warning("first") == ""
    assert warning("other-path", path="other") == warning("other-port", port=8081) == ""
    assert '"first"' in warning("second")
    assert warning("third", token=node.create_token('service "third" { policy = "write" }')) == ""


def test_deregistration_by_another_host_is_logged_once(server):
    node = server()
    for name in ("own", "operator", "first", "second"):
        node.put(REGISTER, {"Name": name, "Address": OLD}, source=OLD)
    register(node, OLD)
    assert status(node, "service/deregister/own", OLD) == 200
    assert status(node, "service/deregister/operator", None) == 200
    for name in ("db-0", "first", "second"):  # db-0 is critical
        assert status(node, f"service/deregister/{name}", NEW) == 200
    until("the last log line", lambda: "Deregistered service: service=second" in node.log())
    (line,) = (line for line in node.log().splitlines() if 'registration_scope to "host"' in line)
    assert f"service=first address={OLD} client={NEW}" in line


def test_the_stored_output_shows_whether_failing_heartbeats_arrive(server):
    """The removal of stale entries depends on it, although the status stays critical."""
    node = server()
    node.put(REGISTER, {"Name": "db", "Address": OLD, "Check": {"TTL": "1s"}})

    def is_expired():
        return node.get("/v1/health/checks/db")[0]["Output"].startswith("TTL expired")

    def heartbeat_is_stored():
        node.put("/v1/agent/check/fail/service:db?note=busy")
        return not is_expired()

    until("the first expiry", is_expired)
    until("a stored heartbeat", heartbeat_is_stored)
    until("the second expiry", is_expired)
