"""Services and checks that are registered on a client agent, and their records in the catalog."""

import signal
import statistics
import time

import pytest

from tests.support.harness import until
from tests.support.mounts import enter_mount_namespace, tmpfs
from tests.support.ports import free_ports
from tests.support.probe_target import HANG, Target
from tests.system.client_agents.registrations import (
    REGISTER,
    TTL,
    checks,
    local_status,
    pretend_downtime,
    pretend_reboot,
    register,
    services,
    unsynced,
    wait_connected,
    wait_status,
    wait_synced,
)


@pytest.fixture(scope="module")
def leader(module_server):
    return module_server(name="leader")


@pytest.fixture
def agent(leader, client_agent, request):
    """A client agent of the shared server. Each test gets a node name of its own."""
    config = {"check_deregister_interval_min": "200ms", "enable_script_checks": True}
    config["leave_on_terminate"] = False  # a slow restart must not remove the node
    return client_agent(leader, name=request.node.name.replace("_", "-")[:60], config=config)


@pytest.fixture
def target():
    created = Target()
    yield created
    created.close()


def test_registration_status_and_maintenance_reach_the_catalog(leader, agent):
    register(agent, "web", Tags=["a"])
    wait_synced(agent)
    assert services(leader, agent)["web"]["Tags"] == ["a"]
    assert (agent.data_dir / "local-state.bin").stat().st_mode & 0o777 == 0o600

    agent.put("/v1/agent/check/warn/service:web?note=slow")
    wait_status(leader, agent, "service:web", "warning")
    assert checks(leader, agent)["service:web"]["Output"] == "slow"

    agent.put("/v1/agent/service/maintenance/web?enable=true")
    agent.put("/v1/agent/maintenance?enable=true")
    wait_synced(agent)
    assert {"_node_maintenance", "_service_maintenance:web"} < set(checks(leader, agent))

    agent.put("/v1/agent/maintenance?enable=false")
    agent.put("/v1/agent/service/deregister/web")
    wait_synced(agent)
    assert not services(leader, agent) and set(checks(leader, agent)) == {"serfHealth"}


def test_checks_run_on_the_agent_and_keep_their_secrets_there(leader, agent, target):
    http = {"HTTP": target.url, "Interval": "1s", "Header": {"Authorization": ["hunter2"]}}
    register(agent, "http", http)
    register(agent, "script", {"Args": ["sh", "-c", "echo ran; exit 1"], "Interval": "1s"})
    register(agent, "silent", {"TTL": "300ms", "Status": "passing"})
    wait_status(leader, agent, "service:http", "passing")
    wait_status(leader, agent, "service:script", "warning")
    wait_status(leader, agent, "service:silent", "critical")
    target.default = 500
    wait_status(leader, agent, "service:http", "critical")
    stored = [path.read_bytes() for path in leader.data_dir.rglob("*") if path.is_file()]
    assert not any(b"hunter2" in content for content in stored)


def test_service_that_stays_critical_is_deregistered(leader, agent):
    register(agent, "web", {**TTL, "DeregisterCriticalServiceAfter": "200ms"})
    wait_synced(agent)
    agent.put("/v1/agent/check/fail/service:web")
    until("the deregistration", lambda: not services(leader, agent))
    assert not agent.get("/v1/agent/services")


