"""A repeated deregistration never removes the instance of another host that uses the same ID."""

import pytest

from tests.support.harness import until

FIRST, SECOND = "10.0.0.8", "10.0.0.7"


def register(node, host):
    body = {"Name": "web", "Address": host, "Port": 80}
    node.put("/v1/agent/service/register", body, headers={"X-Forwarded-For": host})


def deregister(node, host):
    path = "/v1/agent/service/deregister/web"
    return node.request("PUT", path, headers={"X-Forwarded-For": host}).status


def addresses(node):
    return [entry["ServiceAddress"] for entry in node.get("/v1/catalog/service/web")]


def register_both_and_deregister_second(node):
    register(node, FIRST)
    register(node, SECOND)
    assert deregister(node, SECOND) == 200


def assert_repetition_is_harmless(node):
    assert addresses(node) == [FIRST]
    assert deregister(node, SECOND) == 404
    assert addresses(node) == [FIRST]


def snapshot(node):
    response = node.request("GET", "/v1/snapshot")
    assert response.status == 200
    return response.body


def test_after_a_restart_and_a_crash(server):
    node = server()
    register_both_and_deregister_second(node)
    node.restart()
    assert_repetition_is_harmless(node)
    register(node, SECOND)
    assert deregister(node, SECOND) == 200
    node.kill()
    node.start()
    assert_repetition_is_harmless(node)


def test_after_the_restore_of_an_older_snapshot(server):
    node = server()
    empty = snapshot(node)
    register_both_and_deregister_second(node)
    node.put("/v1/snapshot", empty)
    assert_repetition_is_harmless(node)


def test_a_registrar_on_the_same_host_still_works_after_a_restart(server):
    node = server()
    register(node, SECOND)
    assert deregister(node, SECOND) == 200
    body = {"Name": "web", "Address": FIRST, "Port": 80}
    node.put("/v1/agent/service/register", body, headers={"X-Forwarded-For": SECOND})
    node.restart()
    assert deregister(node, SECOND) == 200
    assert addresses(node) == []


def test_on_every_server_of_a_cluster_after_a_rolling_restart(cluster):
    nodes = cluster()
    register_both_and_deregister_second(nodes.leader())
    for node in nodes:
        node.restart()
        until("all servers to be healthy", lambda n=node: all_healthy(n))
    for node in nodes:
        assert_repetition_is_harmless(node)


def all_healthy(node):
    return node.request("GET", "/v1/operator/autopilot/health").status == 200


def add_check(node, host, service="web"):
    body = {"Name": "queue", "ServiceID": service, "TTL": "1h"}
    node.put("/v1/agent/check/register", body, headers={"X-Forwarded-For": host})


def deregister_check(node, host, check="queue"):
    path = f"/v1/agent/check/deregister/{check}"
    return node.request("PUT", path, headers={"X-Forwarded-For": host}).status


def check_ids(node):
    return [check["CheckID"] for check in node.get("/v1/health/checks/web")]


def test_a_repeated_check_deregistration_keeps_a_check_with_an_address_suffix(server):
    node = server()
    for host in (FIRST, SECOND):
        register(node, host)
        add_check(node, host)
    assert [deregister_check(node, FIRST), deregister_check(node, FIRST)] == [200, 404]
    assert check_ids(node) == [f"queue@{SECOND}"]

    # A full ID, or a host without such an instance, still reaches the check.
    assert deregister_check(node, FIRST, f"queue@{SECOND}") == 200
    add_check(node, SECOND)
    assert deregister_check(node, "10.0.0.9") == 200
    assert check_ids(node) == []


def test_a_host_with_its_own_instance_can_remove_a_check_that_it_added_to_another(server):
    node = server()
    register(node, FIRST)
    register(node, SECOND)
    add_check(node, SECOND, f"web@{FIRST}")
    assert check_ids(node) == ["queue"]
    assert deregister_check(node, SECOND) == 200
    assert check_ids(node) == []


def register_with_check(node, host, name, check):
    body = {"Name": name, "Address": host, "Port": 80, "Check": check}
    node.put("/v1/agent/service/register", body, headers={"X-Forwarded-For": host})


