"""A reload applies no part of an invalid configuration, and no setting that needs a restart."""

from tests.system.config.validation import validate


def test_settings_that_need_a_restart_have_no_effect(server):
    node = server()
    node.config.update(domain="other", translate_wan_addrs=True, ui_config={"enabled": True})
    node.write_config()
    assert node.request("PUT", "/v1/agent/reload").status == 200
    assert node.logged('keys="domain, translate_wan_addrs, ui_config.enabled"')

    response = node.request("GET", "/v1/catalog/nodes")
    assert "X-Consul-Translate-Addresses" not in response.headers
    assert node.get(f"/v1/x/dns?name={node.name}.node.consul")["Answer"]


def test_a_recursor_that_is_the_agent_itself_changes_nothing(server):
    node = server()
    own_address = f"{node.host}:{node.config['ports']['dns']}"
    node.config.update(recursors=[own_address], services=[{"name": "web"}])
    node.write_config()
    response = node.request("PUT", "/v1/agent/reload")
    assert response.status == 500
    assert "No changes were applied" in response.text
    assert node.get("/v1/agent/services") == {}


def test_a_token_that_is_too_long_changes_nothing(server):
    node = server(acl=True)
    node.config["acl"]["tokens"]["default"] = "x" * 5000
    node.config.update(services=[{"name": "web"}])
    node.write_config()
    response = node.request("PUT", "/v1/agent/reload")
    assert response.status == 500
    assert "No changes were applied" in response.text
    assert node.get("/v1/agent/services") == {}


def test_the_range_of_a_size_is_not_in_nanoseconds(binary):
    errors = validate(binary, "-dev", "-hcl=audit { rotate_bytes = -1 }", status=1)
    assert "audit.rotate_bytes: must be between 0 and 2305843009213693951, not -1" in errors