def test_catalog_can_override_tags_write_a_status_and_deregister(leader, agent):
    register(agent, "web", Tags=["own"], EnableTagOverride=True)
    wait_synced(agent)
    node = {"Node": agent.name, "Address": agent.host, "SkipNodeUpdate": True}
    service = {"ID": "web", "Service": "web", "Port": 80, "Tags": ["primary"]}
    check = {"CheckID": "service:web", "Name": "web", "ServiceID": "web", "Status": "critical"}
    leader.put("/v1/catalog/register", {**node, "Service": service, "Check": check})
    until("the status", lambda: local_status(agent, "service:web") == "critical")
    until("the tags", lambda: agent.get("/v1/agent/service/web")["Tags"] == ["primary"])

    def next_result_applies():
        agent.put("/v1/agent/check/pass/service:web")
        return checks(leader, agent)["service:web"]["Status"] == "passing"

    until("the next result", next_result_applies)
    register(agent, "web", Tags=["own"], EnableTagOverride=True)
    wait_synced(agent)
    assert services(leader, agent)["web"]["Tags"] == ["primary"]

    agent.restart()
    wait_synced(agent)
    agent.kill()
    leader.put("/v1/x/deregister", {"Node": agent.name, "Service": "web"})
    agent.start()
    wait_synced(agent)
    assert not agent.get("/v1/agent/services") and not services(leader, agent)
    assert len(agent.wait_logged("Removed a service", "service=web")) == 1


def test_removed_node_is_registered_again(leader, agent):
    register(agent, "web")
    wait_synced(agent)
    created = services(leader, agent)["web"]["CreateIndex"]
    leader.put("/v1/catalog/deregister", {"Node": agent.name})
    until("the service", lambda: services(leader, agent))
    assert services(leader, agent)["web"]["CreateIndex"] > created
    assert checks(leader, agent)["service:web"]["Status"] == "passing"


def test_reload_applies_files_and_undoes_a_remote_deregistration(leader, agent):
    agent.config["services"] = [{"name": "a", "check": {"ttl": "10m"}}, {"name": "b"}]
    agent.config["check"] = {"name": "disk", "ttl": "10m"}
    agent.reload()
    wait_synced(agent)
    assert set(services(leader, agent)) == {"a", "b"} and "disk" in checks(leader, agent)

    leader.put("/v1/x/deregister", {"Node": agent.name, "Service": "a"})
    until("the removal", lambda: set(agent.get("/v1/agent/services")) == {"b"})
    agent.config["services"].pop()
    agent.config["check"] = None
    agent.reload()
    wait_synced(agent)
    assert set(services(leader, agent)) == {"a"} and "disk" not in checks(leader, agent)


@pytest.mark.parametrize("end", ["stop", "kill"])
def test_restart_changes_no_record(leader, agent, target, end):
    register(agent, "http", {"HTTP": target.url, "Interval": "1s"})
    register(agent, "ttl")
    agent.put("/v1/agent/check/warn/service:ttl")
    wait_status(leader, agent, "service:http", "passing")
    wait_synced(agent)

    def records():
        own = {name: check for name, check in checks(leader, agent).items() if check["ServiceID"]}
        return services(leader, agent), own

    before = records()
    getattr(agent, end)()
    pretend_downtime(agent, -30)
    agent.start()
    wait_synced(agent)
    assert local_status(agent, "service:ttl") == "warning"
    assert records() == before


def test_check_that_is_corrected_before_a_restart_is_probed_at_once(leader, client_agent):
    check = {"id": "port", "name": "port", "tcp": f"127.0.0.1:{free_ports(1)[0]}", "interval": "1s"}
    agent = client_agent([leader], config={"check": check})

    def output():
        return agent.get("/v1/agent/checks")["port"]["Output"]

    until("the failure", lambda: "refused" in output())
    check.update(tcp=leader.http_address, interval="24h")
    agent.kill()
    agent.start()
    until("the success", lambda: "Success" in output())


def test_reboot_makes_checks_critical_until_their_first_result(leader, agent, target):
    register(agent, "ttl")
    register(agent, "http", {"HTTP": target.url, "Interval": "1h", "Status": "passing"})
    agent.put("/v1/agent/maintenance?enable=true&reason=kernel")
    wait_synced(agent)
    agent.kill()
    pretend_reboot(agent)
    target.default = HANG
    target.last_probed.clear()
    agent.start()
    wait_status(leader, agent, "service:ttl", "critical")
    wait_status(leader, agent, "service:http", "critical")
    until("a probe long before the interval ends", lambda: target.last_probed)
    assert checks(leader, agent)["_node_maintenance"]["Notes"] == "kernel"
    agent.put("/v1/agent/check/pass/service:ttl")
    wait_status(leader, agent, "service:ttl", "passing")