def test_a_default_check_id_never_selects_the_check_of_another_host(server):
    def heartbeat(host):
        path = "/v1/agent/check/pass/service:web"
        return node.request("PUT", path, headers={"X-Forwarded-For": host}).status

    node = server()
    for host in (FIRST, SECOND):
        register_with_check(node, host, "web", {"TTL": "1h"})
    for removed, other in ((SECOND, FIRST), (FIRST, SECOND)):
        assert deregister_check(node, removed, "service:web") == 200
        assert [heartbeat(removed), deregister_check(node, removed, "service:web")] == [404, 404]
        assert [check["Status"] for check in node.get("/v1/health/checks/web")] == ["critical"]
        assert [heartbeat(other), heartbeat("10.0.0.9")] == [200, 200]
        register_with_check(node, removed, "web", {"TTL": "1h"})


def send_heartbeat(node, host):
    return node.request("PUT", "/v1/agent/check/pass/ttl", headers={"X-Forwarded-For": host}).status


@pytest.mark.ci
@pytest.mark.parametrize("removal", ["instance", "check", "replaced check"])
@pytest.mark.parametrize("removed", [FIRST, SECOND])
@pytest.mark.parametrize("shares_service_id", [False, True])
def test_a_late_heartbeat_for_a_custom_check_id_reaches_no_other_host(
    server, removal, removed, shares_service_id
):
    def send(path, host, body=None):
        node.put(f"/v1/agent/{path}", body, headers={"X-Forwarded-For": host})

    def instance(host, **fields):
        service_id = "web" if shares_service_id else f"web-{host}"
        return {"Name": "web", "ID": service_id, "Address": host, "Port": 80, **fields}

    def statuses():
        return sorted(check["Status"] for check in node.get("/v1/health/checks/web"))

    node, check = server(), {"CheckID": "ttl", "TTL": "1h"}
    for host in FIRST, SECOND:
        send("service/register", host, instance(host, Check=check))
    if removal == "instance":
        send(f"service/deregister/{instance(removed)['ID']}", removed)
    elif removal == "check":
        send("check/deregister/ttl", removed)
    else:
        send("service/register?replace-existing-checks", removed, instance(removed))
    node.restart()
    assert [send_heartbeat(node, removed), deregister_check(node, removed, "ttl")] == [404, 404]
    assert statuses() == ["critical"]

    send("service/register", removed, instance(removed, Check=check))
    assert send_heartbeat(node, removed) == 200
    assert statuses() == ["critical", "passing"]


def test_a_full_check_id_reaches_another_host_after_a_removal(server):
    node, check = server(), {"CheckID": "ttl", "TTL": "1h"}
    for host in FIRST, SECOND:
        register_with_check(node, host, "web", check)
    assert deregister(node, SECOND) == 200
    assert send_heartbeat(node, SECOND) == 404
    node.put(f"/v1/agent/check/pass/ttl@{FIRST}", headers={"X-Forwarded-For": SECOND})
    assert [each["Status"] for each in node.get("/v1/health/checks/web")] == ["passing"]


@pytest.mark.parametrize("address", [FIRST, ""])
def test_a_host_can_use_its_former_check_id_for_another_address(server, address):
    node, check = server(), {"CheckID": "ttl", "TTL": "1h"}
    register_with_check(node, SECOND, "web", check)
    assert deregister(node, SECOND) == 200
    body = {"Name": "db", "Address": address, "Port": 80, "Check": check}
    node.put("/v1/agent/service/register", body, headers={"X-Forwarded-For": SECOND})
    assert send_heartbeat(node, SECOND) == 200


def test_an_alias_does_not_follow_another_host_after_its_target_is_deregistered(server):
    def passing():
        entries = node.get("/v1/health/service/sidecar?passing")
        return {entry["Service"]["Address"] for entry in entries}

    node, without_target = server(), "10.0.0.9"
    for host in (FIRST, SECOND):
        register(node, host)
    for host in (FIRST, SECOND, without_target):
        register_with_check(node, host, "sidecar", {"AliasService": "web"})
    until("all aliases pass", lambda: passing() == {FIRST, SECOND, without_target})
    assert deregister(node, SECOND) == 200
    until("one alias fails", lambda: passing() == {FIRST, without_target})
    register(node, SECOND)
    until("it recovers", lambda: passing() == {FIRST, SECOND, without_target})
