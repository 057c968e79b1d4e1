"""Outages, reboots and full disks neither remove healthy instances nor restore drained ones."""

import base64
import contextlib
import json
import os
import subprocess

import pytest

from tests.support.clock_shim import Clocks
from tests.support.harness import until
from tests.support.mounts import enter_mount_namespace, mounted, tmpfs
from tests.support.programs import require
from tests.system.client_agents.registrations import (
    REGISTER,
    checks,
    local_status,
    pretend_downtime,
    pretend_reboot,
    register,
    services,
    wait_connected,
    wait_status,
    wait_synced,
)

HOUR = 3600
KEY = base64.b64encode(bytes(range(32))).decode()
STAY = {"leave_on_terminate": False}


@pytest.fixture(scope="module")
def leader(module_server):
    return module_server(name="leader")


@pytest.fixture
def agent(leader, client_agent, request):
    """A stopped client agent of the shared server."""
    name = "".join(c if c.isalnum() else "-" for c in request.node.name)[-50:].strip("-")
    return client_agent(leader, name=name, config=STAY, start=False)


def start(agent):
    agent.start()
    wait_synced(agent)


def populate(agent):
    for name in "catalog", "txn", "console":
        register(agent, name)
    for name in "catalog-check", "txn-check":
        agent.put("/v1/agent/check/register", {"Name": name, "TTL": "1h", "Status": "passing"})
    wait_synced(agent)
    register(agent, "other")  # its response follows all earlier writes of the local state


def deregister_all(leader, agent):
    node = {"Node": agent.name}
    leader.put("/v1/catalog/deregister", {**node, "ServiceID": "catalog"})
    leader.put("/v1/catalog/deregister", {**node, "CheckID": "catalog-check"})
    service = {"Verb": "delete", **node, "Service": {"ID": "txn", "Service": "txn"}}
    check = {"Verb": "delete", "Check": {**node, "CheckID": "txn-check"}}
    leader.put("/v1/txn", [{"Service": service}, {"Check": check}])
    leader.put("/v1/x/deregister", {**node, "Service": "console"})


def assert_only_the_console_was_final(leader, agent):
    expected = {"catalog", "txn", "other"}
    own = {"catalog-check", "txn-check", *(f"service:{name}" for name in expected)}
    until("the agent's checks", lambda: set(agent.get("/v1/agent/checks")) == own)
    until("the catalog's checks", lambda: own <= set(checks(leader, agent)))
    wait_synced(agent)
    assert set(services(leader, agent)) == set(agent.get("/v1/agent/services")) == expected


@pytest.mark.parametrize("with_node", [False, True])
def test_stopped_agent_undoes_the_catalog_api(leader, agent, with_node):
    start(agent)
    populate(agent)
    agent.kill()
    deregister_all(leader, agent)
    if with_node:
        leader.put("/v1/catalog/deregister", {"Node": agent.name})
    start(agent)
    assert_only_the_console_was_final(leader, agent)


def drained(leader, agent):
    return [c["ServiceID"] for c in checks(leader, agent).values() if "maintenance" in c["CheckID"]]


@pytest.mark.parametrize("node", ["alive", "failed", "removed"])
def test_drained_instance_returns_in_maintenance(server, client_agent, node):
    leader = server(config={"agent_failure_timeout": "10m"} if node != "failed" else {})
    agent = client_agent(leader, config=STAY)
    for name in "web", "redeployed":
        register(agent, name)
        wait_synced(agent)
        leader.put("/v1/x/maintenance", {"Node": agent.name, "Service": name, "Enable": True})
    leader.put("/v1/x/deregister", {"Node": agent.name, "Service": "redeployed"})
    until("the removal", lambda: set(agent.get("/v1/agent/services")) == {"web"})
    register(agent, "redeployed")
    wait_synced(agent)
    assert drained(leader, agent) == ["web"]
    agent.kill()
    if node == "failed":
        wait_status(leader, agent, "serfHealth", "critical")
    for name in "web", "redeployed":
        leader.put("/v1/catalog/deregister", {"Node": agent.name, "ServiceID": name})
    if node == "removed":
        leader.put("/v1/catalog/deregister", {"Node": agent.name})
    start(agent)
    assert set(services(leader, agent)) == {"web", "redeployed"}
    assert drained(leader, agent) == ["web"]


