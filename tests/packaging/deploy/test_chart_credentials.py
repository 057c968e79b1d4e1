"""The chart's handling of keys and tokens, as far as it needs no Kubernetes cluster."""

import base64
import json
import subprocess
import uuid

import pytest

from tests.packaging.deploy.shipped import by_kind, run
from tests.packaging.deploy.test_files import render_chart, rendered_pod, settings_of

pytestmark = [pytest.mark.release, pytest.mark.long]

NO_CREDENTIALS = {"credentials": {"enabled": False}}
GENERATED = {"credentials": None}


def generated_secret(config):
    documents = render_chart(GENERATED | {"config": config})
    return by_kind(each for each in documents if each.get("immutable"))["Secret"]["data"]


def test_job_does_not_create_a_deleted_token_again(server, binary, tmp_path):
    def run_job(agent_token):
        (tmp_path / "agent-token").write_text(agent_token)
        command = [*shell, script]
        return subprocess.run(command, env=env, capture_output=True, text=True, check=False)

    def read_token(secret):
        return node.request("GET", "/v1/acl/token/self", token=secret)

    node = server(acl=True)
    documents = render_chart({"client": {"enabled": True}, "serviceMonitor": {"enabled": True}})
    *shell, script = rendered_pod(documents, "Job")["spec"]["containers"][0]["command"]
    script = script.replace("/etc/rollcall/credentials", str(tmp_path))
    (tmp_path / "rollcall").symlink_to(binary)
    env = node.cli_env() | {"PATH": f"{tmp_path}:/usr/bin:/bin"}
    old, new, first_monitor, second_monitor = (str(uuid.uuid4()) for _ in range(4))
    (tmp_path / "monitor-token").write_text(first_monitor)
    assert [run_job(old).returncode for _ in range(2)] == [0, 0]

    node.delete(f"/v1/acl/token/{read_token(old).json()['AccessorID']}")
    (tmp_path / "monitor-token").write_text(second_monitor)
    result = run_job(old)
    assert read_token(old).status == 403
    assert result.returncode == 1 and "agent-token was deleted" in result.stderr
    assert old not in result.stdout + result.stderr
    assert read_token(second_monitor).status == 200

    assert run_job(new).returncode == 0
    assert read_token(new).status == 200
    assert run_job(old).returncode == 1  # as after `helm rollback`
    assert read_token(old).status == 403


@pytest.mark.parametrize(
    ("tag", "is_old"),
    [("0.4.0", True), ("v0.4.0-minimal", True), (0.4, True), ("", False), ("0.40.0", False)],
)
def test_only_an_old_image_gets_bootstrap_strict(tag, is_old):
    pod = rendered_pod(render_chart(NO_CREDENTIALS | {"image": {"tag": tag}}))
    assert ("-bootstrap-strict" in pod["spec"]["containers"][0]["args"]) == is_old


def test_chart_rejects_credentials_that_the_image_cannot_read():
    with pytest.raises(AssertionError, match=r"credentials need 0\.5\.0"):
        render_chart({"image": {"tag": "0.4.0"}})


def test_only_a_release_without_credentials_admits_peers_without_a_key():
    assert json.loads(settings_of(render_chart(NO_CREDENTIALS)))["allow_unauthenticated_peers"]
    assert "allow_unauthenticated_peers" not in settings_of(render_chart({}))


def test_pinned_image_accepts_the_settings(previous_binary, tmp_path):
    tag = run(previous_binary, "version").split()[1]
    documents = render_chart(NO_CREDENTIALS | {"image": {"tag": tag}})
    (tmp_path / "settings.json").write_text(settings_of(documents))
    run(previous_binary, "validate", "-quiet", tmp_path)


@pytest.mark.parametrize(
    "config",
    [
        {"retry_join": ["other"]},
        {"retry_join_wan": ["other"]},
        {"start_join": ["other"]},
        {"start_join_wan": ["other"]},
        {"primary_datacenter": "dc2"},
        {"acl_datacenter": "dc2"},
    ],
    ids=lambda config: next(iter(config)),
)
def test_chart_generates_no_credentials_for_servers_that_join_others(config):
    with pytest.raises(AssertionError, match=r"set credentials\.secret"):
        render_chart(GENERATED | {"config": config})
    render_chart({"config": config})
    render_chart(NO_CREDENTIALS | {"config": config})


def test_chart_generates_credentials_for_the_primary_datacenter():
    config = {"datacenter": "eu", "primary_datacenter": "eu", "retry_join_wan": []}
    assert "encrypt-servers" in generated_secret(config)


@pytest.mark.parametrize(
    "config",
    [
        {"acl": {"tokens": {"initial_management": "t-1"}}},
        {"acl": {"tokens": {"master": "t-1"}}},
        {"acl_master_token": "t-1"},
    ],
    ids=["initial_management", "master", "acl_master_token"],
)
def test_generated_secret_has_the_configured_management_token(config):
    assert base64.b64decode(generated_secret(config)["management-token"]) == b"t-1"
