"""Every kind of DNS response, as dig, kdig, drill and dnspython parse it, and recursor settings."""

import re
import socket
import subprocess
from typing import NamedTuple

import dns.edns
import dns.message
import dns.rcode
import pytest

from tests.system.dns.helpers import read_tcp_message, register, tcp_query
from tests.system.dns.recursor import running_recursor

pytestmark = pytest.mark.ci


class Transport(NamedTuple):
    dig: list  # also for kdig
    drill: list
    dnspython: dict


NSID = dns.edns.GenericOption(dns.edns.NSID, b"")
TRANSPORTS = {
    "udp": Transport(["+noedns", "+ignore"], ["-u"], {}),
    "edns": Transport(
        ["+bufsize=1232", "+nsid", "+ignore"],
        ["-u", "-b", "1232"],
        {"use_edns": 0, "payload": 1232, "options": [NSID]},
    ),
    "tcp": Transport(["+noedns", "+tcp"], ["-t"], {"tcp": True}),
}
NAMES = [
    "web.service.consul",
    "WEB.service.DC1.consul",
    "v1.web.service.consul",
    "_web._tcp.service.consul",
    "_web._v1.service.alt",
    "own.service.consul",
    "six.service.consul",
    "alias.service.consul",
    "outside.service.consul",
    "big.service.consul",
    "none.service.consul",
    "n1.node.consul",
    "n1.node.dc1.alt",
    "Dotted.Name.node.consul",
    "none.node.consul",
    "0a000007.addr.dc1.consul",
    "20010db8000000000000000000000009.addr.consul",
    "every.query.consul",
    "consul",
    "alt",
    "web.service.dc9.consul",
    "1.0.0.10.in-addr.arpa",
    "7.0.0.10.in-addr.arpa",
    "www.example.test",
    "none.example.test",
    "refused.test",
]
COMMON_TYPES = ["A", "SRV", "ANY"]
ALL_TYPES = [*COMMON_TYPES, "AAAA", "TXT", "SOA", "NS", "CNAME", "PTR", "MX"]
NAMES_WITH_ALL_TYPES = ["web.service.consul", "n1.node.consul"]
WARNING = re.compile(r"warning|malformed|bad packet|error|mismatch|extra bytes|parse", re.I)
# These lines are not warnings: the header, and drill's remark on a truncated response.
HARMLESS = re.compile(r"(?i:global)|rcode|->>|QUESTION|^;; IN|was truncated")


def populate(node):
    meta = {"rack": "a=b", "rfc1035-note": "free text", "long": "x" * 400}
    register(node, "n1", "10.0.0.1", {"Service": "web", "Port": 80, "Tags": ["v1"]}, meta=meta)
    register(node, "Dotted.Name", "10.0.0.2", {"Service": "web", "Port": 81}, "warning")
    register(node, "n3", "10.0.0.3", {"Service": "web", "Port": 82}, "critical")
    for name, address, service, port, service_address in [
        ("n1", "10.0.0.1", "own", 1, "10.0.0.7"),
        ("n6", "2001:db8::6", "six", 6, "2001:db8::9"),
        ("n1", "10.0.0.1", "alias", 1, "web.service.consul"),
        ("n2", "10.0.0.8", "outside", 1, "www.example.test"),
    ]:
        instance = {"Service": service, "Port": port, "Address": service_address}
        register(node, name, address, instance)
    addresses = {
        "lan_ipv6": {"Address": "2001:db8::77", "Port": 82},
        "wan": {"Address": "198.51.100.1", "Port": 99},
        "wan_ipv4": {"Address": "198.51.100.1", "Port": 99},
        "wan_ipv6": {"Address": "2001:db8::99", "Port": 99},
    }
    tagged = {"Service": "tagged", "Port": 82, "Address": "10.9.9.9", "TaggedAddresses": addresses}
    register(node, "n2", "10.0.0.8", tagged)
    for i in range(200):
        register(node, f"big-{i:03}", f"10.1.0.{i}", {"Service": "big", "Port": 1000 + i})
    node.call("POST", "/v1/query", {"Name": "every", "Service": {"Service": "web"}})


@pytest.fixture(scope="module")
def recursor():
    with running_recursor() as address:
        yield address


@pytest.fixture(scope="module")
def node(module_server, recursor):
    config = {
        "alt_domain": "alt",
        "recursors": [recursor],
        "translate_wan_addrs": True,
        "dns_config": {"enable_truncate": True},
    }
    node = module_server(config=config)
    populate(node)
    yield node
    node.stop()