def test_undo_and_deregistration_make_a_cleanup_final(leader, agent):
    start(agent)
    populate(agent)
    agent.kill()
    selection = {"Node": agent.name, "Service": "catalog", "IDs": ["catalog"]}
    leader.put("/v1/catalog/deregister", {"Node": agent.name, "ServiceID": "catalog"})
    leader.put("/v1/x/deregister", {**selection, "Undo": True})
    leader.put("/v1/x/deregister", selection)
    start(agent)
    assert "catalog" not in services(leader, agent) | agent.get("/v1/agent/services")


def test_connected_agent_undoes_the_catalog_api(leader, agent):
    start(agent)
    populate(agent)
    deregister_all(leader, agent)
    assert_only_the_console_was_final(leader, agent)


@pytest.fixture
def clocks(agent, tmp_path):
    created = Clocks(tmp_path)
    agent.env = created.env
    return created


def reboot(agent, clocks, wall_s):
    agent.stop()
    pretend_reboot(agent)
    clocks.shift(wall_s=wall_s)
    start(agent)


@pytest.mark.parametrize("source", ["file", "api"])
def test_node_check_keeps_its_status_through_reboots(leader, agent, clocks, source):
    definition = {"name": "backup", "ttl": "25h"}
    agent.config["check"] = definition if source == "file" else None
    start(agent)
    if source == "api":
        agent.put("/v1/agent/check/register", definition)
    register(agent, "web", {"TTL": "25h", "Status": "passing"})
    agent.put("/v1/agent/check/warn/backup?note=slow")
    reboot(agent, clocks, 20 * HOUR)
    assert local_status(agent, "service:web") == "critical"
    stored = checks(leader, agent)["backup"]
    assert (stored["Status"], stored["Output"]) == ("warning", "slow")

    agent.put("/v1/agent/check/warn/backup?note=slow")  # it changes only the deadline
    reboot(agent, clocks, 40 * HOUR)
    assert local_status(agent, "backup") == "warning"
    reboot(agent, clocks, 46 * HOUR)  # the last reboot has not restarted the TTL
    assert local_status(agent, "backup") == "critical"


def test_node_check_expires_at_its_saved_time(leader, agent, clocks):
    start(agent)
    agent.put("/v1/agent/check/register", {"Name": "backup", "TTL": "1h"})
    agent.put("/v1/agent/check/pass/backup")
    reboot(agent, clocks, HOUR - 2)
    wait_status(leader, agent, "backup", "critical")


def test_node_check_survives_a_clock_that_is_corrected_after_the_boot(agent, clocks):
    start(agent)
    agent.put("/v1/agent/check/register", {"Name": "backup", "TTL": "25h"})
    agent.put("/v1/agent/check/pass/backup")
    reboot(agent, clocks, -1000 * HOUR)
    assert local_status(agent, "backup") == "passing"
    clocks.shift(wall_s=0)
    reboot(agent, clocks, 24 * HOUR)
    assert local_status(agent, "backup") == "passing"
    reboot(agent, clocks, 26 * HOUR)
    assert local_status(agent, "backup") == "critical"


@pytest.fixture(params=["tmpfs", "ext4"])
def small_disk(agent, request, tmp_path):
    """Puts the data directory on a small disk. The result fills the space that is free."""
    if not enter_mount_namespace():
        pytest.skip("cannot create a mount namespace")

    def fill():
        with (agent.data_dir / "filler").open("ab", 0) as file:
            for size in 1 << 20, 1024:
                with contextlib.suppress(OSError):
                    while file.write(bytes(size)):
                        pass
                os.fsync(file.fileno())  # ext4 then releases its estimate for the metadata

    with contextlib.ExitStack() as stack:
        if request.param == "tmpfs":
            stack.enter_context(tmpfs(agent.data_dir, 16))
        else:
            image = tmp_path / "image"
            image.touch()
            os.truncate(image, 32 << 20)
            agent.data_dir.mkdir(exist_ok=True)
            subprocess.run([require("mkfs.ext4"), "-q", "-F", "-b", "4096", image], check=True)
            try:
                stack.enter_context(mounted(image, agent.data_dir, "-o", "loop"))
            except (OSError, subprocess.CalledProcessError):
                pytest.skip("cannot mount a loop device")
        yield fill


