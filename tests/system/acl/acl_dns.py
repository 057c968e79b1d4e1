"""Real DNS queries for the ACL property test."""

import ipaddress
import re

import dns.reversename

from tests.system.acl.acl_state import SERVER_NAME

ENCODED_ADDRESS = re.compile(r"\b([0-9a-f]{8})\.addr\.")


def questions(state):
    """Yield (kind, name, type, subject). Only a token that can see subject may get an answer."""
    for service in state.services:
        for record_type in ("A", "SRV", "TXT", "ANY"):
            yield "service", f"{service}.service.consul", record_type, service
            yield "query", f"{service}.query.consul", record_type, service
        yield "service", f"_{service}._tcp.service.consul", "SRV", service
    for service, query_id in zip(state.services, state.queries, strict=True):
        yield "query", f"{query_id}.query.consul", "SRV", service
    for tag in state.tags[-8:]:
        for service in state.services:
            yield "tag", f"{tag}.{service}.service.consul", "A", tag
    for node in (SERVER_NAME, *state.nodes):
        for record_type in ("A", "TXT", "ANY"):
            yield "node", f"{node}.node.consul", record_type, node
    for address in state.addresses:
        yield "address", dns.reversename.from_address(address).to_text(), "PTR", address
    yield "server", "consul.service.consul", "SRV", SERVER_NAME
    yield "server", "consul", "NS", SERVER_NAME


def set_dns_token(server, secret):
    server.put("/v1/agent/token/dns", {"Token": secret})


def resolve(server, name, record_type, tcp=False):
    return server.query(name, record_type, tcp=tcp, use_edns=0, payload=4096)


def response_text(response):
    """Return all sections as text, followed by the addresses that SRV targets encode."""
    text = response.to_text()
    addresses = (ipaddress.ip_address(int(digits, 16)) for digits in ENCODED_ADDRESS.findall(text))
    return " ".join([text, *map(str, addresses)])