def test_damaged_local_state_stops_the_start(agent):
    register(agent, "web")
    agent.stop()
    path = agent.data_dir / "local-state.bin"
    path.write_bytes(path.read_bytes().replace(b"web", b"wex"))
    agent.start(wait=False)
    assert agent.wait_exit() == 1
    assert agent.logged(f"{path} is damaged", "delete it")
    path.unlink()
    agent.start()


def test_disconnected_changes_survive_a_crash_and_are_synced(server, client_agent):
    only = server()
    agent = client_agent(only)
    register(agent, "old")
    register(agent, "kept")
    wait_synced(agent)
    only.stop()
    wait_connected(agent, False)
    register(agent, "new")
    agent.put("/v1/agent/check/fail/service:kept")
    agent.put("/v1/agent/service/deregister/old")
    assert unsynced(agent) == 5
    agent.kill()
    only.start()
    agent.start()
    wait_synced(agent)
    assert set(services(only, agent)) == {"kept", "new"}
    assert checks(only, agent)["service:kept"]["Status"] == "critical"


def test_snapshot_restore_loses_no_instance(server, client_agent):
    only = server()
    agent = client_agent(only)
    register(agent, "old")
    wait_synced(agent)
    snapshot = only.request("GET", "/v1/snapshot").body
    agent.put("/v1/agent/service/deregister/old")
    register(agent, "new")
    wait_synced(agent)
    only.put("/v1/snapshot", snapshot)
    until("the current services", lambda: set(services(only, agent)) == {"new"})


def test_tokens_authorize_registrations(server, client_agent):
    only = server(acl=True)
    web = only.create_token('service "web" { policy = "write" }')
    db = only.create_token('service "db" { policy = "write" }')
    node = only.create_token('node_prefix "" { policy = "write" }')
    config = {
        "acl": {"enabled": True, "default_policy": "deny", "tokens": {"agent": node}},
        "services": [{"name": "web", "id": "own", "token": web}, {"name": "db"}],
        "check": {"name": "disk", "ttl": "10m", "token": node},
    }
    agent = client_agent(only, acl=True, config=config)
    agent.wait_logged("The servers rejected a registration", "service=db", "Permission denied")
    until("the other definitions", lambda: unsynced(agent) == 1)
    assert set(services(only, agent)) == {"own"} and "disk" in checks(only, agent)
    assert "db" in agent.get("/v1/agent/services")
    assert agent.wait_logged("Synced check", "check=disk")
    assert not agent.logged("Synced service", "service=db")
    agent.put("/v1/agent/token/config_file_service_registration", {"Token": db})
    wait_synced(agent)
    assert len(agent.logged("The servers rejected")) == 1
    assert agent.wait_logged("Synced service", "service=db")

    assert agent.request("PUT", REGISTER, {"Name": "db", "ID": "x"}, token=web).status == 403
    agent.put(REGISTER, {"Name": "web", "Check": TTL}, token=web)
    agent.put("/v1/agent/check/fail/service:web", token=web)
    wait_synced(agent)
    assert set(services(only, agent)) == {"own", "db", "web"}
    assert checks(only, agent)["service:web"]["Status"] == "critical"
    assert not any(token in agent.log() for token in (web, db, node))


