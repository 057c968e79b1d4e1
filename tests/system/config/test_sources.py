"""An unreadable source of settings fails the start, the reload and `validate`."""

import json
import os

import pytest

from tests.support.harness import until
from tests.support.pki import Pki
from tests.system.config.validation import OBEY_FILE_MODES, validate

# A function that damages an entry of a directory, and the cause in the error message.
FAULTS = {
    "broken-link": (lambda path: path.symlink_to("missing"), "No such file"),
    "link-loop": (lambda path: path.symlink_to(path.name), "Too many levels"),
    "pipe": (os.mkfifo, "not a regular file"),
    "unreadable-file": (lambda path: path.touch(0o200), "Permission denied"),
    "no-search-permission": (lambda path: path.parent.chmod(0o600), "Permission denied"),
    "no-read-permission": (lambda path: path.parent.chmod(0o300), "Permission denied"),
}


@pytest.fixture
def directory(tmp_path):
    path = tmp_path / "settings"
    path.mkdir()
    yield path
    path.chmod(0o700)


def write_service(path, name):
    path.write_text(json.dumps({"service": {"name": name}}))


def wait_for_services(node, *names):
    until("the services", lambda: node.get("/v1/agent/services").keys() == set(names))


@pytest.mark.parametrize("fault", FAULTS)
def test_unreadable_source_is_an_error(server, directory, fault):
    damage, cause = FAULTS[fault]
    write_service(directory / "a.json", "before")
    node = server(args=[f"-config-dir={directory}"], prefix=OBEY_FILE_MODES)
    wait_for_services(node, "before")
    write_service(directory / "a.json", "after")
    damage(directory / "b.json")

    response = node.request("PUT", "/v1/agent/reload")
    assert response.status == 500
    assert node.get("/v1/agent/services").keys() == {"before"}
    node.kill()
    node.log_path.write_text("")
    node.start(wait=False)
    assert node.wait_exit() == 1
    for message in (response.text, node.log(), validate(node.binary, directory, status=1)):
        assert f"cannot read {directory}" in message and cause in message


@pytest.mark.parametrize("fault", ["broken-link", "pipe"])
def test_unreadable_entry_fails_ca_path_and_services_register(binary, server, directory, fault):
    damage, cause = FAULTS[fault]
    os.link(Pki(binary, directory.parent / "pki").ca, directory / "ca.pem")
    node = server(
        config={"tls": {"defaults": {"ca_path": str(directory), "verify_outgoing": True}}}
    )
    damage(directory / "b.json")
    assert f"b.json: {cause}" in node.request("PUT", "/v1/agent/reload").text
    write_service(directory / "a.json", "web")
    assert f"b.json: {cause}" in node.cli("services", "register", str(directory)).stderr.decode()
    assert node.get("/v1/agent/services") == {}


def test_directory_may_have_links_and_other_files(server, directory):
    (directory / "..2026").mkdir()  # the layout of a Kubernetes ConfigMap
    write_service(directory / "..2026/web", "web")
    (directory / "..data").symlink_to("..2026")
    (directory / "web.JSON").symlink_to("..data/web")
    (directory / ".#web.json").symlink_to("user@host.123")
    (directory / "masked.hcl").symlink_to("/dev/null")
    (directory / "old").symlink_to("missing")
    (directory / "mount.hcl").mkdir()
    for name in ("ca.pem", ".web.json.swp", "web.json~", "acl.conf"):
        (directory / name).write_text("?")
    node = server(args=[f"-config-dir={directory}"])
    wait_for_services(node, "web")
    node.wait_logged("old is not read")
    assert node.logged("acl.conf is not read") and node.logged("mount.hcl is not read")
    assert node.log().count(" is not read: ") == 3


def test_config_format_does_not_select_backup_copies(binary, directory):
    (directory / "acl.json.bak").write_text("invalid")
    assert "acl.json.bak is not read" in validate(binary, "-dev", "-config-format=json", directory)


def test_pipe_is_read_at_the_start_but_fails_a_reload(server, directory):
    write_service(directory / "web", "web")
    prefix = ["bash", "-c", 'exec "$@" -config-file=<(cat "$0")', str(directory / "web")]
    node = server(prefix=prefix, args=["-config-format=json"])
    wait_for_services(node, "web")
    assert "not a regular file" in node.request("PUT", "/v1/agent/reload").text
    assert "web" in node.get("/v1/agent/services")


def test_unreadable_keyring_is_not_called_invalid(server):
    node = server(config={"encrypt": "QUJD" * 8}, prefix=OBEY_FILE_MODES)
    node.kill()
    next(node.data_dir.rglob("*keyring*")).chmod(0o200)
    node.start(wait=False)
    assert node.wait_exit() == 1
    assert node.logged("keyring", "Permission denied")
