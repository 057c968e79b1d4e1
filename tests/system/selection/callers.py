"""Reads the instances of the service "web" as each kind of caller does."""

import socket
from collections import Counter

import dns.message
import pytest

from tests.support.harness import TIMEOUT_S
from tests.support.zones import id_of

NAME = "web.service.consul"
KEY = "/v1/kv/routes/web/_split"


def document(lookups=True, **percentages):
    splits = [{"Tag": tag, "Weight": weight} for tag, weight in percentages.items()]
    return {"Splits": splits, "Lookups": lookups}


def set_split(node, lookups=True, **percentages):
    assert node.put("/v1/routes/split/web?force", document(lookups, **percentages)) is True


def fractions(counts):
    total = sum(counts.values())
    return {key: count / total for key, count in counts.items()}


def responses(node, count, kind="A", name=NAME, **options):
    """Yield parsed responses to one question. Equal responses are parsed once."""
    question = dns.message.make_query(name, kind, **options).to_wire()
    parsed = {}
    with socket.socket(type=socket.SOCK_DGRAM) as sock:
        sock.settimeout(TIMEOUT_S)
        sock.connect((node.host, node.dns_port))
        for _ in range(count):
            sock.send(question)
            wire = sock.recv(65535)
            if wire not in parsed:
                parsed[wire] = dns.message.from_wire(wire)
            yield parsed[wire]


def records(response):
    return [record for rrset in response.answer for record in rrset]


def address_sets(node, count, name=NAME):
    """Count the sets of instance IDs in the responses to an A question."""
    found = responses(node, count, name=name, use_edns=0, payload=4096)
    return Counter(frozenset(id_of(record.address) for record in records(each)) for each in found)


def srv_weights(node, name=NAME):
    """Return the SRV weight of each port."""
    return {record.port: record.weight for record in records(node.query(name, "SRV", tcp=True))}


def xds_weights(assignment):
    """Return the weight of each port, for each priority."""
    return [{port: weight for (_, port), weight in tier.items()} for tier in assignment.priorities]


def wait_for_xds(stream, view, expected, name="web"):
    """Read updates until view(assignment) equals `expected`. A failure shows the last one."""
    try:
        stream.follow(name, lambda assignment: view(assignment) == expected)
    except TimeoutError:
        last = stream.followed
        pytest.fail(f"xds:///{name} has {last and view(last)} in place of {expected}")