@pytest.mark.parametrize("end", ["stop", "kill"])
def test_drain_on_a_full_disk_survives_a_restart(leader, agent, small_disk, end):
    note = "x" * 3000  # each change needs a new block
    start(agent)
    for name in "removed", "drained", "failed", "later":
        register(agent, name, Tags=[note])
    agent.put("/v1/agent/check/register", {"Name": "disk", "TTL": "1h", "Notes": note})
    wait_synced(agent)
    small_disk()
    assert agent.request("PUT", REGISTER, {"Name": "new", "Tags": [note] * 3}).status == 507
    agent.put("/v1/agent/check/fail/service:failed?note=" + note)
    agent.put("/v1/agent/service/maintenance/drained?enable=true&reason=" + note)
    agent.put("/v1/agent/maintenance?enable=true&reason=" + note)
    agent.put("/v1/agent/check/deregister/disk")
    agent.put("/v1/agent/service/deregister/removed")

    def assert_drained(*names):
        wait_synced(agent)
        assert set(services(leader, agent)) == set(agent.get("/v1/agent/services")) == set(names)
        found = checks(leader, agent)
        assert {"_node_maintenance", "_service_maintenance:drained"} < set(found)
        assert "disk" not in found and found["service:failed"]["Status"] == "critical"

    def restart():
        getattr(agent, end)()
        small_disk()
        pretend_downtime(agent, -30)
        agent.start()
        small_disk()

    assert_drained("drained", "failed", "later")
    restart()
    assert_drained("drained", "failed", "later")
    agent.put("/v1/agent/service/deregister/later")
    restart()
    assert_drained("drained", "failed")
    assert not agent.logged("are not saved")
    (agent.data_dir / "filler").unlink()
    agent.stop()  # it writes a checkpoint of the reused cache file
    agent.start()
    assert_drained("drained", "failed")
    assert not agent.logged("Discarding the cache")
    small_disk()
    agent.put("/v1/agent/leave")
    agent.wait_exit()
    until("the node's removal", lambda: not checks(leader, agent))


@pytest.mark.parametrize("small_disk", ["tmpfs"], indirect=True)
def test_service_files_apply_on_a_full_disk(leader, agent, small_disk):
    def define(**ports):
        tags = ["x" * 5000]  # each change needs a new block
        agent.config["services"] = [{"name": n, "port": p, "tags": tags} for n, p in ports.items()]

    def ports():
        return {name: service["Port"] for name, service in services(leader, agent).items()}

    define(web=80, old=90)
    start(agent)
    agent.stop()
    small_disk()
    define(web=81, new=82)
    start(agent)
    until("the definitions of the start", lambda: ports() == {"web": 81, "new": 82})
    small_disk()
    define(web=83)
    agent.config["check"] = {"name": "backup", "ttl": "1h"}
    agent.reload()
    until("the definitions of the reload", lambda: ports() == {"web": 83})
    until("the check", lambda: "backup" in checks(leader, agent))
    assert agent.request("PUT", REGISTER, {"Name": "api"}).status == 507


@pytest.mark.parametrize("small_disk", ["tmpfs"], indirect=True)
def test_node_check_that_is_renewed_on_a_full_disk_survives_a_reboot(agent, clocks, small_disk):
    path = agent.data_dir / "local-state.bin"
    start(agent)
    check = {"Name": "backup", "TTL": "25h", "Notes": "x" * 5000}
    agent.put("/v1/agent/check/register", check)
    agent.put("/v1/agent/check/pass/backup")
    reboot(agent, clocks, 20 * HOUR)
    small_disk()
    assert agent.request("PUT", REGISTER, {"Name": "new", "Tags": ["x" * 9000]}).status == 507
    size = path.stat().st_size
    agent.put("/v1/agent/check/pass/backup")
    until("the saved deadline", lambda: path.stat().st_size > size)
    agent.kill()
    pretend_reboot(agent)
    clocks.shift(wall_s=40 * HOUR)
    start(agent)
    assert local_status(agent, "backup") == "passing"


def rotate_key(leader, old):
    new = base64.b64encode(os.urandom(32)).decode()
    for step in ("-install", new), ("-use", new), ("-remove", old):
        leader.output("keyring", *step)
    return new


