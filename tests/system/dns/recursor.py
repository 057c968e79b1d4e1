"""An upstream DNS server with a fixed zone, over UDP and TCP."""

import contextlib
import socketserver

import dns.flags
import dns.message
import dns.rcode
import dns.rdatatype
import dns.rrset

from tests.support.ports import free_ports
from tests.system.dns.helpers import read_tcp_message, serving, with_length

NAME = "www.example.test."
RECORDS = {"A": "203.0.113.7", "AAAA": "2001:db8::7", "TXT": '"hello"'}
LARGE_NAME = "large.example.test."  # its addresses need more than 512 bytes
LARGE_ADDRESSES = [f"203.0.113.{n}" for n in range(100, 140)]
CHAIN = [f"{letter * 60}.example.test." for letter in "abcdefg"]  # CNAMEs that lead to NAME
COOKIE_NAME = "cookie.example.test."  # returns BADCOOKIE
QUERIED_NAMES = set()


def respond(wire, udp=False):
    query = dns.message.from_wire(wire)
    response = dns.message.make_response(query, recursion_available=True)
    name = str(query.question[0].name).lower()
    QUERIED_NAMES.add(name)
    if name == CHAIN[0]:
        for owner, target in zip(CHAIN, [*CHAIN[1:], NAME], strict=True):
            response.answer.append(dns.rrset.from_text(owner, 30, "IN", "CNAME", target))
        name = NAME
    if name == LARGE_NAME:
        response.answer.append(dns.rrset.from_text(name, 30, "IN", "A", *LARGE_ADDRESSES))
    elif name == COOKIE_NAME:
        response.set_rcode(dns.rcode.BADCOOKIE)
    elif name == NAME:
        for kind, data in RECORDS.items():
            if dns.rdatatype.to_text(query.question[0].rdtype) in (kind, "ANY"):
                response.answer.append(dns.rrset.from_text(NAME, 30, "IN", kind, data))
    else:
        response.set_rcode(dns.rcode.REFUSED if name == "refused.test." else dns.rcode.NXDOMAIN)
    if udp and len(response.to_wire(max_size=65535)) > max(query.payload, 512):
        response.answer = []
        response.flags |= dns.flags.TC
    return response.to_wire(max_size=65535)


class UdpHandler(socketserver.BaseRequestHandler):
    def handle(self):
        wire, sock = self.request
        sock.sendto(respond(wire, udp=True), self.client_address)


class TcpHandler(socketserver.StreamRequestHandler):
    def handle(self):
        if wire := read_tcp_message(self.rfile):
            self.wfile.write(with_length(respond(wire)))


class TcpListener(socketserver.ThreadingTCPServer):
    allow_reuse_address = True
    daemon_threads = True


@contextlib.contextmanager
def running_recursor():
    """Serve the zone during the block, and yield the address as host:port."""
    address = ("127.0.0.1", free_ports(1)[0])
    with (
        serving(socketserver.ThreadingUDPServer(address, UdpHandler)),
        serving(TcpListener(address, TcpHandler)),
    ):
        yield f"127.0.0.1:{address[1]}"
