"""The events of registrations: their notes, and registrations through another server."""

import pytest

from tests.support.harness import until

REGISTER = "/v1/agent/service/register"


def reasons(node, service):
    return [event["Why"] for event in node.get(f"/v1/x/events?service={service}")]


def test_events_have_the_notes_of_registrations(server):
    node = server()
    for name in ("web", "db"):
        node.put(f"{REGISTER}?note=first+release", {"Name": name})
    node.put(f"{REGISTER}?note=new+port", {"Name": "web", "Port": 81})
    node.put("/v1/agent/service/deregister/db?note=retired")
    assert any(reason.endswith("new port") for reason in reasons(node, "web"))
    assert reasons(node, "db")[0] == "deregistered: retired"
    assert reasons(node, "db")[1].endswith("first release")


@pytest.mark.ci
def test_registration_through_another_server_is_no_deregistration(server):
    hosts = ["127.0.0.1", "127.0.0.2"]
    first = server(host=hosts[0])
    config = {"bootstrap_expect": 0, "retry_join": [first.server_address]}
    second = server(host=hosts[1], config=config)
    until("both servers", lambda: len(first.get("/v1/catalog/service/consul")) == 2)
    changes = {
        "port": [(first, "10.0.0.7", 80), (second, "10.0.0.7", 81)],
        "to-cluster": [(first, hosts[0], 80), (second, hosts[0], 80)],
        "to-local": [(second, hosts[0], 82), (first, hosts[0], 82)],
    }
    for name, steps in changes.items():
        for number, (node, address, port) in enumerate(steps):
            body = {"Name": name, "Address": address, "Port": port, "Tags": [f"v{number}"]}
            node.put(REGISTER, body)
        assert len(first.get(f"/v1/catalog/service/{name}")) == 1, name
        assert not any("deregistered" in reason for reason in reasons(first, name)), name
        assert first.get(f"/v1/x/explain?service={name}")["Gone"] == [], name
