"""The images' default command opens no new server by accident. It runs here as a plain process."""

import pytest

from tests.packaging.deploy.shipped import default_command
from tests.support.harness import MANAGEMENT_TOKEN, until

VARIABLE = "ROLLCALL_MANAGEMENT_TOKEN"
ANONYMOUS = '{"acl":{"enabled":false}}'


@pytest.fixture(params=["full", "minimal"])
def node(request, server):
    """A stopped server with the image's defaults. It listens on a loopback address of the test."""
    flags = [word for word in default_command(request.param) if word.startswith("-default=")]
    flags = [flag for flag in flags if "data_dir" not in flag]
    return server(start=False, host="127.0.0.2", args=flags)


def anonymous_write(node):
    return node.request("PUT", "/v1/kv/a", "1", token="").status


@pytest.mark.parametrize(
    "env",
    [{}, {VARIABLE: ""}, {"ROLLCALL_LOCAL_CONFIG": '{"acl":{"enabled":true}}'}],
    ids=["nothing", "empty-token", "no-policy"],
)
def test_empty_volume_needs_a_choice_at_every_start(node, env):
    node.env = env
    for _ in range(2):
        node.start(wait=False)
        assert node.wait_exit() == 1
    assert f"docker run -e {VARIABLE}=" in node.log()
    assert f"docker run -e ROLLCALL_LOCAL_CONFIG='{ANONYMOUS}'" in node.log()


def test_volume_with_a_token_stays_closed_without_the_variable(node):
    for env in ({VARIABLE: MANAGEMENT_TOKEN}, {}):
        node.env = env
        node.start(wait=False)
        until(
            "a write", lambda: node.request("PUT", "/v1/kv/a", token=MANAGEMENT_TOKEN).status == 200
        )
        assert anonymous_write(node) == 403
        node.kill()
    assert MANAGEMENT_TOKEN not in node.log()


def test_anonymous_volume_keeps_working_without_the_setting(node):
    for env in ({"ROLLCALL_LOCAL_CONFIG": ANONYMOUS}, {}):
        node.env = env
        node.start()
        assert anonymous_write(node) == 200
        node.stop()


def test_default_is_read_from_a_file(server, tmp_path):
    path = tmp_path / "datacenter"
    node = server(start=False, config={"datacenter": None}, args=[f"-default=datacenter=@{path}"])
    assert f"cannot read {path}" in node.output("validate", "-dev", *node.args, status=1)
    for text in ("", "\n", "a" * 2000):
        path.write_text(text)
        assert "must have a line" in node.output("validate", "-dev", *node.args, status=1)
    path.write_text("west\n")
    node.start()
    assert node.get("/v1/catalog/datacenters") == ["west"]
