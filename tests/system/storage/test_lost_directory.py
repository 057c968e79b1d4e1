"""An agent whose data directory disappears acknowledges no further write."""

import http.client
import shutil
import subprocess

import pytest

from tests.support.mounts import enter_mount_namespace

pytestmark = pytest.mark.ci


def delete(path):
    shutil.rmtree(path, ignore_errors=True)  # the agent may be adding a file


def empty(path):
    delete(path)
    path.mkdir(exist_ok=True)


def delete_raft(path):
    delete(path / "raft")


def delete_segments(path):
    for segment in (path / "raft").glob("*[0-9]*"):
        segment.unlink()


def replace_with_copy(path):
    shutil.copytree(path / "raft", path.with_name("copy") / "raft")
    path.rename(path.with_name("moved"))
    path.with_name("copy").rename(path)


def is_acknowledged(node):
    try:
        return node.request("PUT", "/v1/kv/key", "after").status == 200
    except (OSError, http.client.HTTPException):
        return False


def assert_exits(node):
    assert node.wait_exit() == 1  # which systemd does not restart
    assert node.logged("The data directory was deleted", str(node.data_dir), "hint=")


@pytest.mark.parametrize("lose", [delete, empty, delete_raft, delete_segments, replace_with_copy])
def test_single_server(server, lose):
    node = server()
    node.put("/v1/kv/key", "before")
    lose(node.data_dir)
    assert not is_acknowledged(node)
    assert_exits(node)


def test_unmounted_directory_works_when_it_returns(network, tmp_path):
    if not enter_mount_namespace():
        pytest.skip("cannot create a mount namespace")
    node, disk = network.server(start=False), tmp_path / "disk"
    disk.mkdir()
    node.data_dir.mkdir()
    subprocess.run(["mount", "--bind", disk, node.data_dir], check=True)
    node.start()
    node.put("/v1/kv/kept", "before")
    subprocess.run(["umount", "--lazy", node.data_dir], check=True)
    assert not is_acknowledged(node)
    assert_exits(node)
    node.config["data_dir"] = str(disk)
    node.start()
    assert node.request("GET", "/v1/kv/kept?raw").text == "before"


@pytest.mark.parametrize("role", ["follower", pytest.param("leader", marks=pytest.mark.long)])
def test_server_does_not_complete_a_quorum(cluster, role):
    servers = cluster(size=2)
    leader = servers.leader()
    victim = leader if role == "leader" else servers.followers()[0]
    delete(victim.data_dir)
    assert not is_acknowledged(leader)
    assert_exits(victim)


@pytest.mark.long
@pytest.mark.parametrize("folder", ["raft", "state"])
def test_idle_server_exits_and_rejoins(cluster, folder):
    servers = cluster()
    victim = servers.leader()
    victim.put("/v1/kv/key", "before")
    delete(victim.data_dir / folder)
    assert_exits(victim)
    victim.wipe()
    victim.start()
    assert victim.request("GET", "/v1/kv/key?raw").text == "before"


def test_client_agent_refuses_registrations_until_the_directory_returns(server, client_agent):
    agent, register = client_agent(server()), "/v1/agent/service/register"
    for name in ("a", "b"):
        agent.put(register, {"Name": name})
    moved = agent.data_dir.rename(agent.directory / "moved")
    assert agent.request("PUT", register, {"Name": "c"}).status == 507
    agent.wait_logged("Cannot save the local state")
    moved.rename(agent.data_dir)
    agent.wait_logged("The local state can be saved again")
    agent.put(register, {"Name": "d"})
    agent.kill()
    agent.start()
    assert set(agent.get("/v1/agent/services")) == {"a", "b", "d"}
