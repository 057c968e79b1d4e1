"""An upstream DNS server with a fixed zone, over UDP and TCP."""

import contextlib
import socketserver

import dns.message
import dns.rcode
import dns.rdatatype
import dns.rrset

from tests.support.ports import free_ports
from tests.system.dns.helpers import read_tcp_message, serving, with_length

NAME = "www.example.test."
RECORDS = {"A": "203.0.113.7", "AAAA": "2001:db8::7", "TXT": '"hello"'}


def respond(wire):
    query = dns.message.from_wire(wire)
    response = dns.message.make_response(query, recursion_available=True)
    name = str(query.question[0].name).lower()
    if name == NAME:
        for kind, data in RECORDS.items():
            if dns.rdatatype.to_text(query.question[0].rdtype) in (kind, "ANY"):
                response.answer.append(dns.rrset.from_text(NAME, 30, "IN", kind, data))
    else:
        response.set_rcode(dns.rcode.REFUSED if name == "refused.test." else dns.rcode.NXDOMAIN)
    return response.to_wire(max_size=65535)


class UdpHandler(socketserver.BaseRequestHandler):
    def handle(self):
        wire, sock = self.request
        sock.sendto(respond(wire), self.client_address)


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
