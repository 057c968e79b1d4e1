"""Packaged defaults and the reload by signal, which the units and images use."""

import shutil
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.harness import ROOT


def datacenter(node):
    return node.get("/v1/agent/self")["Config"]["Datacenter"]


@pytest.mark.parametrize("configured", [None, "east"])
def test_default_applies_only_without_a_setting(server, configured):
    node = server(config={"datacenter": configured}, args=["-default=datacenter=west"])
    assert datacenter(node) == (configured or "west")


def test_overriding_a_default_causes_no_warning(server):
    result = server(start=False).cli("validate", "-dev", "-default=domain=a", "-domain=b")
    assert result.returncode == 0 and b"overrides" not in result.stderr


@pytest.mark.parametrize("item", ["server", "=1", "no_such_key=1", "server=maybe", "ports=1"])
def test_invalid_default_is_rejected(server, item):
    result = server(start=False).cli("validate", "-dev", f"-default={item}")
    assert result.returncode == 1 and b"failed: -default" in result.stderr


def test_packaged_file_overrides_no_other_file_until_it_is_edited(server, tmp_path):
    node, directory = server(start=False), tmp_path / "etc"
    directory.mkdir()
    shutil.copy(ROOT / "deploy/debian/rollcall.json", directory)
    (directory / "00.hcl").write_text("bootstrap_expect = 2")
    assert b"A cluster with 2 servers" in node.cli("validate", directory).stderr
    packaged = directory / "rollcall.json"
    packaged.write_text(packaged.read_text().replace("1,", "3,"))
    assert b"A cluster with 2 servers" not in node.cli("validate", directory).stderr


@pytest.mark.ci
def test_default_data_directory_is_used_while_it_has_data(server, tmp_path):
    default = tmp_path / "default"
    flag = f"-default=data_dir={default}"

    def restart(*args):
        node.stop()
        node.args = list(args)
        node.start()
        return node.request("GET", "/v1/kv/directory?raw").text

    node = server(args=[flag])
    node.put("/v1/kv/directory", "configured")
    assert not default.exists()
    restart(f"-data-dir={default}")
    node.put("/v1/kv/directory", "default")
    assert restart(flag, f"-data-dir={node.data_dir}") == "configured"
    assert restart(f"-default=data_dir={node.data_dir}/.") == "configured"
    assert not node.logged("this agent's data is in")
    assert restart(flag) == "default"
    node.wait_logged("data_dir has no effect", str(default), str(node.data_dir))


def test_mounted_default_is_preferred_to_a_new_directory_without_a_volume(server, tmp_path):
    path = tmp_path / "data.hcl"
    path.write_text('data_dir = "/no/such/directory"')
    node = server(start=False)
    for default, is_kept in (("/proc", True), (tmp_path, False)):  # /proc is always a mount point
        output = node.output("validate", "-dev", f"-default=data_dir={default}", path)
        assert ("a volume is mounted" in output) == is_kept


def test_each_reload_by_signal_gets_the_result(server, tmp_path):
    path = tmp_path / "more.hcl"
    path.write_text("")
    node = server(args=[f"-config-file={path}"])
    command = ["reload", f"-pid={node.process.pid}"]
    for text, status in (("", 0), ("{", 1), ('alt_domain = "other"', 0)):
        path.write_text(text)
        with ThreadPoolExecutor() as pool:
            results = [pool.submit(node.cli, *command) for _ in range(3)]
        assert [result.result().returncode for result in results] == [status] * 3
    assert "require a restart" in node.output(*command)


def test_reload_sends_no_signal_to_another_program(server):
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as other:
        result = server(start=False).cli("reload", f"-pid={other.pid}")
    assert result.returncode == 1 and b"no running Rollcall agent" in result.stderr
    assert other.returncode == 0


@pytest.mark.parametrize("pid", ["", "0", "x"])
def test_reload_rejects_an_invalid_process_id(server, pid):
    result = server(start=False).cli("reload", f"-pid={pid}")
    assert result.returncode == 1 and b"is not a process ID" in result.stderr
