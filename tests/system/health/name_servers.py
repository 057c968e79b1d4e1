"""Name servers whose behavior depends on the queried name, for the tests of name resolution.

The second-to-last label of a name selects the behavior: a query for `web.servfail.test` gets
SERVFAIL. A label such as `servfail-good` applies `servfail` at the first server and `good` at the
others. Names that select no behavior do not exist, except for those in OTHER_NAMES.
"""

import contextlib
import socket
import socketserver
import struct
import threading

import dns.flags
import dns.message
import dns.rcode
import dns.rdatatype
import dns.rrset

SERVERS = ("127.0.0.1", "127.0.53.2", "127.0.53.3", "127.0.53.4", "::1")
GOOD, OTHER, BY_TCP, IPV6 = "127.0.1.1", "127.0.1.2", "127.0.1.3", "::1"
UNROUTABLE_V4, UNROUTABLE_V6 = "192.0.2.1", "2001:db8::1"
OTHER_NAMES = {"tld.": "other"}

A, AAAA = dns.rdatatype.A, dns.rdatatype.AAAA
# The reactions to an A query and to an AAAA query. A list holds addresses.
BEHAVIORS = {
    "good": ([GOOD], []),
    "other": ([OTHER], []),
    "six": ([], [IPV6]),
    "both": ([GOOD], [IPV6]),
    "noroute6": ([GOOD], [UNROUTABLE_V6]),
    "noroute4": ([UNROUTABLE_V4, GOOD], []),
    "many": ([f"127.0.2.{host}" for host in range(1, 21)], []),
    "nodata": ([], []),
    "dropaaaa": ([GOOD], "drop"),
    "dropa": ("drop", [IPV6]),
    "failaaaa": ([GOOD], "servfail"),
    "faila": ("servfail", []),
    "nxaaaa": ([GOOD], "nxdomain"),
    "nxdropaaaa": ("nxdomain", "drop"),
    **{
        reaction: (reaction, reaction)
        for reaction in (
            *("nxdomain", "servfail", "refused", "notimp", "formerr", "drop", "lame", "bare"),
            *("truncated", "tcpfail", "tcponly", "cname", "dangling", "foreign", "decoy", "edns"),
        )
    },
}


def add_addresses(response, owner, addresses):
    if addresses:
        kind = response.question[0].rdtype
        response.answer.append(dns.rrset.from_text_list(owner, 60, "IN", kind, addresses))


def add_alias(response, owner, target):
    response.answer.append(dns.rrset.from_text(owner, 60, "IN", "CNAME", target))


def react(query, reaction, tcp):
    """Return the messages that a server sends for the query."""
    response = dns.message.make_response(query, recursion_available=True)
    name, is_a = query.question[0].name, query.question[0].rdtype == A
    before = []
    match reaction:
        case list():
            add_addresses(response, name, reaction)
        case "drop":
            return []
        case "lame":
            response.flags &= ~dns.flags.RA
        case "bare":
            response.question = []
            response.set_rcode(dns.rcode.REFUSED)
        case "truncated" | "tcpfail" if not tcp:
            response.flags |= dns.flags.TC
        case "tcponly" if not tcp:
            response.set_rcode(dns.rcode.NXDOMAIN)
        case "truncated" | "tcponly":
            add_addresses(response, name, [BY_TCP] * is_a)
        case "tcpfail":
            response.set_rcode(dns.rcode.SERVFAIL)
        case "cname":
            add_alias(response, name, "one.example.")
            add_alias(response, "one.example.", "two.example.")
            add_addresses(response, "two.example.", [GOOD] * is_a)
        case "dangling":
            add_alias(response, name, "one.example.")
        case "foreign":
            add_addresses(response, "one.example.", [OTHER] * is_a)
            add_addresses(response, name, [GOOD] * is_a)
        case "decoy":
            before = react(query, [OTHER] * is_a, tcp) * 2
            before[0] = bytes([before[0][0] ^ 0x80]) + before[0][1:]  # another ID
            before[1] = before[1][:13] + b"X" + before[1][14:]  # another question
            add_addresses(response, name, [GOOD] * is_a)
        case "edns":
            add_addresses(response, name, [GOOD if query.edns == 0 else OTHER] * is_a)
        case _:
            response.set_rcode(dns.rcode.from_text(reaction))
    return [*before, response.to_wire(want_shuffle=False)]


def respond(listener, wire, tcp):
    query = dns.message.from_wire(wire)
    name, kind = query.question[0].name.to_text().lower(), query.question[0].rdtype
    address = listener.server_address[0]
    transport = "tcp" if tcp else "udp"
    question = f"{name} {dns.rdatatype.to_text(kind)}"
    listener.queries.append((question, query.id, f"{transport} {address}"))
    labels = name.split(".")
    selector = labels[-3] if name.endswith(".test.") else OTHER_NAMES.get(name, "")
    behavior = selector.split("-")[0 if address == SERVERS[0] else -1]
    reactions = BEHAVIORS.get(behavior, BEHAVIORS["nxdomain"])
    return react(query, reactions[kind == AAAA], tcp)


class UdpHandler(socketserver.BaseRequestHandler):
    def handle(self):
        wire, sock = self.request
        for message in respond(self.server, wire, tcp=False):
            sock.sendto(message, self.client_address)


class TcpHandler(socketserver.StreamRequestHandler):
    disable_nagle_algorithm = True

    def handle(self):
        with contextlib.suppress(ConnectionError):
            while len(prefix := self.rfile.read(2)) == 2:
                wire = self.rfile.read(struct.unpack("!H", prefix)[0])
                for message in respond(self.server, wire, tcp=True):
                    frame = struct.pack("!H", len(message)) + message
                    for part in (frame[:1], frame[1:9], frame[9:]):
                        self.wfile.write(part)


@contextlib.contextmanager
def serving(listener):
    """Handle the requests of a socketserver in a thread during the block."""
    listener.daemon_threads = True
    threading.Thread(target=listener.serve_forever, args=(0.02,), daemon=True).start()
    with listener:
        try:
            yield listener
        finally:
            listener.shutdown()


@contextlib.contextmanager
def name_servers():
    """Run the SERVERS. Yield the list of their queries, as (question, ID, destination)."""
    queries = []
    kinds = ((socketserver.UDPServer, UdpHandler), (socketserver.ThreadingTCPServer, TcpHandler))
    with contextlib.ExitStack() as stack:
        for address in SERVERS:
            for base, handler in kinds:
                family = socket.AF_INET6 if ":" in address else socket.AF_INET
                settings = {"address_family": family, "request_queue_size": 64, "queries": queries}
                listener = type("Listener", (base,), settings)((address, 53), handler)
                stack.enter_context(serving(listener))
        yield queries
