"""DNS rebinding on a real agent. test_api_rebinding.c covers the individual rules."""

import json


def test_wildcard_listener_rejects_a_name_until_it_is_configured(server):
    agent = server(config={"addresses": {"http": "0.0.0.0"}})
    agent.put("/v1/kv/password", "secret")
    host = {"Host": f"registry.example:{agent.http_port}"}
    browser = {**host, "User-Agent": "Mozilla/5.0"}
    assert agent.request("GET", "/v1/kv/password?raw", headers=host).text == "secret"

    for method in ("GET", "PUT", "DELETE"):
        response = agent.request(method, "/v1/kv/password?raw", headers=browser)
        assert response.status == 403
        assert '"registry.example"' in response.text
        assert "http_config.allowed_hosts" in response.text

    agent.config["http_config"] = {"allowed_hosts": ["registry.example"]}
    (agent.directory / "agent.json").write_text(json.dumps(agent.config))
    assert agent.cli("reload").returncode == 0
    assert agent.request("GET", "/v1/kv/password?raw", headers=browser).text == "secret"
