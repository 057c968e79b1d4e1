"""Warnings and errors about an ID that several hosts use do not reveal hidden services."""

import http.client
import json

from tests.support.harness import TIMEOUT_S


def register_from(node, address, service, token):
    """Register the ID "shared" from a host at its own address. Return the response headers."""
    connection = http.client.HTTPConnection("127.0.0.1", node.http_port, TIMEOUT_S, (address, 0))
    body = json.dumps({"ID": "shared", "Name": service, "Address": address, "Port": 80})
    connection.request("PUT", "/v1/agent/service/register", body, {"X-Consul-Token": token})
    response = connection.getresponse()
    connection.close()
    assert response.status == 200
    return str(response.headers)


def test_registration_warning_omits_the_address_of_a_hidden_service(server):
    node = server(acl=True)
    token = node.create_token('service "web" { policy = "write" }')
    register_from(node, "127.0.0.7", "db", node.token)
    assert "127.0.0.7" not in register_from(node, "127.0.0.8", "web", token)
    assert "127.0.0.7" in register_from(node, "127.0.0.9", "web", node.token)


def test_ambiguous_id_error_lists_only_readable_services(server):
    node = server(acl=True)
    token = node.create_token('service "web" { policy = "write" }')
    for address, service in (("127.0.0.7", "web"), ("127.0.0.8", "db"), ("127.0.0.9", "web")):
        register_from(node, address, service, node.token)
    response = node.request("PUT", "/v1/agent/service/deregister/shared", token=token)
    assert response.status == 409
    choices = "Use one of these IDs: shared@127.0.0.7, shared@127.0.0.9"
    assert response.text.strip().endswith(choices)
