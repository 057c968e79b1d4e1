"""BIND, Unbound and dnsmasq pass on the server's responses unchanged.

A resolver that rejects a response returns SERVFAIL instead.
"""

import re
import subprocess

import pytest

from tests.interop.dns.programs import Bind, Dnsmasq, ForwardingUnbound, MinimizingUnbound
from tests.support.harness import until
from tests.system.dns.helpers import register

pytestmark = [pytest.mark.release, pytest.mark.long]

RESOLVERS = {
    "bind": Bind,
    "unbound": ForwardingUnbound,
    "unbound-minimizing": MinimizingUnbound,
    "dnsmasq": Dnsmasq,
}
ZONES = {
    "domain": ["consul", "10.in-addr.arpa"],
    "subdomains": [
        "service.consul",
        "node.consul",
        "query.consul",
        "service.dc1.consul",
        "0.0.10.in-addr.arpa",
    ],
}
QUESTIONS = {
    "web.service.consul": "A AAAA SRV TXT MX",
    "v1.web.service.consul": "A AAAA",
    "none.service.consul": "A AAAA SRV",
    "_web._tcp.service.consul": "SRV AAAA",
    "web.service.dc1.consul": "AAAA",
    "n1.node.consul": "A AAAA TXT MX",
    "host.example.node.consul": "A AAAA",
    "a.b.web.service.consul": "A SRV",
    "none.node.consul": "A",
    "none.query.consul": "A",
    "service.consul": "AAAA SOA NS",  # a minimizing resolver gets REFUSED for A
    "_tcp.web.service.consul": "A",
    "1.0.0.10.in-addr.arpa": "PTR A",
    "9.0.0.10.in-addr.arpa": "PTR",
}


@pytest.fixture(scope="module")
def node(module_server):
    node = module_server()
    register(node, "n1", "10.0.0.1", {"Service": "web", "Port": 80, "Tags": ["v1", "a.b"]})
    register(node, "host.example", "10.0.0.2")
    return node


def dig(port, name, kind, *options):
    """Return the response code (None without a response), and the sorted answers without TTLs."""
    command = f"dig @127.0.0.1 -p {port} +noall +comments +answer +time=3 +tries=1".split()
    output = subprocess.run(
        [*command, *options, name, kind], capture_output=True, text=True, check=False
    ).stdout
    status = re.search(r"status: (\w+)", output)
    rows = [line.split() for line in output.splitlines() if line and not line.startswith(";")]
    records = sorted(" ".join([owner.lower(), *data]) for owner, _, *data in rows)
    return status and status[1], [] if kind == "SOA" else records  # the serial is the current time


@pytest.mark.parametrize("zones", ZONES.values(), ids=ZONES)
@pytest.mark.parametrize("program", RESOLVERS.values(), ids=RESOLVERS)
def test_responses_are_forwarded_unchanged(node, tmp_path, program, zones):
    with program(tmp_path / "resolver", node.dns_port, zones) as resolver:
        try:
            until("the resolver", lambda: dig(resolver.port, "web.service.consul", "A")[0], 10)
            for name, kinds in QUESTIONS.items():
                for kind in kinds.split():
                    direct = dig(node.dns_port, name, kind, *resolver.upstream_options)
                    assert dig(resolver.port, name, kind) == direct, f"{name} {kind}"
        finally:
            print(resolver.log())
