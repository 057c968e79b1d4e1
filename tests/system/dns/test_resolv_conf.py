"""Health checks that resolve host names through the name servers of /etc/resolv.conf."""

import contextlib
import socket
import socketserver

import dns.message
import dns.rdatatype
import dns.rrset
import pytest

from tests.support.harness import until
from tests.support.ports import free_subnet
from tests.support.probe_target import Target
from tests.system.dns.helpers import (
    NEEDS_PRIVILEGES,
    can_replace_resolv_conf,
    serving,
    with_resolv_conf,
)

pytestmark = pytest.mark.ci

TIMEOUT_S = 60


class LoopbackHandler(socketserver.BaseRequestHandler):
    """Resolves every name to 127.0.0.1, and names that start with "both" also to ::1."""

    def handle(self):
        wire, sock = self.request
        query = dns.message.from_wire(wire)
        response = dns.message.make_response(query, recursion_available=True)
        name, kind = query.question[0].name, query.question[0].rdtype
        if kind == dns.rdatatype.A:
            response.answer.append(dns.rrset.from_text(name, 0, "IN", "A", "127.0.0.1"))
        elif kind == dns.rdatatype.AAAA and str(name).startswith("both"):
            response.answer.append(dns.rrset.from_text(name, 0, "IN", "AAAA", "::1"))
        self.server.queries += 1
        sock.sendto(response.to_wire(), self.client_address)


@contextlib.contextmanager
def name_server(resolv_conf):
    """Run a name server during the block, and make it the only entry of the file."""
    address = free_subnet() + "1"
    listener = socketserver.ThreadingUDPServer((address, 53), LoopbackHandler)
    listener.queries = 0
    with serving(listener):
        resolv_conf.write_text(f"nameserver {address}\n")
        yield listener


@pytest.fixture
def resolv_conf(tmp_path):
    if not can_replace_resolv_conf():
        pytest.skip(NEEDS_PRIVILEGES)
    return tmp_path / "resolv.conf"


@pytest.fixture
def target():
    with contextlib.closing(Target()) as created:
        yield created


def register_check(node, url, timeout):
    check = {"ID": "by-name", "Name": "by-name", "Interval": "1s", "Timeout": timeout, "HTTP": url}
    node.put("/v1/agent/check/register", check)


def check_state(node):
    return node.get("/v1/agent/checks")["by-name"]


def test_check_follows_a_change_of_resolv_conf(server, resolv_conf, target):
    with name_server(resolv_conf) as first:
        node = server(prefix=with_resolv_conf(resolv_conf))
        register_check(node, f"http://target.example.test:{target.port}/", "30s")
        until("queries to the first name server", lambda: first.queries >= 2, TIMEOUT_S)
    with name_server(resolv_conf) as second:
        until("queries to the second name server", lambda: second.queries >= 4, TIMEOUT_S)
        check = check_state(node)
        assert check["Status"] == "passing", check["Output"]


def test_check_uses_ipv4_if_ipv6_hangs(server, resolv_conf, target):
    address = ("::1", target.port)
    with contextlib.ExitStack() as stack:
        try:
            stack.enter_context(socket.create_server(address, family=socket.AF_INET6, backlog=0))
        except OSError as error:
            pytest.skip(str(error))
        for _ in range(4):  # with a full accept queue, further connection attempts get no reply
            client = stack.enter_context(socket.socket(socket.AF_INET6))
            client.setblocking(False)
            client.connect_ex(address)
        stack.enter_context(name_server(resolv_conf))
        node = server(prefix=with_resolv_conf(resolv_conf))
        register_check(node, f"http://both.example.test:{target.port}/", "1s")
        until("a passing check", lambda: check_state(node)["Status"] == "passing", TIMEOUT_S)
