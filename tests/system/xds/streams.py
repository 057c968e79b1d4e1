"""Registrations and checks that the tests of the xDS protocol share."""

import socket

from tests.support.harness import TIMEOUT_S, until
from tests.support.xds_client import ASSIGNMENT, ROUTES, StreamEndedError, XdsConnection
from tests.system.status.problems import problems

READ_NODES = 'node_prefix "" { policy = "read" }\n'
READ_SERVICES = 'service_prefix "" { policy = "read" }\n'
READ_ORDERS = 'service "orders" { policy = "read" }\n'


def register(node, port, service="orders", host="host", **fields):
    instance = {"Service": service, "ID": f"{service}-{port}", "Port": port, **fields}
    node.put("/v1/catalog/register", {"Node": host, "Address": "10.0.0.1", "Service": instance})


def deregister(node, port, service="orders"):
    node.put("/v1/catalog/deregister", {"Node": "host", "ServiceID": f"{service}-{port}"})


def register_many(node, count, service="orders"):
    """Register instances with the ports from 1 to `count`."""
    register(node, 1, service)
    ports = range(2, count + 1)
    instances = [{"Service": service, "ID": f"{service}-{port}", "Port": port} for port in ports]
    writes = [{"Service": {"Verb": "set", "Node": "host", "Service": each}} for each in instances]
    for start in range(0, len(writes), 128):
        node.put("/v1/txn", writes[start : start + 128])


def has_ports(*ports):
    return lambda assignment: assignment.ports == list(ports)


def pending(stream):
    """Return the responses that the agent has for `stream` now, without acknowledging them.

    The routes serve as a marker. An assignment can follow the first one in the same write.
    """
    name = next(name for names in stream.names.values() for name in names)
    responses = []
    for _ in range(2):
        stream.request(ROUTES, [])
        stream.request(ROUTES, [name])
        while (response := stream.receive(acknowledge=False)).type_url != ROUTES:
            responses.append(response)
    return responses


def assert_ends(stream, status, text):
    """Check that `stream` ends with this status and text, and without a further response."""
    end = stream.wait_end()
    assert (end.status, text in end.message) == (status, True), end
    assert not stream.input


def look_up(agent, name="orders", **options):
    """Return the first assignment of a new stream, or the error of one without a response."""
    with XdsConnection(agent) as connection:
        stream = connection.stream(**options)
        try:
            return stream.wait(name)
        except StreamEndedError as end:
            assert not stream.nonces
            return end


def status_of(result):
    """Return the status of a result of look_up(). It is 0 for an assignment."""
    return getattr(result, "status", 0)


def wait_served(agent, name="orders", **options):
    """Reconnect as a client does, and return the first assignment that arrives."""

    def attempt():
        result = look_up(agent, name, **options)
        return status_of(result) == 0 and result

    return until(f"an assignment of {name} from {agent.name}", attempt)


def wait_causes(node, condition, client, count=1):
    """Wait for `count` problems of the clients with the ID `client`, and return their causes."""

    def causes():
        found = [
            each["Cause"]
            for each in problems(node)
            if each["Condition"] == condition and each["Subject"].startswith(f"{client} at ")
        ]
        return len(found) >= count and found

    return until(f"{count} of {condition} for {client}", causes)


def connect_tls(agent, pki):
    context = pki.context()
    context.set_alpn_protocols(["h2"])
    plain = socket.create_connection((agent.host, agent.config["ports"]["xds_tls"]), TIMEOUT_S)
    return XdsConnection(sock=context.wrap_socket(plain, server_hostname="localhost"))


def create_token(node, rules, **fields):
    """Return the secret of a new token with one policy."""
    links = node.get("/v1/acl/token/self", token=node.create_token(rules))["Policies"]
    return node.put("/v1/acl/token", {"Policies": links, **fields})["SecretID"]


def set_rules(node, token, rules):
    link = node.get("/v1/acl/token/self", token=token)["Policies"][0]
    node.put(f"/v1/acl/policy/{link['ID']}", {"Name": link["Name"], "Rules": rules})


def delete_token(node, token):
    node.delete(f"/v1/acl/token/{node.get('/v1/acl/token/self', token=token)['AccessorID']}")


def acl_agent_config(node, rules=READ_SERVICES, **acl):
    """Return the ACL settings of a client agent whose token has these further rules."""
    token = node.create_token('node_prefix "" { policy = "write" }\n' + rules)
    return {"acl": {"tokens": {"agent": token}, **acl}}


def resume(connection, names, **options):
    """Open the stream of a client that has assignments from an earlier one."""
    stream = connection.stream(**options)
    stream.versions[ASSIGNMENT] = "5"
    stream.request(ASSIGNMENT, names)
    return stream