def tool_commands(node, name, kind, transport):
    target = ["-p", str(node.dns_port), "@127.0.0.1"]
    common = [*target, "+time=5", *transport.dig, "-q", name, "-t", kind]
    no_tcp = [] if "+tcp" in transport.dig else ["+notcp"]  # dig sends ANY over TCP by default
    return [
        ["dig", "+tries=1", "+nocookie", *no_tcp, *common],
        ["kdig", "+retry=0", *common],
        ["drill", *transport.drill, *target, name, kind],
    ]


def parse_with_tool(command, name):
    """Return the response code and the number of answers. The tool must print no warning."""
    result = subprocess.run(command, capture_output=True, text=True, timeout=30, check=False)
    output = result.stdout + result.stderr
    status = re.search(r"(?:status|rcode): (\w+)", output)
    count = re.search(r"ANSWER: (\d+)", output)
    assert result.returncode == 0 and status and count, f"{command}: {output}"
    comments = [line for line in output.splitlines() if line.startswith(";") and name not in line]
    warnings = [line for line in comments if WARNING.search(line) and not HARMLESS.search(line)]
    assert not warnings, command
    return status[1], int(count[1])


def parse_with_dnspython(node, name, kind, options):
    response = node.query(name, kind, timeout_s=30, **options)  # raises on trailing bytes
    assert response == dns.message.from_wire(response.to_wire(max_size=65535)), kind
    if "payload" in options:
        assert response.edns >= 0, f"{kind}: no OPT record"
    return dns.rcode.to_text(response.rcode()), len(answers(response))


def answers(response):
    return [str(record) for rrset in response.answer for record in rrset]


@pytest.mark.parametrize("name", NAMES)
@pytest.mark.parametrize("transport", TRANSPORTS.values(), ids=TRANSPORTS)
def test_four_parsers_agree(node, transport, name):
    for kind in ALL_TYPES if name in NAMES_WITH_ALL_TYPES else COMMON_TYPES:
        expected = parse_with_dnspython(node, name, kind, transport.dnspython)
        for command in tool_commands(node, name, kind, transport):
            assert parse_with_tool(command, name) == expected, command


def test_external_cname_target_is_resolved(node):
    response = node.query("outside.service.consul", timeout_s=30)
    assert answers(response) == ["www.example.test.", "203.0.113.7"]


def test_wan_addresses_are_not_used_in_the_local_datacenter(node):
    expected = {"A": "10.9.9.9", "AAAA": "2001:db8::77", "SRV": "1 1 82 0a090909.addr.dc1.consul."}
    for kind, record in expected.items():
        assert answers(node.query("tagged.service.consul", kind, timeout_s=30))[0] == record


def test_pipelined_queries_are_all_answered(node):
    questions = [
        ("big.service.consul.", "SRV"),
        ("www.example.test.", "A"),
        ("none.node.consul.", "A"),
    ]
    pending = dict(enumerate(questions * 20, 1000))
    with socket.create_connection((node.host, node.dns_port), 30) as client:
        for query_id, (name, kind) in pending.items():
            client.sendall(tcp_query(name, kind, query_id))
        client.shutdown(socket.SHUT_WR)
        stream = client.makefile("rb")
        while pending and (wire := read_tcp_message(stream)):
            response = dns.message.from_wire(wire)
            assert str(response.question[0].name) == pending.pop(response.id)[0]
    assert not pending


def test_reload_changes_ttl_and_recursors_but_rejects_a_loop(server, recursor):
    node = server(config={"dns_config": {"node_ttl": "7s"}})
    assert node.query("node1.node.consul").answer[0].ttl == 7
    assert node.query("www.example.test").rcode() == dns.rcode.REFUSED

    node.config.update(dns_config={"node_ttl": "9s"}, recursors=[recursor])
    node.reload()
    assert node.query("node1.node.consul").answer[0].ttl == 9
    assert answers(node.query("www.example.test")) == ["203.0.113.7"]

    node.config["recursors"] = [f"127.0.0.1:{node.dns_port}"]
    node.write_config()
    assert node.request("PUT", "/v1/agent/reload").status == 500
    assert answers(node.query("www.example.test")) == ["203.0.113.7"]


def test_server_that_is_its_own_recursor_does_not_start(server):
    node = server(start=False)
    node.config["recursors"] = [f"127.0.0.1:{node.dns_port}"]
    node.start(wait=False)
    assert node.wait_exit() != 0
    assert "own DNS address" in node.log()
