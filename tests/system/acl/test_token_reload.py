"""A reload applies the configured tokens, and keeps API tokens of other types."""

import json

import pytest

KINDS = ["default", "agent", "agent_recovery", "replication", "dns"]
KINDS += ["config_file_service_registration"]


@pytest.fixture(params=["server", "client"])
def node(request, server, client_agent):
    leader = server(acl=True)
    return leader if request.param == "server" else client_agent(leader, acl=True)


def configure(node, persists, **tokens):
    node.config["acl"]["enable_token_persistence"] = persists
    node.config["acl"]["tokens"].update(tokens)
    node.reload()


def accepted(node):
    """Return the secrets that work as the recovery token."""
    secrets = ("api", "file", "edited")
    return [s for s in secrets if node.request("GET", "/v1/agent/self", token=s).status == 200]


@pytest.mark.parametrize("persists", [False, True])
def test_newly_configured_tokens_replace_those_of_the_api(node, persists):
    for kind in KINDS:
        node.put(f"/v1/agent/token/{kind}", {"Token": "api"})
    assert accepted(node) == ["api"]
    configure(node, persists, **dict.fromkeys(KINDS, node.token) | {"agent_recovery": "file"})
    assert accepted(node) == ["file"]
    assert node.query("consul.service.consul").answer
    for kind in KINDS:
        node.wait_logged("replaces a token", f"type={kind}")

    del node.config["acl"]["tokens"]["agent_recovery"]
    node.reload()
    assert accepted(node) == []


@pytest.mark.parametrize("persists", [False, True])
def test_reload_keeps_api_tokens_that_are_not_configured(node, persists):
    node.put("/v1/agent/token/agent_recovery", {"Token": "api"})
    node.put("/v1/agent/token/default", {"Token": node.token})
    configure(node, persists)
    assert accepted(node) == ["api"]
    assert node.request("GET", "/v1/kv/key", token=None).status == 404


def test_the_token_that_changed_last_applies_after_a_restart(node):
    def restart_with(secret):
        node.config["acl"]["tokens"]["agent_recovery"] = secret
        node.restart()
        return accepted(node)

    assert restart_with("file") == ["file"]
    result = node.cli("acl", "set-agent-token", "agent_recovery", "api")
    assert (result.returncode, result.stderr) == (0, b"")
    assert restart_with("file") == ["api"]
    assert restart_with("edited") == ["edited"]
    assert restart_with("file") == ["file"]

    node.put("/v1/agent/token/agent_recovery", {"Token": "api"})
    assert restart_with("") == ["api"]
    assert restart_with("file") == ["file"]


def test_file_of_consul_applies_until_the_configuration_changes(node):
    (node.data_dir / "acl-tokens.json").write_text(json.dumps({"agent_recovery": "api"}))
    configure(node, True, agent_recovery="file")
    assert accepted(node) == ["api"]
    configure(node, True, agent_recovery="edited")
    assert accepted(node) == ["edited"]


def test_persisted_tokens_take_precedence(node):
    path = node.data_dir / "acl-tokens.json"
    configure(node, True, agent_recovery="file")
    node.put("/v1/agent/token/agent_recovery", {"Token": "api"})
    node.reload()
    assert accepted(node) == ["api"]
    node.wait_logged("Ignoring a configured token", "type=agent_recovery")
    configure(node, False)
    assert accepted(node) == ["file"]

    path.write_text(json.dumps({"agent_recovery": "edited"}))
    configure(node, True)
    assert accepted(node) == ["edited"]
    path.write_text("{")
    response = node.request("PUT", "/v1/agent/reload")
    assert response.status == 500 and "acl-tokens.json" in response.text
    assert accepted(node) == ["edited"]
    path.unlink()
    node.reload()
    assert accepted(node) == ["file"]


def test_damaged_token_file_changes_nothing(node):
    configure(node, True, agent_recovery="file")
    (node.data_dir / "acl-tokens.json").write_text("{")
    node.config["acl"]["tokens"]["agent_recovery"] = "edited"
    node.config["http_config"] = {"response_headers": {"X-Reloaded": "yes"}}
    node.write_config()
    response = node.request("PUT", "/v1/agent/reload")
    assert response.status == 500 and "No changes were applied" in response.text
    assert accepted(node) == ["file"]
    assert "X-Reloaded" not in node.request("GET", "/v1/agent/self").headers

    configure(node, False)
    assert accepted(node) == ["edited"]