def test_full_disk_fails_registrations_and_nothing_else(leader, client_agent):
    if not enter_mount_namespace():
        pytest.skip("cannot create a mount namespace")
    agent = client_agent(leader, name="full-disk", start=False)
    with tmpfs(agent.data_dir, 16):
        agent.start()
        register(agent, "web")
        wait_synced(agent)
        filler = agent.data_dir / "filler"
        with pytest.raises(OSError, match="No space"), filler.open("wb") as file:
            file.write(bytes(16 << 20))
        large = {"Name": "large", "Tags": ["x" * 100] * 100}
        response = agent.request("PUT", REGISTER, large)
        assert response.status == 507 and "local-state.bin" in response.text
        agent.put("/v1/agent/check/fail/service:web")
        wait_status(leader, agent, "service:web", "critical")
        assert set(services(leader, agent)) == set(agent.get("/v1/agent/services")) == {"web"}

        filler.unlink()
        agent.put(REGISTER, large)
        agent.kill()
        agent.start()
        assert set(agent.get("/v1/agent/services")) == {"web", "large"}
        agent.stop()


@pytest.mark.long
def test_frozen_agent_gives_expired_ttls_another_period(agent):
    register(agent, "web", {"TTL": "4s", "Status": "passing"})
    agent.signal(signal.SIGSTOP)
    time.sleep(4.5)  # the duration of the freeze
    resumed = time.monotonic()
    agent.signal(signal.SIGCONT)
    until("the TTL to expire", lambda: local_status(agent, "service:web") == "critical")
    assert time.monotonic() - resumed > 3


def time_registrations(server, agent, prefix, count):
    """Register services and print the latency. Each must be visible when its call returns."""
    times_ms = []
    for i in range(count):
        began = time.monotonic()
        register(agent, f"{prefix}-{i}")
        times_ms.append((time.monotonic() - began) * 1000)
        visible = server.get(f"/v1/catalog/service/{prefix}-{i}?stale")
        assert visible or times_ms[-1] > 900, "the agent stops waiting for the servers after 1 s"
        agent.put(f"/v1/agent/service/deregister/{prefix}-{i}")
    median, p99 = statistics.median(times_ms), statistics.quantiles(times_ms, n=100)[98]
    print(f"\n{count} registrations, {prefix}: median {median:.2f} ms, p99 {p99:.2f} ms")


@pytest.mark.long
def test_registrations_are_visible_when_the_response_arrives(leader, agent):
    wait_synced(agent)
    time_registrations(leader, agent, "empty-node", 1000)


@pytest.mark.long
def test_host_with_5000_checks(server, client_agent):
    only = server()
    agent = client_agent(only)
    for i in range(250):
        agent.put(REGISTER, {"Name": f"bulk-{i}", "Checks": [TTL] * 20})
    wait_synced(agent)
    time_registrations(only, agent, "5000-checks", 100)

    agent.kill()
    began = time.monotonic()
    agent.start()
    wait_synced(agent)
    print(f"restart after a crash: {time.monotonic() - began:.2f} s")
    began = time.monotonic()
    only.put("/v1/catalog/deregister", {"Node": agent.name})
    until("all services", lambda: len(services(only, agent)) == 250)
    print(f"registering all again: {time.monotonic() - began:.2f} s")
    assert len(checks(only, agent)) == 5001


def test_separate_checks_follow_the_name_and_tags_of_their_instance(leader, agent):
    def shown(name):
        lists = [member.get(f"/v1/health/checks/{name}") for member in (leader, agent)]
        lists.append(agent.get("/v1/agent/checks").values())
        return [(check["ServiceName"], check["ServiceTags"]) for items in lists for check in items]

    agent.put(REGISTER, {"ID": "renamed", "Name": "before", "Tags": ["a"]})
    agent.put("/v1/agent/service/maintenance/renamed?enable=true")
    agent.put("/v1/agent/check/register", {"Name": "extra", "ServiceID": "renamed", **TTL})
    for name, tag in [("before", "b"), ("after", "c")]:
        agent.put(REGISTER, {"ID": "renamed", "Name": name, "Tags": [tag]})
        until("the new values", lambda name=name, tag=tag: shown(name) == [(name, [tag])] * 6)
    assert agent.get("/v1/health/checks/before") == []