def wait_saved_key(agent, key):
    path = agent.data_dir / "serf/local.keyring"
    until("the saved key", lambda: path.read_text().strip() == json.dumps([key]))


def test_key_rotation_on_a_full_disk_survives_a_restart(server, agent, small_disk):
    leader = server(config={"encrypt": KEY})
    agent.config.update(encrypt=KEY, retry_join=[leader.server_address])
    start(agent)
    small_disk()
    wait_saved_key(agent, rotate_key(leader, KEY))
    agent.kill()
    start(agent)


@pytest.mark.ci
def test_keyring_and_server_list_are_saved_later(server, client_agent):
    leader = server(config={"encrypt": KEY})
    agent = client_agent(leader, config={"encrypt": KEY}, start=False)
    servers = agent.data_dir / "known-servers.bin"
    obstacles = servers, agent.data_dir / "serf/local.keyring.new"
    servers.mkdir(parents=True)
    start(agent)
    obstacles[1].mkdir()
    key = rotate_key(leader, KEY)
    agent.wait_logged("Cannot save the servers' keyring")
    agent.wait_logged("Failed to save the list of servers")
    for path in obstacles:
        path.rmdir()
    wait_saved_key(agent, key)
    until("the saved servers", servers.is_file)
    agent.kill()
    start(agent)


def test_drain_that_cannot_be_saved_applies_and_is_saved_later(leader, agent):
    start(agent)
    register(agent, "web")
    wait_synced(agent)
    path = agent.data_dir / "local-state.bin"
    path.unlink()
    path.mkdir()
    agent.put("/v1/agent/service/deregister/web")
    until("the deregistration", lambda: not services(leader, agent))
    assert agent.wait_logged("are not saved", "A restart can undo them")
    path.rmdir()
    register(agent, "other")
    agent.kill()
    start(agent)
    assert set(services(leader, agent)) == {"other"}


# These tests are last, because they leave the network namespace of the shared server.
@pytest.mark.ci
def test_deregistration_before_the_node_fails_is_not_final(network):
    leader = network.server()
    agent = network.client_agent(leader)
    populate(agent)
    network.cut(leader, agent)
    deregister_all(leader, agent)
    wait_connected(agent, False)
    network.heal()
    assert_only_the_console_was_final(leader, agent)


@pytest.mark.ci
@pytest.mark.parametrize("removed", ["instance", "node", "connected node"])
def test_drained_instance_is_never_healthy_while_its_agent_registers_it_again(network, removed):
    leader = network.server()
    agent = network.client_agent(leader)
    node = {"Node": agent.name}

    def is_healthy():
        listed = agent.get("/v1/health/service/web?passing&stale")
        return bool(listed) or agent.request("GET", "/v1/agent/health/service/id/web").status == 200

    def has_returned():
        assert not is_healthy()
        return "web" in services(leader, agent)

    register(agent, "web")
    wait_synced(agent)
    assert is_healthy()
    leader.put("/v1/x/maintenance", {**node, "Service": "web", "Enable": True})
    until("the maintenance", lambda: not is_healthy())
    if removed != "connected node":
        network.cut(leader, agent)
        wait_connected(agent, False)
    selection = {**node, "ServiceID": "web"} if removed == "instance" else node
    leader.put("/v1/catalog/deregister", selection)
    network.heal()
    until("the instance", has_returned, interval_s=0)
    wait_synced(agent)
    assert drained(leader, agent) == ["web"] and not is_healthy()
    leader.put("/v1/x/maintenance", {**node, "Service": "web", "Enable": False})
    until("the end of the maintenance", is_healthy)


@pytest.mark.long
def test_first_failure_after_a_reboot_replaces_the_placeholder(leader, agent, clocks):
    start(agent)
    register(agent, "web", {"HTTP": "http://127.0.0.1:1/", "Interval": "1s"})

    def has_reason():
        return any("refused" in each["Output"] for each in leader.get("/v1/health/checks/web"))

    until("the first result", has_reason)
    before = leader.get("/v1/health/checks/web")[0]["ModifyIndex"]
    reboot(agent, clocks, HOUR)
    until("a write", lambda: leader.get("/v1/health/checks/web")[0]["ModifyIndex"] > before)
    until("the new result", has_reason)
